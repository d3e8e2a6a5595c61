//! Sends the requests for frozen states, and keeps those states for as long as their call makes progress.
//!
//! A call's task cannot renew or release them: it waits for its client, and is dropped when that leaves.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec;
use chronon_core::kernel::{FreezeId, FreezeRequest};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, NodeId};
use chronon_db::builtin::BuiltinQuery;

use super::Router;
use crate::api::CallId;
use crate::scheduler::{Scheduler, Waiter};

/// The frozen states of one call.
#[derive(Clone, Debug)]
pub(super) struct Lease {
    id: FreezeId,
    replicas: Arc<[(GroupId, NodeId)]>,
    pub renews_at: Duration,
    progressed_at: Duration,
}

impl Router {
    /// Sends a request to the one replica that has the frozen state, or is to take it.
    pub(crate) fn ask_frozen(
        &mut self,
        scheduler: &mut Scheduler,
        waiter: Waiter,
        replica: (GroupId, NodeId),
        request: &FreezeRequest,
    ) {
        let (freshness, patience) = match *request {
            FreezeRequest::Take { pause, .. } => (Freshness::Awaited { patience: pause }, PAUSED_RETRY_MAX),
            FreezeRequest::Confirm(_) => (Freshness::Linearizable, PAUSED_RETRY_MAX),
            _ => (Freshness::Stale, self.config.timeouts.request),
        };
        let body = Blob::from(codec::encode(&BuiltinQuery::freeze(request)));
        self.query_replica(scheduler, waiter, replica, body, freshness, patience);
    }

    /// Renews the frozen states of a call from now on.
    pub(crate) fn keep_frozen(
        &mut self,
        scheduler: &Scheduler,
        call: CallId,
        id: FreezeId,
        replicas: Arc<[(GroupId, NodeId)]>,
    ) {
        let lease =
            Lease { id, replicas, renews_at: scheduler.now + RENEW_EVERY, progressed_at: scheduler.now };
        let replaced = self.leases.insert(call, lease);
        assert!(replaced.is_none(), "a call releases its frozen states before it takes others");
    }

    pub(crate) fn note_progress(&mut self, scheduler: &Scheduler, call: CallId) {
        if let Some(lease) = self.leases.get_mut(&call) {
            lease.progressed_at = scheduler.now;
        }
    }

    /// Releases the frozen states of a call, if it has any. A node that misses this drops them later.
    pub(crate) fn release_frozen(&mut self, scheduler: &mut Scheduler, call: CallId) {
        if let Some(lease) = self.leases.remove(&call) {
            self.tell_replicas(scheduler, &lease.replicas, &FreezeRequest::Release(lease.id));
        }
    }

    pub(super) fn renew_frozen(&mut self, scheduler: &mut Scheduler) {
        let now = scheduler.now;
        for (call, lease) in self.leases.remove_where(|_, lease| lease.renews_at <= now) {
            if now >= lease.progressed_at + IDLE_MAX {
                // The client has stopped reading. If it goes on, the call's next read fails.
                self.tell_replicas(scheduler, &lease.replicas, &FreezeRequest::Release(lease.id));
                continue;
            }
            self.tell_replicas(scheduler, &lease.replicas, &FreezeRequest::Renew(lease.id));
            self.leases.insert(call, Lease { renews_at: now + RENEW_EVERY, ..lease });
        }
    }

    /// Nobody waits for the answers: a state that is lost fails its next read.
    fn tell_replicas(
        &mut self,
        scheduler: &mut Scheduler,
        replicas: &[(GroupId, NodeId)],
        request: &FreezeRequest,
    ) {
        for replica in replicas {
            let waiter = scheduler.nobody();
            self.ask_frozen(scheduler, waiter, *replica, request);
        }
    }
}

/// The time for which a request is retried while other groups are paused.
const PAUSED_RETRY_MAX: Duration = Duration::from_millis(200);
/// A small part of the node's lease, so that several renewals may be lost.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// The time for which the states of a call are kept while its client reads nothing.
const IDLE_MAX: Duration = Duration::from_secs(600);
