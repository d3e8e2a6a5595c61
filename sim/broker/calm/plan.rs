//! Draws the tenants of a trial. Each has its own topic, and combines a way in, a way out and a trouble.

use std::time::Duration;

use chronon_broker::api::CatchUp;
use chronon_broker::config::{Buffers, Config, Limits, Timeouts};

use crate::config::CalmTrial;
use crate::random::Draw;
use crate::time::{MILLISECOND, SECOND};

#[derive(Clone)]
pub(super) struct Plan {
    pub trial: CalmTrial,
    pub tenants: Vec<Habits>,
    /// The time for which the tenants publish.
    pub length_ns: u64,
    /// The time for which a group is silent, if the trial has one.
    pub silence_ns: u64,
    /// True if nobody can read that group's log either, as when all of its nodes are down.
    pub silences_lookups: bool,
    limits: Limits,
    buffers: Buffers,
}

/// The behaviour of one tenant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Habits {
    pub intake: Intake,
    pub outlet: Outlet,
    pub trouble: Trouble,
    pub partitions: u32,
    /// The time from the start of the trial until its consumer begins.
    pub receives_after_ns: u64,
    /// The time until its regular probes begin.
    pub probes_after_ns: u64,
    /// The least time between two of them.
    pub probe_pause_ns: u64,
}

/// The call by which a tenant's probes enter.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Intake {
    Publish,
    Batch,
    Replace,
    Transact,
    Produce,
    Webhook,
    /// A schedule of every second.
    Schedule(CatchUp),
}

/// The way in which they arrive.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Outlet {
    Stream,
    Claims {
        wait: Duration,
    },
    Fetch,
    Endpoint {
        breaker: u32,
    },
    /// A stream of a second topic.
    Forward,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Trouble {
    None,
    /// Every attempt at the ballast fails.
    BadEvents(Failure),
    /// The ballast goes to a path of the origin that never answers.
    DeadPath,
    /// The receiver answers every post with 503 for a time.
    ReceiverDown,
    /// One partition has a backlog that takes long.
    Backlog,
    /// The consumer group's filter excludes the ballast.
    Filtered,
    /// This many events wait behind the first of their key, which nobody settles.
    BlockedKey(u64),
    /// Ballast and further schedules keep the topic at its limit of pending events.
    FullTopic,
    /// The topic is strict and at its limit of ids, so occurrences wait for room.
    FullOfIds,
    /// A client calls as fast as it can, under a quota.
    Greedy(Resource),
    /// The consumer takes more deliveries than it can finish within their leases.
    SlowConsumer {
        resubscribes: bool,
    },
    /// An act takes the ballast back while it waits at a broker.
    Recalled(Recall),
    /// The consumer's JWTs expire while it holds deliveries, and while it redrives the ballast.
    ExpiringJwts,
    /// Several endpoints have receivers that never answer.
    HangingReceivers {
        timeout_ns: u64,
    },
    /// Ballast goes to the silent group all the time.
    Flood {
        cancels: bool,
    },
    /// A counted schedule gets one key after another, and so moves between partitions.
    Edited,
    /// Large ballast falls due in random order.
    Shuffled,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Failure {
    /// A receiver's status, or a consumer's nack.
    Status(u16),
    RetryAfter,
    NoAnswer,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Resource {
    Partitions,
    /// The bytes that a schedule publishes.
    Occurrences,
    Requests,
    Bytes,
    Connections,
    PendingEvents,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Recall {
    PauseGroup,
    PauseTopic,
    Expiry,
    Seek,
    RemoveEndpoint,
    MoveEndpoint,
}

impl Plan {
    /// Returns `None` for a trial without tenants.
    pub(super) fn draw(trial: CalmTrial, checks_access: bool, draw: &mut Draw) -> Option<Self> {
        let mut plan = Self {
            trial,
            tenants: Vec::new(),
            length_ns: 12 * SECOND,
            silence_ns: 0,
            silences_lookups: false,
            limits: Limits::default(),
            buffers: Buffers::default(),
        };
        match trial {
            CalmTrial::Rest => return None,
            CalmTrial::Cost => {
                plan.add(Trouble::Shuffled, 1, draw);
                plan.length_ns = 2 * SECOND;
                // The backlog of a scheduler is much larger than the cache.
                plan.buffers.cache = 32 << 10;
                plan.limits.read_ahead_bytes = 8 << 10;
                // A real group has room for all sessions. A simulated one may keep 16, and logs the commands that it evicts.
                plan.limits.sessions = 4;
            }
            CalmTrial::Crowd => {
                plan.add(Trouble::BlockedKey(CROWD), 1, draw);
                plan.length_ns = 4 * SECOND;
            }
            CalmTrial::Neighbours => {
                (0..6).for_each(|_| plan.add(Trouble::draw(draw), 1, draw));
                plan.add(Trouble::None, 1, draw);
                // A fetch may take 13 pages, and must not get through a backlog at once.
                let fetches_backlog =
                    |habits: &Habits| habits.trouble == Trouble::Backlog && habits.outlet == Outlet::Fetch;
                plan.limits.page_bytes =
                    if plan.tenants.iter().any(fetches_backlog) { 1 << 7 } else { 1 << 10 };
                plan.limits.batch_items = *draw.pick(&[3, 1024]);
                let last_ns =
                    plan.tenants.iter().map(|habits| habits.probes_after_ns).filter(|ns| *ns < NEVER_NS);
                plan.length_ns = last_ns.fold(plan.length_ns, |length_ns, ns| length_ns.max(ns + SECOND));
            }
            CalmTrial::HangingReceivers => plan.fill_the_slots(draw),
            CalmTrial::SilentGroup => plan.silence_a_group(draw),
            CalmTrial::SilentCatalog => {
                plan.add(Trouble::None, 5, draw);
                // Access control refuses all calls once its state is 10 s old.
                plan.silence_ns = if checks_access { 6 * SECOND } else { 13 * SECOND };
                plan.length_ns = plan.silence_ns;
            }
        }
        // A claim of more partitions than a node has long polls must work too.
        let mut waiters = plan.tenants.iter().filter(|habits| habits.waits_in_polls());
        if waiters.all(|habits| habits.partitions > 2 && habits.outlet != Outlet::Fetch)
            && plan.silence_ns == 0
        {
            plan.limits.long_polls = 2;
        }
        Some(plan)
    }

    /// Sets the trial's limits, and the shipped timeouts, to which the manual's promises refer.
    pub(super) fn configure(&self, config: &mut Config) {
        config.limits = Limits { batch_bytes: config.limits.batch_bytes.max(4 << 10), ..self.limits };
        config.buffers = self.buffers;
        config.timeouts = Timeouts::default();
        config.policy.numbers_from_zero = false;
    }

    /// Returns the most single publishes that a broker has on their way to one group.
    pub(super) fn sending_max(&self) -> usize {
        self.limits.sessions * self.limits.batch_items
    }

    pub(super) fn needs_access_control(&self) -> bool {
        self.tenants.iter().any(|habits| matches!(habits.trouble, Trouble::Greedy(_) | Trouble::ExpiringJwts))
    }

    fn add(&mut self, trouble: Trouble, count: usize, draw: &mut Draw) {
        self.tenants.extend((0..count).map(|_| Habits::draw(trouble, draw)));
    }

    fn fill_the_slots(&mut self, draw: &mut Draw) {
        let timeout_ns = *draw.pick(&[SECOND / 10, BARELY_QUICK_NS, BARELY_QUICK_NS, 2 * SECOND, 3 * SECOND]);
        self.add(Trouble::HangingReceivers { timeout_ns }, 1, draw);
        self.add(Trouble::None, 3, draw);
        let outlet = Outlet::Endpoint { breaker: 5 };
        self.tenants[1].outlet = outlet;
        if timeout_ns == BARELY_QUICK_NS {
            // These endpoints do not make way for others, which get one post in each round.
            let probe_pause_ns = 6 * SECOND;
            for habits in &mut self.tenants[1..] {
                *habits = Habits { intake: Intake::Publish, outlet, probe_pause_ns, ..*habits };
            }
            self.length_ns = 4 * probe_pause_ns;
        }
        match draw.below(4) {
            // Only each endpoint's own concurrency limits its posts.
            3 => {}
            // An endpoint has memory for one post, and the cache holds only the last read.
            0 => {
                self.buffers.posts = 1 << 10;
                self.buffers.cache = 1;
            }
            count => self.limits.posts = count as usize,
        }
    }

    fn silence_a_group(&mut self, draw: &mut Draw) {
        self.add(Trouble::Flood { cancels: draw.coin() }, 1, draw);
        self.add(Trouble::None, 5, draw);
        self.tenants[1].intake = Intake::Batch;
        for habits in self.tenants[1..].iter_mut().filter(|habits| habits.intake != Intake::Webhook) {
            habits.partitions = 3;
            habits.receives_after_ns = *draw.pick(&[0, 2 * SECOND]);
        }
        // Forwards queue behind one that waits for a silent target.
        let forwarder = Habits::draw(Trouble::Recalled(Recall::PauseGroup), draw);
        self.tenants.push(Habits { outlet: Outlet::Forward, partitions: 1, ..forwarder });
        self.silence_ns = 14 * SECOND;
        if draw.coin() {
            // Publishes then queue for longer than a request lasts.
            self.limits.sessions = 1;
            self.limits.batch_items = 2;
            self.silence_ns = 20 * SECOND;
        }
        self.limits.lookups = draw.between(1, 2) as usize;
        self.length_ns = self.silence_ns;
        self.silences_lookups = draw.coin();
        self.buffers.publishes = 32 << 10;
    }
}

impl Trouble {
    fn draw(draw: &mut Draw) -> Self {
        use Recall::{Expiry, MoveEndpoint, PauseGroup, PauseTopic, RemoveEndpoint, Seek};
        use Resource::{Bytes, Connections, Occurrences, Partitions, PendingEvents, Requests};
        match draw.below(29) {
            0..=2 => Self::BadEvents(Failure::Status(*draw.pick(&[401, 410, 422, 500, 500, 500]))),
            3 | 22 => Self::BadEvents(Failure::RetryAfter),
            4 | 5 => Self::BadEvents(Failure::NoAnswer),
            6 => Self::DeadPath,
            7..=9 => Self::Backlog,
            10 => Self::Filtered,
            11 => Self::BlockedKey(30),
            12 => Self::FullTopic,
            13 => Self::FullOfIds,
            14..=16 => Self::Greedy(*draw.pick(&[
                Requests,
                Bytes,
                Connections,
                PendingEvents,
                Partitions,
                Occurrences,
            ])),
            17 | 18 => Self::SlowConsumer { resubscribes: draw.coin() },
            19 => Self::ExpiringJwts,
            20 => Self::ReceiverDown,
            23 => Self::Edited,
            _ => Self::Recalled(*draw.pick(&[
                PauseGroup,
                PauseTopic,
                Expiry,
                Seek,
                RemoveEndpoint,
                MoveEndpoint,
            ])),
        }
    }

    /// Returns the number of ballast events at the start of the trial, and the size of each.
    pub(super) fn ballast(self) -> (u64, usize) {
        match self {
            Self::None | Self::Edited | Self::FullTopic | Self::FullOfIds => (0, 0),
            Self::Greedy(_) | Self::Flood { .. } => (0, 500),
            Self::BadEvents(Failure::RetryAfter) => (1, 0),
            Self::BadEvents(Failure::NoAnswer) => (CONCURRENCY.into(), 0),
            Self::ExpiringJwts => (6, 0),
            Self::HangingReceivers { .. } => (60, 0),
            Self::Recalled(_) | Self::ReceiverDown => (20, 0),
            Self::BadEvents(Failure::Status(_)) | Self::DeadPath | Self::Filtered => (40, 0),
            Self::SlowConsumer { .. } => (40, 0),
            Self::Backlog => (90, 1100),
            Self::BlockedKey(count) => (count, 0),
            Self::Shuffled => (200, 1000),
        }
    }

    /// Returns the number of ballast events in one batch.
    pub(super) fn ballast_batch(self) -> usize {
        BATCH_BYTES / (self.ballast().1 + 100)
    }

    /// Returns the time that the consumer needs for one delivery.
    pub(super) fn handling_ns(self) -> u64 {
        match self {
            Self::Backlog => 100 * MILLISECOND,
            Self::SlowConsumer { .. } | Self::ExpiringJwts => 200 * MILLISECOND,
            Self::Recalled(_) => 2500 * MILLISECOND,
            _ => 0,
        }
    }

    /// Returns the delay before an endpoint's first retry. It doubles twice.
    pub(super) fn backoff_ns(self) -> u64 {
        if matches!(self, Self::BadEvents(Failure::Status(_))) { SECOND } else { 200 * MILLISECOND }
    }

    /// Returns the time that a receiver gets for its answer.
    pub(super) fn post_timeout_ns(self) -> u64 {
        match self {
            Self::DeadPath => SECOND,
            Self::HangingReceivers { timeout_ns } => timeout_ns,
            _ => 3 * SECOND,
        }
    }
}

impl Habits {
    /// Draws from all ways in and out that can meet the trouble.
    fn draw(trouble: Trouble, draw: &mut Draw) -> Self {
        use Intake::{Batch, Produce, Publish, Replace, Transact, Webhook};
        use Outlet::{Fetch, Forward, Stream};
        let schedule = Intake::Schedule(*draw.pick(&CatchUp::ALL));
        let claims = Outlet::Claims { wait: Duration::from_secs(draw.below(2)) };
        let endpoint = Outlet::Endpoint { breaker: *draw.pick(&[0, 5, 5]) };
        let steady_endpoint = Outlet::Endpoint { breaker: 0 };
        let intake = match trouble {
            Trouble::None | Trouble::Greedy(_) => *draw
                .pick(&[Publish, Batch, Replace, Transact, Produce, Produce, Webhook, schedule, schedule]),
            Trouble::FullTopic | Trouble::FullOfIds => schedule,
            Trouble::Edited => Intake::Schedule(CatchUp::All),
            Trouble::DeadPath => Webhook,
            Trouble::BadEvents(Failure::Status(410)) => Webhook,
            Trouble::BadEvents(Failure::RetryAfter) if draw.coin() => Webhook,
            Trouble::Flood { .. } => Publish,
            _ => *draw.pick(&[Publish, Batch, Transact]),
        };
        let outlet = match trouble {
            Trouble::DeadPath
            | Trouble::HangingReceivers { .. }
            | Trouble::BadEvents(Failure::RetryAfter) => steady_endpoint,
            _ if intake == Webhook => endpoint,
            Trouble::ReceiverDown => Outlet::Endpoint { breaker: *draw.pick(&[2, 5]) },
            Trouble::FullOfIds | Trouble::Edited => *draw.pick(&[Stream, claims]),
            _ if intake == schedule => *draw.pick(&[Stream, claims, endpoint]),
            Trouble::None | Trouble::Greedy(_) | Trouble::FullTopic => {
                *draw.pick(&[Stream, claims, Fetch, endpoint, Forward])
            }
            Trouble::BadEvents(Failure::NoAnswer) => {
                *draw.pick(&[Stream, claims, steady_endpoint, steady_endpoint])
            }
            Trouble::BadEvents(_) => *draw.pick(&[Stream, claims, endpoint, endpoint, endpoint, endpoint]),
            Trouble::Backlog => *draw.pick(&[Stream, claims, claims, Fetch, Fetch, endpoint]),
            Trouble::BlockedKey(CROWD) => Outlet::Claims { wait: Duration::ZERO },
            Trouble::Filtered | Trouble::BlockedKey(_) => *draw.pick(&[Stream, claims, claims]),
            Trouble::Recalled(Recall::RemoveEndpoint | Recall::MoveEndpoint) => endpoint,
            Trouble::Recalled(_) => *draw.pick(&[Stream, Stream, endpoint, endpoint, Forward]),
            Trouble::Shuffled => *draw.pick(&[Stream, claims, endpoint]),
            Trouble::SlowConsumer { .. } | Trouble::ExpiringJwts | Trouble::Flood { .. } => Stream,
        };
        let partitions = match trouble {
            _ if intake == Webhook => 1,
            Trouble::BadEvents(_) | Trouble::BlockedKey(_) | Trouble::Filtered => 1,
            Trouble::FullTopic | Trouble::FullOfIds | Trouble::ReceiverDown => 1,
            Trouble::Recalled(_) if outlet != Stream => 1,
            Trouble::Backlog
            | Trouble::Edited
            | Trouble::Recalled(_)
            | Trouble::Flood { .. }
            | Trouble::HangingReceivers { .. } => 3,
            _ => *draw.pick(&[1, 3]),
        };
        let probes_after_ns = match trouble {
            Trouble::SlowConsumer { .. } | Trouble::Recalled(_) => NEVER_NS,
            Trouble::HangingReceivers { .. } | Trouble::Shuffled => NEVER_NS,
            // Each success closes the circuit, so only a pause lets the breaker's backoff grow.
            Trouble::BadEvents(Failure::Status(500)) if outlet != steady_endpoint && outlet == endpoint => {
                if draw.below(3) == 0 {
                    0
                } else {
                    draw.between(15, 30) * SECOND
                }
            }
            _ => 0,
        };
        let receives_after_ns = match trouble {
            Trouble::Filtered | Trouble::BlockedKey(_) => 2 * SECOND,
            _ => 0,
        };
        Self {
            intake,
            outlet,
            trouble,
            partitions,
            receives_after_ns,
            probes_after_ns,
            probe_pause_ns: SECOND / 3,
        }
    }

    fn waits_in_polls(&self) -> bool {
        self.outlet == Outlet::Fetch || matches!(self.outlet, Outlet::Claims { wait } if !wait.is_zero())
    }
}

/// The posts that an endpoint makes at once.
pub(super) const CONCURRENCY: u32 = 4;
/// The deliveries that a stream may have open.
pub(super) const CREDITS: u32 = 20;
/// The time from the start of a trial until its recalls and redrives.
pub(super) const INTERVENTION_NS: u64 = 3 * SECOND;
/// The window of a topic that is full of ids. It has room for one in each second.
pub(super) const ID_WINDOW_S: u64 = 7;
pub(super) const RETRY_AFTER_NS: u64 = 3 * SECOND;
/// The ack timeout of a slow consumer.
pub(super) const SLOW_LEASE_NS: u64 = SECOND;
pub(super) const HANGING_ENDPOINTS: u64 = 2;
/// More events than the core looks at in one step.
const CROWD: u64 = 4300;
/// A timeout just below that at which an endpoint counts as slow.
const BARELY_QUICK_NS: u64 = 1850 * MILLISECOND;
/// Longer than any trial.
const NEVER_NS: u64 = 1000 * SECOND;
/// The size of a batch, which a simulated node takes as one command.
const BATCH_BYTES: usize = 6 << 10;
