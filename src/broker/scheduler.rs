//! The broker's clock, timers and queue of tasks that can continue.
//!
//! A task waits for one thing at a time. Each wait has its own [`Waiter`], so a task can register
//! with several sources, and every outcome after the first is ignored.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::Answer;
use chronon_core::types::slices::Excerpt;
use chronon_core::types::{Blob, Entry, Hash, NodeId, Now, Op};
use chronon_status::StatusReport;

use crate::io::{Effect, NodeReply, Zone};
use crate::report::Report;

/// The time of the current step, its effects, and everything that waits for time to pass.
#[derive(Clone, Debug)]
pub(crate) struct Scheduler {
    /// The monotonic time.
    pub now: Duration,
    /// The time since the Unix epoch by this machine's clock, which may be wrong, plus `ahead`.
    pub wall: Duration,
    /// The sum of the advances of a development node's clock.
    pub ahead: Duration,
    pub effects: Vec<Effect>,
    pub ready: VecDeque<(Waiter, Outcome)>,
    timers: SortedSet<(Duration, Waiter)>,
    gathers: SortedMap<u64, Gather>,
    entropy: [u8; 32],
    last_number: u64,
}

/// One wait of one task.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct Waiter {
    pub owner: Owner,
    pub task: u64,
    /// The number of the task's earlier waits.
    pub turn: u64,
}

/// The wait of a task for several commands or queries.
#[derive(Clone, Debug)]
struct Gather {
    waiter: Waiter,
    count: usize,
    until: Option<Duration>,
    /// The answers so far, by index.
    answers: SortedMap<u64, Answered>,
}

/// The op and the application's answer for a command or query.
pub(crate) type Answered = Result<(Op, Blob), Failure>;

/// The part of the broker that owns a task.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) enum Owner {
    Calls,
    Publisher,
    Subscriptions,
    SubscriptionFeeds,
    SubscriptionSettler,
    Endpoints,
    EndpointFeeds,
    EndpointSettler,
    Forwarder,
    Controllers,
    Guard,
    /// Not a task: one part of a [`Scheduler::gather`].
    Gather,
}

/// The end of a wait.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The task starts, its timer has fired, or the condition that it waits for may hold.
    Woken,
    Answered(Answered),
    /// The answers to several commands or queries, in their order.
    Gathered(Vec<Answered>),
    Entries(Result<LogData, Failure>),
    Statuses(Statuses),
    Admin(Result<Answer, String>),
    Reply(Result<NodeReply, String>),
    Object(Result<Blob, String>),
    Zone(Zone),
}

/// The result of a lookup.
#[derive(Clone, Debug)]
pub(crate) enum LogData {
    Entries(Arc<Vec<Entry>>),
    Excerpts(Arc<Vec<Excerpt>>),
}

/// The status of every node; `None` for one that did not answer in time.
pub(crate) type Statuses = Arc<SortedMap<NodeId, Option<StatusReport>>>;

/// The reason why a request to the cluster failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// The application rejected it. Holds an encoded `BuiltinError`.
    Refused(Blob),
    /// The cluster is unavailable. The request may or may not have been executed.
    Unavailable(String),
    /// The request or its answer exceeds a size limit.
    TooLong(String),
    /// The cluster is overloaded or out of disk space. The request was not executed.
    Overloaded(String),
}

impl Scheduler {
    pub(crate) fn new(entropy: [u8; 32]) -> Self {
        let now = Duration::ZERO;
        let wall = Duration::ZERO;
        let (effects, ready, timers, gathers) = Default::default();
        Self { now, wall, ahead: Duration::ZERO, effects, ready, timers, gathers, entropy, last_number: 0 }
    }

    pub(crate) fn set_time(&mut self, now: Now) {
        self.now = Duration::from_nanos(now.monotonic.as_nanos());
        self.wall = Duration::from_nanos(now.wall.as_nanos()) + self.ahead;
    }

    /// Moves the wall time of the broker and of its node forward.
    pub(crate) fn advance(&mut self, by: Duration) {
        (self.ahead, self.wall) = (self.ahead + by, self.wall + by);
        self.effects.push(Effect::SetClockAhead(self.ahead));
    }

    /// Returns the wall time in milliseconds since the Unix epoch.
    pub(crate) fn wall_ms(&self) -> i64 {
        i64::try_from(self.wall.as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns a number that this broker has not used before.
    pub(crate) fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns an id that no other broker or earlier process has used.
    pub(crate) fn random_id(&mut self) -> u128 {
        let number = self.number().to_le_bytes();
        id_of(&Hash::of_pieces(&[&self.entropy, &number]))
    }

    pub(crate) fn wake(&mut self, waiter: Waiter, outcome: Outcome) {
        let (Owner::Gather, Outcome::Answered(answer)) = (waiter.owner, &outcome) else {
            return self.ready.push_back((waiter, outcome));
        };
        let Some(gather) = self.gathers.get_mut(&waiter.task) else { return };
        gather.answers.insert(waiter.turn, answer.clone());
        if gather.answers.len() == gather.count
            && let Some(gather) = self.gathers.remove(&waiter.task)
        {
            if let Some(at) = gather.until {
                self.timers.remove(&(at, Waiter { turn: 0, ..waiter }));
            }
            let Gather { waiter, answers, .. } = gather;
            self.ready.push_back((waiter, Outcome::Gathered(answers.into_values().collect())));
        }
    }

    /// Returns one waiter for each of `count` commands or queries, of which there must be some. Once
    /// all are answered, `waiter` is woken with their answers. Those that are missing at `until` fail.
    pub(crate) fn gather(
        &mut self,
        waiter: Waiter,
        count: usize,
        until: Option<Duration>,
    ) -> impl Iterator<Item = Waiter> + use<> {
        let task = self.number();
        self.gathers.insert(task, Gather { waiter, count, until, answers: SortedMap::new() });
        if let Some(at) = until {
            self.set_timer(at, Waiter { owner: Owner::Gather, task, turn: 0 });
        }
        (0..).take(count).map(move |turn| Waiter { owner: Owner::Gather, task, turn })
    }

    /// Returns a waiter whose outcome is dropped, like a late answer to a gather that has ended.
    pub(crate) fn nobody(&mut self) -> Waiter {
        Waiter { owner: Owner::Gather, task: self.number(), turn: 0 }
    }

    pub(crate) fn report(&mut self, report: Report) {
        self.effects.push(Effect::Report(report));
    }

    pub(crate) fn set_timer(&mut self, at: Duration, waiter: Waiter) {
        self.timers.insert((at, waiter));
    }

    pub(crate) fn clear_timer(&mut self, at: Duration, waiter: Waiter) {
        self.timers.remove(&(at, waiter));
    }

    /// Wakes the tasks whose timers are due.
    pub(crate) fn fire_timers(&mut self) {
        while let Some((_, waiter)) = self.timers.first().copied().filter(|(at, _)| *at <= self.now) {
            self.timers.pop_first();
            if waiter.owner == Owner::Gather {
                self.end_gather(waiter.task);
            } else {
                self.wake(waiter, Outcome::Woken);
            }
        }
    }

    fn end_gather(&mut self, task: u64) {
        let Gather { waiter, count, mut answers, .. } =
            self.gathers.remove(&task).expect("a gather's timer ends with it");
        let late =
            || Err(Failure::Unavailable("a consensus group did not answer in time; try again".to_owned()));
        let answers = (0..).take(count).map(|turn| answers.remove(&turn).unwrap_or_else(late));
        self.ready.push_back((waiter, Outcome::Gathered(answers.collect())));
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        if self.ready.is_empty() { self.timers.first().map(|(at, _)| *at) } else { Some(self.now) }
    }
}

/// Derives an id from a hash.
pub(crate) fn id_of(hash: &Hash) -> u128 {
    hash.as_bytes().iter().take(16).rev().fold(0, |id, byte| id << 8 | u128::from(*byte))
}
