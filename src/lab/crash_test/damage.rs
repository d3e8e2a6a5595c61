//! Damage to a node's files, such as disks and filesystems do.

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

/// What is done to a file. All but the last hit a flush that was durable, and never the newest: nobody can tell the loss
/// of that one from a write that was torn.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Damage {
    /// A segment of the journal ends within a flush.
    Truncate,
    /// A block of a flush is zeros.
    ZeroHole,
    /// One bit of a flush is another one.
    FlipBit,
    /// A block of a flush holds what another block holds.
    StaleBlock,
    /// The newest flush is torn, if nothing in it was acknowledged.
    TornBatch,
}

/// Damage that was done.
#[derive(Debug)]
pub(super) struct Damaged {
    /// What was done, for a person.
    pub(super) what: String,
    /// Files in which a node may find that the journal does not go on: that of a flush that was hit, and of the one before.
    slots: Vec<u32>,
    /// What the flushes held that were durable, and hit.
    records: Vec<RecordName>,
}

impl Damaged {
    /// Of these bytes of a segment's file.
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

    /// Whether what the node says is lost lay where this was done.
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
    /// Does it to the data directory at `path`; what was done, or `None` when there is nothing to do it to.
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
                (end..u64::MAX, format!("it ends at byte {end}"))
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
                (at..at + 1, format!("a bit of byte {at}"))
            }
            Self::StaleBlock => {
                let other = places[draw.below(places.len() as u64) as usize];
                let mut stale = [0; BLOCK_BYTES];
                open(path, other.slot)?.read_exact_at(&mut stale, other.offset)?;
                file.write_all_at(&stale, block)?;
                let what =
                    format!("from byte {block} what segment {} has from byte {}", other.slot, other.offset);
                (block..block + BLOCK, what)
            }
            Self::TornBatch => unreachable!("it was done above"),
        };
        file.sync_all()?;
        Ok(Some(Damaged::at(flush.slot, hit, &flushes, &what)))
    }
}

/// Tears the newest flush, or, when something in it was acknowledged, leaves behind it what a torn one would: a part of
/// its head, and nothing of the rest.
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
    // Nothing durable was hit, so it explains no loss.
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
    fn damage_explains_the_loss_of_what_it_hit_and_no_other() {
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
