//! What partitions answer.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::command::{GrantId, GroupOptions, Stored};
use crate::events::api::error::Refusal;
use crate::types::{Op, Timestamp};

/// What a partition answers.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum EventsAnswer {
    /// The group has a partition of the topic.
    Opened,
    /// One result an event, in order.
    Published(Vec<Published>),
    /// The event is never due.
    Cancelled {
        /// Which.
        offset: u64,
    },
    /// The event is due then.
    Rescheduled {
        /// Which.
        offset: u64,
        /// Milliseconds since the Unix epoch.
        due_ms: i64,
    },
    /// There is such a schedule.
    Recurs {
        /// The op that made or changed it last.
        revision: Op,
        /// Its next plan goes on behind this time, in milliseconds since the Unix epoch.
        until_ms: i64,
        /// The offsets of the occurrences that it has taken back.
        withdrawn: Vec<u64>,
    },
    /// The occurrences were published.
    Occurred {
        /// The next plan goes on behind this.
        until_ms: i64,
        /// One result each, in order.
        published: Vec<Published>,
    },
    /// There is no such schedule any more.
    Forgotten {
        /// The offsets of the occurrences that it has taken back.
        withdrawn: Vec<u64>,
    },
    /// There is such a consumer group.
    GroupMade,
    /// It is a member.
    Attached {
        /// How the consumer group behaves.
        options: GroupOptions,
        /// What is open with the member.
        open: Deliveries,
    },
    /// It has these in hand beside those that it had.
    Claimed {
        /// How the consumer group behaves.
        options: GroupOptions,
        /// What was granted by this command.
        granted: Deliveries,
    },
    /// One result a settlement, in order, and what was granted.
    Settled {
        /// The results.
        results: Vec<Settled>,
        /// What was granted later than the member said.
        granted: Deliveries,
        /// Everything below this place of the ready sequence is settled or dead.
        floor: u64,
        /// Nothing below this place is in hand: what was granted of it up to this op is over.
        in_hand: GrantId,
    },
    /// It is a member no more.
    Detached,
    /// So many dead letters are none any more.
    Revived(u32),
    /// What has gone; as many as one entry lets go.
    Retained {
        /// Events.
        events: u64,
        /// Their bytes.
        bytes: u64,
    },
    /// The consumer group behaves so.
    GroupChanged {
        /// How.
        options: GroupOptions,
        /// Whether it pauses.
        is_paused: bool,
    },
    /// The consumer group begins anew.
    Sought {
        /// With this place of the ready sequence.
        seq: u64,
        /// So many deliveries were open, and are over.
        closed: u64,
    },
    /// There is no such consumer group any more.
    GroupDeleted {
        /// So many deliveries were open, and are over.
        closed: u64,
        /// So many dead letters are gone.
        dead: u64,
    },
    /// The group has no partition of the topic any more.
    Closed {
        /// So many events were not due yet.
        scheduled: u64,
        /// So many were ready, and not settled by all consumer groups.
        ready: u64,
        /// So many dead letters there were.
        dead: u64,
    },
    /// One result an event, in order; none of what is here already, or of a delivery that is over.
    Forwarded(Vec<Option<Published>>),
    /// Under which offset each name is taken from here on, in order; none of what was taken before, is free again already, or finds no room.
    Remembered(Vec<Option<u64>>),
    /// Whether each event was held as was said, in order: it lies here from now on.
    Carried(Vec<bool>),
}

/// What became of an event that was to be accepted.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Published {
    /// From now on it is in exactly one state, and its fate can be asked for.
    Accepted {
        /// Its number among all that the partition accepted, from 0.
        offset: u64,
        /// Milliseconds since the Unix epoch.
        due_ms: i64,
    },
    /// Its name is known already.
    Duplicate {
        /// The offset of the first event of this name.
        offset: u64,
    },
    /// It was not accepted.
    Refused(Refusal),
}

/// What became of one settlement.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Settled {
    /// It was done.
    Done,
    /// Nothing was done: this attempt is not open with this member.
    Stale {
        /// Why, in words.
        why: String,
    },
}

/// Deliveries that are open with a member.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Deliveries {
    /// In the order of their grants.
    pub deliveries: Vec<Delivery>,
    /// There are more than one answer holds.
    pub more: bool,
}

/// A delivery that is open with a member.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Delivery {
    /// When it was granted: later attempts have higher places.
    pub grant: GrantId,
    /// Which attempt, from 1.
    pub attempt: u32,
    /// It has failed if it is not settled until then.
    pub until: Timestamp,
    /// The event's number among all that the partition accepted.
    pub offset: u64,
    /// When it was due, in milliseconds since the Unix epoch.
    pub due_ms: i64,
    /// Where the log has what was published.
    pub stored: Stored,
}
