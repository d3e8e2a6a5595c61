//! Chooses the peer to ask for data that several may have. It stays with one peer while that
//! responds, then moves to the next.

use alloc::vec::Vec;

use crate::types::{Monotonic, Nanos, NodeId};

/// A round-robin rotation of peers.
#[derive(Clone, Debug)]
pub(in crate::node) struct PeerRotation {
    peers: Vec<NodeId>,
    /// The position in the rotation. Each failed request advances it.
    attempts: usize,
    /// Number of failed requests since the last useful response.
    failures: usize,
    /// Time of the last request.
    asked_at: Monotonic,
}

impl PeerRotation {
    /// Creates a rotation that starts with `first`, if that is one of `peers`.
    pub(in crate::node) fn new(peers: Vec<NodeId>, first: Option<NodeId>) -> Self {
        let attempts = peers.iter().position(|peer| Some(*peer) == first).unwrap_or_default();
        Self { peers, attempts, failures: 0, asked_at: Monotonic::default() }
    }

    pub(in crate::node) fn has(&self, peer: NodeId) -> bool {
        self.peers.contains(&peer)
    }

    pub(in crate::node) fn all(&self) -> &[NodeId] {
        &self.peers
    }

    /// Adds `peer` to the rotation, unless it is there already.
    pub(in crate::node) fn add(&mut self, peer: NodeId) {
        if !self.has(peer) {
            self.peers.push(peer);
        }
    }

    /// Directs the next request to `peer`.
    pub(in crate::node) fn select(&mut self, peer: NodeId) {
        self.attempts = self.peers.iter().position(|known| *known == peer).unwrap_or(self.attempts);
    }

    /// Returns the peer to ask and records the time. Returns `None` if there are no peers.
    pub(in crate::node) fn ask(&mut self, now: Monotonic) -> Option<NodeId> {
        let peer = *self.peers.get(self.attempts % self.peers.len().max(1))?;
        self.asked_at = now;
        Some(peer)
    }

    /// Returns true if the last request is at least `after` old.
    pub(in crate::node) fn is_overdue(&self, now: Monotonic, after: Nanos) -> bool {
        now.since(self.asked_at) >= after
    }

    /// Records a useful response.
    pub(in crate::node) fn on_response(&mut self) {
        self.failures = 0;
    }

    /// Records a failed request and moves to the next peer.
    pub(in crate::node) fn advance(&mut self) {
        self.attempts = self.attempts.wrapping_add(1);
        self.failures += 1;
    }

    /// Returns true if every peer has failed `rounds` times since the last useful response.
    pub(in crate::node) fn have_all_failed(&self, rounds: usize) -> bool {
        self.failures >= rounds * self.peers.len()
    }
}
