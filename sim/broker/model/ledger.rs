//! The commands that partitions have executed on the modelled topics, in the forms that replies and
//! posts are compared with.

use chronon_broker::api::{BackupRecord, CallId, Restore, ScheduleOptions};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::events::{
    AppendError, AttemptReport, CancelledEvent, Delivery, EventData, EventName, EventsAnswer, EventsCommand,
    GroupLimits, JobOptions, MemberId, NameHash, NewEvent, Notice, Published, Rule, Settlement, Share,
};
use chronon_db::model::PartitionName;

use super::logs::{Catalog, Logs};
use super::window::Window;
use crate::config::Cron;
use crate::time::WorldTime;

/// The topic, message id and payload of an event.
pub(super) type Identity = (String, String, Vec<u8>);
type Filter = Vec<(String, String)>;

#[derive(Clone, Default)]
pub(super) struct Ledger {
    /// The number of the topic that each partition of a group belongs to.
    pub opened: SortedMap<(GroupId, PartitionName), u32>,
    /// The verdicts on each payload, with the partitions that gave them.
    pub verdicts: SortedMap<Vec<u8>, Vec<(i32, Published)>>,
    /// The accepted events with each payload, and their topics. A Kafka record has no event.
    pub events: SortedMap<Vec<u8>, Vec<(String, Option<NewEvent>)>>,
    /// The partition and offset of the last event with a name and a routing key, by topic number.
    pub owners: SortedMap<(u32, EventName, String), (i32, u64)>,
    /// The partition of each routing key, by the number of a topic that has not been split.
    pub routes: SortedMap<(u32, String), i32>,
    /// The consumer groups that are older than a partition which lacks them. Each must get all of its events.
    pub elder_groups: SortedSet<(i32, String)>,
    /// The verdicts on each record batch.
    pub appends: SortedMap<Vec<u8>, Vec<(i32, AppendVerdict)>>,
    /// The administrative commands, oldest first.
    pub acts: Vec<Act>,
    /// The deliveries that answers have listed, by partition and member.
    pub grants: SortedMap<(i32, MemberId), Vec<Delivery>>,
    /// The settlements and staged acknowledgements that took effect, by partition and member.
    pub settlements: SortedMap<(i32, MemberId), Vec<Settlement>>,
    /// The number of accepted events with each topic, id and payload, without those that a restore has copied.
    pub originals: SortedMap<Identity, usize>,
    /// The numbers of the topics that have taken each event, by the source's partition, consumer group and position.
    pub forwarded: SortedMap<(i32, String, u64), Vec<u32>>,
    /// The topic, message id, attempt number and status of each post that its receiver has answered.
    pub answers: SortedSet<(String, String, u32, u16)>,
    /// The time of each entry of each group, in milliseconds since the Unix epoch.
    pub entry_times: SortedSet<(GroupId, i64)>,
    /// The cron rules of the scripted users.
    pub calendars: Vec<Cron>,
    /// The topic, endpoint and body of each post that its receiver has accepted.
    pub posted: SortedSet<(String, String, Vec<u8>)>,
    /// The topic and name of each endpoint whose receiver has answered 410.
    pub gone: SortedSet<(String, String)>,
    /// The topic, message id and body of the posts with each idempotency key.
    pub keys: SortedMap<String, Identity>,
    /// The filters that members have found in each consumer group, by topic and name.
    pub filters: SortedMap<(String, String), SortedSet<Filter>>,
    /// The versions of each schedule, by topic and name.
    pub schedules: SortedMap<(String, String), Vec<Declared>>,
    /// The partition and offset of each occurrence that has not been withdrawn, by topic number and id.
    pub occurrences: SortedMap<(u32, String), (i32, u64)>,
    /// The occurrences that a call has published without a plan, by topic number and id.
    pub triggered: SortedSet<(u32, String)>,
    /// The ids that restores have brought back without their events, by topic.
    pub restored_ids: SortedSet<(String, NameHash)>,
    /// The transactions that have staged something, by number.
    pub transactions: SortedMap<u64, Transaction>,
    /// The events that commands about jobs have cancelled, oldest first.
    pub cancellations: Vec<Cancellation>,
    /// The commands that have set limits, oldest first.
    pub limits: Vec<Limit>,
    /// The reports of the settlements that took effect, without their indexes.
    pub reports: Vec<AttemptReport>,
    /// Each notice that has been queued, with the event that has failed, by partition and number.
    pub notices: SortedMap<(i32, u64), (Notice, Option<EventData>)>,
    /// The keys of the published notices, each with the number of the topic that has accepted it.
    pub noticed: SortedSet<((i32, u64), u32)>,
    /// The message ids of the notices that restores have queued.
    pub restored_notices: SortedSet<String>,
    /// The payload of each event that a restore has reserved, by partition, member and position.
    pub reserved: SortedMap<(i32, MemberId, u64), Vec<u8>>,
    /// The consumer group and the payload of each acknowledgement that a restore has staged.
    pub restored_acks: SortedSet<(String, Vec<u8>)>,
    /// The options of the accepted events with each payload.
    pub options: SortedMap<Vec<u8>, Vec<Option<JobOptions>>>,
}

#[derive(Clone)]
pub(super) struct Cancellation {
    pub at: WorldTime,
    pub partition_id: i32,
    pub event: CancelledEvent,
    /// The event's position, if it was ready before the entry.
    pub seq: Option<u64>,
}

#[derive(Clone)]
pub(super) struct Limit {
    pub at: WorldTime,
    pub partition_id: i32,
    pub group: String,
    pub limits: GroupLimits,
    pub share: Share,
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
    pub job: Option<JobOptions>,
    pub options: ScheduleOptions,
    /// The start of its count, if it has one.
    pub counted_from_ms: Option<i64>,
}

#[derive(Clone)]
pub(super) struct Transaction {
    pub author: Author,
    /// The calls that had its first event. The log does not tell a call from its retry.
    pub carriers: Vec<CallId>,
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

impl Limit {
    pub(super) fn is(&self, group: &str, limits: &GroupLimits) -> bool {
        self.group == group && self.limits == *limits
    }
}

impl Transaction {
    /// Returns true if every group that holds its work has applied its commit. A retired group applies nothing.
    pub(super) fn is_visible(&self, logs: &Logs) -> bool {
        self.undecided.iter().all(|group| logs.is_retired(*group)) && self.is_committed != Some(false)
    }
}

impl Ledger {
    pub(super) fn note_restored_ids(&mut self, restore: &Restore) {
        for record in &restore.records {
            if let BackupRecord::Ids { topic, ids, .. } = record {
                self.restored_ids.extend(ids.iter().map(|(past, _)| (topic.clone(), past.name)));
            }
        }
    }

    /// Records the consumer groups that the children of finished splits lack, and the first partition has.
    pub(super) fn note_new_children(&mut self, logs: &Logs, before: &Catalog) {
        let present = Window::present(logs);
        for (name, entry) in logs.catalog().topics.iter() {
            let Some(former) =
                before.topic(name).filter(|former| former.topic.partitions < entry.topic.partitions)
            else {
                continue;
            };
            let places = logs.open_places(entry);
            let groups = present.partitions(&places[0]).remove(0).into_iter().flat_map(|view| view.groups);
            for group in groups {
                let children = places[former.topic.partitions as usize..].iter();
                let lacking = children.filter(|child| present.groups(child, &group.name)[0].is_none());
                self.elder_groups.extend(lacking.map(|child| (child.id, group.name.clone())));
            }
        }
    }

    /// Returns the administrative commands of a partition from `time` on.
    pub(super) fn acts_since(&self, time: WorldTime, partition_id: i32) -> impl Iterator<Item = &Act> {
        let first = self.acts.partition_point(|act| act.at < time);
        self.acts[first..].iter().filter(move |act| act.partition_id == partition_id)
    }

    /// Returns true if a user may have made a consumer group begin again with an event that it had finished.
    pub(super) fn is_rewound(&self, partition_id: i32, name: &str) -> bool {
        use EventsCommand as C;
        self.acts_since(WorldTime::ZERO, partition_id).any(|act| {
            matches!(&act.command, C::Seek { group, .. } | C::Redrive { group, .. } | C::DeleteGroup { group, .. } if group == name)
        })
    }

    /// Returns true if a topic has accepted such an event, or a Kafka record with its payload.
    pub(super) fn has_accepted(
        &self,
        topic: &str,
        payload: &[u8],
        is_it: impl Fn(&NewEvent) -> bool,
    ) -> bool {
        let mut copies = self.events.get(payload).into_iter().flatten();
        copies.any(|(holder, copy)| holder == topic && copy.as_ref().is_none_or(&is_it))
    }

    /// Returns the simulator's own evaluation of a scripted rule.
    pub(super) fn calendar(&self, rule: &Rule) -> Option<&Cron> {
        let Rule::Cron { expression, zone } = rule else { return None };
        self.calendars.iter().find(|cron| cron.text() == expression && cron.zone().name() == zone)
    }

    pub(super) fn versions(&self, topic: &str, schedule: &str) -> &[Declared] {
        self.schedules.get(&(topic.to_owned(), schedule.to_owned())).map_or(&[], Vec::as_slice)
    }
}
