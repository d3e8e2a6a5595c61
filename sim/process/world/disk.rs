//! A node's disk as a guest sees it: byte-addressed writes to a page cache, over a [`SimDisk`].

use chronon_core::engine::{BLOCK_BYTES, DiskOp, DiskOpId, DiskOutcome, FileId};

use crate::env::disk::{DiskImage, DiskModel, SimDisk};
use crate::process::io::DISK_BYTES;
use crate::random::{Draw, Randomness};
use crate::time::WorldTime;

pub(super) struct Disk {
    device: SimDisk,
    /// The readable contents, in whole blocks up to the last one written.
    cache: Vec<u8>,
    /// The end of the last byte written.
    written: u64,
    operations: u64,
    /// The time at which the latest sync is due.
    busy_until: WorldTime,
}

impl Disk {
    pub(super) fn new(node: u64, sync_ns: u64, randomness: Randomness) -> Self {
        let model = DiskModel { atomic_unit: 512, barrier_ns: sync_ns, ..DiskModel::default() };
        let (mut device, mut image) = (SimDisk::new(node, model, randomness), DiskImage::default());
        image.allocate(FILE, DISK_BYTES);
        device.put_back(image);
        Self { device, cache: Vec::new(), written: 0, operations: 0, busy_until: WorldTime::ZERO }
    }

    pub(super) fn contents(&self) -> &[u8] {
        &self.cache
    }

    /// Writes to the cache. The write completes at once, so writes to one block stay in order.
    pub(super) fn write(&mut self, now: WorldTime, offset: u64, data: &[u8]) {
        let (start, end) = (offset as usize, offset as usize + data.len());
        let blocks = start / BLOCK_BYTES * BLOCK_BYTES..end.next_multiple_of(BLOCK_BYTES);
        self.cache.resize(self.cache.len().max(blocks.end), 0);
        self.cache[start..end].copy_from_slice(data);
        self.written = self.written.max(end as u64);
        let (id, offset) = (self.next_id(), blocks.start as u64);
        self.device
            .submit(now, DiskOp::Write { id, file: FILE, offset, data: self.cache[blocks].to_vec().into() });
        self.complete(id);
    }

    /// Starts a sync. Returns its id and its due time, which is not before that of an earlier sync.
    pub(super) fn sync(&mut self, now: WorldTime) -> (DiskOpId, WorldTime) {
        let id = self.next_id();
        self.busy_until = self.busy_until.max(self.device.submit(now, DiskOp::Barrier { id }));
        (id, self.busy_until)
    }

    pub(super) fn complete(&mut self, id: DiskOpId) {
        let outcome = self.device.complete(id).map(|done| done.outcome);
        assert_eq!(outcome, Some(DiskOutcome::Done), "an operation in flight and in range completes");
    }

    /// Drops the syncs in flight. The cache stays.
    pub(super) fn kill(&mut self) {
        self.device.abandon_operations();
    }

    pub(super) fn lose_power(&mut self) {
        self.device.crash();
        let durable = self.device.durable().read(FILE, 0, self.cache.len());
        self.cache = durable.expect("the cache is no longer than the file").to_vec();
    }

    /// Flips one durable bit before the end of the written bytes, after a power loss.
    pub(super) fn corrupt(&mut self, draw: &mut Draw) {
        if self.written > 0 {
            let at = draw.below(self.written) as usize;
            self.cache[at] ^= 1 << draw.below(8);
            self.device.harm(FILE, at as u64, &self.cache[at..=at]);
        }
    }

    fn next_id(&mut self) -> DiskOpId {
        self.operations += 1;
        DiskOpId(self.operations)
    }
}

const FILE: FileId = FileId::Segment(0);
