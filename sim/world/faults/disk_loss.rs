//! Disks that are lost: wiped and formatted again, or put back as they were some time ago.
//!
//! A node cannot tell this by itself; its peers can, as far as they have noted its starts and how far its journal went. So
//! a disk is lost only once every peer has on its own disk that it was another: what else is lost is lost silently, whoever
//! wrote the node. It is the only copy of a run that is lost, on a cluster that has a quorum without it, unless a scenario says
//! that more may be lost: then every peer must know it whose own disk was not lost.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::engine::{Inspection, ReadFile, Witnessed, inspect};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{GroupInit, NodeId, Quorums};

use super::skipped::Carried;
use crate::env::disk::DiskImage;
use crate::oracle::Observed;
use crate::oracle::decode::journal;
use crate::record::trace::Entity;
use crate::workload::Workload;
use crate::world::World;

/// The disks of a run that were lost, and those that are to be put back.
#[derive(Clone, Default)]
pub(in crate::world) struct Losses {
    /// Disks as they were when a fault began, by its place in the plan.
    images: BTreeMap<usize, Image>,
    pub(in crate::world) lost: BTreeSet<NodeId>,
}

/// A disk, and which copies of the manifest on it have rotted.
#[derive(Clone, Default)]
struct Image {
    disk: DiskImage,
    rotted_copies: BTreeSet<u64>,
}

/// What a disk can answer for: its last start, and its last flush. `None` of one that nobody has started on.
fn reaches(disk: &DiskImage) -> Option<Witnessed> {
    let boot = inspected(disk).map(|inspection| inspection.boot).filter(|boot| boot.is_known())?;
    let flush = journal::on_disk(disk).iter().map(|flush| flush.number).max().unwrap_or_default();
    Some(Witnessed { boot, flush })
}

/// The disk as the engine reads it.
fn inspected(disk: &DiskImage) -> Option<Inspection> {
    let file = |file| {
        let length = usize::try_from(disk.length(file)?).ok()?;
        Some(ReadFile { bytes: disk.read(file, 0, length)?, unreadable: Vec::new() })
    };
    inspect(file).ok()
}

/// Whether who knows so much tells a disk from another one that goes so far, `None` for an empty one.
fn knows_better(known: Witnessed, last: Option<Witnessed>) -> bool {
    match last {
        None => known.boot.is_known(),
        Some(last) if known.boot == last.boot => known.flush > last.flush,
        Some(last) => known.boot.incarnation > last.boot.incarnation,
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// The disk of `node` is kept as it is now.
    pub(in crate::world) fn keep_image(&mut self, fault: usize, node: NodeId) {
        let machine = self.machine(node);
        let (disk, rotted_copies) = (machine.disk.durable().clone(), machine.rotted_copies.clone());
        self.losses.images.insert(fault, Image { disk, rotted_copies });
    }

    /// The disk of `node` is put back as it was when the fault began.
    pub(in crate::world) fn put_back(&mut self, fault: usize, node: NodeId, down_ns: u64) -> Carried {
        let image = self.losses.images.remove(&fault).expect("it was kept when the fault began");
        self.lose(node, image, down_ns)
    }

    /// The disk of `node` is wiped, and formatted like one that is new.
    pub(in crate::world) fn wipe(&mut self, node: NodeId, down_ns: u64) -> Carried {
        self.lose(node, Image::default(), down_ns)
    }

    fn lose(&mut self, node: NodeId, image: Image, down_ns: u64) -> Carried {
        let Image { disk, rotted_copies } = image;
        if let Some(why) = self.must_keep(node, &disk) {
            return Carried::Spared(why);
        }
        let index = self.machine_of(node);
        self.crash(index, down_ns);
        let is_wiped = disk.files().next().is_none();
        let machine = &mut self.machines[index];
        machine.disk.put_back(disk);
        machine.rotted_copies = rotted_copies;
        self.losses.lost.insert(node);
        self.tally.disks_lost += 1;
        let line = format_args!("node {node} {}", if is_wiped { "wiped" } else { "put back" });
        self.trace.note(self.now, Entity::Node(node), "lose", [node.get(), u64::from(is_wiped)], line);
        self.judges.see(self.now, &Observed::DiskLost { node });
        if is_wiped {
            // It could be formatted once already.
            self.format(index).unwrap_or_else(|error| panic!("node {node}: {error}"));
        }
        Carried::Out
    }

    /// Why the disk of `node` may not become `disk`; `None` when it may.
    fn must_keep(&self, node: NodeId, disk: &DiskImage) -> Option<String> {
        // Who is to go on alone must then refuse to, and say what it lacks.
        let spends_entries = self.config.beyond_budget
            && self.config.hosted_by(node).all(|init| self.is_to_be_outlived(init, node));
        let has_rotted = |other: &NodeId| {
            let machine = self.machine(*other);
            let rotted = &machine.rotted;
            let others = machine.rotted_snapshots.len() + machine.rotted_chunks.len();
            *other != node && (!rotted.is_empty() && !spends_entries || others > 0)
        };
        if self.is_lost(node) {
            return Some("it was lost already".to_owned());
        }
        let (lost, most) = (self.losses.lost.len(), self.config.disks_lost_max);
        if lost as u64 >= u64::from(most) {
            let were = if lost == 1 { "disk was" } else { "disks were" };
            return Some(format!("{lost} {were} lost already and disks_lost_max is {most}"));
        }
        if let Some(other) = self.nodes.iter().find(|other| has_rotted(other)) {
            return Some(format!("something rotted on node {other}, and this may be the copy that is left"));
        }
        let last = reaches(disk);
        let is_known = |peer: &NodeId| {
            let inspection = inspected(self.machine(*peer).disk.durable());
            let known = inspection.and_then(|inspection| inspection.witnessed.get(&node).copied());
            *peer == node || self.is_lost(*peer) || known.is_some_and(|known| knows_better(known, last))
        };
        // Who could tell it, and how many may lose a copy, is known while the members stay. Of two voters one may be lost that
        // the other is then to outlive; of more, one in whose place another one is to come.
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
                    "group {group} would have no quorum left, which takes `beyond_budget = true`"
                ));
            }
            if !can_go_on(init) {
                return Some(format!(
                    "group {group} could not go on, and no change replaces or outlives the node"
                ));
            }
            let unaware = init.voters.iter().find(|voter| !is_known(voter))?;
            Some(format!("node {unaware}, a voter of group {group}, could not tell that it is another disk"))
        })
    }

    /// Whether the voters of a group that still have their disks are a quorum, once `node` has lost its own.
    fn has_quorum_without(&self, init: &GroupInit, node: NodeId) -> bool {
        let voters = &self.membership(init).voters;
        let left = voters.iter().filter(|voter| **voter != node && !self.is_lost(**voter)).count();
        !voters.contains(&node) || left >= Quorums::of(voters.len()).replication() as usize
    }

    /// Whether the disk of `node` was lost: it takes no part any more.
    pub(in crate::world) fn is_lost(&self, node: NodeId) -> bool {
        self.losses.lost.contains(&node)
    }

    /// Whether its process has learned so.
    pub(in crate::world) fn is_mute(&self, node: NodeId) -> bool {
        self.machine(node).process.as_ref().is_some_and(|process| process.status.amnesia.is_some())
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::Witnessed;
    use chronon_core::types::{BootId, Incarnation};

    use super::knows_better;

    #[test]
    fn a_peer_knows_better_by_a_later_start_or_by_a_later_flush() {
        let known = |start, flush| {
            let boot = BootId { incarnation: Incarnation::new(start), nonce: start };
            Witnessed { boot, flush }
        };
        assert!(knows_better(known(1, 0), None) && !knows_better(Witnessed::default(), None));
        assert!(
            knows_better(known(4, 0), Some(known(3, 9))) && !knows_better(known(2, 99), Some(known(3, 9)))
        );
        assert!(
            knows_better(known(3, 10), Some(known(3, 9))) && !knows_better(known(3, 9), Some(known(3, 9)))
        );
    }
}
