//! Enumerates every survivable corruption of one disk while all other disks are intact, for the
//! exhaustive search.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::kernel::ChrApplication;

use super::corruption::{COPIES, Spot, Target, copy_of_manifest, named_flushes};
use crate::faults::plan::{Aim, Damage, Misread};
use crate::oracle::decode::journal::{Record, RecordKind};
use crate::workload::Workload;
use crate::world::World;

/// One possible corruption of a disk, from [`World::rot_points`].
#[derive(Clone, Debug)]
pub struct RotPoint(What);

#[derive(Clone, Debug)]
enum What {
    /// Corruption of stored data.
    Part(Target, Damage, Spot),
    /// A misdirected read: the data is intact, but a coming read returns the next block.
    Read(Aim, u64),
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns the possible corruptions of the disk of the node at index `place`.
    ///
    /// They cover each flush whose loss the design survives and each copy of the manifest, entirely
    /// and block by block, and each read of these during the next boot.
    pub fn rot_points(&self, place: usize) -> Vec<RotPoint> {
        let disk = self.machines[place].disk.durable();
        let mut points = Vec::new();
        for how in [Damage::Lost, Damage::Stray, Damage::Block, Damage::Unreadable] {
            // No other node has this hard state. Its two copies are in different blocks.
            let is_expendable =
                |record: &Record| how.leaves_a_block() || !matches!(record.kind, RecordKind::HardState(_));
            let flushes = named_flushes(disk, false, &SortedSet::new(), is_expendable);
            let flushes = flushes.into_iter().filter_map(|flush| flush.eligible.ok());
            let copies = (0..2 * COPIES).filter_map(|copy| copy_of_manifest(disk, copy));
            for target in flushes.chain(copies) {
                let point = |spot| What::Part(target.clone(), how, spot);
                points.extend(Spot::all(how, target.used_bytes).map(point));
            }
        }
        let reads = READS_OF_A_START
            .into_iter()
            .flat_map(|(aim, reads)| (1..=reads).map(move |nth| What::Read(aim, nth)));
        points.extend(reads);
        points.into_iter().map(RotPoint).collect()
    }

    /// Applies a corruption to the node at index `place`.
    pub fn rot_at(&mut self, place: usize, point: &RotPoint) {
        match &point.0 {
            What::Part(target, how, spot) => self.corrupt(self.nodes[place], target, *how, *spot),
            What::Read(aim, nth) => self.machines[place].misread(None, *nth, *aim, Misread::Next),
        }
    }
}

/// The reads of one boot: each copy of the manifest twice, and each segment of a short journal.
const READS_OF_A_START: [(Aim, u64); 2] = [(Aim::Manifest, 16), (Aim::Segment, 6)];
