//! Calls about consumer groups, their deliveries and their dead letters.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{Blob, Nanos, Timestamp};
use chronon_db::events::{
    AttemptReport, DeadLetter, Delivery, Disposition, EventOrigin, GroupChange, GroupOptions, MemberId, Mode,
    PRIORITY_LOWEST, RESULT_BYTES_MAX, Settled, Settlement, Start, TRACE_BYTES_MAX,
};

use super::CallId;
use super::error::Refused;
use super::events::StoredEvent;
use super::packed::DeliveredEvent;
use super::placement::Coverage;
use super::topics::Partition;
use crate::units::usize_of;
use crate::validate::Field;

/// The options that a client gives for a consumer group. An option that is not given comes from the
/// existing group, or else from the defaults. One that is given must match an existing group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupRequest {
    pub mode: Option<Mode>,
    /// Applies only if the group is created.
    pub start: Option<Start>,
    pub attempts_max: Option<u32>,
    pub ack_timeout: Option<Nanos>,
    pub backoff: Option<Nanos>,
    pub backoff_max: Option<Nanos>,
    /// Empty means not given.
    pub filter: Vec<(String, String)>,
}

/// Creates a consumer group in every partition of its topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CreateGroup {
    pub topic: String,
    pub group: String,
    pub options: GroupRequest,
}

/// Changes the options of a consumer group.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AlterGroup {
    pub topic: String,
    pub group: String,
    pub change: GroupChange,
}

/// Pauses or resumes a consumer group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PauseGroup {
    pub topic: String,
    pub group: String,
    pub pauses: bool,
}

/// Moves a consumer group to another position, in one partition or in all.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SeekGroup {
    pub topic: String,
    pub group: String,
    pub to: Start,
    pub partition_id: Option<i32>,
    /// Only a partial seek moves anything while one of its partitions is down.
    pub coverage: Coverage,
}

/// The result of a seek in one partition.
#[derive(Clone, Copy, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Sought {
    pub partition_id: i32,
    /// The position at which the group resumes.
    pub seq: u64,
    /// The number of open deliveries that were revoked.
    pub closed: u64,
}

/// Deletes a consumer group.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeleteGroup {
    pub topic: String,
    pub group: String,
    /// True to delete it even if it has members.
    pub force: bool,
}

/// The numbers of open deliveries and dead letters that were deleted with a group.
#[derive(Clone, Copy, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeletedGroup {
    pub closed: u64,
    pub dead: u64,
}

/// Joins a consumer group, and streams its deliveries until the call is cancelled or fails.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Subscribe {
    pub topic: String,
    pub group: String,
    /// -1 means all partitions.
    pub partition_id: i32,
    pub options: GroupRequest,
    /// A later subscription with the same id takes over the open deliveries. Empty means none.
    pub subscription_id: String,
    /// The maximum number of open deliveries.
    pub credits: u32,
    /// The stream gets at most this many deliveries.
    pub deliveries_max: u64,
    /// The name under which its attempts are recorded. Empty records none.
    pub worker: String,
}

/// Like [`Subscribe`], for all partitions of several topics, with one window. A topic that is
/// created later and matches a pattern is joined too.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SubscribeTopics {
    /// Names, or prefixes that end in `*`.
    pub topics: Vec<String>,
    pub group: String,
    pub options: GroupRequest,
    pub subscription_id: String,
    pub credits: u32,
    pub deliveries_max: u64,
    pub worker: String,
}

/// Changes the credits of a subscription. Open deliveries stay.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetCredits {
    pub subscription: CallId,
    pub credits: u32,
}

/// Gives a subscription at this broker no further delivery. Its stream ends once the open ones are settled.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StopSubscription {
    /// One of its topics.
    pub topic: String,
    pub group: String,
    pub subscription_id: String,
}

/// Pulls deliveries for a worker, waiting up to `wait` for the first one.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Claim {
    pub topic: String,
    pub group: String,
    pub options: GroupRequest,
    pub worker: String,
    /// 0 means 1.
    pub count: u32,
    pub wait: Duration,
}

/// Like [`Claim`], from several topics. Patterns match the topics that exist when it starts.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ClaimTopics {
    /// Names, or prefixes that end in `*`.
    pub topics: Vec<String>,
    pub group: String,
    pub options: GroupRequest,
    pub worker: String,
    pub count: u32,
    pub wait: Duration,
}

/// Like [`ClaimTopics`], for a member of a Kafka share group. It creates no topic.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ClaimRecords {
    pub topics: Vec<String>,
    /// The partitions of those topics to claim from, ascending. Those that do not exist are passed over.
    pub partitions: Vec<SharePartition>,
    pub group: String,
    pub worker: String,
    pub count: u32,
    pub wait: Duration,
}

/// The number of a topic, and a position in it.
pub type SharePartition = (u32, u32);

/// The answer to a [`ClaimRecords`].
#[derive(Clone, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ClaimedRecords {
    pub claimed: Claimed,
    /// For each delivery, a batch with its record.
    pub batches: Vec<Blob>,
}

/// The answer to a claim.
#[derive(Clone, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Claimed {
    pub deliveries: Vec<Delivered>,
    /// True if there are no deliveries although the group may have some, so the worker is not idle.
    pub more: bool,
}

impl Claimed {
    /// Returns the deliveries, the most urgent first. The partitions choose them by priority, but hand them over by age.
    pub fn by_priority(mut self) -> Vec<Delivered> {
        let default = PRIORITY_LOWEST.div_ceil(2);
        self.deliveries
            .sort_by_key(|delivered| delivered.event.job().and_then(|job| job.priority).unwrap_or(default));
        self.deliveries
    }
}

/// A member of a consumer group in one partition.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Membership {
    /// The partition's own id.
    pub partition: i32,
    pub group: String,
    pub member: MemberId,
}

/// A delivery together with its event.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Delivered {
    pub partition: Partition,
    pub membership: Arc<Membership>,
    pub delivery: Delivery,
    /// The time allowed for settling the delivery.
    pub ack_timeout: Nanos,
    /// The time at which this cluster accepted the event.
    pub accepted: Timestamp,
    pub event: DeliveredEvent,
}

impl Delivered {
    /// Returns a number that is higher for each later attempt, also after a restore.
    pub fn fencing_token(&self) -> u64 {
        self.partition.fencing_token(self.delivery.grant.op)
    }

    /// Returns a text that names the event in all its attempts, also after a restore.
    pub fn delivery_key(&self) -> String {
        self.origin().to_string()
    }

    /// Returns the first acceptance of the event.
    #[inline]
    pub fn origin(&self) -> EventOrigin {
        self.partition.origin_by_fields(self.delivery.offset, self.accepted, self.event.optional_fields())
    }
}

/// Settles deliveries of one member, batched with its concurrent calls. Any node takes it.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Settle {
    pub membership: Membership,
    pub settlements: Vec<Settlement>,
    /// The results and stack traces of some settlements, by ascending index.
    pub reports: Vec<AttemptReport>,
}

/// The results of a [`Settle`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Settlements {
    /// One result per settlement, in order.
    pub results: Vec<Settled>,
    /// Every event below this position of the ready sequence is settled or dead.
    pub floor: u64,
    /// The consumer group's ack timeout, if it could be read after a renewal.
    pub ack_timeout: Option<Nanos>,
    /// The sequence numbers of the stale settlements whose events were cancelled.
    pub cancelled: Vec<u64>,
}

/// Identifies a dead letter within its consumer group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LetterId {
    pub partition_id: i32,
    pub seq: u64,
}

/// A dead letter with its event.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Letter {
    pub event: StoredEvent,
    pub seq: u64,
    pub letter: DeadLetter,
}

/// Lists the dead letters of a consumer group.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListDead {
    pub topic: String,
    pub group: String,
    /// 0 means the default.
    pub limit: u32,
    pub page: String,
    /// The order of a new listing. A page token continues in the order of its own listing.
    pub order: LetterOrder,
}

/// The order of a list of dead letters.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub enum LetterOrder {
    /// By partition, and then by sequence number.
    Position,
    /// By the time of death, the latest first.
    Newest,
}

/// Reads one dead letter.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetDead {
    pub topic: String,
    pub group: String,
    pub letter: LetterId,
}

/// Redrives or discards dead letters. The reply is their number.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ResolveDead {
    pub topic: String,
    pub group: String,
    /// Empty means all.
    pub letters: Vec<LetterId>,
    pub resolution: Resolution,
}

/// An operator's decision about dead letters.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Resolution {
    Redrive,
    Discard,
}

/// Redrives the dead letters that match every given criterion, and streams the progress.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RedriveMatching {
    pub topic: String,
    pub group: String,
    /// Empty means any.
    pub letters: Vec<LetterId>,
    pub why_contains: String,
    pub died_from_ms: Option<i64>,
    pub died_before_ms: Option<i64>,
    /// Pairs that the event's meta must have.
    pub filter: Vec<(String, String)>,
    /// 0 means no limit.
    pub rate_per_s: u32,
    /// True to report the letters without redriving them.
    pub dry_run: bool,
}

/// The progress of a [`RedriveMatching`].
#[derive(Clone, Debug, Default, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RedriveProgress {
    pub matched: u64,
    pub redriven: u64,
    /// The letters of the last step.
    pub letters: Vec<LetterId>,
}

impl Settle {
    /// Validates the reports, and cuts their traces. Returns their size.
    pub(crate) fn check_reports(&mut self) -> Result<usize, Refused> {
        let refuse = |why: String| Err(Refused::invalid_field(Field::Named("result"), why));
        if !self.reports.is_sorted_by(|one, next| one.index < next.index) {
            return refuse(
                "each settlement has at most one report, and the reports are in their order".to_owned(),
            );
        }
        let mut total_bytes = 0;
        for AttemptReport { index, trace, result } in &mut self.reports {
            let result_bytes = result.as_ref().map_or(0, |result| result.as_slice().len());
            match self.settlements.get(usize_of(*index)) {
                None => return refuse(format!("a report names settlement {index}, which the call lacks")),
                Some(settlement) if result.is_some() && settlement.disposition != Disposition::Ack => {
                    return refuse("only an acknowledgement has a result".to_owned());
                }
                Some(_) if result_bytes > RESULT_BYTES_MAX => {
                    return refuse(format!(
                        "result has {result_bytes} bytes; the limit is {RESULT_BYTES_MAX}: store the data elsewhere and return a reference"
                    ));
                }
                Some(_) => trace.truncate(trace.floor_char_boundary(TRACE_BYTES_MAX)),
            }
            total_bytes += trace.len() + result_bytes;
        }
        if total_bytes > REPORTS_BYTES_MAX {
            return refuse(format!(
                "the results and stack traces have {total_bytes} bytes; the limit is {REPORTS_BYTES_MAX} in one call"
            ));
        }
        Ok(total_bytes)
    }
}

impl GroupRequest {
    /// Returns true if the request sets any option that an existing group must match.
    pub(crate) fn constrains(&self) -> bool {
        Self { start: None, ..self.clone() } != Self::default()
    }

    /// Fills in the options that are not given.
    pub(crate) fn resolve(&self, existing: Option<&GroupOptions>) -> GroupOptions {
        let base = existing.unwrap_or(&DEFAULT_OPTIONS);
        let mut filter = if self.filter.is_empty() { &base.filter } else { &self.filter }.clone();
        filter.order();
        let mode = match (self.mode, base.mode) {
            // Native clients see a share group as a shared one.
            (Some(Mode::Shared), Mode::Kafka) => Mode::Kafka,
            (wanted, existing) => wanted.unwrap_or(existing),
        };
        GroupOptions {
            mode,
            start: self.start.unwrap_or(Start::Earliest),
            ack_timeout: self.ack_timeout.unwrap_or(base.ack_timeout),
            attempts_max: self.attempts_max.unwrap_or(base.attempts_max),
            rest: self.backoff.unwrap_or(base.rest),
            rest_max: self.backoff_max.unwrap_or(base.rest_max),
            filter,
        }
    }

    /// Returns the request that reproduces a group's options, other than its start.
    pub fn of(options: &GroupOptions) -> Self {
        Self {
            mode: Some(options.mode),
            start: None,
            attempts_max: Some(options.attempts_max),
            ack_timeout: Some(options.ack_timeout),
            backoff: Some(options.rest),
            backoff_max: Some(options.rest_max),
            filter: options.filter.clone(),
        }
    }
}

static DEFAULT_OPTIONS: GroupOptions = GroupOptions {
    mode: Mode::Shared,
    start: Start::Earliest,
    ack_timeout: Nanos::from_secs(30),
    attempts_max: DEFAULT_ATTEMPTS,
    rest: Nanos::from_secs(1),
    rest_max: DEFAULT_BACKOFF_MAX,
    filter: Vec::new(),
};

/// With a backoff that doubles from a second to an hour, these attempts take three days.
pub(super) const DEFAULT_ATTEMPTS: u32 = 85;
pub(super) const DEFAULT_BACKOFF_MAX: Nanos = Nanos::from_secs(3600);

/// The longest time for which a worker that claims may be silent, whatever its group's ack timeout.
pub const WORKER_LEASE_MAX: Nanos = Nanos::from_secs(3600);
const REPORTS_BYTES_MAX: usize = 1 << 20;
