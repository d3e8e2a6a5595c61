//! Reads events or log entries from the local node, or from another if the local one lacks them.
//!
//! A node that cannot read an event alone is asked for its whole entry. One that has dropped the entry is asked
//! whether object storage has it.
//!
//! Few lookups run at a time, which bounds the memory of their answers. Tasks that want the same
//! entry share one lookup. A lookup that every node has refused goes to the back of the queue, so
//! that an unreadable entry does not hold up the readable ones.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec;
use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};
use chronon_core::engine::{At, LogLookup, LookupResult};
use chronon_core::node::{About, Freshness, Query, QueryAnswer};
use chronon_core::types::slices::{Excerpt, ExcerptRequest, ItemPlace, ItemRun};
use chronon_core::types::{GroupId, NodeId, Op};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::events::{EventsView, query};

use super::{Job, Router, Silence, describe};
use crate::io::{NodeReply, NodeRequest};
use crate::report::Holdings;
use crate::scheduler::{Failure, LogData, Outcome, Scheduler, Waiter};

/// The lookups that run or wait.
#[derive(Clone, Debug, Default)]
pub(super) struct Lookups {
    waiters: SortedMap<Key, Vec<Waiter>>,
    queue: VecDeque<LookupJob>,
    running: SortedSet<Key>,
    /// The remote node that served the last lookup. It is tried right after the local one, because
    /// an unresponsive node costs a whole timeout.
    last_source: Option<NodeId>,
    /// The size of each group that this node holds. The known nodes may include some that have left.
    member_counts: SortedMap<GroupId, usize>,
}

/// A group, and the op and the first item that a lookup is for.
type Key = (GroupId, (Op, Option<ItemPlace>));

/// One lookup.
#[derive(Clone, Debug)]
pub(super) struct LookupJob {
    pub group: GroupId,
    pub op: Op,
    /// The events to read, or none for the whole entry. The first is required.
    runs: Vec<ItemRun>,
    pub read_ahead: u32,
    /// Set by the first round, because the time in the queue before it does not count.
    until: Option<Duration>,
    /// The nodes that this round has yet to ask, last first.
    untried: Vec<NodeId>,
    /// The number of nodes in this round that have dropped the entry.
    gone: usize,
}

impl LookupJob {
    /// Returns the answer's excerpts, if they have the required event.
    fn excerpts_in(&self, answer: &QueryAnswer) -> Option<Vec<Excerpt>> {
        let QueryAnswer::State { body, .. } = answer else { return None };
        let required = self.runs.first()?.first;
        Excerpt::from_answer(body)
            .filter(|excerpts| excerpts.iter().any(|excerpt| excerpt.run.contains(required)))
    }

    fn key(&self) -> Key {
        (self.group, (self.op, self.runs.first().map(|run| run.first)))
    }
}

impl Lookups {
    pub(super) fn holdings(&self) -> Holdings {
        vec![
            ("waiters for entries", self.waiters.len()),
            ("queued lookups", self.queue.len()),
            ("running lookups", self.running.len()),
        ]
    }

    /// Returns true if a group has waiters and no running lookup. It spares a search of the whole queue.
    fn has_unserved_group(&self) -> bool {
        let mut next = self.waiters.keys().next();
        while let Some(&(group, _)) = next {
            if self.running.iter().all(|(served, _)| *served != group) {
                return true;
            }
            next = self
                .waiters
                .range((Excluded((group, (Op::new(u64::MAX), None))), Unbounded))
                .next()
                .map(|(key, _)| key);
        }
        false
    }
}

impl Router {
    /// Reads the log entry at `op`, or the first of `runs`, which lies in it. Up to `read_ahead` bytes of the
    /// following entries or runs come with it.
    pub(crate) fn look_up(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        (group, op): (GroupId, Op),
        runs: Vec<ItemRun>,
        read_ahead: u32,
    ) {
        let job = LookupJob { group, op, runs, read_ahead, until: None, untried: Vec::new(), gone: 0 };
        let waiters = self.lookups.waiters.entry(job.key()).or_default();
        waiters.push(waiter);
        if waiters.len() == 1 {
            self.queue_lookup(scheduler, job);
        }
    }

    pub(crate) fn set_member_counts(&mut self, counts: impl Iterator<Item = (GroupId, usize)>) {
        self.lookups.member_counts = counts.filter(|(_, count)| *count > 0).collect();
    }

    pub(super) fn queue_lookup(&mut self, scheduler: &mut Scheduler, job: LookupJob) {
        self.lookups.queue.push_back(job);
        self.start_lookup(scheduler);
    }

    /// Takes the next lookup. A stalled group gets one slot, because its holders may all time out.
    ///
    /// A group can take all slots before it counts as stalled. As many again are therefore kept for the
    /// groups that have no lookup running.
    fn next_lookup(&mut self, now: Duration) -> Option<LookupJob> {
        let has_slot = self.lookups.running.len() < self.config.limits.lookups;
        if !has_slot && !self.lookups.has_unserved_group() {
            return None;
        }
        let Lookups { queue, running, .. } = &mut self.lookups;
        let may_start = |job: &LookupJob| {
            has_slot && !self.stalls.is_stalled(now, job.group)
                || running.iter().all(|(group, _)| *group != job.group)
        };
        let index = queue.iter().position(may_start)?;
        queue.remove(index)
    }

    fn start_lookup(&mut self, scheduler: &mut Scheduler) {
        while self.lookups.running.len() < self.config.limits.lookups.saturating_mul(2)
            && let Some(job) = self.next_lookup(scheduler.now)
        {
            self.lookups.running.insert(job.key());
            let until = job.until.or(Some(scheduler.now + self.config.timeouts.request));
            let untried =
                in_turn(&self.holders_of(job.group), self.reader(job.group), self.lookups.last_source);
            self.attempt_lookup(scheduler, LookupJob { until, untried, gone: 0, ..job });
        }
    }

    fn attempt_lookup(&mut self, scheduler: &mut Scheduler, mut job: LookupJob) {
        let node = job.untried.pop().unwrap_or(self.config.node);
        if job.runs.is_empty() {
            return self.ask_for_entry(scheduler, node, job);
        }
        let wanted = ExcerptRequest { runs: job.runs.clone(), bytes_max: job.read_ahead };
        let body = codec::encode(&BuiltinQuery::excerpts(&wanted)).into();
        let query =
            Query { number: 0, group: job.group, about: About::State, body, freshness: Freshness::Stale };
        self.send(scheduler, node, NodeRequest::Query(query), Duration::ZERO, Job::Lookup(job));
    }

    fn ask_for_entry(&mut self, scheduler: &mut Scheduler, node: NodeId, job: LookupJob) {
        let sought = LogLookup { at: At::Op(job.op), room: job.read_ahead };
        let request = NodeRequest::LookUp { group: job.group, sought };
        self.send(scheduler, node, request, Duration::ZERO, Job::Lookup(job));
    }

    pub(super) fn on_lookup_reply(
        &mut self,
        scheduler: &mut Scheduler,
        job: LookupJob,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        let reply = match reply {
            Ok(NodeReply::LookUp(LookupResult::Entries(entries))) => {
                return self.found(scheduler, &job, node, LogData::Entries(Arc::new(entries)));
            }
            Ok(NodeReply::Query(QueryAnswer::State { op, .. })) if op < job.op => {
                Ok(NodeReply::LookUp(LookupResult::Later))
            }
            Ok(NodeReply::Query(answer)) => {
                return match job.excerpts_in(&answer) {
                    Some(excerpts) => {
                        self.found(scheduler, &job, node, LogData::Excerpts(Arc::new(excerpts)))
                    }
                    None => self.ask_for_entry(scheduler, node, job),
                };
            }
            // Only a group with the schema for excerpts has objects.
            Ok(NodeReply::LookUp(LookupResult::Gone))
                if self.objects.settings.is_some() && !job.runs.is_empty() =>
            {
                let body = codec::encode(&BuiltinQuery::events(query::HistoryObject(job.op))).into();
                let query = Query {
                    number: 0,
                    group: job.group,
                    about: About::State,
                    body,
                    freshness: Freshness::Stale,
                };
                return self.send(
                    scheduler,
                    node,
                    NodeRequest::Query(query),
                    Duration::ZERO,
                    Job::Locate(job),
                );
            }
            other => other,
        };
        self.try_elsewhere(scheduler, job, node, reply);
    }

    pub(super) fn on_located(
        &mut self,
        scheduler: &mut Scheduler,
        job: LookupJob,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        let view = match &reply {
            Ok(NodeReply::Query(QueryAnswer::State { body, .. })) => codec::decode(body.as_slice()).ok(),
            _ => None,
        };
        match view.and_then(BuiltinView::events) {
            Some(EventsView::HistoryObject(Some(object))) => {
                self.lookups.running.remove(&job.key());
                self.read_from_object(scheduler, job, object);
                self.start_lookup(scheduler);
            }
            Some(_) => self.try_elsewhere(scheduler, job, node, Ok(NodeReply::LookUp(LookupResult::Gone))),
            None => self.try_elsewhere(scheduler, job, node, reply),
        }
    }

    /// Goes on after a node has not given the entry.
    fn try_elsewhere(
        &mut self,
        scheduler: &mut Scheduler,
        mut job: LookupJob,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        job.gone += usize::from(matches!(reply, Ok(NodeReply::LookUp(LookupResult::Gone))));
        // A majority suffices. Waiting for a node that is down or lags would cost a whole timeout for
        // each event that compaction has moved, before its reader asks for the new location.
        let member_count = self.lookups.member_counts.get(&job.group).copied().unwrap_or(usize::MAX);
        let is_gone = job.gone > self.holders_of(job.group).len().min(member_count) / 2;
        if !job.untried.is_empty() {
            self.attempt_lookup(scheduler, job);
        } else if is_gone || job.until.is_some_and(|until| scheduler.now >= until) {
            let why =
                format!("op {} of group {} cannot be read: {}", job.op, job.group, describe(node, reply));
            self.end_lookup(scheduler, &job, &Err(Failure::Unavailable(why)));
        } else {
            self.lookups.running.remove(&job.key());
            self.pause(scheduler, Job::Lookup(job));
            self.start_lookup(scheduler);
        }
    }

    fn found(&mut self, scheduler: &mut Scheduler, job: &LookupJob, node: NodeId, data: LogData) {
        if node != self.config.node {
            self.lookups.last_source = Some(node);
        }
        self.end_lookup(scheduler, job, &Ok(data));
    }

    pub(super) fn end_lookup(
        &mut self,
        scheduler: &mut Scheduler,
        job: &LookupJob,
        result: &Result<LogData, Failure>,
    ) {
        self.lookups.running.remove(&job.key());
        for waiter in self.lookups.waiters.remove(&job.key()).into_iter().flatten() {
            scheduler.wake(waiter, Outcome::Entries(result.clone()));
        }
        self.start_lookup(scheduler);
    }
}

/// Orders nodes for popping: the local one, the last source, then the rest.
fn in_turn(nodes: &[NodeId], local: NodeId, last_source: Option<NodeId>) -> Vec<NodeId> {
    let mut nodes = nodes.to_vec();
    nodes.order_by_key(|node| (*node != local, Some(*node) != last_source));
    nodes.reverse();
    nodes
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronon_core::engine::{At, LookupResult};
    use chronon_core::types::{GroupId, NodeId, Op};

    use super::{Router, in_turn};
    use crate::config::{Config, TopicPolicy};
    use crate::io::{Effect, NodeReply, NodeRequest};
    use crate::scheduler::{Outcome, Owner, Scheduler, Waiter};

    /// Looks up ops 1 to `ops` on three nodes, one lookup at a time. Returns each op in the order in
    /// which the lookups end, whether it was read, and whether a request timeout had passed by then.
    fn look_up(ops: u64, answer: impl Fn(u64, At) -> LookupResult) -> Vec<(u64, bool, bool)> {
        let mut config = Config::new(NodeId::new(1), Vec::new(), TopicPolicy::default());
        config.limits.lookups = 1;
        let timeout = config.timeouts.request;
        let mut router = Router::new(Arc::new(config));
        let mut scheduler = Scheduler::new([0; 32]);
        router.set_nodes(&[1, 2, 3].map(NodeId::new));
        for task in 1..=ops {
            let waiter = Waiter { owner: Owner::Calls, task, turn: 0 };
            router.look_up(&mut scheduler, waiter, (GroupId::new(4), Op::new(task)), Vec::new(), 0);
        }
        let mut ends = Vec::new();
        loop {
            if let Some(Effect::Send { id, to, request: NodeRequest::LookUp { sought, .. }, .. }) =
                scheduler.effects.pop()
            {
                router.on_reply(&mut scheduler, id, Ok(NodeReply::LookUp(answer(to.get(), sought.at))));
            } else if let Some(deadline) = router.deadline() {
                scheduler.now = deadline;
                router.on_timeout(&mut scheduler);
            } else {
                return ends;
            }
            for (waiter, outcome) in scheduler.ready.drain(..) {
                ends.push((
                    waiter.task,
                    matches!(outcome, Outcome::Entries(Ok(_))),
                    scheduler.now >= timeout,
                ));
            }
        }
    }

    const READ: LookupResult = LookupResult::Entries(Vec::new());

    #[test]
    fn an_unreadable_entry_does_not_hold_up_a_readable_one() {
        let answer = |_, at| if at == At::Op(Op::new(2)) { READ } else { LookupResult::Unreadable };
        assert_eq!(look_up(2, answer), [(2, true, false), (1, false, true)]);
    }

    #[test]
    fn an_entry_is_gone_once_a_majority_has_dropped_it_and_no_other_node_has_it() {
        let dropped_by = |count, other: LookupResult| {
            look_up(1, |node, _| if node <= count { LookupResult::Gone } else { other.clone() })
        };
        assert_eq!(dropped_by(2, LookupResult::Later), [(1, false, false)]);
        assert_eq!(dropped_by(1, LookupResult::Later), [(1, false, true)]);
        assert_eq!(dropped_by(2, READ), [(1, true, false)]);
    }

    #[test]
    fn a_stalled_group_takes_one_slot() {
        let mut router =
            Router::new(Arc::new(Config::new(NodeId::new(1), Vec::new(), TopicPolicy::default())));
        let mut scheduler = Scheduler::new([0; 32]);
        router.stalls.note_request(scheduler.now, GroupId::new(4));
        scheduler.now += router.stalls.threshold();
        for (task, group) in (1..).zip([4, 4, 4, 4, 5, 5]) {
            let waiter = Waiter { owner: Owner::Calls, task, turn: 0 };
            router.look_up(&mut scheduler, waiter, (GroupId::new(group), Op::new(task)), Vec::new(), 0);
        }
        assert_eq!(Vec::from_iter(router.lookups.running.iter().map(|(group, _)| group.get())), [4, 5, 5]);
    }

    #[test]
    fn the_last_source_is_tried_right_after_the_local_node() {
        let nodes = [1, 2, 3, 4].map(NodeId::new);
        assert_eq!(in_turn(&nodes, nodes[1], None), [4, 3, 1, 2].map(NodeId::new));
        assert_eq!(in_turn(&nodes, nodes[1], Some(nodes[3])), [3, 1, 4, 2].map(NodeId::new));
    }
}
