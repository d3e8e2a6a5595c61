//! Sends queries and long polls to the local replica of a group, or else to another holder.
//!
//! Replicas lag by different amounts, so an answer that is older than an earlier one is refused.

use std::time::Duration;

use chronon_core::node::{About, Freshness, Query, QueryAnswer};
use chronon_core::types::{Blob, GroupId, NodeId, Op};

use super::{Job, Router, Silence, describe};
use crate::api::Refused;
use crate::io::{NodeReply, NodeRequest};
use crate::scheduler::{Failure, Outcome, Scheduler, Waiter};
use crate::units::{duration, nanos};

/// A query in progress.
#[derive(Clone, Debug)]
pub(super) struct QueryJob {
    /// `None` for a shared long poll.
    waiter: Option<Waiter>,
    group: GroupId,
    /// The only node that can answer, if it is not any holder.
    node: Option<NodeId>,
    body: Blob,
    freshness: Freshness,
    until: Duration,
    /// The highest op that answers had shown when the last attempt began. `None` before the first.
    at_least: Option<Op>,
}

impl Router {
    /// Queries a replica of a group.
    pub(crate) fn query(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        group: GroupId,
        body: Blob,
        freshness: Freshness,
    ) {
        if freshness == Freshness::Linearizable {
            self.stalls.note_request(scheduler.now, group);
        }
        let until = scheduler.now + self.config.timeouts.request;
        self.attempt_query(
            scheduler,
            QueryJob { waiter: Some(waiter), group, node: None, body, freshness, until, at_least: None },
        );
    }

    /// Queries one replica, and retries there for `patience`.
    pub(super) fn query_replica(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        (group, node): (GroupId, NodeId),
        body: Blob,
        freshness: Freshness,
        patience: Duration,
    ) {
        let until = scheduler.now + patience;
        let job = QueryJob {
            waiter: Some(waiter),
            group,
            node: Some(node),
            body,
            freshness,
            until,
            at_least: None,
        };
        self.attempt_query(scheduler, job);
    }

    /// Wakes `waiter` when a long poll ends for any reason. All tasks that wait for the same query
    /// share one poll at the node.
    pub(crate) fn share_long_poll(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        group: GroupId,
        body: Blob,
    ) -> Result<(), Refused> {
        let key = (group, body.as_slice().to_vec());
        if let Some(waiters) = self.shared_polls.get_mut(&key) {
            waiters.push(waiter);
            return Ok(());
        }
        let max = self.config.limits.long_polls;
        if self.shared_polls.len() >= max {
            return Err(Refused::at_limit(max, "long-polled consumer groups"));
        }
        self.shared_polls.insert(key, vec![waiter]);
        let freshness = Freshness::Awaited { patience: nanos(self.config.timeouts.long_poll) };
        let until = scheduler.now + self.config.timeouts.request;
        self.attempt_query(
            scheduler,
            QueryJob { waiter: None, group, node: None, body, freshness, until, at_least: None },
        );
        Ok(())
    }

    pub(super) fn attempt_query(&mut self, scheduler: &mut Scheduler, mut job: QueryJob) {
        let QueryJob { group, freshness, .. } = job;
        let held = match freshness {
            Freshness::Awaited { patience } => duration(patience),
            Freshness::Linearizable | Freshness::Stale => Duration::ZERO,
        };
        let freshness = match freshness {
            // The other node may have left the group too.
            Freshness::Stale if job.node.is_none() && self.has_left(group) => Freshness::Linearizable,
            _ => freshness,
        };
        // The driver matches the answer by the request's id, so the number is unused.
        let query = Query { number: 0, group, about: About::State, body: job.body.clone(), freshness };
        if let Some(node) = job.node {
            return self.send(scheduler, node, NodeRequest::Query(query), held, Job::Query(job));
        }
        let seen = self
            .holders
            .as_ref()
            .map(|holders| holders.seen.get(&group).map(|(op, _)| *op).unwrap_or_default());
        let is_retry = std::mem::replace(&mut job.at_least, seen).is_some();
        let node = if is_retry { self.likely_primary(group) } else { self.reader(group) };
        self.send(scheduler, node, NodeRequest::Query(query), held, Job::Query(job));
    }

    pub(super) fn on_query_reply(
        &mut self,
        scheduler: &mut Scheduler,
        job: QueryJob,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        let result = match reply {
            Ok(NodeReply::Query(QueryAnswer::State { op, body })) if Some(op) >= job.at_least => {
                if let Some(holders) = &mut self.holders {
                    let seen = holders.seen.entry(job.group).or_insert((op, node));
                    if op >= seen.0 {
                        *seen = (op, node);
                    }
                }
                Ok((op, body))
            }
            Ok(NodeReply::Query(QueryAnswer::TooLong { max })) => Err(Failure::TooLong(format!(
                "the answer is longer than {max} bytes; ask for less at a time"
            ))),
            _ if let (Some(why), Some(_)) = (self.retirement(job.group), job.waiter) => {
                Err(Failure::Unavailable(why))
            }
            _ if scheduler.now < job.until => {
                let asks_quorum = job.freshness == Freshness::Linearizable && job.node.is_none();
                if asks_quorum && matches!(reply, Err(Silence::TimedOut)) {
                    let began = job.until.saturating_sub(self.config.timeouts.request);
                    self.stalls.note_lost_attempt(scheduler.now, job.group, began);
                }
                if (self.holders.is_some() || self.has_left(job.group)) && job.node.is_none() {
                    self.try_next_node(job.group, node);
                }
                return self.pause(scheduler, Job::Query(job));
            }
            Ok(NodeReply::Query(QueryAnswer::State { .. })) => {
                Err(Failure::Unavailable(format!("every reachable replica of group {} lags", job.group)))
            }
            other => Err(Failure::Unavailable(format!(
                "group {} cannot be read: {}",
                job.group,
                describe(node, other)
            ))),
        };
        self.end_query(scheduler, &job, result);
    }

    fn end_query(&mut self, scheduler: &mut Scheduler, job: &QueryJob, result: Result<(Op, Blob), Failure>) {
        let has_timed_out = result.is_err() && scheduler.now >= job.until;
        match (job.freshness, has_timed_out) {
            // The silence of one replica says nothing about its group.
            _ if job.node.is_some() => {}
            (Freshness::Linearizable, false) => self.stalls.note_answer(job.group),
            // A call may begin with a stale read, and never get to a command. Without placement, that read
            // has asked only the local replica, which says nothing about the group.
            (Freshness::Stale, true) if self.holders.is_some() => {
                self.stalls.note_timeout(scheduler.now, job.group)
            }
            _ => {}
        }
        if let Some(waiter) = job.waiter {
            return scheduler.wake(waiter, Outcome::Answered(result));
        }
        let waiters = self.shared_polls.remove(&(job.group, job.body.as_slice().to_vec()));
        waiters.into_iter().flatten().for_each(|waiter| scheduler.wake(waiter, Outcome::Woken));
    }
}
