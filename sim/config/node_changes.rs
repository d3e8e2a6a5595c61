//! The changes of nodes that an operator asks the brokers for, and the seeds that have them.

use std::ops::Range;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{GroupId, NodeId};

use super::staged::aimed_at;
use super::{PlacementSetup, PlacementStep, Setup};
use crate::faults::plan::kind::{Fault, FaultKind, sort_plan};
use crate::faults::staged::Moment;
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The seeds that always have [`NodeStep`]s.
pub(crate) const NODE_CHANGES: Range<u64> = 0xadd0_0000_0000_0000..0xadd1_0000_0000_0000;

/// A change that an operator asks a broker for. It may be one that the broker must refuse.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum NodeStep {
    /// Adds a voter, or promotes a learner.
    Add(NodeId),
    /// Adds a learner.
    AddLearner(NodeId),
    /// Replaces a voter.
    Replace {
        /// The old node, which need not exist.
        node: NodeId,
        /// The new node.
        by: NodeId,
    },
    /// Removes a node, which need not exist.
    Remove(NodeId),
}

type Steps = Vec<(WorldTime, NodeStep)>;

impl NodeStep {
    /// Returns the node that is to join.
    pub(crate) fn joining(self) -> Option<NodeId> {
        match self {
            Self::Add(node) | Self::AddLearner(node) | Self::Replace { by: node, .. } => Some(node),
            Self::Remove(_) => None,
        }
    }

    /// Returns the node that is to leave.
    pub(crate) fn leaving(self) -> Option<NodeId> {
        match self {
            Self::Remove(node) | Self::Replace { node, .. } => Some(node),
            Self::Add(_) | Self::AddLearner(_) => None,
        }
    }
}

impl Setup {
    /// Returns the changes that the operator asks the brokers for.
    pub(crate) fn node_changes(&self) -> &[(WorldTime, NodeStep)] {
        self.broker.as_ref().map_or(&[], |broker| &broker.node_changes)
    }

    /// Returns true if those changes set the members of `group` directly, without placement.
    pub(crate) fn has_node_changes_in(&self, group: GroupId) -> bool {
        self.broker.as_ref().is_some_and(|broker| {
            !broker.node_changes.is_empty() && broker.placement.is_none() && broker.groups.contains(&group)
        })
    }

    /// Draws the changes that the operator asks the brokers for.
    pub(super) fn draw_node_changes(&mut self) {
        let Some(mut broker) = self.broker.clone() else { return };
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[CHANGES]);
        let mut steps = match &mut broker.placement {
            Some(placement) => take_from_placement(&mut draw, self, placement),
            None => self.draw_group_changes(&mut draw, &broker.groups),
        };
        for (at, _) in &steps {
            if draw.coin() {
                let moment = *draw.pick(&[Moment::Reconfiguration, Moment::Promotion]);
                self.plan.push(Fault { at: *at, what: aimed_at(moment, &mut draw) });
            }
        }
        sort_plan(&mut self.plan);
        add_futile_steps(&mut draw, self, &mut steps);
        broker.node_changes = steps;
        self.broker = Some(broker);
    }

    /// Takes one or two nodes out of the founders of `groups`, and draws changes that are valid in turn.
    fn draw_group_changes(&mut self, draw: &mut Draw, groups: &[GroupId]) -> Steps {
        // A disk may be lost only if its node is then replaced, and leaves two other voters.
        let loses_a_disk = self.nodes.len() >= 4 && self.plan.iter().any(|fault| fault.what.loses_a_disk());
        let may_spare_two = self.nodes.len() >= 3 && !loses_a_disk;
        let spare_count = if self.nodes.len() >= 5 || may_spare_two && draw.coin() { 2 } else { 1 };
        let mut voters = self.nodes.clone();
        let mut spares = voters.split_off(voters.len() - spare_count);
        for init in self.groups.iter_mut().filter(|init| groups.contains(&init.group)) {
            init.voters.clone_from(&voters);
        }
        // The fault budget could leave the only intact copy of an entry on a node that leaves.
        self.plan.retain(|fault| fault.what.keeps_data());

        let mut times: Vec<u64> = (0..draw.between(2, 4))
            .map(|_| draw.between(self.faults_ns / 8, self.faults_ns / 3 * 2))
            .collect();
        times.order();
        let mut learners = Vec::new();
        let mut steps = Steps::new();
        for at_ns in times {
            let mut choices = possible(draw, &voters, &learners, &spares);
            if loses_a_disk && steps.is_empty() {
                choices.retain(|step| matches!(step, NodeStep::Replace { .. }));
            }
            if choices.is_empty() {
                break;
            }
            let step = *draw.pick(&choices);
            let is_untouched = |node: &NodeId| ![step.joining(), step.leaving()].contains(&Some(*node));
            for nodes in [&mut voters, &mut learners, &mut spares] {
                nodes.retain(is_untouched);
            }
            let at = WorldTime::from_nanos(at_ns);
            steps.push((at, step));
            match step {
                NodeStep::Add(node) | NodeStep::Replace { by: node, .. } => voters.push(node),
                NodeStep::AddLearner(node) => {
                    learners.push(node);
                    // The brokers must refuse to replace a learner.
                    let by = *spares.first().unwrap_or(&voters[0]);
                    steps.push((at, NodeStep::Replace { node, by }));
                }
                NodeStep::Remove(_) => {}
            }
        }
        if let (at, NodeStep::Replace { node, .. }) = steps[0]
            && at.as_nanos() > SECOND
            && (loses_a_disk || draw.coin())
        {
            let what = FaultKind::Wipe { node, down_ns: draw.tailed(400 * MILLISECOND) };
            let wiped_at = WorldTime::from_nanos(draw.between(SECOND, at.as_nanos() - 1));
            self.plan.push(Fault { at: wiped_at, what });
        }
        steps
    }
}

/// Returns one change of each kind that is valid now. A node that has left does not return.
fn possible(draw: &mut Draw, voters: &[NodeId], learners: &[NodeId], spares: &[NodeId]) -> Vec<NodeStep> {
    let mut steps = Vec::new();
    for &by in learners.iter().chain(spares.first()) {
        let replacement = NodeStep::Replace { node: *draw.pick(voters), by };
        steps.extend([NodeStep::Add(by), replacement, replacement]);
    }
    steps.extend(spares.first().copied().map(NodeStep::AddLearner));
    steps.extend(learners.first().copied().map(NodeStep::Remove));
    if voters.len() > 2 {
        steps.push(NodeStep::Remove(*draw.pick(voters)));
    }
    steps
}

/// Turns the additions and decommissions of a placement into node changes, and one pair of them into a
/// replacement. The placement's other steps go on beside them.
fn take_from_placement(draw: &mut Draw, world: &Setup, placement: &mut PlacementSetup) -> Steps {
    let planned = placement.steps.clone();
    let has_step = |step| planned.iter().any(|(_, other)| *other == step);
    let departs = |node| {
        [PlacementStep::Drain, PlacementStep::Decommission, PlacementStep::Destroy]
            .into_iter()
            .any(|kind| has_step(kind(node)))
    };
    let mut additions = Steps::new();
    let mut removals = Steps::new();
    placement.steps.clear();
    for &(at, step) in &planned {
        match step {
            // An addition waits for the new node, which a destroyed machine would never end.
            PlacementStep::Add(node) if !has_step(PlacementStep::Destroy(node)) => {
                additions.push((at, NodeStep::Add(node)));
            }
            PlacementStep::Decommission(node) => removals.push((at, NodeStep::Remove(node))),
            _ => placement.steps.push((at, step)),
        }
    }
    let mut staying: Vec<NodeId> = world.nodes.iter().copied().filter(|node| !departs(*node)).collect();
    let successor = additions.iter().filter_map(|(_, step)| step.joining()).rfind(|node| !departs(*node));
    if let Some(by) = successor {
        let has_room = staying.len() > placement.replicas_max() as usize;
        staying.retain(|node| *node != by);
        if removals.is_empty() && has_room {
            let at = WorldTime::from_nanos(draw.between(world.faults_ns / 2, world.faults_ns - 1));
            removals.push((at, NodeStep::Remove(*draw.pick(&staying))));
        }
        // It is the first removal, because a later one may have to wait for the new node's room.
        if let Some((_, step)) = removals.first_mut()
            && let NodeStep::Remove(node) = *step
        {
            *step = NodeStep::Replace { node, by };
            additions.retain(|(_, step)| *step != NodeStep::Add(by));
        }
    }
    [additions, removals].concat()
}

/// Adds changes that must be refused or need no step, and repeats some changes after their answer.
fn add_futile_steps(draw: &mut Draw, world: &Setup, steps: &mut Steps) {
    let mut futile = Steps::new();
    for planned in steps.iter() {
        if draw.below(3) == 0 {
            futile.push(*planned);
        }
        // A request to add the node, which a proxy has held back. A map refuses it only from schema 4 on.
        if let (at, NodeStep::Remove(node)) = *planned
            && world.placement().is_none()
        {
            futile.push((at, NodeStep::AddLearner(node)));
        }
    }
    // The world loses a disk only before the first call, which must be its node's replacement.
    let earliest_ns = steps.first().map_or(0, |(at, _)| at.as_nanos());
    for _ in 0..draw.between(1, 3) {
        let node = *draw.pick(&world.nodes);
        let mut choices = vec![
            NodeStep::Remove(STRANGER),
            NodeStep::Replace { node: STRANGER, by: node },
            NodeStep::Replace { node, by: node },
        ];
        choices.extend(world.placement().map(|_| NodeStep::AddLearner(node)));
        let at = WorldTime::from_nanos(draw.between(earliest_ns, world.faults_ns - 1));
        futile.push((at, *draw.pick(&choices)));
    }
    steps.extend(futile);
    steps.order_by_key(|(at, _)| *at);
}

/// A node that no run has.
const STRANGER: NodeId = NodeId::new(999);
/// Draw key for the node changes.
const CHANGES: u64 = 0xb2;
