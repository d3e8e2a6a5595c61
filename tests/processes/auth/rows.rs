//! One row for each RPC: the right that it needs, and a request that passes the front end's validation.
//!
//! The requests concern topics that start with `t`, and the consumer group `g`. They run in order.

use chronon::client::proto::ext::backup_record::What;
use chronon::client::proto::ext::seek_group_request::To;
use chronon::client::proto::{cronos_db as pb, ext};
use prost::Message as _;

use Need::{
    Admin, Consume, ConsumePattern, Identity, Manage, ManageGroup, Nothing, Overview, Publish, Read,
    ReadGroup, Sight, Webhook, Worker,
};

/// The least that the caller of an RPC must have.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Need {
    Nothing,
    Identity,
    /// Any right on the topic.
    Sight,
    Publish,
    Consume,
    Read,
    ReadGroup,
    Manage,
    ManageGroup,
    /// The right to consume from every topic that a pattern can match.
    ConsumePattern,
    /// The right to publish to the topic of an origin.
    Webhook,
    /// The right to publish or to consume somewhere.
    Worker,
    /// The right to manage the group `g` of some topic.
    ManageKafkaGroup,
    /// The right to read all topics.
    Overview,
    Admin,
}

/// A method's name, its need, and an encoded request.
pub(super) type Row = (&'static str, Need, Vec<u8>);

/// Encodes a message whose other fields have their defaults.
macro_rules! message {
    ($package:ident::$kind:ident { $($field:ident: $value:expr),* }) => {{
        let mut message = $package::$kind::default();
        $(message.$field = $value.into();)*
        message.encode_to_vec()
    }};
}

/// Returns the rows of each service. `delivery` is a delivery id of group `g`, and `peer` the node's
/// own peer address.
#[rustfmt::skip]
pub(super) fn services(delivery: &str, peer: &str) -> Vec<(&'static str, Vec<Row>)> {
    let event = |id: &str| pb::Event { topic: "t".into(), message_id: id.into(), payload: "x".into(), schedule_ts: 1, ..Default::default() };
    let letter = || ext::LetterName { partition_id: 1000, ..Default::default() };
    let endpoint = ext::Endpoint { topic: "t".into(), name: "copy".into(), target: "topic:t3".into(), ..Default::default() };
    let forwarding = ext::SetEndpointRequest { endpoint: Some(endpoint.clone()), ..Default::default() };
    let hourly = ext::SetRecurringRequest { event: Some(event("")), name: "hourly".into(), cron: "0 * * * *".into(), ..Default::default() };
    let claim = ext::ClaimRequest { consumer_group: "g".into(), worker: "w".into(), ..Default::default() };
    // Nothing is posted while the test runs.
    let tomorrow = ext::schedule_webhook_request::Timing::DelayMs(86_400_000);
    // The group has other options, so the stream ends instead of waiting for an event.
    let member = pb::SubscribeRequest { consumer_group: "g".into(), max_deliver: 77, ..Default::default() };
    let identity = ext::Identity { name: "new".into(), ..Default::default() };
    let secret = format!("chronon_{}", "0".repeat(64));
    vec![
        ("cronos_db.EventService", vec![
            ("Publish", Publish, message!(pb::PublishRequest { event: event("one") })),
            ("PublishBatch", Publish, message!(pb::PublishBatchRequest { events: [event("two")] })),
            ("Subscribe", Consume, message!(pb::SubscribeRequest { topic: "t", consumer_group: "g" })),
            ("Ack", Consume, message!(pb::AckRequest { delivery_id: delivery, success: true })),
            ("Replay", Read, message!(pb::ReplayRequest { topic: "t", partition_id: -1 })),
        ]),
        ("cronos_db.ConsumerGroupService", vec![
            ("CreateConsumerGroup", Consume, message!(pb::CreateConsumerGroupRequest { topic: "t", group_id: "g" })),
            ("GetConsumerGroup", Sight, message!(pb::GetConsumerGroupRequest { topic: "t", group_id: "g" })),
            ("ListConsumerGroups", Sight, message!(pb::ListConsumerGroupsRequest { topic: "t" })),
            ("RebalanceConsumerGroup", Sight, message!(pb::RebalanceConsumerGroupRequest { topic: "t", group_id: "g" })),
        ]),
        ("cronos_db.PartitionService", vec![
            ("GetPartition", Sight, message!(pb::GetPartitionRequest { partition_id: 1000 })),
            ("ListPartitions", Sight, message!(pb::ListPartitionsRequest { topic: "t" })),
            ("GetWALStatus", Overview, message!(pb::GetWalStatusRequest { partition_id: 1000 })),
            ("GetSchedulerStatus", Sight, message!(pb::GetSchedulerStatusRequest { partition_id: 1000 })),
            ("Compact", Sight, message!(pb::CompactRequest { partition_id: 1000 })),
            ("RunRetention", Manage, message!(pb::RetentionRequest { partition_id: 1000, max_age_hours: 1 })),
            ("SplitPartition", Manage, message!(pb::SplitPartitionRequest { source_partition_id: 1000 })),
        ]),
        ("cronos_db.ReplicationService", vec![
            ("Append", Identity, Vec::new()),
            ("Sync", Read, message!(pb::ReplicationSyncRequest { partition_id: 1000 })),
        ]),
        ("cronos_db.RaftService", vec![
            ("Join", Admin, message!(pb::RaftJoinRequest { node_id: "1", address: peer })),
            ("Leave", Admin, message!(pb::RaftLeaveRequest { node_id: "9" })),
            ("Status", Overview, Vec::new()),
        ]),
        ("cronos_db.TransactionService", vec![
            ("BeginTransaction", Worker, message!(pb::BeginTransactionRequest { transaction_id: "x" })),
            ("PrepareTransaction", Worker, message!(pb::PrepareTransactionRequest { transaction_id: "x" })),
            ("CommitTransaction", Worker, message!(pb::CommitTransactionRequest { transaction_id: "x" })),
            ("AbortTransaction", Worker, message!(pb::AbortTransactionRequest { transaction_id: "x" })),
        ]),
        ("cronos_db.ext.v1.TransactService", vec![
            ("Transact", Publish, message!(ext::TransactRequest { events: [event("atomic")] })),
            ("ListPrepared", Identity, Vec::new()),
        ]),
        ("cronos_db.ext.v1.KafkaGroupService", vec![
            ("List", Identity, Vec::new()),
            ("Describe", Identity, message!(ext::KafkaGroupRequest { group: "g" })),
            ("Delete", Need::ManageKafkaGroup, message!(ext::KafkaGroupRequest { group: "g" })),
        ]),
        ("cronos_db.ext.v1.EventStream", vec![
            ("PublishStream", Publish, message!(ext::StreamedEvent { event: event("three") })),
        ]),
        ("cronos_db.ext.v1.TopicService", vec![
            ("CreateTopic", Manage, message!(ext::CreateTopicRequest { topic: "t2" })),
            ("ListTopics", Identity, Vec::new()),
            ("DescribeTopic", Sight, message!(ext::DescribeTopicRequest { topic: "t" })),
            ("AlterTopic", Manage, message!(ext::AlterTopicRequest { topic: "t" })),
            ("PauseTopic", Manage, message!(ext::PauseTopicRequest { topic: "t" })),
            ("ResumeTopic", Manage, message!(ext::PauseTopicRequest { topic: "t" })),
            ("DeleteTopic", Manage, message!(ext::DeleteTopicRequest { topic: "t2", confirm: "t2" })),
        ]),
        ("cronos_db.ext.v1.EffectService", vec![
            ("SetEndpoint", Manage, message!(ext::SetEndpointRequest { endpoint: endpoint })),
            ("RemoveEndpoint", Manage, message!(ext::RemoveEndpointRequest { topic: "t", name: "copy" })),
            ("ListEndpoints", Sight, message!(ext::ListEndpointsRequest { topic: "t" })),
            ("Claim", Consume, message!(ext::ClaimRequest { topic: "t", consumer_group: "g" })),
            ("Renew", Consume, message!(ext::RenewRequest { delivery_id: delivery })),
            ("Complete", Consume, message!(ext::CompleteRequest { delivery_id: delivery })),
            ("Fail", Consume, message!(ext::FailRequest { delivery_id: delivery })),
            ("List", ReadGroup, message!(ext::ListEffectsRequest { topic: "t", consumer_group: "g" })),
            ("Retry", ManageGroup, message!(ext::ReviveRequest { topic: "t", consumer_group: "g", all: true })),
            ("Abandon", ManageGroup, message!(ext::ReviveRequest { topic: "t", consumer_group: "g", letters: [letter()] })),
        ]),
        ("cronos_db.ext.v1.LifecycleService", vec![
            ("GetEvent", Read, message!(ext::GetEventRequest { topic: "t", message_id: "later" })),
            ("WatchEvent", Read, message!(ext::GetEventRequest { topic: "t", message_id: "later" })),
            ("ListByState", Read, message!(ext::ListByStateRequest { topic: "t", state: "SCHEDULED" })),
        ]),
        ("cronos_db.ext.v1.EventIdService", vec![
            ("Describe", Read, message!(ext::GetEventRequest { topic: "t", message_id: "later" })),
            ("Replace", Publish, message!(ext::ReplaceRequest { event: event("four") })),
        ]),
        ("cronos_db.ext.v1.ScheduleService", vec![
            ("ListScheduled", Read, message!(ext::ListScheduledRequest { topic: "t" })),
            ("Get", Read, message!(ext::GetEventRequest { topic: "t", message_id: "later" })),
            ("Reschedule", Publish, message!(ext::RescheduleRequest { topic: "t", message_id: "later", delay_ms: 600_000 })),
            ("RunNow", Publish, message!(ext::GetEventRequest { topic: "t", message_id: "later" })),
            ("Cancel", Publish, message!(ext::CancelRequest { topic: "t", message_id: "later" })),
            ("SetRecurring", Manage, message!(ext::SetRecurringRequest { event: event(""), name: "hourly", cron: "0 * * * *" })),
            ("ListRecurring", Read, message!(ext::ListRecurringRequest { topic: "t" })),
            ("PauseRecurring", Manage, message!(ext::RecurringRequest { topic: "t", name: "hourly" })),
            ("ResumeRecurring", Manage, message!(ext::RecurringRequest { topic: "t", name: "hourly" })),
            ("TriggerRecurring", Manage, message!(ext::RecurringRequest { topic: "t", name: "hourly" })),
            ("BackfillRecurring", Manage, message!(ext::BackfillRequest { topic: "t", name: "hourly", from_ts: 1, to_ts: 2 })),
            ("DeleteRecurring", Manage, message!(ext::RecurringRequest { topic: "t", name: "hourly" })),
        ]),
        ("cronos_db.ext.v1.RecurringService", vec![
            ("Set", Manage, message!(ext::ScheduleDefinition { schedule: hourly })),
            ("List", Read, message!(ext::ListRecurringRequest { topic: "t" })),
        ]),
        ("cronos_db.ext.v1.JobService", vec![
            ("Cancel", Publish, message!(ext::CancelRequest { topic: "t", message_id: "unknown" })),
            ("CancelMatching", Manage, message!(ext::CancelMatchingRequest { topic: "t", all: true, dry_run: true })),
            ("Search", Read, message!(ext::SearchRequest { listing: ext::ListByStateRequest { topic: "t".into(), state: "READY".into(), ..Default::default() } })),
            ("DescribeGroup", Consume, message!(ext::GroupRequest { topic: "t", consumer_group: "g" })),
            ("SetLimits", ManageGroup, message!(ext::SetLimitsRequest { topic: "t", consumer_group: "g", limits: ext::GroupLimits::default() })),
            ("AwaitOutcome", Read, message!(ext::AwaitOutcomeRequest { event: ext::GetEventRequest { topic: "t".into(), message_id: "first".into(), ..Default::default() } })),
            ("ListRuns", Read, message!(ext::RecurringRequest { topic: "t", name: "hourly" })),
        ]),
        ("cronos_db.ext.v1.WebhookService", vec![
            ("Schedule", Webhook, message!(ext::ScheduleWebhookRequest { url: "http://127.0.0.1:1/", timing: tomorrow })),
            ("SetEndpoint", Manage, message!(ext::EndpointDefinition { endpoint: forwarding })),
            ("ListEndpoints", Sight, message!(ext::ListEndpointsRequest { topic: "t" })),
        ]),
        ("cronos_db.ext.v1.BatchService", vec![
            ("Subscribe", Consume, message!(ext::SubscribeTopicsRequest { topics: [String::from("t")], subscription: member.clone() })),
            ("AckRanges", Consume, message!(ext::AckRangesRequest { ranges: [ext::AckRange { first_delivery_id: delivery.to_string(), count: 1 }] })),
        ]),
        ("cronos_db.ext.v1.MultiTopicService", vec![
            ("Subscribe", Consume, message!(ext::SubscribeTopicsRequest { topics: [String::from("t")], subscription: member })),
            ("Claim", ConsumePattern, message!(ext::ClaimTopicsRequest { topics: ["t".to_owned(), "t*".to_owned()], claim: claim })),
        ]),
        ("cronos_db.ext.v1.LayoutService", vec![
            ("Describe", Sight, message!(ext::DescribeTopicRequest { topic: "t" })),
            ("Split", Manage, message!(ext::SplitTopicRequest { topic: "t", from_partitions: 999 })),
            ("CreateDedicated", Admin, message!(ext::CreateDedicatedRequest { topic: ext::CreateTopicRequest { topic: "t".to_owned(), ..Default::default() } })),
        ]),
        ("cronos_db.ext.v1.ClockService", vec![
            ("Get", Identity, Vec::new()),
            ("Advance", Admin, Vec::new()),
        ]),
        ("cronos_db.ext.v1.DeadLetterService", vec![
            ("List", ReadGroup, message!(ext::ListDeadRequest { topic: "t", consumer_group: "g" })),
            ("Get", ReadGroup, message!(ext::GetDeadRequest { topic: "t", consumer_group: "g", letter: letter() })),
            ("Redrive", ManageGroup, message!(ext::ReviveRequest { topic: "t", consumer_group: "g", all: true })),
            ("RedriveMatching", ManageGroup, message!(ext::RedriveRequest { topic: "t", consumer_group: "g", all: true })),
            ("Discard", ManageGroup, message!(ext::ReviveRequest { topic: "t", consumer_group: "g", letters: [letter()] })),
        ]),
        ("cronos_db.ext.v1.GroupService", vec![
            ("CreateGroup", Consume, message!(pb::CreateConsumerGroupRequest { topic: "t", group_id: "g" })),
            ("DescribeGroup", Sight, message!(ext::DescribeGroupRequest { topic: "t", consumer_group: "g" })),
            ("ListGroups", Sight, message!(ext::ListGroupsRequest { topic: "t" })),
            ("PauseGroup", ManageGroup, message!(ext::GroupRequest { topic: "t", consumer_group: "g" })),
            ("ResumeGroup", ManageGroup, message!(ext::GroupRequest { topic: "t", consumer_group: "g" })),
            ("SeekGroup", ManageGroup, message!(ext::SeekGroupRequest { topic: "t", consumer_group: "g", to: To::End(true) })),
            ("AlterGroup", ManageGroup, message!(ext::AlterGroupRequest { topic: "t", consumer_group: "g" })),
            ("DeleteGroup", ManageGroup, message!(ext::DeleteGroupRequest { topic: "t", consumer_group: "g" })),
        ]),
        ("cronos_db.ext.v1.ClusterService", vec![
            ("Status", Overview, Vec::new()),
            ("TransferLeader", Admin, message!(ext::TransferLeaderRequest { node: 9_u64 })),
            ("AddNode", Admin, message!(ext::AddNodeRequest { node: 1_u64, address: peer })),
            ("RemoveNode", Admin, message!(ext::RemoveNodeRequest { node: 9_u64 })),
            ("Backup", Admin, Vec::new()),
            ("Restore", Admin, message!(ext::BackupRecord { what: What::End(ext::BackupEnd { records: 0, ..Default::default() }) })),
        ]),
        ("cronos_db.ext.v1.ConsensusService", vec![
            ("Describe", Overview, Vec::new()),
        ]),
        ("grpc.health.v1.Health", vec![
            ("Check", Nothing, Vec::new()),
            ("Watch", Nothing, Vec::new()),
        ]),
        ("grpc.reflection.v1.ServerReflection", vec![
            ("ServerReflectionInfo", Identity, Vec::new()),
        ]),
        ("grpc.reflection.v1alpha.ServerReflection", vec![
            ("ServerReflectionInfo", Identity, Vec::new()),
        ]),
        ("cronos_db.ext.v1.AccessService", vec![
            ("Enable", Admin, message!(ext::EnableAccessRequest { secret: &secret })),
            ("Describe", Identity, Vec::new()),
            ("SetIdentity", Admin, message!(ext::Identity { name: "new" })),
            ("ListIdentities", Admin, Vec::new()),
            ("CreateToken", Admin, message!(ext::CreateTokenRequest { secret: &secret, identity: identity })),
            ("ListTokens", Admin, Vec::new()),
            ("RevokeToken", Admin, message!(ext::RevokeTokenRequest { id: "0123456789abcdef" })),
            ("DeleteIdentity", Admin, message!(ext::DeleteIdentityRequest { name: "new" })),
            ("SetJwtIssuer", Admin, Vec::new()),
            ("Disable", Admin, Vec::new()),
        ]),
    ]
}
