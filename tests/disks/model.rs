//! A reference model of the results that a disk may return, before and after a crash.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::engine::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::types::Blob;

use crate::script::{BLOCKS, FILES};

/// The known state of a disk.
#[derive(Debug, Default)]
pub struct Model {
    files: BTreeMap<FileId, Vec<Block>>,
    /// Operations in flight, each with its submission number.
    pending: BTreeMap<DiskOpId, (u64, DiskOp)>,
    serial: u64,
    /// True from a crash until every file was read back. No other operation runs in that time.
    after_crash: bool,
    /// Files that may be missing after a crash.
    maybe_missing: BTreeSet<FileId>,
    /// Files that a crash left either unchanged or entirely replaced with this content.
    replaced: BTreeMap<FileId, u64>,
    /// The number of sectors compared.
    pub compared: u64,
    /// The numbers of written but unsynced sectors that survived a crash, and that did not.
    pub survived: u64,
    pub lost: u64,
    /// The number of files found replaced after a crash.
    pub replaced_whole: u64,
}

#[derive(Clone, Debug, Default)]
struct Block {
    /// The content of each sector as of the last barrier.
    durable: [u64; SECTORS],
    /// Later writes, oldest first, as (submission number, content).
    speculative: Vec<(u64, u64)>,
}

impl Model {
    pub fn in_flight(&self) -> usize {
        self.pending.len()
    }

    pub fn submit(&mut self, op: &DiskOp) {
        self.serial += 1;
        if let DiskOp::Write { file, offset, data, .. } = op {
            let number = number_of(&Blob(data.joined()));
            let serial = self.serial;
            for block in self.blocks(*file, *offset, data.bytes()) {
                block.speculative.push((serial, number));
            }
        }
        self.pending.insert(op.id(), (self.serial, op.clone()));
    }

    pub fn complete(&mut self, done: &DiskDone) -> Result<(), String> {
        let (serial, op) =
            self.pending.remove(&done.id).ok_or_else(|| format!("{done} completes nothing"))?;
        let exists = |file| self.files.contains_key(file);
        match (&op, &done.outcome) {
            (DiskOp::Allocate { file, .. }, DiskOutcome::Done) => {
                self.files.insert(*file, file_of(0));
                self.maybe_missing.remove(file);
                Ok(())
            }
            (DiskOp::Put { file, data, .. }, DiskOutcome::Done) => {
                self.files.insert(*file, file_of(number_of(data)));
                Ok(())
            }
            (DiskOp::Write { file, .. }, DiskOutcome::Done) if exists(file) => Ok(()),
            (DiskOp::Barrier { .. }, DiskOutcome::Done) => self.cover(serial),
            (DiskOp::Write { file, .. } | DiskOp::Read { file, .. }, DiskOutcome::Missing)
                if !exists(file) || self.maybe_missing.contains(file) =>
            {
                self.files.remove(file);
                Ok(())
            }
            (DiskOp::Read { offset, bytes, .. }, DiskOutcome::Failed)
                if offset + u64::from(*bytes) > BLOCKS * BLOCK_BYTES as u64 =>
            {
                Ok(())
            }
            (DiskOp::Read { file, offset, bytes, .. }, DiskOutcome::Read(data))
                if exists(file) && data.as_slice().len() == *bytes as usize =>
            {
                self.compare(*file, *offset, data.as_slice())
            }
            (op, outcome) => {
                let cut = |what: String| what.chars().take(80).collect::<String>();
                Err(format!("{} ends with {}", cut(op.to_string()), cut(outcome.to_string())))
            }
        }
    }

    /// Drops all operations in flight. Returns the reads that reveal the disk's contents.
    pub fn crash(&mut self) -> Vec<DiskOp> {
        for (_, op) in std::mem::take(&mut self.pending).into_values() {
            match op {
                DiskOp::Allocate { file, .. } => {
                    self.maybe_missing.insert(file);
                    self.files.entry(file).or_insert_with(|| file_of(0));
                }
                DiskOp::Put { file, data, .. } => {
                    self.replaced.insert(file, number_of(&data));
                    if !self.files.contains_key(&file) {
                        self.maybe_missing.insert(file);
                        self.files.insert(file, file_of(0));
                    }
                }
                DiskOp::Write { .. } | DiskOp::Barrier { .. } | DiskOp::Read { .. } => {}
            }
        }
        self.after_crash = true;
        let files = FILES.iter().filter(|file| self.files.contains_key(file));
        let reads = files.zip(READS_FROM..).map(|(file, id)| DiskOp::Read {
            id: DiskOpId(id + self.serial),
            file: *file,
            offset: 0,
            bytes: BLOCKS as u32 * BLOCK_BYTES as u32,
        });
        reads.collect()
    }

    /// Makes all writes submitted before `serial` durable. Fails if one of them has not completed.
    fn cover(&mut self, serial: u64) -> Result<(), String> {
        let early = self.pending.values().find(|(at, op)| *at < serial && matches!(op, DiskOp::Write { .. }));
        if let Some((_, write)) = early {
            return Err(format!("a barrier completes before {}", write.id().0));
        }
        for block in self.files.values_mut().flatten() {
            let covered = block.speculative.partition_point(|(at, _)| *at < serial);
            if let Some((_, number)) = block.speculative.drain(..covered).next_back() {
                block.durable = [number; SECTORS];
            }
        }
        Ok(())
    }

    fn compare(&mut self, file: FileId, offset: u64, data: &[u8]) -> Result<(), String> {
        let after_crash = self.after_crash;
        let zeroed = self.maybe_missing.contains(&file);
        if let Some(number) = self.replaced.remove(&file)
            && uniform(data) == Some(number)
        {
            self.files.insert(file, file_of(number));
            self.compared += (data.len() / SECTOR_BYTES) as u64;
            self.replaced_whole += 1;
            return Ok(());
        }
        let mut compared = 0;
        let mut survived = 0;
        let mut lost = 0;
        for (index, block) in self.blocks(file, offset, data.len()).iter_mut().enumerate() {
            let found: Vec<u64> = data[index * BLOCK_BYTES..][..BLOCK_BYTES]
                .chunks(SECTOR_BYTES)
                .map(|sector| uniform(sector).unwrap_or(u64::MAX))
                .collect();
            for (sector, found) in found.iter().enumerate() {
                compared += 1;
                let durable = block.durable[sector];
                let newest = block.speculative.last().map_or(durable, |(_, number)| *number);
                let speculative = block.speculative.iter().any(|(_, number)| number == found);
                let allowed = if after_crash {
                    *found == durable || speculative || (zeroed && *found == 0)
                } else {
                    *found == newest
                };
                if !allowed {
                    return Err(format!(
                        "{file} at {offset}, block {index}, sector {sector} holds {found}, and {durable} is durable \
                         with {:?} since",
                        block.speculative
                    ));
                }
                if after_crash && !block.speculative.is_empty() {
                    *(if speculative { &mut survived } else { &mut lost }) += 1;
                }
            }
            if after_crash {
                block.durable.copy_from_slice(&found);
                block.speculative.clear();
            }
        }
        self.compared += compared;
        self.survived += survived;
        self.lost += lost;
        Ok(())
    }

    fn blocks(&mut self, file: FileId, offset: u64, bytes: usize) -> &mut [Block] {
        let from = (offset / BLOCK_BYTES as u64) as usize;
        match self.files.get_mut(&file) {
            Some(blocks) => &mut blocks[from..from + bytes / BLOCK_BYTES],
            None => &mut [],
        }
    }

    /// Ends the read-back after a crash.
    pub fn recovered(&mut self) {
        self.after_crash = false;
        self.maybe_missing.clear();
    }
}

/// Returns a durable file filled with `number`.
fn file_of(number: u64) -> Vec<Block> {
    vec![Block { durable: [number; SECTORS], speculative: Vec::new() }; BLOCKS as usize]
}

/// Returns the number that fills a write.
fn number_of(data: &Blob) -> u64 {
    u64::from_le_bytes(data.as_slice()[..8].try_into().expect("it is not empty"))
}

/// Returns the number that fills `bytes`, or `None` if they are not uniform.
fn uniform(bytes: &[u8]) -> Option<u64> {
    let mut words = bytes.chunks(8).map(|word| u64::from_le_bytes(word.try_into().expect("it is whole")));
    let first = words.next()?;
    words.all(|word| word == first).then_some(first)
}

const SECTOR_BYTES: usize = 512;
const SECTORS: usize = BLOCK_BYTES / SECTOR_BYTES;
/// The first id of the reads after a crash. It is above the ids of any script.
const READS_FROM: u64 = 1 << 32;
