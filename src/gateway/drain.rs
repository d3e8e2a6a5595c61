//! Whether a gateway serves. Where it does not, calls are refused, and streams that would go on for as long as their clients stay end by
//! themselves: clients find another node.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use chronon_wire::status::CutOff;

/// How a gateway is to its clients.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Door {
    Open,
    /// The node cannot reach whom it needs to serve.
    CutOff(CutOff),
    /// The node is no member of the cluster, or not yet: nobody tells it anything.
    Outside,
    /// The gateway is about to end.
    Ending,
}

/// Says so.
#[derive(Debug)]
pub struct Keeper {
    door: watch::Sender<Door>,
    guests: Arc<Semaphore>,
}

/// Hears it.
#[derive(Clone, Debug)]
pub struct Leaving {
    door: watch::Receiver<Door>,
    guests: Arc<Semaphore>,
}

/// Somebody who has to say goodbye to the cluster before the gateway ends.
#[derive(Debug)]
pub struct Guest {
    _permit: Option<OwnedSemaphorePermit>,
}

pub fn channel() -> (Keeper, Leaving) {
    let ((sender, receiver), guests) = (watch::channel(Door::Open), Arc::new(Semaphore::new(GUESTS_MAX)));
    (Keeper { door: sender, guests: Arc::clone(&guests) }, Leaving { door: receiver, guests })
}

impl Keeper {
    pub fn set(&self, door: Door) {
        self.door.send_if_modified(|before| {
            let differs = *before != door;
            *before = door;
            differs
        });
    }

    /// Once no guest is there any more.
    pub async fn guests_are_gone(&self) {
        // Nobody closes it.
        let _ = self.guests.acquire_many(GUESTS_MAX as u32).await;
    }
}

impl Leaving {
    /// Who is more than are counted goes without a goodbye.
    pub fn enter(&self) -> Guest {
        Guest { _permit: Arc::clone(&self.guests).try_acquire_owned().ok() }
    }

    /// Whether the gateway accepts all calls.
    pub fn is_open(&self) -> bool {
        *self.door.borrow() == Door::Open
    }

    /// Once clients are to go elsewhere; why.
    pub async fn begins(&self) -> String {
        self.until(|door| *door != Door::Open).await;
        self.why().unwrap_or_default()
    }

    /// Once the node is cut off, so that nobody hears of what is under way; why.
    pub async fn is_cut_off(&self) -> String {
        self.until(|door| matches!(door, Door::CutOff(_))).await;
        self.why().unwrap_or_default()
    }

    /// Once the node goes, or is no member; why.
    pub async fn goes(&self) -> String {
        self.until(|door| matches!(door, Door::Outside | Door::Ending)).await;
        self.why().unwrap_or_default()
    }

    /// Once the gateway is about to end.
    pub async fn ends(&self) {
        self.until(|door| *door == Door::Ending).await;
    }

    async fn until(&self, is_so: impl Fn(&Door) -> bool) {
        // Who would say so is gone only with the gateway.
        let _ = self.door.clone().wait_for(is_so).await;
    }

    fn why(&self) -> Option<String> {
        let what = match &*self.door.borrow() {
            Door::Open => return None,
            Door::CutOff(why) => format!("is cut off: {why}"),
            Door::Outside => "is no member of the cluster".to_owned(),
            Door::Ending => "is about to end".to_owned(),
        };
        Some(format!("this node {what}; go on at another one"))
    }

    /// Why a call is refused.
    pub fn keeps_out(&self, path: &str) -> Option<String> {
        let may_try = match &*self.door.borrow() {
            // It can still say how it is.
            Door::CutOff(CutOff::FromMajority(_)) => path.contains(CLUSTER_SERVICE),
            // Of most groups it does reach who leads them. Streams would end at once, with something half done.
            Door::CutOff(CutOff::FromLeader(_)) => !STREAMS.iter().any(|stream| path.ends_with(stream)),
            Door::Open | Door::Outside | Door::Ending => false,
        };
        self.why().filter(|_| !may_try)
    }
}

const GUESTS_MAX: usize = 1 << 20;
/// What operators ask.
const CLUSTER_SERVICE: &str = ".ClusterService/";
/// Calls that go on for as long as their clients stay.
const STREAMS: [&str; 3] = ["/Subscribe", "/Ack", "/PublishStream"];

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::{CutOff, Door, channel};

    #[tokio::test]
    async fn streams_end_where_a_leader_is_out_of_reach_and_calls_where_a_majority_is() {
        let (keeper, leaving) = channel();
        let refuses = |path| leaving.keeps_out(path).is_some();
        let [publish, status] =
            ["/cronos_db.EventService/Publish", "/cronos_db.ext.v1.ClusterService/Status"];
        assert!(!refuses(publish));
        keeper.set(Door::CutOff(CutOff::FromLeader("no leader".to_owned())));
        assert_eq!(leaving.begins().await, "this node is cut off: no leader; go on at another one");
        assert_eq!([publish, status].map(refuses), [false, false]);
        assert!(refuses("/cronos_db.EventService/Ack"));
        assert_eq!(leaving.goes().now_or_never(), None, "endpoints are posted to as before");
        keeper.set(Door::CutOff(CutOff::FromMajority("nobody".to_owned())));
        assert_eq!([publish, status].map(refuses), [true, false]);
        keeper.set(Door::Ending);
        assert_eq!([publish, status].map(refuses), [true, true]);
    }
}
