//! Executes commands exactly once, through a pool of client sessions for each group.
//!
//! If the brokers want more sessions than a group keeps, each registration evicts a session that
//! has yet to send its command, and no command succeeds. A pool therefore halves its size after
//! such an eviction, and grows again while its sessions survive.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::{Answer, Request};
use chronon_core::session::{Session, Step};
use chronon_core::types::{Blob, ClientId, GroupId, NodeId, Op};
use chronon_db::events::{EventsCommand, MemberId, SettleNotes};
use chronon_db::model::PartitionName;
use chronon_status::CLOCKS_DISAGREE;

use super::{Job, Router, Silence, describe, stall_reason};
use crate::io::{NodeReply, NodeRequest};
use crate::report::Holdings;
use crate::scheduler::{Failure, Outcome, Scheduler, Waiter};

/// The client sessions of one group, and the commands that wait for one.
#[derive(Clone, Debug)]
pub(super) struct SessionPool {
    idle: Vec<Session>,
    busy: usize,
    /// The number of sessions by which the pool stays below the configured limit.
    given_up: usize,
    queue: VecDeque<Queued>,
    /// The memory of the commands that are queued or in flight.
    bytes: usize,
    /// The last known primary.
    pub primary: NodeId,
}

#[derive(Clone, Debug)]
struct Queued {
    waiter: Waiter,
    body: Blob,
    until: Duration,
    /// The time of its first attempt, if it has returned to the queue.
    began: Option<Duration>,
}

/// A command that has a session.
#[derive(Clone, Debug)]
pub(super) struct CommandJob {
    waiter: Waiter,
    group: GroupId,
    body: Blob,
    session: Session,
    began: Duration,
    /// The reason why the last attempt failed.
    why: String,
}

impl SessionPool {
    pub(super) fn new(primary: NodeId) -> Self {
        Self { idle: Vec::new(), busy: 0, given_up: 0, queue: VecDeque::new(), bytes: 0, primary }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.busy == 0 && self.queue.is_empty()
    }

    pub(super) fn drop_idle(&mut self) {
        self.idle.clear();
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.queue.front().map(|queued| queued.until)
    }

    pub(super) fn holdings(pools: &SortedMap<GroupId, Self>) -> Holdings {
        let sum = |amount: fn(&Self) -> usize| pools.values().map(amount).sum();
        vec![
            ("busy sessions", sum(|pool| pool.busy)),
            ("queued commands", sum(|pool| pool.queue.len())),
            ("bytes of commands", sum(|pool| pool.bytes)),
        ]
    }
}

impl Router {
    /// Executes a command. Commands get their sessions in the order of these calls.
    pub(crate) fn command(&mut self, scheduler: &mut Scheduler, waiter: Waiter, group: GroupId, body: Blob) {
        let until = scheduler.now + self.config.timeouts.request;
        self.pool(group).bytes += memory_of(&body);
        self.pool(group).queue.push_back(Queued { waiter, body, until, began: None });
        self.shed(scheduler, group);
        self.start_command(scheduler, group);
    }

    /// Finds out whether an events group answers again, unless a command is already on its way there.
    pub(crate) fn probe(&mut self, scheduler: &mut Scheduler, group: GroupId) {
        if !self.pool(group).is_idle() {
            return;
        }
        // No topic has the empty name, so the group refuses this command, and changes nothing.
        let probe = EventsCommand::Settle {
            topic: PartitionName::default(),
            group: String::new(),
            member: MemberId(0),
            settlements: Vec::new(),
            after: None,
            notes: SettleNotes::default(),
        };
        let nobody = scheduler.nobody();
        self.command(scheduler, nobody, group, probe.body());
    }

    /// Refuses the newest commands of each stalled group, as far as they exceed its share of the memory.
    pub(crate) fn shed_all(&mut self, scheduler: &mut Scheduler) {
        for group in Vec::from_iter(self.pools.keys().copied()) {
            self.shed(scheduler, group);
        }
    }

    fn shed(&mut self, scheduler: &mut Scheduler, group: GroupId) {
        let budget = self.config.buffers.publishes;
        let Some(bytes_max) = self.stalls.queue_bytes_max(scheduler.now, group, budget) else { return };
        let pool = self.pool(group);
        // One command always goes ahead, and finds out whether the group is back.
        while pool.bytes > bytes_max
            && pool.busy > 0
            && let Some(Queued { waiter, body, .. }) = pool.queue.pop_back()
        {
            pool.bytes -= memory_of(&body);
            scheduler.wake(waiter, Outcome::Answered(Err(Failure::Overloaded(stall_reason(group)))));
        }
    }

    fn start_command(&mut self, scheduler: &mut Scheduler, group: GroupId) {
        let sessions_max = self.config.limits.sessions;
        let pool = self.pool(group);
        if pool.busy + pool.given_up >= sessions_max {
            return;
        }
        let Some(Queued { waiter, body, began, until }) = pool.queue.pop_front() else { return };
        pool.busy += 1;
        let session = pool.idle.pop().unwrap_or_else(|| new_session(scheduler));
        let mut why =
            began.map(|_| format!("group {group} keeps too few client sessions")).unwrap_or_default();
        let mut began = began.unwrap_or(scheduler.now);
        // The wait behind other commands to a stalled group counts, or its caller would wait twice as long.
        if self.stalls.is_stalled(scheduler.now, group) {
            began = began.min(until.saturating_sub(self.config.timeouts.request));
            why = stall_reason(group);
        }
        let job = CommandJob { waiter, group, body, session, began, why };
        self.stalls.note_request(scheduler.now, group);
        self.attempt_command(scheduler, job);
    }

    pub(super) fn attempt_command(&mut self, scheduler: &mut Scheduler, mut job: CommandJob) {
        if scheduler.now >= job.began + self.config.timeouts.request {
            let why = format!(
                "the change may have taken effect, but group {} has not confirmed it in time: {}",
                job.group, job.why
            );
            return self.end_command(scheduler, job, Err(Failure::Unavailable(why)));
        }
        let request = Request { group: job.group, command: job.session.attempt(&job.body) };
        let primary = self.likely_primary(job.group);
        self.send(scheduler, primary, NodeRequest::Command(request), Duration::ZERO, Job::Command(job));
    }

    pub(super) fn on_command_reply(
        &mut self,
        scheduler: &mut Scheduler,
        mut job: CommandJob,
        node: NodeId,
        reply: Result<NodeReply, Silence>,
    ) {
        let group = job.group;
        let Ok(NodeReply::Answer(answer)) = reply else {
            let has_waited = matches!(reply, Err(Silence::TimedOut));
            if has_waited {
                self.stalls.note_lost_attempt(scheduler.now, group, job.began);
            }
            job.why = describe(node, reply);
            self.try_next_node(group, node);
            return self.retry_command(scheduler, job, has_waited);
        };
        // These conditions tend to last, so fail before the client's own timeout hides the cause.
        let has_lasted = scheduler.now > job.began + PERSISTENT_ERROR_WAIT;
        let failure = match job.session.on_answer(answer) {
            Step::Registered => return self.attempt_command(scheduler, job),
            Step::Executed(op, Ok(reply)) => return self.end_command(scheduler, job, Ok((op, reply))),
            Step::Executed(_, Err(error)) => Failure::Refused(error),
            Step::Skipped(_) => Failure::Unavailable(format!("group {group} answered Skipped")),
            Step::Invalid(outcome) => Failure::Unavailable(format!("group {group} answered {outcome:?}")),
            // An earlier attempt may have been executed before the session was evicted.
            Step::Evicted if job.session.may_have_run() => Failure::Unavailable(format!(
                "group {group} has evicted the client session, so the outcome of the command is unknown"
            )),
            Step::Evicted => return self.on_evicted(scheduler, job),
            Step::Redirected(primary) => return self.on_redirect(scheduler, job, node, primary),
            Step::Unserved(Answer::TooLong { max }) => Failure::TooLong(format!(
                "the command exceeds the limit of {max} bytes; send less in one request"
            )),
            Step::Unserved(Answer::Full) if has_lasted => {
                let kind =
                    if job.session.may_have_run() { Failure::Unavailable } else { Failure::Overloaded };
                kind(NO_SPACE.to_owned())
            }
            Step::Unserved(Answer::NoTime) if has_lasted => Failure::Unavailable(CLOCKS_DISAGREE.to_owned()),
            Step::Unserved(Answer::UnknownGroup) if let Some(reason) = self.retirement(group) => {
                Failure::Unavailable(reason)
            }
            Step::Unserved(answer) => {
                // A node that stays busy may be outside the group, or unable to recover.
                if has_lasted || answer == Answer::UnknownGroup {
                    self.try_next_node(group, node);
                }
                job.why = match answer {
                    Answer::UnknownGroup => format!("node {node} does not hold group {group}"),
                    Answer::Busy => format!("node {node} is busy, or has just started"),
                    other => format!("node {node} answered {other:?}"),
                };
                return self.pause(scheduler, Job::Command(job));
            }
        };
        self.end_command(scheduler, job, Err(failure));
    }

    fn on_redirect(&mut self, scheduler: &mut Scheduler, mut job: CommandJob, node: NodeId, primary: NodeId) {
        let group = job.group;
        job.why = if primary == node {
            format!("group {group} has no primary; electing one needs a majority of its voters to be running")
        } else if self.is_ruled_out(group, primary) {
            // A replica outside its group may name a former primary for ever. Continuing from that
            // node could lead back to the same replica.
            format!(
                "node {node} names node {primary} as the primary of group {group}, but that is not a reachable holder"
            )
        } else if !self.nodes.contains(&primary) {
            format!(
                "node {primary} leads group {group}, but node {} does not know its request address yet",
                self.config.node
            )
        } else {
            // Two nodes may name each other during a view change, so only the first redirect is
            // followed without a pause.
            let is_first = job.why.is_empty();
            job.why = format!("node {primary} leads group {group}");
            self.pool(group).primary = primary;
            return self.retry_command(scheduler, job, is_first);
        };
        self.try_next_node(group, node);
        self.pause(scheduler, Job::Command(job));
    }

    fn retry_command(&mut self, scheduler: &mut Scheduler, job: CommandJob, at_once: bool) {
        if at_once { self.attempt_command(scheduler, job) } else { self.pause(scheduler, Job::Command(job)) }
    }

    /// Repeats a command that was certainly not executed: with a new session, or later if the pool
    /// has too many.
    fn on_evicted(&mut self, scheduler: &mut Scheduler, mut job: CommandJob) {
        let sessions_max = self.config.limits.sessions;
        let deadline = job.began + self.config.timeouts.request;
        let pool = self.pool(job.group);
        let is_first_command = job.session.number().get() == 1;
        if is_first_command {
            pool.given_up = pool.given_up.max(sessions_max - pool.busy.div_ceil(2));
        }
        if pool.busy + pool.given_up <= sessions_max {
            job.session = new_session(scheduler);
            return self.attempt_command(scheduler, job);
        }
        pool.busy -= 1;
        let CommandJob { waiter, body, began, .. } = job;
        // The queue is sorted by deadline.
        let until = pool.deadline().map_or(deadline, |next| next.min(deadline));
        pool.queue.push_front(Queued { waiter, body, until, began: Some(began) });
    }

    fn end_command(
        &mut self,
        scheduler: &mut Scheduler,
        job: CommandJob,
        result: Result<(Op, Blob), Failure>,
    ) {
        let CommandJob { waiter, group, session, body, began, .. } = job;
        if result.is_ok() || scheduler.now < began + self.config.timeouts.request {
            self.stalls.note_answer(group);
        }
        let pool = self.pool(group);
        pool.bytes -= memory_of(&body);
        pool.busy -= 1;
        assert!(pool.is_idle() == (pool.bytes == 0), "a pool counts the bytes of its commands");
        let is_executed = matches!(result, Ok(_) | Err(Failure::Refused(_)));
        // A session that has executed two commands has survived between them.
        let grows = is_executed && session.number().get() > 2 && pool.given_up > 0;
        if is_executed {
            pool.idle.push(session);
        }
        scheduler.wake(waiter, Outcome::Answered(result));
        self.start_command(scheduler, group);
        if grows {
            let pool = self.pool(group);
            pool.given_up = pool.given_up.saturating_sub(1);
            self.start_command(scheduler, group);
        }
    }

    pub(super) fn expire_queued_commands(&mut self, scheduler: &mut Scheduler) {
        let now = scheduler.now;
        for (group, pool) in &mut self.pools {
            while let Some(Queued { waiter, body, .. }) =
                pool.queue.pop_front_if(|queued| queued.until <= now)
            {
                pool.bytes -= memory_of(&body);
                let why = format!(
                    "group {group} is overloaded: the command timed out in the queue; try again later"
                );
                scheduler.wake(waiter, Outcome::Answered(Err(Failure::Overloaded(why))));
            }
        }
    }

    pub(super) fn pool(&mut self, group: GroupId) -> &mut SessionPool {
        self.pools.entry(group).or_insert_with(|| SessionPool::new(self.config.node))
    }
}

fn new_session(scheduler: &mut Scheduler) -> Session {
    Session::new(ClientId::new(scheduler.random_id()))
}

fn memory_of(body: &Blob) -> usize {
    body.as_slice().len() + COMMAND_BYTES
}

/// The memory that a waiting command takes beside its body.
const COMMAND_BYTES: usize = 256;
const PERSISTENT_ERROR_WAIT: Duration = Duration::from_secs(1);
const NO_SPACE: &str = "no space is left on the nodes' disks; requests are rejected until space is freed";
