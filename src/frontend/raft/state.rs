//! The state that the transport's thread shares with the replica's.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use chronon_core::node::PeerMessage;
use chronon_core::types::{GroupId, NodeId};
use chronon_server::config::TlsFiles;
use chronon_server::metrics::{Direction, RaftServiceMetrics};
use chronon_server::net::tls::NodeTls;
use tokio::sync::watch;
use tonic::{Code, Status};

use super::open_calls::OpenCalls;
use super::roster::Roster;

pub(super) struct State {
    pub carries_all: bool,
    pub security: Security,
    pub metrics: RaftServiceMetrics,
    pub roster: Mutex<Roster>,
    /// Only senders that the roster admits get an entry.
    pub calls: Mutex<BTreeMap<(NodeId, GroupId), OpenCalls>>,
    /// The sequence number of the latest append that was delivered, by sender and group.
    pub sequences: Mutex<BTreeMap<(NodeId, GroupId), watch::Sender<u64>>>,
    pub receiver: Box<dyn Fn(NodeId, PeerMessage) -> bool + Send + Sync>,
}

/// The protection of calls in both directions.
#[derive(Clone)]
pub(super) enum Security {
    Plain,
    /// Mutual TLS in which any certificate of the CA may speak for any node.
    AnyCertificate(TlsFiles),
    /// Mutual TLS in which a certificate speaks only for the node that it names.
    NodeCertificates(NodeTls),
}

impl State {
    /// Passes a message to the replica. The caller must hold no lock: the replica may answer at once.
    pub(super) fn deliver(&self, from: NodeId, message: PeerMessage) -> Result<(), Status> {
        if (self.receiver)(from, message) {
            return Ok(());
        }
        Err(Status::resource_exhausted("the replica's queue of messages is full; retry later"))
    }

    /// Counts a call that has ended.
    pub(super) fn count<T>(&self, direction: Direction, method: &'static str, result: &Result<T, Status>) {
        let result = match result {
            Ok(_) => RaftServiceMetrics::OK,
            Err(status) if status.code() == Code::DeadlineExceeded => "unanswered",
            Err(status) => {
                tracing::debug!(?direction, method, reason = status.message(), "a RaftService call failed");
                "failed"
            }
        };
        self.metrics.called(direction, method, result);
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
