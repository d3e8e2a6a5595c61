//! A zero-latency disk, for measuring the journal's CPU cost alone.

use std::collections::BTreeMap;
use std::hint::black_box;

use chronon_core::engine::{DiskDone, DiskOp, DiskOutcome, FileId, VirtualDisk};
use chronon_core::types::Blob;

use chronon_server::disk::aligned::align_pieces;

/// An in-memory disk that discards journal segments and keeps the files that are read back.
#[derive(Default)]
pub(super) struct NullDisk {
    files: BTreeMap<FileId, Vec<u8>>,
    done: Vec<DiskDone>,
}

impl VirtualDisk for NullDisk {
    fn submit(&mut self, op: DiskOp) {
        let id = op.id();
        let outcome = match op {
            DiskOp::Barrier { .. } | DiskOp::Allocate { file: FileId::Segment(_), .. } => DiskOutcome::Done,
            DiskOp::Write { file: FileId::Segment(_), data, .. } => {
                // The copying that a real disk backend does counts as CPU cost too.
                black_box(align_pieces(data));
                DiskOutcome::Done
            }
            DiskOp::Allocate { file, bytes, .. } => {
                self.files.insert(file, vec![0; bytes as usize]);
                DiskOutcome::Done
            }
            DiskOp::Put { file, data, .. } => {
                self.files.insert(file, data.as_slice().to_vec());
                DiskOutcome::Done
            }
            DiskOp::Write { file, offset, data, .. } => match self.files.get_mut(&file) {
                Some(held) => {
                    held[offset as usize..][..data.bytes()].copy_from_slice(&data.joined());
                    DiskOutcome::Done
                }
                None => DiskOutcome::Missing,
            },
            DiskOp::Read { file, offset, bytes, .. } => match self.files.get(&file) {
                Some(held) => {
                    DiskOutcome::Read(Blob::from(held[offset as usize..][..bytes as usize].to_vec()))
                }
                None => DiskOutcome::Missing,
            },
        };
        self.done.push(DiskDone { id, outcome });
    }

    fn poll(&mut self, done: &mut Vec<DiskDone>) {
        done.append(&mut self.done);
    }
}
