//! The transactions that a consensus group takes part in, and those that it has resolved.

use alloc::collections::BTreeSet;
use core::ops::Bound;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{IntervalSet, PersistentMap};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Participants {
    /// Every transaction below this number is resolved.
    floor: u64,
    /// The resolved ones from the floor on.
    resolved: IntervalSet,
    open: PersistentMap<u64, Participant>,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Participant {
    /// The numbers of the partitions that may hold staged work.
    pub partitions: BTreeSet<u32>,
    pub is_sealed: bool,
    pub has_refusal: bool,
}

/// A snapshot row.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct ParticipantRow(ParticipantKey, Participant);

/// The key of a row. Rows are written in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum ParticipantKey {
    Floor(u64),
    Resolved(u64),
    Open(u64),
}

impl Participants {
    /// Returns the record of a transaction, which is added if it is new, or `None` once it is resolved.
    pub(in crate::events) fn join(&mut self, transaction: u64) -> Option<&mut Participant> {
        if transaction < self.floor || self.resolved.contains(transaction) {
            return None;
        }
        if !self.open.contains_key(&transaction) {
            self.open.insert(transaction, Participant::default());
        }
        self.open.get_mut(&transaction)
    }

    /// Returns the transactions that are not resolved here, oldest first.
    pub(in crate::events) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.open.iter().map(|(number, _)| *number)
    }

    /// Returns the partitions that may hold a transaction's work, in ascending order.
    pub(in crate::events) fn partitions(&self, transaction: u64) -> impl Iterator<Item = &u32> {
        self.open.get(&transaction).into_iter().flat_map(|participant| &participant.partitions)
    }

    /// Marks a transaction as resolved. Returns the partitions that may hold its work.
    pub(in crate::events) fn resolve(&mut self, transaction: u64) -> BTreeSet<u32> {
        if (self.floor..u64::MAX).contains(&transaction) {
            self.resolved.insert(transaction);
        }
        self.open.remove(&transaction).unwrap_or_default().partitions
    }

    pub(in crate::events) fn raise_floor(&mut self, floor: u64) {
        self.floor = self.floor.max(floor);
        while let Some(first) = self.resolved.first().filter(|first| *first < self.floor) {
            self.resolved.remove(first);
        }
    }

    /// Returns the rows after `after`.
    pub(in crate::events) fn saved(
        &self,
        after: Option<ParticipantKey>,
    ) -> impl Iterator<Item = (ParticipantKey, ParticipantRow)> {
        let (resolved, open) = match after {
            None | Some(ParticipantKey::Floor(_)) => (Some(None), Bound::Unbounded),
            Some(ParticipantKey::Resolved(last)) => (Some(Some(last)), Bound::Unbounded),
            Some(ParticipantKey::Open(last)) => (None, Bound::Excluded(last)),
        };
        let floor = (after.is_none() && self.floor > 0).then_some(ParticipantKey::Floor(self.floor));
        let resolved = resolved.into_iter().flat_map(|last| self.resolved.behind(last));
        let bare = floor.into_iter().chain(resolved.map(ParticipantKey::Resolved));
        let open =
            self.open.range(open.as_ref()).map(|(number, of)| (ParticipantKey::Open(*number), of.clone()));
        bare.map(|key| (key, Participant::default()))
            .chain(open)
            .map(|(key, of)| (key, ParticipantRow(key, of)))
    }

    pub(in crate::events) fn restore(&mut self, ParticipantRow(key, participant): ParticipantRow) {
        match key {
            ParticipantKey::Floor(floor) => self.floor = floor,
            ParticipantKey::Resolved(number) => _ = self.resolved.insert(number),
            ParticipantKey::Open(number) => drop(self.open.insert(number, participant)),
        }
    }
}
