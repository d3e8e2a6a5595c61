//! The census, which reads the map of every chunk after a boot, and repeats the reads that fail.

use alloc::vec::Vec;

use super::layout::{ChunkId, ChunkMap};
use super::reader::MapError;
use super::table::FileTable;
use crate::collections::sorted::SortedMap;

#[derive(Clone, Debug, Default)]
pub(super) struct Census {
    /// The last chunk that this pass has asked for.
    cursor: Option<ChunkId>,
    reads: usize,
    /// The reads that may start before the next heartbeat.
    pub allowance: usize,
    failures: SortedMap<ChunkId, Failures>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    passes: u32,
    /// The latest passes in a row in which the device returned the map, and its hash was wrong.
    corrupt_passes: u32,
}

impl Census {
    /// Returns the next chunk whose map the caller must read.
    pub(super) fn next_read(&mut self, table: &FileTable) -> Option<ChunkId> {
        let chunk =
            table.next_unknown(self.cursor).filter(|_| self.reads < READS_MAX && self.allowance > 0)?;
        self.cursor = Some(chunk);
        self.allowance -= 1;
        self.reads += 1;
        Some(chunk)
    }

    pub(super) fn on_read(
        &mut self,
        table: &mut FileTable,
        chunk: ChunkId,
        map: Result<&ChunkMap, MapError>,
    ) {
        self.reads -= 1;
        match map {
            Ok(map) => table.learn(map),
            Err(error) => {
                let failures = self.failures.entry(chunk).or_default();
                failures.passes += 1;
                failures.corrupt_passes =
                    if error == MapError::Corrupt { failures.corrupt_passes + 1 } else { 0 };
            }
        }
    }

    /// Starts another pass, once this one has ended. Returns the chunks that need a repair.
    pub(super) fn repeat(&mut self, table: &FileTable) -> Vec<ChunkId> {
        if self.reads == 0 && table.next_unknown(self.cursor).is_none() {
            self.cursor = None;
        }
        self.failures.retain(|chunk, _| table.is_unknown(*chunk));
        let failing = self.failures.iter().filter(|(_, failures)| failures.passes >= PASSES_BEFORE_REPAIR);
        failing.map(|(chunk, _)| *chunk).collect()
    }

    /// Writes off the maps that stay corrupt. Nothing else on this disk says where their payloads are.
    pub(super) fn write_off_corrupt(&self, table: &mut FileTable) {
        for (chunk, failures) in self.failures.iter() {
            if failures.corrupt_passes >= PASSES_BEFORE_WRITE_OFF {
                table.write_off(*chunk);
            }
        }
    }
}

const PASSES_BEFORE_REPAIR: u32 = 3;
const PASSES_BEFORE_WRITE_OFF: u32 = 10;
const READS_MAX: usize = 8;
