//! Disk loss faults: a disk is wiped and reformatted, or rolled back to an earlier state.
//!
//! A node cannot detect this alone. Its peers can, if they have recorded its boots and the progress
//! of its journal. So the simulator loses a disk only once every peer has durably recorded
//! something newer. No implementation could detect any other loss.
//!
//! By default a run loses at most one disk, and only if a quorum remains. A scenario may allow
//! more; the rule about peers then applies to those that still have their disks.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::{Inspection, ReadFile, Witnessed, inspect};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{GroupInit, NodeId, Quorums};

use super::skipped::Injection;
use crate::env::disk::DiskImage;
use crate::oracle::Observed;
use crate::oracle::decode::journal;
use crate::record::trace::Entity;
use crate::workload::Workload;
use crate::world::World;

/// The lost disks of a run, and the images saved for pending rollbacks.
#[derive(Clone, Default)]
pub(in crate::world) struct Losses {
    /// The disk image at the start of each rollback fault, by the fault's index in the plan.
    images: SortedMap<usize, Image>,
    pub(in crate::world) lost: SortedSet<NodeId>,
}

/// A disk image, and its corrupt copies of the manifest.
#[derive(Clone, Default)]
struct Image {
    disk: DiskImage,
    corrupt_copies: SortedSet<u64>,
}

/// Returns the last boot and the last flush on a disk, or `None` if no process has booted from it.
fn reaches(disk: &DiskImage) -> Option<Witnessed> {
    let boot = inspected(disk).map(|inspection| inspection.boot).filter(|boot| boot.is_known())?;
    let flush = journal::on_disk(disk).iter().map(|flush| flush.number).max().unwrap_or_default();
    Some(Witnessed { boot, flush })
}

/// Reads a disk with the engine's own inspector.
fn inspected(disk: &DiskImage) -> Option<Inspection> {
    let file = |file| {
        let length = usize::try_from(disk.length(file)?).ok()?;
        Some(ReadFile { bytes: disk.read(file, 0, length)?, unreadable: Vec::new() })
    };
    inspect(file).ok()
}

/// Returns true if a peer that has recorded `known` can detect a rollback to `last`, which is
/// `None` for a wiped disk.
fn detects_rollback(known: Witnessed, last: Option<Witnessed>) -> bool {
    match last {
        None => known.boot.is_known(),
        Some(last) if known.boot == last.boot => known.flush > last.flush,
        Some(last) => known.boot.incarnation > last.boot.incarnation,
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Saves the current disk image of `node` for a later rollback.
    pub(in crate::world) fn keep_image(&mut self, fault: usize, node: NodeId) {
        let machine = self.machine(node);
        let disk = machine.disk.durable().clone();
        let corrupt_copies = machine.corrupt_copies.clone();
        self.losses.images.insert(fault, Image { disk, corrupt_copies });
    }

    /// Rolls the disk of `node` back to its state at the start of the fault.
    pub(in crate::world) fn put_back(&mut self, fault: usize, node: NodeId, down_ns: u64) -> Injection {
        let image = self.losses.images.remove(&fault).expect("the disk image was saved when the fault began");
        self.lose(node, image, down_ns)
    }

    /// Wipes and reformats the disk of `node`.
    pub(in crate::world) fn wipe(&mut self, node: NodeId, down_ns: u64) -> Injection {
        self.lose(node, Image::default(), down_ns)
    }

    fn lose(&mut self, node: NodeId, image: Image, down_ns: u64) -> Injection {
        let Image { disk, corrupt_copies } = image;
        if let Some(why) = self.must_keep(node, &disk) {
            return Injection::Skipped(why);
        }
        let index = self.machine_of(node);
        self.crash(index, down_ns);
        let is_wiped = disk.files().next().is_none();
        let machine = &mut self.machines[index];
        machine.disk.put_back(disk);
        machine.corrupt_copies = corrupt_copies;
        self.losses.lost.insert(node);
        self.tally.disks_lost += 1;
        let line = format_args!("node {node} {}", if is_wiped { "wiped" } else { "put back" });
        self.trace.note(self.now, Entity::Node(node), "lose", [node.get(), u64::from(is_wiped)], line);
        self.oracles.see(self.now, &Observed::DiskLost { node });
        if is_wiped {
            // This cannot fail: the same format succeeded at the start of the run.
            self.format(index).unwrap_or_else(|error| panic!("node {node}: {error}"));
        }
        Injection::Done
    }

    /// Returns the reason why the disk of `node` may not be replaced by `disk`, or `None` if it
    /// may.
    fn must_keep(&self, node: NodeId, disk: &DiskImage) -> Option<String> {
        // The survivor must then refuse the forced reconfiguration and name the entry that it
        // lacks.
        let spends_entries = self.config.beyond_budget
            && self.config.hosted_by(node).all(|init| self.is_to_be_outlived(init, node));
        let is_corrupt = |other: &NodeId| {
            let machine = self.machine(*other);
            let rotted = &machine.rotted;
            let others = machine.corrupt_snapshots.len() + machine.corrupt_chunks.len();
            *other != node && (!rotted.is_empty() && !spends_entries || others > 0)
        };
        if self.config.placement().is_some() {
            return Some("the disk was left intact: with placement, use a step with `destroy`".to_owned());
        }
        // It is known who can detect the loss only until the first change.
        if let Some((at, first)) = self.config.node_changes().first()
            && (*at <= self.now || first.leaving() != Some(node))
        {
            return Some(
                "the disk was left intact: only the node that the first of `node_changes` takes out can \
                 lose its disk, and only before that change"
                    .to_owned(),
            );
        }
        if self.is_lost(node) {
            return Some("this disk was already lost, so it is not wiped or rolled back again".to_owned());
        }
        let lost = self.losses.lost.len();
        let most = self.config.disks_lost_max;
        if lost as u64 >= u64::from(most) {
            let were = if lost == 1 { "disk was" } else { "disks were" };
            return Some(format!(
                "{lost} {were} lost already and disks_lost_max is {most}, so this disk was left intact"
            ));
        }
        if let Some(other) = self.nodes.iter().find(|other| is_corrupt(other)) {
            return Some(format!(
                "node {other} has corrupt data, and this disk may hold the last intact copy, so it was \
                 left intact"
            ));
        }
        let last = reaches(disk);
        let is_known = |peer: &NodeId| {
            let inspection = inspected(self.machine(*peer).disk.durable());
            let known = inspection.and_then(|inspection| inspection.witnessed.get(&node).copied());
            *peer == node || self.is_lost(*peer) || known.is_some_and(|known| detects_rollback(known, last))
        };
        // With a fixed membership it is known who can detect the loss and how many copies may be
        // lost. Otherwise the node must be due for replacement or, as one of two voters, for
        // removal by a forced reconfiguration.
        let can_go_on = |init: &GroupInit| {
            let stays = !self.config.changes_members_of(init.group) && init.voters.len() > 2;
            stays || self.is_to_be_outlived(init, node) || self.is_to_be_replaced(init, node)
        };
        self.config.hosted_by(node).find_map(|init| {
            let group = init.group;
            if !self.config.beyond_budget
                && !self.is_to_be_outlived(init, node)
                && !self.has_quorum_without(init, node)
            {
                return Some(format!(
                    "group {group} would have no quorum left without this disk, so it was left intact; \
                     set `beyond_budget = true` to allow the loss"
                ));
            }
            if !can_go_on(init) {
                return Some(format!(
                    "the disk was left intact: group {group} could not continue, because no planned \
                     change replaces or force-removes the node"
                ));
            }
            let unaware = init.voters.iter().find(|voter| !is_known(voter))?;
            Some(format!(
                "the disk was left intact: node {unaware}, a voter of group {group}, has not recorded \
                 enough to detect the loss"
            ))
        })
    }

    /// Returns true if the voters that still have their disks form a quorum without `node`.
    fn has_quorum_without(&self, init: &GroupInit, node: NodeId) -> bool {
        let voters = &self.membership(init).voters;
        let left = voters.iter().filter(|voter| **voter != node && !self.is_lost(**voter)).count();
        !voters.contains(&node) || left >= Quorums::of(voters.len()).replication() as usize
    }

    /// Returns true if the disk of `node` was lost, so that the node no longer participates.
    pub(in crate::world) fn is_lost(&self, node: NodeId) -> bool {
        self.losses.lost.contains(&node)
    }

    /// Returns true if the process on `node` has detected the loss of its disk.
    pub(in crate::world) fn has_detected_rollback(&self, node: NodeId) -> bool {
        self.machine(node).process.as_ref().is_some_and(|process| process.status.amnesia.is_some())
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::Witnessed;
    use chronon_core::types::{BootId, Incarnation};

    use super::detects_rollback;

    #[test]
    fn a_peer_detects_a_rollback_by_a_later_boot_or_flush() {
        let known = |start, flush| {
            let boot = BootId { incarnation: Incarnation::new(start), nonce: start };
            Witnessed { boot, flush }
        };
        assert!(detects_rollback(known(1, 0), None) && !detects_rollback(Witnessed::default(), None));
        assert!(
            detects_rollback(known(4, 0), Some(known(3, 9)))
                && !detects_rollback(known(2, 99), Some(known(3, 9)))
        );
        assert!(
            detects_rollback(known(3, 10), Some(known(3, 9)))
                && !detects_rollback(known(3, 9), Some(known(3, 9)))
        );
    }
}
