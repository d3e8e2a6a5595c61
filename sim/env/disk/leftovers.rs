//! Enumerates every disk image that a crash at one moment can leave.
//!
//! A cache writes back any of its data in any order. So each block independently holds either its
//! durable contents or those of any write that no barrier covers. An interrupted allocation leaves
//! the file missing, unchanged or zeroed. A `Put` happens entirely or not at all.

use bytes::Bytes;
use chronon_core::engine::{BLOCK_BYTES, DiskOp, FileId};

use super::SimDisk;
use super::image::DiskImage;

/// All disk images that a crash can leave, indexed by number.
#[derive(Clone, Debug)]
pub struct Leftovers {
    durable: DiskImage,
    choices: Vec<Choice>,
}

/// The possible outcomes for one independent part of the disk. Outcome 0 always leaves it
/// unchanged.
#[derive(Clone, Debug)]
enum Choice {
    Block { file: FileId, offset: u64, contents: Vec<Bytes> },
    Allocation { file: FileId, bytes: u64 },
    Put { file: FileId, data: Bytes },
}

impl Choice {
    fn ways(&self) -> u64 {
        match self {
            Self::Block { contents, .. } => contents.len() as u64 + 1,
            Self::Allocation { .. } => 3,
            Self::Put { .. } => 2,
        }
    }

    fn take(&self, way: u64, image: &mut DiskImage) {
        let Some(changed) = (way as usize).checked_sub(1) else { return };
        match self {
            Self::Block { file, offset, contents } => {
                image.put(*file, *offset, &contents[changed]);
            }
            Self::Allocation { file, .. } if changed == 0 => image.remove(*file),
            Self::Allocation { file, bytes } => image.allocate(*file, *bytes),
            Self::Put { file, data } => {
                image.allocate(*file, data.len() as u64);
                image.put(*file, 0, data);
            }
        }
    }
}

impl Leftovers {
    /// Returns the durable contents, on which every image is based.
    pub fn durable(&self) -> &DiskImage {
        &self.durable
    }

    /// Returns the number of images. Some of them may be equal.
    pub fn count(&self) -> u64 {
        self.choices.iter().fold(1, |count: u64, choice| count.saturating_mul(choice.ways()))
    }

    /// Returns the image with this number, counted from 0. Image 0 holds only the durable contents.
    pub fn disk(&self, number: u64) -> DiskImage {
        let mut image = self.durable.clone();
        let mut rest = number;
        for choice in &self.choices {
            choice.take(rest % choice.ways(), &mut image);
            rest /= choice.ways();
        }
        image
    }
}

impl SimDisk {
    /// Returns every disk image that a crash now can leave.
    pub fn leftovers(&self) -> Leftovers {
        let mut left = Leftovers { durable: self.durable.clone(), choices: Vec::new() };
        for write in &self.unbarriered {
            left.may_write(write.file, write.offset, &write.data);
        }
        for op in self.pending.iter().map(|pending| &pending.op) {
            match op {
                DiskOp::Write { file, offset, data, .. } => left.may_write(*file, *offset, &data.joined()),
                DiskOp::Allocate { file, bytes, .. } => {
                    left.choices.push(Choice::Allocation { file: *file, bytes: *bytes });
                }
                DiskOp::Put { file, data, .. } => {
                    left.choices.push(Choice::Put { file: *file, data: data.0.clone() });
                }
                DiskOp::Barrier { .. } | DiskOp::Read { .. } => {}
            }
        }
        left
    }
}

impl Leftovers {
    /// Adds each block of a write as a possible outcome, unless it would change nothing.
    fn may_write(&mut self, file: FileId, offset: u64, data: &Bytes) {
        for (at, index) in (offset..).step_by(BLOCK_BYTES).zip(0..data.len() / BLOCK_BYTES) {
            let block = data.slice(index * BLOCK_BYTES..(index + 1) * BLOCK_BYTES);
            if self.durable.read(file, at, BLOCK_BYTES).is_none_or(|before| before == block) {
                continue;
            }
            let known = self.choices.iter_mut().find_map(|choice| match choice {
                Choice::Block { file: of, offset, contents } if (*of, *offset) == (file, at) => {
                    Some(contents)
                }
                _ => None,
            });
            match known {
                Some(contents) if contents.contains(&block) => {}
                Some(contents) => contents.push(block),
                None => self.choices.push(Choice::Block { file, offset: at, contents: vec![block] }),
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use chronon_core::collections::sorted::SortedSet;
    use chronon_core::engine::{BLOCK_BYTES, DiskOp, DiskOpId, FileId};

    use super::SimDisk;
    use crate::env::disk::DiskModel;
    use crate::random::Randomness;
    use crate::time::WorldTime;

    const FILE: FileId = FileId::Segment(1);

    fn write(id: u64, block: u64, fills: &[u8]) -> DiskOp {
        let data = fills.iter().flat_map(|fill| [*fill; BLOCK_BYTES]).collect::<Vec<u8>>();
        DiskOp::Write { id: DiskOpId(id), file: FILE, offset: block * BLOCK_BYTES as u64, data: data.into() }
    }

    /// Returns a disk with a three-block file and four writes without a barrier. The last write is
    /// in flight.
    fn disk(randomness: Randomness) -> SimDisk {
        let mut disk = SimDisk::new(1, DiskModel::default(), randomness);
        let bytes = 3 * BLOCK_BYTES as u64;
        disk.submit(WorldTime::ZERO, DiskOp::Allocate { id: DiskOpId(1), file: FILE, bytes });
        disk.complete(DiskOpId(1)).expect("an allocation");
        for op in [write(2, 0, &[1, 2]), write(3, 1, &[3]), write(4, 2, &[0]), write(5, 1, &[2])] {
            let id = op.id();
            disk.submit(WorldTime::ZERO, op);
            if id != DiskOpId(5) {
                disk.complete(id).expect("a write");
            }
        }
        disk
    }

    fn fills(image: &crate::env::disk::DiskImage) -> Vec<u8> {
        (0..3).map(|block| image.read(FILE, block * BLOCK_BYTES as u64, 1).expect("a block")[0]).collect()
    }

    #[test]
    fn each_block_holds_its_old_contents_or_those_of_one_write() {
        let left = disk(Randomness::new(1, 0)).leftovers();
        let disks: SortedSet<Vec<u8>> = (0..left.count()).map(|number| fills(&left.disk(number))).collect();
        let expected = [[0, 0, 0], [0, 2, 0], [0, 3, 0], [1, 0, 0], [1, 2, 0], [1, 3, 0]];
        assert_eq!(disks, expected.map(Vec::from).into());
        assert_eq!(left.count(), 6, "zeros over zeros make no difference, nor does the same block twice");
        assert_eq!(fills(&left.disk(0)), [0, 0, 0]);
    }

    #[test]
    fn every_random_crash_outcome_is_among_the_enumerated_ones() {
        let left = disk(Randomness::new(1, 0)).leftovers();
        let disks: SortedSet<Vec<u8>> = (0..left.count()).map(|number| fills(&left.disk(number))).collect();
        let mut drawn = SortedSet::new();
        for seed in 0..400 {
            let mut disk = disk(Randomness::new(seed, 0));
            disk.crash();
            drawn.insert(fills(disk.durable()));
        }
        assert_eq!(drawn, disks);
    }
}
