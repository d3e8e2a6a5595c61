//! The dead-letter queue for side effects that failed permanently. Operators can inspect, redrive
//! or discard them.
//!
//! ```text
//! pending -> dead --redrive----> pending, with the same key and a full set of attempts
//!             |-----discard----> deleted
//!             '-----queue full-> the oldest is dropped and counted
//! ```
//!
//! Dropping breaks no guarantee, because the application has already received the outcome.
//! Retaining every dead letter and rejecting commands instead would let one vanished receiver block
//! a group. The limits are constants, because every replica must drop the same dead letter at the
//! same op.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Bound;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, CodecError};
use crate::collections::PersistentMap;
use crate::kernel::side_effect::{Place, SideEffect, SideEffectId};
use crate::types::{Blob, Mark, Marks, Op, u64_of};

/// Maximum number of dead-lettered side effects per group.
pub const DEAD_MAX: u64 = 10_000;
/// Maximum total size of their targets, bodies and failure reasons, in bytes.
pub const DEAD_BYTES_MAX: u64 = 32 << 20;
/// Target size of a page. The row that reaches it is the last.
const PAGE_BYTES: usize = 1 << 20;
/// Maximum length of a target in a page, in bytes.
const TARGET_SHOWN_BYTES: usize = 512;

/// A dead-lettered side effect.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Dead {
    /// Its idempotency key.
    pub id: SideEffectId,
    /// The log position at which it was emitted.
    pub place: Place,
    /// The op that dead-lettered it.
    pub since: Op,
    /// The side effect itself.
    pub side_effect: SideEffect,
    /// Number of attempts made.
    pub attempts: u32,
    /// The reason for the last failure.
    pub why: Blob,
}

impl Dead {
    fn bytes(&self) -> u64 {
        self.side_effect.bytes() + u64_of(self.why.as_slice().len())
    }

    /// Returns its sort key: the op that dead-lettered it, then the position at which it was
    /// emitted.
    pub(in crate::kernel) fn rank(&self) -> Rank {
        (self.since, self.place)
    }
}

/// The sort key of dead letters. The lowest is dropped first.
pub(in crate::kernel) type Rank = (Op, Place);

/// A group's dead-letter queue of side effects.
#[derive(Clone, Debug, Default)]
pub struct DeadSideEffects {
    dead: PersistentMap<Rank, Dead>,
    ranks: PersistentMap<SideEffectId, Rank>,
    bytes: u64,
    dropped: u64,
}

impl DeadSideEffects {
    /// Returns the number of dead letters.
    pub fn len(&self) -> usize {
        self.dead.len()
    }

    /// Returns true if there are no dead letters.
    pub fn is_empty(&self) -> bool {
        self.dead.is_empty()
    }

    /// Returns the number of dead letters dropped because the queue was full.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns the total size of all targets, bodies and failure reasons, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the dead letter with this id.
    pub fn get(&self, id: SideEffectId) -> Option<&Dead> {
        self.dead.get(self.ranks.get(&id)?)
    }

    /// Adds a dead letter, then drops the oldest ones until the queue is within its limits.
    pub(in crate::kernel) fn put(&mut self, dead: Dead, marks: &mut dyn Marks) {
        self.insert(dead);
        while u64_of(self.dead.len()) > DEAD_MAX || self.bytes > DEAD_BYTES_MAX {
            let Some((_, oldest)) = self.dead.pop_first() else { return };
            marks.hit(Mark::DeadDropped);
            self.forget(&oldest);
            self.dropped += 1;
        }
    }

    /// Removes and returns the dead letter with this id.
    pub(in crate::kernel) fn take(&mut self, id: SideEffectId) -> Option<Dead> {
        let dead = self.dead.remove(self.ranks.get(&id)?)?;
        self.forget(&dead);
        Some(dead)
    }

    fn insert(&mut self, dead: Dead) {
        self.bytes += dead.bytes();
        self.ranks.insert(dead.id, dead.rank());
        self.dead.insert(dead.rank(), dead);
    }

    fn forget(&mut self, dead: &Dead) {
        self.bytes -= dead.bytes();
        self.ranks.remove(&dead.id);
    }

    /// Answers an operator's query.
    pub fn query(&self, question: &DeadQuery) -> DeadView {
        match *question {
            DeadQuery::List { after } => DeadView::List(self.page(after)),
            DeadQuery::Show { id } => DeadView::Show(self.get(id).cloned()),
        }
    }

    /// Returns the page that follows `after`, or the first page for `None`.
    fn page(&self, after: Option<Rank>) -> DeadPage {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut rest = self.behind(after);
        while bytes < PAGE_BYTES
            && let Some((_, dead)) = rest.next()
        {
            let row = DeadRow::of(dead);
            bytes += codec::encode(&row).len();
            rows.push(row);
        }
        let next = if rest.next().is_some() { rows.last().map(DeadRow::rank) } else { None };
        DeadPage { rows, next, count: u64_of(self.len()), bytes: self.bytes, dropped: self.dropped }
    }

    fn behind(&self, after: Option<Rank>) -> impl Iterator<Item = (&Rank, &Dead)> {
        self.dead.range(after.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Encodes the dead letters that follow `after` for a snapshot, in rank order.
    pub(in crate::kernel) fn saved(&self, after: Option<Rank>) -> impl Iterator<Item = (Rank, Vec<u8>)> {
        self.behind(after).map(|(rank, dead)| (*rank, codec::encode(dead)))
    }

    /// Adds a dead letter from a snapshot.
    pub(in crate::kernel) fn restore(&mut self, saved: &[u8]) -> Result<(), CodecError> {
        self.insert(codec::decode(saved)?);
        Ok(())
    }

    /// Restores the count of dropped dead letters from a snapshot.
    pub(in crate::kernel) fn restore_dropped(&mut self, dropped: u64) {
        self.dropped = dropped;
    }
}

/// A query about dead-lettered side effects.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum DeadQuery {
    /// Lists one page, oldest first.
    List {
        /// The [`DeadPage::next`] of the previous page, or `None` for the first page.
        after: Option<(Op, Place)>,
    },
    /// Fetches one dead letter in full.
    Show {
        /// The id of the side effect.
        id: SideEffectId,
    },
}

/// The response to a [`DeadQuery`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum DeadView {
    /// A page.
    List(DeadPage),
    /// The requested dead letter, if it exists.
    Show(Option<Dead>),
}

/// One page of dead letters, with totals for the entire queue.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DeadPage {
    /// The dead letters on this page.
    pub rows: Vec<DeadRow>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<(Op, Place)>,
    /// Number of dead letters in the queue.
    pub count: u64,
    /// Total size of their targets, bodies and failure reasons, in bytes.
    pub bytes: u64,
    /// Number of dead letters ever dropped because the queue was full.
    pub dropped: u64,
}

/// A summary of one dead letter.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DeadRow {
    /// Its idempotency key.
    pub id: SideEffectId,
    /// The log position at which it was emitted.
    pub place: Place,
    /// The op that dead-lettered it.
    pub since: Op,
    /// Number of attempts made.
    pub attempts: u32,
    /// The target, truncated to 512 bytes.
    pub target: String,
    /// The reason for the last failure.
    pub why: Blob,
}

impl DeadRow {
    fn of(dead: &Dead) -> Self {
        let Dead { id, place, since, attempts, ref side_effect, ref why } = *dead;
        let target = side_effect.target();
        let end = (0..=TARGET_SHOWN_BYTES.min(target.len())).rev().find(|at| target.is_char_boundary(*at));
        let target = target[..end.unwrap_or_default()].to_string();
        Self { id, place, since, attempts, target, why: why.clone() }
    }

    fn rank(&self) -> Rank {
        (self.since, self.place)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec;
    use alloc::vec::Vec;

    use super::{DEAD_BYTES_MAX, DEAD_MAX, Dead, DeadPage, DeadQuery, DeadSideEffects, DeadView};
    use crate::kernel::side_effect::{Place, Retry, SIDE_EFFECT_BYTES_MAX, SideEffect, SideEffectId};
    use crate::types::{Blob, Hash, NoMarks, Op, u64_of, usize_of};

    fn id(number: u64) -> SideEffectId {
        SideEffectId(Hash::of(&number.to_le_bytes()))
    }

    /// Returns a dead letter that op 1 emitted and a later op dead-lettered.
    fn dead(number: u64, bytes: usize) -> Dead {
        let side_effect = SideEffect::new("t".to_string(), Blob::from(vec![7; bytes]), Retry::default());
        Dead {
            id: id(number),
            place: Place { op: Op::new(1), index: u32::try_from(number).expect("few") },
            since: Op::new(number + 1),
            side_effect: side_effect.expect("short enough"),
            attempts: 3,
            why: Blob::default(),
        }
    }

    fn list(dead: &DeadSideEffects, after: Option<(Op, Place)>) -> DeadPage {
        match dead.query(&DeadQuery::List { after }) {
            DeadView::List(page) => page,
            DeadView::Show(_) => panic!("the query requested a list"),
        }
    }

    #[test]
    fn a_full_queue_drops_its_oldest_dead_letters() {
        let mut all = DeadSideEffects::default();
        (1..=DEAD_MAX + 2).for_each(|number| all.put(dead(number, 1), &mut NoMarks));
        assert_eq!((u64_of(all.len()), all.dropped()), (DEAD_MAX, 2));
        assert_eq!((all.get(id(2)), all.get(id(3))), (None, Some(&dead(3, 1))));
        let mut all = DeadSideEffects::default();
        let bytes = SIDE_EFFECT_BYTES_MAX - 1;
        let fit = DEAD_BYTES_MAX / u64::from(SIDE_EFFECT_BYTES_MAX);
        (1..=fit + 1).for_each(|number| all.put(dead(number, usize_of(u64::from(bytes))), &mut NoMarks));
        assert_eq!((u64_of(all.len()), all.dropped(), all.bytes()), (fit, 1, DEAD_BYTES_MAX));
        assert_eq!(all.get(id(1)), None);
    }

    #[test]
    fn a_removed_dead_letter_is_gone() {
        let mut all = DeadSideEffects::default();
        all.put(dead(1, 10), &mut NoMarks);
        assert_eq!(all.take(id(1)), Some(dead(1, 10)));
        assert_eq!((all.take(id(1)), all.is_empty(), all.bytes()), (None, true, 0));
    }

    #[test]
    fn pages_list_each_dead_letter_once_in_order() {
        let mut all = DeadSideEffects::default();
        let why = Blob::from(vec![1; 4096]);
        (1..=600).for_each(|number| all.put(Dead { why: why.clone(), ..dead(number, 0) }, &mut NoMarks));
        let mut after = None;
        let mut seen = Vec::new();
        let mut pages = 0;
        loop {
            let page = list(&all, after);
            assert_eq!((page.count, page.dropped), (600, 0));
            seen.extend(page.rows.iter().map(|row| row.id));
            pages += 1;
            let Some(next) = page.next else { break };
            after = Some(next);
        }
        assert_eq!((pages, seen), (3, (1..=600).map(id).collect()));
    }

    #[test]
    fn a_long_target_is_truncated_in_lists_and_complete_on_demand() {
        let mut all = DeadSideEffects::default();
        let side_effect = SideEffect::new("\u{20ac}".repeat(1000), Blob::default(), Retry::default());
        let dead = Dead { side_effect: side_effect.expect("short enough"), ..dead(1, 0) };
        all.put(dead.clone(), &mut NoMarks);
        assert_eq!(list(&all, None).rows[0].target, "\u{20ac}".repeat(170));
        assert_eq!(all.query(&DeadQuery::Show { id: id(1) }), DeadView::Show(Some(dead)));
        assert_eq!(all.query(&DeadQuery::Show { id: id(2) }), DeadView::Show(None));
    }
}
