//! Deduplication of events that are forwarded from one topic to another.
//!
//! Message ids are forgotten after a window, which is not enough for exactly-once forwarding. The
//! target therefore records each sequence number of the source with the op that granted it. A
//! record stays until the source's watermark passes it. A delivery below the watermark has
//! finished, so the target ignores it if it arrives late.
//!
//! A single cursor would not work, because events overtake each other. A watermark covers only the ops before its
//! own, because a later command of the same entry may grant the event again.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Bound;

use crate::events::api::answer::Published;
use crate::events::api::error::Refusal;
use crate::events::api::values::{GrantId, Source};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::Op;

/// The deduplication state for one source.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) struct ForwardDedup {
    pub from: Origin,
    /// Received events, by their sequence number at the source.
    received: PersistentMap<u64, Received>,
}

/// The snapshot row of a source, without its received events.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Origin {
    pub source: Source,
    /// The source's watermark: below its `seq`, every grant up to its `op` has finished.
    settled: GrantId,
    /// The sequence number at which the scan for obsolete records resumes.
    looked: u64,
}

/// The last delivery by which an event arrived.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Received {
    /// The op that granted it.
    pub granted: Op,
    /// The reason, if the event was refused. Earlier deliveries are then ignored, and a later one
    /// may be accepted.
    pub refused: Option<Box<Refusal>>,
}

impl ForwardDedup {
    pub(in crate::events) fn new(source: Source) -> Self {
        Self::restored(Origin { source, settled: GrantId::default(), looked: 0 })
    }

    pub(in crate::events) fn restored(from: Origin) -> Self {
        Self { from, received: PersistentMap::default() }
    }

    /// Advances the source's watermark and drops the records below it. Examines at most `most`
    /// records.
    pub(in crate::events) fn advance(&mut self, settled: GrantId, most: usize) {
        // The watermark never moves back. A forwarder may know less than its predecessor, and a
        // redrive or seek reopens events below the watermark, but finished grants stay finished.
        let known = self.from.settled;
        if settled.op >= known.op && settled.seq >= known.seq {
            self.from.settled = settled;
        }
        let mut over = Vec::new();
        let mut seen = 0;
        let below = self.received.range(Bound::Included(&self.from.looked));
        for (seq, received) in below.take_while(|(seq, _)| **seq < self.from.settled.seq).take(most) {
            if self.is_over(GrantId { op: received.granted, seq: *seq }) {
                over.push(*seq);
            }
            (seen, self.from.looked) = (seen + 1, *seq + 1);
        }
        for seq in over {
            self.received.remove(&seq);
        }
        if seen < most {
            self.from.looked = 0;
        }
    }

    /// Returns true if this delivery has finished at the source.
    fn is_over(&self, grant: GrantId) -> bool {
        grant.op <= self.from.settled.op && grant.seq < self.from.settled.seq
    }

    /// Returns false if [`Self::known`] has no result for this delivery.
    pub(in crate::events) fn may_know(&self, grant: GrantId) -> bool {
        self.received.get(&grant.seq).is_some() || self.is_over(grant)
    }

    /// Returns true if a further delivery of this event would be ignored, because it has arrived.
    pub(in crate::events) fn has_accepted(&self, seq: u64) -> bool {
        self.received.get(&seq).is_some_and(|received| received.refused.is_none())
    }

    /// Returns the result for a delivery if it is already decided. The inner `None` means that the
    /// event has arrived or the delivery has finished; no forwarder waits for a finished one.
    pub(in crate::events) fn known(&mut self, grant: GrantId) -> Option<Option<Published>> {
        match self.received.get_mut(&grant.seq) {
            Some(Received { granted, refused: Some(why) }) => match grant.op.cmp(granted) {
                Ordering::Less => Some(None),
                Ordering::Equal => Some(Some(Published::Refused(Refusal::clone(why)))),
                Ordering::Greater => None,
            },
            Some(last) => {
                last.granted = last.granted.max(grant.op);
                Some(None)
            }
            None => self.is_over(grant).then_some(None),
        }
    }

    /// Returns the records after `after`.
    pub(in crate::events) fn saved(&self, after: Option<u64>) -> impl Iterator<Item = (u64, Received)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.received.range(from).map(|(seq, received)| (*seq, received.clone()))
    }

    /// Records that a delivery's event was accepted or refused.
    pub(in crate::events) fn note(&mut self, grant: GrantId, refused: Option<Refusal>) {
        self.restore(grant.seq, Received { granted: grant.op, refused: refused.map(Box::new) });
    }

    pub(in crate::events) fn restore(&mut self, seq: u64, received: Received) {
        self.received.insert(seq, received);
    }

    /// Drops one record. Returns false if there is none.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        self.received.pop_first().is_some()
    }

    /// Returns true if the source has no records.
    pub(in crate::events) fn is_idle(&self) -> bool {
        self.received.is_empty()
    }
}
