//! Unstable: the commands and queries by which a broker moves settled events to object storage.

use alloc::vec::Vec;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Hash, Op};

/// An object that holds the commands of consecutive log entries, after an index of them.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct HistoryObject {
    /// The first op that it covers.
    pub first: Op,
    /// The op after the last one.
    pub end: Op,
    /// The length of the index.
    pub index_bytes: u32,
    /// The hash of the index, which in turn has a hash of each entry.
    pub index_hash: Hash,
}

/// A change of the list of objects. It is malformed until schema 3 is active.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum HistoryCommand {
    /// Adds an object that has been stored and read back, if it leaves out no entry that an event refers to.
    Record(HistoryObject),
    /// Lets the nodes drop the entries below an op, if no other release has come since `revision` was read.
    Release {
        /// No unfinished event refers to an earlier entry.
        below: Op,
        /// See [`HistoryView::revision`].
        revision: u64,
    },
    /// Removes the deleted objects with these ends, unless an event refers to them.
    Forget(Vec<Op>),
}

/// The objects that no event refers to, among some consecutive ones.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct UnusedObjects {
    /// In the order of the log.
    pub objects: Vec<HistoryObject>,
    /// The end of the last object that was examined, unless that was the last of all.
    pub next: Option<Op>,
}

/// The progress of one consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct HistoryView {
    /// Each entry below this op that an event refers to is in an object.
    pub uploaded: Op,
    /// The nodes need no entry below this op.
    pub released: Op,
    /// The number of releases so far.
    pub revision: u64,
    /// The number of objects.
    pub objects: u64,
    /// No event refers to an entry below this op.
    pub first_reference: Option<Op>,
    /// Likewise for the partitions that retain settled events.
    pub first_with_history: Option<Op>,
    /// The first entry from `uploaded` on that an event may refer to.
    pub next_to_upload: Option<Op>,
    /// Likewise from `released` on.
    pub next_to_release: Option<Op>,
    /// The first entry with an event that a transaction has staged.
    pub first_staged: Option<Op>,
}
