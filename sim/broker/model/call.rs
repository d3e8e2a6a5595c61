//! A call, with all that the model needs to judge its end.

use chronon_broker::api::{BackupRecord, CallId, Credential, Item, Request};
use chronon_db::catalog::access::Action;

use super::intents::restores;
use super::rights::{Need, Scope, needs};
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Call {
    pub id: CallId,
    pub request: Request,
    pub credential: Credential,
    pub machine: usize,
    pub asked_at: WorldTime,
    /// The items of a finite stream, and of a tail.
    pub items: Vec<Item>,
    /// The deliveries that a subscription has had.
    pub delivery_count: u64,
    /// The most credits that a subscription has been given.
    pub credits_max: u32,
    pub listing: Listing,
    /// True for a restore that may have met another change of its topic.
    pub has_rival: bool,
    /// True for a restore that continues an interrupted one.
    pub is_resumed: bool,
    /// True for a call that may create a consumer group, if another such call has overlapped it.
    pub shares_group: bool,
    /// True if a call has overlapped it that may give its consumer group other options in some partitions.
    pub may_be_uneven: bool,
    /// True if another call may have caused what its reply counts.
    pub has_peer: bool,
    /// True if another call may have changed the settings of its topic meanwhile.
    pub has_other_manager: bool,
    /// True once its user has cancelled it.
    pub is_abandoned: bool,
    /// True if a call has asked its broker to stop this subscription.
    pub may_be_stopped: bool,
}

impl Call {
    /// Returns the time of the oldest state that a reply or an item may show.
    pub(super) fn window_start(&self, now: WorldTime) -> WorldTime {
        let began_at = self.listing.began_at;
        if !matches!(self.request, Request::Subscribe(_) | Request::SubscribeTopics(_)) {
            return began_at;
        }
        began_at.max(WorldTime::from_nanos(now.as_nanos().saturating_sub(STREAM_MEMORY_NS)))
    }

    /// Returns the records that a backup has streamed.
    pub(super) fn backup_records(&self) -> impl Iterator<Item = &BackupRecord> + Clone {
        self.items
            .iter()
            .filter_map(|item| if let Item::Record(record) = item { Some(&**record) } else { None })
    }
}

/// The pages that precede a call. All pages of a listing are judged as one long read.
#[derive(Clone)]
pub(super) struct Listing {
    pub began_at: WorldTime,
    pub rows: Vec<Row>,
}

/// A listed event. The rows of a listing ascend.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Row {
    pub rank: (i64, i64, u64),
    pub partition_id: i32,
    pub offset: u64,
}

/// Returns true if `other` may change the settings of a topic that `request` manages.
pub(super) fn manage_alike(request: &Request, other: &Request) -> bool {
    let is_shared = |topic| {
        managed_topics(other).any(|name| name == topic)
            || matches!(other, Request::Restore(call) if restores(call, topic))
    };
    managed_topics(request).any(is_shared)
}

fn managed_topics(request: &Request) -> impl Iterator<Item = &str> {
    needs(request).into_iter().filter_map(|need| match need {
        Need::Right(Action::Manage, Scope::Topic(name), _) => Some(name),
        _ => None,
    })
}

/// Returns true if `request` asks to stop the stream that `subscription` opens.
pub(super) fn stops(request: &Request, subscription: &Request) -> bool {
    let Request::StopSubscription(stop) = request else { return false };
    let (group, id) = match subscription {
        Request::Subscribe(call) if call.topic == stop.topic => (&call.group, &call.subscription_id),
        Request::SubscribeTopics(call) => (&call.group, &call.subscription_id),
        _ => return false,
    };
    *group == stop.group && *id == stop.subscription_id
}

/// A subscription may last a whole run. The model keeps the states of this much of it, which outlasts every lease.
const STREAM_MEMORY_NS: u64 = 120 * SECOND;
