//! Checks that the payloads which a chunk's file leaves in the journal stay there (`LoansHold`).
//!
//! They must be durable when the file's write begins. Their segment must not be reused or truncated while
//! the durable manifest lists the chunk.

use chronon_core::engine::{self, DiskOp, FileId, ReadFile};
use chronon_core::kernel::ChrApplication;

use super::World;
use crate::env::disk::DiskImage;
use crate::oracle::Violation;
use crate::oracle::decode::chunk_file;
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Checks an operation that a node submits. For the write of a mapped file, returns that of the chunk itself.
    pub(super) fn check_loans(&mut self, index: usize, op: &DiskOp) -> Option<DiskOp> {
        let machine = &self.machines[index];
        let disk = machine.disk.durable();
        let mut plain = None;
        let flaw = match *op {
            DiskOp::Put { id, file: file @ FileId::Archive { .. }, ref data } if chunk_file::is_mapped(&data.0) => {
                let chunk = chunk_file::assemble(&data.0, disk).unwrap_or_default();
                plain = Some(DiskOp::Put { id, file, data: chunk.bytes.into() });
                (chunk.lost_payloads > 0 && machine.rotted.is_empty())
                    .then(|| format!("expected the journal to hold the payloads that {file} borrows, but some are not durable"))
            }
            DiskOp::Allocate { file: FileId::Segment(slot), .. } | DiskOp::Write { file: FileId::Segment(slot), offset: 0, .. } => {
                listed_borrower(disk, slot).map(|file| {
                    format!("expected segment {slot} to stay while {file} borrows from it, but the node overwrites it")
                })
            }
            _ => return None,
        };
        let node = machine.node;
        self.loan_checks += 1;
        flaw.into_iter().for_each(|what| self.oracles.report(Violation::new("LoansHold", what).at(node)));
        plain
    }
}

/// Returns a chunk that the manifest lists, and whose file borrows from the segment.
fn listed_borrower(disk: &DiskImage, slot: u32) -> Option<FileId> {
    let files = disk.files().map(|(file, _)| file);
    let borrowers: Vec<FileId> = files.filter(|file| chunk_file::borrows_from(disk, *file, slot)).collect();
    if borrowers.is_empty() {
        return None;
    }
    let manifest_only = |file| {
        let length = disk.length(file).filter(|_| file == FileId::Manifest)?;
        Some(ReadFile { bytes: disk.read(file, 0, length as usize)?, unreadable: Vec::new() })
    };
    let listed = engine::inspect(manifest_only).ok()?.chunks.into_iter();
    listed
        .map(|chunk| FileId::Archive { group: chunk.group, number: chunk.number })
        .find(|file| borrowers.contains(file))
}
