//! Everything that can rot on one disk while all others are whole, for whoever looks at every case there is.

use std::collections::BTreeSet;

use chronon_core::kernel::ChrApplication;

use super::corruption::{COPIES, Spot, Thing, copy_of_manifest, named_flushes};
use crate::faults::plan::{Aim, Damage, Misread};
use crate::oracle::decode::journal::{Record, RecordKind};
use crate::workload::Workload;
use crate::world::World;

/// One of them.
#[derive(Clone, Debug)]
pub struct RotPoint(What);

#[derive(Clone, Debug)]
enum What {
    /// A part of a thing rots.
    Part(Thing, Damage, Spot),
    /// Nothing does, and one of the next reads gives what lies a block further on.
    Read(Aim, u64),
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Each flush of the journal of the node at `place` that the design survives the loss of, and each copy of its manifest: as a whole,
    /// and block by block. And each read of these in its next start.
    pub fn rot_points(&self, place: usize) -> Vec<RotPoint> {
        let disk = self.machines[place].disk.durable();
        let mut points = Vec::new();
        for how in [Damage::Lost, Damage::Stray, Damage::Block, Damage::Unreadable] {
            // Nobody else has a promise: its two copies lie in different blocks.
            let spends =
                |record: &Record| how.leaves_a_block() || !matches!(record.kind, RecordKind::Promise { .. });
            let flushes = named_flushes(disk, false, &BTreeSet::new(), spends);
            let flushes = flushes.into_iter().filter_map(|flush| flush.may_rot.ok());
            let copies = (0..2 * COPIES).filter_map(|copy| copy_of_manifest(disk, copy));
            for thing in flushes.chain(copies) {
                let point = |spot| What::Part(thing.clone(), how, spot);
                points.extend(Spot::all(how, thing.meant).map(point));
            }
        }
        let reads = READS_OF_A_START
            .into_iter()
            .flat_map(|(aim, reads)| (1..=reads).map(move |nth| What::Read(aim, nth)));
        points.extend(reads);
        points.into_iter().map(RotPoint).collect()
    }

    /// It rots.
    pub fn rot_at(&mut self, place: usize, point: &RotPoint) {
        match &point.0 {
            What::Part(thing, how, spot) => self.strike(self.nodes[place], thing, *how, *spot),
            What::Read(aim, nth) => self.machines[place].misread(None, *nth, *aim, Misread::Next),
        }
    }
}

/// A start reads the copies of the manifest twice, and each segment of a short journal.
const READS_OF_A_START: [(Aim, u64); 2] = [(Aim::Manifest, 16), (Aim::Segment, 6)];
