//! Whether replicas that applied the same log came to the same outcomes. One that did not has memory that failed, runs a build that
//! behaves otherwise, or an application that is not deterministic.
//!
//! Digests chain, so one op that two replicas both tell of speaks for all before it. Each keeps the digest behind the last entry of each
//! of the last seconds of consensus time: those are the same ops everywhere, and in an idle group the newest of them is the head.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{GroupId, Hash, Monotonic, Nanos, NodeId, Op, Quorums, Timestamp, usize_of};

/// What came of a group's log on the sender.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Digests {
    /// The group.
    pub group: GroupId,
    /// The sender wants the receiver's.
    pub asks: bool,
    /// Ascending by op.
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

/// A replica's last checkpoints, and those that voters told it last.
#[derive(Clone, Debug)]
pub(in crate::node) struct Comparison {
    own: Vec<Checkpoint>,
    /// The second of consensus time of the newest of these; none when that is a snapshot's.
    second: Option<u64>,
    told: BTreeMap<NodeId, Vec<Checkpoint>>,
    /// Voters that came to something else, and the lowest op at which that was seen.
    differing: BTreeMap<NodeId, Op>,
    asked_at: Monotonic,
}

impl Comparison {
    /// Of a replica that goes on from here.
    pub(in crate::node) fn new(start: Checkpoint) -> Self {
        let (told, differing) = (BTreeMap::new(), BTreeMap::new());
        Self { own: Vec::from([start]), second: None, told, differing, asked_at: Monotonic::default() }
    }

    /// An entry of this time was applied.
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

    /// Those of `voters` that are to be asked now: they have not borne out all that was applied here.
    pub(in crate::node) fn whom_to_ask(&mut self, now: Monotonic, voters: &[NodeId]) -> Vec<NodeId> {
        if now.since(self.asked_at) < BETWEEN_QUESTIONS {
            return Vec::new();
        }
        self.asked_at = now;
        self.told.retain(|node, _| voters.contains(node));
        self.differing.retain(|node, _| voters.contains(node));
        let is_open = |voter: &NodeId| self.told.get(voter).and_then(|told| told.last()) != self.own.last();
        voters.iter().copied().filter(is_open).collect()
    }

    /// Takes what a voter tells; whether there was an op to compare at.
    pub(in crate::node) fn hear(&mut self, voter: NodeId, mut told: Vec<Checkpoint>) -> bool {
        told.truncate(CHECKPOINTS_MAX);
        let mut shared = self.own.iter().filter_map(|own| Some((own, digest_at(&told, own.op)?))).peekable();
        let is_compared = shared.peek().is_some();
        if let Some((own, _)) = shared.find(|(own, other)| own.digest != *other) {
            self.differing.entry(voter).or_insert(own.op);
        } else if is_compared {
            self.differing.remove(&voter);
        }
        self.told.insert(voter, told);
        is_compared
    }

    /// An op up to which some voter came to other outcomes.
    pub(in crate::node) fn differs_at(&self) -> Option<Op> {
        self.differing.values().copied().min()
    }

    /// An op at which a majority of `voters` agrees, and not with this replica.
    pub(in crate::node) fn outvoted_at(&self, voters: &[NodeId]) -> Option<Op> {
        let majority = usize_of(u64::from(Quorums::of(voters.len()).replication()));
        let is_outvoted = |own: &&Checkpoint| {
            let told = || voters.iter().filter_map(|voter| digest_at(self.told.get(voter)?, own.op));
            told()
                .any(|other| other != own.digest && told().filter(|same| *same == other).count() >= majority)
        };
        self.own.iter().find(is_outvoted).map(|own| own.op)
    }
}

fn digest_at(checkpoints: &[Checkpoint], op: Op) -> Option<Hash> {
    checkpoints.iter().find(|checkpoint| checkpoint.op == op).map(|checkpoint| checkpoint.digest)
}

const BETWEEN_CHECKPOINTS: Nanos = Nanos::from_secs(1);
const BETWEEN_QUESTIONS: Nanos = Nanos::from_secs(2);
/// Who lags by more is compared when it has caught up.
const CHECKPOINTS_MAX: usize = 8;
