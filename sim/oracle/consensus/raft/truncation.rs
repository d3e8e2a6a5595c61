//! Checks that every truncation has a reason (Raft rules 3, 4, 9 and 10): `CutOnlyAtConflict`, and
//! Raft's form of `NackSound`.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{Hash, NodeId, Op, View};

use super::{Process, RaftModel};
use crate::oracle::consensus::replication_commits::Group;
use crate::oracle::storage::shadow::{Broken, DurableLog};

/// The durable entries of a replica above its snapshot, and its reasons to remove any.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    entries: SortedMap<u64, Hash>,
    /// The entries that it was sent for ops that it held uncommitted.
    rivals: SortedMap<u64, SortedSet<Hash>>,
    /// The ops of the snapshots that it was sent.
    snapshots: SortedSet<u64>,
    /// The voters that told it in a term that they lack an entry.
    absent: SortedMap<(Hash, View), SortedSet<NodeId>>,
    saved: u64,
}

impl Journal {
    pub(super) fn put(&mut self, op: u64, hash: Hash) {
        if op > self.saved {
            self.entries.insert(op, hash);
        }
    }

    pub(super) fn note_rival(&mut self, op: u64, hash: Hash) {
        self.rivals.entry(op).or_default().insert(hash);
    }

    pub(super) fn note_snapshot(&mut self, op: u64) {
        self.snapshots.insert(op);
    }

    pub(super) fn note_absent(&mut self, hash: Hash, term: View, voter: NodeId) {
        self.absent.entry((hash, term)).or_default().insert(voter);
    }

    pub(super) fn forget_up_to(&mut self, saved: u64) {
        if saved > self.saved {
            self.saved = saved;
            self.entries = self.entries.split_off(&(saved + 1));
            self.rivals = self.rivals.split_off(&(saved + 1));
        }
    }
}

impl Process {
    /// Returns true if the replica's log has this entry, at least as a header. The disk may still
    /// hold one that a committed entry has replaced.
    pub(super) fn holds(&self, op: Op, hash: Hash, group: &Group, disk: Option<&DurableLog>) -> bool {
        self.status.is_some_and(|own| op <= own.head)
            && disk.and_then(|disk| disk.entry(op.get())).is_some_and(|entry| entry.hash == hash)
            && group.committed(op.get()).is_none_or(|committed| committed == hash)
    }
}

impl RaftModel {
    /// Checks the first entry that a durable truncation removes.
    pub(super) fn check_truncation(&mut self, node: NodeId, above: u64) -> Result<(), Broken> {
        let op = above + 1;
        let removed = self.replicas.or_default(node).journal.entries.split_off(&op);
        let Some((hash, replica)) = removed.get(&op).zip(self.replicas.get(node)) else { return Ok(()) };
        self.compared.add("CutOnlyAtConflict", 1);
        let Journal { rivals, snapshots, absent, .. } = &replica.journal;
        let conflicts = rivals.get(&op).is_some_and(|rivals| rivals.iter().any(|rival| rival != hash));
        let next_epoch =
            self.terms.get(hash).and_then(|term| self.memberships.get(term.epoch().get() as usize + 1));
        let outlasts_epoch = next_epoch.is_some_and(|next| next.at.get() == above);
        let is_nacked = absent.iter().any(|((entry, term), lacking)| {
            let voters = self.voters(*term);
            entry == hash && !super::is_majority(voters, |voter| !lacking.contains(&voter))
        });
        if conflicts || outlasts_epoch || is_nacked || snapshots.contains(&above) {
            return Ok(());
        }
        let what = format!(
            "expected the log to be truncated only at a conflict, but op {op} ({hash:?}) was removed although \
             the replica was sent no other entry for it, and a majority may hold it"
        );
        Err(Broken::new("CutOnlyAtConflict", what))
    }

    /// Checks that a voter lacked the entry when it was asked, or lacks it now.
    pub(super) fn check_absent(
        &mut self,
        node: NodeId,
        (term, op, hash): (View, Op, Hash),
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        self.compared.add("NackSound", 1);
        let process = &self.replicas.or_default(node).process;
        if process.lacked.contains(&(term, hash)) || !process.holds(op, hash, group, disk) {
            return Ok(());
        }
        let what = format!(
            "expected only entries that the log lacks to be reported as absent, but it has op {op} \
             ({hash:?}), at least as a header"
        );
        Err(Broken::new("NackSound", what))
    }
}
