//! The table of all calls, each with its weight and the function that draws it.

use chronon_broker::api::Request;

use super::scene::Scene;
use super::{access, cluster, consumers, events, jobs, kafka, schedules, topics, webhooks};

/// One kind of call.
pub(crate) struct Kind {
    pub name: &'static str,
    /// The module that draws it. Shrinking removes a whole family before it removes single calls.
    pub family: &'static str,
    pub(super) weight: u64,
    /// Returns `None` while the call lacks an argument that only an earlier one can supply.
    pub(super) draw: fn(&mut Scene<'_>) -> Option<Request>,
}

macro_rules! kinds {
    ($($call:ident: $weight:literal, $family:ident::$draw:ident;)*) => {
        pub(crate) const KINDS: &[Kind] = &[$(Kind {
            name: stringify!($call),
            family: stringify!($family),
            weight: $weight,
            draw: |scene| $family::$draw(scene).map(Request::$call),
        },)*];

        /// Returns the kind of a call. The match is exhaustive, so a new call does not compile without a row.
        pub(super) fn kind_of(request: &Request) -> &'static Kind {
            named(match request {
                $(Request::$call(_) => stringify!($call),)*
            })
        }
    };
}

kinds! {
    CreateTopic: 6, topics::create;
    ListTopics: 2, topics::list;
    DescribeTopics: 4, topics::describe;
    AlterTopic: 6, topics::alter;
    PauseTopic: 4, topics::pause;
    DeleteTopic: 2, topics::delete;
    SplitTopic: 4, topics::split;
    SelectPartition: 2, topics::select_partition;
    DescribePartitions: 2, topics::describe_partitions;
    RunRetention: 2, topics::run_retention;
    SetEndpoint: 6, topics::set_endpoint;
    RemoveEndpoint: 2, topics::remove_endpoint;
    ListEndpoints: 2, topics::list_endpoints;

    Publish: 30, events::publish;
    PublishBatch: 12, events::publish_batch;
    ReplaceEvent: 8, events::replace;
    CancelEvents: 5, events::cancel;
    RescheduleEvents: 5, events::reschedule;
    GetScheduled: 3, events::get_scheduled;
    ListScheduled: 3, events::list_scheduled;
    ListEvents: 5, events::list;
    DescribeEvents: 4, events::describe;
    WatchEvent: 2, events::watch;
    Replay: 3, events::replay;
    SyncPartition: 2, events::sync_partition;
    InspectEvent: 3, events::inspect;
    FindEvents: 2, events::find;
    ListDue: 2, events::list_due;
    Tail: 2, events::tail;

    CreateGroup: 6, consumers::create;
    AlterGroup: 4, consumers::alter;
    PauseGroup: 3, consumers::pause;
    SeekGroup: 3, consumers::seek;
    DeleteGroup: 2, consumers::delete;
    Subscribe: 6, consumers::subscribe;
    SubscribeTopics: 3, consumers::subscribe_topics;
    SetCredits: 3, consumers::set_credits;
    StopSubscription: 3, consumers::stop_subscription;
    Claim: 12, consumers::claim;
    ClaimTopics: 4, consumers::claim_topics;
    Settle: 10, consumers::settle;
    ListDead: 3, consumers::list_dead;
    GetDead: 3, consumers::get_dead;
    ResolveDead: 3, consumers::resolve_dead;
    RedriveMatching: 3, consumers::redrive_matching;
    Transact: 8, consumers::transact;
    BeginTransaction: 4, consumers::begin;
    Stage: 2, consumers::stage;
    EndTransaction: 2, consumers::end;
    ListPrepared: 2, consumers::list_prepared;

    SetSchedule: 4, schedules::set;
    UpdateSchedule: 4, schedules::update;
    GetSchedule: 2, schedules::get;
    ListSchedules: 2, schedules::list;
    PauseSchedule: 3, schedules::pause;
    DeleteSchedule: 3, schedules::delete;
    TriggerSchedule: 2, schedules::trigger;
    Backfill: 2, schedules::backfill;
    ScheduleWebhook: 4, schedules::webhook;

    GetClock: 1, cluster::get_clock;
    AdvanceClock: 1, cluster::advance_clock;
    ClusterStatus: 1, cluster::status;
    TransferLeader: 1, cluster::transfer_leader;
    ChangeNodes: 1, cluster::change_nodes;
    DescribePlacement: 1, cluster::describe_placement;
    ChangePlacement: 1, cluster::change_placement;
    Backup: 5, cluster::backup;
    Restore: 1, cluster::restore;

    Authorize: 1, access::authorize;
    WatchCredential: 2, access::watch_credential;
    Administer: 1, access::administer;
    GetJwtIssuer: 1, access::get_jwt_issuer;
    SetJwtIssuer: 2, access::set_jwt_issuer;
    EnableAccess: 4, access::enable;
    DisableAccess: 1, access::disable;
    DescribeAccess: 2, access::describe;
    SetIdentity: 4, access::set_identity;
    ListIdentities: 1, access::list_identities;
    DeleteIdentity: 1, access::delete_identity;
    CreateToken: 4, access::create_token;
    ListTokens: 1, access::list_tokens;
    RevokeToken: 1, access::revoke_token;
    SetScramKeys: 1, access::set_scram_keys;
    GetScramKeys: 1, access::get_scram_keys;

    AdvertiseKafka: 1, kafka::advertise;
    DescribeLogs: 2, kafka::describe_logs;
    CreateLog: 2, kafka::create_log;
    ConfigureLog: 3, kafka::configure_log;
    GrowLog: 1, kafka::grow_log;
    TruncateLog: 2, kafka::truncate_log;
    Produce: 10, kafka::produce;
    Fetch: 6, kafka::fetch;
    ListOffset: 3, kafka::list_offset;
    JoinKafkaGroup: 2, kafka::join;
    SyncKafkaGroup: 1, kafka::sync;
    KafkaHeartbeat: 1, kafka::heartbeat;
    LeaveKafkaGroup: 1, kafka::leave;
    CommitOffsets: 2, kafka::commit_offsets;
    DescribeKafkaGroup: 2, kafka::describe_group;
    ListKafkaGroups: 1, kafka::list_groups;
    DeleteKafkaGroup: 1, kafka::delete_group;
    Handshake: 1, kafka::handshake;
    InitProducer: 2, kafka::init_producer;
    AddToTransaction: 4, kafka::add_to_transaction;
    StageOffsets: 1, kafka::stage_offsets;
    EndKafkaTransaction: 1, kafka::end_transaction;
    DeleteOffsets: 1, kafka::delete_offsets;
    GetKafkaSettings: 1, kafka::get_settings;
    ConfigureKafka: 1, kafka::configure;
    ListKafkaTransactions: 1, kafka::list_transactions;
    ClaimRecords: 3, consumers::claim_records;
    DescribeProducers: 1, kafka::describe_producers;

    CancelUnfinished: 7, jobs::cancel;
    CancelMatching: 3, jobs::cancel_matching;
    SearchEvents: 4, jobs::search;
    SetGroupLimits: 10, jobs::set_limits;
    DescribeGroupJobs: 2, jobs::describe_group;
    DeclareTasks: 1, jobs::declare_tasks;
    DescribeTasks: 1, jobs::describe_tasks;
    CompareEvent: 2, jobs::compare;
    AwaitOutcome: 4, jobs::await_outcome;
    ListRuns: 2, jobs::list_runs;

    SendWebhook: 4, webhooks::send;
    SetFilteredEndpoint: 2, webhooks::set_filtered_endpoint;
}

/// # Panics
/// If no call has this name.
pub(super) fn named(name: &str) -> &'static Kind {
    KINDS.iter().find(|kind| kind.name == name).expect("the table has every call")
}
