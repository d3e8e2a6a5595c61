//! The typed API of the broker, which every front end and the simulator's users call.
//!
//! Each call is a struct, and its row in `table` gives the type of its reply. A streaming call
//! also yields [`Item`]s before its reply.
//!
//! This module has the names of version 0.2.0, which a `BrokerHandle` promises. Chronon's own code uses
//! `internal`, which may grow. The two share a type until it changes; `released` then gets its old shape.

mod access;
mod backup;
mod clock;
mod cluster;
mod consumers;
mod endpoints;
mod error;
pub mod error_text;
mod events;
mod headers;
mod jobs;
mod kafka_groups;
mod log_settings;
mod logs;
mod packed;
mod placement;
mod schedules;
mod search;
mod table;
mod topics;
mod transactions;
mod webhooks;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

pub use crate::released::{
    AccessDescription, AdvanceClock, AdvertiseKafka, BackedUpEvent, Backfill, Backup, BackupRecord, Call,
    CreateToken, Delivered, DescribeLogs, Fetched, Inspected, Item, Letter, ListDead, ListOffset,
    ListedEvent, LogDirectory, LogError, Publish, PublishBatch, Refused, ReplaceEvent, Replay, Request,
    Response, Restore, SeekGroup, SetIdentity, SetJwtIssuer, SetSchedule, Settle, Settlements, SoughtOffset,
    Stage, StoredEvent, Subscribe, SubscribeTopics, Tail, Transact, delivery_bytes, event_bytes,
    read_state_name, routing_key,
};
pub use internal::{
    Acknowledgement, AddToTransaction, Administer, AlterGroup, AlterTopic, Authorize, Backfilled,
    BeginTransaction, CancelEvents, CatchUp, ChangeNodes, ChangePlacement, Claim, ClaimTopics, Claims,
    ClusterState, ClusterStatus, ClusterTime, CommitOffsets, ConfigureLog, ConnectionId, CreateGroup,
    CreateLog, CreateTopic, CreatedLog, Credential, Dedicated, DeleteGroup, DeleteIdentity, DeleteKafkaGroup,
    DeleteSchedule, DeleteTopic, DeletedCounts, DeletedGroup, DescribeAccess, DescribeEvents,
    DescribeKafkaGroup, DescribePartitions, DescribePlacement, DescribeTopics, Described, DisableAccess,
    EnableAccess, EndKafkaTransaction, EndTransaction, EndpointState, Fate, Fetch, FetchFrom, GetClock,
    GetDead, GetJwtIssuer, GetScheduled, GetScramKeys, GroupRequest, GrowLog, Handshake, Header, IfKnown,
    InitProducer, InspectEvent, JoinKafkaGroup, KafkaGroupState, KafkaHeartbeat, KafkaRecord, KnownTopic,
    LeaveKafkaGroup, LetterId, ListDue, ListEndpoints, ListEvents, ListIdentities, ListKafkaGroups,
    ListPrepared, ListScheduled, ListSchedules, ListTokens, ListTopics, LogRoutes, LogSetting, LogSettings,
    Membership, MembershipStep, NodeChange, Obstacle, Page, Partition, PartitionState, PauseGroup,
    PauseSchedule, PauseTopic, PlacedGroup, PlacedNode, PlacementReport, PlannedMove, Produce, Receipt,
    RedriveMatching, RedriveProgress, RemoveEndpoint, Replaced, RescheduleEvents, Rescheduled, Resolution,
    ResolveDead, RestoreProgress, Retained, RevokeToken, RunRetention, Schedule, ScheduleOptions,
    ScheduleWebhook, ScheduledWebhook, SelectPartition, Selected, SelectedState, SetCredits, SetEndpoint,
    SetScramKeys, SettingType, Sought, SplitTopic, StageOffsets, Staged, SyncKafkaGroup, SyncPartition,
    TRANSACT_BYTES_MAX, TopicSplit, TopicState, TransactionEnd, TransferLeader, TriggerSchedule, TruncateLog,
    Verdict, WEBHOOK_ENDPOINT, WEBHOOK_TOPIC_PREFIX, WEBHOOK_URL_KEY, WORKER_LEASE_MAX, WatchCredential,
    WatchEvent, WebhookOutcome, WebhookTiming, WebhookUrl, WhenFull, signing_key, topic_of,
};

/// Unstable: the working API.
#[doc(hidden)]
pub mod internal {
    use super::Encode;

    pub use super::access::*;
    pub use super::backup::*;
    pub use super::clock::*;
    pub use super::cluster::*;
    pub use super::consumers::*;
    pub use super::endpoints::*;
    pub use super::error::{ErrorCode, Fault, Refused, Retry};
    pub use super::events::*;
    pub use super::headers::Header;
    pub use super::jobs::*;
    pub use super::kafka_groups::*;
    pub use super::log_settings::*;
    pub use super::logs::*;
    pub(crate) use super::packed::TopicRun;
    pub use super::packed::{DeliveredEvent, EventBatch};
    pub use super::placement::*;
    pub use super::schedules::*;
    pub use super::search::*;
    pub(crate) use super::table::{Budget, Need, OVERVIEW, Span, Target};
    pub use super::table::{Call, Request, Response};
    pub use super::topics::*;
    pub use super::transactions::*;
    pub use super::webhooks::*;
    pub use super::{CallId, error_text};
    pub use crate::validate::Field;

    /// An item of a streaming call.
    #[derive(Clone, Debug, Encode)]
    #[bincode(crate = "chronon_core::codec::wire")]
    pub enum Item {
        /// The request is valid. It is the first item of [`Subscribe`], [`WatchEvent`], [`Replay`],
        /// [`Tail`], [`SyncPartition`] and [`Administer`].
        Opened,
        /// Deliveries of a [`Subscribe`] or a [`SubscribeTopics`].
        Deliveries(Vec<Delivered>),
        /// The fate of a watched event, or `None` once the event is forgotten.
        Fate(Option<Box<Fate>>),
        /// Events of a [`Replay`] or a [`Tail`], each with its position in the ready sequence.
        Replayed(Vec<(u64, StoredEvent)>),
        /// A page of a [`SyncPartition`], and the position at which the next one starts.
        Synced { events: Vec<StoredEvent>, next_seq: u64 },
        /// The progress of a [`RedriveMatching`].
        Redriven(RedriveProgress),
        /// The progress of a [`ChangeNodes`].
        MembershipStep(MembershipStep),
        /// A record of a [`Backup`].
        Record(Box<BackupRecord>),
        /// The progress of a [`CancelMatching`].
        Cancelling(CancelProgress),
        /// The partitions that a [`Tail`] passes over from now on. It is empty once all have returned.
        Unavailable(Vec<i32>),
        /// The progress of a [`Backfill`] whose period has `total` occurrences.
        Backfilling { done: Backfilled, total: u32 },
    }
}

/// The driver's id for a call. It must not be reused within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CallId(pub u64);
