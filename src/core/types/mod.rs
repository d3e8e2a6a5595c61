//! Basic types that all other modules share: ids, time units, hashes, log entries, memberships, and
//! their text notation.

#[macro_use]
pub mod notation;
mod assignment;
mod blob;
mod boot;
mod commit_index;
mod entry;
mod group;
mod hash;
#[macro_use]
mod marks;
mod membership;
mod numbers;
mod prng;
mod protocol;
mod quorum;
mod raft_marks;
#[doc(hidden)]
pub mod slices;
#[cfg(test)]
mod tests;
mod time;
mod time_reset;

pub use assignment::{AssignedGroup, Assignment, NODE_REPLICAS_MAX, PLACED_NODES_MAX};
pub use blob::Blob;
pub use boot::BootId;
pub use commit_index::CommitIndex;
pub(crate) use entry::StoredKind;
pub use entry::{ENTRY_HEADER_BYTES, Entry, EntryError, EntryHeader, EntryKind};
pub use group::{ARCHIVE_CHUNK_BYTES, Archiving, GroupInit, GroupInitError, VOTERS_MAX};
pub use hash::{Hash, Hasher};
pub use marks::{Mark, Marks, NoMarks};
pub use membership::{ADDRESS_BYTES_MAX, LEARNERS_MAX, Membership, MembershipChange, MembershipError};
pub use notation::{Notation, NotationError, Scanner};
pub use numbers::{
    ClientId, ClusterId, Epoch, GroupId, Incarnation, NodeId, Op, Ordinal, RequestNumber, SessionId, View,
    u64_of, usize_of,
};
pub use prng::Prng;
pub use protocol::{Protocol, Protocols, UnknownProtocol};
pub use quorum::{Majority, Quorums, ReplicaSet};
pub use raft_marks::RaftMark;
pub use time::{Monotonic, Nanos, Now, Timestamp, Wall};
#[doc(hidden)]
pub use time_reset::{CLOCK_JUMP_MAX, TimeReset};
