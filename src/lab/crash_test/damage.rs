//! Injects into a node's journal the kinds of corruption that disks and filesystems cause.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::Context as _;
use chronon_core::engine::{BLOCK_BYTES, FileId, InspectedFlush, RecordName};
use chronon_core::types::Op;
use clap::ValueEnum;

use super::draw::Draw;
use super::work::Loss;
use chronon_server::disk::{DataDirectory, inspect};

/// A kind of corruption. All but `TornBatch` hit a durable flush other than the newest, because
/// corruption of the newest flush is indistinguishable from a torn write.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Damage {
    /// Truncate a journal segment in the middle of a flush.
    Truncate,
    /// Overwrite one block of a flush with zeros.
    ZeroHole,
    /// Flip one bit of a flush.
    FlipBit,
    /// Overwrite one block of a flush with a copy of another block.
    StaleBlock,
    /// Tear the newest flush, or append a torn one if the newest was acknowledged.
    TornBatch,
}

/// A record of injected corruption.
#[derive(Debug)]
pub(super) struct Damaged {
    /// A description for error messages.
    pub(super) what: String,
    /// The segments in which recovery may report a break: that of the damaged flush, and that of
    /// the flush before it.
    slots: Vec<u32>,
    /// The records in the durable flushes that were hit.
    records: Vec<RecordName>,
}

impl Damaged {
    /// Describes corruption of these bytes of a segment file.
    fn at(slot: u32, bytes: Range<u64>, flushes: &[InspectedFlush], what: &str) -> Self {
        let is_hit = |flush: &&InspectedFlush| {
            flush.slot == slot && flush.offset < bytes.end && bytes.start < flush.offset + flush.bytes
        };
        let before = flushes.iter().take_while(|flush| !is_hit(flush)).last();
        let records = flushes.iter().filter(is_hit).flat_map(|flush| &flush.records);
        Self {
            what: format!("segment {slot}: {what}"),
            slots: before.map(|flush| flush.slot).into_iter().chain([slot]).collect(),
            records: records.map(|record| record.what).collect(),
        }
    }

    /// Returns true if this corruption accounts for the loss that the node reports.
    pub(super) fn explains(&self, loss: &Loss) -> bool {
        match loss {
            Loss::Entry(group, op) => self.records.contains(&RecordName::Entry(*group, *op)),
            Loss::Directory(words) => {
                let is_named = |record: &RecordName| matches!(record, RecordName::Promise(group) if words.contains(&format!("promise of group {group} ")));
                self.slots.iter().any(|slot| words.contains(&format!("journal segment {slot}:")))
                    || self.records.iter().any(is_named)
            }
        }
    }
}

impl Damage {
    /// Corrupts the data directory at `path`. Returns `None` if it has no suitable flush.
    pub(super) fn apply(
        self,
        path: &Path,
        acknowledged: Op,
        draw: &mut Draw,
    ) -> anyhow::Result<Option<Damaged>> {
        let flushes = inspect(path)?.flushes;
        if self == Self::TornBatch {
            return tear(path, &flushes, acknowledged);
        }
        let barrier = flushes.iter().map(|flush| flush.barrier).max().unwrap_or_default();
        let places: Vec<&InspectedFlush> = flushes.iter().filter(|flush| flush.number < barrier).collect();
        if places.is_empty() {
            return Ok(None);
        }
        let flush = places[draw.below(places.len() as u64) as usize];
        let bytes = flush.bytes;
        let file = open(path, flush.slot)?;
        let block = flush.offset + draw.below(bytes / BLOCK) * BLOCK;
        let (hit, what) = match self {
            Self::Truncate => {
                let end = flush.offset + draw.below(bytes);
                file.set_len(end)?;
                (end..u64::MAX, format!("truncated at byte {end}"))
            }
            Self::ZeroHole => {
                file.write_all_at(&[0; BLOCK_BYTES], block)?;
                (block..block + BLOCK, format!("zeros from byte {block}"))
            }
            Self::FlipBit => {
                let at = flush.offset + draw.below(bytes);
                let mut byte = [0];
                file.read_exact_at(&mut byte, at)?;
                file.write_all_at(&[byte[0] ^ 1 << draw.below(8)], at)?;
                (at..at + 1, format!("a bit flipped in byte {at}"))
            }
            Self::StaleBlock => {
                let other = places[draw.below(places.len() as u64) as usize];
                let mut stale = [0; BLOCK_BYTES];
                open(path, other.slot)?.read_exact_at(&mut stale, other.offset)?;
                file.write_all_at(&stale, block)?;
                let what = format!(
                    "the block at byte {block} replaced by that of segment {} at byte {}",
                    other.slot, other.offset
                );
                (block..block + BLOCK, what)
            }
            Self::TornBatch => unreachable!("handled above"),
        };
        file.sync_all()?;
        Ok(Some(Damaged::at(flush.slot, hit, &flushes, &what)))
    }
}

/// Tears the newest flush. If that flush holds an acknowledged write, appends a torn flush instead:
/// one sector of a header, followed by zeros.
fn tear(path: &Path, flushes: &[InspectedFlush], acknowledged: Op) -> anyhow::Result<Option<Damaged>> {
    let Some(last) = flushes.last() else { return Ok(None) };
    let file = open(path, last.slot)?;
    let is_newer = |name: &RecordName| matches!(name, RecordName::Entry(_, op) if *op > acknowledged);
    let is_new = !last.records.is_empty() && last.records.iter().all(|record| is_newer(&record.what));
    let (at, bytes) = if is_new { (last.offset, last.bytes) } else { (last.offset + last.bytes, BLOCK) };
    let mut torn = vec![0; bytes as usize];
    file.read_exact_at(&mut torn[..SECTOR_BYTES], last.offset)?;
    file.write_all_at(&torn, at)?;
    file.sync_all()?;
    let what = format!("segment {}: a torn flush at byte {at}", last.slot);
    // No durable data was hit, so this cannot account for any loss.
    Ok(Some(Damaged { what, slots: Vec::new(), records: Vec::new() }))
}

fn open(path: &Path, slot: u32) -> anyhow::Result<File> {
    let path = DataDirectory::place(path, FileId::Segment(slot));
    let file = File::options().read(true).write(true).open(&path);
    file.with_context(|| format!("cannot open {}", path.display()))
}

const BLOCK: u64 = BLOCK_BYTES as u64;
const SECTOR_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use chronon_core::engine::{InspectedFlush, InspectedRecord, RecordName};
    use chronon_core::types::{GroupId, Op, Ordinal};

    use super::{BLOCK, Damaged, Loss};

    #[test]
    fn damage_explains_only_the_loss_of_what_it_hit() {
        let group = GroupId::new(1);
        let flush = |(number, slot, block)| {
            let what = RecordName::Entry(group, Op::new(number));
            let records = vec![InspectedRecord { ordinal: Ordinal::default(), what, is_whole: true }];
            InspectedFlush {
                slot,
                offset: block * BLOCK,
                bytes: BLOCK,
                number,
                barrier: 0,
                commits: Vec::new(),
                records,
            }
        };
        let flushes = [(1, 0, 0), (2, 1, 0), (3, 1, 1), (4, 2, 0)].map(flush);
        let explained = |bytes| {
            let damaged = Damaged::at(1, bytes, &flushes, "something");
            let ops = (1..=4).filter(|op| damaged.explains(&Loss::Entry(group, Op::new(*op))));
            let rotten = |slot: &u32| Loss::Directory(format!("journal segment {slot}: flush 3 is rotten"));
            (Vec::from_iter(ops), Vec::from_iter((0..=2).filter(|slot| damaged.explains(&rotten(slot)))))
        };
        assert_eq!(explained(BLOCK..BLOCK + 1), (vec![3], vec![1]));
        assert_eq!(explained(7..u64::MAX), (vec![2, 3], vec![0, 1]));
    }
}
