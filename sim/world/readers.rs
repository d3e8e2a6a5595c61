//! Simulates readers, which look up log entries and query the application's state.
//!
//! Readers poll periodically during the run. At the end they query every replica until it answers.

use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{At, LogLookup, LookupResult};
use chronon_core::kernel::{ChrApplication, DeadQuery};
use chronon_core::node::{About, Freshness, NodeInput, Phase, Query, QueryAnswer, Route};
use chronon_core::types::{Blob, GroupId, Nanos, NodeId, Op, Timestamp};

use super::{Item, World};
use crate::oracle::{Observed, Violation};
use crate::random::{Draw, Purpose};
use crate::time::{MILLISECOND, WorldTime};
use crate::workload::Workload;

/// The pending requests of all readers.
#[derive(Clone, Debug, Default)]
pub(super) struct Readers {
    asked: SortedMap<NodeId, u64>,
    /// Pending queries for the state or for dead letters.
    open: SortedMap<(NodeId, Route), (GroupId, About)>,
    /// The final reads, which must all be answered before the run ends.
    last: SortedMap<(NodeId, Route), (GroupId, Reading)>,
}

/// The subject of a read.
#[derive(Clone, Debug)]
enum Reading {
    /// An entry of the log.
    Entry(At),
    /// The current state, by an encoded query.
    State(Blob),
    /// The current dead letters.
    Dead,
}

impl Readers {
    /// Returns a new route, distinct from those of clients.
    fn route(&mut self, node: NodeId) -> Route {
        let asked = self.asked.entry(node).or_default();
        *asked += 1;
        Route(*asked | READERS)
    }

    pub(super) fn are_done(&self) -> bool {
        self.last.is_empty()
    }

    /// Describes the first final read that is still unanswered.
    pub(super) fn waits_for(&self) -> Option<String> {
        let ((node, _), (group, reading)) = self.last.first_key_value()?;
        Some(match reading {
            Reading::Entry(at) => format!("node {node} does not find {at} of group {group}"),
            Reading::State(_) | Reading::Dead => {
                format!("node {node} does not answer queries for group {group}")
            }
        })
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Looks up a random entry of a random group, and sends a few queries.
    pub(super) fn periodic_lookup(&mut self, index: usize) {
        let node = self.machines[index].node;
        let route = self.readers.route(node);
        let key = self.randomness.key(Purpose::Reader, node.get()).and(route.0);
        let rank = |group: &GroupId| key.draw(&[u64::from(group.get())]).word();
        let groups = self.config.groups.iter().map(|init| init.group);
        if let Some(group) = groups.min_by_key(rank) {
            let applied = self.applied(node, group);
            let mut draw = key.draw(&[]);
            let at = self.place(index, applied.get() + 2, &mut draw);
            let room = if draw.coin() { 0 } else { draw.below(LOOKUP_BYTES_MAX) as u32 };
            self.step_node(index, NodeInput::LookUp { route, group, sought: LogLookup { at, room } });
            let questions = draw.below(QUESTIONS);
            for _ in 0..questions {
                let route = self.readers.route(node);
                let freshness = *draw.pick(&[
                    Freshness::Linearizable,
                    Freshness::Stale,
                    Freshness::Awaited { patience: LONG_POLL_TIMEOUT },
                ]);
                if let Some(question) = self.question(group, &mut draw) {
                    self.ask_state((node, route), group, question, freshness);
                }
            }
        }
        let pause = LOOK_UP_NS.max(self.config.faults_ns / LOOKS_MAX);
        self.agenda.put(self.now.after(pause), Item::LookUp { machine: index });
    }

    /// Draws an op below `end`, or a past time.
    fn place(&self, index: usize, end: u64, draw: &mut Draw) -> At {
        if draw.coin() {
            At::Op(Op::new(draw.below(end)))
        } else {
            let at = WorldTime::from_nanos(draw.below(self.now.as_nanos() + 1));
            At::Time(Timestamp::from_nanos(self.machines[index].clock.now(at).wall.as_nanos()))
        }
    }

    fn question(&self, group: GroupId, draw: &mut Draw) -> Option<Blob> {
        let init = self.groups.iter().find(|init| init.group == group)?;
        self.workload.question(init, draw)
    }

    /// Queries the state of a replica, unless its node is down.
    fn ask_state(
        &mut self,
        (node, route): (NodeId, Route),
        group: GroupId,
        body: Blob,
        freshness: Freshness,
    ) {
        let index = self.machine_of(node);
        if self.machines[index].process.is_none() {
            return;
        }
        let number = read_of(node, route);
        self.readers.open.insert((node, route), (group, About::State));
        self.oracles.see(self.now, &Observed::Asked { node, read: number, group, body: &body, freshness });
        let query = Query { number, group, about: About::State, body, freshness };
        self.step_node(index, NodeInput::Query { route, query });
    }

    /// Queries the dead letters of a replica, unless its node is down. Uses the given route, or a
    /// new one.
    pub(super) fn query_dead_letters(
        &mut self,
        at: (NodeId, Option<Route>),
        group: GroupId,
        freshness: Freshness,
    ) {
        let (node, route) = at;
        let index = self.machine_of(node);
        if self.machines[index].process.is_none() {
            return;
        }
        let route = route.unwrap_or_else(|| self.readers.route(node));
        self.readers.open.insert((node, route), (group, About::Dead));
        let body = Blob::from(codec::encode(&DeadQuery::List { after: None }));
        let query = Query { number: read_of(node, route), group, about: About::Dead, body, freshness };
        self.step_node(index, NodeInput::Query { route, query });
    }

    /// Handles the result of a query.
    pub(super) fn told(&mut self, node: NodeId, route: Route, answer: QueryAnswer) {
        let Some((group, about)) = self.readers.open.remove(&(node, route)) else {
            let what = format!(
                "expected a query result to go to a waiting reader, but the node sent one to route {}, \
                 where none waits",
                route.0
            );
            self.oracles.report(Violation::new("Addressed", what).at(node));
            return;
        };
        let QueryAnswer::State { op, body } = answer else { return };
        self.readers.last.remove(&(node, route));
        match about {
            About::State => {
                let told = Observed::Told { node, read: read_of(node, route), group, op, body: &body };
                self.oracles.see(self.now, &told);
            }
            About::Dead => self.handle_dead_letters(node, group, op, &body),
        }
    }

    pub(super) fn applied(&self, node: NodeId, group: GroupId) -> Op {
        let process = self.machine(node).process.iter();
        let status = process.flat_map(|process| &process.status.groups).find(|status| status.group == group);
        status.map_or(Op::GENESIS, |status| status.applied)
    }

    /// Starts the final reads: every replica must answer a few lookups and queries.
    pub(super) fn read_on_every_node(&mut self) {
        for init in std::sync::Arc::clone(&self.groups).iter() {
            for node in self.members(init) {
                if self.is_lost(node) {
                    continue;
                }
                let applied = self.applied(node, init.group);
                for _ in 0..LOOKS_LAST {
                    let route = self.readers.route(node);
                    let mut draw = self.randomness.draw(Purpose::Reader, node.get(), &[route.0]);
                    let at = self.place(self.machine_of(node), applied.get() + 1, &mut draw);
                    self.readers.last.insert((node, route), (init.group, Reading::Entry(at)));
                }
                let route = self.readers.route(node);
                let mut draw = self.randomness.draw(Purpose::Reader, node.get(), &[route.0]);
                if let Some(question) = self.workload.question(init, &mut draw) {
                    self.readers.last.insert((node, route), (init.group, Reading::State(question)));
                }
                let route = self.readers.route(node);
                self.readers.last.insert((node, route), (init.group, Reading::Dead));
            }
        }
        self.read_again();
    }

    /// Retries the final reads that are still unanswered.
    pub(super) fn read_again(&mut self) {
        for ((node, route), (group, reading)) in self.readers.last.clone() {
            let index = self.machine_of(node);
            let process = &self.machines[index].process;
            if process.as_ref().is_none_or(|process| process.status.phase != Phase::Running) {
                continue;
            }
            match reading {
                Reading::Entry(at) => {
                    self.step_node(index, NodeInput::LookUp { route, group, sought: at.into() });
                }
                Reading::State(_) | Reading::Dead if self.readers.open.contains_key(&(node, route)) => {}
                Reading::Dead => self.query_dead_letters((node, Some(route)), group, Freshness::Linearizable),
                Reading::State(question) => {
                    self.ask_state((node, route), group, question, Freshness::Linearizable);
                }
            }
        }
    }

    /// Drops the pending queries of a node that crashed.
    pub(super) fn stop_waiting_for(&mut self, node: NodeId) {
        self.readers.open.retain(|(asked, _), _| *asked != node);
    }

    /// Handles the result of a lookup. An unreadable entry is retried, unless the run exceeds the
    /// fault budget and the entry may be lost.
    pub(super) fn found(&mut self, node: NodeId, route: Route, found: &LookupResult) {
        let is_over = match found {
            LookupResult::Unreadable => self.config.beyond_budget,
            LookupResult::Refused => false,
            LookupResult::Entries(_) | LookupResult::Later | LookupResult::Gone => true,
        };
        if is_over {
            self.readers.last.remove(&(node, route));
        }
    }
}

/// Returns a read's number, which is unique within the run.
fn read_of(node: NodeId, route: Route) -> u64 {
    node.get() << 40 | route.0 & !READERS
}

/// The timeout of a long poll.
const LONG_POLL_TIMEOUT: Nanos = Nanos::from_millis(300);
const READERS: u64 = 1 << 63;
/// Exclusive upper bound on the extra bytes that a lookup requests.
const LOOKUP_BYTES_MAX: u64 = 64 << 10;
/// Exclusive upper bound on the queries that accompany a lookup.
const QUESTIONS: u64 = 3;
/// The minimum interval between two lookups on a node.
const LOOK_UP_NS: u64 = 700 * MILLISECOND;
/// The most lookups per node in the fault phase, so that readers do not dominate a long run.
const LOOKS_MAX: u64 = 10_000;
/// Number of final lookups per replica.
const LOOKS_LAST: usize = 4;
