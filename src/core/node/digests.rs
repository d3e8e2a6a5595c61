//! Divergence detection: checks that replicas which applied the same log got the same outcomes.
//!
//! A replica that did not has faulty memory, a build that behaves differently, or a
//! non-deterministic application.
//!
//! Digests are chained, so a match at one op covers all earlier ops. Each replica keeps a
//! checkpoint for the last entry of each recent second of consensus time. These are the same ops on
//! every replica, and in an idle group the newest is the head.
//!
//! The comparison is outside the log. A digest in the log would let one faulty primary halt every replica for good.
//! Snapshots cannot be compared, because replicas take them at different ops. A difference in state is thus found
//! only once it shows in a reply or a side effect. A replica that installs a snapshot takes on its donor's digest.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::SortedMap;
use crate::types::{GroupId, Hash, Monotonic, Nanos, NodeId, Op, Quorums, Timestamp, usize_of};

/// A message with the sender's recent digests of one group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Digests {
    /// The group.
    pub group: GroupId,
    /// True if the sender wants the receiver's digests in return.
    pub asks: bool,
    /// The checkpoints, ascending by op.
    pub checkpoints: Vec<Checkpoint>,
}

notation_struct!("digests" => Digests { group, asks, checkpoints });

/// The digest of all outcomes up to an op.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Checkpoint {
    /// The last entry that it covers.
    pub op: Op,
    /// See [`crate::kernel::Executor::digest`].
    pub digest: Hash,
}

notation_struct!("checkpoint" => Checkpoint { op, digest });

/// A replica's recent checkpoints, and the latest ones received from each voter.
#[derive(Clone, Debug)]
pub(in crate::node) struct Comparison {
    own: Vec<Checkpoint>,
    /// The second of consensus time of the newest own checkpoint. `None` if that checkpoint comes
    /// from a snapshot.
    second: Option<u64>,
    reported: SortedMap<NodeId, Vec<Checkpoint>>,
    /// Voters whose digests differ, each with the op at which the difference was first seen.
    differing: SortedMap<NodeId, Op>,
    asked_at: Monotonic,
}

impl Comparison {
    /// Creates the state for a replica that continues from `start`.
    pub(in crate::node) fn new(start: Checkpoint) -> Self {
        let reported = SortedMap::new();
        let differing = SortedMap::new();
        Self { own: Vec::from([start]), second: None, reported, differing, asked_at: Monotonic::default() }
    }

    /// Records the checkpoint after applying an entry with timestamp `time`.
    pub(in crate::node) fn applied(&mut self, time: Timestamp, checkpoint: Checkpoint) {
        let second = Some(time.as_nanos() / BETWEEN_CHECKPOINTS.as_nanos());
        if core::mem::replace(&mut self.second, second) == second {
            self.own.pop();
        } else if self.own.len() == CHECKPOINTS_MAX {
            self.own.remove(0);
        }
        self.own.push(checkpoint);
    }

    pub(in crate::node) fn digests(&self, group: GroupId, asks: bool) -> Digests {
        Digests { group, asks, checkpoints: self.own.clone() }
    }

    /// Returns the `voters` to ask now: those whose latest checkpoint is not this replica's latest.
    /// Returns none if the last round was too recent.
    pub(in crate::node) fn voters_to_ask(&mut self, now: Monotonic, voters: &[NodeId]) -> Vec<NodeId> {
        if now.since(self.asked_at) < BETWEEN_QUESTIONS {
            return Vec::new();
        }
        self.asked_at = now;
        self.reported.retain(|node, _| voters.contains(node));
        self.differing.retain(|node, _| voters.contains(node));
        let is_open =
            |voter: &NodeId| self.reported.get(voter).and_then(|reported| reported.last()) != self.own.last();
        voters.iter().copied().filter(is_open).collect()
    }

    /// Compares a voter's checkpoints with the local ones. Returns true if they had an op in
    /// common.
    pub(in crate::node) fn hear(&mut self, voter: NodeId, mut reported: Vec<Checkpoint>) -> bool {
        reported.truncate(CHECKPOINTS_MAX);
        let mut shared =
            self.own.iter().filter_map(|own| Some((own, digest_at(&reported, own.op)?))).peekable();
        let is_compared = shared.peek().is_some();
        if let Some((own, _)) = shared.find(|(own, other)| own.digest != *other) {
            self.differing.entry(voter).or_insert(own.op);
        } else if is_compared {
            self.differing.remove(&voter);
        }
        self.reported.insert(voter, reported);
        is_compared
    }

    /// Returns the lowest op at which some voter's digest is known to differ.
    pub(in crate::node) fn differs_at(&self) -> Option<Op> {
        self.differing.values().copied().min()
    }

    /// Returns an op at which a majority of `voters` shares a digest that differs from this
    /// replica's. The reports of voters that are not `live` do not count.
    pub(in crate::node) fn outvoted_at(&self, voters: &[NodeId], live: &[NodeId]) -> Option<Op> {
        let majority = usize_of(u64::from(Quorums::of(voters.len()).replication()));
        let is_outvoted = |own: &&Checkpoint| {
            let witnesses = || voters.iter().filter(|voter| live.contains(voter));
            let reported = || witnesses().filter_map(|voter| digest_at(self.reported.get(voter)?, own.op));
            reported().any(|other| {
                other != own.digest && reported().filter(|same| *same == other).count() >= majority
            })
        };
        self.own.iter().find(is_outvoted).map(|own| own.op)
    }
}

fn digest_at(checkpoints: &[Checkpoint], op: Op) -> Option<Hash> {
    checkpoints.iter().find(|checkpoint| checkpoint.op == op).map(|checkpoint| checkpoint.digest)
}

const BETWEEN_CHECKPOINTS: Nanos = Nanos::from_secs(1);
const BETWEEN_QUESTIONS: Nanos = Nanos::from_secs(2);
/// Number of checkpoints retained. A replica that lags by more is compared after it has caught up.
const CHECKPOINTS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::{Checkpoint, Comparison};
    use crate::types::{Hash, Monotonic, NodeId, Op};

    #[test]
    fn a_voter_is_asked_until_it_reports_the_latest_checkpoint_and_again_after_a_removal() {
        let checkpoint = |op| Checkpoint { op: Op::new(op), digest: Hash::of(b"outcomes") };
        let at = |secs: u64| Monotonic::from_nanos(secs * 1_000_000_000);
        let [current, behind, silent] = [1, 2, 3].map(NodeId::new);
        let mut comparison = Comparison::new(checkpoint(5));
        comparison.hear(current, vec![checkpoint(5)]);
        comparison.hear(behind, vec![checkpoint(4)]);
        assert_eq!(comparison.voters_to_ask(at(10), &[current, behind, silent]), [behind, silent]);
        assert_eq!(comparison.voters_to_ask(at(20), &[behind]), [behind]);
        assert_eq!(comparison.voters_to_ask(at(30), &[current]), [current]);
    }
}
