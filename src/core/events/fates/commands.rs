//! The commands that schema 2 adds, and their answers.

use alloc::string::String;
use alloc::vec::Vec;

use super::EventStatus;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::answer::{EventsAnswer, Published};
use crate::events::api::command::{
    Due, GrantId, MemberId, NewEvent, PastName, RestoredEvent, Rule, Settlement,
};
use crate::events::api::job_calls::{JobAnswer, JobCommand};
use crate::events::api::planning::Declaration;
use crate::events::history::api::HistoryCommand;
use crate::events::name::EventName;
use crate::events::split::{InheritedGroup, KeyHalf};
use crate::types::Op;

/// A command of schema 2. Its log form is [`ExtendedCommand::body`].
///
/// While schema 1 is active, every build refuses it with
/// [`EventsError::Malformed`](crate::events::EventsError::Malformed).
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum ExtendedCommand {
    /// Settles deliveries that the group's filter left out, or that were posted to a webhook.
    Settle {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
        /// The member.
        member: MemberId,
        /// At most 4,096. `true` marks an `Ack` for an event that no consumer saw.
        settlements: Vec<(Settlement, bool)>,
        /// Empty, or for each settlement the HTTP status with which a receiver answered.
        statuses: Vec<Option<u16>>,
        /// The answer lists the member's grants after this one.
        after: Option<GrantId>,
    },
    /// Cancels the scheduled events of a name, at most 4,096 of them.
    Cancel {
        /// The topic.
        topic: String,
        /// The name.
        event: EventName,
    },
    /// Moves one scheduled event to another time.
    Reschedule {
        /// The topic.
        topic: String,
        /// The event's name.
        event: EventName,
        /// The event's offset, which selects it among the events of that name.
        offset: u64,
        /// The new due time.
        due: Due,
        /// The time to live that the event was published with. It then counts from the new due
        /// time. `None` leaves the expiry time as it is.
        ttl_ms: Option<u64>,
    },
    /// Publishes an event and cancels the scheduled events of its name.
    ///
    /// The answer is a duplicate if the name's last event has already become due. A retry after a
    /// lost answer therefore never causes a second delivery, unless it `rearms`.
    Replace {
        /// The topic.
        topic: String,
        /// The new event. Its `allow_duplicate` is not consulted.
        event: NewEvent,
        /// True to publish it even if the last event of its name has become due.
        rearms: bool,
    },
    /// Creates or changes a recurring schedule. A paused schedule stays paused.
    Recur {
        /// The topic.
        topic: String,
        /// The schedule's name.
        schedule: String,
        /// The instants that it means.
        rule: Rule,
        /// The event that is published at each.
        event: NewEvent,
        /// If set, the command is refused unless the schedule exists with this revision.
        revision: Option<Op>,
    },
    /// Accepts events from a backup.
    Restore {
        /// The topic.
        topic: String,
        /// At most 4,096, each with the status of each of its endings.
        events: Vec<(RestoredEvent, Vec<EventStatus>)>,
    },
    /// Accepts the names of finished events from a backup.
    Remember {
        /// The topic.
        topic: String,
        /// At most 4,096, each with its event's final status.
        names: Vec<(PastName, EventStatus)>,
    },
    /// Gives the child of a split the consumer groups of its parent. Only the first one has an effect.
    Inherit {
        /// The topic.
        topic: String,
        /// The topic's id.
        id: u32,
        /// At most 256.
        groups: Vec<InheritedGroup>,
    },
    /// Makes the parent of a split answer new events of some keys with [`Published::is_moved`].
    Fence {
        /// The topic.
        topic: String,
        /// The topic's id.
        id: u32,
        /// The keys.
        half: KeyHalf,
    },
    /// Like `Recur`, but it loses no occurrence. It is malformed until schema 3 is active.
    Declare(Declaration),
    /// Records that a former member has settled too late. Its settlement was refused, and so could record
    /// nothing. This is malformed until schema 3 is active.
    NoteStale {
        /// The topic.
        topic: String,
        /// The consumer group.
        group: String,
    },
    /// A command about jobs. It is malformed until schema 3 is active.
    Job {
        /// The topic.
        topic: String,
        /// The command.
        command: JobCommand,
    },
    /// A command about object storage, which concerns all topics. It is malformed until schema 3 is active.
    History(HistoryCommand),
}

/// The answer to an [`ExtendedCommand`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum ExtendedAnswer {
    /// The answer that the schema 1 command of the same name gives.
    Base(EventsAnswer),
    /// The offsets of the cancelled events. Empty if none was scheduled.
    Cancelled(Vec<u64>),
    /// The result of a replacement.
    Replaced {
        /// The result for the new event.
        published: Published,
        /// The offsets of the events that it replaced. Empty unless it was accepted.
        cancelled: Vec<u64>,
    },
    /// True if this command created the consumer groups, and false if an earlier one did.
    Inherited(bool),
    /// The keys are behind the fence.
    Fenced,
    /// The late settlement is recorded.
    Noted,
    /// The answer to a command about jobs.
    Job(JobAnswer),
    /// False if the command came too late, and has changed nothing.
    History(bool),
}

impl ExtendedCommand {
    /// Returns the events that the command carries, in the order of their `Stored::item`.
    pub fn into_events(self) -> Vec<NewEvent> {
        match self {
            Self::Replace { event, .. } | Self::Recur { event, .. } => alloc::vec![event],
            Self::Declare(declaration) => alloc::vec![declaration.event],
            Self::Restore { events, .. } => events.into_iter().map(|(restored, _)| restored.event).collect(),
            Self::Settle { .. }
            | Self::Cancel { .. }
            | Self::Reschedule { .. }
            | Self::Remember { .. }
            | Self::Inherit { .. }
            | Self::Fence { .. }
            | Self::NoteStale { .. }
            | Self::History(_)
            | Self::Job { .. } => Vec::new(),
        }
    }

    /// Returns true if the command is accepted while a quorum's disks are full.
    pub(in crate::events) fn frees_space(&self) -> bool {
        matches!(
            self,
            Self::Settle { .. }
                | Self::Cancel { .. }
                | Self::NoteStale { .. }
                | Self::History(_)
                | Self::Job {
                    command: JobCommand::CancelNamed(_)
                        | JobCommand::CancelAt(_)
                        | JobCommand::Limit { .. }
                        | JobCommand::Move { .. }
                        | JobCommand::Declare { .. }
                        | JobCommand::Noticed(_),
                    ..
                }
        )
    }
}
