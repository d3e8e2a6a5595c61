//! Lets a run that has corrupted disks go on until the scrub has found all damage, and the nodes have repaired it
//! (`ScrubMends`). Nothing else reads data at rest, so only this shows that a second fault would find intact copies.

use chronon_core::kernel::ChrApplication;
use chronon_core::node::Phase;
use chronon_core::types::{GroupId, NodeId};

use super::corruption;
use crate::oracle::{Violation, find_damage};
use crate::time::{SECOND, WorldTime};
use crate::workload::Workload;
use crate::world::World;
use crate::world::machine::Machine;

/// The wait for the scrub.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::world) struct Scrubbing {
    pub(in crate::world) deadline: WorldTime,
    inspects_at: WorldTime,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns `None` if there is no damage, or if the run does not promise its repair.
    pub(in crate::world) fn begin_scrubbing(&mut self) -> Option<Scrubbing> {
        let engine = &self.config.engine;
        let every_ns = engine.scrub_every.as_nanos();
        let loses_a_disk = self.config.plan.iter().any(|fault| fault.what.loses_a_disk());
        if self.tally.rotted == 0 || self.config.beyond_budget || loses_a_disk || every_ns > EVERY_NS_MAX {
            return None;
        }
        self.scrub_checks += 1;
        self.first_damage()?;
        let stored_bytes =
            |machine: &Machine<A>| machine.disk.durable().files().map(|(_, bytes)| bytes).sum();
        let bytes: u64 = self.machines.iter().map(stored_bytes).max().unwrap_or_default();
        let pass_ns = bytes.div_ceil(engine.scrub_bytes_per_second.max(1)) * SECOND;
        // The current pass may just have gone by the damage.
        let deadline = self.now.after(every_ns + 2 * pass_ns + REPAIR_NS);
        Some(Scrubbing { deadline, inspects_at: self.now.after(INSPECTION_EVERY_NS) })
    }

    /// Returns `None` once the oracle has a verdict.
    pub(in crate::world) fn follow_scrubbing(&mut self, scrubbing: Scrubbing) -> Option<Scrubbing> {
        if self.now < scrubbing.inspects_at {
            return Some(scrubbing);
        }
        let (node, damage) = self.first_damage()?;
        if self.now < scrubbing.deadline {
            return Some(Scrubbing { inspects_at: self.now.after(INSPECTION_EVERY_NS), ..scrubbing });
        }
        let what = format!("expected a whole pass of the scrub to lead to every repair, but {damage}");
        self.oracles.report(Violation::new("ScrubMends", what).at(node));
        None
    }

    fn first_damage(&self) -> Option<(NodeId, String)> {
        let is_running = |machine: &&Machine<A>| {
            machine.process.as_ref().is_some_and(|process| process.status.phase == Phase::Running)
        };
        let mut damaged = self.machines.iter().filter(is_running).filter(|machine| machine.was_corrupted);
        damaged.find_map(|machine| {
            let is_member = |group: GroupId| self.is_latest_member(group, machine.node);
            // The inspection sees the disk as a boot would, without the bad blocks of a file's earlier use.
            let mut disk = machine.disk.clone();
            corruption::cure(&mut disk);
            Some((machine.node, find_damage(&disk, &is_member)?))
        })
    }
}

/// A run does not wait for the scrub of a production node, which comes once an hour.
const EVERY_NS_MAX: u64 = 30 * SECOND;
/// The time for a snapshot, a fetch from a peer and a manifest, and for passes that much small data slows down.
const REPAIR_NS: u64 = 20 * SECOND;
const INSPECTION_EVERY_NS: u64 = 2 * SECOND;
