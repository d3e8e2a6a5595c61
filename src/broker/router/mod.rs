//! The broker's client for its cluster. It sends commands to each group's primary, queries to a
//! replica and log lookups to whichever node has the entry, and retries all of them.
//!
//! Every job is either sent to a node or pauses before its next attempt. Both states have a deadline,
//! and each attempt has a new [`RequestId`], so a late answer to an earlier attempt is ignored.

mod commands;
mod freezes;
mod holders;
mod lookups;
mod objects;
mod queries;
mod stalls;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::AdminRequest;
use chronon_core::types::{GroupId, NodeId};
use chronon_status::StatusReport;

use crate::api::CallId;
use crate::config::Config;
use crate::io::{Effect, NodeReply, NodeRequest, RequestId};
use crate::report::Holdings;
use crate::scheduler::{Outcome, Scheduler, Waiter};
use commands::{CommandJob, SessionPool};
use freezes::Lease;
use holders::Holders;
use lookups::{LookupJob, Lookups};
use objects::Objects;
use queries::QueryJob;
use stalls::Stalls;
pub(crate) use stalls::stall_reason;

/// All requests of a broker to the nodes of its cluster.
#[derive(Clone, Debug)]
pub(crate) struct Router {
    pub stalls: Stalls,
    pub objects: Objects,
    config: Arc<Config>,
    /// The nodes that the driver can reach, in ascending order.
    nodes: Vec<NodeId>,
    /// `Some` once the cluster is known to use placement.
    holders: Option<Holders>,
    /// Without placement, the groups that this node is outside of while it serves others, as in an unfinished
    /// replacement. Their local replicas do not advance.
    left_groups: SortedSet<GroupId>,
    pending: SortedMap<RequestId, Pending>,
    deadlines: SortedSet<(Duration, RequestId)>,
    pools: SortedMap<GroupId, SessionPool>,
    /// The tasks that share a long poll, by its group and encoded query.
    shared_polls: SortedMap<(GroupId, Vec<u8>), Vec<Waiter>>,
    lookups: Lookups,
    leases: SortedMap<CallId, Lease>,
    /// The answers so far to each request for the status of all nodes, and the number that is missing.
    surveys: SortedMap<Waiter, (SortedMap<NodeId, Option<StatusReport>>, usize)>,
}

#[derive(Clone, Debug)]
struct Pending {
    until: Duration,
    /// The node that was asked, or `None` during a pause.
    node: Option<NodeId>,
    job: Job,
}

#[derive(Clone, Debug)]
enum Job {
    Command(CommandJob),
    Query(QueryJob),
    Lookup(LookupJob),
    /// A lookup that asks whether object storage has the entry which a node has dropped.
    Locate(LookupJob),
    Status(Waiter),
    Admin(Waiter),
    Once(Waiter),
}

/// The reason why a node gave no answer.
#[derive(Clone, Debug)]
enum Silence {
    TimedOut,
    Failed(String),
}

impl Router {
    pub(crate) fn new(config: Arc<Config>) -> Self {
        let pools = config.groups.iter().map(|init| (init.group, SessionPool::new(config.node))).collect();
        let (pending, deadlines, shared_polls, lookups, surveys) = Default::default();
        Self {
            nodes: vec![config.node],
            holders: None,
            left_groups: SortedSet::new(),
            stalls: Stalls::new(config.timeouts),
            objects: Objects::default(),
            config,
            pending,
            deadlines,
            pools,
            shared_polls,
            lookups,
            leases: SortedMap::new(),
            surveys,
        }
    }

    pub(crate) fn set_nodes(&mut self, nodes: &[NodeId]) {
        let all: SortedSet<NodeId> = nodes.iter().copied().chain([self.config.node]).collect();
        self.nodes = all.into_iter().collect();
    }

    /// Drops the idle sessions and the ops that answers have shown. Both may be ahead of a rebuilt group.
    pub(crate) fn forget_logs(&mut self) {
        self.pools.values_mut().for_each(SessionPool::drop_idle);
        if let Some(holders) = &mut self.holders {
            holders.seen = SortedMap::new();
        }
    }

    /// Asks every node for its status.
    pub(crate) fn statuses(&mut self, scheduler: &mut Scheduler, waiter: Waiter) {
        self.surveys.insert(waiter, (SortedMap::new(), self.nodes.len()));
        for node in self.nodes.clone() {
            self.send(scheduler, node, NodeRequest::Status, Duration::ZERO, Job::Status(waiter));
        }
    }

    /// Sends an admin request once.
    pub(crate) fn admin(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        to: NodeId,
        request: AdminRequest,
    ) {
        self.send(scheduler, to, NodeRequest::Admin(request), Duration::ZERO, Job::Admin(waiter));
    }

    /// Sends any request to one node, once.
    pub(crate) fn ask(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        to: NodeId,
        request: NodeRequest,
    ) {
        self.send(scheduler, to, request, Duration::ZERO, Job::Once(waiter));
    }

    pub(crate) fn on_reply(
        &mut self,
        scheduler: &mut Scheduler,
        id: RequestId,
        reply: Result<NodeReply, String>,
    ) {
        if let Some(pending) = self.pending.remove(&id) {
            self.deadlines.remove(&(pending.until, id));
            self.continue_job(scheduler, pending, reply.map_err(Silence::Failed));
        }
    }

    pub(crate) fn on_timeout(&mut self, scheduler: &mut Scheduler) {
        while let Some((_, id)) = self.deadlines.first().copied().filter(|(at, _)| *at <= scheduler.now) {
            self.deadlines.pop_first();
            if let Some(pending) = self.pending.remove(&id) {
                self.continue_job(scheduler, pending, Err(Silence::TimedOut));
            }
        }
        self.expire_queued_commands(scheduler);
        self.renew_frozen(scheduler);
        self.expire_object_requests(scheduler);
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        let queued = self.pools.values().filter_map(SessionPool::deadline);
        let renewals = self.leases.values().map(|lease| lease.renews_at);
        queued
            .chain(renewals)
            .chain(self.objects.deadline())
            .chain(self.deadlines.first().map(|(at, _)| *at))
            .min()
    }

    pub(crate) fn holdings(&self) -> Holdings {
        let own = vec![
            ("leases of frozen states", self.leases.len()),
            ("deadlines without requests", self.deadlines.len().abs_diff(self.pending.len())),
        ];
        [own, self.lookups.holdings(), self.objects.holdings(), SessionPool::holdings(&self.pools)].concat()
    }

    fn continue_job(
        &mut self,
        scheduler: &mut Scheduler,
        pending: Pending,
        reply: Result<NodeReply, Silence>,
    ) {
        match (pending.job, pending.node) {
            (Job::Command(job), None) => self.attempt_command(scheduler, job),
            (Job::Command(job), Some(node)) => self.on_command_reply(scheduler, job, node, reply),
            (Job::Query(job), None) => self.attempt_query(scheduler, job),
            (Job::Query(job), Some(node)) => self.on_query_reply(scheduler, job, node, reply),
            (Job::Lookup(job), None) => self.queue_lookup(scheduler, job),
            (Job::Lookup(job), Some(node)) => self.on_lookup_reply(scheduler, job, node, reply),
            (Job::Locate(job), Some(node)) => self.on_located(scheduler, job, node, reply),
            (Job::Status(waiter), Some(node)) => self.on_status_reply(scheduler, waiter, node, reply),
            (Job::Admin(waiter), Some(node)) => {
                let answer = match reply {
                    Ok(NodeReply::Answer(answer)) => Ok(answer),
                    other => Err(describe(node, other)),
                };
                scheduler.wake(waiter, Outcome::Admin(answer));
            }
            (Job::Once(waiter), Some(node)) => {
                scheduler.wake(waiter, Outcome::Reply(reply.map_err(|silence| describe(node, Err(silence)))))
            }
            (Job::Locate(_) | Job::Status(_) | Job::Admin(_) | Job::Once(_), None) => {
                unreachable!("these jobs never pause")
            }
        }
    }

    fn on_status_reply(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        let Some((mut reports, missing)) = self.surveys.remove(&waiter) else { return };
        reports.insert(node, if let Ok(NodeReply::Status(report)) = reply { Some(*report) } else { None });
        if missing > 1 {
            self.surveys.insert(waiter, (reports, missing - 1));
        } else {
            scheduler.wake(waiter, Outcome::Statuses(Arc::new(reports)));
        }
    }

    /// Sends one attempt. The node may hold the request for `held` before the timeout starts.
    fn send(
        &mut self,
        scheduler: &mut Scheduler,
        to: NodeId,
        request: NodeRequest,
        held: Duration,
        job: Job,
    ) {
        let timeout = held + self.config.timeouts.attempt;
        let id = self.track(scheduler, timeout, Some(to), job);
        scheduler.effects.push(Effect::Send { id, to, request, timeout });
    }

    fn pause(&mut self, scheduler: &mut Scheduler, job: Job) {
        self.track(scheduler, PAUSE, None, job);
    }

    fn track(
        &mut self,
        scheduler: &mut Scheduler,
        span: Duration,
        node: Option<NodeId>,
        job: Job,
    ) -> RequestId {
        let id = RequestId(scheduler.number());
        let until = scheduler.now + span;
        self.deadlines.insert((until, id));
        self.pending.insert(id, Pending { until, node, job });
        id
    }
}

/// Describes a reply that does not end its job.
fn describe(node: NodeId, reply: Result<NodeReply, Silence>) -> String {
    match reply {
        Ok(NodeReply::Answer(answer)) => format!("node {node} answered {answer:?}"),
        Ok(NodeReply::Query(answer)) => format!("node {node} answered {answer:?}"),
        Ok(NodeReply::LookUp(result)) => format!("node {node} answered {result:?}"),
        Ok(NodeReply::Status(_)) => format!("node {node} answered with its status"),
        Err(Silence::TimedOut) => format!("node {node} did not answer in time"),
        Err(Silence::Failed(why)) => format!("node {node}: {why}"),
    }
}

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(20);
