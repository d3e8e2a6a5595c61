//! Events (56-58, 62-67, 69, 70): every event that was accepted is in exactly one state, gets there by its owner's hand and no other,
//! and is never early, twice, or silent.
//!
//! It executes the committed log of each group of partitions once more, keeps a book of its own about what the log was asked and
//! answered, and holds the states that events are shown in against it.

mod book;
mod broken;
mod claims;
mod consumers;
mod fate;
mod pauses;
mod plans;
mod reports;
mod sources;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::{BTreeMap, VecDeque};

use chronon_core::builtin::{Builtin, BuiltinQuery, BuiltinState, BuiltinView};
use chronon_core::codec;
use chronon_core::engine::{DiskOp, FileId};
use chronon_core::events::{ALARMS_MAX, EventsQuery, EventsState, EventsView};
use chronon_core::kernel::{ChrApplication, Executor, Outcome, QueryContext, commands};
use chronon_core::node::Answer;
use chronon_core::types::{
    ClientId, Entry, EntryKind, GroupId, GroupInit, NoMarks, Op, RequestNumber, Timestamp,
};

use super::{Counts, Kind, Observed, Oracle, Violation};
use crate::oracle::decode::archive;
use crate::record::tally::Tally;
use crate::time::WorldTime;
use book::Book;
use broken::Broken;
pub use fate::EventFate;

/// The oracle.
#[derive(Clone, Default)]
pub struct EventFates {
    groups: BTreeMap<GroupId, Ledger>,
    /// Questions that are open.
    asked: BTreeMap<u64, BuiltinQuery>,
    compared: Compared,
}

/// How often each invariant was held against something.
#[derive(Clone, Debug, Default)]
pub(crate) struct Compared {
    pub fire_once: u64,
    pub never_early: u64,
    pub cancel_wins: u64,
    pub never_silent: u64,
    pub owner_only: u64,
    pub terminal_stays: u64,
    pub dedup: u64,
    pub credit: u64,
    pub floor: u64,
    pub key_order: u64,
    pub bounded: u64,
    pub expiry: u64,
    pub kept: u64,
    pub planned: u64,
    pub paused: u64,
    pub generation: u64,
    pub forwarded: u64,
    pub unbegun: u64,
    pub payloads: u64,
    pub as_of: u64,
    pub fate_is_true: u64,
    fates: BTreeMap<EventFate, u64>,
}

impl Compared {
    fn fate(&mut self, fate: EventFate) {
        *self.fates.entry(fate).or_default() += 1;
    }
}

/// One group.
#[derive(Clone)]
struct Ledger {
    executor: Executor<Builtin>,
    book: Book,
    /// Its last states, by op.
    states: VecDeque<(Op, EventsState)>,
    /// What became of each request, and at which op. A copy of one that comes when its client's session was evicted is refused, or
    /// registers the client anew; of the first time the client may hear after that.
    outcomes: BTreeMap<(ClientId, RequestNumber), Vec<(Op, Outcome)>>,
    /// With which op each chunk of the archive ends.
    chunks: BTreeMap<u64, u64>,
    rests: u32,
}

impl Oracle for EventFates {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, .. } => {
                let of_events = groups.iter().filter(|init| init.kind == "events");
                self.groups = of_events.map(|init| (init.group, Ledger::new(init))).collect();
            }
            Observed::Applied { group, entry } => {
                let Some(ledger) = self.groups.get_mut(group) else { return };
                let judged = ledger.apply(entry, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.violation().of(*group)));
            }
            Observed::Return { group, command, answer: Answer::Committed { op, outcome }, .. } => {
                let Some(ledger) = self.groups.get(group) else { return };
                if let Some(executed) = ledger.outcomes.get(&(command.client, command.number)) {
                    self.compared.as_of += 1;
                    if !executed.iter().any(|(at, what)| (at, what) == (op, outcome)) {
                        let what =
                            format!("a client heard {outcome:?} of op {op}, and the log gives {executed:?}");
                        found.push(Violation::new("ReplyOnlyCommitted", what).of(*group));
                    }
                }
            }
            Observed::Asked { read, group, body, .. } if self.groups.contains_key(group) => {
                if let Ok(question) = codec::decode(body.as_slice()) {
                    self.asked.insert(*read, question);
                }
            }
            Observed::Told { node, read, group, op, body } => {
                let (Some(question), Some(ledger)) = (self.asked.remove(read), self.groups.get(group)) else {
                    return;
                };
                let Some((_, state)) = ledger.states.iter().find(|(of, _)| of == op) else { return };
                self.compared.as_of += 1;
                let ctx = &mut QueryContext { op: *op };
                let view = Builtin.query(&BuiltinState::Events(state.clone()), question.clone(), ctx);
                if codec::encode(&view) != body.as_slice() {
                    let what = format!(
                        "asked {question:?} as of op {op}, the state says {view:?}, and not what was told"
                    );
                    found.push(Violation::new("ReadAsOf", what).at(*node).of(*group));
                }
            }
            Observed::DiskSubmitted {
                op: DiskOp::Put { file: FileId::Archive { group, number }, data, .. },
                ..
            } => {
                if let Some(ledger) = self.groups.get_mut(group) {
                    let ends = ledger.chunks.entry(*number);
                    // What cannot be read is for another oracle.
                    ends.or_insert_with(|| archive::last_op(data.as_slice()).unwrap_or_default());
                }
            }
            Observed::DiskSubmitted {
                node,
                op: DiskOp::Allocate { file: FileId::Archive { group, number }, bytes: 0, .. },
            } => {
                let Some(ledger) = self.groups.get(group) else { return };
                let judged = ledger.lets_go(*number, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.violation().at(*node).of(*group)));
            }
            Observed::End => {
                for (group, ledger) in &mut self.groups {
                    ledger.book.healed();
                    let judged = ledger.audit(&mut self.compared);
                    found.extend(judged.err().map(|broken| broken.violation().of(*group)));
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Rest | Kind::Disk)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[
            "FireOnce",
            "NeverEarly",
            "CancelWins",
            "NeverSilent",
            "OwnerOnly",
            "TerminalStays",
            "DedupHolds",
            "CreditRespected",
            "FloorContiguous",
            "KeyOrder",
            "FireBounded",
            "ExpiryHolds",
            "KeptInOrder",
            "PlannedOnce",
            "PauseHolds",
            "GenerationHolds",
            "ForwardedOnce",
            "UnbegunIsFree",
            "PayloadKept",
            "FateIsTrue",
        ]
    }

    fn count(&self, counts: &mut Counts) {
        let compared = &self.compared;
        counts.add("FireOnce", compared.fire_once);
        counts.add("NeverEarly", compared.never_early);
        counts.add("CancelWins", compared.cancel_wins);
        counts.add("NeverSilent", compared.never_silent);
        counts.add("OwnerOnly", compared.owner_only);
        counts.add("TerminalStays", compared.terminal_stays);
        counts.add("DedupHolds", compared.dedup);
        counts.add("CreditRespected", compared.credit);
        counts.add("FloorContiguous", compared.floor);
        counts.add("KeyOrder", compared.key_order);
        counts.add("FireBounded", compared.bounded);
        counts.add("ExpiryHolds", compared.expiry);
        counts.add("KeptInOrder", compared.kept);
        counts.add("PlannedOnce", compared.planned);
        counts.add("PauseHolds", compared.paused);
        counts.add("GenerationHolds", compared.generation);
        counts.add("ForwardedOnce", compared.forwarded);
        counts.add("UnbegunIsFree", compared.unbegun);
        counts.add("PayloadKept", compared.payloads);
        counts.add("FateIsTrue", compared.fate_is_true);
        counts.add("ReadAsOf", compared.as_of);
    }

    fn tally(&self, tally: &mut Tally) {
        for (fate, count) in &self.compared.fates {
            tally.fate(fate.word(), *count);
        }
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl Ledger {
    fn new(init: &GroupInit) -> Self {
        let executor = Executor::new(Builtin, init.clone());
        let (book, states, outcomes, chunks) = Default::default();
        Self { executor, book, states, outcomes, chunks, rests: 0 }
    }

    fn apply(&mut self, entry: &Entry, compared: &mut Compared) -> Result<(), Broken> {
        if entry.op() != self.executor.applied().next() {
            // Nobody had an entry any more: what comes behind it says nothing to who does not know it.
            return Ok(());
        }
        let (now, kind) = (entry.header().timestamp(), entry.header().kind());
        let mut executed = Vec::new();
        if self.executor.apply(entry, &mut executed, &mut NoMarks).is_err() {
            return Ok(());
        }
        self.book.entry(entry.op(), now, kind == EntryKind::Wakeup, compared);
        if kind == EntryKind::Activation {
            self.book.activated();
        }
        if kind == EntryKind::Commands {
            let commands = commands(entry.payload()).map_while(Result::ok);
            for (index, (command, done)) in (0..).zip(commands.zip(executed)) {
                let known = self.outcomes.entry((done.client, done.number)).or_default();
                // A retry is answered with what was done before, by this entry or an earlier one.
                if known.iter().any(|(op, _)| *op == done.op) {
                    continue;
                }
                known.push((done.op, done.outcome.clone()));
                self.book.command(index, command.body.as_slice(), &done.outcome, compared)?;
            }
        }
        if let BuiltinState::Events(state) = self.executor.state() {
            self.states.push_back((entry.op(), state.clone()));
            if self.states.len() > STATES_KEPT {
                self.states.pop_front();
            }
        }
        self.judge_wakeup(entry, now, compared)?;
        self.rests += 1;
        if self.rests.is_multiple_of(AUDITED_EACH) { self.audit(compared) } else { Ok(()) }
    }

    /// One entry sees to all that is due, unless that is more than one may.
    fn judge_wakeup(&mut self, entry: &Entry, now: Timestamp, compared: &mut Compared) -> Result<(), Broken> {
        if entry.header().kind() != EntryKind::Wakeup {
            return Ok(());
        }
        compared.bounded += 1;
        let next = Builtin.next_wakeup(self.executor.state());
        let left = next.filter(|at| *at <= now && *at > Timestamp::default());
        self.book.woken(left);
        let Some(at) = left else { return Ok(()) };
        let became_ready = self.ready_by_the_last_entry();
        if became_ready >= u64::from(ALARMS_MAX) / 2 {
            return Ok(());
        }
        let what = format!(
            "op {} woke it at {now}, {became_ready} events became ready, and what was due at {at} is not done",
            entry.op()
        );
        Err(Broken::new("FireBounded", what))
    }

    /// How many events became ready by the last entry that was executed.
    fn ready_by_the_last_entry(&self) -> u64 {
        let ready = |(op, state): &(Op, EventsState)| {
            let state = BuiltinState::Events(state.clone());
            let of_topic = |topic: &String| {
                let question = BuiltinQuery::Events(EventsQuery::Partition { topic: topic.clone() });
                match Builtin.query(&state, question, &mut QueryContext { op: *op }) {
                    BuiltinView::Events(EventsView::Partition(partition)) => partition.next_seq,
                    _ => 0,
                }
            };
            self.book.topics().map(of_topic).sum::<u64>()
        };
        let mut last = self.states.iter().rev().map(ready);
        let (after, before) = (last.next().unwrap_or_default(), last.next().unwrap_or_default());
        after.saturating_sub(before)
    }

    fn audit(&mut self, compared: &mut Compared) -> Result<(), Broken> {
        let executor = &self.executor;
        self.book.audit(|question| ask(executor, question), compared)?;
        let BuiltinState::Events(state) = executor.state() else { return Ok(()) };
        self.book.audit_fates(|question| state.fates(question), compared)
    }

    /// A node lets a chunk of its archive go. This state is no older than the node's, and what is needed later is needed now.
    fn lets_go(&self, chunk: u64, compared: &mut Compared) -> Result<(), Broken> {
        let Some(last) = self.chunks.get(&chunk) else { return Ok(()) };
        compared.payloads += 1;
        match ask(&self.executor, EventsQuery::Held { below: Op::new(last + 1), after: None }) {
            EventsView::Held { held, .. } if held.is_empty() => Ok(()),
            view => {
                let what =
                    format!("chunk {chunk}, which ends with op {last}, is let go, and is needed: {view:?}");
                Err(Broken::new("PayloadKept", what))
            }
        }
    }
}

fn ask(executor: &Executor<Builtin>, question: EventsQuery) -> EventsView {
    let ctx = &mut QueryContext { op: executor.applied() };
    match Builtin.query(executor.state(), BuiltinQuery::Events(question), ctx) {
        BuiltinView::Events(view) => view,
        BuiltinView::Balance(_)
        | BuiltinView::Value(_)
        | BuiltinView::Letter(_)
        | BuiltinView::Topics(_)
        | BuiltinView::WrongKind => EventsView::Unknown,
    }
}

/// Between two audits, entries.
const AUDITED_EACH: u32 = 16;
/// A read is held against one of so many last states.
const STATES_KEPT: usize = 32;
