//! Checks what `chronon inspect` would tell about a disk that no fault has damaged (`InspectionTrue`), and finds the
//! damage on other disks.

use chronon_core::engine::{
    self, Damage, FileId, Finding, InspectedChunk, Inspection, ReadFile, RecordName, RecoveredEntry,
};
use chronon_core::node::{GroupStatus, NodeStatus};
use chronon_core::types::{GroupId, NodeId, Op};

use crate::env::disk::{DiskImage, SimDisk};
use crate::oracle::Violation;

/// Inspects the durable part of a running node's disk, which may be ahead of its status.
pub(crate) fn check_inspection(node: NodeId, disk: &DiskImage, status: &NodeStatus) -> Option<Violation> {
    let read = |file: FileId| {
        let bytes = disk.read(file, 0, disk.length(file)? as usize)?;
        Some(ReadFile { bytes, unreadable: Vec::new() })
    };
    let checked = engine::inspect(read).and_then(|inspection| check_node(node, &inspection, status));
    let what = format!("expected an inspection to show an intact disk, but {}", checked.err()?);
    Some(Violation::new("InspectionTrue", what).at(node))
}

/// Describes the first damage to the data that a disk's manifest lists. The members of a group do not answer a
/// node that has left it, so only the groups with `is_member` count.
pub(crate) fn find_damage(disk: &SimDisk, is_member: &dyn Fn(GroupId) -> bool) -> Option<String> {
    let inspection = match engine::inspect(|file| disk.read_offline(file)) {
        Ok(inspection) => inspection,
        Err(cause) => return Some(cause),
    };
    let Inspection { damaged_copies, snapshots, chunks, .. } = &inspection;
    let copy = damaged_copies.first().map(|offset| format!("the manifest's copy at offset {offset}"));
    let snapshot = snapshots.iter().find(|snapshot| !snapshot.is_whole && is_member(snapshot.group));
    let chunk = chunks.iter().find(|chunk| chunk.holds.is_none() && is_member(chunk.group));
    let file = snapshot.map(|found| format!("{found:?}")).or(chunk.map(|found| format!("{found:?}")));
    let part = copy.or(file).or_else(|| find_journal_damage(&inspection, is_member))?;
    Some(format!("an inspection still finds damage in {part}"))
}

/// A corrupt flush stays until its segment is sealed, but every entry that a boot needs must have an intact copy.
fn find_journal_damage(inspection: &Inspection, is_member: &dyn Fn(GroupId) -> bool) -> Option<String> {
    // The manifest also lists the spare segments, which follow the open one.
    let newest = inspection.flushes.last()?;
    let open = inspection
        .segments
        .iter()
        .rfind(|segment| segment.slot == newest.slot && segment.from <= newest.offset)?;
    let is_sealed = |finding: &&Finding| finding.slot != open.slot || finding.offset < open.from;
    let logs = match &inspection.logs {
        Ok(logs) => logs,
        Err(cause) => return Some(format!("the journal: {cause}")),
    };
    let mut corrupt = inspection.findings.iter().filter(|finding| finding.damage != Damage::Torn);
    // A corrupt entry of a group that the node has left keeps its segment until the journal needs the space.
    let is_left = |record: &RecordName| matches!(record, RecordName::Entry(group, _) if !is_member(*group));
    let keeps_segments = inspection.findings.iter().any(|finding| match &finding.damage {
        Damage::Head(lost) | Damage::Body(lost) => lost.iter().any(is_left),
        Damage::Torn => false,
    });
    if let Some(finding) = corrupt.find(is_sealed).filter(|_| !keeps_segments) {
        return Some(format!("a sealed segment: {finding:?}"));
    }
    logs.iter().filter(|(group, _)| is_member(**group)).find_map(|(group, log)| {
        let snapshot = inspection.snapshots.iter().find(|snapshot| snapshot.group == *group);
        let mut needed = log.entries.range(snapshot.map_or(Op::GENESIS, |snapshot| snapshot.op).next()..);
        let (op, _) = needed.find(|(_, (_, entry))| matches!(entry, RecoveredEntry::Faulty(_)))?;
        Some(format!("op {op} of group {group}"))
    })
}

fn check_node(node: NodeId, inspection: &Inspection, status: &NodeStatus) -> Result<(), String> {
    let Inspection { identity, boot, snapshots, segments, .. } = inspection;
    if (identity.node, boot.incarnation) != (node, status.incarnation) {
        return Err(format!("it names {boot:?} of node {}", identity.node));
    }
    if let Some(snapshot) = snapshots.iter().find(|snapshot| !snapshot.is_whole) {
        return Err(format!("it finds {snapshot:?}"));
    }
    if segments.is_empty() || segments.iter().any(|segment| !segment.is_there) {
        return Err(format!("it finds {segments:?}"));
    }
    if let Err(cause) = &inspection.logs {
        return Err(format!("it cannot read the journal: {cause}"));
    }
    status.groups.iter().try_for_each(|group| check_group(inspection, group))
}

fn check_group(inspection: &Inspection, status: &GroupStatus) -> Result<(), String> {
    let group = status.group;
    let snapshot = inspection.snapshots.iter().find(|snapshot| snapshot.group == group);
    if snapshot.map_or(Op::GENESIS, |snapshot| snapshot.op) < status.saved {
        return Err(format!("group {group} has saved op {}, and it finds {snapshot:?}", status.saved));
    }
    let chunks: Vec<&InspectedChunk> =
        inspection.chunks.iter().filter(|chunk| chunk.group == group).collect();
    let runs: Option<Vec<_>> = chunks.iter().map(|chunk| chunk.holds).collect();
    let is_whole = runs.is_some_and(|runs| {
        runs.windows(2).all(|pair| pair[1].last.next() == pair[0].first)
            && runs.first().is_none_or(|newest| newest.last >= status.archived)
    });
    if !is_whole {
        return Err(format!("group {group} has archived op {}, and it finds {chunks:?}", status.archived));
    }
    Ok(())
}
