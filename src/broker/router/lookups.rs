//! Reads log entries from the local node, or from another if the local one lacks them.
//!
//! Few lookups run at a time, which bounds the memory of their answers. Tasks that want the same
//! entry share one lookup.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronon_core::engine::{At, LogLookup, LookupResult};
use chronon_core::types::{Entry, GroupId, NodeId, Op};

use super::{Job, Router, Silence, describe};
use crate::io::{NodeReply, NodeRequest};
use crate::scheduler::{Failure, Outcome, Scheduler, Waiter};

/// The lookups that run or wait.
#[derive(Clone, Debug, Default)]
pub(super) struct Lookups {
    waiters: BTreeMap<(GroupId, Op), Vec<Waiter>>,
    queue: VecDeque<LookupJob>,
    running: usize,
    /// The remote node that served the last lookup. It is tried right after the local one, because
    /// an unresponsive node costs a whole timeout.
    last_source: Option<NodeId>,
}

/// One lookup.
#[derive(Clone, Debug)]
pub(super) struct LookupJob {
    group: GroupId,
    op: Op,
    read_ahead: u32,
    until: Duration,
    /// The nodes that this round has yet to ask, last first.
    untried: Vec<NodeId>,
    /// True while every node of this round has dropped the entry.
    is_gone: bool,
}

impl Router {
    /// Reads the log entry at `op`, and up to `read_ahead` bytes of following entries.
    pub(crate) fn look_up(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        (group, op): (GroupId, Op),
        read_ahead: u32,
    ) {
        let waiters = self.lookups.waiters.entry((group, op)).or_default();
        waiters.push(waiter);
        if waiters.len() == 1 {
            let job = LookupJob {
                group,
                op,
                read_ahead,
                until: Duration::ZERO,
                untried: Vec::new(),
                is_gone: true,
            };
            self.lookups.queue.push_back(job);
            self.start_lookup(scheduler);
        }
    }

    fn start_lookup(&mut self, scheduler: &mut Scheduler) {
        if self.lookups.running < self.config.limits.lookups
            && let Some(job) = self.lookups.queue.pop_front()
        {
            self.lookups.running += 1;
            let until = scheduler.now + self.config.timeouts.request;
            self.attempt_lookup(scheduler, LookupJob { until, ..job });
        }
    }

    pub(super) fn attempt_lookup(&mut self, scheduler: &mut Scheduler, mut job: LookupJob) {
        if job.untried.is_empty() {
            job.untried = in_turn(&self.nodes, self.config.node, self.lookups.last_source);
            job.is_gone = true;
        }
        let node = job.untried.pop().unwrap_or(self.config.node);
        let sought = LogLookup { at: At::Op(job.op), room: job.read_ahead };
        let request = NodeRequest::LookUp { group: job.group, sought };
        self.send(scheduler, node, request, Duration::ZERO, Job::Lookup(job));
    }

    pub(super) fn on_lookup_reply(
        &mut self,
        scheduler: &mut Scheduler,
        mut job: LookupJob,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        if let Ok(NodeReply::LookUp(LookupResult::Entries(entries))) = reply {
            if node != self.config.node {
                self.lookups.last_source = Some(node);
            }
            return self.end_lookup(scheduler, &job, &Ok(Arc::new(entries)));
        }
        job.is_gone &= matches!(reply, Ok(NodeReply::LookUp(LookupResult::Gone)));
        if !job.untried.is_empty() {
            self.attempt_lookup(scheduler, job);
        } else if job.is_gone || scheduler.now >= job.until {
            let why =
                format!("op {} of group {} cannot be read: {}", job.op, job.group, describe(node, reply));
            self.end_lookup(scheduler, &job, &Err(Failure::Unavailable(why)));
        } else {
            self.pause(scheduler, Job::Lookup(job));
        }
    }

    fn end_lookup(
        &mut self,
        scheduler: &mut Scheduler,
        job: &LookupJob,
        result: &Result<Arc<Vec<Entry>>, Failure>,
    ) {
        self.lookups.running -= 1;
        for waiter in self.lookups.waiters.remove(&(job.group, job.op)).into_iter().flatten() {
            scheduler.wake(waiter, Outcome::Entries(result.clone()));
        }
        self.start_lookup(scheduler);
    }
}

/// Orders nodes for popping: the local one, the last source, then the rest.
fn in_turn(nodes: &[NodeId], local: NodeId, last_source: Option<NodeId>) -> Vec<NodeId> {
    let mut nodes = nodes.to_vec();
    nodes.sort_by_key(|node| (*node != local, Some(*node) != last_source));
    nodes.reverse();
    nodes
}

#[cfg(test)]
mod tests {
    use chronon_core::types::NodeId;

    use super::in_turn;

    #[test]
    fn the_last_source_is_tried_right_after_the_local_node() {
        let nodes = [1, 2, 3, 4].map(NodeId::new);
        assert_eq!(in_turn(&nodes, nodes[1], None), [4, 3, 1, 2].map(NodeId::new));
        assert_eq!(in_turn(&nodes, nodes[1], Some(nodes[3])), [3, 1, 4, 2].map(NodeId::new));
    }
}
