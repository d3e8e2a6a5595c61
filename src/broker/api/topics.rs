//! Calls about topics and their partitions.

use std::sync::Arc;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{GroupId, Nanos, Op, Protocol, Timestamp};
use chronon_db::catalog::{Layout, PARTITIONS_MAX, RestoreMark, Topic};
use chronon_db::events::{EventData, EventOrigin, OptionalFields, PartitionView, TopicConfig};
use chronon_db::model::{PartitionName, Retention};
use chronon_status::GroupReport;

use super::error::Refused;
use crate::validate::Field;

/// A topic's name and its catalog record.
#[derive(Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KnownTopic {
    pub name: String,
    pub topic: Topic,
    pub layout: Layout,
    /// The number from which its fencing tokens count. It is 0 unless the topic was restored.
    pub(crate) token_base: u64,
    /// The unfinished restore that fills it. A cached topic may lack it.
    pub(crate) restore: Option<RestoreMark>,
    /// The `group` and `is_first_in_group` of each partition, and of each child of a pending split.
    pub(crate) routes: Vec<(GroupId, bool)>,
}

/// A partition: a part of a topic, with offsets of its own, in one consensus group.
///
/// Its own id is its topic's number × 1000 + its position in the topic. ChronosDB instead has
/// partitions 0..n-1 that all topics share. With `TopicPolicy::numbers_from_zero`, id `k` therefore
/// means position `k` of the topic that a call names, or of every topic if the call names none. Only
/// requests and answers use those ids: the log, delivery ids and webhook ids do not.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Partition {
    pub topic: Arc<KnownTopic>,
    /// Unique in the cluster.
    pub id: i32,
    /// The id in answers to clients.
    pub shown_id: i32,
    pub group: GroupId,
    /// False if an earlier partition of the topic lies in the same group.
    pub is_first_in_group: bool,
}

/// Creates a topic, or returns the existing one.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CreateTopic {
    pub topic: String,
    /// 0 means one per event group.
    pub partitions: u32,
    pub config: TopicConfig,
    /// Gives each partition a new group, which needs placement.
    pub dedicated: Option<Dedicated>,
}

/// The groups of a topic that shares none.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Dedicated {
    /// `None` selects that of the cluster's first `events` group.
    pub protocol: Option<Protocol>,
}

/// Splits partitions of a topic. A new partition takes half of the keys of each.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SplitTopic {
    pub topic: String,
    /// Their ids, or their positions in the topic. Empty means all.
    pub partition_ids: Vec<i32>,
    /// True to move events with an ordering key or a partition key too, which breaks their order.
    pub moves_keys: bool,
    /// The topic's number of partitions before the split. With it, the call is safe to repeat.
    pub from: Option<u32>,
}

/// The result of a [`SplitTopic`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TopicSplit {
    pub topic: Arc<KnownTopic>,
    /// The shown ids of each partition that was split, and of its child.
    pub splits: Vec<(i32, i32)>,
}

/// Lists all topics by name.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListTopics;

/// Reads the partitions and consumer groups of one topic, or of all.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeTopics {
    pub topic: Option<String>,
}

/// A topic and its partitions.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TopicState {
    pub topic: Arc<KnownTopic>,
    pub partitions: Vec<PartitionState>,
}

/// A partition and its state.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PartitionState {
    pub partition: Partition,
    /// `None` if the partition has never been used, or the reply leaves it out.
    pub view: Option<PartitionView>,
}

/// Changes the configuration of a topic. A field that is `None` keeps its value.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AlterTopic {
    pub topic: String,
    pub payload_bytes_max: Option<u32>,
    pub dedup_window: Option<Nanos>,
    pub dedup_ids_max: Option<u64>,
    pub strict: Option<bool>,
    pub pending_max: Option<u64>,
    pub kept_max: Option<u64>,
    pub dead_max: Option<u32>,
    pub retain_age: Option<Option<Nanos>>,
    pub retain_bytes: Option<Option<u64>>,
    pub expires_unsettled: Option<bool>,
}

/// Pauses or resumes delivery in every partition of a topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PauseTopic {
    pub topic: String,
    pub pauses: bool,
}

/// Deletes a topic with its events.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeleteTopic {
    pub topic: String,
}

/// The numbers of events removed by deleting a topic.
#[derive(Clone, Copy, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeletedCounts {
    pub scheduled: u64,
    pub ready: u64,
    pub dead: u64,
}

/// Resolves a partition id without a topic.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SelectPartition {
    pub partition_id: i32,
}

/// The partitions that an id means in a call that names no topic.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Selected {
    pub id: i32,
    /// Exactly one for a partition's own id; at most one of each topic for a ChronosDB id.
    pub partitions: Vec<Partition>,
    /// The consensus group whose leader and members are reported for the id.
    pub group: GroupId,
}

/// Reads the state of partitions.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum DescribePartitions {
    Id(i32),
    Topic(String),
    All,
}

/// The totals of the partitions that one id selects.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SelectedState {
    pub selected: Selected,
    pub scheduled: u64,
    pub ready: u64,
    /// The maximum over the partitions, since each topic has its own offsets.
    pub next_offset: u64,
    /// A holder's report of the group, if the local node has no replica of it.
    pub remote: Option<GroupReport>,
}

/// Deletes the ready events of a partition that exceed any of the bounds.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RunRetention {
    pub partition_id: i32,
    pub age: Option<Nanos>,
    pub bytes: Option<u64>,
    /// A position in the ready sequence.
    pub below: Option<u64>,
}

/// The events that retention has deleted.
#[derive(Clone, Copy, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Retained {
    pub events: u64,
    pub bytes: u64,
}

impl Partition {
    /// Returns the fencing token of a delivery that was granted at this op.
    pub(crate) fn fencing_token(&self, granted: Op) -> u64 {
        self.topic.token_base.saturating_add(granted.get())
    }

    /// Returns the first acceptance of an event that this partition has accepted, which may precede a restore.
    pub(crate) fn origin_of(&self, offset: u64, accepted_at: Timestamp, event: &EventData) -> EventOrigin {
        self.origin_by_fields(offset, accepted_at, event.fields.as_deref())
    }

    /// Like [`Self::origin_of`], given the event's optional fields.
    #[inline]
    pub(crate) fn origin_by_fields(
        &self,
        offset: u64,
        accepted_at: Timestamp,
        fields: Option<&OptionalFields>,
    ) -> EventOrigin {
        let restored = fields.and_then(|fields| fields.origin);
        restored.unwrap_or(EventOrigin { partition_id: self.id, offset, accepted_at })
    }

    /// Returns its position in its topic, from 0.
    pub fn position(&self) -> u32 {
        self.id.cast_unsigned() % PARTITIONS_MAX
    }

    /// Returns the shown id of the partition from which it was split, unless it is an original one.
    pub fn parent_id(&self) -> Option<i32> {
        let parent = self.topic.layout.parent(self.position())?;
        Some(self.shown_id - (self.position() - parent).cast_signed())
    }

    /// Returns true if a client that names the topic and `id` means this partition.
    pub fn has_id(&self, id: i32) -> bool {
        id == self.id || id == self.shown_id
    }

    /// Returns the name by which its consensus group knows this partition.
    pub(crate) fn name(&self) -> PartitionName {
        PartitionName {
            topic: self.topic.name.clone(),
            position: (!self.is_first_in_group).then(|| self.position()),
        }
    }
}

impl AlterTopic {
    /// Returns a configuration with these changes.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for a limit outside its range.
    pub fn applied_to(&self, config: &TopicConfig) -> Result<TopicConfig, Refused> {
        let most = TopicConfig::default().payload_bytes_max;
        if let Some(max) = self.payload_bytes_max.filter(|max| !(1..=most).contains(max)) {
            return Err(Refused::invalid_field(
                Field::PayloadBytesMax,
                format!("payload_bytes_max is {max}: it must be 1 to {most}"),
            ));
        }
        if self.dedup_ids_max == Some(0) {
            return Err(Refused::invalid_field(
                Field::DedupIdsMax,
                "dedup_ids_max is 0: it must be 1 or more".to_owned(),
            ));
        }
        Ok(TopicConfig {
            payload_bytes_max: self.payload_bytes_max.unwrap_or(config.payload_bytes_max),
            dedup_window: self.dedup_window.unwrap_or(config.dedup_window),
            dedup_ids_max: self.dedup_ids_max.unwrap_or(config.dedup_ids_max),
            strict: self.strict.unwrap_or(config.strict),
            pending_max: self.pending_max.unwrap_or(config.pending_max),
            retention: self.kept_max.map_or(config.retention, Retention::of_number),
            dead_max: self.dead_max.unwrap_or(config.dead_max),
            retain_age: self.retain_age.unwrap_or(config.retain_age),
            retain_bytes: self.retain_bytes.unwrap_or(config.retain_bytes),
            expires_unsettled: self.expires_unsettled.unwrap_or(config.expires_unsettled),
            ..config.clone()
        })
    }

    /// Returns the call that reproduces a configuration.
    pub fn to(topic: String, config: &TopicConfig) -> Self {
        Self {
            topic,
            payload_bytes_max: Some(config.payload_bytes_max),
            dedup_window: Some(config.dedup_window),
            dedup_ids_max: Some(config.dedup_ids_max),
            strict: Some(config.strict),
            pending_max: Some(config.pending_max),
            kept_max: Some(config.retention.number()),
            dead_max: Some(config.dead_max),
            retain_age: Some(config.retain_age),
            retain_bytes: Some(config.retain_bytes),
            expires_unsettled: Some(config.expires_unsettled),
        }
    }
}
