//! Every field, variant and reply of the broker's API at 0.2.0, except for types that could always grow.
//!
//! Never edit the lists. If this file stops compiling, give the changed type an adapter in
//! `src/broker/released/`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_broker::api::*;
use chronon_broker::config::KeyHash;
use chronon_broker::records::{BatchError, ProducedBatch};
use chronon_core::catalog::Endpoint;
use chronon_core::catalog::access::{Identity, JwtIssuer, JwtKey, Token, TokenId};
use chronon_core::coordinator::{
    Assigned, CommittedOffset, CoordinatorError, Generation, Join, KafkaGroup, Link, MemberRef,
    PreparedTransaction, ProducerEpoch, TopicPartition,
};
use chronon_core::events::{
    AppendError, DeadLetter, Delivery, DeliveryState, Due, Ending, EventName, EventStatus, Expires,
    FateReport, GrantId, GroupChange, KeptFrom, MemberId, Mode, NewEvent, PartitionView, PastName, Published,
    Rule, Settled, Settlement, Start, TopicConfig,
};
use chronon_core::placement::Change;
use chronon_core::types::{Blob, GroupId, Hash, MembershipChange, Nanos, NodeId, Protocol, Timestamp};
use chronon_wire::status::{EndpointReport, GroupReport};

macro_rules! structs {
    ($($name:ident { $($field:tt: $type:ty),* })*) => {$(
        const _: fn($name) = |$name { $($field: _),* }| {};
        $(const _: fn($name) -> $type = |value| value.$field;)*
    )*};
}

macro_rules! enums {
    ($($name:ident { $($variant:ident { $($field:tt: $type:ty),* })* })*) => {$(
        const _: fn($name) = |value| match value {
            $($name::$variant { $($field: _),* } => {})*
        };
        $($(const _: fn($name) -> Option<$type> = |value| match value {
            $name::$variant { $field: found, .. } => Some(found),
            _ => None,
        };)*)*
    )*};
}

macro_rules! calls {
    ($($call:ident -> $reply:ty,)*) => {
        enums! { Request { $($call { 0: $call })* } Response { $($call { 0: $reply })* } }
        $(const _: fn(Response) -> Option<$reply> = <$call as Call>::reply;)*
    };
}

type Numbers = Page<u8>;

structs! {
    Claims { subject: String, issuer: String, audience: String, key: JwtKey, not_before: Timestamp,
        expires: Timestamp }
    ConnectionId { 0: u64 }
    Authorize { method: String, connection: ConnectionId, shows_cluster: bool }
    WatchCredential {}
    Administer { client: String, is_certified: bool }
    GetJwtIssuer {}
    SetJwtIssuer { issuer: Option<JwtIssuer> }
    EnableAccess { hash: Hash }
    DisableAccess {}
    DescribeAccess {}
    AccessDescription { is_enabled: bool, caller: Option<(String, Identity)>, jwt_issuer: Option<String> }
    SetIdentity { name: String, identity: Identity }
    ListIdentities { page: String }
    DeleteIdentity { name: String }
    CreateToken { hash: Hash, name: String, identity: Option<Identity>, lifetime: Option<Nanos> }
    ListTokens {}
    RevokeToken { id: TokenId }
    SetScramKeys { id: TokenId, keys: Blob }
    GetScramKeys { user: String }
    Backup { topics: Vec<String> }
    BackedUpEvent { topic: String, partition_id: i32, offset: u64, due_ms: i64, expires_ms: Option<i64>,
        ttl_ms: Option<u64>, event: NewEvent, planned_by: String, endings: Vec<(Ending, EventStatus)> }
    Restore { progress: RestoreProgress, records: Vec<BackupRecord> }
    GetClock {}
    AdvanceClock { by: Duration }
    ClusterTime { now_ms: i64, ahead: Duration, can_advance: bool }
    ClusterStatus {}
    ClusterState { groups: Vec<(GroupReport, String)>, silent: Vec<NodeId>, protocols: BTreeMap<u32,
        Protocol> }
    TransferLeader { group: GroupId, to: NodeId }
    ChangeNodes { change: NodeChange, timeout: Duration }
    MembershipStep { group: GroupId, change: MembershipChange, waits_for: Option<String> }
    GroupRequest { mode: Option<Mode>, start: Option<Start>, attempts_max: Option<u32>,
        ack_timeout: Option<Nanos>, backoff: Option<Nanos>, backoff_max: Option<Nanos>, filter: Vec<(String,
        String)> }
    CreateGroup { topic: String, group: String, options: GroupRequest }
    AlterGroup { topic: String, group: String, change: GroupChange }
    PauseGroup { topic: String, group: String, pauses: bool }
    SeekGroup { topic: String, group: String, to: Start, partition_id: Option<i32> }
    Sought { partition_id: i32, seq: u64, closed: u64 }
    DeleteGroup { topic: String, group: String, force: bool }
    DeletedGroup { closed: u64, dead: u64 }
    Subscribe { topic: String, group: String, partition_id: i32, options: GroupRequest,
        subscription_id: String, credits: u32, deliveries_max: u64 }
    SubscribeTopics { topics: Vec<String>, group: String, options: GroupRequest, subscription_id: String,
        credits: u32, deliveries_max: u64 }
    SetCredits { subscription: CallId, credits: u32 }
    Claim { topic: String, group: String, options: GroupRequest, worker: String, count: u32, wait: Duration }
    ClaimTopics { topics: Vec<String>, group: String, options: GroupRequest, worker: String, count: u32,
        wait: Duration }
    Membership { partition: i32, group: String, member: MemberId }
    Delivered { partition: Partition, membership: Arc<Membership>, delivery: Delivery, ack_timeout: Nanos,
        accepted: Timestamp, event: NewEvent }
    Settle { membership: Membership, settlements: Vec<Settlement> }
    Settlements { results: Vec<Settled>, floor: u64 }
    LetterId { partition_id: i32, seq: u64 }
    Letter { event: StoredEvent, seq: u64, letter: DeadLetter }
    ListDead { topic: String, group: String, limit: u32, page: String }
    GetDead { topic: String, group: String, letter: LetterId }
    ResolveDead { topic: String, group: String, letters: Vec<LetterId>, resolution: Resolution }
    RedriveMatching { topic: String, group: String, letters: Vec<LetterId>, why_contains: String,
        died_from_ms: Option<i64>, died_before_ms: Option<i64>, filter: Vec<(String, String)>,
        rate_per_s: u32, dry_run: bool }
    RedriveProgress { matched: u64, redriven: u64, letters: Vec<LetterId> }
    SetEndpoint { topic: String, name: String, target: String, concurrency: Option<u32>,
        timeout: Option<Nanos>, is_ordered: Option<bool>, attempts_max: Option<u32>, backoff: Option<Nanos>,
        backoff_max: Option<Nanos>, secrets: Vec<String>, rate_per_s: Option<u32>,
        breaker_failures: Option<u32>, headers: Option<Vec<Header>> }
    RemoveEndpoint { topic: String, name: String }
    ListEndpoints { topic: Option<String> }
    EndpointState { topic: String, endpoint: Endpoint, breaker: Option<(u64, EndpointReport)> }
    Publish { topic: String, event: NewEvent, when_full: WhenFull }
    PublishBatch { events: Vec<(String, NewEvent)> }
    Receipt { partition_id: i32, published: Published, was_cancelled: bool }
    ReplaceEvent { topic: String, event: NewEvent, rearms: bool }
    Replaced { receipt: Receipt, count: usize }
    CancelEvents { topic: String, event: EventName }
    RescheduleEvents { topic: String, event: EventName, due: Due }
    Rescheduled { offset: u64, due_ms: i64 }
    GetScheduled { topic: String, event: EventName }
    StoredEvent { partition: Partition, offset: u64, due_ms: i64, event: NewEvent }
    Numbers { rows: Vec<u8>, next: String }
    ListScheduled { topic: String, limit: u32, page: String }
    ListEvents { topic: String, status: EventStatus, group: String, limit: u32, page: String }
    ListedEvent { event: StoredEvent, seq: Option<u64>, delivery: Option<(DeliveryState, EventStatus)> }
    DescribeEvents { topic: String, event: EventName, in_full: bool }
    Described { events: Vec<Fate>, others: Vec<EventStatus>, more: bool, other_partition_keys: Vec<String> }
    Fate { partition: Partition, report: FateReport, obstacles: Vec<Option<Obstacle>> }
    WatchEvent { topic: String, event: EventName }
    Replay { topic: String, partition_id: i32, from: KeptFrom, until: Option<Timestamp>, count: u64,
        nanos_per_second: u64 }
    SyncPartition { partition_id: i32, from_seq: u64, bytes_max: usize }
    Header { name: String, value: String }
    JoinKafkaGroup { group: String, join: Join }
    SyncKafkaGroup { group: String, member: MemberRef, assignments: Vec<(String, Blob)> }
    KafkaHeartbeat { group: String, member: MemberRef }
    LeaveKafkaGroup { group: String, members: Vec<MemberRef> }
    CommitOffsets { group: String, member: MemberRef, offsets: Vec<(TopicPartition, CommittedOffset)> }
    DescribeKafkaGroup { group: String, with_bounds: bool }
    KafkaGroupState { group: KafkaGroup, bounds: BTreeMap<TopicPartition, (u64, u64)> }
    ListKafkaGroups {}
    DeleteKafkaGroup { group: String }
    LogSetting { key: String, value: String, is_default: bool, has_effect: bool }
    LogSettings { config: TopicConfig, stored: BTreeMap<String, String> }
    AdvertiseKafka { host: String, port: u16 }
    DescribeLogs { topics: Option<Vec<String>>, creates: bool }
    LogDirectory { nodes: Vec<(NodeId, String, u16)>, coordinator: NodeId, topics: Vec<(String,
        Result<LogRoutes, LogError>)> }
    LogRoutes { topic: Arc<KnownTopic>, partitions: Vec<Vec<NodeId>> }
    CreateLog { topic: String, partitions: Option<u32>, settings: Vec<(String, Option<String>)>,
        validates_only: bool }
    CreatedLog { partitions: u32, settings: Vec<LogSetting> }
    ConfigureLog { topic: String, settings: Vec<(String, Option<String>)>, replaces: bool,
        validates_only: bool }
    GrowLog { topic: String, partitions: u32, validates_only: bool }
    TruncateLog { partition: TopicPartition, below: Option<u64> }
    Produce { partition: TopicPartition, transactional_id: Option<String>, batches: Vec<ProducedBatch> }
    Fetch { partitions: Vec<FetchFrom>, bytes_min: u32, wait: Duration, bytes_max: u32 }
    FetchFrom { partition: TopicPartition, offset: i64, bytes_max: u32 }
    Fetched { start: u64, end: u64, batches: Blob }
    ListOffset { partition: TopicPartition, sought: SoughtOffset }
    CallId { 0: u64 }
    DescribePlacement {}
    ChangePlacement { change: Change }
    SetSchedule { topic: String, name: String, cron: String, zone: String, every_ms: u64, event: NewEvent,
        options: ScheduleOptions }
    ScheduleOptions { start_ms: Option<i64>, end_ms: Option<i64>, count: Option<u32>, jitter_ms: u64,
        catch_up: CatchUp, grace_ms: Option<u64> }
    Schedule { topic: String, name: String, rule: Rule, options: ScheduleOptions, is_paused: bool,
        next_ms: Vec<i64> }
    PauseSchedule { topic: String, name: String, pauses: bool }
    DeleteSchedule { topic: String, name: String }
    TriggerSchedule { topic: String, name: String }
    Backfill { topic: String, name: String, from_ms: i64, to_ms: i64 }
    Backfilled { published: u32, duplicates: u32 }
    InspectEvent { topic: String, event: EventName }
    Inspected { fates: Vec<Fate>, event: Option<StoredEvent> }
    ListDue { limit: u32, page: String }
    Tail { topic: String, since: Timestamp, next_seqs: Vec<(i32, u64)> }
    Partition { topic: Arc<KnownTopic>, id: i32, shown_id: i32, group: GroupId, is_first_in_group: bool }
    CreateTopic { topic: String, partitions: u32, config: TopicConfig, dedicated: Option<Dedicated> }
    Dedicated { protocol: Option<Protocol> }
    SplitTopic { topic: String, partition_ids: Vec<i32>, moves_keys: bool, from: Option<u32> }
    TopicSplit { topic: Arc<KnownTopic>, splits: Vec<(i32, i32)> }
    ListTopics {}
    DescribeTopics { topic: Option<String> }
    TopicState { topic: Arc<KnownTopic>, partitions: Vec<PartitionState> }
    PartitionState { partition: Partition, view: Option<PartitionView> }
    AlterTopic { topic: String, payload_bytes_max: Option<u32>, dedup_window: Option<Nanos>,
        dedup_ids_max: Option<u64>, strict: Option<bool>, pending_max: Option<u64>, kept_max: Option<u64>,
        dead_max: Option<u32>, retain_age: Option<Option<Nanos>>, retain_bytes: Option<Option<u64>>,
        expires_unsettled: Option<bool> }
    PauseTopic { topic: String, pauses: bool }
    DeleteTopic { topic: String }
    DeletedCounts { scheduled: u64, ready: u64, dead: u64 }
    SelectPartition { partition_id: i32 }
    Selected { id: i32, partitions: Vec<Partition>, group: GroupId }
    SelectedState { selected: Selected, scheduled: u64, ready: u64, next_offset: u64,
        remote: Option<GroupReport> }
    RunRetention { partition_id: i32, age: Option<Nanos>, bytes: Option<u64>, below: Option<u64> }
    Retained { events: u64, bytes: u64 }
    Transact { acks: Vec<Acknowledgement>, events: Vec<(String, NewEvent)> }
    Acknowledgement { membership: Membership, grant: GrantId, attempt: u32 }
    Staged { acks: Vec<Settled>, events: Vec<Receipt> }
    BeginTransaction { id: String, timeout: Nanos }
    Stage { id: String, work: Transact }
    EndTransaction { id: String, end: TransactionEnd }
    ListPrepared {}
    Handshake {}
    InitProducer { transactional_id: Option<String>, timeout: Nanos, current: Option<ProducerEpoch> }
    AddToTransaction { transactional_id: String, producer: ProducerEpoch, partitions: Vec<TopicPartition> }
    StageOffsets { transactional_id: String, producer: ProducerEpoch, link: Link, commit: CommitOffsets }
    EndKafkaTransaction { transactional_id: String, producer: ProducerEpoch, link: Link, commits: bool }
    ScheduleWebhook { url: String, body: Blob, headers: Vec<Header>, id: String, timing: WebhookTiming,
        expires: Option<Expires>, if_known: IfKnown, is_allowed: bool }
    ScheduledWebhook { topic: String, id: String, outcome: WebhookOutcome }
    WebhookUrl { origin: String, topic: String, text: String }
}

enums! {
    Credential { None {} Token { 0: Hash } Jwt { 0: Arc<Claims> } Certificate { 0: Arc<String> } Rejected {
        0: Arc<String> } Unverified {} }
    BackupRecord { Topic { topic: String, partitions: u32, key_hash: KeyHash } Limits { 0: AlterTopic }
        PausedTopic { 0: PauseTopic } Group { 0: CreateGroup } PausedGroup { 0: PauseGroup } Endpoint {
        0: SetEndpoint } Schedule { 0: SetSchedule } PausedSchedule { 0: PauseSchedule } Event {
        0: BackedUpEvent } Ids { topic: String, partition_id: i32, ids: Vec<(PastName, EventStatus)> } Split {
        topic: String, parent: u32, moves_keys: bool } Kafka { 0: KafkaRecord } }
    KafkaRecord { Settings { topic: String, settings: Vec<(String, String)> } Bounds {
        partition: TopicPartition, start: u64, end: u64 } Offsets { group: String,
        offsets: Vec<(TopicPartition, CommittedOffset)> } }
    NodeChange { Join { node: NodeId, address: String, votes: bool } Replace { node: NodeId, by: NodeId,
        address: String } Leave { node: NodeId } }
    Resolution { Redrive {} Discard {} }
    Refused { Unavailable { 0: String } Overloaded { 0: String } Invalid { 0: String } NotFound { 0: String }
        NotAMember {} Replaced {} Unauthenticated { 0: String } Denied { 0: String } OverQuota { why: String,
        retry_after: Duration } }
    WhenFull { Wait {} Refuse {} }
    Obstacle { TopicPaused {} GroupPaused {} NoConsumer {} }
    SettingType { Integer {} Decimal {} List {} Text {} }
    LogError { BadName {} Exists {} BadPartitions { 0: String } BadSetting { 0: String } OutOfRange {
        start: u64, end: u64 } Batch { 0: BatchError } Append { 0: AppendError } Coordinator {
        0: CoordinatorError } Refused { 0: Refused } }
    SoughtOffset { Start {} End {} Since { 0: i64 } Newest {} }
    Item { Opened {} Deliveries { 0: Vec<Delivered> } Fate { 0: Option<Box<Fate>> } Replayed { 0: Vec<(u64,
        StoredEvent)> } Synced { events: Vec<StoredEvent>, next_seq: u64 } Redriven { 0: RedriveProgress }
        MembershipStep { 0: MembershipStep } Record { 0: Box<BackupRecord> } }
    CatchUp { All {} Latest {} Skip {} }
    DescribePartitions { Id { 0: i32 } Topic { 0: String } All {} }
    TransactionEnd { Prepare {} Commit {} Abort {} }
    IfKnown { Duplicate {} Replace { rearms: bool } }
    WebhookTiming { Once { 0: Due } Recurring { cron: String, zone: String, every_ms: u64,
        options: ScheduleOptions } }
    WebhookOutcome { Once { 0: Replaced } Recurring { 0: Schedule } }
}

calls! {
    CreateTopic -> Arc<KnownTopic>,
    ListTopics -> Vec<Arc<KnownTopic>>,
    DescribeTopics -> Vec<TopicState>,
    AlterTopic -> Arc<KnownTopic>,
    PauseTopic -> Arc<KnownTopic>,
    DeleteTopic -> DeletedCounts,
    SplitTopic -> TopicSplit,
    SelectPartition -> Selected,
    DescribePartitions -> Vec<SelectedState>,
    RunRetention -> Retained,
    Publish -> Receipt,
    PublishBatch -> Vec<Result<Receipt, String>>,
    ReplaceEvent -> Replaced,
    CancelEvents -> u64,
    RescheduleEvents -> Rescheduled,
    GetScheduled -> StoredEvent,
    ListScheduled -> Page<StoredEvent>,
    ListEvents -> Page<ListedEvent>,
    DescribeEvents -> Described,
    WatchEvent -> (),
    Replay -> (),
    SyncPartition -> (),
    InspectEvent -> Inspected,
    ListDue -> Page<StoredEvent>,
    Tail -> (),
    CreateGroup -> (),
    AlterGroup -> (),
    PauseGroup -> (),
    SeekGroup -> Vec<Sought>,
    DeleteGroup -> DeletedGroup,
    Subscribe -> (),
    SubscribeTopics -> (),
    SetCredits -> (),
    Claim -> Vec<Delivered>,
    ClaimTopics -> Vec<Delivered>,
    Settle -> Settlements,
    ListDead -> Page<Letter>,
    GetDead -> Letter,
    ResolveDead -> u32,
    RedriveMatching -> (),
    SetSchedule -> Schedule,
    ListSchedules -> Vec<Schedule>,
    PauseSchedule -> Schedule,
    DeleteSchedule -> (),
    TriggerSchedule -> Receipt,
    Backfill -> Backfilled,
    SetEndpoint -> Endpoint,
    RemoveEndpoint -> (),
    ListEndpoints -> Vec<EndpointState>,
    ScheduleWebhook -> ScheduledWebhook,
    GetClock -> ClusterTime,
    AdvanceClock -> ClusterTime,
    ClusterStatus -> ClusterState,
    TransferLeader -> (),
    ChangeNodes -> (),
    DescribePlacement -> PlacementReport,
    ChangePlacement -> PlacementReport,
    Backup -> (),
    Restore -> RestoreProgress,
    Authorize -> (),
    WatchCredential -> (),
    Administer -> (),
    GetJwtIssuer -> Option<JwtIssuer>,
    SetJwtIssuer -> (),
    EnableAccess -> Token,
    DisableAccess -> (),
    DescribeAccess -> AccessDescription,
    SetIdentity -> (),
    ListIdentities -> Page<(String, Identity)>,
    DeleteIdentity -> (),
    CreateToken -> Token,
    ListTokens -> Vec<Token>,
    RevokeToken -> Token,
    SetScramKeys -> Token,
    GetScramKeys -> Vec<Token>,
    AdvertiseKafka -> (),
    DescribeLogs -> LogDirectory,
    CreateLog -> Result<CreatedLog, LogError>,
    ConfigureLog -> Result<(), LogError>,
    GrowLog -> Result<(), LogError>,
    TruncateLog -> Result<u64, LogError>,
    Produce -> Vec<Result<Option<u64>, LogError>>,
    Fetch -> Vec<Result<Fetched, LogError>>,
    ListOffset -> Option<(u64, i64)>,
    JoinKafkaGroup -> Verdict<Generation>,
    SyncKafkaGroup -> Verdict<Assigned>,
    KafkaHeartbeat -> Verdict<()>,
    LeaveKafkaGroup -> Verdict<Vec<Verdict<()>>>,
    CommitOffsets -> Verdict<Vec<Verdict<()>>>,
    DescribeKafkaGroup -> Option<KafkaGroupState>,
    ListKafkaGroups -> Vec<KafkaGroup>,
    DeleteKafkaGroup -> Verdict<()>,
    Transact -> Staged,
    BeginTransaction -> (),
    Stage -> Staged,
    EndTransaction -> (),
    Handshake -> Link,
    InitProducer -> Verdict<ProducerEpoch>,
    AddToTransaction -> Verdict<u64>,
    StageOffsets -> Verdict<()>,
    EndKafkaTransaction -> Verdict<()>,
    ListPrepared -> Vec<PreparedTransaction>,
}
