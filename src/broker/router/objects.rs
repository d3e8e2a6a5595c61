//! Sends requests to object storage, and reads the log entries that only it still has.
//!
//! Those reads have slots of their own, so a slow store holds up no read from a node. Once reads have
//! failed for a request timeout, new ones fail at once. Their consumers then give their deliveries back, which would
//! otherwise time out and use up their attempts.
//!
//! The unit is a whole entry. Replaying events in another order than they were published thus reads much more than
//! it returns.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Blob, GroupId};
use chronon_db::events::HistoryObject;

use super::Router;
use super::lookups::LookupJob;
use crate::format::history::{Index, object_key};
use crate::io::{Effect, HistorySettings, ObjectRequest, RequestId};
use crate::report::{Holdings, Report};
use crate::scheduler::{Failure, LogData, Outcome, Scheduler, Waiter};

#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    /// `None` if the node has no object storage.
    pub settings: Option<HistorySettings>,
    /// The reason why the last request failed, if it did.
    pub problem: Option<String>,
    /// The time from which no read has succeeded, and the latest reason.
    outage: Option<(Duration, String)>,
    /// True if the last request of a task has failed.
    has_task_failed: bool,
    /// Each with its deadline. There are few.
    pending: SortedMap<RequestId, (Duration, Purpose)>,
    queue: VecDeque<Read>,
    /// The most recently read last.
    indexes: VecDeque<(GroupId, HistoryObject, Arc<Index>)>,
}

#[derive(Clone, Debug)]
enum Purpose {
    Task(Waiter),
    Index(Read),
    Entries(Read, Arc<Index>),
    /// No request: the wait before the next attempt.
    Pause(Read),
}

/// A lookup whose entry is in an object.
#[derive(Clone, Debug)]
struct Read {
    lookup: LookupJob,
    object: HistoryObject,
    began_at: Duration,
}

impl Objects {
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.pending.values().map(|(until, _)| *until).min()
    }

    pub(super) fn holdings(&self) -> Holdings {
        vec![("reads from object storage", self.queue.len() + self.reads())]
    }

    fn reads(&self) -> usize {
        self.pending.values().filter(|(_, purpose)| !matches!(purpose, Purpose::Task(_))).count()
    }

    /// Reports a change between working and failing.
    pub(crate) fn note_problem(&mut self, scheduler: &mut Scheduler, problem: Option<String>) {
        if problem.is_some() != self.problem.is_some() {
            scheduler.report(Report::ObjectStorage(problem.clone()));
        }
        self.problem = problem;
    }

    /// Sends a request once.
    pub(crate) fn request(&mut self, scheduler: &mut Scheduler, waiter: Waiter, request: ObjectRequest) {
        let settings = self.settings.expect("only a node with object storage uses it");
        self.send(scheduler, request, settings.timeout, Purpose::Task(waiter));
    }

    fn send(
        &mut self,
        scheduler: &mut Scheduler,
        request: ObjectRequest,
        timeout: Duration,
        purpose: Purpose,
    ) {
        let id = self.track(scheduler, timeout, purpose);
        scheduler.effects.push(Effect::Object { id, request, timeout });
    }

    fn track(&mut self, scheduler: &mut Scheduler, span: Duration, purpose: Purpose) -> RequestId {
        let id = RequestId(scheduler.number());
        self.pending.insert(id, (scheduler.now + span, purpose));
        id
    }
}

impl Router {
    pub(crate) fn object_key(&self, group: GroupId, object: &HistoryObject) -> String {
        object_key(self.config.groups[0].cluster, group, object)
    }

    pub(super) fn read_from_object(
        &mut self,
        scheduler: &mut Scheduler,
        lookup: LookupJob,
        object: HistoryObject,
    ) {
        let read = Read { lookup, object, began_at: scheduler.now };
        if let Some(why) = self.lasting_outage(scheduler.now) {
            self.fail_read(scheduler, &read, &why);
            // One read goes on without its caller, and ends the outage if it succeeds.
            if self.objects.reads() > 0 {
                return;
            }
        }
        self.objects.queue.push_back(read);
        self.start_reads(scheduler);
    }

    pub(crate) fn on_object_reply(
        &mut self,
        scheduler: &mut Scheduler,
        id: RequestId,
        result: Result<Blob, String>,
    ) {
        let Some((_, purpose)) = self.objects.pending.remove(&id) else { return };
        let damaged = |read: &Read| {
            format!("the object {} is damaged", self.object_key(read.lookup.group, &read.object))
        };
        match purpose {
            Purpose::Task(waiter) => {
                // Only reads may be failing, as after the loss of a right. Another request then shows nothing.
                let had_failed = std::mem::replace(&mut self.objects.has_task_failed, result.is_err());
                self.objects.outage.take_if(|_| result.is_ok() && had_failed);
                self.objects.note_problem(scheduler, result.clone().err());
                scheduler.wake(waiter, Outcome::Object(result));
            }
            Purpose::Pause(read) => self.objects.queue.push_back(read),
            Purpose::Index(read) => {
                match result
                    .and_then(|bytes| Index::of(&read.object, bytes.as_slice()).ok_or_else(|| damaged(&read)))
                {
                    Ok(index) => {
                        if self.objects.indexes.len() == INDEXES_MAX {
                            self.objects.indexes.pop_front();
                        }
                        let index = Arc::new(index);
                        self.objects.indexes.push_back((read.lookup.group, read.object, Arc::clone(&index)));
                        self.read_entries(scheduler, read, index);
                    }
                    Err(why) => self.retry_read(scheduler, read, why),
                }
            }
            Purpose::Entries(read, index) => {
                match result.and_then(|bytes| {
                    index.entries_from(read.lookup.op, &bytes.0).ok_or_else(|| damaged(&read))
                }) {
                    Ok(entries) => {
                        self.objects.outage = None;
                        self.objects.note_problem(scheduler, None);
                        self.end_lookup(scheduler, &read.lookup, &Ok(LogData::Entries(Arc::new(entries))));
                    }
                    Err(why) => self.retry_read(scheduler, read, why),
                }
            }
        }
        self.start_reads(scheduler);
    }

    pub(super) fn expire_object_requests(&mut self, scheduler: &mut Scheduler) {
        let overdue = self.objects.pending.iter().filter(|(_, (until, _))| *until <= scheduler.now);
        for id in Vec::from_iter(overdue.map(|(id, _)| *id)) {
            self.on_object_reply(scheduler, id, Err("it did not answer in time".to_owned()));
        }
    }

    fn start_reads(&mut self, scheduler: &mut Scheduler) {
        while self.objects.reads() < self.config.limits.lookups.saturating_mul(READS_FOR_A_LOOKUP)
            && let Some(read) = self.objects.queue.pop_front()
        {
            let group = read.lookup.group;
            let known = self.objects.indexes.iter().find(|known| (known.0, known.1) == (group, read.object));
            if let Some(index) = known.map(|(.., index)| Arc::clone(index)) {
                self.read_entries(scheduler, read, index);
                continue;
            }
            let key = self.object_key(group, &read.object);
            let request = ObjectRequest::Get { key, start: 0, end: read.object.index_bytes.into() };
            self.objects.send(scheduler, request, self.config.timeouts.request, Purpose::Index(read));
        }
    }

    fn read_entries(&mut self, scheduler: &mut Scheduler, read: Read, index: Arc<Index>) {
        let read_ahead = u64::from(read.lookup.read_ahead) * READ_AHEAD_TIMES;
        let Some(range) = index.range_from(read.lookup.op, read_ahead) else {
            return self.fail_read(scheduler, &read, "the entry has no events");
        };
        let key = self.object_key(read.lookup.group, &read.object);
        let request = ObjectRequest::Get { key, start: range.start, end: range.end };
        self.objects.send(scheduler, request, self.config.timeouts.request, Purpose::Entries(read, index));
    }

    fn retry_read(&mut self, scheduler: &mut Scheduler, read: Read, why: String) {
        let since = self.objects.outage.take().map_or(read.began_at, |(since, _)| since);
        self.objects.outage = Some((since, why.clone()));
        let is_overdue = scheduler.now >= read.began_at + self.config.timeouts.request;
        if is_overdue || self.lasting_outage(scheduler.now).is_some() {
            let queued = std::mem::take(&mut self.objects.queue);
            queued.iter().chain([&read]).for_each(|read| self.fail_read(scheduler, read, &why));
        } else {
            self.objects.track(scheduler, PAUSE, Purpose::Pause(read));
        }
        self.objects.note_problem(scheduler, Some(why));
    }

    fn lasting_outage(&self, now: Duration) -> Option<String> {
        let (since, why) = self.objects.outage.as_ref()?;
        (now >= *since + self.config.timeouts.request).then(|| why.clone())
    }

    fn fail_read(&mut self, scheduler: &mut Scheduler, read: &Read, why: &str) {
        let LookupJob { op, group, .. } = read.lookup;
        let why = format!("op {op} of group {group} cannot be read from object storage: {why}");
        self.end_lookup(scheduler, &read.lookup, &Err(Failure::Unavailable(why)));
    }
}

/// A request takes much longer than one to a node, so more of them run at a time, and each reads further.
const READS_FOR_A_LOOKUP: usize = 2;
const READ_AHEAD_TIMES: u64 = 4;
const INDEXES_MAX: usize = 16;
const PAUSE: Duration = Duration::from_millis(250);
