//! A storage in memory.

use std::collections::BTreeMap;
use std::io;

use chronon_core::consensus::raft::HardState;

use super::RaftLogStorage;
use super::records::{RaftEntry, RaftSnapshot, invalid_input};

/// A storage that is lost with its process, for tests. A replica that lost it must rejoin under a
/// new node id.
#[derive(Clone, Debug, Default)]
pub struct MemoryLogStorage {
    pub(super) entries: BTreeMap<u64, RaftEntry>,
    pub(super) hard_state: Option<HardState>,
    pub(super) snapshot: Option<RaftSnapshot>,
}

impl MemoryLogStorage {
    /// Creates an empty storage.
    pub fn new() -> Self {
        Self::default()
    }
}

impl RaftLogStorage for MemoryLogStorage {
    fn append(&mut self, entries: Vec<RaftEntry>) -> io::Result<()> {
        let first = self.first_index();
        let mut next = self.last_index() + 1;
        for index in entries.iter().map(RaftEntry::index) {
            if !(first..=next).contains(&index) {
                return Err(invalid_input(format!(
                    "cannot append index {index}: the log takes {first} to {next}"
                )));
            }
            next = next.max(index + 1);
        }
        self.entries.extend(entries.into_iter().map(|entry| (entry.index(), entry)));
        Ok(())
    }

    fn range(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        Ok(self.entries.range(start..end.max(start)).map(|(_, entry)| entry.clone()).collect())
    }

    fn first_index(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, RaftSnapshot::index) + 1
    }

    fn last_index(&self) -> u64 {
        self.entries.last_key_value().map_or(self.first_index() - 1, |(index, _)| *index)
    }

    fn truncate_after(&mut self, index: u64) -> io::Result<()> {
        self.entries.split_off(&index.saturating_add(1));
        Ok(())
    }

    fn hard_state(&self) -> io::Result<Option<HardState>> {
        Ok(self.hard_state.clone())
    }

    fn set_hard_state(&mut self, state: HardState) -> io::Result<()> {
        self.hard_state = Some(state);
        Ok(())
    }

    fn snapshot(&self) -> io::Result<Option<RaftSnapshot>> {
        Ok(self.snapshot.clone())
    }

    fn save_snapshot(&mut self, snapshot: RaftSnapshot) -> io::Result<()> {
        let index = snapshot.index();
        let stored = self.first_index() - 1;
        if index <= stored {
            return Err(invalid_input(format!(
                "the snapshot at {index} is not after the stored one at {stored}"
            )));
        }
        self.entries = self.entries.split_off(&(index + 1));
        self.snapshot = Some(snapshot);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}
