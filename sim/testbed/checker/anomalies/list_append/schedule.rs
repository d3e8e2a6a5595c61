//! Decides whether the appends that nobody read have an order that snapshot isolation allows.
//!
//! Two writers of a key must not overlap, but no dependency says which of two unread appends came
//! first. So this search schedules the begins and commits, as if each such writer locked the key
//! from its begin to its commit. A deadlock shows that one of the writers in it took a lock too
//! early. The search supposes the opposite order for each in turn, and jumps back over the choices
//! that a failure does not depend on.
//!
//! Only transactions on a common dependency cycle matter. All others can run one at a time.

use std::collections::BTreeSet;

use petgraph::Direction::Incoming;
use petgraph::graph::NodeIndex;
use petgraph::visit::EdgeRef as _;

use super::dependencies::{Cycle, Dependencies, Reason, Step};
use super::graph::{Components, Graph, Node, RealTime, Shape, begin, commit};
use super::transactions::{KeyId, TransactionId, Transactions};

pub(super) enum Outcome<'d> {
    Possible,
    /// Every order of the unread appends has one of these cycles.
    Impossible(Vec<Cycle<'d>>),
    GaveUp,
}

/// An order of two writers of `key`: `first` commits before `second` begins.
#[derive(Clone, Copy)]
struct Order {
    key: KeyId,
    first: TransactionId,
    second: TransactionId,
}

/// The cause for which a node waits for another.
#[derive(Clone, Copy)]
enum Wait<'d> {
    Edge(Option<&'d Step<'d>>),
    Lock(Order),
    /// An index into [`Schedule::choices`].
    Choice(usize),
}

/// A deadlock, and the failed attempts to avoid it.
#[derive(Default)]
struct Deadlock<'d> {
    untried: Vec<Order>,
    /// The indexes of the earlier choices that `cycles` rely on.
    premises: BTreeSet<usize>,
    cycles: Vec<Cycle<'d>>,
}

/// An order that is supposed in order to avoid a deadlock.
struct Choice<'d> {
    order: Order,
    deadlock: Deadlock<'d>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum State {
    New,
    Waiting,
    Scheduled,
    Undone,
}

/// A waiting node of the depth-first search.
struct Frame<'d> {
    node: NodeIndex,
    /// The cause for which the previous frame waits for this one.
    cause: Wait<'d>,
    predecessors: Vec<(NodeIndex, Wait<'d>)>,
}

struct Schedule<'d> {
    graph: Graph<'d>,
    components: Components,
    /// For each transaction, the keys of its unread appends.
    locks: Vec<Vec<KeyId>>,
    /// For each key, the writer that has begun and not committed.
    holders: Vec<Option<TransactionId>>,
    states: Vec<State>,
    /// The number of writers whose turn is over.
    turn: usize,
    /// The scheduled nodes in order, each with the turn in which it was scheduled.
    trail: Vec<(NodeIndex, usize)>,
    choices: Vec<Choice<'d>>,
    /// For each transaction, the indexes of the choices in which it comes second.
    delays: Vec<Vec<usize>>,
    repeated_steps: usize,
}

/// Requires that the dependencies have no cycle that snapshot isolation forbids.
pub(super) fn search<'d>(
    transactions: &Transactions<'_>,
    dependencies: &'d Dependencies<'d>,
    steps_max: u64,
) -> Outcome<'d> {
    let mut schedule = Schedule::new(dependencies);
    let mut writers: Vec<TransactionId> = Vec::new();
    for members in &schedule.components.members {
        let start = writers.len();
        writers.extend(members.iter().filter(|member| !schedule.locks[**member].is_empty()));
        // The order of the responses is a good guess at the order of the commits.
        writers[start..].sort_by_key(|writer| {
            let transaction = &transactions.all[*writer];
            transaction.acknowledged().unwrap_or(transaction.operation.invoked)
        });
    }
    while let Some(writer) = writers.get(schedule.turn) {
        if schedule.repeated_steps as u64 > steps_max {
            return Outcome::GaveUp;
        }
        match schedule.reach(commit(*writer)) {
            Ok(()) => schedule.turn += 1,
            Err(deadlock) => {
                if let Err(cycles) = schedule.avoid(deadlock) {
                    return Outcome::Impossible(cycles);
                }
            }
        }
    }
    Outcome::Possible
}

impl<'d> Schedule<'d> {
    fn new(dependencies: &'d Dependencies<'d>) -> Self {
        let components = Graph::new(dependencies, Shape::Any, RealTime::Ignored).components();
        let graph = Graph::new(dependencies, Shape::NoAdjacentReadWrite, RealTime::Ignored);
        let mut locks = vec![Vec::new(); dependencies.transaction_count];
        for (key, writers) in dependencies.unread_writers.iter().enumerate() {
            for writer in writers {
                locks[*writer].push(key);
            }
        }
        Self {
            states: vec![State::New; graph.edges.node_count()],
            graph,
            components,
            locks,
            holders: vec![None; dependencies.unread_writers.len()],
            turn: 0,
            trail: Vec::new(),
            choices: Vec::new(),
            delays: vec![Vec::new(); dependencies.transaction_count],
            repeated_steps: 0,
        }
    }

    /// Schedules `goal`, after only those nodes that it waits for.
    fn reach(&mut self, goal: NodeIndex) -> Result<(), Deadlock<'d>> {
        if self.states[goal.index()] == State::Scheduled {
            return Ok(());
        }
        let mut stack = vec![self.enter(goal, Wait::Edge(None))];
        while let Some(frame) = stack.last_mut() {
            let Some((awaited, cause)) = frame.predecessors.pop().or_else(|| self.lock_wait(frame.node))
            else {
                self.push(frame.node);
                stack.pop();
                continue;
            };
            match self.states[awaited.index()] {
                State::Scheduled => {}
                State::New | State::Undone => stack.push(self.enter(awaited, cause)),
                State::Waiting => {
                    for frame in &stack {
                        self.states[frame.node.index()] = State::Undone;
                    }
                    let waiters = stack.iter().rev().take_while(|frame| frame.node != awaited);
                    return Err(self.deadlock([cause].into_iter().chain(waiters.map(|frame| frame.cause))));
                }
            }
        }
        Ok(())
    }

    fn enter(&mut self, node: NodeIndex, cause: Wait<'d>) -> Frame<'d> {
        let edges = self.graph.edges.edges_directed(node, Incoming);
        let mut predecessors: Vec<_> =
            edges.map(|edge| (edge.source(), Wait::Edge(*edge.weight()))).collect();
        if let Node::Begin(transaction) = self.graph.node(node) {
            for &choice in &self.delays[transaction] {
                predecessors.push((commit(self.choices[choice].order.first), Wait::Choice(choice)));
            }
        }
        if self.states[node.index()] == State::Undone {
            self.repeated_steps += 1 + predecessors.len();
        }
        self.states[node.index()] = State::Waiting;
        predecessors.retain(|(predecessor, _)| self.components.connects(node, *predecessor));
        Frame { node, cause, predecessors }
    }

    /// Returns the commit that would free a lock which `node` needs.
    fn lock_wait(&self, node: NodeIndex) -> Option<(NodeIndex, Wait<'d>)> {
        let Node::Begin(second) = self.graph.node(node) else { return None };
        self.locks[second].iter().find_map(|&key| {
            let first = self.holders[key]?;
            Some((commit(first), Wait::Lock(Order { key, first, second })))
        })
    }

    fn push(&mut self, node: NodeIndex) {
        self.states[node.index()] = State::Scheduled;
        self.trail.push((node, self.turn));
        self.toggle_locks(node);
    }

    /// Takes or frees the locks of the node's transaction. A second call undoes the first.
    fn toggle_locks(&mut self, node: NodeIndex) {
        let (Node::Begin(transaction) | Node::Commit(transaction)) = self.graph.node(node) else { return };
        for &key in &self.locks[transaction] {
            let holder = &mut self.holders[key];
            assert!(holder.is_none_or(|holder| holder == transaction), "two writers hold one key");
            *holder = holder.xor(Some(transaction));
        }
    }

    fn deadlock(&self, waits: impl Iterator<Item = Wait<'d>>) -> Deadlock<'d> {
        let supposing =
            |order: Order| Step { transaction: order.first, reason: Reason::Supposed { key: order.key } };
        let mut deadlock = Deadlock::default();
        let mut cycle = Vec::new();
        for wait in waits {
            match wait {
                Wait::Edge(step) => cycle.extend(step.copied()),
                Wait::Lock(order) => {
                    cycle.push(supposing(order));
                    deadlock.untried.push(Order { first: order.second, second: order.first, ..order });
                }
                Wait::Choice(choice) => {
                    cycle.push(supposing(self.choices[choice].order));
                    deadlock.premises.insert(choice);
                }
            }
        }
        deadlock.cycles.push(cycle);
        deadlock
    }

    /// Supposes the next order that may avoid `deadlock`. If none is left, returns the cycles of all cases.
    fn avoid(&mut self, mut deadlock: Deadlock<'d>) -> Result<(), Vec<Cycle<'d>>> {
        loop {
            if let Some(order) = deadlock.untried.pop() {
                self.undo(begin(order.second));
                self.delays[order.second].push(self.choices.len());
                self.choices.push(Choice { order, deadlock });
                return Ok(());
            }
            let Some(culprit) = deadlock.premises.pop_last() else { return Err(deadlock.cycles) };
            for choice in &self.choices[culprit..] {
                self.delays[choice.order.second].pop();
            }
            self.choices.truncate(culprit + 1);
            let earlier = self.choices.pop().expect("a premise is a current choice").deadlock;
            self.repeated_steps += earlier.premises.len() + earlier.cycles.len();
            deadlock.untried = earlier.untried;
            deadlock.premises.extend(earlier.premises);
            deadlock.cycles.extend(earlier.cycles);
        }
    }

    /// Takes `first` and all later nodes off the schedule.
    fn undo(&mut self, first: NodeIndex) {
        while self.states[first.index()] == State::Scheduled {
            let (node, turn) = self.trail.pop().expect("a scheduled node is on the trail");
            self.states[node.index()] = State::Undone;
            self.turn = turn;
            self.toggle_locks(node);
        }
    }
}
