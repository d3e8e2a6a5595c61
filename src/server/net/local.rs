//! The in-process queue between a node's thread and its broker, which takes the place of a socket.
//!
//! Each side hands over a whole batch at the end of its round, and wakes the other once. The broker
//! bounds the requests that are outstanding, and so the length of both queues.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use chronon_broker::io::{NodeReply, NodeRequest, RequestId};
use chronon_core::node::Route;
use tokio::sync::Notify;

use super::clients::ClientRequest;
use crate::wake::Wake;
use chronon_wire::protocol::LookUp;

/// Both directions of the queue.
#[derive(Debug, Default)]
pub(crate) struct LocalQueue {
    /// Wakes the node's thread. `None` until a runtime has attached.
    node: Mutex<Option<Wake>>,
    is_claimed: AtomicBool,
    requests: Mutex<Vec<(RequestId, NodeRequest)>>,
    replies: Mutex<Vec<(RequestId, NodeReply)>>,
    has_replies: Notify,
}

impl LocalQueue {
    /// Registers the node's side.
    pub(crate) fn attach(&self, node: Wake) {
        *lock(&self.node) = Some(node);
    }

    /// Registers the broker's side. Returns false for every broker but the first, because replies
    /// have no address.
    pub(crate) fn claim(&self) -> bool {
        !self.is_claimed.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn is_attached(&self) -> bool {
        lock(&self.node).is_some()
    }

    /// Hands requests to the node.
    pub(crate) fn send(&self, requests: &mut Vec<(RequestId, NodeRequest)>) {
        if !requests.is_empty() {
            lock(&self.requests).append(requests);
            lock(&self.node).iter().for_each(Wake::wake);
        }
    }

    /// Takes the broker's requests, each with a route of its own.
    pub(crate) fn receive(&self, incoming: &mut Vec<ClientRequest>) {
        incoming.extend(lock(&self.requests).drain(..).map(|(id, request)| {
            let route = Route(LOCAL | id.0);
            match request {
                NodeRequest::Command(request) => ClientRequest::Request { route, request },
                NodeRequest::Query(query) => ClientRequest::Query { route, query },
                NodeRequest::LookUp { group, sought } => {
                    ClientRequest::LookUp { route, look_up: LookUp { group, sought } }
                }
                NodeRequest::Admin(order) => ClientRequest::Order { route, order, epoch: None },
                NodeRequest::AdminIn(epoch, order) => {
                    ClientRequest::Order { route, order, epoch: Some(epoch) }
                }
                NodeRequest::Status => ClientRequest::Status { route, with_consensus: false },
            }
        }));
    }

    /// Hands replies to the broker.
    pub(crate) fn reply(&self, replies: &mut Vec<(RequestId, NodeReply)>) {
        if !replies.is_empty() {
            lock(&self.replies).append(replies);
            self.has_replies.notify_one();
        }
    }

    /// Waits until there may be replies.
    pub(crate) async fn replied(&self) {
        self.has_replies.notified().await;
    }

    pub(crate) fn take_replies(&self) -> Vec<(RequestId, NodeReply)> {
        std::mem::take(&mut lock(&self.replies))
    }
}

/// Returns the id of the broker's request if the route is one of the queue's.
pub(crate) fn request_id(route: Route) -> Option<RequestId> {
    (route.0 & LOCAL != 0).then_some(RequestId(route.0 & !LOCAL))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Marks the queue's routes. Those of sockets count up from zero.
const LOCAL: u64 = 1 << 63;
