//! Follows the groups that placement founds, moves and retires, and destroys machines for good.

use chronon_core::engine::FileId;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{Phase, Role};
use chronon_core::types::{GroupId, GroupInit, Membership, NodeId, Protocol};

use super::Brokers;
use crate::broker::history::Findings;
use crate::broker::placement::{PlacementHistory, Stored};
use crate::config::PlacementStep;
use crate::oracle::Observed;
use crate::record::chronicle::Source;
use crate::record::trace::Entity;
use crate::time::{SECOND, WorldTime};
use crate::workload::Workload;
use crate::world::World;

impl Brokers {
    pub(in crate::world) fn take_founded(&mut self) -> Vec<(GroupInit, Protocol)> {
        self.placed.as_mut().map(|placed| std::mem::take(&mut placed.founded)).unwrap_or_default()
    }

    pub(in crate::world) fn entered(&mut self, now: WorldTime, group: GroupId, next: &Membership) {
        self.users.history.entered(now, group, next);
        if let Some(placed) = &mut self.placed {
            placed.entered(group, next, &mut self.users.history.findings);
        }
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns true if brokers use the group: it is one of theirs from the start, or was founded later.
    pub(in crate::world) fn is_of_brokers(&self, group: GroupId) -> bool {
        let is_founded = self.config.groups.iter().all(|init| init.group != group);
        self.config.broker.as_ref().is_some_and(|setup| is_founded || setup.groups.contains(&group))
    }

    /// Returns true if placement chooses the group's members.
    pub(in crate::world) fn is_placed(&self, group: GroupId) -> bool {
        self.config.placement().is_some() && self.is_of_brokers(group)
    }

    /// Returns true if the brokers change the group's members, for placement or for an operator.
    pub(in crate::world) fn is_moved_by_brokers(&self, group: GroupId) -> bool {
        self.is_placed(group) || self.config.has_node_changes_in(group)
    }

    pub(in crate::world) fn is_retired(&self, group: GroupId) -> bool {
        self.placed().is_some_and(|placed| placed.is_retired(group))
    }

    /// Tells the oracles of the replicas that a node's manifest has gained or lost.
    pub(in crate::world) fn note_stored_groups(&mut self, index: usize) {
        let Some(Brokers { placed: Some(placed), users, .. }) = &mut self.brokers else { return };
        let machine = &mut self.machines[index];
        let findings = &mut users.history.findings;
        let Some(process) = machine.process.as_mut().filter(|of| of.status.phase == Phase::Running) else {
            return;
        };
        let node = machine.node;
        let version = process.node.assignment_version();
        if process.assignment.is_none_or(|(known, _)| known != version) {
            let before = std::mem::replace(&mut machine.stored, process.node.stored_groups());
            process.assignment = Some((version, machine.stored.len()));
            for group in before.iter().filter(|group| !machine.stored.contains(group)) {
                self.trace.note(
                    self.now,
                    Entity::Node(node),
                    "drop",
                    [node.get(), group.get().into()],
                    format_args!("node {node} group {group}"),
                );
                placed.dropped(node, *group, findings);
                self.oracles.see_holding(node, *group, false);
            }
            for group in machine.stored.iter().filter(|group| !before.contains(group)) {
                self.trace.note(
                    self.now,
                    Entity::Node(node),
                    "take up",
                    [node.get(), group.get().into()],
                    format_args!("node {node} group {group}"),
                );
                self.oracles.see_holding(node, *group, true);
            }
        }
        self.changed.iter().for_each(|status| placed.shown(node, status, findings));
        findings.violations.drain(..).for_each(|found| self.oracles.report(found));
    }

    /// Destroys the machines that are due, once no group loses its quorum by that.
    pub(super) fn destroy_due_machines(&mut self) {
        while let Some((at, node)) = self.next_to_destroy() {
            // A learner may replace any voter at any moment, so it counts like one.
            let can_spare = |init: &GroupInit| {
                let members = self.members(init);
                let lost = members.iter().filter(|member| **member == node || self.is_lost(**member)).count();
                !members.contains(&node) || 2 * lost < self.membership(init).voters.len()
            };
            if at > self.now
                || !self.placed().is_some_and(PlacementHistory::is_enabled)
                || !self.groups.iter().all(can_spare)
            {
                return;
            }
            let index = self.machine_of(node);
            self.record_hit(Source::Destruction, &[node]);
            self.crash(index, 0);
            self.machines[index].is_destroyed = true;
            self.losses.lost.insert(node);
            self.tally.disks_lost += 1;
            self.trace.note(
                self.now,
                Entity::Node(node),
                "lose",
                [node.get(), 2],
                format_args!("node {node} destroyed"),
            );
            self.oracles.see(self.now, &Observed::DiskLost { node });
            self.brokers.iter_mut().for_each(|brokers| brokers.users.avoid(index, true));
        }
    }

    /// Extends the healing phase by the last second if a move has copied archive chunks in it, which takes long on a
    /// slow disk, or if a schedule has caught up with a jump of the clock. The phase at most doubles, so work that
    /// never ends still fails.
    pub(super) fn note_progress(&mut self) {
        let processes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let replicas = processes.flat_map(|process| &process.status.groups);
        let targets =
            replicas.filter(|status| status.role == Role::Learner && self.is_moved_by_brokers(status.group));
        let archived: u64 = targets.map(|status| status.archived.get()).sum();
        let Some(brokers) = &mut self.brokers else { return };
        let occurred = brokers.users.model.occurred_before_healing();
        let has_copied = std::mem::replace(&mut brokers.copied, archived) < archived;
        let has_caught_up = std::mem::replace(&mut brokers.caught_up, occurred) < occurred;
        if has_copied || has_caught_up {
            brokers.progress_ns = self.config.heal_ns.min(brokers.progress_ns + SECOND);
        }
    }

    /// Checks that the operator has finished and placement has come to rest.
    pub(super) fn owed_by_placement(&self) -> Findings {
        let mut findings = Findings::default();
        let (Some(Brokers { placed: Some(placed), users, .. }), Some(setup)) =
            (&self.brokers, self.config.placement())
        else {
            return findings;
        };
        users.owed_by_placers(&mut findings);
        let disks = self.machines.iter().filter(|machine| !machine.is_destroyed).map(|machine| {
            let archives = machine.disk.durable().files().filter_map(|(file, bytes)| match file {
                FileId::Archive { group, .. } if bytes > 0 => Some(group),
                _ => None,
            });
            (machine.node, Stored { listed: machine.stored.clone(), archived: archives.collect() })
        });
        placed.owed(setup, self.config.node_changes(), &disks.collect(), &mut findings);
        if let Some((_, node)) = self.next_to_destroy() {
            findings.check("PlacementSettles", false, || {
                format!("expected to destroy node {node}, but some group has no quorum without it")
            });
        }
        findings
    }

    fn next_to_destroy(&self) -> Option<(WorldTime, NodeId)> {
        self.config.placement()?.steps.iter().find_map(|(at, step)| match step {
            PlacementStep::Destroy(node) if !self.is_lost(*node) => Some((*at, *node)),
            _ => None,
        })
    }

    fn placed(&self) -> Option<&PlacementHistory> {
        self.brokers.as_ref()?.placed.as_ref()
    }
}
