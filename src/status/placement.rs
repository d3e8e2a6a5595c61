//! The report of a cluster's placement, as shown by `chronon cluster plan` and the console.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::codec::wire::EncodeDerive as Encode;
use chronon_core::node::Role;
use chronon_core::types::{Epoch, GroupId, NodeId};
use chronon_db::placement::{Controller, Map, MapView, Members, Move, NodeState, Observation, Usage, plan};
use serde::Serialize;

use crate::{GroupReport, StatusReport};

/// The placement of a cluster's groups, and the progress of its moves.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub struct PlacementReport {
    /// False while every node holds every group. The other fields are then empty.
    pub enabled: bool,
    /// True if the controller has nothing left that it can do.
    pub settled: bool,
    /// The replication factor.
    pub replicas: u32,
    /// The average number of replicas on a node up to which groups are founded.
    pub replicas_per_node: u32,
    /// The time after which a silent node is replaced.
    pub replace_after_ms: u64,
    /// The rate at which a new replica copies an archive, or 0 for any.
    pub move_bytes_per_s: u64,
    /// The nodes.
    pub nodes: Vec<PlacedNode>,
    /// The consensus groups.
    pub groups: Vec<PlacedGroup>,
    /// The moves in progress, and then the planned ones.
    pub moves: Vec<PlannedMove>,
    /// Conditions that need an operator.
    pub warnings: Vec<String>,
}

/// A node under placement.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub struct PlacedNode {
    /// The node.
    pub node: u64,
    /// Its peer address.
    pub address: String,
    /// Its zone, or empty.
    pub zone: String,
    /// `active`, `draining`, `drained`, `dead` or `leaving`.
    pub state: String,
    /// True if it answers and runs.
    pub alive: bool,
    /// The number of groups that it holds.
    pub replicas: usize,
    /// The number of groups that it leads.
    pub leads: usize,
    /// The number of partitions in the groups that it holds.
    pub partitions: u32,
}

/// A consensus group under placement.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub struct PlacedGroup {
    /// The group.
    pub group: u32,
    /// Its application.
    pub kind: String,
    /// `vsr` or `raft`.
    pub protocol: String,
    /// True if it belongs to one partition.
    pub dedicated: bool,
    /// Its voters before any move in progress.
    pub voters: Vec<u64>,
    /// Its primary, if that answers.
    pub primary: Option<u64>,
    /// The number of its partitions.
    pub partitions: u32,
}

/// The move of one replica.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub struct PlannedMove {
    /// The group.
    pub group: u32,
    /// The node that loses its replica, if any.
    pub from: Option<u64>,
    /// The node that gets one, if any.
    pub to: Option<u64>,
    /// `repair`, `drain`, `surplus`, `zones` or `load`.
    pub reason: String,
    /// `planned`, `starting`, `copying` or `finishing`.
    pub stage: String,
    /// While copying, the entries that the new replica's log or archive still lacks.
    pub lag: Option<u64>,
}

impl PlacementReport {
    /// Builds the report from the catalog's map and the status of each node that answers.
    pub fn of(view: &MapView, reports: &[&StatusReport]) -> Self {
        let map = &view.map;
        let seen = observe(view, reports);
        let Some(settings) = map.settings else { return Self::default() };
        let partitions = |group| view.partitions.get(&group).copied().unwrap_or_default();
        let is_alive = |node: &NodeId| seen.conditions.alive.contains(node);
        let nodes = map.nodes.iter().map(|(node, entry)| {
            let replicas = map.held_by(*node).count();
            let is_empty = map.is_enabled() && replicas == 0 && (entry.is_current() || !is_alive(node));
            let is_drained = entry.state == NodeState::Draining && is_empty;
            PlacedNode {
                node: node.get(),
                address: entry.address.clone(),
                zone: entry.zone.clone(),
                state: if is_drained { "drained" } else { entry.state.name() }.to_owned(),
                alive: is_alive(node),
                replicas,
                leads: seen.primaries.values().filter(|(primary, _)| primary == node).count(),
                partitions: map.held_by(*node).map(|group| partitions(group.init.group)).sum(),
            }
        });
        let groups = map.groups.iter().map(|(id, group)| PlacedGroup {
            group: id.get(),
            kind: group.init.kind.clone(),
            protocol: group.protocol.name().to_owned(),
            dedicated: group.usage == Usage::Dedicated,
            voters: group.members.voters.iter().map(|voter| voter.get()).collect(),
            primary: seen.primaries.get(id).map(|(primary, _)| primary.get()),
            partitions: partitions(*id),
        });
        let running = map.moves().map(|(group, step)| in_progress(map, &seen, reports, group, step));
        let planned = plan(map, &seen.conditions).into_iter().map(|(group, step)| planned(group, step));
        let moves: Vec<_> = running.chain(planned).collect();
        let has_room = |node| is_alive(&node) && !seen.conditions.full.contains(&node);
        let will_grow = map.active_nodes().all(has_room) && map.can_grow();
        let is_sized = !will_grow && map.spare_groups(&view.partitions).is_empty();
        let is_confirmed = map.nodes.iter().all(|(node, entry)| entry.is_current() || !is_alive(node));
        Self {
            enabled: true,
            settled: map.is_enabled() && moves.is_empty() && is_sized && is_confirmed,
            replicas: settings.replicas,
            replicas_per_node: settings.replicas_per_node,
            replace_after_ms: settings.replace_after.as_nanos() / 1_000_000,
            move_bytes_per_s: settings.move_rate,
            nodes: nodes.collect(),
            groups: groups.collect(),
            warnings: warnings(map, &seen, moves.is_empty()),
            moves,
        }
    }
}

/// Turns status reports into the input of the placement controller.
pub fn observe(view: &MapView, reports: &[&StatusReport]) -> Observation {
    let mut seen = Observation::default();
    let mut views = BTreeMap::new();
    seen.conditions.partitions = view.partitions.clone();
    for report in reports.iter().filter(|report| report.is_running() && report.amnesia.is_none()) {
        let node = NodeId::new(report.node);
        if view.map.nodes.get(&node).is_some_and(|entry| entry.has_lost_disk) {
            continue;
        }
        seen.conditions.alive.insert(node);
        seen.conditions.full.extend(report.full.then_some(node));
        for group in report.groups.iter().filter(|group| group.is(Role::Primary)) {
            let id = GroupId::new(group.group);
            let is_retired = view.map.is_enabled() && !view.map.groups.contains_key(&id);
            if !is_retired && views.get(&id) < Some(&group.view) {
                views.insert(id, group.view);
                seen.primaries.insert(id, (node, members(group)));
            }
        }
    }
    seen
}

/// Returns the members of all groups and the number of groups, which turning placement on needs.
pub fn extent(reports: &[&StatusReport]) -> (Vec<NodeId>, u64) {
    let primaries = observe(&MapView::default(), reports).primaries;
    let mut nodes: Vec<NodeId> = primaries.values().flat_map(|(_, members)| members.all()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    (nodes, primaries.len() as u64)
}

fn members(group: &GroupReport) -> Members {
    let with =
        |votes| group.members.iter().filter(|of| of.votes == votes).map(|of| NodeId::new(of.node)).collect();
    Members { epoch: Epoch::new(group.epoch), voters: with(true), learners: with(false) }
}

fn planned(group: GroupId, step: Move) -> PlannedMove {
    let from = step.from.map(NodeId::get);
    let to = step.to.map(NodeId::get);
    let reason = step.reason.name().to_owned();
    PlannedMove { group: group.get(), from, to, reason, stage: "planned".to_owned(), lag: None }
}

fn in_progress(
    map: &Map,
    seen: &Observation,
    reports: &[&StatusReport],
    id: GroupId,
    step: Move,
) -> PlannedMove {
    let replica = |node: NodeId| {
        reports.iter().find(|report| report.node == node.get())?.groups.iter().find(|of| of.group == id.get())
    };
    let lag = |(has, wants): (&GroupReport, &GroupReport)| {
        wants.head.saturating_sub(has.head).max(wants.archived.saturating_sub(has.archived))
    };
    let (stage, lag) = match (seen.primaries.get(&id), step.to) {
        (Some((primary, members)), Some(to)) if members.learners.contains(&to) => {
            ("copying", replica(to).zip(replica(*primary)).map(lag))
        }
        (Some((_, members)), _) if members.epoch > map.groups[&id].members.epoch => ("finishing", None),
        _ => ("starting", None),
    };
    PlannedMove { stage: stage.to_owned(), lag, ..planned(id, step) }
}

fn warnings(map: &Map, seen: &Observation, is_idle: bool) -> Vec<String> {
    let is_silent = |node| !seen.conditions.alive.contains(&node);
    let of_nodes = map.nodes.iter().filter_map(|(&node, entry)| {
        let is_active = entry.state == NodeState::Active;
        let what = if entry.has_lost_disk {
            "has lost its disk; add a node with a new id, and decommission this one"
        } else if is_active && is_silent(node) && entry.confirmed == 0 {
            "has not answered yet; check that it runs, its address, and its key `peers`"
        } else if is_active && is_silent(node) && Controller::is_mass_outage(map, node, is_silent) {
            "is silent, and is not replaced while its whole zone or a third of the nodes is; start it, or decommission it"
        } else if seen.conditions.full.contains(&node) {
            "has a full disk, and gets no replicas"
        } else if !is_active && is_idle && map.held_by(node).next().is_some() {
            "holds replicas that cannot move; start the silent nodes, or add one"
        } else {
            return None;
        };
        Some(format!("node {node} {what}"))
    });
    let of_groups = map.groups.iter().filter_map(|(id, group)| {
        let voters = &seen.primaries.get(id).map_or(&group.members, |(_, members)| members).voters;
        let silent = voters.iter().filter(|voter| is_silent(**voter)).count();
        (2 * silent >= voters.len())
            .then(|| format!("group {id} has no quorum: {silent} of its {} voters are silent", voters.len()))
    });
    of_nodes.chain(of_groups).chain(shortfalls(map).filter(|_| is_idle)).collect()
}

/// Describes the groups that have fewer voters or zones than they should.
fn shortfalls(map: &Map) -> impl Iterator<Item = String> {
    let zones = |nodes: &[NodeId]| {
        nodes.iter().filter_map(|node| Some(&map.nodes.get(node)?.zone)).collect::<BTreeSet<_>>().len()
    };
    let replicas = map.settings.unwrap_or_default().replicas as usize;
    let all = zones(&Vec::from_iter(map.active_nodes()));
    let voters = || map.groups.values().map(|group| &group.members.voters);
    let short = voters().filter(|voters| voters.len() < replicas).count();
    let crowded = voters().filter(|voters| zones(voters) < voters.len().min(all)).count();
    [(short, "too few replicas"), (crowded, "several replicas in one zone")]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("groups with {what}: {count}; start the silent nodes, or add nodes"))
}
