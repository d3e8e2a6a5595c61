//! What has come from partitions of other topics, and was granted by which op there: names are forgotten after a while, and this is not.
//!
//! A place is kept until its source has said that nothing below is in hand there. What was granted before that is over, and comes too late.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Bound;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::PersistentMap;
use crate::events::api::answer::Published;
use crate::events::api::command::{GrantId, Source};
use crate::events::api::error::Refusal;
use crate::types::Op;

/// What has come from a source.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) struct Arrivals {
    pub from: Origin,
    /// By place in the ready sequence of the source.
    brought: PersistentMap<u64, Brought>,
}

/// What a snapshot holds of a source beside what has come from there.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct Origin {
    pub source: Source,
    /// Of what lies below this place, all that was granted up to this op is over there.
    settled: GrantId,
    /// Up to here it was last looked for what can be forgotten.
    looked: u64,
}

/// The last delivery that has brought an event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct Brought {
    /// The op that granted it.
    granted: Op,
    /// Why it was refused: an earlier delivery of it is over, and a later one may be accepted.
    refused: Option<Box<Refusal>>,
}

impl Arrivals {
    pub(in crate::events) fn new(source: Source) -> Self {
        Self::restored(Origin { source, settled: GrantId::default(), looked: 0 })
    }

    pub(in crate::events) fn restored(from: Origin) -> Self {
        Self { from, brought: PersistentMap::default() }
    }

    /// The source tells how far it is. What it has settled is forgotten; no more than `most` places are looked at.
    pub(in crate::events) fn hear(&mut self, settled: GrantId, most: usize) {
        // Whoever forwards may have heard less than another one before. And what is redriven, or sought again, is in hand below what was
        // settled: what was over before that still is.
        let known = self.from.settled;
        if settled.op >= known.op && settled.seq >= known.seq {
            self.from.settled = settled;
        }
        let mut over = Vec::new();
        let mut seen = 0;
        let below = self.brought.range(Bound::Included(&self.from.looked));
        for (seq, brought) in below.take_while(|(seq, _)| **seq < self.from.settled.seq).take(most) {
            if self.is_over(GrantId { op: brought.granted, seq: *seq }) {
                over.push(*seq);
            }
            (seen, self.from.looked) = (seen + 1, *seq + 1);
        }
        for seq in over {
            self.brought.remove(&seq);
        }
        if seen < most {
            self.from.looked = 0;
        }
    }

    /// Whether this delivery is over at the source.
    fn is_over(&self, grant: GrantId) -> bool {
        grant.op <= self.from.settled.op && grant.seq < self.from.settled.seq
    }

    /// What is to be said of this delivery if that is known: none when its event is here, or it is over. Nobody waits for one that is.
    pub(in crate::events) fn known(&mut self, grant: GrantId) -> Option<Option<Published>> {
        match self.brought.get_mut(&grant.seq) {
            Some(Brought { granted, refused: Some(why) }) => match grant.op.cmp(granted) {
                Ordering::Less => Some(None),
                Ordering::Equal => Some(Some(Published::Refused((**why).clone()))),
                Ordering::Greater => None,
            },
            Some(last) => {
                last.granted = last.granted.max(grant.op);
                Some(None)
            }
            None => self.is_over(grant).then_some(None),
        }
    }

    /// The places behind `after`.
    pub(in crate::events) fn saved(&self, after: Option<u64>) -> impl Iterator<Item = (u64, Brought)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.brought.range(from).map(|(seq, brought)| (*seq, brought.clone()))
    }

    /// This delivery has brought its event, which was accepted or refused.
    pub(in crate::events) fn note(&mut self, grant: GrantId, refused: Option<Refusal>) {
        self.restore(grant.seq, Brought { granted: grant.op, refused: refused.map(Box::new) });
    }

    pub(in crate::events) fn restore(&mut self, seq: u64, brought: Brought) {
        self.brought.insert(seq, brought);
    }

    /// Forgets a place; whether there was any.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        self.brought.pop_first().is_some()
    }

    /// Whether nothing has to be known of what came.
    pub(in crate::events) fn is_idle(&self) -> bool {
        self.brought.is_empty()
    }
}
