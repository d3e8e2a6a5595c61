//! A replica's in-memory log: a gapless hash chain of headers, with the payloads that are
//! available.

use bytes::Bytes;

use crate::collections::ChunkedDeque;
use crate::engine::{BLOCK_BYTES, RecoveredEntry, archived_bytes};
use crate::types::{Entry, EntryHeader, EntryKind, Hash, Op, Ordinal, Timestamp, u64_of, usize_of};

/// The log of a replica.
///
/// Invariant: each slot's parent hash is the hash of the previous slot, down to the base.
#[derive(Clone, Debug)]
pub(super) struct Log {
    base: Base,
    slots: ChunkedDeque<Slot>,
    /// A snapshot covers the log up to this op, which is at or above the base. Corrupt entries up
    /// to it are not needed.
    covered_to: Op,
    /// Every slot up to this op is durable or covered by a snapshot.
    durable_to: Op,
    /// Every slot from the released op up to this one is intact and has a durable record. Advanced
    /// lazily.
    recorded_to: Op,
    /// Eviction has passed the slots up to this op.
    evicted_to: Op,
    /// The evicted payloads above this op are to be read again.
    wanted_above: Option<Op>,
    /// The highest op whose payload was evicted, and whose record then proved corrupt.
    lost_payload: Op,
}

/// The entry that precedes the lowest slot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Base {
    op: Op,
    hash: Hash,
    /// `None` if the base is known only as the parent of an entry in the journal.
    header: Option<EntryHeader>,
}

#[derive(Clone, Debug)]
struct Slot {
    header: EntryHeader,
    body: Body,
    /// True if the entry was ever durable here. It may then have been acknowledged, so the replica
    /// must never nack it.
    was_durable: bool,
    /// Ordinal of the entry's newest journal record, if it has one.
    recorded: Option<Ordinal>,
}

/// The location of a slot's payload.
#[derive(Clone, Debug)]
enum Body {
    /// Not received yet: only the header arrived, in a view change.
    Missing,
    /// Written to disk earlier, but now corrupt.
    Faulty,
    /// In memory. Its record has this ordinal and is not durable yet.
    Held(Bytes, Ordinal),
    /// In memory and durable.
    Durable(Bytes),
    /// Durable and applied, but only in the journal. It is never nacked.
    Evicted,
}

impl Base {
    /// Creates a base from the genesis or from the last entry of a snapshot.
    pub(super) fn entry(header: EntryHeader) -> Self {
        Self { op: header.op(), hash: header.hash(), header: Some(header) }
    }

    /// Creates the base that precedes `lowest`.
    pub(super) fn parent_of(lowest: &EntryHeader) -> Option<Self> {
        lowest.op().previous().map(|op| Self { op, hash: lowest.parent(), header: None })
    }
}

impl Slot {
    fn is_missing(&self) -> bool {
        matches!(self.body, Body::Missing | Body::Faulty)
    }
}

impl Log {
    pub(super) fn new(base: Base) -> Self {
        Self {
            base,
            slots: ChunkedDeque::default(),
            covered_to: base.op,
            durable_to: base.op,
            recorded_to: base.op,
            evicted_to: base.op,
            wanted_above: None,
            lost_payload: Op::GENESIS,
        }
    }

    pub(super) fn head_op(&self) -> Op {
        Op::new(self.base.op.get() + u64_of(self.slots.len()))
    }

    pub(super) fn head_hash(&self) -> Hash {
        self.slots.back().map_or(self.base.hash, |slot| slot.header.hash())
    }

    /// Returns the head's timestamp, or zero if the log is empty and the base has no header.
    pub(super) fn head_timestamp(&self) -> Timestamp {
        self.header(self.head_op()).map(EntryHeader::timestamp).unwrap_or_default()
    }

    /// Returns true if `header` is a valid successor of the head.
    pub(super) fn can_follow(&self, header: &EntryHeader) -> bool {
        header.op() == self.head_op().next()
            && header.parent() == self.head_hash()
            && header.may_follow_time(self.head_timestamp())
    }

    /// Returns the op below the lowest slot.
    pub(super) fn base_op(&self) -> Op {
        self.base.op
    }

    /// Returns the op up to which a snapshot covers the log.
    pub(super) fn covered_to(&self) -> Op {
        self.covered_to
    }

    /// Returns the op up to which every slot is durable or covered by a snapshot.
    pub(super) fn durable_to(&self) -> Op {
        self.durable_to
    }

    pub(super) fn header(&self, op: Op) -> Option<&EntryHeader> {
        if op == self.base.op { self.base.header.as_ref() } else { self.slot(op).map(|slot| &slot.header) }
    }

    /// Returns the hash of the entry at `op`. It is known for the base even without a header.
    pub(super) fn hash(&self, op: Op) -> Option<Hash> {
        if op == self.base.op { Some(self.base.hash) } else { self.header(op).map(EntryHeader::hash) }
    }

    /// Returns true if the log's chain contains the entry with this op and hash.
    pub(super) fn contains(&self, op: Op, hash: Hash) -> bool {
        if op == self.base.op {
            return self.base.hash == hash;
        }
        self.slot(op).is_some_and(|slot| slot.header.hash() == hash)
    }

    /// Returns the entry at `op` if its payload is available.
    pub(super) fn entry(&self, op: Op) -> Option<Entry> {
        let slot = self.slot(op)?;
        let payload = match &slot.body {
            Body::Missing | Body::Faulty | Body::Evicted => return None,
            Body::Held(payload, _) | Body::Durable(payload) => payload.clone(),
        };
        Some(Entry::trusted(slot.header, payload))
    }

    pub(super) fn is_missing(&self, op: Op) -> bool {
        self.slot(op).is_some_and(Slot::is_missing)
    }

    /// Notes that the entry at `op` was staged in the journal with this ordinal.
    pub(super) fn note_recorded(&mut self, op: Op, ordinal: Ordinal) {
        self.slot_mut(op).expect("only entries of the log are recorded").recorded = Some(ordinal);
    }

    /// Returns the ordinal of the newest record of the entry at `op`.
    pub(super) fn recorded(&self, op: Op) -> Option<Ordinal> {
        self.slot(op)?.recorded
    }

    /// Returns the total size of the log's entries in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.slots.from(0).map(|slot| archived_bytes(&slot.header)).sum()
    }

    /// Returns true if the entry with this op and hash was ever durable on this disk.
    pub(super) fn was_durable(&self, op: Op, hash: Hash) -> bool {
        self.slot(op).is_some_and(|slot| slot.was_durable && slot.header.hash() == hash)
    }

    /// Returns true if the entry at `op` would survive a crash, in the journal or in the snapshot.
    pub(super) fn is_durable(&self, op: Op) -> bool {
        op <= self.covered_to
            || self.slot(op).is_some_and(|slot| matches!(slot.body, Body::Durable(_) | Body::Evicted))
    }

    /// Returns the lowest op above `op` that has no payload.
    pub(super) fn first_missing_above(&self, op: Op) -> Option<Op> {
        self.slots_above(op).find(|slot| slot.is_missing()).map(|slot| slot.header.op())
    }

    /// Returns the op up to which every slot above `released` is intact and has a durable record.
    pub(super) fn recorded_to(&self, released: Op) -> Op {
        self.recorded_to.max(released)
    }

    /// Advances `recorded_to`, given that all records up to the ordinal `durable` are durable.
    pub(super) fn advance_recorded(&mut self, released: Op, durable: Ordinal) {
        let is_recorded =
            |slot: &Slot| !slot.is_missing() && slot.recorded.is_some_and(|ordinal| ordinal <= durable);
        let mut op = self.recorded_to.max(released).max(self.base.op);
        while self.slot(op.next()).is_some_and(is_recorded) {
            op = op.next();
        }
        self.recorded_to = op;
    }

    /// Returns the lowest op above `op` whose payload was durable once but is now missing.
    pub(super) fn first_faulty_above(&self, op: Op) -> Option<Op> {
        let is_faulty = |slot: &&Slot| slot.is_missing() && slot.was_durable;
        self.slots_above(op).find(is_faulty).map(|slot| slot.header.op())
    }

    /// Returns the highest op, at most `to`, up to which every slot after `from` has its payload.
    pub(super) fn held_to(&self, from: Op, to: Op) -> Op {
        let mut held = from;
        while held < to && held < self.head_op() && !self.is_missing(held.next()) {
            held = held.next();
        }
        held
    }

    /// Appends an entry whose record was staged with `ordinal`.
    pub(super) fn append(&mut self, entry: Entry, ordinal: Ordinal) {
        self.push(*entry.header(), Body::Held(entry.into_payload(), ordinal), Some(ordinal));
    }

    /// Appends a header without its payload.
    pub(super) fn append_header(&mut self, header: EntryHeader) {
        self.push(header, Body::Missing, None);
    }

    /// Appends an entry recovered from the journal, intact or corrupt.
    pub(super) fn append_recovered(&mut self, ordinal: Ordinal, entry: &RecoveredEntry) {
        let body = match entry {
            RecoveredEntry::Whole(entry) => Body::Durable(entry.payload().clone()),
            RecoveredEntry::Faulty(_) => Body::Faulty,
        };
        self.push(*entry.header(), body, Some(ordinal));
        if let Some(slot) = self.slots.back_mut() {
            slot.was_durable = true;
        }
        self.advance_durable();
    }

    /// Notes that a snapshot covers the log up to `op`, so corrupt entries up to it need no repair.
    pub(super) fn cover(&mut self, op: Op) {
        assert!(op >= self.base.op, "no gap lies between a snapshot and the log");
        assert!(op <= self.head_op(), "a snapshot ends within the log");
        assert!(op >= self.covered_to, "snapshots only advance");
        self.covered_to = op;
        self.durable_to = self.durable_to.max(op);
        self.advance_durable();
    }

    /// Returns true if the log has the header of `entry` but lacks its payload.
    pub(super) fn wants(&self, entry: &Entry) -> bool {
        self.is_missing(entry.op()) && self.contains(entry.op(), entry.hash())
    }

    /// Fills in the payload of `entry`, whose record was staged with `ordinal`.
    pub(super) fn fill(&mut self, entry: &Entry, ordinal: Ordinal) {
        assert!(self.wants(entry), "op {} is not missing, or another entry's", entry.op());
        if let Some(slot) = self.slot_mut(entry.op()) {
            slot.body = Body::Held(entry.payload().clone(), ordinal);
        }
        self.note_recorded(entry.op(), ordinal);
    }

    /// Marks the entry at `op` durable if `written` is the ordinal of its pending record. The
    /// ordinals can differ: an entry can be truncated, received again and rewritten while its first
    /// write is still in flight.
    pub(super) fn mark_durable(&mut self, op: Op, written: Ordinal) {
        if let Some(slot) = self.slot_mut(op)
            && let Body::Held(payload, ordinal) = &mut slot.body
            && *ordinal == written
        {
            slot.body = Body::Durable(core::mem::take(payload));
            slot.was_durable = true;
        }
        self.advance_durable();
    }

    /// Removes all slots above `op`.
    pub(super) fn truncate_above(&mut self, op: Op) {
        assert!(op >= self.covered_to, "entries in a snapshot are never truncated");
        assert!(op <= self.head_op(), "a truncation lies within the log");
        let keep = usize_of(op.above(self.base.op));
        self.slots.truncate(keep);
        self.durable_to = self.durable_to.min(op);
        self.recorded_to = self.recorded_to.min(op);
    }

    /// Drops the slots up to `op`, which becomes the base.
    pub(super) fn forget_to(&mut self, op: Op) {
        if let Some(last) = self.slot(op.min(self.head_op())).map(|slot| slot.header) {
            self.slots.drop_front(usize_of(last.op().above(self.base.op)));
            self.base = Base::entry(last);
        }
        self.covered_to = self.covered_to.max(self.base.op);
    }

    /// Replaces the log up to `header` with a snapshot that ends there. Later slots are kept only
    /// if the log contains that entry. Returns true if it does.
    pub(super) fn install(&mut self, header: EntryHeader) -> bool {
        let joins = self.contains(header.op(), header.hash());
        if joins {
            self.forget_to(header.op());
        } else {
            self.slots.truncate(0);
            self.durable_to = header.op();
            self.recorded_to = self.recorded_to.min(header.op());
        }
        self.base = Base::entry(header);
        self.cover(header.op());
        joins
    }

    /// Prepends `entry`, which a snapshot covers. Does nothing and returns false unless `entry` is
    /// the log's base.
    pub(super) fn grow_downward(&mut self, entry: &Entry) -> bool {
        let header = *entry.header();
        if header.op() != self.base.op || header.hash() != self.base.hash {
            return false;
        }
        let Some(below) = Base::parent_of(&header) else { return false };
        assert!(header.op() <= self.covered_to, "only entries in a snapshot are prepended");
        let body = Body::Durable(entry.payload().clone());
        self.slots.push_front(Slot { header, body, was_durable: true, recorded: None });
        self.base = below;
        self.recorded_to = below.op;
        true
    }

    pub(super) fn is_evicted(&self, op: Op) -> bool {
        self.slot(op).is_some_and(|slot| matches!(slot.body, Body::Evicted))
    }

    /// Drops the payloads of commands up to `to` that `is_readable` accepts, except for the last `kept_bytes`.
    pub(super) fn evict(&mut self, to: Op, kept_bytes: u64, is_readable: impl Fn(&EntryHeader) -> bool) {
        self.evicted_to = self.evicted_to.max(self.base.op);
        // Each slot counts as a block at least, which bounds this scan.
        let cost = |slot: &Slot| u64::from(slot.header.payload_bytes()).max(u64_of(BLOCK_BYTES));
        let mut bytes: u64 =
            self.slots_above(self.evicted_to).take_while(|slot| slot.header.op() <= to).map(cost).sum();
        while bytes > kept_bytes
            && let Some(slot) = self.slot_mut(self.evicted_to.next())
        {
            bytes -= cost(slot);
            if matches!(slot.body, Body::Durable(_))
                && (slot.header.kind() == EntryKind::Commands || slot.header.changes_run())
                && is_readable(&slot.header)
            {
                slot.body = Body::Evicted;
            }
            self.evicted_to = self.evicted_to.next();
        }
    }

    pub(super) fn want_above(&mut self, op: Op) {
        self.wanted_above = Some(self.wanted_above.map_or(op, |earlier| earlier.min(op)));
    }

    /// Returns the lowest evicted entry that is wanted.
    pub(super) fn next_wanted(&mut self) -> Option<EntryHeader> {
        let above = self.wanted_above.take()?;
        let header = self.slots_above(above).find(|slot| matches!(slot.body, Body::Evicted))?.header;
        self.wanted_above = Some(header.op());
        Some(header)
    }

    /// Takes an evicted payload back. Without one, the entry is faulty, as it would be after a restart.
    pub(super) fn restore(&mut self, op: Op, payload: Option<Bytes>) {
        let Some(slot) = self.slot_mut(op).filter(|slot| matches!(slot.body, Body::Evicted)) else { return };
        slot.body = payload.map_or(Body::Faulty, Body::Durable);
        if slot.is_missing() {
            self.lost_payload = self.lost_payload.max(op);
        }
        self.evicted_to = self.evicted_to.min(op.previous().unwrap_or_default());
    }

    pub(super) fn lost_payload(&self) -> Op {
        self.lost_payload
    }

    fn push(&mut self, header: EntryHeader, body: Body, recorded: Option<Ordinal>) {
        assert!(
            self.can_follow(&header),
            "a log is a chain without gaps: {header} after op {}",
            self.head_op()
        );
        self.slots.push_back(Slot { header, body, was_durable: false, recorded });
    }

    fn advance_durable(&mut self) {
        while self.is_durable(self.durable_to.next()) {
            self.durable_to = self.durable_to.next();
        }
        assert!(self.durable_to <= self.head_op(), "only entries of the log are durable");
    }

    fn slots_above(&self, op: Op) -> impl Iterator<Item = &Slot> {
        self.slots.from(usize_of(op.max(self.base.op).above(self.base.op)))
    }

    fn slot(&self, op: Op) -> Option<&Slot> {
        self.slots.get(self.index(op)?)
    }

    fn slot_mut(&mut self, op: Op) -> Option<&mut Slot> {
        let index = self.index(op)?;
        self.slots.get_mut(index)
    }

    fn index(&self, op: Op) -> Option<usize> {
        let offset = op.get().checked_sub(self.base.op.next().get())?;
        (offset < u64_of(self.slots.len())).then(|| usize_of(offset))
    }
}
