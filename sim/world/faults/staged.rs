//! Injects staged faults: arms them, watches the nodes' effects for their moments, and strikes.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::engine::DiskOp;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{Answer, NodeEffect, PeerMessage, Phase, Reply};
use chronon_core::types::{Entry, EntryKind, GroupId, Membership, NodeId};

use crate::env::net::Endpoint;
use crate::faults::plan::kind::FaultKind;
use crate::faults::staged::{Moment, Strike, Target};
use crate::oracle::decode::messages::Act;
use crate::record::chronicle::Source;
use crate::record::trace::Entity;
use crate::time::WorldTime;
use crate::workload::Workload;
use crate::world::{Item, World};

/// The staged faults that are in progress. A fault is named by its index in the plan.
#[derive(Clone, Debug, Default)]
pub(in crate::world) struct Staging {
    /// The kills and aimed faults that wait for their moment, with nodes in place of roles.
    pub(super) armed: Vec<(usize, FaultKind)>,
    /// The power losses that follow kills.
    outages: Vec<Outage>,
    /// The reruns that are recording.
    reruns: Vec<Recording>,
    /// The faults of the plan that named a role and have begun, by their index in the plan.
    pub(super) resolved: Arc<SortedMap<usize, FaultKind>>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    machine: usize,
    /// Number of disk operations other than reads until the power fails.
    left: u64,
    down_ns: u64,
}

#[derive(Clone, Copy, Debug)]
struct Recording {
    node: Option<NodeId>,
    until: WorldTime,
    after_ns: u64,
}

/// A step of a staged fault on the agenda.
#[derive(Clone, Debug)]
pub(in crate::world) enum StagedStep {
    Strike { fault: usize, node: NodeId, group: GroupId },
    Resume(usize),
    Mend(Box<[(Endpoint, Endpoint)]>),
    ReleaseDisk(usize),
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(in crate::world) fn staged_step(&mut self, step: StagedStep) {
        match step {
            StagedStep::Strike { fault, node, group } => self.strike(fault, node, group),
            StagedStep::Resume(machine) => self.resume(machine),
            StagedStep::Mend(links) => links.iter().for_each(|(from, to)| self.net.mend(*from, *to)),
            StagedStep::ReleaseDisk(machine) => self.release_disk(machine),
        }
    }

    /// Starts to record the messages to `node`, or to every node, for a second delivery.
    pub(super) fn begin_rerun(&mut self, node: Option<NodeId>, for_ns: u64, after_ns: u64) {
        self.staging.reruns.push(Recording { node, until: self.now.after(for_ns), after_ns });
    }

    /// Ends all staged faults, and counts those whose moment never came as skipped.
    pub(in crate::world) fn disarm_staged(&mut self) {
        self.staging.outages.clear();
        self.staging.reruns.clear();
        for (_, what) in std::mem::take(&mut self.staging.armed) {
            self.tally.spare(what.word());
            self.trace.remark(self.now, format_args!("{what}: spared, its moment did not come"));
        }
    }

    /// Returns true if a rerun records messages.
    pub(in crate::world) fn is_recording(&self) -> bool {
        !self.staging.reruns.is_empty()
    }

    /// Schedules the second delivery of a message to `to` for each rerun that records it.
    pub(in crate::world) fn record_for_reruns(&mut self, to: Endpoint, item: &Item) {
        let Endpoint::Node(to) = to else { return };
        self.staging.reruns.retain(|rerun| rerun.until > self.now);
        for rerun in self.staging.reruns.iter().filter(|rerun| rerun.node.is_none_or(|node| node == to)) {
            let at = self.now.after(rerun.after_ns);
            if at.as_nanos() < self.config.faults_ns {
                self.agenda.put(at, item.clone());
            }
        }
    }

    /// Triggers the kill or the power loss that waits for the operation that a machine has just
    /// submitted.
    pub(in crate::world) fn stage_disk_op(&mut self, machine: usize, kind: DiskOpKind) {
        if kind == DiskOpKind::Read || self.machines[machine].process.is_none() {
            return;
        }
        if let Some(place) = self.staging.outages.iter().position(|outage| outage.machine == machine) {
            self.staging.outages[place].left -= 1;
            if self.staging.outages[place].left == 0 {
                let Outage { down_ns, .. } = self.staging.outages.remove(place);
                self.crash(machine, down_ns);
            }
            return;
        }
        let process = self.machines[machine].process.as_ref();
        if kind != DiskOpKind::Barrier || process.is_none_or(|process| process.status.phase != Phase::Running)
        {
            return;
        }
        let kill_of = |(place, (_, what)): (usize, &(usize, FaultKind))| match *what {
            FaultKind::Kill { node, down_ns, nth } if node == self.nodes[machine] => {
                Some((place, what.word(), Outage { machine, left: nth.max(1), down_ns }))
            }
            _ => None,
        };
        if let Some((place, word, outage)) = self.staging.armed.iter().enumerate().find_map(kill_of) {
            let (index, _) = self.staging.armed.remove(place);
            self.record_planned_hit(index);
            self.staging.outages.push(outage);
            self.tally.fault(word);
            self.kill(machine, outage.down_ns);
        }
    }

    /// Schedules the strikes of the aimed faults whose moment is among the `effects` of a step.
    pub(in crate::world) fn watch_for_moments(&mut self, machine: usize, effects: &[NodeEffect]) {
        if self.staging.armed.is_empty() {
            return;
        }
        let actor = self.nodes[machine];
        for effect in effects {
            let Some((seen, group, peer)) = self.moment_of(actor, effect) else { continue };
            self.staging.armed.retain(|&(fault, ref what)| match *what {
                FaultKind::Aimed { moment, target, .. } if moment == seen => {
                    let node = if target == Target::Actor { actor } else { peer };
                    self.agenda.put(self.now, Item::Staged(StagedStep::Strike { fault, node, group }));
                    false
                }
                _ => true,
            });
        }
    }

    /// Returns the moment that an effect of `actor` marks, with its group and its peer.
    fn moment_of(&self, actor: NodeId, effect: &NodeEffect) -> Option<(Moment, GroupId, NodeId)> {
        let (to, group, body) = match effect {
            NodeEffect::Send { to, message: PeerMessage::Group { group, body } } => (*to, *group, body),
            NodeEffect::Send { to, message: PeerMessage::SnapshotChunk(chunk) } => {
                return Some((Moment::Snapshot, chunk.group, *to));
            }
            NodeEffect::Reply { reply: Reply { group, answer: Answer::Committed { .. }, .. }, .. }
            | NodeEffect::AdminReply { group, answer: Answer::Committed { .. }, .. } => {
                return Some((Moment::Commit, *group, actor));
            }
            NodeEffect::Execute { group, .. } => return Some((Moment::SideEffect, *group, actor)),
            _ => return None,
        };
        let (moment, peer) = match (body, Act::of(body)) {
            (GroupMessage::Vsr(VsrMessage::ConfirmView { .. }), _) => (Moment::Read, to),
            (GroupMessage::Vsr(VsrMessage::StartView { .. }), _) => (Moment::ViewStart, to),
            (GroupMessage::Vsr(VsrMessage::HandOver { view }), _) => {
                (Moment::Transfer, self.membership_of(group)?.primary_of(*view))
            }
            (_, Act::Transferred) => (Moment::Transfer, to),
            (_, Act::Voted { .. }) => (Moment::ViewChange, to),
            (_, Act::Proposed { entries: [.., last], .. }) if last.header().is_noop() => {
                (Moment::ViewStart, to)
            }
            (_, Act::Proposed { entries: [.., last], .. })
                if last.header().kind() == EntryKind::Membership =>
            {
                change_in(last, self.membership_of(group)?)?
            }
            _ => return None,
        };
        Some((moment, group, peer))
    }

    fn membership_of(&self, group: GroupId) -> Option<&Membership> {
        Some(self.memberships[self.group_index(group)?].latest())
    }

    fn strike(&mut self, fault: usize, node: NodeId, group: GroupId) {
        let what = self.config.plan[fault].what.clone();
        let FaultKind::Aimed { strike, for_ns, .. } = what else { return };
        let machine = self.machine_of(node);
        let until = self.now.after(for_ns);
        if !self.is_before_healing() || self.machines[machine].process.is_none() {
            return self.tally.spare(what.word());
        }
        self.tally.fault(what.word());
        let victims = if strike == Strike::PowerLoss { self.nodes.to_vec() } else { vec![node] };
        self.record_hit(Source::Plan { index: fault, group: Some(group) }, &victims);
        let line = format_args!("node {node} in group {group}: {what}");
        let number = self.config.fault_number(fault) as u64;
        self.trace.note(self.now, Entity::World, "strike", [number, node.get()], line);
        let end = match strike {
            Strike::Crash => {
                self.crash_process(machine, for_ns);
                return;
            }
            Strike::PowerLoss => {
                (0..self.machines.len()).for_each(|machine| _ = self.crash(machine, for_ns));
                return;
            }
            Strike::Clog => {
                let links = links_of(node, &Arc::clone(&self.nodes));
                return links.iter().for_each(|(from, to)| self.net.clog(*from, *to, until));
            }
            Strike::Pause => {
                self.machines[machine].pause();
                StagedStep::Resume(machine)
            }
            Strike::Isolate => {
                let links = links_of(node, self.membership_of(group).map_or(&[], |members| &members.voters));
                links.iter().for_each(|(from, to)| self.net.cut(*from, *to));
                StagedStep::Mend(links)
            }
            Strike::DiskStall => {
                let stalled_until = &mut self.machines[machine].stalled_until;
                *stalled_until = until.max(*stalled_until);
                StagedStep::ReleaseDisk(machine)
            }
        };
        self.agenda.put(until, Item::Staged(end));
    }
}

/// The properties of a disk operation that a kill depends on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::world) enum DiskOpKind {
    Read,
    Barrier,
    Change,
}

impl DiskOpKind {
    pub(in crate::world) fn of(op: &DiskOp) -> Self {
        match op {
            DiskOp::Read { .. } => Self::Read,
            DiskOp::Barrier { .. } => Self::Barrier,
            DiskOp::Allocate { .. } | DiskOp::Put { .. } | DiskOp::Write { .. } => Self::Change,
        }
    }
}

/// Returns the moment that a membership entry marks, and the node whose role it changes.
fn change_in(entry: &Entry, before: &Membership) -> Option<(Moment, NodeId)> {
    let after: Membership = codec::decode(entry.payload()).ok()?;
    if let Some(voter) = after.voters.iter().find(|voter| !before.voters.contains(voter)) {
        return Some((Moment::Promotion, *voter));
    }
    let is_changed = |node: &NodeId| before.is_member(*node) != after.is_member(*node);
    let changed = before.members().chain(after.members()).find(is_changed)?;
    Some((Moment::Reconfiguration, changed))
}

/// Returns the links between `node` and the other nodes among `others`, in both directions.
fn links_of(node: NodeId, others: &[NodeId]) -> Box<[(Endpoint, Endpoint)]> {
    let own = Endpoint::Node(node);
    let others = others.iter().filter(|other| **other != node).map(|other| Endpoint::Node(*other));
    others.flat_map(|other| [(own, other), (other, own)]).collect()
}
