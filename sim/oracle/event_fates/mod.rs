//! Checks the life cycle of events (invariants 56-58, 62-67, 69 and 70).
//!
//! Every accepted event is in exactly one state, and only the party that owns the event may change
//! that state. No event becomes ready early or twice, and none disappears silently.
//!
//! The oracle re-executes the committed log of each partition and builds a reference model from the
//! commands and their results. It then compares the states that the application reports with that
//! model.

mod arrivals;
mod attempts;
mod broken;
mod claims;
mod consumers;
mod crowding;
mod fate;
mod fences;
mod job_state;
mod jobs;
mod kept;
mod logs;
pub(crate) mod mixes;
mod model;
mod objects;
mod pauses;
mod plans;
mod ready_order;
mod reports;
mod sources;
mod steps;
#[cfg(test)]
mod tests;
mod times;
mod token_bases;
mod topic;

use std::collections::VecDeque;

use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{DiskOp, FileId};
use chronon_core::kernel::{
    Batch, ChrApplication, Command, Executor, Outcome, QueryContext, Schema, commands,
};
use chronon_core::node::Answer;
use chronon_core::types::{
    ClientId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, NoMarks, Op, RequestNumber, Timestamp,
};
use chronon_db::builtin::{Builtin, BuiltinError, BuiltinQuery, BuiltinState};
use chronon_db::events::{
    ALARMS_MAX, EventName, Events, EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsState,
    EventsView, KeptFrom, LogId, LogRead, StablePage,
};
use chronon_db::model::{Feature, PartitionName};

use super::{Counts, Kind, Observed, Oracle, Violation};
use crate::oracle::decode::archive;
use crate::oracle::decode::events::{JobFields, is_about_logs, limits_revision, optional_field_sizes};
use crate::oracle::summary;
use crate::oracle::time_step::StepBack;
use crate::record::tally::Tally;
use crate::time::WorldTime;
use crate::workload::variant_name;
use broken::Broken;
pub use fate::EventFate;
use job_state::States;
use logs::Logged;
use model::Model;
use steps::{Step, Steps};
use token_bases::Catalogs;

/// Oracle that checks the life cycle of events against a reference model.
#[derive(Clone, Default)]
pub struct EventFates {
    groups: SortedMap<GroupId, Ledger>,
    catalogs: Catalogs,
    /// Pending queries.
    asked: SortedMap<u64, BuiltinQuery>,
    compared: Compared,
}

/// Number of checks made for each invariant.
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
    pub late_acks_accepted: u64,
    pub late_acks_refused: u64,
    pub settings: u64,
    pub refusals: u64,
    pub leases: u64,
    pub backoffs: u64,
    pub retention: u64,
    pub credits_used: u64,
    pub turns: u64,
    pub polls: u64,
    pub limits: u64,
    pub flows: u64,
    pub priorities: u64,
    pub timeouts: u64,
    pub singletons: u64,
    pub notices: u64,
    pub outcomes: u64,
    pub snapshots: u64,
    pub freezes: u64,
    fates: SortedMap<EventFate, u64>,
}

impl Compared {
    /// Returns the invariants about jobs, each with the number of its checks.
    pub(crate) fn of_jobs(&self) -> [(&'static str, u64); 7] {
        [
            ("GroupLimitsHold", self.limits),
            ("FlowsTakeTurns", self.flows),
            ("PriorityHolds", self.priorities),
            ("JobTimeoutHolds", self.timeouts),
            ("SingletonHolds", self.singletons),
            ("NoticeQueued", self.notices),
            ("OutcomeKept", self.outcomes),
        ]
    }

    fn fate(&mut self, fate: EventFate) {
        *self.fates.entry(fate).or_default() += 1;
    }
}

/// The re-executed state and the reference model of one partition.
#[derive(Clone)]
struct Ledger {
    executor: Executor<Builtin>,
    /// The header of the last entry that it has executed.
    head: EntryHeader,
    model: Model,
    steps: Steps,
    objects: objects::Objects,
    /// The schema of the last activation in the log.
    schema: Schema,
    /// The latest states, each with its op.
    states: VecDeque<(Op, EventsState)>,
    /// The outcomes of each request, with their ops. A request can have several: a retry after its
    /// session was evicted is rejected or registers the client again, and the client may still
    /// receive the first reply later.
    outcomes: SortedMap<(ClientId, RequestNumber), Vec<(Op, Outcome)>>,
    /// The last op of each archive chunk.
    chunks: SortedMap<u64, u64>,
    rests: u32,
}

impl EventFates {
    fn share_token_bases(&mut self) {
        for ledger in self.groups.values_mut() {
            ledger.model.rewinds.token_bases = self.catalogs.token_bases.clone();
        }
    }
}

impl Oracle for EventFates {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, .. } => {
                let of_events = groups.iter().filter(|init| init.kind == "events");
                for init in of_events {
                    self.groups.entry(init.group).or_insert_with(|| Ledger::new(init));
                }
                self.catalogs.follow(groups);
                self.share_token_bases();
            }
            Observed::Applied { group, entry } => {
                if self.catalogs.apply(*group, entry) {
                    self.share_token_bases();
                }
                let Some(ledger) = self.groups.get_mut(group) else { return };
                let judged = ledger.apply(entry, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.violation().of(*group)));
                for rewind in std::mem::take(&mut ledger.model.new_rewinds) {
                    for ledger in self.groups.values_mut() {
                        ledger.model.rewinds.ops.insert(rewind.clone());
                    }
                }
            }
            Observed::Return { group, command, answer: Answer::Committed { op, outcome }, .. } => {
                let Some(ledger) = self.groups.get(group) else { return };
                if let Some(executed) = ledger.outcomes.get(&(command.client, command.number)) {
                    self.compared.as_of += 1;
                    if !executed.iter().any(|(at, what)| (at, what) == (op, outcome)) {
                        let logged =
                            |(at, what): &(Op, Outcome)| format!("{} at op {at}", summary::outcome(what));
                        let executed = executed.iter().map(logged).collect::<Vec<_>>().join(" or ");
                        let outcome = summary::outcome(outcome);
                        let what = format!(
                            "expected the reply to a command to match its outcome in the log ({executed}), but the client received \
                             {outcome} at op {op}"
                        );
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
                    let question = match question.events_query() {
                        Some(query) => variant_name(&query),
                        None => variant_name(&question),
                    };
                    let what = format!(
                        "expected the {question} query to return the state as of op {op}, but its result \
                         differs from that state"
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
                    // `ArchiveAgree` reports chunks that do not decode.
                    ends.or_insert_with(|| archive::last_op(data.as_slice()).unwrap_or_default());
                }
            }
            Observed::DiskSubmitted {
                node,
                op: DiskOp::Allocate { file: FileId::Archive { group, number }, bytes: 0, .. },
            } => {
                let Some(ledger) = self.groups.get(group) else { return };
                let judged = ledger.check_chunk_unreferenced(*number, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.violation().at(*node).of(*group)));
            }
            Observed::End => {
                for (group, ledger) in &mut self.groups {
                    ledger.model.healed();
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
            "LateAckHolds",
            "RetentionHolds",
            "CreditUsed",
            "RetriesTakeTurns",
            "SettingsHold",
            "GroupLimitsHold",
            "FlowsTakeTurns",
            "PriorityHolds",
            "JobTimeoutHolds",
            "SingletonHolds",
            "NoticeQueued",
            "OutcomeKept",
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
        counts.add("LateAckHolds", compared.late_acks_accepted + compared.late_acks_refused);
        counts.add("RetentionHolds", compared.retention);
        counts.add("CreditUsed", compared.credits_used);
        counts.add("RetriesTakeTurns", compared.turns);
        counts.add("SettingsHold", compared.settings);
        compared.of_jobs().into_iter().for_each(|(invariant, count)| counts.add(invariant, count));
        counts.add("RefusalJustified", compared.refusals);
        counts.add("LeaseHolds", compared.leases);
        counts.add("BackoffHolds", compared.backoffs);
        counts.add("QueryTimely", compared.polls);
        counts.add("ReadAsOf", compared.as_of);
    }

    fn tally(&self, tally: &mut Tally) {
        for (fate, count) in &self.compared.fates {
            tally.fate(fate.word(), *count);
        }
        let Compared { late_acks_accepted, late_acks_refused, .. } = self.compared;
        let late = [("late_ack_accepted", late_acks_accepted), ("late_ack_refused", late_acks_refused)];
        for (word, count) in late.into_iter().filter(|(_, count)| *count > 0) {
            tally.fate(word, count);
        }
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

/// Returns the application's answer or error, or `None` if the command has not reached the application.
fn result_of(outcome: &Outcome) -> Result<Option<Result<EventsAnswer, EventsError>>, Broken> {
    match outcome {
        Outcome::Done(answer) => {
            let what =
                |error| format!("expected a valid reply to a command, but it does not decode: {error}");
            let answer = EventsAnswer::from_body(answer.as_slice());
            Ok(Some(Ok(answer.map_err(|error| Broken::new("FateIsTrue", what(error)))?)))
        }
        Outcome::Refused(why) if let Ok(BuiltinError::Events(why)) = codec::decode(why.as_slice()) => {
            Ok(Some(Err(why)))
        }
        _ => Ok(None),
    }
}

impl Ledger {
    fn new(init: &GroupInit) -> Self {
        let executor = Executor::new(Builtin, init.clone());
        let (model, steps, states, outcomes, chunks) = Default::default();
        Self {
            executor,
            head: init.genesis(),
            model,
            steps,
            objects: objects::Objects::default(),
            schema: Schema::FIRST,
            states,
            outcomes,
            chunks,
            rests: 0,
        }
    }

    fn apply(&mut self, entry: &Entry, compared: &mut Compared) -> Result<(), Broken> {
        if entry.op() != self.executor.applied().next() {
            // An earlier entry was lost on every node, so later ones cannot be interpreted.
            return Ok(());
        }
        let now = entry.header().timestamp();
        let kind = entry.header().kind();
        let step_back = StepBack::between(self.head.timestamp().as_nanos(), now.as_nanos());
        if let Some(step) = step_back {
            self.audit(compared)?;
            self.model.step_back(step);
            self.steps.step_back(step);
        }
        let payload = (kind == EntryKind::Commands).then(|| entry.payload());
        let sent: Vec<Command> =
            payload.into_iter().flat_map(|payload| commands(payload).map_while(Result::ok)).collect();
        let decoded: Vec<_> =
            sent.iter().map(|command| EventsCommand::decode(command.body.as_slice()).ok()).collect();
        let has_ids = decoded.iter().flatten().any(has_record_with_id);
        let executor_before = has_ids.then(|| self.executor.clone());
        let head_before = std::mem::replace(&mut self.head, *entry.header());
        let mut executed = Vec::new();
        if self.executor.apply(entry, &mut executed, &mut NoMarks).is_err() {
            return Ok(());
        }
        self.model.entry(entry.op(), now, fires_timers(entry), compared);
        if let BuiltinState::Events(after) = self.executor.state() {
            let before = self.states.back().map(|(_, state)| state.clone()).unwrap_or_default();
            self.model.show(States { before, after: after.clone() });
        }
        if kind == EntryKind::Activation {
            let asked = codec::decode(entry.payload()).expect("the executor has decoded the activation");
            // Two activations may be prepared side by side, and a schema never falls.
            self.schema = self.schema.max(asked);
            self.model.counts_from_end = self.schema.has(Feature::SafeDefaults);
        }
        for (index, ((request, command), done)) in (0..).zip(sent.iter().zip(decoded).zip(executed)) {
            let known = self.outcomes.entry((done.client, done.number)).or_default();
            // A retry gets the outcome of the first execution, in this entry or an earlier one.
            if known.iter().any(|(op, _)| *op == done.op) {
                continue;
            }
            known.push((done.op, done.outcome.clone()));
            let result = result_of(&done.outcome)?;
            let Some(mut command) = command else { continue };
            if let EventsCommand::History(command) = command {
                self.objects.follow(command, result == Some(Ok(EventsAnswer::History(true))));
                continue;
            }
            let Some(result) = result else { continue };
            let body = request.body.as_slice();
            let field_sizes = &optional_field_sizes(body);
            self.model.fields = JobFields::of(body);
            if is_about_logs(&command) {
                let holder_after = &|batch: usize, name: &EventName| {
                    let before = (executor_before.as_ref()?, &head_before);
                    holder_after(before, entry, &sent[..=index as usize], batch, name)
                };
                let logged = Logged { index, command: &command, field_sizes, result: &result, holder_after };
                self.steps.record(self.model.log_command(&logged, compared)?, field_sizes);
                continue;
            }
            self.model.apply_longest_wait(&mut command, &result);
            let said = (command, result);
            // The models do not follow the revision that a restore requires, so they cannot judge its refusal.
            if said.1.is_ok() || !limits_revision(body) {
                self.steps.command(said.clone(), field_sizes);
            }
            self.model.command(index, said, compared)?;
        }
        if let BuiltinState::Events(state) = self.executor.state() {
            self.states.push_back((entry.op(), state.clone()));
            if self.states.len() > STATES_KEPT {
                self.states.pop_front();
            }
            self.model.check_endings(state, compared)?;
        }
        if step_back.is_some() {
            return self.audit(compared);
        }
        self.check_wakeup(entry, now, compared)?;
        self.model.note_new_ready(compared)?;
        self.check_step(entry, compared)?;
        self.rests += 1;
        if self.rests.is_multiple_of(AUDITED_EACH) { self.audit(compared) } else { Ok(()) }
    }

    /// Checks the change that the last executed entry made.
    fn check_step(&mut self, entry: &Entry, compared: &mut Compared) -> Result<(), Broken> {
        let mut states = self.states.iter().rev().map(|(_, state)| state);
        let Some(after) = states.next() else { return Ok(()) };
        let before = states.next().unwrap_or(after);
        let op = entry.op();
        let now = entry.header().timestamp();

        let step = Step {
            op,
            now: now.as_nanos(),
            schema: self.schema,
            wakes: fires_timers(entry),
            is_timer_due: Events.next_wakeup(after).is_some_and(|at| at <= now),
            wakes_at_once: Events.next_wakeup(after) == Some(now.next()),
            ask_before: &|question| logs::ask_with_uncommitted(before, &question),
            ask: &|question| logs::ask_with_uncommitted(after, &question),
            is_ready: &|question| after.is_query_ready(&question),
            log_start: &|log| read_log(after, log, 0).start,
            topics: &self.model.topics,
        };
        self.steps.entry(&step, compared)?;
        self.steps.ids().for_each(|(topic, ids)| self.model.counted_ids(topic, ids));
        Ok(())
    }

    /// Checks that the state asks the log to keep every payload that its listings refer to. Only that of a retained
    /// event may be in object storage instead.
    fn check_references(&self, compared: &mut Compared) -> Result<(), Broken> {
        let oldest = Builtin.oldest_referenced_op(self.executor.state());
        if let Some(staged) = self.model.logs.oldest_staged()
            && oldest.is_none_or(|oldest| oldest > staged)
        {
            let what = format!(
                "expected the log to be needed from op {staged}, which holds a staged event, but the state needs it from {oldest:?}"
            );
            return Err(Broken::new("PayloadKept", what));
        }
        for topic in self.model.topics() {
            let topic = || topic.clone();
            let questions = [
                EventsQuery::Kept { topic: topic(), group: String::new(), from: KeptFrom::Seq(0) },
                EventsQuery::Scheduled { topic: topic(), after: None },
                EventsQuery::Recurring { topic: topic() },
            ];
            let first = questions.into_iter().filter_map(|question| match ask(&self.executor, question) {
                EventsView::Kept { rows, .. } => {
                    rows.iter().map(|row| row.stored.op).filter(|op| !self.objects.hold(*op)).min()
                }
                EventsView::Scheduled(rows) => rows.iter().map(|row| row.stored.op).min(),
                EventsView::Recurring(rows) => rows.iter().map(|row| row.made.op).min(),
                _ => None,
            });
            let Some(first) = first.min() else { continue };
            compared.payloads += 1;
            if oldest.is_none_or(|oldest| oldest > first) {
                let what = format!(
                    "expected the log to be needed from op {first}, which holds a payload of topic {}, but the state needs it from {oldest:?}",
                    topic()
                );
                return Err(Broken::new("PayloadKept", what));
            }
        }
        Ok(())
    }

    /// Checks that a wake-up entry fires every due timer, unless it reaches the limit per entry.
    fn check_wakeup(&mut self, entry: &Entry, now: Timestamp, compared: &mut Compared) -> Result<(), Broken> {
        if !fires_timers(entry) {
            return Ok(());
        }
        compared.bounded += 1;
        let next = Builtin.next_wakeup(self.executor.state());
        let left = next.filter(|at| *at <= now && *at > Timestamp::default());
        self.model.woken(left);
        let reached = |topic: &PartitionName| match ask(
            &self.executor,
            EventsQuery::Partition { topic: topic.clone() },
        ) {
            EventsView::Partition(partition) => partition.next_seq,
            _ => 0,
        };
        self.model.fire(|topic| if left.is_some() { reached(topic) } else { u64::MAX });
        let Some(at) = left else { return Ok(()) };
        let became_ready = self.ready_by_the_last_entry();
        if became_ready >= u64::from(ALARMS_MAX) / 2 {
            return Ok(());
        }
        let what = format!(
            "expected the timer wake-up at op {} (time {now}) to fire the timer due at {at}, but it \
             stopped below its batch limit, after making {became_ready} events ready",
            entry.op()
        );
        Err(Broken::new("FireBounded", what))
    }

    /// Counts the events that the last executed entry made ready.
    fn ready_by_the_last_entry(&self) -> u64 {
        let ready = |(_, state): &(Op, EventsState)| {
            let of_topic =
                |topic: &PartitionName| match state.view(&EventsQuery::Partition { topic: topic.clone() }) {
                    EventsView::Partition(partition) => partition.next_seq,
                    _ => 0,
                };
            self.model.topics().map(of_topic).sum::<u64>()
        };
        let mut last = self.states.iter().rev().map(ready);
        let after = last.next().unwrap_or_default();
        let before = last.next().unwrap_or_default();
        after.saturating_sub(before)
    }

    fn audit(&mut self, compared: &mut Compared) -> Result<(), Broken> {
        self.check_references(compared)?;
        let executor = &self.executor;
        self.model.audit(|question| ask(executor, question), compared)?;
        let BuiltinState::Events(state) = executor.state() else { return Ok(()) };
        let read = |log| read_log(state, log, u32::MAX);
        self.model.audit_logs(|question| ask(executor, question), read, compared)?;
        logs::audit_listings(&self.model.topics, state)?;
        logs::audit_times(&self.model.topics, state)?;
        fences::audit(&self.model.topics, state, compared)?;
        self.model.audit_results(state, compared)?;
        self.model.audit_fates(|question| state.view(question), compared)
    }

    /// Checks that no event needs a chunk that a node deletes. The oracle's state is at least as
    /// new as the node's, and a chunk that is needed later is also needed earlier.
    fn check_chunk_unreferenced(&self, chunk: u64, compared: &mut Compared) -> Result<(), Broken> {
        let Some(last) = self.chunks.get(&chunk) else { return Ok(()) };
        compared.payloads += 1;
        let has_staged = self.model.logs.oldest_staged().is_some_and(|op| op.get() <= *last);
        match ask(&self.executor, EventsQuery::Held { below: Op::new(last + 1), after: None }) {
            EventsView::Held { held, .. } if held.is_empty() && !has_staged => Ok(()),
            _ => {
                let what = format!(
                    "expected archive chunk {chunk}, which ends at op {last}, to be retained while \
                     events refer to it, but the node deleted it"
                );
                Err(Broken::new("PayloadKept", what))
            }
        }
    }
}

fn fires_timers(entry: &Entry) -> bool {
    entry.header().kind() == EntryKind::Wakeup && !entry.header().changes_run()
}

fn has_record_with_id(command: &EventsCommand) -> bool {
    let EventsCommand::Append { batches, .. } = command else { return false };
    batches.iter().flat_map(|batch| &batch.marked).any(|mark| mark.message_id.is_some())
}

/// Executes the first commands of an entry again, the last one only up to the batch with this index.
/// Returns the offset of the event that then holds a message id.
fn holder_after(
    (executor, head): (&Executor<Builtin>, &EntryHeader),
    entry: &Entry,
    sent: &[Command],
    batch: usize,
    name: &EventName,
) -> Option<u64> {
    let (last, earlier) = sent.split_last()?;
    let Ok(EventsCommand::Append { log, transaction, mut batches, .. }) =
        EventsCommand::decode(last.body.as_slice())
    else {
        return None;
    };
    batches.truncate(batch + 1);
    let question = EventsQuery::Event { topic: log.topic.clone(), event: name.clone() };
    let body = EventsCommand::Append { log, transaction, batches, changes: Vec::new() }.body();
    let mut payload = Batch::default();
    earlier.iter().for_each(|command| payload.push(command));
    payload.push(&Command { body, ..last.clone() });
    let header = entry.header();
    let shortened = Entry::next(head, header.kind(), header.view(), header.timestamp(), payload.finish());
    let mut executor = executor.clone();
    executor.apply(&shortened, &mut Vec::new(), &mut NoMarks).expect("the whole entry was executed");
    let EventsView::Event(view) = ask(&executor, question) else { return None };
    view.map(|view| view.offset)
}

/// Reads a log from its start.
fn read_log(state: &EventsState, log: LogId, bytes_max: u32) -> StablePage {
    let reads = vec![LogRead { log, from: 0, since_ms: None, bytes_max }];
    match state.view(&EventsQuery::Logs { reads, bytes_max }) {
        EventsView::Logs(mut pages) => pages.pop().unwrap_or_default(),
        _ => StablePage::default(),
    }
}

fn ask(executor: &Executor<Builtin>, question: EventsQuery) -> EventsView {
    match executor.state() {
        BuiltinState::Events(state) => logs::ask_with_uncommitted(state, &question),
        _ => EventsView::Unknown,
    }
}

/// Number of entries between two audits.
const AUDITED_EACH: u32 = 16;
/// Number of recent states retained for checking queries.
const STATES_KEPT: usize = 32;
