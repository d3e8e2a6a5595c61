//! The healing phase of a run: all faults end, and the cluster must converge within a time limit.
//!
//! 1. Clients continue until enough operations are acknowledged.
//! 2. Clients finish their pending requests and repeat their last one.
//! 3. Each group serves one new request.
//! 4. Any brokers deliver what they owe, and stop.
//! 5. The replicas become equal and answer the final reads.
//! 6. The nodes find and repair all damage on their disks.

use std::fmt::Write;
use std::sync::Arc;

use chronon_core::kernel::{ChrApplication, EventPlace};
use chronon_core::node::{GroupStatus, Phase, Role};
use chronon_core::types::{GroupInit, NodeId, Op, Quorums};

use super::Stage;
use super::{Item, World};
use crate::config::Asks;
use crate::oracle::{Observed, Stall, Violation, check_inspection};
use crate::random::Purpose;
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::units::in_words;
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn heal(&mut self) {
        self.trace.note(self.now, Entity::World, "heal", [0, 0], "");
        self.disarm_staged();
        self.net.heal();
        self.echoes.heal();
        self.sinks.heal();
        for index in 0..self.machines.len() {
            let machine = &mut self.machines[index];
            machine.disarm_faults();
            machine.stalled_until = WorldTime::ZERO;
            machine.disk.fill(None);
            machine.clock.set_right(self.now);
            if machine.process.is_none() {
                let soon =
                    self.randomness.draw(Purpose::Config, machine.node.get(), &[1]).below(100 * MILLISECOND);
                self.agenda.put(self.now.after(soon), Item::Start { machine: index });
            }
            self.release_disk(index);
            self.resume(index);
        }
        self.skip_disarmed_faults();
        self.note_faults_cut_short();
        self.oracles.see(self.now, &Observed::Healed);
        self.stage = Stage::GoingOn;
        self.heal_brokers();
        self.check();
    }

    pub(super) fn check(&mut self) {
        if (self.now.as_nanos() - self.config.faults_ns).is_multiple_of(SECOND / 2) {
            self.accept_clocks();
        }
        let idle = self.sessions.iter().all(|session| session.is_stopped());
        let brokers_are_done = self.finish_brokers();
        match self.stage {
            Stage::GoingOn if self.tally.committed >= self.config.operations_min => self.wind_down(),
            Stage::WindingDown if idle => self.probe(),
            Stage::Probing if idle && brokers_are_done => self.stage = Stage::Converging,
            Stage::Converging if self.has_converged() => {
                let is_blocked = |init| self.blocked_change(init).is_some();
                if self.has_halted_nodes() || self.groups.iter().any(is_blocked) {
                    self.finish_stalled(&[]);
                    return;
                }
                self.stage = Stage::Reading;
                self.read_on_every_node();
            }
            // An application timer may have fired during the reads, and the final checks need equal
            // replicas.
            Stage::Reading if self.readers.are_done() && self.has_converged() => {
                let Some(scrubbing) = self.begin_scrubbing() else { return self.finish() };
                self.scrubbing_ns = scrubbing.deadline.since(self.now);
                self.stage = Stage::Scrubbing(scrubbing);
            }
            Stage::Scrubbing(scrubbing) => {
                self.stage = self.follow_scrubbing(scrubbing).map_or(Stage::Closing, Stage::Scrubbing);
            }
            Stage::Closing if self.has_converged() => return self.finish(),
            Stage::Reading => self.read_again(),
            _ => {}
        }
        self.note_copied();
        if self.tally.committed > self.acknowledged.0 {
            self.acknowledged = (self.tally.committed, self.now);
        }
        let wanted_at = self.config.changes.last().map(|change| change.at).unwrap_or_default();
        let changed_at = self.members_changed.max(wanted_at).as_nanos().max(self.config.faults_ns);
        // Copying counts as progress, but only for a limited time, in case the change is stuck for
        // another reason.
        let copied_at = self.copied.1.as_nanos().min(changed_at + self.config.heal_ns);
        let quiet_since = changed_at.max(copied_at)
            + self.scrubbing_ns
            + self.brokers.as_ref().map_or(0, |brokers| brokers.delay_ns + brokers.progress_ns);
        if self.now.as_nanos() > quiet_since + self.config.heal_ns {
            if let Some(stalls) = self.justified_stalls() {
                self.finish_stalled(&stalls);
                return;
            }
            self.oracles.report(Violation::new("Heals", self.unhealed()));
        }
        self.agenda.put(self.now.after(CHECK_NS), Item::Check);
    }

    /// Records the progress of learners that copy the archive, which can take long on a slow disk.
    fn note_copied(&mut self) {
        if self.groups.iter().all(|init| self.wanted_change(init).is_none()) {
            return;
        }
        let statuses = self.machines.iter().filter_map(|machine| Some(&machine.process.as_ref()?.status));
        let joining =
            statuses.flat_map(|status| &status.groups).filter(|status| status.role == Role::Learner);
        let archived = joining.map(|status| status.archived.get()).sum();
        if archived > self.copied.0 {
            self.copied = (archived, self.now);
        }
    }

    fn wind_down(&mut self) {
        self.stage = Stage::WindingDown;
        for index in 0..self.sessions.len() {
            self.sessions[index].wind_down(self.now);
            self.schedule_session(index);
        }
    }

    /// Has the first client of each group send one request under a new client id.
    fn probe(&mut self) {
        self.stage = Stage::Probing;
        for group in 0..self.groups.len() {
            let Some(index) = self.sessions.iter().position(|session| session.group == group) else {
                continue;
            };
            self.sessions[index].probe(self.now);
            self.schedule_session(index);
        }
    }

    fn finish(&mut self) {
        let groups = Arc::clone(&self.groups);
        let mut found = Vec::new();
        for (init, execution) in groups.iter().zip(&self.executions) {
            for voter in self.members(init).into_iter().filter(|voter| !self.is_lost(*voter)) {
                let Some(process) = &self.machine(voter).process else { continue };
                let Some(state) = process.node.state(init.group) else { continue };
                let applied = process.node.group_status(init.group).map(|status| status.applied);
                found.extend(applied.and_then(|applied| execution.end(voter, applied, state)));
                if let Err(what) = self.workload.converged(init, &self.application, state) {
                    found.push(Violation::new("Workload", what).at(voter).of(init.group));
                }
            }
        }
        for (known, execution) in self.memberships.iter_mut().zip(&self.executions) {
            let group = execution.group();
            let differs = known.end(execution.memberships());
            found.extend(differs.map(|what| Violation::new("ConfigEqualsLog", what).of(group)));
        }
        found.extend(self.inspect_disks());
        // A retired group may stop between entering an epoch and applying its entry.
        found.retain(|violation| violation.group.is_none_or(|group| !self.is_retired(group)));
        match super::alone::run(&self.config, &|seed| self.workload.drill(seed)) {
            Ok(counts) => self.checks_alone = counts,
            Err(violation) => found.push(violation),
        }
        found.into_iter().for_each(|violation| self.oracles.report(violation));
        self.skip_pending_faults();
        self.trace.note(self.now, Entity::World, "end", [self.steps, self.operations], "converged");
        self.oracles.see(self.now, &Observed::End);
        self.stage = Stage::Over;
    }

    /// Inspects the disk of each running node, unless a fault may have damaged one.
    fn inspect_disks(&mut self) -> Vec<Violation> {
        let mut found = Vec::new();
        if self.config.plan.iter().all(|fault| fault.what.keeps_data()) {
            for machine in &self.machines {
                let Some(process) = &machine.process else { continue };
                if process.status.phase != Phase::Running {
                    continue;
                }
                found.extend(check_inspection(machine.node, machine.disk.durable(), &process.node.status()));
                self.inspections += 1;
            }
        }
        found
    }

    /// Ends a run that cannot recover because it lost more than the fault budget allows.
    fn finish_stalled(&mut self, stalls: &[Stall]) {
        let of_changes = self.groups.iter().filter_map(|init| self.stall_of_change(init));
        let stalls = &stalls.iter().copied().chain(of_changes).collect::<Vec<_>>();
        self.tally.stalled += 1;
        self.stall = Some(self.describe_stall());
        self.skip_pending_faults();
        let line = format_args!("{stalls:?}");
        self.trace.note(self.now, Entity::World, "stalled", [self.steps, stalls.len() as u64], line);
        let is_absent = |node: &NodeId| self.has_halted(*node) || self.is_lost(*node);
        let absent: Vec<NodeId> = self.nodes.iter().copied().filter(is_absent).collect();
        self.oracles.see(self.now, &Observed::Stalled { stalls, absent: &absent });
        self.stage = Stage::Over;
    }

    /// Describes the groups and nodes that did not recover.
    fn describe_stall(&self) -> String {
        let what = |init: &GroupInit| self.difference(init).or_else(|| self.blocked_change(init));
        let of_group = |init: &GroupInit| {
            let lacks = self.missing(init).map(|op| format!(", and op {op} is missing")).unwrap_or_default();
            what(init).map(|what| format!("group {}: {what}{lacks}", init.group))
        };
        let groups = self.groups.iter().filter_map(of_group);
        let halted = self.nodes.iter().filter(|node| self.has_halted(**node));
        let halted = halted.map(|node| format!("node {node} halted because its disk is corrupt"));
        groups.chain(halted).collect::<Vec<_>>().join("; ")
    }

    /// Returns the stalls of a run beyond its fault budget, or `None` if some group has no valid
    /// reason to be stuck.
    ///
    /// A stuck group must name a missing entry or snapshot, or have lost its quorum.
    fn justified_stalls(&self) -> Option<Vec<Stall>> {
        let mut stalls = Vec::new();
        for init in self.groups.iter().filter(|init| self.difference(init).is_some()) {
            // Without a quorum no progress is possible, whatever else is missing.
            if self.has_lost_quorum(init) || self.has_lost_state(init) {
                continue;
            }
            let wants_payload = init.archive.is_some() && self.membership(init).voters.len() > 1;
            stalls.push(Stall { group: init.group, op: self.missing(init)?, wants_payload });
        }
        self.config.beyond_budget.then_some(stalls)
    }

    /// Returns the lowest op that any member reports as missing.
    fn missing(&self, init: &GroupInit) -> Option<Op> {
        let statuses = self.members(init).into_iter().filter_map(|member| self.replica(init, member).ok());
        statuses.filter_map(|status| status.missing).min()
    }

    /// Returns true if a member's snapshot is corrupt and no other member has a state that is as
    /// new.
    fn has_lost_state(&self, init: &GroupInit) -> bool {
        let members = self.members(init);
        let states = members.iter().filter_map(|member| self.replica(init, *member).ok());
        let furthest = states.filter(|status| status.halted.is_none()).map(|status| status.applied).max();
        members.iter().any(|member| {
            let is_corrupt = |op: &Op| self.machine(*member).corrupt_snapshots.contains(&(init.group, *op));
            let of_standstill = || self.replica(init, *member).ok()?.lost_snapshot;
            let lost = self.awaited_snapshot(init, *member).or_else(of_standstill);
            lost.filter(is_corrupt).is_some_and(|op| Some(op) > furthest)
        })
    }

    /// Returns the op of the snapshot that `node` must fetch before it can rejoin a group.
    fn awaited_snapshot(&self, init: &GroupInit, node: NodeId) -> Option<Op> {
        let waiting = &self.machine(node).process.as_ref()?.status.waiting;
        waiting.iter().find(|(group, _)| *group == init.group).map(|(_, op)| *op)
    }

    fn has_lost_quorum(&self, init: &GroupInit) -> bool {
        let voters = &self.membership(init).voters;
        let halted = voters.iter().filter(|voter| self.has_halted(**voter) || self.is_lost(**voter)).count();
        let voters = voters.len();
        halted > voters - Quorums::of(voters).replication() as usize
    }

    pub(super) fn has_halted(&self, node: NodeId) -> bool {
        self.machine(node).process.as_ref().is_some_and(|process| process.status.phase == Phase::Halted)
    }

    fn has_halted_nodes(&self) -> bool {
        self.nodes.iter().any(|node| self.has_halted(*node))
    }

    fn has_converged(&self) -> bool {
        self.groups.iter().all(|init| self.difference(init).is_none())
    }

    /// Describes why a group has not converged, or returns `None` if it has.
    fn difference(&self, init: &GroupInit) -> Option<String> {
        let mut first: Option<(NodeId, GroupStatus)> = None;
        let mut primaries = 0;
        if self.is_retired(init.group) {
            return None;
        }
        if self.has_lost_quorum(init) {
            return Some("quorum: too many of the group's nodes have halted or lost their disks".to_owned());
        }
        // Within the fault budget a halt fails the run. Beyond it, the other nodes continue.
        if let Some(wanted) = self.wanted_change(init) {
            return Some(wanted);
        }
        let members = self.members(init);
        for voter in members.iter().filter(|member| !self.has_halted(**member)) {
            if self.is_lost(*voter) {
                if self.has_detected_rollback(*voter) || self.machine(*voter).is_destroyed {
                    continue;
                }
                return Some(format!("node {voter} has not detected that its disk was wiped or rolled back"));
            }
            let status = match self.replica(init, *voter) {
                Ok(status) => status,
                Err(what) => return Some(what),
            };
            primaries += u32::from(status.role == Role::Primary);
            if matches!(status.role, Role::ViewChange | Role::Outside) {
                return Some(format!(
                    "quorum: node {voter} is still changing to view {}",
                    in_words(status.view)
                ));
            }
            if let Some(op) = status.lost_snapshot {
                return Some(format!(
                    "snapshot: node {voter} has halted the group and lost its snapshot of op {op}"
                ));
            }
            if let Some(EventPlace { op, index }) = status.halted {
                return Some(format!(
                    "skip: node {voter} is halted by an application panic at event {index} of op {op}, \
                     which no operator has skipped"
                ));
            }
            if status.side_effects > 0 {
                let count = status.side_effects;
                let at = short(&status);
                return Some(format!("sink: node {voter} still has pending side effects ({count}), at {at}"));
            }
            let Some(first) = first else {
                first = Some((*voter, status));
                continue;
            };
            let own = (status.view, status.log_view, status.commit, status.head, status.applied);
            let (_, other) = first;
            if own != (other.view, other.log_view, other.commit, other.head, other.applied) {
                let theirs = short(&other);
                return Some(format!(
                    "entry: the replicas have not converged: node {voter} is at {}, node {} at {theirs}",
                    short(&status),
                    first.0
                ));
            }
            if status.applied_digest != other.applied_digest {
                return Some(format!(
                    "state: node {voter} and node {} have different application states at {}",
                    first.0,
                    short(&status)
                ));
            }
        }
        (primaries != 1).then(|| format!("quorum: there are {primaries} primaries instead of one"))
    }

    fn replica(&self, init: &GroupInit, node: NodeId) -> Result<GroupStatus, String> {
        let Some(process) = &self.machine(node).process else {
            return Err(format!("quorum: node {node} is down"));
        };
        match process.status.phase {
            Phase::Running => {}
            Phase::Recovering => return Err(format!("quorum: node {node} is still recovering")),
            Phase::Halted => return Err(format!("quorum: node {node} has halted")),
        }
        if let Some(op) = self.awaited_snapshot(init, node) {
            return Err(format!("snapshot: node {node} is waiting for a snapshot of op {op}"));
        }
        let found = process.status.groups.iter().find(|status| status.group == init.group);
        found.copied().ok_or_else(|| format!("quorum: node {node} has no replica of the group"))
    }

    /// Returns the violation message for a world that did not converge in time.
    fn unhealed(&self) -> String {
        let after = format!("{} s after all faults and changes ended", self.config.heal_ns / SECOND);
        // Clients that still get replies are not stuck: there are too few of them, the time is too
        // short, or everything is slow.
        if self.stage == Stage::GoingOn && self.now.since(self.acknowledged.1) < self.config.heal_ns / 10 {
            let committed = self.tally.committed;
            let wanted = self.config.operations_min;
            return format!(
                "too few operations {after}, although the cluster still makes progress: {committed} are \
                 acknowledged, and operations_min is {wanted}"
            );
        }
        format!("expected the cluster to recover, but there is no progress {after}: {}", self.cause())
    }

    /// Describes everything that the run is still waiting for.
    fn cause(&self) -> String {
        let mut cause = String::new();
        for (init, execution) in self.groups.iter().zip(&self.executions) {
            if let Some(what) = self.difference(init) {
                let _ = write!(cause, "group {}: {what}; ", init.group);
                // An application that keeps waking up never lets its replicas converge.
                if let Some((wakeups, last)) = execution.wakeups() {
                    let _ = write!(
                        cause,
                        "group {}: its application was woken by its timer {wakeups} times, the last \
                         time at op {last}; ",
                        init.group
                    );
                }
            }
            let lacks_clock = |node: &&NodeId| {
                let process = self.machine(**node).process.as_ref();
                let status = process.and_then(|process| process.node.group_status(init.group));
                status.is_some_and(|status| status.lacks_clock)
            };
            if let Some(node) = self.membership(init).voters.iter().find(lacks_clock) {
                let _ =
                    write!(cause, "group {}: node {node} has no majority of clocks that agree; ", init.group);
            }
        }
        for session in &self.sessions {
            if let Some((number, attempts)) = session.waits_for() {
                let Asks { client, group } = session.asks;
                let _ = write!(
                    cause,
                    "client {client} waits for request {number} in group {group} (attempt {attempts}); "
                );
            }
        }
        if let Some(what) = self.readers.waits_for() {
            let _ = write!(cause, "{what}; ");
        }
        if self.stage == Stage::GoingOn {
            let committed = self.tally.committed;
            let wanted = self.config.operations_min;
            let _ = write!(cause, "{committed} of {wanted} operations are acknowledged; ");
        }
        let _ = write!(cause, "stage {:?}", self.stage);
        cause
    }
}

fn short(status: &GroupStatus) -> String {
    let GroupStatus { view, log_view, commit, head, applied, .. } = status;
    let view = in_words(*view);
    let log_view = in_words(*log_view);
    format!("view {view} log view {log_view} commit {commit} head {head} applied {applied}")
}

/// The interval between two convergence checks.
const CHECK_NS: u64 = 20 * MILLISECOND;
