//! Log backfill: fetches committed entries that the archive needs but the log lacks.
//!
//! There are two cases. Entries below the log's base are missing after the replica installs a
//! peer's snapshot. Payloads that the local snapshot already covers may have become corrupt.
//!
//! All these entries are committed and identified by hashes. A payload is checked against its
//! header in the log. An earlier entry is checked against the hash of the log's base, and the log
//! then grows downward. Backfill does not affect the rest of the protocol.

use alloc::vec::Vec;

use super::Replica;
use crate::consensus::{Context, Discard, VsrMessage};
use crate::types::{CommitIndex, Entry, Mark, NodeId, Op};

impl Replica {
    /// Asks a peer for any entries that the archive needs and the log lacks. The archive ends at
    /// `archived`.
    pub(crate) fn request_backfill(&mut self, ctx: &mut Context<'_>, archived: Op) {
        self.backfill_after = Some(archived);
        if let Some(lacking) = self.missing_for_archive(archived) {
            request_range(ctx, self.next_peer(), lacking);
        }
    }

    fn missing_for_archive(&mut self, archived: Op) -> Option<(Op, Op)> {
        let base = self.log.base_op();
        self.backfill.retain(|op, _| *op > archived && *op <= base);
        let mut lacking = (archived.next().get()..=base.get()).map(Op::new);
        if let Some(from) = lacking.find(|op| !self.backfill.contains_key(op)) {
            return Some((from, base));
        }
        Some((self.rotted_above(archived)?, self.applied))
    }

    /// Returns the first applied op above `archived` whose payload has become corrupt.
    pub fn rotted_above(&self, archived: Op) -> Option<Op> {
        self.log.first_missing_above(archived).filter(|op| *op <= self.applied)
    }

    /// Consumes the `entries` that the archive needs and returns the others. If `peer` supplied
    /// something new, it is asked for the rest at once, since it may have the only copy.
    pub(super) fn take_backfill(
        &mut self,
        ctx: &mut Context<'_>,
        peer: NodeId,
        commit: CommitIndex,
        entries: Vec<Entry>,
    ) -> Result<Vec<Entry>, Discard> {
        let Some(archived) = self.backfill_after else { return Ok(entries) };
        let base = self.log.base_op();
        let applied = self.applied;
        let is_wanted =
            |entry: &Entry| entry.op() > archived && entry.op() <= applied && commit.covers(entry.op());
        let (wanted, others): (Vec<Entry>, Vec<Entry>) = entries.into_iter().partition(is_wanted);
        if wanted.is_empty() {
            return Ok(others);
        }
        let lacked = self.missing_for_archive(archived);
        for entry in wanted {
            self.check_entry(&entry)?;
            if entry.op() <= base {
                self.backfill.insert(entry.op(), entry);
            } else if self.log.wants(&entry) {
                ctx.marks.hit(Mark::FaultyFilledForArchive);
                self.extend_or_fill(ctx, entry)?;
            }
        }
        while let Some(entry) = self.backfill.remove(&self.log.base_op()) {
            if !self.log.grow_downward(&entry) {
                break;
            }
            // Journal the entry, so that it is not only in memory until a chunk holds it.
            let op = entry.op();
            let ordinal = self.record(ctx, entry);
            self.log.note_recorded(op, ordinal);
            ctx.marks.hit(Mark::LogGrewDownward);
        }
        if let Some(rest) = self.missing_for_archive(archived).filter(|rest| Some(*rest) != lacked) {
            request_range(ctx, peer, rest);
        }
        Ok(others)
    }
}

fn request_range(ctx: &mut Context<'_>, peer: NodeId, (from, to): (Op, Op)) {
    ctx.marks.hit(Mark::AskedBelow);
    let most = u64::from(ctx.limits.repair_entries_max).max(1) - 1;
    ctx.send(peer, VsrMessage::RequestEntries { from, to: to.min(from.plus(most)) });
}
