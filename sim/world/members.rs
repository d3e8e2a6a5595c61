//! Memberships: what the operator wants of them, and what replicas show (ConfigEqualsLog).

use std::fmt;

use chronon_core::node::{AdminRequest, ArchiveRot, GroupStatus, Input, Role};
use chronon_core::types::{GroupId, GroupInit, Membership, MembershipChange, NodeId, View};

use super::nodes::OPERATOR;
use super::{Item, World};
use crate::faults::changes::{Change, Wanted, is_done};
use crate::oracle::{Observed, Stall, Violation};
use crate::time::MILLISECOND;
use crate::workload::Workload;
use chronon_core::kernel::ChrApplication;

/// A change that an operator wanted, and of which nothing came.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IdleChange {
    /// What was wanted.
    pub change: Change,
    /// Why it was not done, or did not have to be.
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
    /// By epoch, as the first replica showed each.
    shown: Vec<Membership>,
    /// Changes that are done.
    done: usize,
    /// The change that was last asked for.
    asked: Option<usize>,
    /// The voter that was last told to go on without the only other one.
    survivor: Option<NodeId>,
    pub(super) compared: u64,
}

impl Memberships {
    pub(super) fn new(init: &GroupInit) -> Self {
        Self { shown: vec![Membership::founding(init)], done: 0, asked: None, survivor: None, compared: 0 }
    }

    /// The latest one.
    pub(super) fn latest(&self) -> &Membership {
        &self.shown[self.shown.len() - 1]
    }

    /// Whether the view is the first of a later epoch than that of the founders.
    pub(super) fn begins_with(&self, view: View) -> bool {
        self.shown[1..].iter().any(|membership| membership.first_view == view)
    }

    /// Whether a node needs nobody's word: it is the only voter, or told to be one.
    fn is_alone(&self, node: NodeId) -> bool {
        let voters = &self.latest().voters;
        *voters == [node] || voters.len() == 2 && self.survivor == Some(node)
    }

    /// Those that replicas have shown are those of the log, in its order.
    pub(super) fn end(&mut self, of_the_log: &[Membership]) -> Option<String> {
        self.compared += 1;
        (self.shown[1..] != *of_the_log)
            .then(|| format!("replicas were in {:?}, and the log makes {of_the_log:?}", &self.shown[1..]))
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// The members of a group, in the latest epoch that any replica has shown.
    pub(super) fn members(&self, init: &GroupInit) -> Vec<NodeId> {
        self.membership(init).members().collect()
    }

    /// The latest membership of a group that any replica has shown.
    pub(super) fn membership(&self, init: &GroupInit) -> &Membership {
        let index = self.group_index(init.group).unwrap_or_default();
        self.memberships[index].latest()
    }

    /// The membership of a group, if the operator wants no other one any more.
    pub(super) fn lasting_membership(&self, group: GroupId) -> Option<&Membership> {
        let known = &self.memberships[self.group_index(group)?];
        let mut changes = self.config.changes_of(group).skip(known.done);
        changes.all(|change| matches!(change.what, Wanted::Lead(_))).then(|| known.latest())
    }

    /// A step took a replica into an epoch: what it shows of that is what all others show, and the oracles hear of it before they
    /// see what it does there. `before` is what the replica was, unless its process has only now read its disk.
    pub(super) fn note_epoch(&mut self, index: usize, id: GroupId, before: Option<GroupStatus>) {
        let Some(group) = self.group_index(id) else { return };
        let machine = &self.machines[index];
        let Some(process) = &machine.process else { return };
        let Some(membership) = process.node.membership(id) else { return };
        let (node, membership) = (machine.node, membership.clone());
        let epoch = membership.epoch.get() as usize;
        let known = &mut self.memberships[group];
        if let Some(shown) = known.shown.get(epoch) {
            known.compared += 1;
            if *shown != membership {
                let what = format!("it is in {membership:?}, and somebody was in {shown:?}");
                self.judges.report(Violation::new("ConfigEqualsLog", what).at(node).of(id));
            }
            return;
        }
        if epoch != known.shown.len() {
            let what = format!("it enters epoch {epoch} before anybody was in the one before it");
            self.judges.report(Violation::new("ConfigEqualsLog", what).at(node).of(id));
            return;
        }
        let is_alone = known.is_alone(node);
        known.shown.push(membership.clone());
        self.members_changed = self.now;
        // The view of who is alone may have begun within the same step.
        let led = before.filter(|before| before.role == Role::Primary || is_alone);
        let led: Option<View> = led.map(|before| before.view);
        let seen = Observed::Epoch { node, group: id, membership: &membership, led };
        self.judges.see(self.now, &seen);
    }

    /// The operator wants the next change of a group, if it is due.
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
                self.step_node(index, Input::Order { route: OPERATOR, order });
            }
        }
    }

    /// Whether the operator says it to this node: that a voter is lost to the only other one, all else to whoever leads.
    fn is_asked(&mut self, group: usize, index: usize, what: &Wanted) -> bool {
        let (machine, id) = (&self.machines[index], self.config.groups[group].group);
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

    /// Whether what the operator wants of a group is so.
    fn has_done(&self, group: usize, what: &Wanted) -> bool {
        match what {
            Wanted::Members(change) => is_done(change, self.memberships[group].latest()),
            // A node that is of no use any more leads nothing.
            Wanted::Lead(node) => {
                let gone = self.is_lost(*node) || self.has_halted(*node);
                gone || self.leads(self.machine_of(*node), self.config.groups[group].group)
            }
        }
    }

    /// Why nothing came of a change that the operator wants no more; `None` of one that was asked for and is done.
    fn why_idle(&self, group: usize, place: usize, what: &Wanted) -> Option<String> {
        if let Wanted::Lead(node) = what
            && (self.is_lost(*node) || self.has_halted(*node))
        {
            return Some(format!("not done, node {node} has halted or lost its disk"));
        }
        let was_asked = self.memberships[group].asked == Some(place);
        (!was_asked).then(|| match what {
            // It may be the only one to believe so.
            Wanted::Lead(node) => {
                format!("not asked for, node {node} took itself for the primary at {}", self.now)
            }
            Wanted::Members(_) => format!("not asked for, it was so already at {}", self.now),
        })
    }

    /// The changes so far that were due and of which nothing came.
    pub fn idle_changes(&self) -> Vec<IdleChange> {
        let mut idle = self.idle_changes.clone();
        for (init, known) in self.config.groups.iter().zip(&self.memberships) {
            let due =
                self.config.changes_of(init.group).skip(known.done).filter(|change| change.at <= self.now);
            let why = "not done when the run ended";
            idle.extend(due.map(|change| IdleChange { change: change.clone(), why: why.to_owned() }));
        }
        idle
    }

    /// Whether the next thing that the operator wants of a group is that it goes on without `node`.
    pub(super) fn is_to_be_outlived(&self, init: &GroupInit, node: NodeId) -> bool {
        let next = self.next_change(init);
        let outlives = Wanted::Members(MembershipChange::Outlive { node });
        self.membership(init).voters.len() == 2 && next.is_some_and(|change| change.what == outlives)
    }

    /// Whether the operator wants another node in the place of `node`, and the group goes on without it until then.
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

    /// What the operator still wants of a group, and can have.
    pub(super) fn wanted_change(&self, init: &GroupInit) -> Option<String> {
        let change = self.next_change(init).filter(|_| self.hopeless_change(init).is_none())?;
        Some(format!("change: {} is not done", change.what))
    }

    /// Why a learner never comes to vote, beyond the fault budget: it has halted, or the only voter names what it has lost of the archive.
    /// Not before repairs have had half of the time that the world has to heal.
    pub(super) fn hopeless_change(&self, init: &GroupInit) -> Option<String> {
        let Change { at, what, .. } = self.next_change(init).filter(|_| self.config.beyond_budget)?;
        let Wanted::Members(MembershipChange::Promote { node }) = what else { return None };
        if self.now.as_nanos() < at.as_nanos().max(self.config.faults_ns) + self.config.heal_ns / 2 {
            return None;
        }
        if self.has_halted(*node) {
            return Some(format!("change: {what} is not done, the node has halted"));
        }
        let rot = self.rot_of_only_voter(init)?;
        Some(format!("change: {what} is not done, {rot} of the archive has rotted on the only voter"))
    }

    /// The entry for want of which a change is hopeless: it must be whole on no disk.
    pub(super) fn stall_of_change(&self, init: &GroupInit) -> Option<Stall> {
        match self.hopeless_change(init).and(self.rot_of_only_voter(init))? {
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

/// How often the operator asks again.
const AGAIN_NS: u64 = 400 * MILLISECOND;
