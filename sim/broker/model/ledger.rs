//! The commands that partitions have executed on the generator's topics, in the forms that replies and
//! posts are compared with.

use chronon_broker::api::internal::{CallId, ScheduleOptions};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::events::{
    AppendError, Delivery, EventName, EventsAnswer, EventsCommand, MemberId, NewEvent, Published, Rule,
    Settlement,
};
use chronon_core::types::GroupId;

use crate::time::WorldTime;

#[derive(Clone, Default)]
pub(super) struct Ledger {
    /// The number of the topic that each partition of a group belongs to.
    pub opened: SortedMap<(GroupId, String), u32>,
    /// The verdicts on each payload, with the partitions that gave them.
    pub verdicts: SortedMap<Vec<u8>, Vec<(i32, Published)>>,
    /// The accepted events with each payload, and their topics. A Kafka record has no event.
    pub events: SortedMap<Vec<u8>, Vec<(String, Option<NewEvent>)>>,
    /// The partition and offset of the last event with a name and an ordering key, by topic number.
    pub owners: SortedMap<(u32, EventName, String), (i32, u64)>,
    /// The verdicts on each record batch.
    pub appends: SortedMap<Vec<u8>, Vec<(i32, AppendVerdict)>>,
    /// The administrative commands, oldest first.
    pub acts: Vec<Act>,
    /// The deliveries that answers have listed, by partition and member.
    pub grants: SortedMap<(i32, MemberId), Vec<Delivery>>,
    /// The settlements and staged acknowledgements that took effect, by partition and member.
    pub settlements: SortedMap<(i32, MemberId), Vec<Settlement>>,
    /// The source's partition, consumer group and position of each event that a target has taken.
    pub forwarded: SortedSet<(i32, String, u64)>,
    /// The topic, endpoint and body of each post that its receiver has accepted.
    pub posted: SortedSet<(String, String, Vec<u8>)>,
    /// The versions of each schedule, by topic and name.
    pub schedules: SortedMap<(String, String), Vec<Declared>>,
    /// The transactions that have staged something, by number.
    pub transactions: SortedMap<u64, Transaction>,
}

pub(super) type AppendVerdict = Result<Option<u64>, AppendError>;

#[derive(Clone)]
pub(super) struct Act {
    pub at: WorldTime,
    pub partition_id: i32,
    pub command: EventsCommand,
    pub answer: EventsAnswer,
}

/// One version of a schedule.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Declared {
    pub rule: Rule,
    pub template: NewEvent,
    pub options: ScheduleOptions,
}

#[derive(Clone)]
pub(super) struct Transaction {
    pub author: Author,
    /// The groups that hold its work, and have applied no decision.
    pub undecided: SortedSet<GroupId>,
    pub is_committed: Option<bool>,
}

/// The user's name for a transaction.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Author {
    Call(CallId),
    Named(String),
    Kafka(String),
}

impl Transaction {
    /// Returns true if every group that holds its work has applied its commit.
    pub(super) fn is_visible(&self) -> bool {
        self.undecided.is_empty() && self.is_committed == Some(true)
    }
}

impl Ledger {
    /// Returns the administrative commands of a partition from `time` on.
    pub(super) fn acts_since(&self, time: WorldTime, partition_id: i32) -> impl Iterator<Item = &Act> {
        let first = self.acts.partition_point(|act| act.at < time);
        self.acts[first..].iter().filter(move |act| act.partition_id == partition_id)
    }

    pub(super) fn versions(&self, topic: &str, schedule: &str) -> &[Declared] {
        self.schedules.get(&(topic.to_owned(), schedule.to_owned())).map_or(&[], Vec::as_slice)
    }
}
