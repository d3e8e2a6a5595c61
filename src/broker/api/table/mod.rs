//! The table of calls. A row states all that the broker must know before and after it serves a call,
//! and no column has a default.
//!
//! ```text
//! Call -> reply: class, span, budget, content, rights;
//! ```
//!
//! `docs/operations/security.md` lists the rights for users.

mod budget;
mod content;
mod define;
mod rights;

use std::sync::Arc;

use chronon_core::codec::wire::{self, DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_db::catalog::Endpoint;
use chronon_db::catalog::access::Action::{self, Consume, Manage, Read};
use chronon_db::catalog::access::{self as rules, JwtIssuer, Token};
use chronon_db::coordinator::{
    Assigned, Generation, KafkaGroup, KafkaSettings, KafkaTransaction, Link, PreparedTransaction,
    ProducerEpoch,
};
use chronon_db::events::{EventData, ProducerView};

use super::error::Refused;
use super::{
    access::*, backup::*, clock::*, cluster::*, consumers::*, endpoints::*, events::*, jobs::*,
    kafka_groups::*, log_settings::*, logs::*, placement::*, schedules::*, search::*, topics::*,
    transactions::*, webhooks::*,
};
use crate::drain::CallClass;
use crate::validate::InvalidEvent;
use Budget::{Counted, Events, Free, Occurrences};
use Need::{Admin, Identity, Sight, Somewhere, Worker};
pub(crate) use budget::{Budget, Span};
pub(crate) use rights::{Need, OVERVIEW, Target};
use rights::{consuming, consuming_each, group, listing, partition, settling, topic};

/// A call of the API.
pub trait Call: Into<Request> {
    type Reply;

    /// Extracts the reply. Returns `None` for the response to another kind of call.
    fn reply(response: Response) -> Option<Self::Reply>;
}

// The position of a row is its tag in recordings, so a new row goes last.
define::calls! { |call|
    // A call that adds partitions or consensus groups also needs room for them; see `access::growth`.
    CreateTopic -> Arc<KnownTopic>: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    ListTopics -> Vec<Arc<KnownTopic>>: Other, Unary, Counted, Plain, [Identity];
    DescribeTopics -> Vec<TopicState>: Other, Unary, Counted, Plain, [listing(call.topic.as_deref())];
    AlterTopic -> Arc<KnownTopic>: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    PauseTopic -> Arc<KnownTopic>: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    DeleteTopic -> DeletedCounts: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    SplitTopic -> TopicSplit: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    SelectPartition -> Selected: Other, Unary, Counted, Plain, [Sight(Target::Partition(call.partition_id))];
    DescribePartitions -> Vec<SelectedState>: Other, Unary, Counted, Plain, call.needs();
    RunRetention -> Retained: Other, Unary, Counted, Plain, [partition(Manage, call.partition_id)];

    Publish -> Receipt: Other, Unary, call.budget(), Checked, [topic(Action::Publish, &call.topic)];
    PublishBatch -> Vec<Result<Receipt, Refused>>: Other, Unary, call.budget(), Checked, call.needs();
    ReplaceEvent -> Replaced:
        Other, Unary, Events(event_bytes(&call.event)), Checked, [topic(Action::Publish, &call.topic)];
    CancelEvents -> u64: Other, Unary, Counted, Plain, [topic(Action::Publish, &call.topic)];
    RescheduleEvents -> Rescheduled: Other, Unary, Counted, Plain, [topic(Action::Publish, &call.topic)];
    GetScheduled -> StoredEvent: Other, Unary, Counted, Redacted, [topic(Read, &call.topic)];
    ListScheduled -> Page<StoredEvent>: Other, Unary, Counted, Redacted, [topic(Read, &call.topic)];
    ListEvents -> Page<ListedEvent>: Other, Unary, Counted, Redacted, call.needs();
    DescribeEvents -> Described: Other, Unary, Counted, Plain, [topic(Read, &call.topic)];
    WatchEvent -> (): Other, Watcher, Counted, Plain, [topic(Read, &call.topic)];
    Replay -> (): Other, LogReader, Counted, Plain, [topic(Read, &call.topic)];
    SyncPartition -> (): Other, LogReader, Counted, Plain, [partition(Read, call.partition_id)];
    InspectEvent -> Inspected: Other, Unary, Counted, Redacted, [topic(Read, &call.topic)];
    FindEvents -> Page<FoundEvent>: Other, Unary, Counted, Plain, [Identity];
    ListDue -> Page<StoredEvent>: Other, Unary, Counted, Redacted, [Identity];
    Tail -> (): Other, Watcher, Counted, Plain, [topic(Read, &call.topic)];

    CreateGroup -> (): Other, Unary, Counted, Plain, [consuming(&call.topic, &call.group)];
    AlterGroup -> (): Other, Unary, Counted, Plain, [group(Manage, &call.topic, &call.group)];
    PauseGroup -> (): Other, Unary, Counted, Plain, [group(Manage, &call.topic, &call.group)];
    SeekGroup -> Vec<Sought>: Other, Unary, Counted, Plain, [group(Manage, &call.topic, &call.group)];
    DeleteGroup -> DeletedGroup: Other, Unary, Counted, Plain, [group(Manage, &call.topic, &call.group)];
    Subscribe -> (): Stream, Open, Counted, Plain, [consuming(&call.topic, &call.group)];
    SubscribeTopics -> (): Stream, Open, Counted, Plain, consuming_each(&call.topics, &call.group);
    // Only the front end that serves a subscription knows its id.
    SetCredits -> (): Other, Unary, Free, Plain, [Identity];
    Claim -> Claimed: Other, Poll, Counted, Redacted, [consuming(&call.topic, &call.group)];
    ClaimTopics -> Claimed: Other, Poll, Counted, Redacted, consuming_each(&call.topics, &call.group);
    Settle -> Settlements: Other, Unary, Free, Plain, [settling(&call.membership)];
    ListDead -> Page<Letter>: Other, Unary, Counted, Redacted, [group(Read, &call.topic, &call.group)];
    GetDead -> Letter: Other, Unary, Counted, Redacted, [group(Read, &call.topic, &call.group)];
    ResolveDead -> u32: Other, Unary, Counted, Plain, [group(Manage, &call.topic, &call.group)];
    RedriveMatching -> (): Other, Open, Counted, Plain, [group(Manage, &call.topic, &call.group)];

    SetSchedule -> Schedule: Other, Unary, Counted, Checked, [topic(Action::Schedule, &call.topic)];
    ListSchedules -> Vec<ListedSchedule>: Other, Unary, Counted, Plain, [Need::AnyOf(&[Read, Consume, Action::Schedule], &call.topic, None)];
    PauseSchedule -> Schedule: Other, Unary, Counted, Plain, [topic(Action::Schedule, &call.topic)];
    DeleteSchedule -> (): Other, Unary, Counted, Plain, [topic(Action::Schedule, &call.topic)];
    TriggerSchedule -> Receipt: Other, Unary, Occurrences, Plain, [topic(Action::Schedule, &call.topic)];
    Backfill -> Backfilled: Other, Unary, Occurrences, Plain, [topic(Action::Schedule, &call.topic)];

    SetEndpoint -> Endpoint: Other, Unary, Counted, Plain, call.needs();
    RemoveEndpoint -> (): Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    ListEndpoints -> Vec<EndpointState>: Other, Unary, Counted, Plain, [listing(call.topic.as_deref())];
    ScheduleWebhook -> ScheduledWebhook: Other, Unary, Events(call.bytes()), Plain, call.needs();
    GetClock -> ClusterTime: Other, Unary, Free, Plain, [Identity];
    AdvanceClock -> ClusterTime: Other, ClockAdvance, Counted, Plain, [Admin];

    ClusterStatus -> ClusterState: Cluster, Unary, Counted, Plain, [OVERVIEW];
    TransferLeader -> (): Cluster, Unary, Counted, Plain, [Admin];
    ChangeNodes -> (): Cluster, Open, Counted, Plain, [Admin];
    DescribePlacement -> PlacementReport: Cluster, Unary, Counted, Plain, [OVERVIEW];
    ChangePlacement -> PlacementReport: Cluster, Unary, Counted, Plain, [Admin];
    Backup -> (): Cluster, LogReader, Counted, Plain, [Admin];
    Restore -> RestoreProgress: Cluster, Unary, Counted, Plain, [Admin];

    Authorize -> (): Cluster, Unary, Free, Plain, call.needs();
    WatchCredential -> (): Other, Open, Free, Plain, [Identity];
    Administer -> (): Node, Open, Counted, Plain, [Admin];
    GetJwtIssuer -> Option<JwtIssuer>: Other, Unary, Counted, Plain, [];
    SetJwtIssuer -> (): Other, Unary, Counted, Plain, call.needs();
    EnableAccess -> Token: Other, Unary, Counted, Plain, [Admin];
    DisableAccess -> (): Other, Unary, Counted, Plain, [Admin];
    DescribeAccess -> AccessDescription: Other, Unary, Counted, Plain, [Identity];
    SetIdentity -> (): Other, Unary, Counted, Plain, [Admin];
    ListIdentities -> Page<(String, rules::Identity, rules::Allotment)>: Other, Unary, Counted, Plain, [Admin];
    DeleteIdentity -> (): Other, Unary, Counted, Plain, [Admin];
    CreateToken -> Token: Other, Unary, Counted, Plain, [Admin];
    ListTokens -> Vec<Token>: Other, Unary, Counted, Plain, [Admin];
    RevokeToken -> Token: Other, Unary, Counted, Plain, [Admin];
    SetScramKeys -> Token: Other, Unary, Counted, Plain, [Admin];
    GetScramKeys -> Vec<Token>: Other, Unary, Counted, Plain, [];

    AdvertiseKafka -> (): Node, Unary, Counted, Plain, [];
    // A call of Kafka that needs only an identity judges each topic or group by itself.
    DescribeLogs -> LogDirectory: Other, Unary, Counted, Plain, [Identity];
    CreateLog -> Result<CreatedLog, LogError>: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    ConfigureLog -> Result<(), LogError>: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    GrowLog -> Result<(), LogError>: Other, Unary, Counted, Plain, [topic(Manage, &call.topic)];
    TruncateLog -> Result<u64, LogError>: Other, Unary, Counted, Plain, [topic(Manage, &call.partition.0)];
    Produce -> Vec<Result<Option<u64>, LogError>>:
        Other, Unary, Events(call.bytes()), Plain, [topic(Action::Publish, &call.partition.0)];
    Fetch -> Vec<Result<Fetched, LogError>>: Other, Open, Counted, Plain, [Identity];
    ListOffset -> Option<(u64, i64)>: Other, Search, Counted, Plain, [listing(Some(&call.partition.0))];

    JoinKafkaGroup -> Verdict<Generation>: Other, Open, Counted, Plain, call.needs();
    SyncKafkaGroup -> Verdict<Assigned>: Other, Open, Counted, Plain, [Somewhere(Consume, &call.group)];
    KafkaHeartbeat -> Verdict<()>: Other, Unary, Counted, Plain, [Somewhere(Consume, &call.group)];
    LeaveKafkaGroup -> Verdict<Vec<Verdict<()>>>:
        Other, Unary, Counted, Plain, [Somewhere(Consume, &call.group)];
    CommitOffsets -> Verdict<Vec<Verdict<()>>>: Other, Unary, Counted, Plain, call.needs();
    DescribeKafkaGroup -> Option<KafkaGroupState>: Other, Unary, Counted, Plain, [Identity];
    ListKafkaGroups -> Vec<KafkaGroup>: Other, Unary, Counted, Plain, [Identity];
    DeleteKafkaGroup -> Verdict<()>: Other, Unary, Counted, Plain, [Somewhere(Manage, &call.group)];

    // The coordinator checks that a transaction is the caller's own.
    Transact -> Staged: Other, Unary, call.budget(), Checked, call.needs();
    BeginTransaction -> (): Other, Unary, Counted, Plain, [Worker];
    Stage -> Staged: Other, Unary, call.work.budget(), Checked, call.work.needs();
    EndTransaction -> (): Other, Unary, Counted, Plain, [Worker];
    Handshake -> Link: Other, Unary, Counted, Plain, [];
    InitProducer -> Verdict<ProducerEpoch>: Other, Unary, Counted, Plain, [Worker];
    AddToTransaction -> Verdict<u64>: Other, Unary, Counted, Plain, call.needs();
    StageOffsets -> Verdict<()>: Other, Unary, Counted, Plain, call.commit.needs();
    EndKafkaTransaction -> Verdict<()>: Other, Unary, Counted, Plain, [Worker];
    ListPrepared -> Vec<PreparedTransaction>: Other, Unary, Counted, Plain, [Identity];

    GetSchedule -> (Schedule, Box<EventData>): Other, Unary, Counted, Redacted, [Need::AnyOf(&[Read, Consume, Action::Schedule], &call.topic, None)];
    UpdateSchedule -> Schedule: Other, Unary, Counted, Checked, [topic(Action::Schedule, &call.topic)];

    CancelUnfinished -> Cancelled: Other, Unary, Counted, Plain, [topic(Action::Publish, &call.topic)];
    CancelMatching -> CancelProgress: Other, LogReader, Counted, Plain, [topic(Manage, &call.topic)];
    SearchEvents -> Page<ListedEvent>: Other, Unary, Counted, Redacted, call.listing.needs();
    SetGroupLimits -> (): Other, Unary, Counted, Plain, call.needs();
    DescribeGroupJobs -> GroupJobs: Other, Unary, Counted, Plain, [Need::AnyOf(&[Read, Consume], &call.topic, Some(&call.group))];
    AwaitOutcome -> Box<Outcome>: Other, Watcher, Counted, Plain, [topic(Read, &call.topic)];
    ListRuns -> Vec<Run>: Other, Search, Counted, Plain, [topic(Read, &call.topic)];
    SendWebhook -> SentWebhook: Other, Unary, Events(call.bytes()), Plain, call.needs();
    SetFilteredEndpoint -> Endpoint: Other, Unary, Counted, Plain, call.endpoint.needs();

    DeleteOffsets -> Verdict<Vec<Verdict<()>>>: Other, Unary, Counted, Plain, [Somewhere(Manage, &call.group)];
    GetKafkaSettings -> KafkaSettings: Other, Unary, Counted, Plain, [Identity];
    ConfigureKafka -> Result<(), LogError>: Other, Unary, Counted, Plain, [Admin];
    ListKafkaTransactions -> Vec<KafkaTransaction>: Other, Unary, Counted, Plain, [Identity];
    DescribeProducers -> Vec<ProducerView>: Other, Unary, Counted, Plain, [topic(Read, &call.partition.0)];
    ClaimRecords -> ClaimedRecords: Other, Poll, Counted, Redacted, consuming_each(&call.topics, &call.group);
    StopSubscription -> (): Other, Unary, Free, Plain, [consuming(&call.topic, &call.group)];
    CompareEvent -> Comparison: Other, Unary, Counted, Plain, [topic(Action::Publish, &call.topic)];
    DescribeTasks -> GroupTasks: Other, Unary, Counted, Plain, [group(Read, &call.topic, &call.group)];
    DeclareTasks -> (): Other, Unary, Counted, Plain, [consuming(&call.topic, &call.group)];
}

impl Request {
    /// Returns the first need of the call that satisfies `matches`.
    pub(crate) fn find_need<'a>(&'a self, matches: impl Fn(&Need<'a>) -> bool) -> Option<Need<'a>> {
        let mut found = None;
        self.visit_needs(&mut |need| {
            if found.is_none() && matches(&need) {
                found = Some(need);
            }
        });
        found
    }
}
