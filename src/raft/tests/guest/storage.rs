//! A storage that records its calls, so that the guest can execute them on the simulated disk.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use chronon_testbed::process::buggify;

use crate::{HardState, MemoryLogStorage, RaftEntry, RaftLogStorage, RaftSnapshot};

pub(super) enum DiskCall {
    Append(Vec<u8>),
    Sync,
}

/// The calls that have not reached the disk yet, oldest first.
pub(super) type DiskCalls = Rc<RefCell<VecDeque<DiskCall>>>;

/// Writes one record for each change, so a crash can separate any two changes.
pub(super) struct RecordingStorage {
    cache: MemoryLogStorage,
    calls: DiskCalls,
    is_dirty: bool,
}

impl RecordingStorage {
    pub(super) fn recover(records: Vec<Vec<u8>>, calls: DiskCalls) -> io::Result<Self> {
        // After a kill, the records may be readable without being durable.
        let mut storage = Self { cache: MemoryLogStorage::new(), calls, is_dirty: true };
        for record in records {
            storage.load(&record)?;
        }
        Ok(storage)
    }

    /// Corrupts the data of the oldest entry, as a read of a damaged sector would.
    pub(super) fn corrupt_an_entry(&mut self) -> io::Result<()> {
        let entries = self.range(self.first_index(), self.last_index() + 1)?;
        let Some(entry) = entries.iter().find(|entry| entry.data().is_some_and(|data| !data.is_empty()))
        else {
            return Ok(());
        };
        let mut bytes = entry.to_bytes();
        *bytes.last_mut().expect("the entry has data") ^= 1;
        self.cache.append(vec![RaftEntry::from_bytes(&bytes.into())?])
    }

    fn write(&mut self, tag: u8, body: &[u8]) -> io::Result<()> {
        // With one failure in 64 writes, the cluster still makes progress.
        if (0..3).all(|_| buggify("full-disk")) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let record = [&[tag], body].concat();
        self.load(&record)?;
        self.calls.borrow_mut().push_back(DiskCall::Append(record));
        self.is_dirty = true;
        Ok(())
    }

    fn load(&mut self, record: &[u8]) -> io::Result<()> {
        let body = Bytes::copy_from_slice(&record[1..]);
        match record[0] {
            ENTRY => self.cache.append(vec![RaftEntry::from_bytes(&body)?]),
            TRUNCATION => {
                self.cache.truncate_after(u64::from_le_bytes(body[..].try_into().map_err(io::Error::other)?))
            }
            HARD_STATE => self.cache.set_hard_state(HardState::from_bytes(&body).map_err(io::Error::other)?),
            SNAPSHOT => self.cache.save_snapshot(RaftSnapshot::from_bytes(body)?),
            tag => unreachable!("no record has the tag {tag}"),
        }
    }
}

impl RaftLogStorage for RecordingStorage {
    fn append(&mut self, entries: Vec<RaftEntry>) -> io::Result<()> {
        for entry in entries {
            self.write(ENTRY, &entry.to_bytes())?;
        }
        Ok(())
    }

    fn range(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.cache.range(start, end)
    }

    fn first_index(&self) -> u64 {
        self.cache.first_index()
    }

    fn last_index(&self) -> u64 {
        self.cache.last_index()
    }

    fn truncate_after(&mut self, index: u64) -> io::Result<()> {
        self.write(TRUNCATION, &index.to_le_bytes())
    }

    fn hard_state(&self) -> io::Result<Option<HardState>> {
        self.cache.hard_state()
    }

    fn set_hard_state(&mut self, state: HardState) -> io::Result<()> {
        self.write(HARD_STATE, &state.to_bytes())
    }

    fn snapshot(&self) -> io::Result<Option<RaftSnapshot>> {
        self.cache.snapshot()
    }

    fn save_snapshot(&mut self, snapshot: RaftSnapshot) -> io::Result<()> {
        self.write(SNAPSHOT, snapshot.as_bytes())
    }

    fn sync(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_dirty) {
            self.calls.borrow_mut().push_back(DiskCall::Sync);
        }
        Ok(())
    }
}

const ENTRY: u8 = 0;
const TRUNCATION: u8 = 1;
const HARD_STATE: u8 = 2;
const SNAPSHOT: u8 = 3;
