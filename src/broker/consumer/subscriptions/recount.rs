//! Finds the deliveries that a consumer has settled through other nodes, which its window cannot see.
//!
//! While grants wait for a slot, the subscription runs rounds. A round pauses, and then reads each
//! partition that occupies a slot. Its cost thus depends on the window, and not on the topic's size.
//! Otherwise it runs four rounds in a lease, so that a timely consumer never looks like a slow one.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::Op;
use chronon_db::events::{EventsView, GrantId};

use super::{Event, Subscription, Subscriptions};
use crate::api::CallId;
use crate::consumer::joining::Join;
use crate::shared::Shared;
use crate::task::{Context, TaskId};
use crate::topics;

/// The current round of one subscription.
#[derive(Clone, Default)]
pub(super) struct Recount {
    /// The pause before this round, or zero once the round has freed a slot.
    pause: Duration,
    timer: Option<TaskId>,
    /// The time of the next round if no grant waits.
    pub(super) routine_at: Duration,
    unread: Vec<Arc<Join>>,
    /// The reads in flight, by partition.
    reads: SortedMap<i32, TaskId>,
}

impl Recount {
    pub(super) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.timer.iter().chain(self.reads.values()).copied()
    }
}

impl Subscriptions {
    /// Starts a round, unless one is running.
    pub(super) fn plan_recount(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        subscription: &mut Subscription,
    ) {
        let Subscription { recount, window, .. } = subscription;
        if recount.tasks().next().is_some() {
            return;
        }
        // Back off if nothing was freed: the consumer is probably just slow.
        // A recount must come well within the lease, or a settled delivery looks expired.
        recount.pause = (recount.pause * 2).min(window.lease / 4).clamp(PAUSE_MIN, PAUSE_MAX);
        let at = shared.now() + recount.pause;
        recount.timer = Some(self.tasks.timer(shared, at, (call, Event::RecountDue)));
    }

    /// Starts a round without a pause, unless one is running.
    pub(super) fn start_routine_recount(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        subscription: &mut Subscription,
    ) {
        let Subscription { recount, window, .. } = subscription;
        recount.routine_at = shared.now() + (window.lease / 4).max(ROUTINE_INTERVAL_MIN);
        if recount.tasks().next().is_none() {
            recount.timer = Some(self.tasks.timer(shared, shared.now(), (call, Event::RecountDue)));
        }
    }

    pub(super) fn on_recount_due(&mut self, shared: &mut Shared, call: CallId) {
        let Some(Subscription { recount, window, feeds, .. }) = self.open.get_mut(&call) else { return };
        recount.timer = None;
        for feed in feeds {
            let join = &self.feeds.get(*feed).join;
            if window.has_open_in(join.partition.id) {
                recount.unread.push(Arc::clone(join));
            }
        }
        self.start_reads(shared, call);
    }

    pub(super) fn on_recounted(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        partition: i32,
        view: Option<(Op, Option<Arc<EventsView>>)>,
    ) {
        let Some(Subscription { recount, window, .. }) = self.open.get_mut(&call) else { return };
        recount.reads.remove(&partition);
        if let Some((op, Some(view))) = view
            && let EventsView::Deliveries(still) = &*view
            && window.recount(shared.now(), partition, op, still)
        {
            recount.pause = Duration::ZERO;
        }
        self.start_reads(shared, call);
    }

    fn start_reads(&mut self, shared: &mut Shared, call: CallId) {
        let Some(Subscription { recount, .. }) = self.open.get_mut(&call) else { return };
        while recount.reads.len() < READS_MAX
            && let Some(join) = recount.unread.pop()
        {
            let partition = join.partition.id;
            let read = move |cx: &mut Context<'_>| {
                cx.attempt("count a consumer's open deliveries", |cx| {
                    let query = join.deliveries_after(GrantId::default());
                    topics::ask_as(cx, join.partition.group, Freshness::Stale, query)
                })
            };
            // `attempt` has reported a failure, and the next round reads again.
            let end = move |view: Result<_, _>| (call, Event::Recounted(partition, view.unwrap_or_default()));
            recount.reads.insert(partition, self.tasks.spawn(shared, read, end));
        }
    }
}

/// The reads that one subscription may have in flight.
const READS_MAX: usize = 8;
const ROUTINE_INTERVAL_MIN: Duration = Duration::from_millis(50);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);
