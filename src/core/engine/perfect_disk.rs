//! An in-memory disk for tests that completes every operation immediately and never loses data.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::engine::disk::{DiskDone, DiskOp, DiskOutcome, FileId};
use crate::types::{Blob, usize_of};

/// Unstable: the contents of each file. Tests modify them to simulate torn writes and corruption.
#[derive(Clone, Debug, Default)]
pub struct PerfectDisk(pub BTreeMap<FileId, Vec<u8>>);

impl PerfectDisk {
    /// Performs an operation.
    ///
    /// # Panics
    /// If it reaches beyond a file.
    pub fn run(&mut self, op: DiskOp) -> DiskDone {
        let id = op.id();
        let outcome = match op {
            DiskOp::Allocate { file, bytes, .. } => {
                self.0.retain(|other, _| !file.replaced_with(bytes).contains(other));
                self.0.insert(file, vec![0; usize_of(bytes)]);
                DiskOutcome::Done
            }
            DiskOp::Put { file, data, .. } => {
                self.0.insert(file, data.as_slice().to_vec());
                DiskOutcome::Done
            }
            DiskOp::Write { file, offset, data, .. } => {
                let at = usize_of(offset);
                let bytes = &data.joined();
                self.0.get_mut(&file).expect("the file was made")[at..at + bytes.len()]
                    .copy_from_slice(bytes);
                DiskOutcome::Done
            }
            DiskOp::Barrier { .. } => DiskOutcome::Done,
            DiskOp::Read { file, offset, bytes, .. } => match self.0.get(&file) {
                Some(content) => {
                    let at = usize_of(offset);
                    let to = at + usize_of(u64::from(bytes));
                    DiskOutcome::Read(Blob::from(content[at..to].to_vec()))
                }
                None => DiskOutcome::Missing,
            },
        };
        DiskDone { id, outcome }
    }
}
