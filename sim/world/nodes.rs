//! Runs the nodes: feeds them inputs, shows each step to the oracles, and carries out its effects.

use chronon_broker::io::NodeReply;
use chronon_core::engine::{DiskOp, DiskOpId, DiskOutcome};
use chronon_core::kernel::{ChrApplication, Halt};
use chronon_core::node::{
    AdminOp, AdminRequest, Answer, GroupStatus, HaltReason, NodeEffect, NodeInput, PeerMessage, Phase, Reply,
    Role, Route,
};
use chronon_core::types::{EntryKind, GroupId, NodeId};

use super::brokers::Asker;
use super::faults::skipped::Injection;
use super::faults::staged::DiskOpKind;
use super::faults::{archive_corruption, corruption};
use super::machine::{self, Process};
use super::manual::Heard;
use super::taping::taped_for_node;
use super::{Failure, Item, STEPS_AT_ONE_MOMENT_MAX, World};
use crate::config::Build;
use crate::oracle::decode::journal;
use crate::oracle::decode::messages::Act;
use crate::oracle::{Observed, Violation};
use crate::random::Purpose;
use crate::record::trace::Entity;
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Boots a process on the machine, unless one is running.
    pub(super) fn start(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if machine.process.is_some() || machine.is_destroyed {
            return;
        }
        machine.boot += 1;
        machine.closed_at = None;
        corruption::cure(&mut machine.disk);
        let node = machine.node;
        let boot = machine.boot;
        let entropy = self.randomness.draw(Purpose::Entropy, node.get(), &[boot]).bytes32();
        machine.process = Some(Process::new(&self.config, self.application.clone(), node, entropy));
        self.tally.starts += 1;
        let line = format_args!("node {node} boot {boot}");
        self.trace.note(self.now, Entity::Node(node), "start", [node.get(), boot], line);
        self.oracles.see(self.now, &Observed::Start { node, boot });
        self.schedule_timeout(index);
        self.start_broker(index);
    }

    pub(super) fn timeout(&mut self, index: usize) {
        if self.machines[index].takes_timeout(self.now) {
            self.step_node(index, NodeInput::Timeout);
        } else {
            self.put_timeout(index);
        }
    }

    pub(super) fn disk_due(&mut self, index: usize, boot: u64, id: DiskOpId) {
        let machine = &mut self.machines[index];
        if machine.boot != boot || machine.process.is_none() {
            return;
        }
        if machine.stalled_until > self.now || !machine.stalled.is_empty() {
            machine.stalled.push(id);
            return;
        }
        let op = machine.disk.operation(id);
        let may_grow = matches!(op, Some(DiskOp::Allocate { .. } | DiskOp::Put { .. }));
        let chunk = op.and_then(archive_corruption::chunk_put);
        let Some(done) = machine.complete(id) else { return };
        let node = machine.node;
        let triggered_fault = machine.triggered_fault.take();
        if let Some(chunk) = chunk.filter(|_| done.outcome == DiskOutcome::Done) {
            machine.corrupt_chunks.remove(&chunk);
        }
        if may_grow {
            self.tally.disk_bytes_max = self.tally.disk_bytes_max.max(machine.disk.durable().bytes());
        }
        if let Some(fault) = triggered_fault {
            self.note_fault(fault, Injection::Done);
        }
        self.oracles.see(self.now, &Observed::DiskCompleted { node, done: &done });
        self.step_node(index, NodeInput::Disk(done));
    }

    /// Ends a disk stall, unless a longer one is active. Completes the held operations in order, so
    /// that a barrier still follows its writes.
    pub(super) fn release_disk(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if machine.stalled_until > self.now {
            return;
        }
        let boot = machine.boot;
        for id in std::mem::take(&mut machine.stalled) {
            self.agenda.put(self.now, Item::Disk { machine: index, boot, id });
        }
    }

    /// Delivers `input` to the running process, if any. A paused process receives it when it
    /// resumes.
    pub(super) fn step_node(&mut self, index: usize, input: NodeInput) {
        let is_taped = self.is_steady() && !self.config.has_ideal_log();
        let machine = &mut self.machines[index];
        let node = machine.node;
        let boot = machine.boot;
        let paused = machine.is_paused();
        let now = machine.node_time(self.now);
        let Some(process) = &mut machine.process else { return };
        if paused {
            machine.hold(input);
            return;
        }
        let starts = process.status.phase == Phase::Recovering;
        self.trace.input(self.now, index, &input);
        self.oracles.see(self.now, &Observed::Input { node, boot, now, input: &input });
        let concerned = machine::concerned(&input);
        let found_no_space = matches!(&input, NodeInput::Disk(done) if done.outcome == DiskOutcome::Full);
        let mut effects = std::mem::take(&mut self.effects);
        let (now, input) = if is_taped { taped_for_node(now, &input) } else { (now, input) };
        process.node.handle(now, input, &mut effects);
        let entered = process.entered_epochs(concerned);
        self.steps += 1;
        self.steps_now += 1;
        if self.steps_now > STEPS_AT_ONE_MOMENT_MAX {
            self.failure.get_or_insert(Failure::Spins { node });
        }
        self.changed.clear();
        process.refresh(concerned, found_no_space, &mut self.changed);
        self.trace.effects(index, &effects);
        let found = if self.manual.is_none() { self.follow_logs(index, entered, starts) } else { Vec::new() };
        let Some(process) = &self.machines[index].process else { return };
        let status = &process.status;
        let changed = self.changed.as_slice();
        let seen = Observed::Step { node, effects: &effects, status, changed };
        self.oracles.see(self.now, &seen);
        found.into_iter().for_each(|violation| self.oracles.report(violation));
        self.check_schemas(index);
        self.note_views();
        self.watch_for_moments(index, &effects);
        for effect in effects.drain(..) {
            if self.machines[index].process.is_none() {
                // The process crashed right after submitting a disk operation.
                break;
            }
            self.carry_out(index, effect);
        }
        self.effects = effects;
        self.schedule_timeout(index);
    }

    /// Follows the epochs, entries and groups of a node that has stepped. `entered` has its replicas that have left an
    /// epoch, as they were before.
    fn follow_logs(&mut self, index: usize, entered: Vec<GroupStatus>, starts: bool) -> Vec<Violation> {
        entered.into_iter().for_each(|before| self.note_epoch(index, before.group, Some(before)));
        if starts {
            // The disk may hold an epoch that no replica has reported.
            let found: Vec<_> = self.changed.iter().map(|found| found.group).collect();
            found.into_iter().for_each(|group| self.note_epoch(index, group, None));
        }
        let found = self.check_execution(index);
        self.note_stored_groups(index);
        self.note_founded_groups();
        found
    }

    fn carry_out(&mut self, index: usize, effect: NodeEffect) {
        match effect {
            NodeEffect::Send { to, message } => {
                if let PeerMessage::Group { body, .. } = &message
                    && let Act::Proposed { entries, .. } = Act::of(body)
                {
                    let batches = entries.iter().filter(|entry| entry.header().kind() == EntryKind::Commands);
                    let held =
                        batches.filter_map(|entry| Some(journal::commands(entry.payload())?.len() as u64));
                    self.tally.entry_commands_max = held.fold(self.tally.entry_commands_max, u64::max);
                }
                self.send(index, to, message);
            }
            NodeEffect::Disk(op) => {
                self.count_disk_op(index, &op);
                let plain = self.check_loans(index, &op);
                let machine = &mut self.machines[index];
                let node = machine.node;
                let boot = machine.boot;
                let id = op.id();
                self.oracles
                    .see(self.now, &Observed::DiskSubmitted { node, op: plain.as_ref().unwrap_or(&op) });
                machine.note_overwritten(&op);
                let dies = machine.dies_at_this_disk_op(&op);
                let kind = DiskOpKind::of(&op);
                let due = machine.submit(self.now, op);
                self.agenda.put(due, Item::Disk { machine: index, boot, id });
                self.tally.disk_ops += 1;
                if let Some(down_ns) = dies {
                    self.crash(index, down_ns);
                    if let Some(fault) = self.machines[index].triggered_fault.take() {
                        self.note_fault(fault, Injection::Done);
                    }
                }
                self.stage_disk_op(index, kind);
            }
            NodeEffect::Reply { route, reply: Reply { answer, .. } }
            | NodeEffect::AdminReply { route, answer, .. }
                if let Some(asker) = Asker::on(route) =>
            {
                self.check_activation(route, &answer);
                self.note_if_busy(&answer);
                self.answer_broker(index, asker, Ok(NodeReply::Answer(answer)));
            }
            NodeEffect::Answer { route, answer, .. } if let Some(asker) = Asker::on(route) => {
                self.count_excerpts(&answer);
                let answer = self.with_short_page(route, answer);
                self.answer_broker(index, asker, Ok(NodeReply::Query(answer)));
            }
            NodeEffect::Found { route, found } if let Some(asker) = Asker::on(route) => {
                self.count_lookup(&found);
                self.answer_broker(index, asker, Ok(NodeReply::LookUp(found)));
            }
            NodeEffect::Reply { .. } | NodeEffect::AdminReply { .. } | NodeEffect::Answer { .. }
                if let Some(manual) = &mut self.manual =>
            {
                manual.heard.push_back(Heard::Node(self.nodes[index], effect));
            }
            NodeEffect::AdminReply { group, answer, .. } => self.check_admin_reply(index, group, &answer),
            NodeEffect::Reply { route, reply } => self.reply(index, route, reply),
            // The operator watches the status instead.
            NodeEffect::Answer { route: OPERATOR, .. } => {}
            NodeEffect::Answer { route, answer, .. } => self.told(self.machines[index].node, route, answer),
            NodeEffect::Execute { group, attempt } => self.execute(index, group, attempt),
            NodeEffect::Worked { number, answer, .. } => self.worked(index, number, answer),
            NodeEffect::Found { route, found } => self.found(self.machines[index].node, route, &found),
            // The simulated network needs no addresses.
            NodeEffect::Meet { .. } => {}
            NodeEffect::Halt(reason) if let Some(down_ns) = self.machines[index].stops_for() => {
                let node = self.machines[index].node;
                let line = format_args!("{reason}");
                self.trace.note(self.now, Entity::Node(node), "halt", [node.get(), 1], line);
                self.crash_process(index, down_ns);
            }
            NodeEffect::Halt(HaltReason::Storage { what }) if self.may_halt(index, &what) => {
                let node = self.machines[index].node;
                let line = format_args!("{what}");
                self.trace.note(self.now, Entity::Node(node), "halt", [node.get(), 0], line);
                self.tally.halts += 1;
            }
            NodeEffect::Halt(reason) => {
                let node = self.machines[index].node;
                let reason = reason.to_string();
                self.failure.get_or_insert(Failure::Halt { node, reason });
            }
        }
    }

    /// Returns true if a halt is justified: the run exceeds the fault budget, and the reason `what`
    /// names corrupted data.
    fn may_halt(&self, index: usize, what: &str) -> bool {
        self.config.beyond_budget && self.machines[index].has_lost(what)
    }

    /// Reads the process's deadline after a boot or a step, and schedules its timeout.
    pub(super) fn schedule_timeout(&mut self, index: usize) {
        self.machines[index].ask_when_due();
        self.put_timeout(index);
    }

    /// Schedules a timeout if one is needed. A later deadline waits until the pending timeout
    /// fires.
    pub(super) fn put_timeout(&mut self, index: usize) {
        if let Some(due) = self.machines[index].wants_timeout(self.now) {
            self.agenda.put(due, Item::Timeout { machine: index });
        }
    }

    /// Checks the node's changed replicas against the reference execution, and shows newly applied
    /// entries to the oracles.
    fn check_execution(&mut self, index: usize) -> Vec<Violation> {
        let machine = &self.machines[index];
        let (node, Some(process), mut found) = (machine.node, &machine.process, Vec::new()) else {
            return Vec::new();
        };
        if self.is_lost(node) {
            return found;
        }
        for status in &self.changed {
            let Some(group) = self.group_index(status.group) else { continue };
            let entry = |op| process.node.committed_entry(status.group, op);
            let mut applied = Vec::new();
            found.extend(self.executions[group].show(node, status, entry, &mut applied));
            for entry in &applied {
                self.oracles.see(self.now, &Observed::Applied { group: status.group, entry });
                self.brokers
                    .iter_mut()
                    .for_each(|brokers| brokers.logged(self.now, &self.groups[group], entry));
                if self.is_of_brokers(status.group)
                    && let Some(brokers) = &mut self.brokers
                {
                    brokers.judge_entry(self.now, &self.groups[group], entry);
                }
            }
            if !applied.is_empty()
                && let Some((op, needed)) = self.executions[group].needs()
            {
                self.oracles.see_references(status.group, op, needed);
            }
            let Some(halt) = process.node.halted(status.group) else { continue };
            match self.workload.skips_after(&self.groups[group]) {
                Some(after_ns) if !self.operators[group] => {
                    self.operators[group] = true;
                    self.agenda.put(self.now.after(after_ns), Item::Operator { group });
                }
                Some(_) => {}
                None => {
                    let Halt { place, what, .. } = halt;
                    let what = format!(
                        "op {}, event {}: expected the application never to panic, but it failed: {what}",
                        place.op, place.index
                    );
                    found.push(Violation::new("NeverPanics", what).at(node).of(status.group));
                }
            }
        }
        found
    }

    /// Checks the reply to an admin request. The operator ignores it otherwise and watches the
    /// group instead.
    fn check_admin_reply(&mut self, index: usize, group: GroupId, answer: &Answer) {
        let node = self.machines[index].node;
        if let Answer::Committed { op, .. } = answer
            && let Some(group) = self.group_index(group)
            && let Some(violation) = self.executions[group].told(node, *op)
        {
            self.oracles.report(violation);
        }
    }

    /// Acts as the operator of a halted group: asks a halted primary to skip the event that
    /// panicked.
    pub(super) fn handle_halted_group(&mut self, group: usize) {
        let id = self.groups[group].group;
        let running = |index: &usize| !self.is_lost(self.machines[*index].node);
        let standing = |index: usize| {
            let process = self.machines[index].process.as_ref()?;
            Some((index, process.node.halted(id)?.place, process.node.group_status(id)?.role))
        };
        let found: Vec<_> = (0..self.machines.len()).filter(running).filter_map(standing).collect();
        self.operators[group] = !found.is_empty();
        for (index, place, role) in found {
            if role == Role::Primary {
                let order = AdminRequest { group: id, deed: AdminOp::Skip(place) };
                self.step_node(index, NodeInput::Order { route: OPERATOR, order });
            }
        }
        let after_ns = self.workload.skips_after(&self.groups[group]);
        if let Some(after_ns) = after_ns.filter(|_| self.operators[group]) {
            self.agenda.put(self.now.after(after_ns), Item::Operator { group });
        }
    }

    /// Acts as the operator: activates the latest schema if it is not active yet.
    pub(super) fn activate(&mut self, group: usize) {
        let init = &self.groups[group];
        let id = init.group;
        let Some(again_ns) = self.workload.activates_at(init) else { return };
        self.agenda.put(self.now.after(again_ns), Item::Activation { group });
        // The primary checks the builds of the members. Only the operator knows the builds of nodes
        // that have yet to join.
        let is_old = |node: NodeId| self.machine(node).build == Build::Previous;
        if self
            .config
            .hosts(init)
            .into_iter()
            .any(|node| is_old(node) && !self.membership(init).is_member(node))
        {
            return;
        }
        for index in 0..self.machines.len() {
            let Some(process) = &self.machines[index].process else { continue };
            let wants = process.node.group_status(id).is_some_and(|status| status.schema < A::SCHEMA);
            if wants && self.machines[index].build == Build::Current && self.leads(index, id) {
                let order = AdminRequest { group: id, deed: AdminOp::Activate(A::SCHEMA) };
                self.step_node(index, NodeInput::Order { route: OPERATOR, order });
            }
        }
    }

    /// Checks that the previous build runs only schemas that it knows.
    fn check_schemas(&mut self, index: usize) {
        let machine = &self.machines[index];
        if machine.build == Build::Current {
            return;
        }
        let known = machine.build.schema::<A>();
        // A group does not wait for a node that it has removed, which may still fetch a snapshot to learn of that.
        let is_member = |group| self.is_latest_member(group, machine.node);
        let later = self.changed.iter().find(|status| status.schema > known && is_member(status.group));
        if let Some(status) = later {
            let what = format!(
                "expected schema {} to stay inactive until every member's build supports it, but it is \
                 active on a build that knows only schema {known}",
                status.schema
            );
            self.oracles.report(Violation::new("SchemaKnown", what).at(machine.node).of(status.group));
        }
    }

    /// Counts view changes. The first view of an epoch comes from a membership change and does not
    /// count.
    fn note_views(&mut self) {
        for status in self.changed.iter().filter(|status| status.role == Role::Primary) {
            let Some(group) = self.group_index(status.group) else { continue };
            if status.view > self.views[group] {
                let has_changed =
                    self.views[group].get() > 0 && !self.memberships[group].begins_with(status.view);
                self.tally.view_changes += u64::from(has_changed);
                self.views[group] = status.view;
            }
        }
    }
}

/// The route of admin requests, distinct from those of clients and readers.
pub(super) const OPERATOR: Route = Route(1 << 62);
