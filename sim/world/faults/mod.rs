//! Injects the faults of the plan into the world, and ends them when their time is up.

pub(super) mod archive_corruption;
mod connections;
pub(super) mod corruption;
pub(super) mod corruption_points;
pub(super) mod crash_points;
pub(super) mod disk_loss;
mod roles;
pub(super) mod scrubbing;
pub(super) mod skipped;
pub(super) mod staged;

use std::sync::Arc;

use chronon_core::kernel::ChrApplication;
use chronon_core::node::{NodeInput, Role};

use super::faults::skipped::Injection;
use super::machine::Process;
use super::{Item, World};
use crate::env::disk::DiskImage;
use crate::faults::plan::kind::FaultKind;
use crate::oracle::Observed;
use crate::record::chronicle::Source;
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, WorldTime};
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn fault_begins(&mut self, index: usize) {
        let config = Arc::clone(&self.config);
        let fault = &config.plan[index];
        let identity = [config.fault_number(index) as u64, u64::from(fault.what.is_staged())];
        self.trace.note(self.now, Entity::World, "fault", identity, &fault.what);
        self.record_holders(index);
        let what = match self.resolve_fault(&fault.what) {
            Ok(what) => what,
            Err(why) => return self.note_fault(index, Injection::Skipped(why)),
        };
        if what != fault.what {
            Arc::make_mut(&mut self.staging.resolved).insert(index, what.clone());
        }
        let injection = self.begin_fault(index, &what);
        self.note_fault(index, injection);
        if let Some(for_ns) = lasts_ns(&what) {
            self.agenda.put(self.now.after(for_ns), Item::FaultEnd(index));
        }
    }

    /// Records in the chronicle that the fault at `index` of the plan strikes the nodes that it names.
    fn record_planned_hit(&mut self, index: usize) {
        if self.chronicle.is_none() {
            return;
        }
        let mut what = self.begun_fault(index);
        let hits_all = matches!(what, FaultKind::PowerLoss { .. });
        let named = what.nodes_mut();
        let mut nodes = self.nodes.to_vec();
        nodes.retain(|node| hits_all || named.iter().any(|other| **other == *node));
        self.record_hit(Source::Plan { index, group: None }, &nodes);
    }

    /// Returns a fault of the plan that has begun, with nodes in place of its roles.
    fn begun_fault(&self, index: usize) -> FaultKind {
        self.staging.resolved.get(&index).unwrap_or(&self.config.plan[index].what).clone()
    }

    fn begin_fault(&mut self, index: usize, what: &FaultKind) -> Injection {
        match what {
            FaultKind::Crash { node, down_ns } => {
                if !self.crash_process(self.machine_of(*node), *down_ns) {
                    return Injection::Skipped(format!(
                        "no process runs on node {node}, so the fault was not injected"
                    ));
                }
            }
            FaultKind::CrashAtDiskOp { node, nth, aim, down_ns } => {
                self.machine_mut(*node).die_at_disk_op(index, *nth, *aim, *down_ns);
                return Injection::Armed;
            }
            FaultKind::DiskError { node, nth, aim, down_ns } => {
                self.machine_mut(*node).fail_at_disk_op(index, *nth, *aim, *down_ns);
                return Injection::Armed;
            }
            FaultKind::Install { node, build, .. } => {
                // An operator never downgrades to a build that does not support an activated
                // schema.
                let activates = self.brokers.is_some()
                    || self.config.hosted_by(*node).any(|init| self.workload.activates_at(init).is_some());
                if *build < self.machine(*node).build && activates {
                    return Injection::Skipped(
                        "the downgrade was skipped, because the previous build may not support a schema \
                         that this run activates"
                            .to_owned(),
                    );
                }
                let ends_by = self.now.after(DRAIN_TIMEOUT_NS).as_nanos().min(self.config.faults_ns);
                self.install(index, WorldTime::from_nanos(ends_by.saturating_sub(1)));
            }
            FaultKind::PowerLoss { down_ns, apart_ns } => {
                let mut died = false;
                for machine in 0..self.machines.len() {
                    // Use the node's id, so that its restart time does not depend on which other
                    // nodes exist.
                    let before = self.nodes[machine].get() - 1;
                    died |= self.crash(machine, down_ns + before * apart_ns);
                }
                if !died {
                    return Injection::Skipped("no process runs".to_owned());
                }
            }
            FaultKind::Pause { node, .. } => {
                let machine = self.machine_mut(*node);
                if machine.process.is_none() {
                    return Injection::Skipped(format!(
                        "no process runs on node {node}, so the fault was not injected"
                    ));
                }
                machine.pause();
            }
            FaultKind::Cut { links, .. } => links.iter().for_each(|(from, to)| self.net.cut(*from, *to)),
            FaultKind::Lossy { links, loss_ppm, .. } => {
                links.iter().for_each(|(from, to)| self.net.set_loss(*from, *to, *loss_ppm));
            }
            FaultKind::Clog { links, for_ns } => {
                let until = self.now.after(*for_ns);
                links.iter().for_each(|(from, to)| self.net.clog(*from, *to, until));
            }
            FaultKind::Echo { links, .. } => {
                links.iter().for_each(|(from, to)| self.echoes.begin(*from, *to));
            }
            FaultKind::Drop { rule, .. } => self.net.add_rule(index as u64, *rule),
            FaultKind::DiskStall { node, for_ns } => {
                let until = self.now.after(*for_ns);
                let machine = self.machine_mut(*node);
                machine.stalled_until = machine.stalled_until.max(until);
            }
            FaultKind::Rot { node, how, nth } => return self.rot(*node, *how, *nth),
            FaultKind::DiskFull { node, room, .. } => self.machine_mut(*node).disk.fill(Some(*room)),
            FaultKind::Misread { node, nth, aim, gives } => {
                self.machine_mut(*node).misread(Some(index), *nth, *aim, *gives);
                return Injection::Armed;
            }
            FaultKind::RotManifest { node, copy, how } => return self.rot_manifest(*node, *copy, *how),
            FaultKind::RotSnapshot { node, how, nth } => return self.rot_snapshot(*node, *how, *nth),
            FaultKind::RotArchive { node, how, nth } => return self.rot_archive(*node, *how, *nth),
            FaultKind::Wipe { node, down_ns } => return self.wipe(*node, *down_ns),
            FaultKind::PutBack { node, .. } => {
                self.keep_image(index, *node);
                return Injection::Armed;
            }
            FaultKind::ClockJump { node, by_ns } => self.machine_mut(*node).clock.jump(*by_ns),
            FaultKind::ClockFreeze { node, for_ns } => {
                let now = self.now;
                let until = self.now.after(*for_ns);
                self.machine_mut(*node).clock.freeze(now, until);
            }
            FaultKind::Kill { .. } | FaultKind::Aimed { .. } => {
                self.staging.armed.push((index, what.clone()));
                return Injection::Staged;
            }
            FaultKind::Rerun { node, for_ns, after_ns } => self.begin_rerun(*node, *for_ns, *after_ns),
            FaultKind::DropRaft { kind, rule, .. } => self.net.add_raft_rule(index as u64, *kind, *rule),
        }
        Injection::Done
    }

    pub(super) fn fault_ends(&mut self, index: usize) {
        match &self.begun_fault(index) {
            FaultKind::Pause { node, .. } => self.resume(self.machine_of(*node)),
            FaultKind::Cut { links, .. } => links.iter().for_each(|(from, to)| self.net.mend(*from, *to)),
            FaultKind::Lossy { links, .. } => {
                links.iter().for_each(|(from, to)| self.net.set_loss(*from, *to, 0))
            }
            FaultKind::Echo { links, .. } => links.iter().for_each(|(from, to)| self.echoes.end(*from, *to)),
            FaultKind::DiskFull { node, .. } => self.machine_mut(*node).disk.fill(None),
            FaultKind::ClockFreeze { node, .. } => {
                let now = self.now;
                self.machine_mut(*node).clock.go_on(now);
            }
            FaultKind::DiskStall { node, .. } => self.release_disk(self.machine_of(*node)),
            FaultKind::Drop { .. } | FaultKind::DropRaft { .. } => self.net.remove_rule(index as u64),
            FaultKind::PutBack { node, down_ns, .. } => {
                let injection = self.put_back(index, *node, *down_ns);
                self.note_fault(index, injection);
            }
            FaultKind::Crash { .. }
            | FaultKind::CrashAtDiskOp { .. }
            | FaultKind::DiskError { .. }
            | FaultKind::Install { .. }
            | FaultKind::PowerLoss { .. }
            | FaultKind::Clog { .. }
            | FaultKind::Rot { .. }
            | FaultKind::Misread { .. }
            | FaultKind::RotManifest { .. }
            | FaultKind::RotSnapshot { .. }
            | FaultKind::RotArchive { .. }
            | FaultKind::Wipe { .. }
            | FaultKind::ClockJump { .. }
            | FaultKind::Kill { .. }
            | FaultKind::Rerun { .. }
            | FaultKind::Aimed { .. } => {}
        }
    }

    /// Installs another build as in a rolling upgrade. Tells the process to drain, and stops it
    /// once it leads no group or at `ends_by`.
    pub(super) fn install(&mut self, fault: usize, ends_by: WorldTime) {
        let FaultKind::Install { node, build, down_ns } = self.begun_fault(fault) else { return };
        let index = self.machine_of(node);
        self.step_node(index, NodeInput::Leave);
        let leads =
            |process: &Process<A>| process.status.groups.iter().any(|group| group.role == Role::Primary);
        if self.now < ends_by && self.machines[index].process.as_ref().is_some_and(leads) {
            let again = self.now.after(DRAIN_RETRY_NS).min(ends_by);
            self.agenda.put(again, Item::Install { fault, ends_by });
            return;
        }
        self.machines[index].build = build;
        self.crash_process(index, down_ns);
    }

    /// Crashes a machine's process and schedules its restart. Returns false if no process was
    /// running.
    pub(super) fn crash(&mut self, index: usize, down_ns: u64) -> bool {
        let machine = &mut self.machines[index];
        if machine.process.is_none() {
            return false;
        }
        machine.die();
        let disk = machine.disk.durable().clone();
        self.note_crash(index, &disk, down_ns);
        true
    }

    /// Kills a machine's process and schedules its restart. The disk keeps its cache.
    fn kill(&mut self, index: usize, down_ns: u64) {
        let machine = &mut self.machines[index];
        machine.stop();
        let disk = machine.disk.abandon_operations();
        self.oracles.see_kill(machine.node);
        self.note_crash(index, &disk, down_ns);
        self.close_connections(index);
    }

    /// Reports the end of a process whose successor will read `disk`.
    fn note_crash(&mut self, index: usize, disk: &DiskImage, down_ns: u64) {
        let node = self.machines[index].node;
        let boot = self.machines[index].boot;
        self.stop_waiting_for(node);
        self.crash_broker(index);
        self.tally.crashes += 1;
        let line = format_args!("node {node} boot {boot}");
        self.trace.note(self.now, Entity::Node(node), "crash", [node.get(), boot], line);
        self.oracles.see(self.now, &Observed::Crash { node, boot, disk });
        self.agenda.put(self.now.after(down_ns), Item::Start { machine: index });
    }

    /// Resumes a paused process and delivers the inputs that were held for it.
    pub(super) fn resume(&mut self, index: usize) {
        if !self.machines[index].is_paused() {
            return;
        }
        let node = self.machines[index].node;
        self.trace.note(self.now, Entity::Node(node), "resume", [node.get(), 0], format_args!("node {node}"));
        for input in self.machines[index].resume() {
            self.step_node(index, input);
        }
        self.put_timeout(index);
        self.resume_broker(index);
    }
}

/// Returns the delay after which the world must end a fault, or `None` if it is instantaneous or
/// ends by itself.
fn lasts_ns(what: &FaultKind) -> Option<u64> {
    match what {
        FaultKind::Pause { for_ns, .. }
        | FaultKind::Cut { for_ns, .. }
        | FaultKind::Lossy { for_ns, .. }
        | FaultKind::Echo { for_ns, .. }
        | FaultKind::Drop { for_ns, .. }
        | FaultKind::DropRaft { for_ns, .. }
        | FaultKind::DiskStall { for_ns, .. }
        | FaultKind::DiskFull { for_ns, .. }
        | FaultKind::PutBack { for_ns, .. }
        | FaultKind::ClockFreeze { for_ns, .. } => Some(*for_ns),
        FaultKind::Crash { .. }
        | FaultKind::CrashAtDiskOp { .. }
        | FaultKind::DiskError { .. }
        | FaultKind::Install { .. }
        | FaultKind::PowerLoss { .. }
        | FaultKind::Clog { .. }
        | FaultKind::Rot { .. }
        | FaultKind::Misread { .. }
        | FaultKind::RotManifest { .. }
        | FaultKind::RotSnapshot { .. }
        | FaultKind::RotArchive { .. }
        | FaultKind::Wipe { .. }
        | FaultKind::ClockJump { .. }
        | FaultKind::Kill { .. }
        | FaultKind::Rerun { .. }
        | FaultKind::Aimed { .. } => None,
    }
}

/// Time allowed for a drain. The request is repeated every `DRAIN_RETRY_NS`.
const DRAIN_TIMEOUT_NS: u64 = 500 * MILLISECOND;
const DRAIN_RETRY_NS: u64 = 20 * MILLISECOND;
