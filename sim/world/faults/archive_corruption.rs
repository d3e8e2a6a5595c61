//! Chunks of archives rot as long as another voter has the same one, whole.

use bytes::Bytes;
use chronon_core::engine::{DiskOp, FileId};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{GroupId, NodeId};

use super::corruption::{ROTS_NO_MORE, Spot, Thing, ThingName};
use super::skipped::Carried;
use crate::env::disk::without_zeros;
use crate::faults::plan::Damage;
use crate::random::Purpose;
use crate::workload::Workload;
use crate::world::World;

/// The chunk that `op` puts there anew.
pub(in crate::world) fn chunk_put(op: &DiskOp) -> Option<(GroupId, u64)> {
    match op {
        DiskOp::Put { file: FileId::Archive { group, number }, .. } => Some((*group, *number)),
        _ => None,
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// A chunk on the disk of `node` rots, if there is one that may.
    pub(in crate::world) fn rot_archive(&mut self, node: NodeId, how: Damage, nth: u64) -> Carried {
        if !self.losses.lost.is_empty() {
            return Carried::Spared(ROTS_NO_MORE.to_owned());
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
        files.sort_by_key(|(group, number, _)| (std::cmp::Reverse(*number), *group));
        let may_rot =
            |(group, number, data): &&(GroupId, u64, Bytes)| self.may_lose(node, (*group, *number), data);
        let (mut chosen, mut count) = (None, 0);
        for chunk in files.iter().filter(may_rot).take(usize::try_from(nth).unwrap_or(usize::MAX)) {
            (chosen, count) = (Some(chunk), count + 1);
        }
        let Some((group, number, data)) = chosen.cloned() else {
            return Carried::Spared("there is no chunk that another voter has as well".to_owned());
        };
        let stray = files.iter().find(|(_, _, other)| *other != data).map(|(_, _, other)| other.clone());
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), nth, 3]);
        let (name, file) = (ThingName::Chunk(group, number), FileId::Archive { group, number });
        let (meant, stray) = (without_zeros(&data).len(), stray.unwrap_or_default());
        let chunk = Thing { name, file, offset: 0, data, meant, stray };
        self.strike(node, &chunk, how, Spot::drawn(how, meant, &mut draw));
        if count == nth {
            return Carried::Out;
        }
        Carried::Otherwise(format!("only {count} may rot, and the oldest of them did"))
    }

    /// Whether another voter of the group has this chunk, and it did not rot there; beyond the budget none need have it.
    fn may_lose(&self, node: NodeId, chunk: (GroupId, u64), data: &Bytes) -> bool {
        let (group, number) = chunk;
        let Some(membership) = self.lasting_membership(group) else { return false };
        self.config.beyond_budget
            || membership.members().filter(|member| *member != node).any(|member| {
                let machine = self.machine(member);
                let file = FileId::Archive { group, number };
                let is_whole = !machine.rotted_chunks.contains(&chunk);
                is_whole && machine.disk.durable().read(file, 0, data.len()).as_ref() == Some(data)
            })
    }
}
