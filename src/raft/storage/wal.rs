//! A storage on the server's journal. It drives the storage engine with blocking calls.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use chronon_core::codec;
use chronon_core::consensus::raft::HardState;
use chronon_core::engine::{
    DiskOut, Engine, EngineConfig, EngineEvent, Identity, LogWriter, Opened, Record, RecoveredEntry,
    SnapshotBody, VirtualDisk,
};
use chronon_core::types::{EntryHeader, GroupId, Monotonic, NoMarks, NodeId, Op, Protocol};
use chronon_server::disk::sync_disk::{self, SyncDisk};
use chronon_server::disk::{self, DataDirectory};
use chronon_server::wake::Wake;

use super::records::{RaftEntry, RaftSnapshot, invalid_data, invalid_input};
use super::{MemoryLogStorage, RaftLogStorage};
use crate::config::{ENTRY_BYTES_MAX, RaftConfig};
use crate::error::RaftError;

/// A durable storage in a data directory, which it locks. The snapshot and the entries after it are
/// also kept in memory.
pub struct WalLogStorage {
    group: GroupId,
    cache: MemoryLogStorage,
    engine: Engine,
    disk: SyncDisk,
    wake: Wake,
    /// Number of disk operations in flight.
    in_flight: usize,
    began: Instant,
}

impl WalLogStorage {
    /// Opens the storage in `path`, or creates it if the directory is missing or empty.
    ///
    /// # Errors
    /// [`RaftError::Config`] if the directory belongs to another replica. [`RaftError::Io`] if it
    /// is in use or unreadable.
    pub fn open(
        path: impl AsRef<Path>,
        topic: &str,
        partition: u32,
        config: &RaftConfig,
    ) -> Result<Self, RaftError> {
        let path = path.as_ref();
        let init = config.group(topic, partition)?;
        let cluster = init.cluster;
        let group = init.group;
        let node = NodeId::new(config.node_id);
        let identity = Identity { cluster, node, groups: vec![init] };
        if !disk::contents(path).is_ok_and(|mut entries| entries.next().is_some()) {
            let protocols = [(group, Protocol::Raft)].into_iter().collect();
            sync_disk::format_with(path, &identity, &protocols).map_err(io::Error::other)?;
        }
        let directory = DataDirectory::open_to_serve(path).map_err(io::Error::other)?;
        let stored = directory.identity().map_err(io::Error::other)?;
        if stored != identity {
            let path = path.display();
            let stored = describe(&stored);
            let wanted = describe(&identity);
            return Err(RaftError::Config(format!("{path} belongs to {stored}, not to {wanted}")));
        }
        let wake = Wake::new()?;
        let disk = SyncDisk::start(Arc::new(directory), wake.clone())?;
        let cache = MemoryLogStorage::new();
        let engine = Engine::new(engine_config());
        let mut wal = Self { group, cache, engine, disk, wake, in_flight: 0, began: Instant::now() };
        let nonce = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        wal.drive(|engine, _, out| engine.start(cluster, node, nonce, out));
        wal.wait_until(|wal| wal.engine.writer().is_some())?;
        Ok(wal)
    }

    fn load(&mut self, mut opened: Opened) -> io::Result<()> {
        if let Some(op) = opened.lost.get(&self.group) {
            return Err(invalid_data(format!(
                "the snapshot at index {op} is corrupt; rejoin under a new node id"
            )));
        }
        let log = opened.logs.remove(&self.group).unwrap_or_default();
        self.cache.snapshot =
            opened.snapshots.remove(&self.group).map(RaftSnapshot::from_bytes).transpose()?;
        self.cache.hard_state =
            log.hard_state.map(|(_, state)| codec::decode(&state)).transpose().map_err(invalid_data)?;
        let entries = log.entries.range(Op::new(self.cache.first_index())..);
        self.cache.entries = entries.map(|(op, (_, entry))| (op.get(), RaftEntry(entry.clone()))).collect();
        Ok(())
    }

    /// Calls the engine and submits the disk operations that it asks for.
    fn drive<R>(&mut self, call: impl FnOnce(&mut Engine, Monotonic, &mut DiskOut<'_>) -> R) -> R {
        let now = Monotonic::from_nanos(self.began.elapsed().as_nanos() as u64);
        let mut ops = Vec::new();
        let result = call(&mut self.engine, now, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
        self.in_flight += ops.len();
        ops.into_iter().for_each(|op| self.disk.submit(op));
        result
    }

    fn wait_until(&mut self, is_done: impl Fn(&mut Self) -> bool) -> io::Result<()> {
        loop {
            let mut completions = Vec::new();
            self.disk.poll(&mut completions);
            self.in_flight -= completions.len();
            for done in completions {
                let event = self.drive(|engine, now, out| engine.on_done(now, done, out));
                if let Some(EngineEvent::Opened(opened)) = event.map_err(io::Error::other)? {
                    self.load(opened)?;
                }
            }
            self.drive(Engine::flush);
            if is_done(self) {
                return Ok(());
            }
            if self.in_flight == 0 {
                self.writer()?;
                return Err(io::Error::new(io::ErrorKind::StorageFull, "the journal has no space left"));
            }
            self.wake.wait()?;
        }
    }

    /// Writes the barrier mark that tells recovery that the last flush was durable. Without it, a
    /// corrupt last flush looks torn and is dropped.
    fn close(&mut self) -> io::Result<()> {
        self.sync()?;
        if let Some(due) = self.engine.deadline() {
            self.drive(|engine, now, out| engine.flush(now.max(due), out));
        }
        self.wait_until(|wal| wal.in_flight == 0)
    }

    fn writer(&mut self) -> io::Result<&mut LogWriter> {
        self.engine.writer().ok_or_else(|| io::Error::other("the journal stopped after an earlier error"))
    }

    /// Refuses an entry that the journal could not write, or read back.
    fn check(&self, header: &EntryHeader) -> io::Result<()> {
        let cause = if header.group() != self.group {
            format!("it belongs to partition {}, not to {}", header.group(), self.group)
        } else if header.payload_bytes() as usize > ENTRY_BYTES_MAX {
            format!("it has {} bytes, and the limit is {ENTRY_BYTES_MAX}", header.payload_bytes())
        } else if let Err(error) = EntryHeader::from_layout(&header.to_layout()) {
            error.to_string()
        } else {
            return Ok(());
        };
        Err(invalid_input(format!("cannot append index {}: {cause}", header.op())))
    }
}

impl RaftLogStorage for WalLogStorage {
    fn append(&mut self, entries: Vec<RaftEntry>) -> io::Result<()> {
        entries.iter().try_for_each(|entry| self.check(entry.0.header()))?;
        self.cache.append(entries.clone())?;
        for RaftEntry(entry) in entries {
            self.writer()?.append(match entry {
                RecoveredEntry::Whole(entry) => Record::Entry(entry),
                RecoveredEntry::Faulty(header) => Record::FaultyEntry(header),
            });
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
        if index < self.last_index() {
            let record = Record::Truncation { group: self.group, above: Op::new(index) };
            self.writer()?.append(record);
        }
        self.cache.truncate_after(index)
    }

    fn hard_state(&self) -> io::Result<Option<HardState>> {
        self.cache.hard_state()
    }

    fn set_hard_state(&mut self, state: HardState) -> io::Result<()> {
        let record = Record::HardState { group: self.group, state: codec::encode(&state).into() };
        self.writer()?.append(record);
        self.cache.set_hard_state(state)
    }

    fn snapshot(&self) -> io::Result<Option<RaftSnapshot>> {
        self.cache.snapshot()
    }

    fn save_snapshot(&mut self, snapshot: RaftSnapshot) -> io::Result<()> {
        let group = self.group;
        let op = Op::new(snapshot.index());
        let mut body = SnapshotBody::new(engine_config().snapshot_chunk_bytes);
        body.put(snapshot.as_bytes());
        self.cache.save_snapshot(snapshot)?;
        // The old record of the hard state would pin its segment.
        if let Some(state) = self.cache.hard_state()? {
            self.set_hard_state(state)?;
        }
        self.sync()?;
        self.wait_until(|wal| wal.engine.can_save_snapshot())?;
        self.drive(|engine, _, out| engine.save_snapshot(group, op, body, out));
        self.wait_until(|wal| wal.engine.saved(group) >= op)?;
        self.drive(|engine, _, out| engine.set_floors([(group, op)].into_iter(), out))
            .map_err(io::Error::other)
    }

    fn sync(&mut self) -> io::Result<()> {
        let last = self.writer()?.last();
        self.wait_until(|wal| wal.engine.writer().is_some_and(|writer| writer.durable() >= last))
    }
}

impl Drop for WalLogStorage {
    fn drop(&mut self) {
        if self.engine.writer().is_some()
            && let Err(error) = self.close()
        {
            tracing::warn!("cannot close the journal of partition {}: {error}", self.group);
        }
    }
}

fn engine_config() -> EngineConfig {
    EngineConfig { segment_bytes: 8 << 20, flush_bytes_max: 2 << 20, ..EngineConfig::default() }
}

fn describe(identity: &Identity) -> String {
    let groups = identity.groups.iter().map(|init| {
        let voters: Vec<u64> = init.voters.iter().map(|voter| voter.get()).collect();
        format!("{:?} number {} with first voters {voters:?}", init.kind, init.group)
    });
    format!("node {} ({})", identity.node, groups.collect::<Vec<_>>().join("; "))
}
