//! Corrupts archive chunks. The fault budget allows this only while another member holds an intact
//! copy.

use bytes::Bytes;
use chronon_core::collections::sorted::Order as _;
use chronon_core::engine::{self, DiskOp, FileId};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{GroupId, NodeId};

use super::corruption::{NO_CORRUPTION_AFTER_DISK_LOSS, Spot, Target, TargetName};
use super::skipped::Injection;
use crate::env::disk::without_zeros;
use crate::faults::plan::Damage;
use crate::oracle::decode::chunk_file;
use crate::random::Purpose;
use crate::workload::Workload;
use crate::world::World;

/// Returns the chunk that `op` writes, if any.
pub(in crate::world) fn chunk_put(op: &DiskOp) -> Option<(GroupId, u64)> {
    match op {
        DiskOp::Put { file: FileId::Archive { group, number }, .. } => Some((*group, *number)),
        _ => None,
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Corrupts the `nth` newest chunk on the disk of `node` among those that the budget allows.
    pub(in crate::world) fn rot_archive(&mut self, node: NodeId, how: Damage, nth: u64) -> Injection {
        if !self.losses.lost.is_empty() {
            return Injection::Skipped(NO_CORRUPTION_AFTER_DISK_LOSS.to_owned());
        }
        let index = self.machine_of(node);
        let mut files: Vec<(GroupId, u64, Bytes)> = Vec::new();
        for (file, bytes) in self.machines[index].disk.durable().files() {
            let FileId::Archive { group, number } = file else { continue };
            let data = self.machines[index].disk.durable().read(file, 0, bytes as usize);
            files.extend(
                data.filter(|data| !without_zeros(data).is_empty()).map(|data| (group, number, data)),
            );
        }
        files.order_by_key(|(group, number, _)| (std::cmp::Reverse(*number), *group));
        let eligible = |(group, number, _): &&(GroupId, u64, Bytes)| self.may_lose(node, (*group, *number));
        let mut chosen = None;
        let mut count = 0;
        for chunk in files.iter().filter(eligible).take(usize::try_from(nth).unwrap_or(usize::MAX)) {
            (chosen, count) = (Some(chunk), count + 1);
        }
        let Some((group, number, data)) = chosen.cloned() else {
            return Injection::Skipped(
                "nothing was corrupted, because no archive chunk has an intact copy on another member \
                 to repair it from"
                    .to_owned(),
            );
        };
        let stray = files.iter().find(|(_, _, other)| *other != data).map(|(_, _, other)| other.clone());
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), nth, 3]);
        let name = TargetName::Chunk(group, number);
        let file = FileId::Archive { group, number };
        let used_bytes = without_zeros(&data).len();
        let stray = stray.unwrap_or_default();
        let chunk = Target { name, file, offset: 0, data, used_bytes, stray };
        self.corrupt(node, &chunk, how, Spot::drawn(how, used_bytes, &mut draw));
        if count == nth {
            return Injection::Done;
        }
        Injection::Redirected(format!(
            "the fault budget allows corrupting only {count} of the archive chunks; the oldest of \
             those was corrupted instead"
        ))
    }

    /// Returns true if another member holds an intact copy of the chunk, or if the run ignores the
    /// fault budget. Always false while a membership change is pending.
    fn may_lose(&self, node: NodeId, chunk: (GroupId, u64)) -> bool {
        let (group, number) = chunk;
        let Some(membership) = self.lasting_membership(group) else { return false };
        let file = FileId::Archive { group, number };
        let intact_copy = |node: NodeId| {
            let machine = self.machine(node);
            let disk = machine.disk.durable();
            let data = disk.read(file, 0, disk.length(file)? as usize)?;
            // An unreadable block keeps its bytes in the image.
            let may_be_unreadable = chunk_file::is_mapped(&data) && machine.disk.is_spoilt();
            let copy = chunk_file::assemble(&data, disk)?;
            (copy.lost_payloads == 0 && !may_be_unreadable && !machine.corrupt_chunks.contains(&chunk))
                .then_some(copy.bytes)
        };
        let served_copy = |member: NodeId| intact_copy(member).filter(|_| self.lists_chunk(member, chunk));
        let mut others = membership.members().filter(|member| *member != node).filter_map(served_copy);
        self.config.beyond_budget || intact_copy(node).is_some_and(|chunk| others.any(|copy| copy == chunk))
    }

    /// Returns true if a node's manifest lists a chunk. After a crash, the node ignores the file of any other.
    fn lists_chunk(&self, node: NodeId, chunk: (GroupId, u64)) -> bool {
        let disk = &self.machine(node).disk;
        let inspection =
            engine::inspect(|file| (file == FileId::Manifest).then(|| disk.read_offline(file))?);
        inspection.is_ok_and(|found| found.chunks.iter().any(|listed| (listed.group, listed.number) == chunk))
    }

    /// Returns true if another node has a corrupt chunk of the group. The flushes of `node` may hold its last copy.
    pub(super) fn has_corrupt_chunk_elsewhere(&self, node: NodeId, group: GroupId) -> bool {
        let others = self.machines.iter().filter(|machine| machine.node != node);
        others.flat_map(|machine| machine.corrupt_chunks.iter()).any(|(other, _)| *other == group)
    }
}
