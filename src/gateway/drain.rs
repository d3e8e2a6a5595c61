//! Tracks whether the gateway can serve clients. While it cannot, new calls are rejected and
//! long-lived streams end, so that clients move to another node.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use chronon_wire::status::CutOff;

/// The serving state of a gateway.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DrainState {
    Open,
    /// The node cannot reach a majority or a primary.
    CutOff(CutOff),
    /// The node is not a cluster member, so it receives no updates.
    Outside,
    /// The gateway is shutting down.
    ShuttingDown,
}

/// The handle that sets the serving state.
#[derive(Debug)]
pub struct DrainController {
    state: watch::Sender<DrainState>,
    guards: Arc<Semaphore>,
}

/// A handle that observes the serving state.
#[derive(Clone, Debug)]
pub struct DrainSignal {
    state: watch::Receiver<DrainState>,
    guards: Arc<Semaphore>,
}

/// A guard that delays shutdown, so that a consumer can leave its group first.
#[derive(Debug)]
pub struct DrainGuard {
    _permit: Option<OwnedSemaphorePermit>,
}

pub fn channel() -> (DrainController, DrainSignal) {
    let ((sender, receiver), guards) =
        (watch::channel(DrainState::Open), Arc::new(Semaphore::new(GUARDS_MAX)));
    (DrainController { state: sender, guards: Arc::clone(&guards) }, DrainSignal { state: receiver, guards })
}

impl DrainController {
    pub fn set(&self, state: DrainState) {
        self.state.send_if_modified(|before| {
            let differs = *before != state;
            *before = state;
            differs
        });
    }

    /// Waits until every [`DrainGuard`] has been dropped.
    pub async fn drained(&self) {
        // The semaphore is never closed.
        let _ = self.guards.acquire_many(GUARDS_MAX as u32).await;
    }
}

impl DrainSignal {
    /// Returns a guard that delays shutdown. Beyond [`GUARDS_MAX`], the guard has no effect.
    pub fn enter(&self) -> DrainGuard {
        DrainGuard { _permit: Arc::clone(&self.guards).try_acquire_owned().ok() }
    }

    /// Returns true if the gateway accepts all calls.
    pub fn is_open(&self) -> bool {
        *self.state.borrow() == DrainState::Open
    }

    /// Waits until clients should move to another node, and returns the reason.
    pub async fn is_draining(&self) -> String {
        self.until(|state| *state != DrainState::Open).await;
        self.why().unwrap_or_default()
    }

    /// Waits until the node is cut off, and returns the reason. Requests in flight may then never
    /// complete.
    pub async fn is_cut_off(&self) -> String {
        self.until(|state| matches!(state, DrainState::CutOff(_))).await;
        self.why().unwrap_or_default()
    }

    /// Waits until the node shuts down or is not a member, and returns the reason.
    pub async fn is_unavailable(&self) -> String {
        self.until(|state| matches!(state, DrainState::Outside | DrainState::ShuttingDown)).await;
        self.why().unwrap_or_default()
    }

    /// Waits until the gateway shuts down.
    pub async fn ends(&self) {
        self.until(|state| *state == DrainState::ShuttingDown).await;
    }

    async fn until(&self, is_so: impl Fn(&DrainState) -> bool) {
        // This fails only if the controller was dropped, which means shutdown.
        let _ = self.state.clone().wait_for(is_so).await;
    }

    fn why(&self) -> Option<String> {
        let what = match &*self.state.borrow() {
            DrainState::Open => return None,
            DrainState::CutOff(why) => format!("is cut off: {why}"),
            DrainState::Outside => "is not a member of the cluster".to_owned(),
            DrainState::ShuttingDown => "is shutting down".to_owned(),
        };
        Some(format!("this node {what}; retry on another node"))
    }

    /// Returns the reason for rejecting a call to the gRPC method `path`, or `None` to accept it.
    pub fn rejection(&self, path: &str) -> Option<String> {
        let may_try = match &*self.state.borrow() {
            // The node can still report its status.
            DrainState::CutOff(CutOff::FromMajority(_)) => path.contains(CLUSTER_SERVICE),
            // Most groups still have a reachable primary. Streams would end at once with work half
            // done, so reject only those.
            DrainState::CutOff(CutOff::FromLeader(_)) => !STREAMS.iter().any(|stream| path.ends_with(stream)),
            DrainState::Open | DrainState::Outside | DrainState::ShuttingDown => false,
        };
        self.why().filter(|_| !may_try)
    }
}

const GUARDS_MAX: usize = 1 << 20;
/// The service for operators.
const CLUSTER_SERVICE: &str = ".ClusterService/";
/// The long-lived streaming methods.
const STREAMS: [&str; 3] = ["/Subscribe", "/Ack", "/PublishStream"];

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::{CutOff, DrainState, channel};

    #[tokio::test]
    async fn streams_end_without_a_leader_and_calls_end_without_a_majority() {
        let (controller, draining) = channel();
        let refuses = |path| draining.rejection(path).is_some();
        let [publish, status] =
            ["/cronos_db.EventService/Publish", "/cronos_db.ext.v1.ClusterService/Status"];
        assert!(!refuses(publish));
        controller.set(DrainState::CutOff(CutOff::FromLeader("no leader".to_owned())));
        assert_eq!(draining.is_draining().await, "this node is cut off: no leader; retry on another node");
        assert_eq!([publish, status].map(refuses), [false, false]);
        assert!(refuses("/cronos_db.EventService/Ack"));
        assert_eq!(draining.is_unavailable().now_or_never(), None, "endpoints are posted to as before");
        controller.set(DrainState::CutOff(CutOff::FromMajority("nobody".to_owned())));
        assert_eq!([publish, status].map(refuses), [true, false]);
        controller.set(DrainState::ShuttingDown);
        assert_eq!([publish, status].map(refuses), [true, true]);
    }
}
