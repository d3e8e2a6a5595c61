//! Checks the reaction to a closed connection. A close excuses an early suspicion only if the primary
//! stays silent for two heartbeat intervals after it. The backup must then ask for an election.

use chronon_core::node::{Role, Timeouts};
use chronon_core::types::NodeId;

use super::{Process, Replica, Suspicion};
use crate::oracle::Violation;

/// The recent closes that one process was told of, each with its peer and its time.
#[derive(Clone, Debug, Default)]
pub(super) struct Closes(Vec<(NodeId, u64)>);

impl Closes {
    /// Returns true if a close allows `replica` to suspect its primary at `now`.
    pub(super) fn excuse(&self, replica: &Replica, now: u64, timeouts: &Timeouts) -> bool {
        self.0.iter().any(|&(peer, at)| {
            replica.told_by == Some(peer)
                && replica.told_at.max(replica.beat_at) <= Some(at)
                && now - at >= GRACE_HEARTBEATS * timeouts.heartbeat.as_nanos()
        })
    }
}

impl Suspicion {
    /// Records a close, and sets the deadline of each backup that follows `peer`.
    pub(super) fn close(&mut self, node: NodeId, peer: NodeId, now: u64) {
        let process = self.nodes.or_default(node);
        let heartbeat = self.timeouts.heartbeat.as_nanos();
        // An older close excuses nothing that the silence alone would not.
        process.closes.0.retain(|(_, at)| now - at <= self.timeouts.primary_silence.as_nanos());
        process.closes.0.push((peer, now));
        for (group, replica) in process.replicas.iter_mut() {
            let voters = self.voters.or_default(group).get(replica.status.view.epoch().get() as usize);
            if let Some(voters) = voters
                && replica.status.role == Role::Backup
                && (replica.led_by, replica.acknowledged) == (Some(peer), Some(peer))
            {
                // Raft's voters stand in turn, a quarter of a heartbeat interval apart.
                let turns = voters.len() as u64 * heartbeat / 4;
                replica.suspects_by = Some(now + GRACE_HEARTBEATS * heartbeat + turns);
            }
        }
    }
}

impl Process {
    /// Lifts the deadlines that a close by `peer` has set, because it was heard again.
    pub(super) fn hear_after_close(&mut self, peer: NodeId) {
        for (_, replica) in self.replicas.iter_mut().filter(|(_, replica)| replica.led_by == Some(peer)) {
            replica.suspects_by = None;
        }
    }

    /// Checks that every backup whose primary has stayed silent after a close has asked for an election.
    pub(super) fn check_closes_heeded(&self) -> Result<(), Violation> {
        for (group, replica) in self.replicas.iter() {
            if replica.suspects_by.is_some_and(|due| due <= self.now) {
                let what = "expected a backup to ask for a view change soon after its primary's connection \
                            closed, but it has not asked although the primary stayed silent";
                return Err(Violation::new("SuspicionTimely", what.to_owned()).of(group));
            }
        }
        Ok(())
    }
}

/// The documented silence after a close, in multiples of `heartbeat`.
const GRACE_HEARTBEATS: u64 = 2;
