//! The storage of a replica: its log, its hard state and its snapshot.

mod memory;
mod records;
mod wal;

use std::io;

use chronon_core::consensus::raft::HardState;
pub use memory::MemoryLogStorage;
pub use records::{RaftEntry, RaftSnapshot};
pub use wal::WalLogStorage;

/// The storage of one replica. Indexes start at 1.
///
/// Writes may be buffered until [`RaftLogStorage::sync`]. A crash must leave a prefix of them, each
/// whole, that includes all synced ones. Any error stops the replica.
pub trait RaftLogStorage {
    /// Stores entries. Each follows the last one, or replaces only the entry at its own index.
    fn append(&mut self, entries: Vec<RaftEntry>) -> io::Result<()>;

    /// Returns the entry at `index`, unless it is compacted or beyond the end.
    fn get(&self, index: u64) -> io::Result<Option<RaftEntry>> {
        Ok(self.range(index, index.saturating_add(1))?.pop())
    }

    /// Returns the stored entries from `start` up to, but not including, `end`.
    fn range(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>>;

    /// Returns the index after the snapshot, or 1 without a snapshot.
    fn first_index(&self) -> u64;

    /// Returns the index of the last entry, or `first_index() - 1` without entries.
    fn last_index(&self) -> u64;

    /// Removes the entries after `index`.
    fn truncate_after(&mut self, index: u64) -> io::Result<()>;

    /// Returns the last hard state, if one was stored.
    fn hard_state(&self) -> io::Result<Option<HardState>>;

    /// Replaces the hard state.
    fn set_hard_state(&mut self, state: HardState) -> io::Result<()>;

    /// Returns the last snapshot, if one was stored.
    fn snapshot(&self) -> io::Result<Option<RaftSnapshot>>;

    /// Replaces the snapshot with a later one, and removes the entries that it covers.
    fn save_snapshot(&mut self, snapshot: RaftSnapshot) -> io::Result<()>;

    /// Makes all earlier writes durable. It is also called when there are none.
    fn sync(&mut self) -> io::Result<()>;
}
