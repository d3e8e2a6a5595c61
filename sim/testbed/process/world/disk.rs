//! A node's disk as a guest sees it: byte-addressed writes to a page cache, over durable blocks.

use crate::env::disk::{CachedWrite, Device, DiskModel};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::WorldTime;

pub(super) struct Disk {
    device: Device,
    /// The readable contents, in whole blocks up to the last one written.
    cache: Vec<u8>,
    /// The contents that are certain to survive a power loss. As long as `cache`.
    durable: Vec<u8>,
    /// The blocks that no sync covers yet, in the order of their writes.
    unsynced: Vec<CachedWrite<(), Vec<u8>>>,
    /// The end of the last byte written.
    written: u64,
    /// Counts operations and crashes, and keys the draws about them.
    serial: u64,
    /// The time at which the latest sync is due.
    busy_until: WorldTime,
}

/// A sync in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct SyncId(u64);

impl Disk {
    pub(super) fn new(node: u64, sync_ns: u64, randomness: Randomness) -> Self {
        let model = DiskModel { atomic_unit: 512, barrier_ns: sync_ns, ..DiskModel::default() };
        Self {
            device: Device { entity: node, model, randomness },
            cache: Vec::new(),
            durable: Vec::new(),
            unsynced: Vec::new(),
            written: 0,
            serial: 1,
            busy_until: WorldTime::ZERO,
        }
    }

    pub(super) fn contents(&self) -> &[u8] {
        &self.cache[..self.written as usize]
    }

    pub(super) fn branch(&mut self, randomness: Randomness) {
        self.device.randomness = randomness;
    }

    /// Writes to the cache. The write completes at once, so writes to one block stay in order.
    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        let start = offset as usize;
        let end = start + data.len();
        let blocks = start / BLOCK_BYTES * BLOCK_BYTES..end.next_multiple_of(BLOCK_BYTES);
        self.cache.resize(self.cache.len().max(blocks.end), 0);
        self.durable.resize(self.cache.len(), 0);
        self.cache[start..end].copy_from_slice(data);
        self.written = self.written.max(end as u64);
        self.serial += 1;
        let offset = blocks.start as u64;
        self.unsynced.push(CachedWrite {
            serial: self.serial,
            file: (),
            offset,
            data: self.cache[blocks].to_vec(),
        });
    }

    /// Starts a sync. Returns its id and its due time, which is not before that of an earlier sync.
    pub(super) fn sync(&mut self, now: WorldTime) -> (SyncId, WorldTime) {
        self.serial += 1;
        let mut draw = self.device.draw(Purpose::DiskLatency, &[self.serial]);
        self.busy_until = self.busy_until.max(now.after(draw.tailed(self.device.model.barrier_ns)));
        (SyncId(self.serial), self.busy_until)
    }

    /// Makes the writes before a sync durable.
    pub(super) fn complete(&mut self, SyncId(serial): SyncId) {
        let covered = self.unsynced.partition_point(|write| write.serial < serial);
        for write in self.unsynced.drain(..covered) {
            self.durable[write.offset as usize..][..write.data.len()].copy_from_slice(&write.data);
        }
    }

    /// Fails a sync. The device forgets some of its writes, although the cache keeps them.
    pub(super) fn fail(&mut self, SyncId(serial): SyncId) {
        let is_kept = |write: u64| self.device.draw(Purpose::Rot, &[serial, write]).coin();
        self.unsynced.retain(|write| write.serial > serial || is_kept(write.serial));
    }

    /// Ends the process. The cache stays, and the caller drops the syncs in flight.
    pub(super) fn kill(&mut self) {
        self.serial += 1;
    }

    pub(super) fn lose_power(&mut self) {
        self.device.lose_power(self.serial, std::mem::take(&mut self.unsynced), |(), offset, data| {
            self.durable[offset as usize..][..data.len()].copy_from_slice(data);
        });
        self.serial += 1;
        self.cache.clone_from(&self.durable);
    }

    /// Flips one durable bit before the end of the written bytes, after a power loss.
    pub(super) fn corrupt(&mut self, draw: &mut Draw) {
        if self.written > 0 {
            let at = draw.below(self.written) as usize;
            self.cache[at] ^= 1 << draw.below(8);
            self.durable[at] = self.cache[at];
        }
    }
}

const BLOCK_BYTES: usize = 4096;
