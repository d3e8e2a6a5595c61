//! The values that commands carry.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::events::name::{EventName, NameHash};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Nanos, Op, Timestamp};

/// A member of a consumer group. The consumer chooses the id, normally a new one for each run.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MemberId(pub u128);

/// The part of a partition's state that refers to a payload in the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Holder {
    /// A recurring schedule.
    Recurring {
        /// The schedule's number.
        schedule: u32,
        /// The op that last created or changed the schedule.
        revision: Op,
    },
    /// An event that is not due yet.
    Scheduled {
        /// The due time, in milliseconds since the Unix epoch.
        due_ms: i64,
        /// The event's offset.
        offset: u64,
    },
    /// An event that is ready.
    Ready {
        /// The event's sequence number.
        seq: u64,
    },
}

/// An event that compaction re-appends to the log.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Carried {
    /// The state that refers to the event.
    pub holder: Holder,
    /// The time at which the event was first accepted.
    pub accepted_at: Timestamp,
    /// The event as it was published.
    pub event: NewEvent,
}

/// The source of forwarded events.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Source {
    /// The partition's id, which no other partition of the cluster has or had.
    pub partition: u32,
    /// The consumer group in that partition whose member forwards the events.
    pub group: String,
}

/// An event that a forwarder received from its source.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Forwarded {
    /// The delivery at the source. All deliveries of one event have the same `seq`.
    pub grant: GrantId,
    /// The event to publish.
    pub event: NewEvent,
}

/// The message id of a finished event that is no longer retained.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PastName {
    /// The hash of the partition key and message id.
    pub name: NameHash,
    /// The time at which the event was accepted.
    pub accepted_at: Timestamp,
    /// The event's final state.
    pub end: PastEnd,
}

/// The final state of an event that is no longer retained.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum PastEnd {
    /// All consumer groups settled it.
    Settled,
    /// It was cancelled.
    Cancelled,
    /// It expired, or retention removed it before it was settled.
    Expired,
}

/// An event from a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RestoredEvent {
    /// The event as it was published.
    pub event: NewEvent,
    /// The consumer groups that have finished with it. All others receive it, starting at attempt
    /// 1.
    pub endings: Vec<Ending>,
}

/// A delivery that had finished when its event was backed up.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Ending {
    /// The consumer group.
    pub group: String,
    /// The dead letter, if the group dead-lettered the event.
    pub dead: Option<DeadLetter>,
}

/// A delivery that is no longer retried.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeadLetter {
    /// The number of attempts made.
    pub attempts: u32,
    /// The time at which it was dead-lettered.
    pub at: Timestamp,
    /// The reason for the last failure.
    pub why: String,
}

/// An event as a publisher submits it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct NewEvent {
    /// The partition key and message id.
    pub name: EventName,
    /// An ordered consumer group receives events with the same key one at a time, in order.
    pub ordering_key: String,
    /// The due time.
    pub due: Due,
    /// The expiry time, after which the event is no longer delivered.
    pub expires: Option<Expires>,
    /// Opaque bytes for consumers.
    pub payload: Blob,
    /// Key-value pairs for consumers.
    pub meta: Vec<(String, String)>,
    /// True to accept the event even if its message id is already known.
    pub allow_duplicate: bool,
}

/// An event's due time, in consensus time.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Due {
    /// Milliseconds since the Unix epoch. A time in the past means now.
    At(i64),
    /// Milliseconds after the event is accepted.
    In(u64),
}

/// An event's expiry time, in consensus time.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Expires {
    /// Milliseconds since the Unix epoch.
    At(i64),
    /// Milliseconds after the event is due.
    After(u64),
}

/// The rule that gives the occurrence times of a recurring schedule.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Rule {
    /// A cron expression in the local time of a zone. The planner evaluates it, outside the core.
    Cron {
        /// The expression.
        expression: String,
        /// The zone's name in the IANA database.
        zone: String,
    },
    /// Every multiple of an interval since the Unix epoch.
    Every {
        /// The interval, in milliseconds.
        ms: u64,
    },
}

/// The options of a consumer group. `mode`, `start` and `filter` are fixed at creation.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupOptions {
    /// The ordering guarantee.
    pub mode: Mode,
    /// The starting position.
    pub start: Start,
    /// A delivery fails unless it is settled within this time.
    pub ack_timeout: Nanos,
    /// The number of attempts before a delivery is dead-lettered. 0 means no limit.
    pub attempts_max: u32,
    /// The backoff after the first failure. It doubles after each further failure.
    pub rest: Nanos,
    /// The maximum backoff.
    pub rest_max: Nanos,
    /// The group receives only events whose meta has all of these pairs, sorted by key. The state
    /// holds no meta, so the gateway applies the filter and acknowledges the other events.
    pub filter: Vec<(String, String)>,
}

impl GroupOptions {
    /// Describes each difference from `wanted`, ignoring `start`. The texts become part of a
    /// replicated reply.
    pub(in crate::events) fn others(&self, wanted: &Self) -> Vec<String> {
        let Self { mode, start: _, ack_timeout, attempts_max, rest, rest_max, filter } = self;
        let mut others = Vec::new();
        let mut compare = |what: &str, is: &dyn fmt::Debug, wanted: &dyn fmt::Debug, is_same: bool| {
            if !is_same {
                others.push(format!("{what} {is:?} and not {wanted:?}"));
            }
        };
        let ms = |span: Nanos| span.as_nanos() / 1_000_000;
        compare("mode", mode, &wanted.mode, *mode == wanted.mode);
        compare("filter", filter, &wanted.filter, *filter == wanted.filter);
        let counts = [
            ("attempts", u64::from(*attempts_max), u64::from(wanted.attempts_max)),
            ("ack timeout in ms", ms(*ack_timeout), ms(wanted.ack_timeout)),
            ("back-off in ms", ms(*rest), ms(wanted.rest)),
            ("longest back-off in ms", ms(*rest_max), ms(wanted.rest_max)),
        ];
        for (what, is, wanted) in counts {
            compare(what, &is, &wanted, is == wanted);
        }
        others
    }

    /// Returns true if the event matches the group's filter.
    pub fn want(&self, event: &NewEvent) -> bool {
        self.filter.iter().all(|wanted| event.meta.contains(wanted))
    }
}

/// A change to a consumer group's options. A field that is `None` keeps its value.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupChange {
    /// As in [`GroupOptions`].
    pub ack_timeout: Option<Nanos>,
    /// As in [`GroupOptions`].
    pub attempts_max: Option<u32>,
    /// As in [`GroupOptions`].
    pub rest: Option<Nanos>,
    /// As in [`GroupOptions`].
    pub rest_max: Option<Nanos>,
}

/// The ordering guarantee of a consumer group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Mode {
    /// No ordering: a work queue.
    Shared,
    /// At most one open delivery for each ordering key. A failed delivery blocks its key until it
    /// is acknowledged or dead-lettered.
    Ordered,
    /// A work queue that a member of a Kafka share group has made. As in Kafka, it does not hold back the
    /// retention or the compaction of a log.
    Kafka,
}

/// The starting position of a consumer group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Start {
    /// The oldest retained event.
    Earliest,
    /// The next event that becomes ready.
    Latest,
    /// This sequence number, or the oldest retained event if that is later.
    At(u64),
    /// The first event that became ready at or after this time.
    Since(Timestamp),
}

/// A consumer's report on one delivery.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Settlement {
    /// The event's sequence number.
    pub seq: u64,
    /// The attempt number. Any attempt but the current one is refused.
    pub attempt: u32,
    /// The op that granted the attempt. It tells attempts apart after a redrive has reset the
    /// count.
    pub granted: Op,
    /// The outcome.
    pub disposition: Disposition,
}

/// The outcome of a delivery attempt.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Disposition {
    /// The consumer processed the event.
    Ack,
    /// The attempt failed. The delivery is retried after a backoff.
    Nack {
        /// A backoff to use instead of the group's.
        rest: Option<Nanos>,
        /// The consumer's reason.
        why: String,
    },
    /// The attempt failed permanently. The delivery is dead-lettered.
    Term {
        /// The consumer's reason.
        why: String,
    },
    /// The consumer is still working. The ack timeout restarts.
    InProgress,
    /// The consumer has not started. Any member may receive the event, and no attempt is used.
    Release,
    /// The consumer wants the event again after a wait, and no attempt is used. It needs schema 4.
    Postpone {
        /// The wait.
        wait: Nanos,
    },
}

impl Disposition {
    /// Returns true if the delivery ends without using an attempt.
    pub fn gives_back(&self) -> bool {
        matches!(self, Self::Release | Self::Postpone { .. })
    }
}

/// Identifies a grant, the assignment of a delivery to a member. Ordered by op, then by sequence
/// number.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GrantId {
    /// The op that made the grant.
    pub op: Op,
    /// The event's sequence number.
    pub seq: u64,
}

/// The location of a published event in the log. The replicated state holds no payloads.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Stored {
    /// The log entry.
    pub op: Op,
    /// The command's index in the entry.
    pub index: u32,
    /// The event's index in the command.
    pub item: u32,
}
