//! Finds a short cycle of the most severe shape in each strongly connected component.
//!
//! The components alone decide the verdict. Only the choice of a cycle has a work limit, which is
//! proportional to the size of its component.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use petgraph::graph::{EdgeIndex, NodeIndex};
use petgraph::visit::EdgeRef as _;

use super::dependencies::{Cycle, Dependencies, Step};
use super::graph::{Components, Graph, RealTime, Shape, commit};
use super::transactions::TransactionId;
use crate::checker::anomalies::anomaly::Dependency;
use crate::checker::anomalies::workload::Consistency;

/// The cost of a path. A shorter path is better, and then one with fewer read-write dependencies.
#[derive(Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
struct Cost {
    steps: u32,
    read_writes: u32,
}

struct Search<'a, 'd> {
    graph: &'a Graph<'d>,
    components: &'a Components,
    /// For each node, the start of the last search that reached it, and the edge that it came by.
    arrivals: Vec<Option<(NodeIndex, EdgeIndex)>>,
    /// The number of edges examined in the current component.
    work: usize,
}

/// Returns cycles that `level` forbids. Returns none only if there is none.
pub(super) fn find<'d>(dependencies: &'d Dependencies<'d>, level: Consistency) -> Vec<Cycle<'d>> {
    let widest = match level {
        Consistency::ReadCommitted => (RealTime::Ignored, Shape::NoReadWrite),
        Consistency::SnapshotIsolation => (RealTime::Ignored, Shape::NoAdjacentReadWrite),
        Consistency::Serializable => (RealTime::Ignored, Shape::Any),
        Consistency::StrictSerializable => (RealTime::Included, Shape::Any),
    };
    let graph_of = |(real_time, shape)| Graph::new(dependencies, shape, real_time);
    let mut cycles = Vec::new();
    if graph_of(widest).components().members.is_empty() {
        return cycles;
    }
    let mut reported = vec![false; dependencies.transaction_count];
    let passes =
        [RealTime::Ignored, RealTime::Included].map(|real_time| SHAPES.map(|shape| (real_time, shape)));
    for pass in passes.into_iter().flatten().filter(|pass| *pass <= widest) {
        let graph = &graph_of(pass);
        let components = &graph.components();
        let mut search =
            Search { graph, components, arrivals: vec![None; graph.edges.node_count()], work: 0 };
        for members in &components.members {
            if members.iter().any(|member| reported[*member]) {
                continue;
            }
            let cycle = search.short_cycle(members);
            for step in &cycle {
                reported[step.transaction] = true;
            }
            cycles.push(cycle);
        }
    }
    // Only the first cycles of each kind are explained.
    cycles.sort_by_key(Vec::len);
    cycles
}

impl<'d> Search<'_, 'd> {
    fn short_cycle(&mut self, members: &[TransactionId]) -> Cycle<'d> {
        self.work = 0;
        let mut best = None;
        for member in members {
            let bound = best.as_ref().map(|(cost, _)| *cost);
            best = self.cheapest_cycle(commit(*member), bound).or(best);
            if self.work > WORK_PER_MEMBER * members.len() {
                break;
            }
        }
        let (_, cycle) = best.expect("every node of a component lies on a cycle");
        without_repeats(cycle)
    }

    /// Returns the cheapest cycle through `start` if it costs less than `bound`, by Dijkstra's algorithm.
    fn cheapest_cycle(&mut self, start: NodeIndex, bound: Option<Cost>) -> Option<(Cost, Cycle<'d>)> {
        let mut queue = BinaryHeap::from([Reverse((Cost::default(), start, None))]);
        while let Some(Reverse((cost, node, arrival))) = queue.pop() {
            if let Some(edge) = arrival {
                if self.arrivals[node.index()].is_some_and(|(origin, _)| origin == start) {
                    continue;
                }
                self.arrivals[node.index()] = Some((start, edge));
                if node == start {
                    return Some((cost, self.trace_back(start)));
                }
            }
            for edge in self.graph.edges.edges(node) {
                self.work += 1;
                let cost = edge.weight().map_or(cost, |step| cost.after(step));
                if self.components.connects(start, edge.target()) && bound.is_none_or(|bound| cost < bound) {
                    queue.push(Reverse((cost, edge.target(), Some(edge.id()))));
                }
            }
        }
        None
    }

    fn trace_back(&self, start: NodeIndex) -> Cycle<'d> {
        let mut cycle = Vec::new();
        let mut node = start;
        loop {
            let (_, edge) = self.arrivals[node.index()].expect("the search reached this node");
            let edge = &self.graph.edges.raw_edges()[edge.index()];
            cycle.extend(edge.weight.copied());
            node = edge.source();
            if node == start {
                cycle.reverse();
                return cycle;
            }
        }
    }
}

impl Cost {
    fn after(self, step: &Step<'_>) -> Self {
        let is_read_write = step.reason.dependency() == Dependency::ReadWrite;
        Self { steps: self.steps + 1, read_writes: self.read_writes + u32::from(is_read_write) }
    }
}

/// A shortest path may pass a transaction's commit and later its begin, but never the reverse. The
/// part between the two is then a shorter cycle of the same shape.
fn without_repeats(cycle: Cycle<'_>) -> Cycle<'_> {
    let mut positions = BTreeMap::new();
    for (position, step) in cycle.iter().enumerate() {
        if let Some(first) = positions.insert(step.transaction, position) {
            return cycle[first..position].to_vec();
        }
    }
    cycle
}

const SHAPES: [Shape; 4] = [Shape::OnlyWrites, Shape::NoReadWrite, Shape::NoAdjacentReadWrite, Shape::Any];
const WORK_PER_MEMBER: usize = 64;
