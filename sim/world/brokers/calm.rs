//! Begins the calm phase, and passes it the replies of the brokers and the traffic of the nodes.

use chronon_broker::api::{CallId, Refused, Request};
use chronon_broker::io::Input;
use chronon_core::engine::{DiskOp, FileId, LookupResult};
use chronon_core::kernel::ChrApplication;
use chronon_core::kernel::runs::Tuning;
use chronon_core::node::QueryAnswer;
use chronon_core::types::NodeId;
use chronon_core::types::slices::Excerpt;
use chronon_db::placement::NodeState;

use super::{Brokers, CALL_NS};
use crate::broker::calm::{Calm, Traffic};
use crate::broker::users::Stimulus;
use crate::random::Draw;
use crate::record::trace::Entity;
use crate::time::WorldTime;
use crate::workload::Workload;
use crate::world::World;

impl Brokers {
    /// Returns the request of a call that its user still waits for.
    pub(super) fn request_of(&self, call: CallId) -> Option<&Request> {
        match &self.calm {
            Some(calm) => calm.request_of(call),
            None => self.users.request_of(call),
        }
    }

    /// Lets the users of the current phase react. Returns their inputs, each with its machine's index.
    pub(super) fn react(
        &mut self,
        now: WorldTime,
        stimulus: Stimulus,
        draw: &mut Draw,
    ) -> Vec<(usize, Input)> {
        let Some(calm) = &mut self.calm else { return self.users.react(now, stimulus, draw) };
        let findings = &mut self.users.history.findings;
        match stimulus {
            Stimulus::Tick => calm.tick(now, &self.hosts, findings),
            Stimulus::Item { call, item, bytes } => calm.item(now, call, item, bytes, findings),
            Stimulus::Reply { call, result, bytes } => calm.ended(now, call, *result, bytes, findings),
            Stimulus::Disconnect(call) if calm.request_of(call).is_some() => {
                let refusal = Refused::Unavailable("the broker has closed the connection".to_owned());
                calm.ended(now, call, Err(refusal), 0, findings);
            }
            // Brokers restart only between two trials, when no call is open.
            Stimulus::Disconnect(_) | Stimulus::Down(_) => {}
        }
        calm.take_inputs()
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Replaces the users by those of the calm phase. Returns false if the run has none.
    pub(super) fn begin_calm(&mut self) -> bool {
        let Some(brokers) = &self.brokers else { return false };
        let Some(setup) = &self.config.broker else { return false };
        if setup.calm.is_empty() {
            return false;
        }
        let history = &brokers.users.history;
        let waiver = if self.has_lost_member() || self.config.beyond_budget {
            Some("calm phase: a member is lost")
        } else if !history.has_newest_schema() {
            Some("calm phase: a node runs the previous build")
        } else {
            None
        };
        let mut groups = self.groups.iter().filter(|init| self.is_of_brokers(init.group));
        let catalog = groups.find(|init| init.kind == "catalog").expect("brokers have a catalog").group;
        let machines =
            (0..self.machines.len()).filter(|index| self.serves_brokers(self.nodes[*index])).collect();
        let uses_access_control = setup.access || brokers.users.model.uses_access_control();
        let mut calm = Calm::new(
            self.now,
            (self.config.seed, setup),
            (catalog, uses_access_control),
            machines,
            brokers.users.last_call(),
        );

        let brokers = self.brokers.as_mut().expect("the run has brokers");
        if let Some(waiver) = waiver {
            brokers.users.history.findings.waive(waiver);
            return false;
        }
        for (node, entry) in brokers.placed.iter().flat_map(|placed| &placed.map().nodes) {
            if entry.state == NodeState::Dead {
                calm.decommission(*node);
            }
        }
        brokers.calm = Some(calm);
        for (machine, input) in brokers.users.dismiss() {
            self.record_call(machine, &input);
            self.feed_broker(machine, CALL_NS, input);
        }
        self.trim_as_shipped();
        self.trace.note(self.now, Entity::World, "calm", [0, 0], "");
        true
    }

    /// Nodes trim their journals early, so that this meets the faults. The calm phase judges the shipped delay.
    fn trim_as_shipped(&mut self) {
        for machine in &mut self.machines {
            let Some(process) = &mut machine.process else { continue };
            let mut tuning = self.config.run_tuning(machine.node);
            tuning.trim_after = Tuning::default().trim_after;
            process.node.set_run_tuning(tuning);
        }
    }

    /// Restarts the brokers if a trial begins.
    pub(super) fn restart_for_trial(&mut self) {
        if self.calm().is_some_and(|calm| std::mem::take(&mut calm.wants_restart)) {
            for machine in 0..self.machines.len() {
                if self.machines[machine].process.is_some() {
                    self.restart_broker(machine);
                }
            }
        }
    }

    pub(in crate::world) fn count_disk_op(&mut self, index: usize, op: &DiskOp) {
        let node = self.nodes[index];
        let zeroing = self.machines[index].zeroing;
        let now = self.now;
        let Some(calm) = self.calm() else { return };
        let bytes = match op {
            DiskOp::Allocate { file, bytes, .. } if zeroing.fills(*file) => *bytes,
            DiskOp::Allocate { .. } => 0,
            DiskOp::Put { data, .. } => data.as_slice().len() as u64,
            DiskOp::Write { data, .. } => data.bytes() as u64,
            DiskOp::Barrier { .. } | DiskOp::Read { .. } => return,
        };
        calm.count(now, Traffic::Written(node, bytes));
        let stored = match op {
            // A segment's footer and the zeros that erase its start hold no entries.
            DiskOp::Write { file: FileId::Segment(_), data, .. }
                if data.joined().starts_with(b"CHRNFLSH") =>
            {
                bytes
            }
            DiskOp::Write { file: FileId::Segment(_), data, .. }
                if data.joined().starts_with(b"CHRNSEAL") =>
            {
                return calm.count(now, Traffic::Sealed(node));
            }
            DiskOp::Put { .. } => bytes.saturating_sub(CHUNK_FIXED_BYTES),
            _ => return,
        };
        calm.count(now, Traffic::Stored(node, stored));
    }

    pub(in crate::world) fn count_lookup(&mut self, found: &LookupResult) {
        let now = self.now;
        if let Some(calm) = self.calm()
            && let LookupResult::Entries(entries) = found
        {
            calm.count(now, Traffic::Read(entries.iter().map(|entry| entry.payload().len() as u64).sum()));
        }
    }

    pub(in crate::world) fn count_excerpts(&mut self, answer: &QueryAnswer) {
        let now = self.now;
        if let Some(calm) = self.calm()
            && let QueryAnswer::State { body, .. } = answer
            && let Some(excerpts) = Excerpt::from_answer(body)
        {
            calm.count(now, Traffic::Read(excerpts.iter().map(|excerpt| excerpt.bytes() as u64).sum()));
        }
    }

    pub(super) fn calm(&mut self) -> Option<&mut Calm> {
        self.brokers.as_mut()?.calm.as_mut()
    }

    pub(super) fn has_lost_member(&self) -> bool {
        self.losses.lost.iter().any(|node| self.serves_brokers(*node))
    }

    /// Returns true if the node is a member of one of the brokers' groups.
    pub(super) fn serves_brokers(&self, node: NodeId) -> bool {
        let mut groups = self.groups.iter().filter(|init| self.is_of_brokers(init.group));
        groups.any(|init| !self.is_retired(init.group) && self.membership(init).is_member(node))
    }
}

/// A chunk file's map, its first index page, its head and its padding.
const CHUNK_FIXED_BYTES: u64 = 4 * 4096;
