//! The places of the large payloads that this process has written to the journal.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::SortedMap;
use crate::types::{EntryHeader, GroupId, Hash, Op};

/// The place of a payload in a segment's file.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct PayloadPlace {
    pub slot: u32,
    pub offset: u64,
    pub file_bytes: u64,
}

/// The newest record of each entry.
#[derive(Clone, Debug, Default)]
pub(super) struct Payloads(SortedMap<(GroupId, Op), Written>);

#[derive(Clone, Copy, Debug)]
struct Written {
    entry: Hash,
    flush: u64,
    place: PayloadPlace,
}

impl Payloads {
    pub(super) fn add(&mut self, header: &EntryHeader, flush: u64, place: PayloadPlace) {
        self.0.insert((header.group(), header.op()), Written { entry: header.hash(), flush, place });
    }

    /// Returns the place of an entry's payload, if its flush is not above `barrier`.
    pub(super) fn get(&self, header: &EntryHeader, barrier: u64) -> Option<PayloadPlace> {
        let written = self.0.get(&(header.group(), header.op()))?;
        (written.entry == header.hash() && written.flush <= barrier).then_some(written.place)
    }

    pub(super) fn forget_below(&mut self, first_flush: u64) {
        self.0.retain(|_, written| written.flush >= first_flush);
    }
}
