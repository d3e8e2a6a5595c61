//! The two users of [`VAULT`]. The writer publishes, moves, replaces, cancels and settles events, while the
//! reader takes backups, replays and listings. After the fault phase the reader deletes the topic,
//! restores it from the bytes of its backup file, claims some events, and backs the topic up again.

use std::collections::VecDeque;
use std::error::Error;
use std::time::Duration;

use chronon_broker::api::{
    Backup, BackupRecord, CancelEvents, Claim, Claimed, Coverage, DeleteTopic, GroupRequest, Item,
    ListScheduled, PauseTopic, Publish, Refused, ReplaceEvent, Replay, Request, RescheduleEvents, Response,
    Restore, RestoreProgress, WhenFull,
};
use chronon_broker::format::backup::{FileReader, FileWriter, decode, encode};
use chronon_db::events::{Disposition, Due, EventData, Expires, KeptFrom};

use super::super::fields::settle;
use super::super::names::{NEVER_MS, VAULT, WORKERS};
use super::calls::{Caller, Turn};
use super::publisher::with_content;
use super::setup::event;
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Keeper {
    writer: Lane,
    reader: Lane,
    count: u64,
    /// The publishes of scheduled events that the writer may still change.
    scheduled: Vec<Publish>,
    /// The publish of a cancelled event, which a restored topic must still take for a duplicate.
    cancelled: Option<Publish>,
    stage: Stage,
}

/// One user's calls. Each is repeated until it succeeds, and the first may be open.
#[derive(Clone)]
struct Lane {
    duties: VecDeque<Request>,
    /// The time of the next call, or `None` while one is open.
    calls_at: Option<WorldTime>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Stage {
    Working,
    /// The reader takes the backup that it will restore.
    Closing,
    Restoring,
    Done,
}

impl Keeper {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let lane = Lane { duties: VecDeque::new(), calls_at: Some(WorldTime::ZERO) };
        let stage = if setup.restore { Stage::Working } else { Stage::Done };
        Self { writer: lane.clone(), reader: lane, count: 0, scheduled: Vec::new(), cancelled: None, stage }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if self.stage == Stage::Working {
            let has_written = turn.is_healed && self.count >= EVENTS_MIN;
            if self.writer.is_free(turn.now) && !has_written {
                self.plan_write(turn);
            }
            if self.reader.is_free(turn.now) && !turn.is_healed {
                self.plan_read(turn);
            }
            if has_written && self.writer.duties.is_empty() && self.reader.duties.is_empty() {
                let pause = PauseTopic { topic: VAULT.to_owned(), pauses: true };
                self.reader.duties.extend(turn.draw.coin().then(|| pause.into()));
                self.reader.duties.push_back(backup());
                self.stage = Stage::Closing;
                self.reader.calls_at = Some(turn.now);
            }
        }
        self.writer.call(Caller::VaultWriter, turn);
        self.reader.call(Caller::VaultReader, turn);
    }

    /// Returns true until it has restored its topic, and taken the last backup.
    pub(super) fn is_busy(&self) -> bool {
        match self.stage {
            Stage::Working | Stage::Closing => true,
            Stage::Restoring => !self.reader.duties.is_empty(),
            Stage::Done => false,
        }
    }

    /// Takes the end of the writer's call.
    pub(super) fn wrote(
        &mut self,
        request: &Request,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let is_optional = matches!(request, Request::Claim(_) | Request::Settle(_));
        let is_done = is_optional || matches!(result, Ok(_) | Err(Refused::Invalid(_)));
        if let Ok(Response::Claim(Claimed { deliveries: claimed, .. })) = result {
            for delivered in claimed {
                let term = Disposition::Term { why: "simulated failure".to_owned() };
                let disposition = if turn.draw.coin() { Disposition::Ack } else { term };
                self.writer.duties.push_back(settle(&delivered, disposition));
            }
        }
        let pause_ns = if self.count < EVENTS_MIN { 0 } else { 2 * SECOND };
        self.writer.end(is_done, pause_ns, turn);
    }

    /// Takes the end of the reader's call.
    pub(super) fn read(
        &mut self,
        request: &Request,
        items: Vec<Item>,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let was_deleted = matches!((request, &result), (Request::DeleteTopic(_), Err(Refused::NotFound(_))));
        self.reader.end(result.is_ok() || was_deleted, 3 * SECOND, turn);
        let duties = &mut self.reader.duties;
        match (request, result) {
            (Request::ListScheduled(_), result) => turn_page(request, result, turn),
            (Request::Backup(_), Ok(_)) if self.stage == Stage::Closing => {
                let records = match read_file(&write_file(&items)) {
                    Ok(records) => records,
                    Err(error) => {
                        self.stage = Stage::Done;
                        return turn.history.findings.check("RestoreEqualsBackup", false, || {
                            format!("expected the file of a backup to be readable, but {error}")
                        });
                    }
                };
                duties.push_back(delete());
                if turn.draw.coin() {
                    // An attempt whose client stops after some records.
                    let records = records[..=turn.draw.below(records.len() as u64) as usize].to_vec();
                    duties.push_back(
                        Restore { progress: RestoreProgress::default(), records, is_last: false }.into(),
                    );
                }
                let restore = Restore { progress: RestoreProgress::default(), records, is_last: true };
                duties.extend([restore.into(), claim()]);
                duties.extend(self.cancelled.take().map(Request::from));
                duties.push_back(backup());
                self.stage = Stage::Restoring;
                self.reader.calls_at = Some(turn.now);
            }
            // The failed attempt may have ended after all, so the next starts from nothing.
            (Request::Restore(_), Err(_)) => duties.push_front(delete()),
            _ => {}
        }
    }

    fn plan_write(&mut self, turn: &mut Turn<'_>) {
        let topic = VAULT.to_owned();
        let request = match turn.draw.below(8) {
            0 if !self.scheduled.is_empty() => {
                let publish = self.scheduled.remove(0);
                let event = publish.event.name.clone();
                self.cancelled = Some(publish);
                CancelEvents { topic, event }.into()
            }
            1 if !self.scheduled.is_empty() => self.reschedule(turn),
            2 => claim(),
            _ => {
                let far = Due::At(NEVER_MS + turn.draw.below(2) as i64);
                let ready = Due::At(1);
                let due = *turn.draw.pick(&[far, far, ready]);
                self.publish(due, turn)
            }
        };
        self.writer.duties.push_back(request);
    }

    fn plan_read(&mut self, turn: &mut Turn<'_>) {
        let topic = VAULT.to_owned();
        let request = match turn.draw.below(5) {
            0 => ListScheduled { topic, limit: turn.draw.between(3, 9) as u32, page: String::new() }.into(),
            1 => {
                let from = KeptFrom::Seq(0);
                Replay {
                    topic,
                    partition_id: -1,
                    from,
                    until: None,
                    count: u64::MAX,
                    nanos_per_second: 0,
                    coverage: Coverage::Safe,
                }
                .into()
            }
            _ => {
                // Aim a change at the backup, which must not miss an event that moves meanwhile.
                if self.writer.duties.is_empty() {
                    let soon = Due::In(turn.draw.below(400));
                    let moves = turn.draw.coin() && !self.scheduled.is_empty();
                    let change = if moves { self.reschedule(turn) } else { self.publish(soon, turn) };
                    self.writer.duties.push_back(change);
                    self.writer.calls_at = Some(turn.now);
                    self.reader.calls_at = Some(turn.now.after(u64::from(!moves) * 20 * MILLISECOND));
                }
                backup()
            }
        };
        self.reader.duties.push_back(request);
    }

    fn publish(&mut self, due: Due, turn: &mut Turn<'_>) -> Request {
        self.count += 1;
        let id = format!("v{}", self.count);
        let mut event = with_content(event(&id, 0), &id, turn);
        event.due = due;
        let is_far = matches!(due, Due::At(NEVER_MS..));
        if is_far {
            event.expires =
                *turn.draw.pick(&[None, None, Some(Expires::At(2 * NEVER_MS)), Some(Expires::After(60_000))]);
        }
        let publish = Publish { topic: VAULT.to_owned(), event, when_full: WhenFull::Wait };
        self.scheduled.extend(is_far.then(|| publish.clone()));
        publish.into()
    }

    /// Moves the oldest scheduled event. Only one without an expiry becomes due or is replaced, and one with a
    /// time to live moves beyond its first expiry.
    fn reschedule(&mut self, turn: &mut Turn<'_>) -> Request {
        let Publish { topic, event, .. } = self.scheduled.remove(0);
        let due = Due::At(match event.expires {
            None if turn.draw.coin() => turn.wall_ms,
            Some(Expires::After(ttl_ms)) => NEVER_MS + 2 * ttl_ms as i64,
            _ => NEVER_MS - 1000,
        });
        if event.expires.is_none() && turn.draw.coin() {
            return ReplaceEvent {
                topic,
                event: EventData { due, ..event },
                rearms: false,
                coverage: Coverage::Safe,
            }
            .into();
        }
        RescheduleEvents { topic, event: event.name, due }.into()
    }
}

impl Lane {
    fn is_free(&self, now: WorldTime) -> bool {
        self.duties.is_empty() && self.calls_at.is_some_and(|at| at <= now)
    }

    fn call(&mut self, caller: Caller, turn: &mut Turn<'_>) {
        if let Some(request) = self.duties.front()
            && self.calls_at.take_if(|at| *at <= turn.now).is_some()
        {
            turn.call_for(caller, request.clone(), PATIENCE_NS);
        }
    }

    /// Ends the open call. A user without duties then waits for about `pause_ns`.
    fn end(&mut self, is_done: bool, pause_ns: u64, turn: &mut Turn<'_>) {
        if is_done {
            self.duties.pop_front();
        }
        let pause_ns = match (is_done, self.duties.is_empty()) {
            (false, _) => 300 * MILLISECOND,
            (true, true) => pause_ns,
            (true, false) => 0,
        };
        self.calls_at = Some(turn.in_about(pause_ns));
    }
}

/// Asks for the next page of a listing. The model expects that call at once.
pub(super) fn turn_page(request: &Request, result: Result<Response, Refused>, turn: &mut Turn<'_>) {
    if let Request::ListScheduled(call) = request
        && let Ok(Response::ListScheduled(page)) = result
        && !page.next.is_empty()
    {
        turn.call(Caller::Pager, ListScheduled { page: page.next, ..call.clone() });
    }
}

fn write_file(items: &[Item]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut writer = FileWriter::start(&mut file);
    for item in items {
        if let Item::Record(record) = item {
            writer.record(&encode(record), &mut file);
        }
    }
    writer.finish(items.len() as u64, &mut file);
    file
}

fn read_file(file: &[u8]) -> Result<Vec<BackupRecord>, Box<dyn Error>> {
    let mut reader = FileReader::open(file)?;
    let mut records = Vec::new();
    while let Some(encoded) = reader.next_record()? {
        records.push(decode(&encoded)?);
    }
    Ok(records)
}

fn backup() -> Request {
    Backup { topics: vec![VAULT.to_owned()], coverage: Coverage::Safe }.into()
}

fn claim() -> Request {
    Claim {
        topic: VAULT.to_owned(),
        group: WORKERS.to_owned(),
        options: GroupRequest::default(),
        worker: "keeper".to_owned(),
        count: 2,
        wait: Duration::ZERO,
    }
    .into()
}

fn delete() -> Request {
    DeleteTopic { topic: VAULT.to_owned() }.into()
}

/// The writer publishes this many events without a pause.
const EVENTS_MIN: u64 = 6;
/// A restore is dozens of commands in a row, and goes on after its client has given up.
const PATIENCE_NS: u64 = 60 * SECOND;
