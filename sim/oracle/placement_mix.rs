//! Runs the placement controller against an ideal cluster, and judges each of its decisions by the manual.
//!
//! A whole run can afford a few moves, and judges only where they end. Here nodes join, fail, fill up and leave in
//! most rounds, over uneven zones.

use std::fmt::Display;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, GroupInit, Membership, Monotonic, Nanos, NodeId, Op, Protocol};
use chronon_db::placement::{
    Action, Change, Controller, Map, Members, Move, Observation, PlacementCommand, PlacementError, Reason,
};

use super::{Counts, Violation};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::SECOND;
use crate::workload::scripted::lone_group;

struct Cluster {
    draw: Draw,
    counts: Counts,
    map: Map,
    controller: Controller,
    round: u64,
    zone_count: u64,
    last_node: u64,
    groups: SortedMap<GroupId, Membership>,
    /// The first round in which each silent node was missed.
    silent: SortedMap<NodeId, u64>,
    /// The last round in which each node's disk was full.
    full: SortedMap<NodeId, u64>,
}

pub(crate) fn run_mix(seed: u64) -> Result<Counts, Violation> {
    let mut cluster = Cluster::new(seed);
    for _ in 0..ROUNDS {
        cluster.disturb();
        cluster.step()?;
    }
    cluster.silent.clear();
    // An operator can drain a dead or an empty node, even if too few remain.
    while cluster.map.active_nodes().count() < cluster.replicas() {
        cluster.add_node().expect("the node is new");
    }
    let mut idle_rounds = 0;
    while idle_rounds <= REPLACE_ROUNDS {
        idle_rounds = if cluster.step()? == 0 { idle_rounds + 1 } else { 0 };
        cluster.expect("PlacementSettles", cluster.round < ROUNDS_MAX, "the moves to end")?;
    }
    cluster.check_end()?;
    Ok(cluster.counts)
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::Workload, 2, &[]);
        let mut cluster = Self {
            zone_count: draw.between(1, 4),
            draw,
            counts: Counts::default(),
            map: Map::default(),
            controller: Controller::default(),
            round: 0,
            last_node: 0,
            groups: SortedMap::new(),
            silent: SortedMap::new(),
            full: SortedMap::new(),
        };
        cluster.configure(3).expect("the settings are valid");
        let voters = Vec::from(FOUNDERS.map(NodeId::new));
        let init = GroupInit { voters: voters.clone(), ..lone_group("events") };
        let adoption =
            PlacementCommand::Adopt(vec![(init, Protocol::Vsr, Members { voters, ..Members::default() })]);
        cluster.map.execute(adoption, &Default::default()).expect("the group is valid");
        (0..cluster.draw.between(3, 7)).for_each(|_| cluster.add_node().expect("the node is new"));
        cluster
    }

    fn configure(&mut self, replicas: u32) -> Result<(), PlacementError> {
        let replicas_per_node = Some(self.draw.between(2, 4) as u32);
        let replace_after = Some(Nanos::from_nanos(REPLACE_ROUNDS * ROUND_NS));
        let replicas = Some(replicas);
        self.change(Change::Configure {
            replicas,
            replicas_per_node,
            replace_after,
            move_rate: None,
            zones: Vec::new(),
        })
    }

    fn add_node(&mut self) -> Result<(), PlacementError> {
        self.last_node += 1;
        let zone = Some(format!("zone-{}", self.draw.below(self.zone_count)));
        self.change(Change::Add { node: NodeId::new(self.last_node), address: String::new(), zone })
    }

    fn change(&mut self, change: Change) -> Result<(), PlacementError> {
        let command = PlacementCommand::Change { change, nodes: FOUNDERS.map(NodeId::new).into(), groups: 1 };
        self.map.execute(command, &Default::default())
    }

    /// Lets a node or the operator act before the next round.
    fn disturb(&mut self) {
        let node = *self.draw.pick(&Vec::from_iter(self.map.nodes.keys().copied()));
        let replicas = *self.draw.pick(&[2, 3, 3, 5]);
        let mut result = Ok(());
        match self.draw.below(40) {
            0..=2 => _ = self.silent.entry(node).or_insert(self.round + 1),
            3 | 4 => _ = self.silent.pop_first(),
            5 => _ = self.full.insert(node, self.round + 1),
            6 | 7 => result = self.add_node(),
            8 => result = self.change(Change::Drain(node)),
            9 => result = self.change(Change::Resume(node)),
            10 => result = self.change(Change::Decommission(node)),
            11 => result = self.configure(replicas),
            _ => {}
        }
        let is_expected = matches!(
            result,
            Ok(()) | Err(PlacementError::TooFewNodes { .. } | PlacementError::LastHolder(_))
        );
        assert!(is_expected, "only a lack of nodes refuses these changes: {result:?}");
    }

    /// Runs one round of the controller, and returns the number of its actions.
    fn step(&mut self) -> Result<usize, Violation> {
        self.round += 1;
        let observation = self.observe();
        let now = Monotonic::from_nanos(self.round * ROUND_NS);
        let actions = self.controller.step(now, &self.map, &observation, Nanos::from_secs(1 << 30));
        self.check_deaths(&actions)?;
        for action in &actions {
            if let Action::Execute(PlacementCommand::Begin(moves)) = action {
                moves.iter().try_for_each(|(group, _, step)| self.check_move(*group, *step))?;
            }
            // Any request may get lost.
            if self.draw.below(8) > 0 {
                self.carry_out(action.clone())?;
            }
        }
        Ok(actions.len())
    }

    fn observe(&mut self) -> Observation {
        let mut observation = Observation::default();
        let conditions = &mut observation.conditions;
        conditions.full.extend(self.full.keys().filter(|node| self.full[*node] == self.round));
        for (node, entry) in self.map.nodes.iter_mut().filter(|(node, _)| !self.silent.contains_key(node)) {
            entry.confirmed = entry.assigned;
            conditions.alive.insert(*node);
        }
        for (id, group) in &self.map.groups {
            let Membership { epoch, voters, learners, .. } =
                self.groups.entry(*id).or_insert_with(|| Membership::founding(&group.init)).clone();
            let alive =
                Vec::from_iter(voters.iter().copied().filter(|voter| conditions.alive.contains(voter)));
            if 2 * alive.len() > voters.len() {
                observation.primaries.insert(*id, (alive[0], Members { epoch, voters, learners }));
            }
        }
        observation
    }

    fn carry_out(&mut self, action: Action) -> Result<(), Violation> {
        let command = match action {
            Action::Execute(command) => command,
            // The same round may have retired the group.
            Action::Finish(group, _) if !self.map.groups.contains_key(&group) => return Ok(()),
            Action::Finish(group, members) => PlacementCommand::Finish(vec![(group, members)]),
            Action::Change(group, _, change) => {
                let membership = &self.groups[&group];
                let next = membership.changed(&change, Op::GENESIS, membership.voters[0]);
                self.expect(
                    "PlacementSettles",
                    next.is_ok(),
                    format_args!("{change:?} to be valid: {next:?}"),
                )?;
                self.groups.extend(next.map(|next| (group, next)));
                return Ok(());
            }
            Action::Lead(..) => unreachable!("the cluster is never calm for that long"),
        };
        let result = self.map.execute(command.clone(), &Default::default());
        self.expect("PlacementSettles", result.is_ok(), format_args!("{command:?} to succeed: {result:?}"))
    }

    /// Checks that exactly the nodes are declared dead that have been silent for long enough, outside a mass outage.
    fn check_deaths(&mut self, actions: &[Action]) -> Result<(), Violation> {
        let active = Vec::from_iter(self.map.active_nodes());
        let silent = Vec::from_iter(active.iter().copied().filter(|node| self.silent.contains_key(node)));
        for &node in &active {
            let in_zone =
                |nodes: &[NodeId]| nodes.iter().filter(|other| self.zone(**other) == self.zone(node)).count();
            let is_zone_silent = in_zone(&active) > 1 && in_zone(&silent) == in_zone(&active);
            let is_overdue = self.silent.get(&node).is_some_and(|since| self.round >= since + REPLACE_ROUNDS);
            let is_dead = is_overdue && 3 * silent.len() < active.len() && !is_zone_silent;
            let is_declared = actions.contains(&Action::Execute(PlacementCommand::Fail(node)));
            let state = if is_dead { "dead" } else { "active" };
            self.expect(
                "DeathCaused",
                is_declared == is_dead,
                format_args!("node {node} to count as {state}"),
            )?;
        }
        Ok(())
    }

    /// Checks that a replica goes to a working node, in a zone with the fewest of the group's other voters.
    fn check_move(&mut self, group: GroupId, step: Move) -> Result<(), Violation> {
        let Some(target) = step.to else { return Ok(()) };
        let voters = &self.map.groups[&group].members.voters;
        let crowding = |node: NodeId| {
            let others = voters.iter().filter(|voter| Some(**voter) != step.from);
            others.filter(|voter| self.zone(**voter) == self.zone(node)).count()
        };
        let usable = Vec::from_iter(self.map.active_nodes().filter(|node| {
            let was_full = self.full.get(node).is_some_and(|round| self.round < round + REPLACE_ROUNDS);
            !self.silent.contains_key(node) && !was_full && !voters.contains(node)
        }));
        let is_busy = |node: &NodeId| self.map.moves().any(|(_, other)| other.to == Some(*node));
        // A move for the sake of load only must not crowd a zone more than before.
        let rivals: Vec<NodeId> = match step.reason {
            Reason::Load => step.from.into_iter().collect(),
            _ => usable.iter().copied().filter(|node| !is_busy(node)).collect(),
        };
        let is_best =
            usable.contains(&target) && rivals.iter().all(|rival| crowding(target) <= crowding(*rival));
        self.expect("MoveChosen", is_best, format_args!("a better target than in {step:?} of group {group}"))
    }

    fn check_end(&mut self) -> Result<(), Violation> {
        let active = Vec::from_iter(self.map.active_nodes());
        let replicas = self.replicas();
        for (group, entry) in self.map.groups.clone() {
            let voters = entry.members.voters;
            let is_placed = voters.len() == replicas && voters.iter().all(|voter| active.contains(voter));
            self.expect(
                "PlacementSettles",
                is_placed,
                format_args!("group {group} on {replicas} active nodes"),
            )?;
            let zones =
                |nodes: &[NodeId]| SortedSet::from_iter(nodes.iter().map(|node| self.zone(*node))).len();
            let is_apart = zones(&voters) == replicas.min(zones(&active));
            self.expect("ZonesApart", is_apart, format_args!("group {group} in more zones"))?;
        }
        for &node in &active {
            let load = |node| self.map.held_by(node).count();
            let mut mates = active.iter().filter(|other| self.zone(**other) == self.zone(node));
            let is_level = mates.all(|other| load(node) <= load(*other) + 1);
            self.expect("PlacementSettles", is_level, format_args!("node {node} to be as full as its zone"))?;
        }
        Ok(())
    }

    fn replicas(&self) -> usize {
        self.map.settings.unwrap_or_default().replicas as usize
    }

    fn zone(&self, node: NodeId) -> &str {
        &self.map.nodes[&node].zone
    }

    #[track_caller]
    fn expect(&mut self, invariant: &'static str, holds: bool, what: impl Display) -> Result<(), Violation> {
        self.counts.add(invariant, 1);
        if holds {
            return Ok(());
        }
        let nodes = Vec::from_iter(self.map.nodes.iter().map(|(node, of)| (node.get(), &of.zone, of.state)));
        let groups =
            Vec::from_iter(self.map.groups.iter().map(|(group, of)| (group.get(), &of.members.voters)));
        let state = format!("nodes {nodes:?}, voters {groups:?}, and these nodes silent: {:?}", self.silent);
        Err(Violation::new(invariant, format!("expected {what}; round {} of a mix had {state}", self.round)))
    }
}

const FOUNDERS: [u64; 3] = [1, 2, 3];
/// The rounds with disturbances.
const ROUNDS: u64 = 80;
const ROUNDS_MAX: u64 = 1000;
const ROUND_NS: u64 = 20 * SECOND;
/// The setting `replace_after`.
const REPLACE_ROUNDS: u64 = 4;

#[cfg(test)]
mod tests {
    #[test]
    fn the_controller_decides_as_the_manual_says() {
        let count = if std::env::var_os("CHRONON_FULL").is_some() { 20_000 } else { 200 };
        let failures = (0..count).filter_map(|seed| Some((seed, super::run_mix(seed).err()?.what)));
        assert_eq!(Vec::from_iter(failures.take(4)), []);
    }
}
