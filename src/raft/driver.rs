//! The decisions of [`crate::RaftNode`], without its clock and sockets, so that the simulator can
//! run them.

use std::time::Duration;

use chronon_core::node::PeerMessage;
use chronon_core::types::{Epoch, NodeId};

use crate::error::RaftError;
use crate::replica::{PartitionReplica, Ready};
use crate::storage::RaftLogStorage;

/// Maximum number of received messages that wait for a turn.
pub(crate) const INBOX_MESSAGES_MAX: usize = 256;

pub(crate) struct Driver<S> {
    pub(crate) replica: PartitionReplica<S>,
    /// The epoch whose members' addresses the transport has.
    epoch: Epoch,
}

/// The work that one turn leaves to the transport and the application, in this order.
pub(crate) struct Turn {
    pub(crate) addresses: Vec<(NodeId, String)>,
    pub(crate) outgoing: Vec<(NodeId, PeerMessage)>,
    /// The reason for each message that was dropped as invalid.
    pub(crate) dropped: Vec<String>,
    pub(crate) ready: Ready,
}

impl<S: RaftLogStorage> Driver<S> {
    pub(crate) fn new(replica: PartitionReplica<S>) -> Self {
        Self { replica, epoch: Epoch::default() }
    }

    /// Advances the replica's clock, gives it the messages, and makes its changes durable.
    pub(crate) fn turn(
        &mut self,
        elapsed: Duration,
        messages: impl Iterator<Item = (NodeId, PeerMessage)>,
    ) -> Result<Turn, RaftError> {
        self.replica.tick(elapsed);
        let mut dropped = Vec::new();
        for (from, message) in messages.take(INBOX_MESSAGES_MAX) {
            match self.replica.step(from.get(), message) {
                Err(RaftError::Invalid(cause)) => dropped.push(cause),
                result => result?,
            }
        }
        let mut ready = self.replica.ready()?;
        let outgoing = ready.messages.drain(..).map(|(to, message)| (NodeId::new(to), message)).collect();
        Ok(Turn { addresses: self.take_addresses(), outgoing, dropped, ready })
    }

    /// Returns the addresses of the members that are not first voters, once for each epoch.
    pub(crate) fn take_addresses(&mut self) -> Vec<(NodeId, String)> {
        let membership = self.replica.core.membership();
        if self.epoch == membership.epoch {
            return Vec::new();
        }
        self.epoch = membership.epoch;
        membership.addresses.clone()
    }
}
