//! Checks the commit indexes of leaders and followers (Raft rules 2, 4, 5 and 8): `OwnTermCommit` and
//! `CommitWithinMatch`.

use chronon_core::node::Role;
use chronon_core::types::{Entry, EntryKind, NodeId, Op, View};

use super::{RaftModel, is_majority};
use crate::oracle::consensus::replication_commits::Group;
use crate::oracle::storage::shadow::{Broken, DurableLog};

impl RaftModel {
    /// Checks that a majority holds an entry of the leader's term at or above its new `commit`. If
    /// that commits a membership, a majority of the `next` voters must hold it too.
    pub(super) fn check_counted(
        &mut self,
        (node, term): (NodeId, View),
        commit: Op,
        next: Option<&[NodeId]>,
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        self.compared.add("OwnTermCommit", 1);
        let op = self.first_ops.get(&term).map_or(u64::MAX, |first| commit.get().max(*first));
        let holds = |voter| {
            let ack = self.replicas.get(node).and_then(|own| own.process.acks.get(voter));
            ack >= Some(&(term, Op::new(op))) || voter == node && disk.is_some_and(|disk| disk.reaches(op))
        };
        for voters in [Some(self.voters(term)), next].into_iter().flatten() {
            let survives = voters == self.voters(term) && group.is_survivor(node) && holds(node);
            if !survives && !is_majority(voters, holds) {
                let what = format!(
                    "expected a majority to hold an entry of term {term} at or after op {commit} before its \
                     leader committed that op, but only {} of {} voters are known to",
                    voters.iter().filter(|voter| holds(**voter)).count(),
                    voters.len()
                );
                return Err(Broken::new("OwnTermCommit", what));
            }
        }
        Ok(())
    }

    /// Checks that a leader has committed an entry of its term before it `did` something.
    pub(in crate::oracle) fn check_serves(&self, node: NodeId, did: &str) -> Result<(), Broken> {
        let leader = self.status(node).filter(|status| status.role == Role::Primary);
        leader
            .map_or(Ok(()), |status| self.check_first_commit(status.view, status.commit.op_or_genesis(), did))
    }

    /// Checks that the leader of `term` proposes a membership only after its first commit.
    pub(super) fn check_proposed(&self, entry: &Entry, term: View, commit: Op) -> Result<(), Broken> {
        let is_change = entry.header().kind() == EntryKind::Membership && entry.header().view() == term;
        if is_change { self.check_first_commit(term, commit, "proposed a membership") } else { Ok(()) }
    }

    fn check_first_commit(&self, term: View, commit: Op, did: &str) -> Result<(), Broken> {
        if self.named_leader(term).is_some()
            || self.first_ops.get(&term).is_some_and(|first| *first <= commit.get())
        {
            return Ok(());
        }
        let what = format!(
            "expected the leader of term {term} to commit an entry of that term before it {did}, but its \
             commit index is still {commit}"
        );
        Err(Broken::new("OwnTermCommit", what))
    }

    /// Checks a commit index that a follower took from its leader.
    pub(super) fn check_matched(&mut self, node: NodeId, term: View, commit: Op) -> Result<(), Broken> {
        self.compared.add("CommitWithinMatch", 1);
        let replica = self.replicas.or_default(node);
        let matched_in = |term: &View| replica.matched.get(term).copied().unwrap_or_default();
        // A starting node handles its buffered heartbeats in one step. It may thus take the commit
        // from the leader of one term, and end the step in another.
        let mut announced = replica.process.announced.iter();
        let matched = matched_in(&term);
        if commit <= matched || announced.any(|(_, (term, told))| commit <= matched_in(term).min(*told)) {
            return Ok(());
        }
        let what = format!(
            "expected the follower to commit only what it has matched with the leader of term {term}, which \
             is at most op {matched}, but it committed op {commit}"
        );
        Err(Broken::new("CommitWithinMatch", what))
    }
}
