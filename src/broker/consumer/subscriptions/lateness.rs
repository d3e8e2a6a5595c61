//! Learns of late settlements that a consumer has sent to other nodes.
//!
//! A window sees only that its deliveries expire, as it would if the consumer dropped them. The
//! partitions know the difference, so the subscription asks them after an expiry.

use std::sync::Arc;

use chronon_core::types::Timestamp;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::query;

use super::{Event, Subscription, Subscriptions};
use crate::api::CallId;
use crate::consumer::joining::Join;
use crate::shared::Shared;
use crate::task::{Context, Patience, Step};
use crate::topics;
use crate::units::duration;

impl Subscriptions {
    /// Reads the subscription's partitions, unless a read is running.
    pub(super) fn read_lateness(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        subscription: &mut Subscription,
    ) {
        if subscription.lateness_read.is_some() {
            return;
        }
        let joins: Vec<Arc<Join>> =
            subscription.feeds.iter().map(|feed| Arc::clone(&self.feeds.get(*feed).join)).collect();
        let read = move |cx: &mut Context<'_>| last_stale_settlement(cx, &joins);
        // The read fails for no partition, so only its cancellation gives an error.
        let end = move |stale_at: Result<_, _>| (call, Event::Lateness(stale_at.unwrap_or_default()));
        subscription.lateness_read = Some(self.tasks.spawn(shared, read, end));
    }

    pub(super) fn on_lateness(&mut self, shared: &mut Shared, call: CallId, stale_at: Option<Timestamp>) {
        let Some(subscription) = self.open.get_mut(&call) else { return };
        subscription.lateness_read = None;
        let Some(stale_at) = stale_at else { return };
        // This node's clock may differ from the cluster's by more than a short lease. The deadline of
        // the newest grant is in the cluster's time, and at most one lease away.
        let deadlines = subscription.feeds.iter().map(|feed| self.feeds.get(*feed).newest_deadline);
        let cluster_now = deadlines.max().unwrap_or_default();
        let age = duration(cluster_now.since(stale_at));
        subscription.window.note_stale_elsewhere(shared.now(), age);
    }
}

/// Returns the time of the last late settlement in any partition that answers. The next expiry asks the
/// others again.
fn last_stale_settlement(cx: &mut Context<'_>, joins: &[Arc<Join>]) -> Step<Option<Timestamp>> {
    let query = |join: &Arc<Join>| {
        let (topic, group, _) = join.names();
        (join.partition.group, BuiltinQuery::events(query::StaleSettlement { topic, group }))
    };
    let times =
        cx.try_query_each(joins, Patience::Short, query, topics::answer_in::<query::StaleSettlement>)?;
    Ok(times.iter().flatten().flatten().flatten().max().copied())
}
