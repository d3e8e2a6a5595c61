//! The survivor of two voters (`consensus.md`, rule 12).
//!
//! A majority of two is both, so neither can do anything without the other, and each holds every commit. Where an operator says that
//! one is lost, the other is a quorum by itself, in this epoch and for one purpose:
//!
//! ```text
//! {1, 3}, and 1 is lost
//! 3    enters a view that it leads, alone, with its own log: nothing was committed that it does not hold
//!      commits all of that, and behind it the membership {3}
//!      has that commit on its disk: after a start there is nobody from whom to learn it again
//! {3}  the next epoch
//! ```
//!
//! The other one may be alive, and even hear clients: it commits nothing without an acknowledgement of this one, and what this one has
//! acknowledged is in the log that it commits. Once they meet, it learns of the epoch in which it is no member. All of that rests on
//! one condition, which nobody here can see to: that it is not told the same of this one.

use super::{VsrNode, Write};
use crate::consensus::StepContext;
use crate::types::{Mark, Marks, MembershipChange, MembershipError, NodeId, Op};

/// Why a voter does not go on alone.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum NoOutliving {
    /// There are not two voters, or it is none of them.
    #[error(transparent)]
    Refused(#[from] MembershipError),
    /// It does not vote, or is the one that is said to be lost.
    #[error("node {node} is not the other voter, which goes on alone")]
    NotTheOther {
        /// Who was asked.
        node: u64,
    },
    /// The members are others by now, or may be.
    #[error("the members may have changed without this node: node {node} may have gone on with others")]
    MayHaveLeft {
        /// Who was said to be lost.
        node: u64,
    },
    /// What rotted here may have been committed.
    #[error("op {op} rotted on this disk, and may be committed: only node {node} could have it")]
    Lacks {
        /// The lowest such op.
        op: Op,
        /// Who was said to be lost.
        node: u64,
    },
}

impl VsrNode {
    /// Whether this voter can go on without `lost`, the only other one: it is sure to hold all that is committed.
    ///
    /// # Errors
    /// [`NoOutliving`]: why not.
    pub fn check_outliving(&self, lost: NodeId, marks: &mut dyn Marks) -> Result<(), NoOutliving> {
        let me = self.members.node(self.members.me());
        self.membership().changed(&MembershipChange::Outlive { node: lost }, self.head().next(), me)?;
        if me == lost || !self.votes() {
            return Err(NoOutliving::NotTheOther { node: me.get() });
        }
        // A change that is on its way was committed if both voters held it: then others go on where it leads.
        let next = self.membership_at(self.head()).filter(|_| self.ends_epoch());
        if self.is_behind() || next.is_some_and(|next| !next.voters.contains(&me)) {
            return Err(NoOutliving::MayHaveLeft { node: lost.get() });
        }
        if let Some(op) = self.log.first_faulty_above(self.applied) {
            marks.hit(Mark::SurvivorLacks);
            return Err(NoOutliving::Lacks { op, node: lost.get() });
        }
        Ok(())
    }

    /// Goes on without `lost`, the only other voter. Asked again, it goes on with that.
    pub fn outlive(&mut self, turn: &mut StepContext<'_>, lost: NodeId) {
        if self.outlives.replace(lost) == Some(lost) {
            return;
        }
        turn.marks.hit(Mark::GoesOnAlone);
        self.members.stand_alone();
        // Nobody is left who could know its start.
        self.take_part(turn);
        if self.leads() {
            self.acknowledge_own(turn);
        } else {
            self.enter(turn, self.next_view_of(self.members.me()));
        }
        self.settle(turn);
    }

    /// Whether a start after this would know that the epoch is over. Elsewhere a quorum commits its end again; here nobody would, and
    /// who said that the other one is lost is told that it is done.
    pub(super) fn is_sure_to_outlive(&mut self, turn: &mut StepContext<'_>) -> bool {
        if self.outlives.is_some() && self.promised_commit < self.commit {
            self.promise(turn, None);
        }
        self.outlives.is_none() || !self.writes.iter().any(Write::is_promise)
    }

    /// Leads, and makes the membership without the one that is lost as soon as all of the log is committed.
    pub(super) fn settle_outliving(&mut self, turn: &mut StepContext<'_>) {
        let Some(lost) = self.outlives else { return };
        let me = self.members.me();
        let change = MembershipChange::Outlive { node: lost };
        let next = self.membership().changed(&change, self.head().next(), self.members.node(me));
        let Some(next) = next.ok().filter(|_| self.votes()) else {
            self.outlives = None;
            return;
        };
        // A change that was on its way may have begun another epoch of the same two.
        self.members.stand_alone();
        if self.primary_of(self.view) != me {
            self.enter(turn, self.next_view_of(me));
        } else if self.can_change(turn.limits)
            && let Some(time) = self.next_timestamp(turn.now, turn.clock, turn.timeouts)
        {
            self.propose_membership(turn, time, &next);
        }
    }
}
