//! Simulates an operator who requests membership changes and leadership transfers, and checks the
//! memberships that replicas report (`ConfigEqualsLog`).

use std::fmt;

use chronon_core::node::{AdminRequest, ArchiveRot, GroupStatus, NodeInput, Role};
use chronon_core::types::{GroupId, GroupInit, Membership, MembershipChange, NodeId, View};

use super::nodes::OPERATOR;
use super::{Item, World};
use crate::faults::changes::{Change, Wanted, is_done};
use crate::oracle::{Observed, Stall, Violation};
use crate::time::MILLISECOND;
use crate::workload::Workload;
use chronon_core::kernel::ChrApplication;

/// A planned change that had no effect.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IdleChange {
    /// The planned change.
    pub change: Change,
    /// The reason why it was not completed, or was not needed.
    pub why: String,
}

impl fmt::Display for IdleChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { change: Change { at, group, what }, why } = self;
        write!(f, "change {what} of group {group} at {at}: {why}")
    }
}

/// The memberships of one group.
#[derive(Clone, Debug)]
pub(super) struct Memberships {
    /// The membership of each epoch, as first reported by a replica.
    shown: Vec<Membership>,
    /// Number of completed changes.
    done: usize,
    /// The index of the last change requested.
    asked: Option<usize>,
    /// The voter that was last told to continue alone by a forced reconfiguration.
    survivor: Option<NodeId>,
    pub(super) compared: u64,
}

impl Memberships {
    pub(super) fn new(init: &GroupInit) -> Self {
        Self { shown: vec![Membership::founding(init)], done: 0, asked: None, survivor: None, compared: 0 }
    }

    pub(super) fn latest(&self) -> &Membership {
        &self.shown[self.shown.len() - 1]
    }

    /// Returns true if `view` is the first view of an epoch after the bootstrap epoch.
    pub(super) fn begins_with(&self, view: View) -> bool {
        self.shown[1..].iter().any(|membership| membership.first_view == view)
    }

    /// Returns true if `node` commits alone: it is the only voter, or the survivor of a forced
    /// reconfiguration.
    fn is_alone(&self, node: NodeId) -> bool {
        let voters = &self.latest().voters;
        *voters == [node] || voters.len() == 2 && self.survivor == Some(node)
    }

    /// Checks that the replicas reported the same memberships as the log creates, in the same
    /// order.
    pub(super) fn end(&mut self, of_the_log: &[Membership]) -> Option<String> {
        self.compared += 1;
        let list =
            |memberships: &[Membership]| memberships.iter().map(describe).collect::<Vec<_>>().join("; ");
        (self.shown[1..] != *of_the_log).then(|| {
            format!(
                "expected the replicas to go through the log's memberships [{}], but they went through \
                 [{}]",
                list(of_the_log),
                list(&self.shown[1..])
            )
        })
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns the members of a group in the latest epoch that any replica has reported.
    pub(super) fn members(&self, init: &GroupInit) -> Vec<NodeId> {
        if self.is_retired(init.group) { Vec::new() } else { self.membership(init).members().collect() }
    }

    /// Returns the latest membership of a group that any replica has reported.
    pub(super) fn membership(&self, init: &GroupInit) -> &Membership {
        let index = self.group_index(init.group).unwrap_or_default();
        self.memberships[index].latest()
    }

    /// Returns false if the latest membership of a group lacks the node.
    pub(super) fn is_latest_member(&self, group: GroupId, node: NodeId) -> bool {
        self.group_index(group).is_none_or(|index| self.memberships[index].latest().is_member(node))
    }

    /// Returns a group's membership if no further membership change is planned.
    pub(super) fn lasting_membership(&self, group: GroupId) -> Option<&Membership> {
        let known =
            &self.memberships[self.group_index(group).filter(|_| !self.is_moved_by_brokers(group))?];
        let mut changes = self.config.changes_of(group).skip(known.done);
        changes.all(|change| matches!(change.what, Wanted::Lead(_))).then(|| known.latest())
    }

    /// Checks the membership of a replica that entered an epoch. Reports a new epoch to the oracles
    /// before they see the step.
    ///
    /// `before` is the replica's previous status, or `None` if its process has just booted.
    pub(super) fn note_epoch(&mut self, index: usize, id: GroupId, before: Option<GroupStatus>) {
        let Some(group) = self.group_index(id) else { return };
        let machine = &self.machines[index];
        let Some(process) = &machine.process else { return };
        let Some(membership) = process.node.membership(id) else { return };
        let node = machine.node;
        let membership = membership.clone();
        let epoch = membership.epoch.get() as usize;
        let known = &mut self.memberships[group];
        if let Some(shown) = known.shown.get(epoch) {
            known.compared += 1;
            if *shown != membership {
                let what = format!(
                    "expected one membership per epoch (configuration number), but the replica reports \
                     {} after a report of {}",
                    describe(&membership),
                    describe(shown)
                );
                self.oracles.report(Violation::new("ConfigEqualsLog", what).at(node).of(id));
            }
            return;
        }
        if epoch != known.shown.len() {
            let what = format!(
                "expected membership epochs to be entered in order, but the replica entered epoch \
                 {epoch} before any entered the previous one"
            );
            self.oracles.report(Violation::new("ConfigEqualsLog", what).at(node).of(id));
            return;
        }
        let is_alone = known.is_alone(node);
        known.shown.push(membership.clone());
        self.members_changed = self.now;
        self.note_change_of_members(id);
        self.brokers.iter_mut().for_each(|brokers| brokers.entered(self.now, id, &membership));
        // A sole voter may have started its view in the same step.
        let led = before.filter(|before| before.role == Role::Primary || is_alone);
        let led: Option<View> = led.map(|before| before.view);
        let seen = Observed::Epoch { node, group: id, membership: &membership, led };
        self.oracles.see(self.now, &seen);
    }

    /// Requests a group's next change, if it is due.
    pub(super) fn change_members(&mut self, group: usize) {
        let init = &self.config.groups[group];
        let id = init.group;
        let changes: Vec<_> = self.config.changes_of(id).cloned().collect();
        let done =
            |place: &usize| changes.get(*place).is_none_or(|change| !self.has_done(group, &change.what));
        let before = self.memberships[group].done;
        let done = (before..).find(done).unwrap_or_default();
        for (place, change) in changes.iter().enumerate().take(done).skip(before) {
            let why = self.why_idle(group, place, &change.what);
            self.idle_changes.extend(why.map(|why| IdleChange { change: change.clone(), why }));
        }
        self.memberships[group].done = done;
        let Some(change) = changes.get(done) else { return };
        let again = self.now.after(AGAIN_NS).max(change.at);
        self.agenda.put(again, Item::Change { group });
        if change.at > self.now {
            return;
        }
        for index in 0..self.machines.len() {
            if self.is_asked(group, index, &change.what) {
                self.memberships[group].asked = Some(done);
                let order = AdminRequest { group: id, deed: change.what.deed() };
                self.step_node(index, NodeInput::Order { route: OPERATOR, order });
            }
        }
    }

    /// Returns true if the operator sends the request to this node. A forced reconfiguration goes
    /// to the surviving voter, and all else to the primary.
    fn is_asked(&mut self, group: usize, index: usize, what: &Wanted) -> bool {
        let machine = &self.machines[index];
        let id = self.config.groups[group].group;
        let node = machine.node;
        let status = machine.process.as_ref().and_then(|process| process.node.group_status(id));
        let Some(status) = status.filter(|_| !self.is_lost(node)) else { return false };
        let Wanted::Members(MembershipChange::Outlive { node: lost }) = what else {
            return status.role == Role::Primary;
        };
        let known = &mut self.memberships[group];
        let is_other = node != *lost && known.latest().voters.contains(&node);
        if is_other {
            known.survivor = Some(node);
        }
        is_other
    }

    /// Returns true if the requested change is in effect.
    fn has_done(&self, group: usize, what: &Wanted) -> bool {
        match what {
            Wanted::Members(change) => is_done(change, self.memberships[group].latest()),
            // A halted node, or one that lost its disk, can never become primary.
            Wanted::Lead(node) => {
                let gone = self.is_lost(*node) || self.has_halted(*node);
                gone || self.leads(self.machine_of(*node), self.config.groups[group].group)
            }
        }
    }

    /// Returns the reason why a finished change had no effect, or `None` if it was requested and
    /// completed.
    fn why_idle(&self, group: usize, place: usize, what: &Wanted) -> Option<String> {
        if let Wanted::Lead(node) = what
            && (self.is_lost(*node) || self.has_halted(*node))
        {
            return Some(format!(
                "the leadership transfer was not done, node {node} has halted or lost its disk"
            ));
        }
        let was_asked = self.memberships[group].asked == Some(place);
        (!was_asked).then(|| match what {
            // It may be a stale primary.
            Wanted::Lead(node) => {
                format!(
                    "the leadership transfer was not requested, because node {node} considered itself \
                     the primary at {}",
                    self.now
                )
            }
            Wanted::Members(_) => format!(
                "the change was not requested, because the group already had that membership at {}",
                self.now
            ),
        })
    }

    /// Returns the changes so far that were due and had no effect.
    pub fn idle_changes(&self) -> Vec<IdleChange> {
        let mut idle = self.idle_changes.clone();
        for (init, known) in self.config.groups.iter().zip(&self.memberships) {
            let due =
                self.config.changes_of(init.group).skip(known.done).filter(|change| change.at <= self.now);
            let why = "the change was not done when the run ended";
            idle.extend(due.map(|change| IdleChange { change: change.clone(), why: why.to_owned() }));
        }
        idle
    }

    /// Returns true if a group's next change is a forced reconfiguration that removes `node`.
    pub(super) fn is_to_be_outlived(&self, init: &GroupInit, node: NodeId) -> bool {
        let next = self.next_change(init);
        let outlives = Wanted::Members(MembershipChange::Outlive { node });
        self.membership(init).voters.len() == 2 && next.is_some_and(|change| change.what == outlives)
    }

    /// Returns true if a planned change replaces `node`, and the group keeps a quorum until then.
    pub(super) fn is_to_be_replaced(&self, init: &GroupInit, node: NodeId) -> bool {
        let Some(known) = self.group_index(init.group).map(|index| &self.memberships[index]) else {
            return false;
        };
        let replaces = |change: &Change| match &change.what {
            Wanted::Members(MembershipChange::Replace { node: lost, .. }) => *lost == node,
            Wanted::Members(_) | Wanted::Lead(_) => false,
        };
        let has_quorum = known.shown.len() == 1 && init.voters.len() > 2;
        has_quorum && self.config.changes_of(init.group).skip(known.done).any(replaces)
    }

    /// Describes a group's next change, unless none is pending or it can never complete.
    pub(super) fn wanted_change(&self, init: &GroupInit) -> Option<String> {
        let change = self.next_change(init).filter(|_| self.blocked_change(init).is_none())?;
        Some(format!("change: {} is not done", change.what))
    }

    /// Explains why a learner can never be promoted in a run beyond the fault budget: it has
    /// halted, or the only voter reports a corrupt archive.
    ///
    /// Returns `None` during the first half of the healing time, to give repairs a chance.
    pub(super) fn blocked_change(&self, init: &GroupInit) -> Option<String> {
        let Change { at, what, .. } = self.next_change(init).filter(|_| self.config.beyond_budget)?;
        let Wanted::Members(MembershipChange::Promote { node }) = what else { return None };
        if self.now.as_nanos() < at.as_nanos().max(self.config.faults_ns) + self.config.heal_ns / 2 {
            return None;
        }
        if self.has_halted(*node) {
            return Some(format!("change: {what} is not done, the node to promote has halted"));
        }
        let rot = self.rot_of_only_voter(init)?;
        Some(format!("change: {what} is not done, {rot} of the archive is corrupt on the only voter"))
    }

    /// Returns the missing entry that blocks a change. The oracles check that no disk holds it
    /// intact.
    pub(super) fn stall_of_change(&self, init: &GroupInit) -> Option<Stall> {
        match self.blocked_change(init).and(self.rot_of_only_voter(init))? {
            ArchiveRot::Entry(op) => Some(Stall { group: init.group, op, wants_payload: true }),
            ArchiveRot::Chunk(_) => None,
        }
    }

    fn rot_of_only_voter(&self, init: &GroupInit) -> Option<ArchiveRot> {
        let [voter] = self.membership(init).voters[..] else { return None };
        let machine = Some(self.machine(voter)).filter(|machine| !machine.rotted.is_empty())?;
        machine.process.as_ref()?.node.group_status(init.group)?.archive_rot
    }

    fn next_change(&self, init: &GroupInit) -> Option<&Change> {
        let done = self.memberships[self.group_index(init.group)?].done;
        self.config.changes_of(init.group).nth(done)
    }
}

/// Describes a membership for a violation message.
fn describe(membership: &Membership) -> String {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect::<Vec<_>>();
    let Membership { epoch, at, first_view, voters, learners, former, .. } = membership;
    format!(
        "epoch {} from op {at} and view {first_view} with voters {:?}, learners {:?} and former members \
         {:?}",
        epoch.get(),
        ids(voters),
        ids(learners),
        ids(former)
    )
}

/// The interval at which the operator repeats a request.
const AGAIN_NS: u64 = 400 * MILLISECOND;
