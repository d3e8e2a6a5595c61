//! Runs the controller against a model cluster in which every request succeeds at once.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::*;
use chronon_core::types::{
    ClusterId, GroupId, GroupInit, Membership, Monotonic, Nanos, NodeId, Op, Protocol,
};

#[derive(Default)]
struct Cluster {
    map: Map,
    controller: Controller,
    now: Monotonic,
    groups: BTreeMap<GroupId, Membership>,
    partitions: BTreeMap<GroupId, u32>,
    silent: BTreeSet<NodeId>,
    fills_once: BTreeSet<NodeId>,
    zones: u64,
    moved: usize,
}

fn replicas(count: u32) -> Change {
    let zones = Vec::new();
    Change::Configure {
        replicas: Some(count),
        replicas_per_node: None,
        replace_after: None,
        move_rate: None,
        zones,
    }
}

impl Cluster {
    /// Formats three nodes with three groups that have a partition each, and grows to `nodes`.
    fn of(nodes: u64, zones: u64) -> Self {
        let mut cluster = Self { zones, ..Self::default() };
        cluster.change(replicas(3)).unwrap();
        let voters: Vec<NodeId> = (1..=3).map(NodeId::new).collect();
        cluster.partitions = (4..=6).map(|group| (GroupId::new(group), 1)).collect();
        let groups = cluster.partitions.keys().map(|&group| {
            let cluster = ClusterId::new(1);
            let kind = "events".into();
            let init =
                GroupInit { cluster, group, kind, voters: voters.clone(), sessions_max: 1, archive: None };
            (init, Protocol::Vsr, Members { voters: voters.clone(), ..Members::default() })
        });
        cluster.execute(PlacementCommand::Adopt(groups.collect())).unwrap();
        (1..=nodes).for_each(|node| cluster.add(node));
        cluster.settle();
        cluster
    }

    fn execute(&mut self, command: PlacementCommand) -> Result<(), PlacementError> {
        self.map.execute(command, &self.partitions)
    }

    fn change(&mut self, change: Change) -> Result<(), PlacementError> {
        self.execute(PlacementCommand::Change {
            change,
            nodes: (1..=3).map(NodeId::new).collect(),
            groups: 3,
        })
    }

    fn add(&mut self, node: u64) {
        let zone = Some(format!("z{}", node % self.zones));
        self.change(Change::Add { node: NodeId::new(node), address: String::new(), zone }).unwrap();
    }

    /// Runs one round, a minute after the last. Returns false if the controller did nothing.
    fn round(&mut self) -> bool {
        let mut seen = Observation::default();
        seen.conditions.full = core::mem::take(&mut self.fills_once);
        seen.conditions.partitions = self.partitions.clone();
        for (node, entry) in self.map.nodes.iter_mut().filter(|(node, _)| !self.silent.contains(node)) {
            entry.confirmed = entry.assigned;
            seen.conditions.alive.insert(*node);
        }
        for (id, group) in &self.map.groups {
            let of = self.groups.entry(*id).or_insert_with(|| Membership::founding(&group.init)).clone();
            seen.primaries.insert(
                *id,
                (of.voters[0], Members { epoch: of.epoch, voters: of.voters, learners: of.learners }),
            );
        }
        self.now = self.now.after(Nanos::from_secs(60));
        let actions = self.controller.step(self.now, &self.map, &seen, Nanos::from_secs(1 << 30));
        for action in actions.clone() {
            match action {
                Action::Execute(command) => self.execute(command).unwrap(),
                Action::Change(group, epoch, change) => {
                    assert_eq!(self.groups[&group].epoch, epoch);
                    let next = self.groups[&group].changed(&change, Op::GENESIS, NodeId::new(1)).unwrap();
                    self.groups.insert(group, next);
                }
                Action::Finish(group, members) => {
                    self.moved += 1;
                    self.execute(PlacementCommand::Finish(vec![(group, members)])).unwrap();
                }
                Action::Lead(..) => unreachable!("the cluster is never calm for that long"),
            }
        }
        !actions.is_empty()
    }

    /// Runs until nothing has happened for longer than it takes to replace a node. Returns the moves.
    fn settle(&mut self) -> usize {
        assert!((0..2000).any(|_| (0..12).all(|_| !self.round())), "the controller never rests");
        core::mem::take(&mut self.moved)
    }

    fn load(&self, node: u64) -> usize {
        self.map.held_by(NodeId::new(node)).count()
    }
}

#[test]
fn adding_a_node_moves_at_most_its_fair_share_and_keeps_zones_apart() {
    for (nodes, zones) in [(3, 1), (6, 3), (30, 1), (30, 3), (99, 3)] {
        let mut cluster = Cluster::of(nodes, zones);
        let replicas = 3 * cluster.map.groups.len();
        cluster.add(nodes + 1);
        let moved = cluster.settle();
        assert!(moved > 0 && moved * cluster.map.nodes.len() <= replicas, "{nodes} nodes: {moved} moves");
        for zone in 0..zones {
            let loads = (1..=nodes + 1).filter(|node| node % zones == zone).map(|node| cluster.load(node));
            assert!(loads.clone().max().unwrap() - loads.min().unwrap() <= 1);
        }
        for group in cluster.map.groups.values() {
            let used: BTreeSet<u64> = group.members.all().map(|node| node.get() % zones).collect();
            assert_eq!((group.holders.len(), used), (3, (0..zones).collect()));
        }
    }
}

#[test]
fn new_nodes_get_groups_with_partitions_and_not_only_empty_ones() {
    let mut cluster = Cluster::of(3, 1);
    (4..=6).for_each(|node| cluster.add(node));
    cluster.settle();
    for node in cluster.map.active_nodes() {
        let used = cluster.map.held_by(node).filter(|group| group.usage == Usage::Original).count();
        assert!((1..=2).contains(&used), "node {node} has {used} of 3");
    }
}

#[test]
fn a_silent_node_is_replaced_and_gets_its_share_back_on_return() {
    let mut cluster = Cluster::of(6, 1);
    cluster.silent.insert(NodeId::new(2));
    assert!((0..10).all(|_| !cluster.round()), "nothing happens for ten minutes");
    cluster.settle();
    assert_eq!(cluster.load(2), 0);
    cluster.silent.clear();
    cluster.settle();
    assert_eq!(cluster.load(2), 16);
}

#[test]
fn neither_a_silent_zone_nor_a_third_of_the_nodes_is_replaced() {
    for (nodes, zones) in [(6, 1), (8, 4)] {
        let mut cluster = Cluster::of(nodes, zones);
        let before = cluster.map.clone();
        cluster.silent = [1, 5].map(NodeId::new).into();
        cluster.settle();
        assert_eq!(cluster.map, before);
    }
}

#[test]
fn a_cancelled_move_leaves_the_voters_and_passes_both_of_its_epochs() {
    let mut cluster = Cluster::of(3, 1);
    cluster.add(4);
    cluster.round();
    let (group, _) = cluster.map.moves().next().unwrap();
    cluster.silent.insert(NodeId::new(4));
    cluster.settle();
    let entry = &cluster.map.groups[&group];
    assert_eq!((entry.members.epoch.get(), &entry.members.voters), (2, &entry.init.voters));
    assert_eq!(cluster.load(4), 0);
}

#[test]
fn impossible_requests_change_nothing() {
    let mut cluster = Cluster::of(3, 1);
    let node = NodeId::new;
    let before = cluster.map.clone();
    assert_eq!(cluster.change(replicas(4)), Err(PlacementError::TooFewNodes { replicas: 4, nodes: 3 }));
    assert_eq!(cluster.change(replicas(0)), Err(PlacementError::BadReplicas(0)));
    assert_eq!(
        cluster.change(Change::Drain(node(1))),
        Err(PlacementError::TooFewNodes { replicas: 3, nodes: 2 })
    );
    assert_eq!(cluster.change(Change::Drain(node(9))), Err(PlacementError::UnknownNode(node(9))));
    assert!(matches!(cluster.map.found_dedicated(13, None), Err(PlacementError::NoRoom { groups: 29, .. })));
    assert_eq!(cluster.map, before);
    for change in [replicas(1), Change::Decommission(node(1)), Change::Decommission(node(2))] {
        cluster.change(change).unwrap();
    }
    cluster.settle();
    assert_eq!(cluster.map.nodes.len(), 1);
    assert_eq!(cluster.change(Change::Drain(node(3))), Err(PlacementError::LastHolder(node(3))));
}

#[test]
fn a_working_node_keeps_its_address() {
    let mut cluster = Cluster::of(3, 1);
    let node = NodeId::new(4);
    let add = |address: &str| Change::Add { node, address: address.into(), zone: None };
    assert_eq!([cluster.change(add("typo:1")), cluster.change(add("right:1"))], [Ok(()), Ok(())]);
    cluster.settle();
    assert_eq!(cluster.change(add("other:1")), Err(PlacementError::OtherAddress(node)));
}

#[test]
fn no_group_is_founded_once_a_zone_is_full() {
    let mut cluster = Cluster::of(3, 3);
    [4, 7, 10].into_iter().for_each(|node| cluster.add(node));
    cluster.settle();
    assert_eq!((cluster.map.groups.len(), cluster.load(2), cluster.load(3)), (28, 28, 28));
}

#[test]
fn the_backup_of_a_silent_node_stops_holding_the_archives() {
    let mut cluster = Cluster::of(3, 1);
    let node = NodeId::new(1);
    cluster.map.nodes.get_mut(&node).unwrap().reads_logs = true;
    cluster.silent.insert(node);
    cluster.settle();
    assert!(!cluster.map.nodes[&node].reads_logs);
}

#[test]
fn a_node_gets_no_replica_for_a_while_after_its_disk_was_full() {
    let mut cluster = Cluster::of(3, 1);
    cluster.add(4);
    cluster.fills_once.insert(NodeId::new(4));
    assert!((0..10).all(|_| !cluster.round()));
    assert_eq!(cluster.settle(), 12);
}
