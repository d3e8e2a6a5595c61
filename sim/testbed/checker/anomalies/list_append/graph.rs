//! Builds a graph whose cycles are exactly the dependency cycles of one shape.
//!
//! Each transaction has two nodes, its begin and its commit, with an edge between them. A dependency
//! leads from a commit to a begin. Under snapshot isolation, a read-write dependency says less: the
//! reader began before the writer committed. Two such edges cannot follow each other, so the cycles
//! that remain are those without adjacent read-write dependencies.

use petgraph::algo::kosaraju_scc;
use petgraph::graph::{DiGraph, NodeIndex};

use super::dependencies::{Dependencies, Source, Step, Target};
use super::transactions::TransactionId;
use crate::checker::anomalies::anomaly::Dependency;

/// A class of cycles. Each includes those before it.
#[derive(Clone, Copy, Eq, PartialEq, Ord, PartialOrd)]
pub(super) enum Shape {
    OnlyWrites,
    NoReadWrite,
    NoAdjacentReadWrite,
    Any,
}

#[derive(Clone, Copy, Eq, PartialEq, Ord, PartialOrd)]
pub(super) enum RealTime {
    Ignored,
    Included,
}

pub(super) struct Graph<'d> {
    /// An edge has a step if a dependency starts with it.
    pub(super) edges: DiGraph<(), Option<&'d Step<'d>>>,
    transaction_count: usize,
}

pub(super) enum Node {
    Begin(TransactionId),
    Commit(TransactionId),
    Junction,
}

/// The strongly connected components that have a cycle.
pub(super) struct Components {
    /// The transactions whose commits lie in each component, in ascending order.
    pub(super) members: Vec<Vec<TransactionId>>,
    /// A number for each node, which is equal within a component.
    labels: Vec<usize>,
}

impl<'d> Graph<'d> {
    /// All graphs of the same dependencies have the same nodes.
    pub(super) fn new(dependencies: &'d Dependencies<'d>, shape: Shape, real_time: RealTime) -> Self {
        let transaction_count = dependencies.transaction_count;
        let junction = |number: usize| NodeIndex::new(2 * transaction_count + number);
        let node_count = 2 * transaction_count + dependencies.junction_count;
        let mut edges = DiGraph::with_capacity(node_count, transaction_count + dependencies.links.len());
        for _ in 0..node_count {
            edges.add_node(());
        }
        for transaction in 0..transaction_count {
            edges.add_edge(begin(transaction), commit(transaction), None);
        }
        for link in &dependencies.links {
            let dependency = match &link.from {
                Source::Transaction(step) => step.reason.dependency(),
                Source::Junction(_, dependency) => *dependency,
            };
            let is_included = match dependency {
                Dependency::WriteWrite => true,
                Dependency::WriteRead => shape >= Shape::NoReadWrite,
                Dependency::ReadWrite => shape >= Shape::NoAdjacentReadWrite,
                Dependency::Process | Dependency::RealTime => real_time == RealTime::Included,
            };
            if !is_included {
                continue;
            }
            let may_overlap = dependency == Dependency::ReadWrite && shape == Shape::NoAdjacentReadWrite;
            let target = match link.to {
                Target::Transaction(transaction) if may_overlap => commit(transaction),
                Target::Transaction(transaction) => begin(transaction),
                Target::Junction(number) => junction(number),
            };
            match &link.from {
                Source::Transaction(step) if may_overlap => {
                    edges.add_edge(begin(step.transaction), target, Some(step))
                }
                Source::Transaction(step) => edges.add_edge(commit(step.transaction), target, Some(step)),
                Source::Junction(number, _) => edges.add_edge(junction(*number), target, None),
            };
        }
        Self { edges, transaction_count }
    }

    pub(super) fn node(&self, node: NodeIndex) -> Node {
        match node.index() / 2 {
            transaction if transaction >= self.transaction_count => Node::Junction,
            transaction if node == begin(transaction) => Node::Begin(transaction),
            transaction => Node::Commit(transaction),
        }
    }

    pub(super) fn components(&self) -> Components {
        let mut components = Components { members: Vec::new(), labels: vec![0; self.edges.node_count()] };
        // petgraph's other algorithm, Tarjan's, is recursive, and a path can be as long as the history.
        for (label, nodes) in kosaraju_scc(&self.edges).into_iter().enumerate() {
            let mut members = Vec::new();
            for node in &nodes {
                components.labels[node.index()] = label;
                if nodes.len() > 1
                    && let Node::Commit(transaction) = self.node(*node)
                {
                    members.push(transaction);
                }
            }
            if !members.is_empty() {
                members.sort();
                components.members.push(members);
            }
        }
        components.members.sort();
        components
    }
}

impl Components {
    pub(super) fn connects(&self, one: NodeIndex, other: NodeIndex) -> bool {
        self.labels[one.index()] == self.labels[other.index()]
    }
}

pub(super) fn begin(transaction: TransactionId) -> NodeIndex {
    NodeIndex::new(2 * transaction)
}

pub(super) fn commit(transaction: TransactionId) -> NodeIndex {
    NodeIndex::new(2 * transaction + 1)
}
