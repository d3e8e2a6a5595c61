//! The stretches of a log whose transactions are open, or have aborted and wait to be removed.

use core::ops::{Bound, Range};

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Uncommitted {
    /// The first sequence number and the owner of each stretch, by its end.
    pub(super) stretches: PersistentMap<u64, (u64, Owner)>,
    /// Those first numbers, by owner and end.
    by_owner: PersistentMap<(Owner, u64), u64>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Owner {
    Aborted,
    Transaction(u64),
}

impl Uncommitted {
    pub(in crate::events) fn first(&self) -> Option<u64> {
        self.stretches.first().map(|(_, (first, _))| *first)
    }

    pub(in crate::events) fn stretch_count(&self) -> usize {
        self.stretches.len()
    }

    /// Returns the end of the stretch that has this sequence number.
    pub(in crate::events) fn end_of(&self, seq: u64) -> Option<u64> {
        let (&end, &(first, _)) = self.stretches.ceiling(&seq.saturating_add(1))?;
        (first <= seq).then_some(end)
    }

    pub(in crate::events) fn of(&self, owner: Owner) -> impl Iterator<Item = Range<u64>> {
        let later = self.by_owner.range(Bound::Included(&(owner, 0)));
        later.take_while(move |(key, _)| key.0 == owner).map(|(key, first)| *first..key.1)
    }

    /// Adds the newest records of the log.
    pub(in crate::events) fn extend(&mut self, owner: Owner, seqs: Range<u64>) {
        let joined = self.remove(owner, seqs.start);
        self.insert(owner, joined.unwrap_or(seqs.start)..seqs.end);
    }

    pub(in crate::events) fn insert(&mut self, owner: Owner, seqs: Range<u64>) {
        if !seqs.is_empty() {
            self.stretches.insert(seqs.end, (seqs.start, owner));
            self.by_owner.insert((owner, seqs.end), seqs.start);
        }
    }

    pub(in crate::events) fn take_first(&mut self, owner: Owner) -> Option<Range<u64>> {
        let seqs = self.of(owner).next()?;
        self.remove(owner, seqs.end);
        Some(seqs)
    }

    fn remove(&mut self, owner: Owner, end: u64) -> Option<u64> {
        let first = self.by_owner.remove(&(owner, end))?;
        self.stretches.remove(&end).expect("both maps have each stretch");
        Some(first)
    }
}
