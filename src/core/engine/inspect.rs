//! Offline, read-only inspection of a data directory, using the same logic as recovery.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::chunk_files::assemble;
use crate::engine::archive::{InspectedChunk, inspect_archives};
use crate::engine::boots::Witnessed;
use crate::engine::disk::{FileId, ReadFile};
use crate::engine::identity::Identity;
use crate::engine::journal::findings::{Finding, InspectedFlush};
use crate::engine::manifest::{Manifest, damaged_copies, places};
use crate::engine::recovery::log_reader::{LogReader, Verification};
use crate::engine::recovery::recovered_log::RecoveredLog;
use crate::engine::recovery::segment_reads::Span;
use crate::types::{BootId, GroupId, NoMarks, NodeId, Op, Protocols, usize_of};

/// A report on the contents of a data directory.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The directory's owner.
    pub identity: Identity,
    /// The last boot.
    pub boot: BootId,
    /// The recorded state of each peer's disk.
    pub witnessed: BTreeMap<NodeId, Witnessed>,
    /// File offsets of the manifest copies that are torn or corrupt.
    pub damaged_copies: Vec<u64>,
    /// The snapshots that the manifest lists.
    pub snapshots: Vec<InspectedSnapshot>,
    /// The chunks that the archives should contain, by group, newest first.
    pub chunks: Vec<InspectedChunk>,
    /// The journal's segments, oldest first.
    pub segments: Vec<InspectedSegment>,
    /// The flushes with an intact head, in order.
    pub flushes: Vec<InspectedFlush>,
    /// The torn and corrupt flushes.
    pub findings: Vec<Finding>,
    /// The log that recovery would find for each group, or the reason that it would fail.
    pub logs: Result<BTreeMap<GroupId, RecoveredLog>, String>,
}

/// A snapshot that the manifest lists.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InspectedSnapshot {
    /// The slot of its file.
    pub slot: u32,
    /// The snapshot's group.
    pub group: GroupId,
    /// The last op that it includes.
    pub op: Op,
    /// True if its content matches the hash in the manifest.
    pub is_whole: bool,
}

/// A journal segment that the manifest lists.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InspectedSegment {
    /// The slot of its file.
    pub slot: u32,
    /// The generation, which distinguishes this use of the file from earlier ones.
    pub generation: u64,
    /// The file's length.
    pub bytes: u64,
    /// The segment's start offset in the file.
    pub from: u64,
    /// The offset after which the segment has no flush, or `None` if none is recorded.
    pub end: Option<u64>,
    /// True if the file exists and has the expected length.
    pub is_there: bool,
}

/// Returns the owner of a data directory, read from its manifest.
///
/// # Errors
/// A message for the operator if there is no usable manifest.
pub fn identity_of(manifest: Option<ReadFile>) -> Result<Identity, String> {
    let manifest = manifest.ok_or("there is no manifest")?;
    Ok(Manifest::open(&places(&manifest.bytes), &mut NoMarks)?.body.identity)
}

/// Returns the consensus protocol of each group of a data directory, read from its manifest.
///
/// # Errors
/// A message for the operator if there is no usable manifest.
pub fn protocols_of(manifest: Option<ReadFile>) -> Result<Protocols, String> {
    let manifest = manifest.ok_or("there is no manifest")?;
    Ok(Manifest::open(&places(&manifest.bytes), &mut NoMarks)?.body.protocols)
}

/// Inspects a data directory. `read` returns a file's content, or `None` if the file is missing.
///
/// # Errors
/// A message for the operator if there is no usable manifest.
pub fn inspect(mut read: impl FnMut(FileId) -> Option<ReadFile>) -> Result<Inspection, String> {
    let manifest = read(FileId::Manifest).ok_or("there is no manifest")?;
    let body = Manifest::open(&places(&manifest.bytes), &mut NoMarks)?.body;
    let snapshots = body.snapshots.iter().map(|meta| {
        let ReadFile { bytes, .. } = read(meta.file()).unwrap_or_default();
        let chunk = |index| {
            let at = usize_of(meta.name.offset(index)).min(bytes.len());
            meta.name.open(meta.group, index, &bytes.slice(at..))
        };
        let payloads: Option<Vec<Bytes>> = (0..meta.name.chunks()).map(chunk).collect();
        let is_whole = payloads.and_then(|payloads| meta.name.join(payloads)).is_some();
        InspectedSnapshot { slot: meta.slot, group: meta.group, op: meta.name.op, is_whole }
    });
    let snapshots = snapshots.collect();
    // Neighbouring chunks borrow from the same segments.
    let mut lenders: VecDeque<(FileId, Bytes)> = VecDeque::new();
    let mut read_shared = |file: FileId| {
        if let Some((_, bytes)) = lenders.iter().find(|(lender, _)| *lender == file) {
            return bytes.clone();
        }
        let bytes = read(file).unwrap_or_default().bytes;
        if matches!(file, FileId::Segment(_)) {
            lenders.truncate(LENDERS_KEPT);
            lenders.push_front((file, bytes.clone()));
        }
        bytes
    };
    let chunks = inspect_archives(&body.archives, &mut |chunk| assemble(chunk, &mut read_shared));
    let mut reader =
        LogReader::new(body.groups_max(), body.first_flush, body.last_flush, Verification::Hashes)
            .holding(&body.holdings);
    let mut segments = Vec::new();
    for meta in &body.segments {
        let ReadFile { bytes, unreadable } = read(FileId::Segment(meta.slot)).unwrap_or_default();
        let is_there = bytes.len() == usize_of(meta.bytes);
        segments.push(InspectedSegment {
            slot: meta.slot,
            generation: meta.generation,
            bytes: meta.bytes,
            from: meta.from,
            end: meta.end,
            is_there,
        });
        let span = Span::whole(meta);
        let place = usize_of(span.from).min(bytes.len())..usize_of(span.to).min(bytes.len());
        let unreadable: Vec<usize> = unreadable.into_iter().filter(|at| *at < place.end).collect();
        reader.segment(meta, bytes.slice(place), &unreadable);
    }
    let flushes = reader.describe();
    let assembled = reader.assemble(&mut NoMarks);
    let findings = assembled.findings;
    let logs = assembled.read.map(|read| read.groups);
    let witnessed = body.all_witnessed();
    let identity = body.identity;
    let boot = body.boots.last();
    let damaged_copies = damaged_copies(&manifest.bytes);
    Ok(Inspection {
        identity,
        boot,
        witnessed,
        damaged_copies,
        snapshots,
        chunks,
        segments,
        flushes,
        findings,
        logs,
    })
}

/// The segments that stay in memory beside the one that was read last.
const LENDERS_KEPT: usize = 7;
