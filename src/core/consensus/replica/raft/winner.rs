//! The repair of an election winner's corrupt entries (Raft rule 9; Alagappan et al., FAST'18).
//!
//! A committed entry stays in the logs of a majority, at least as a header. If a nack quorum lacks
//! an entry, it is therefore not committed. Those voters are durably in the winner's term, so no
//! earlier leader can commit it either.

use super::Election;
use crate::collections::sorted::SortedMap;
use crate::consensus::raft::RaftMessage;
use crate::consensus::replica::{Replica, Status};
use crate::consensus::{Context, Discard};
use crate::types::{Hash, Op, RaftMark, u64_of};

impl Replica {
    pub(super) fn win(&mut self, ctx: &mut Context<'_>) {
        assert!(matches!(self.status, Status::Election(Election::Candidate { .. })), "only a candidate wins");
        assert!(self.is_term_durable(ctx), "a winner's own vote is durable");
        ctx.marks.hit_raft(RaftMark::ElectionWon);
        self.status = Status::Election(Election::Winner { absent: SortedMap::new() });
        self.term.pre_votes = None;
        if self.missing().is_some() {
            ctx.marks.hit_raft(RaftMark::WinnerRepairs);
            self.arm_progress_timer(ctx);
            self.request_missing(ctx);
            self.query_corrupt_entry(ctx);
        }
        self.lead_if_repaired(ctx);
    }

    pub(super) fn lead_if_repaired(&mut self, ctx: &mut Context<'_>) {
        if self.is_winner() && self.missing().is_none() {
            self.lead(ctx);
        }
    }

    fn is_winner(&self) -> bool {
        matches!(self.status, Status::Election(Election::Winner { .. }))
    }

    /// Returns the winner's first corrupt entry that is not known to be committed.
    fn doubtful_entry(&self) -> Option<(Op, Hash)> {
        if !self.is_winner() {
            return None;
        }
        let op = self.log.first_missing_above(self.commit)?;
        Some((op, self.log.hash(op)?))
    }

    pub(super) fn query_corrupt_entry(&mut self, ctx: &mut Context<'_>) {
        if let Some((op, hash)) = self.doubtful_entry() {
            self.ask_voters(ctx, RaftMessage::QueryEntry { term: self.view, op, hash }, |_| true);
        }
    }

    /// Reports the entry as absent, or treats the query as a repair request.
    pub(super) fn on_query_entry(&mut self, ctx: &mut Context<'_>, from: usize, op: Op, hash: Hash) {
        if op >= self.log.base_op() && !self.log.contains(op, hash) {
            self.answer(ctx, from, RaftMessage::EntryAbsent { term: self.view, op, hash });
        } else {
            self.on_request_entries(ctx, from, op, op);
        }
    }

    pub(super) fn on_entry_absent(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        hash: Hash,
    ) -> Result<(), Discard> {
        let doubtful = self.doubtful_entry().filter(|(_, doubtful)| *doubtful == hash);
        let (Some((op, _)), Status::Election(Election::Winner { absent })) = (doubtful, &mut self.status)
        else {
            return Err(Discard::OutOfPlace);
        };
        absent.insert(from, hash);
        let nacks = u64_of(absent.values().filter(|absent| **absent == hash).count());
        if nacks >= u64::from(self.members.quorums().nack()) {
            ctx.marks.hit_raft(RaftMark::AbsentEntryTruncated);
            self.truncate_above(ctx, op.previous().unwrap_or_default());
            // The votes were cast for the longer log.
            self.status = Status::Election(Election::Waiting);
            self.start_pre_vote(ctx);
        }
        Ok(())
    }
}
