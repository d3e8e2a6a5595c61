//! The table of calls. A row states all that the broker must know before and after it serves a call,
//! and no column has a default.
//!
//! ```text
//! Call -> reply: class, span, budget, redaction, rights;
//! ```
//!
//! `docs/operations/access-control.md` lists the rights for users.

mod budget;
mod define;
mod redaction;
mod rights;

use std::sync::Arc;

use chronon_core::catalog::Endpoint;
use chronon_core::catalog::access::Action::{self, Consume, Manage, Read};
use chronon_core::catalog::access::{self as rules, JwtIssuer, Token};
use chronon_core::codec::wire::{self, DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::coordinator::{Assigned, Generation, KafkaGroup, Link, PreparedTransaction, ProducerEpoch};
use chronon_core::events::NewEvent;

use super::{
    access::*, backup::*, clock::*, cluster::*, consumers::*, endpoints::*, events::*, kafka_groups::*,
    log_settings::*, logs::*, placement::*, schedules::*, search::*, topics::*, transactions::*, webhooks::*,
};
use crate::drain::CallClass;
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
    CreateTopic -> Arc<KnownTopic>: Other, Unary, Counted, plain, call.needs();
    ListTopics -> Vec<Arc<KnownTopic>>: Other, Unary, Counted, plain, [Identity];
    DescribeTopics -> Vec<TopicState>: Other, Unary, Counted, plain, [listing(call.topic.as_deref())];
    AlterTopic -> Arc<KnownTopic>: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    PauseTopic -> Arc<KnownTopic>: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    DeleteTopic -> DeletedCounts: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    SplitTopic -> TopicSplit: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    SelectPartition -> Selected: Other, Unary, Counted, plain, [Sight(Target::Partition(call.partition_id))];
    DescribePartitions -> Vec<SelectedState>: Other, Unary, Counted, plain, call.needs();
    RunRetention -> Retained: Other, Unary, Counted, plain, [partition(Manage, call.partition_id)];

    Publish -> Receipt: Other, Unary, call.budget(), plain, [topic(Action::Publish, &call.topic)];
    PublishBatch -> Vec<Result<Receipt, String>>: Other, Unary, call.budget(), plain, call.needs();
    ReplaceEvent -> Replaced:
        Other, Unary, Events(event_bytes(&call.event)), plain, [topic(Action::Publish, &call.topic)];
    CancelEvents -> u64: Other, Unary, Counted, plain, [topic(Action::Publish, &call.topic)];
    RescheduleEvents -> Rescheduled: Other, Unary, Counted, plain, [topic(Action::Publish, &call.topic)];
    GetScheduled -> StoredEvent: Other, Unary, Counted, events, [topic(Read, &call.topic)];
    ListScheduled -> Page<StoredEvent>: Other, Unary, Counted, events, [topic(Read, &call.topic)];
    ListEvents -> Page<ListedEvent>: Other, Unary, Counted, events, call.needs();
    DescribeEvents -> Described: Other, Unary, Counted, plain, [topic(Read, &call.topic)];
    WatchEvent -> (): Other, Watcher, Counted, plain, [topic(Read, &call.topic)];
    Replay -> (): Other, LogReader, Counted, plain, [topic(Read, &call.topic)];
    SyncPartition -> (): Other, LogReader, Counted, plain, [partition(Read, call.partition_id)];
    InspectEvent -> Inspected: Other, Unary, Counted, events, [topic(Read, &call.topic)];
    FindEvents -> Page<Fate>: Other, Unary, Counted, plain, [Identity];
    ListDue -> Page<StoredEvent>: Other, Unary, Counted, events, [Identity];
    Tail -> (): Other, Watcher, Counted, plain, [topic(Read, &call.topic)];

    CreateGroup -> (): Other, Unary, Counted, plain, [consuming(&call.topic, &call.group)];
    AlterGroup -> (): Other, Unary, Counted, plain, [group(Manage, &call.topic, &call.group)];
    PauseGroup -> (): Other, Unary, Counted, plain, [group(Manage, &call.topic, &call.group)];
    SeekGroup -> Vec<Sought>: Other, Unary, Counted, plain, [group(Manage, &call.topic, &call.group)];
    DeleteGroup -> DeletedGroup: Other, Unary, Counted, plain, [group(Manage, &call.topic, &call.group)];
    Subscribe -> (): Stream, Open, Counted, plain, [consuming(&call.topic, &call.group)];
    SubscribeTopics -> (): Stream, Open, Counted, plain, consuming_each(&call.topics, &call.group);
    // Only the front end that serves a subscription knows its id.
    SetCredits -> (): Other, Unary, Free, plain, [Identity];
    Claim -> Claimed: Other, Poll, Counted, events, [consuming(&call.topic, &call.group)];
    ClaimTopics -> Claimed: Other, Poll, Counted, events, consuming_each(&call.topics, &call.group);
    Settle -> Settlements: Other, Unary, Free, plain, [settling(&call.membership)];
    ListDead -> Page<Letter>: Other, Unary, Counted, events, [group(Read, &call.topic, &call.group)];
    GetDead -> Letter: Other, Unary, Counted, events, [group(Read, &call.topic, &call.group)];
    ResolveDead -> u32: Other, Unary, Counted, plain, [group(Manage, &call.topic, &call.group)];
    RedriveMatching -> (): Other, Open, Counted, plain, [group(Manage, &call.topic, &call.group)];

    SetSchedule -> Schedule: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    ListSchedules -> Vec<Schedule>: Other, Unary, Counted, plain, [topic(Read, &call.topic)];
    PauseSchedule -> Schedule: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    DeleteSchedule -> (): Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    TriggerSchedule -> Receipt: Other, Unary, Occurrences, plain, [topic(Manage, &call.topic)];
    Backfill -> Backfilled: Other, Unary, Occurrences, plain, [topic(Manage, &call.topic)];

    SetEndpoint -> Endpoint: Other, Unary, Counted, plain, call.needs();
    RemoveEndpoint -> (): Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    ListEndpoints -> Vec<EndpointState>: Other, Unary, Counted, plain, [listing(call.topic.as_deref())];
    ScheduleWebhook -> ScheduledWebhook: Other, Unary, Events(call.bytes()), plain, call.needs();
    GetClock -> ClusterTime: Other, Unary, Free, plain, [Identity];
    AdvanceClock -> ClusterTime: Other, ClockAdvance, Counted, plain, [Admin];

    ClusterStatus -> ClusterState: Cluster, Unary, Counted, plain, [OVERVIEW];
    TransferLeader -> (): Cluster, Unary, Counted, plain, [Admin];
    ChangeNodes -> (): Cluster, Open, Counted, plain, [Admin];
    DescribePlacement -> PlacementReport: Cluster, Unary, Counted, plain, [OVERVIEW];
    ChangePlacement -> PlacementReport: Cluster, Unary, Counted, plain, [Admin];
    Backup -> (): Cluster, LogReader, Counted, plain, [Admin];
    Restore -> RestoreProgress: Cluster, Unary, Counted, plain, [Admin];

    Authorize -> (): Cluster, Unary, Free, plain, call.needs();
    WatchCredential -> (): Other, Open, Free, plain, [Identity];
    Administer -> (): Node, Open, Counted, plain, [Admin];
    GetJwtIssuer -> Option<JwtIssuer>: Other, Unary, Counted, plain, [];
    SetJwtIssuer -> (): Other, Unary, Counted, plain, [Admin];
    EnableAccess -> Token: Other, Unary, Counted, plain, [Admin];
    DisableAccess -> (): Other, Unary, Counted, plain, [Admin];
    DescribeAccess -> AccessDescription: Other, Unary, Counted, plain, [Identity];
    SetIdentity -> (): Other, Unary, Counted, plain, [Admin];
    ListIdentities -> Page<(String, rules::Identity)>: Other, Unary, Counted, plain, [Admin];
    DeleteIdentity -> (): Other, Unary, Counted, plain, [Admin];
    CreateToken -> Token: Other, Unary, Counted, plain, [Admin];
    ListTokens -> Vec<Token>: Other, Unary, Counted, plain, [Admin];
    RevokeToken -> Token: Other, Unary, Counted, plain, [Admin];
    SetScramKeys -> Token: Other, Unary, Counted, plain, [Admin];
    GetScramKeys -> Vec<Token>: Other, Unary, Counted, plain, [];

    AdvertiseKafka -> (): Node, Unary, Counted, plain, [];
    // A call of Kafka that needs only an identity judges each topic or group by itself.
    DescribeLogs -> LogDirectory: Other, Unary, Counted, plain, [Identity];
    CreateLog -> Result<CreatedLog, LogError>: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    ConfigureLog -> Result<(), LogError>: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    GrowLog -> Result<(), LogError>: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
    TruncateLog -> Result<u64, LogError>: Other, Unary, Counted, plain, [topic(Manage, &call.partition.0)];
    Produce -> Vec<Result<Option<u64>, LogError>>:
        Other, Unary, Events(call.bytes()), plain, [topic(Action::Publish, &call.partition.0)];
    Fetch -> Vec<Result<Fetched, LogError>>: Other, Open, Counted, plain, [Identity];
    ListOffset -> Option<(u64, i64)>: Other, Search, Counted, plain, [listing(Some(&call.partition.0))];

    JoinKafkaGroup -> Verdict<Generation>: Other, Open, Counted, plain, call.needs();
    SyncKafkaGroup -> Verdict<Assigned>: Other, Open, Counted, plain, [Somewhere(Consume, &call.group)];
    KafkaHeartbeat -> Verdict<()>: Other, Unary, Counted, plain, [Somewhere(Consume, &call.group)];
    LeaveKafkaGroup -> Verdict<Vec<Verdict<()>>>:
        Other, Unary, Counted, plain, [Somewhere(Consume, &call.group)];
    CommitOffsets -> Verdict<Vec<Verdict<()>>>: Other, Unary, Counted, plain, call.needs();
    DescribeKafkaGroup -> Option<KafkaGroupState>: Other, Unary, Counted, plain, [Identity];
    ListKafkaGroups -> Vec<KafkaGroup>: Other, Unary, Counted, plain, [Identity];
    DeleteKafkaGroup -> Verdict<()>: Other, Unary, Counted, plain, [Somewhere(Manage, &call.group)];

    // The coordinator checks that a transaction is the caller's own.
    Transact -> Staged: Other, Unary, call.budget(), plain, call.needs();
    BeginTransaction -> (): Other, Unary, Counted, plain, [Worker];
    Stage -> Staged: Other, Unary, call.work.budget(), plain, call.work.needs();
    EndTransaction -> (): Other, Unary, Counted, plain, [Worker];
    Handshake -> Link: Other, Unary, Counted, plain, [];
    InitProducer -> Verdict<ProducerEpoch>: Other, Unary, Counted, plain, [Worker];
    AddToTransaction -> Verdict<u64>: Other, Unary, Counted, plain, call.needs();
    StageOffsets -> Verdict<()>: Other, Unary, Counted, plain, call.commit.needs();
    EndKafkaTransaction -> Verdict<()>: Other, Unary, Counted, plain, [Worker];
    ListPrepared -> Vec<PreparedTransaction>: Other, Unary, Counted, plain, [Identity];

    GetSchedule -> (Schedule, Box<NewEvent>): Other, Unary, Counted, events, [topic(Read, &call.topic)];
    UpdateSchedule -> Schedule: Other, Unary, Counted, plain, [topic(Manage, &call.topic)];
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
