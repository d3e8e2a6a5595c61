//! Observations that a broker emits for logs and metrics. No decision depends on them.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec::wire::EncodeDerive as Encode;
use chronon_core::kernel::Schema;
use chronon_core::types::{GroupId, NodeId, Op, Timestamp};
use chronon_db::catalog::access::TokenId;
use chronon_db::events::{HistoryCommand, PartitionView, Published, Workload};
use chronon_db::model::PartitionName;
use chronon_db::placement::PlacementCommand;
use chronon_status::EndpointReport;

use crate::api::{Partition, Refused};
use crate::trace_context::Traced;

/// The name and the amount of each resource that a part of the broker holds.
pub(crate) type Holdings = Vec<(&'static str, usize)>;

/// An observation.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Report {
    /// A background action failed. The broker retries it, or a timeout has the same effect.
    Retrying { action: &'static str, error: Refused },
    /// The number of consumer-group members at this broker has changed by this much.
    Members(i64),
    /// Events were handed to a consumer or an endpoint, `late` after they were due and accepted.
    Delivered { attempt: u32, late: Duration, count: u32 },
    /// An event of a sampled trace was published.
    TracedPublish { traced: Box<Traced>, partition: Partition, published: Published },
    /// An event of a sampled trace was delivered.
    TracedDelivery { traced: Box<Traced>, partition: Partition, group: String, attempt: u32 },
    /// Claimed events that the worker did not get could not be released. They stay open until their
    /// leases end.
    ClaimLeftOpen { partition: i32, error: Refused },
    /// A consumer could not keep up with its leases, so it now gets at most `window` deliveries.
    SlowConsumer { topic: String, group: String, window: usize },
    /// A webhook request or a forward has ended: `done`, `refused` or `failed`.
    Posted { result: &'static str },
    /// The circuit breakers of the endpoints that this broker serves.
    Endpoints(Vec<EndpointReport>),
    /// The state of an endpoint has changed.
    Endpoint { topic: String, endpoint: String, change: EndpointChange },
    /// The partitions of the local replicas.
    Survey(Vec<GroupSurvey>),
    /// A partition had an older configuration than the catalog, and now has this revision.
    PartitionReconciled { topic: String, group: GroupId, revision: u64 },
    /// The primary of a group has removed a difference from the catalog that a rebuild had left.
    Repaired { group: GroupId, repair: Repair },
    /// A schema was activated.
    SchemaActivated { group: GroupId, op: Op, schema: Schema },
    /// The balancer has transferred the leadership of a group.
    LeaderMoved { group: GroupId, to: NodeId },
    /// The placement controller has changed the map.
    Placement(PlacementCommand),
    /// Compaction has moved `events` and dropped `ended` settled ones, so nothing refers to the log
    /// below `below`.
    Compacted { group: GroupId, below: Op, events: usize, ended: usize, reason: CompactionReason },
    /// Something about a recurring schedule needs an operator's attention.
    Schedule { topic: String, schedule: String, notice: ScheduleNotice },
    /// Access control has refused or ended a call: `unauthenticated`, `denied`, `quota` or `stale`.
    AccessRefused { reason: &'static str },
    /// An entry of the audit trail.
    Audit(Box<AuditRecord>),
    /// The lag of Kafka groups in the partitions of the local replicas.
    KafkaLag(Vec<KafkaLag>),
    /// Kafka records have found no scheduled event to cancel or move.
    ChangesMissed { topic: String, count: usize, first_id: String },
    /// This node cannot use object storage for this reason, or with `None`, can use it again.
    ObjectStorage(Option<String>),
    /// The settled events of a group have taken a step towards object storage, or out of it.
    History { group: GroupId, command: HistoryCommand },
    /// A failure topic is missing, or refuses notices.
    NoticesWait { topic: String, error: Refused },
}

/// The offsets that a Kafka group has yet to read in the partitions of one topic and consensus group.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaLag {
    pub group: GroupId,
    pub topic: String,
    pub kafka_group: String,
    pub lag: u64,
}

/// An administrative call or a refusal. Its texts come from users, and are not escaped.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AuditRecord {
    pub call: &'static str,
    /// The topic, consumer group, identity or token that the call concerns, or empty.
    pub subject: String,
    /// The caller, unless it is not authenticated.
    pub identity: Option<String>,
    /// The id of the token that the caller presented, even if that is not valid.
    pub token: Option<TokenId>,
    pub outcome: AuditOutcome,
    /// The number of records of this kind that the rate limit has dropped since the last one.
    pub dropped_before: u64,
}

/// The event that an [`AuditRecord`] reports.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum AuditOutcome {
    /// An administrative call has started.
    Accepted,
    /// Such a call has ended with this error.
    Failed(String),
    /// Access control has refused or ended a call for this reason.
    Refused(String),
}

/// A change of an endpoint's state.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum EndpointChange {
    /// The circuit breaker has opened for this time.
    BreakerOpened(Duration),
    BreakerClosed,
    /// The receiver sent `Retry-After` with this time.
    Resting(Duration),
    /// The receiver answered 410 Gone, so the endpoint's consumer group was paused.
    Paused {
        why: String,
    },
    /// The endpoint's member failed in one partition, and is restarted.
    Failed(Refused),
}

/// The partitions in the local replica of one consensus group.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupSurvey {
    pub group: GroupId,
    /// The time of the group's next timer.
    pub next_alarm: Option<Timestamp>,
    /// The partitions, by their names in the group.
    pub partitions: Arc<Vec<(PartitionName, PartitionView)>>,
    /// The message ids that each partition has forgotten within their window, if any.
    pub forgotten_ids: Arc<Vec<(PartitionName, u64)>>,
    /// Empty unless the node holds the group, and that has schema 4.
    pub workloads: Arc<Vec<Workload>>,
}

/// The removal of a difference between an events group and the catalog.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Repair {
    TransactionsAborted(usize),
    PartitionDeleted { topic: String, scheduled: u64, ready: u64, dead: u64 },
    SplitRepeated(String),
}

/// The cause of a compaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CompactionReason {
    /// The archive exceeds its configured length.
    Overlong,
    /// A few events pin many chunks.
    Sparse,
    /// The group refuses commands for lack of space.
    DiskFull,
    /// It has done so for several rounds.
    DiskStillFull,
}

/// A notice about a recurring schedule.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum ScheduleNotice {
    /// The partition refused `count` occurrences, which will not fire.
    OccurrencesRefused { count: usize, why: String },
    /// The catch-up policy has left out occurrences that the cluster missed.
    Missed(Skipped),
    /// The schedule was paused or deleted before it had caught up with these occurrences.
    Abandoned(Skipped),
    /// An edit under an older schema may have dropped these occurrences, and the topic has forgotten whether they fired.
    InDoubt(Skipped),
    /// The occurrences that such an edit may have dropped cannot be published yet.
    NotMadeUp(Refused),
    /// A restore could not tell or use the time of the next occurrence.
    RestoredFromNow,
    /// The schedule cannot be planned, so its occurrences are late.
    Stalled(Refused),
    /// A plan that no longer matched the rule was replaced.
    PlanReplaced,
    /// Such a plan could not be replaced.
    PlanNotReplaced(Refused),
    /// The partition of its key has refused the schedule, so it runs on in that of its name.
    NotMoved(Refused),
    /// This node cannot evaluate the rule.
    RuleUnreadable(String),
    /// A client declared the stored rule again, which would be refused for a new schedule.
    RuleKept(String),
}

/// Consecutive occurrences of a schedule that will not fire.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Skipped {
    pub count: u64,
    /// True if there were too many to count.
    pub has_more: bool,
    /// The first of their instants and the end of their period, as a backfill takes them.
    pub from: String,
    pub to: String,
}
