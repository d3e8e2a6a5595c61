//! A reference execution of each group's committed log, which checks the application's contract.
//!
//! It checks `ApplyPure` (invariant 61), `ErrorKeepsState`, `RestoreKeepsState`, `WakeupMovesOn`
//! and `PanicHalts`, and `ReplyOnlyCommitted` for replies to admin requests. The first replica to
//! apply an op supplies the entry. Then:
//!
//! * Each event is applied to two equal states. The replies, side effects and new states must be
//!   equal. One application instance applies both, so any data that it hides outside the state
//!   shows up as a difference.
//! * If the event is rejected, the first state must equal the second, which has not seen the event
//!   yet.
//! * Now and then a third state is restored from a snapshot of the first. It applies the same
//!   events until the next restore and must give the same replies, side effects and wake-ups. A
//!   field missing from a snapshot may matter only later, when a timer fires or a side effect ends.
//! * The workload's invariant must hold after each event.
//! * Every replica must report the same digest as the reference execution at the same op.
//!
//! The reference keeps all rows in memory, so the digests also show that moving rows to disk changes no reply.
//!
//! States are compared by their snapshots. Large states are compared less often, to bound the cost
//! per event.

use bytes::Bytes;
use chronon_core::codec::{self, wire};
use chronon_core::collections::sorted::SortedSet;
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, EventPlace, Executor, Halt, QueryContext, Schema,
    SideEffect,
};
use chronon_core::node::GroupStatus;
use chronon_core::types::{
    Entry, EntryKind, GroupId, GroupInit, Hash, Membership, NoMarks, NodeId, Op, TimeReset, Timestamp,
};

use crate::config::Setup;
use crate::oracle::slices::saved;
use crate::oracle::with_runs::WithRuns;
use crate::oracle::{Counts, Violation};
use crate::panics::GUARD;
use crate::words::{Body, Words};
use crate::workload::StateCheck;

/// The reference execution of one group.
#[derive(Clone)]
pub(super) struct Execution<A: ChrApplication> {
    executor: Executor<DoubleApply<A>>,
    /// Only if the nodes have little memory.
    with_runs: Option<WithRuns<A>>,
    /// Indexed by op, starting at the genesis.
    digests: Vec<Hash>,
    /// The last op that was scanned for skip entries.
    looked_to: Op,
    /// The ops of entries that admin requests created.
    ordered: SortedSet<Op>,
    /// The memberships that the log creates.
    memberships: Vec<Membership>,
    /// Number of admin replies checked.
    told: u64,
    /// The events at which a replica halted and the reference execution halts too.
    halts: SortedSet<EventPlace>,
    /// Number of halted replica statuses checked.
    halted: u64,
    /// Number of replica digests checked.
    shown: u64,
    /// The number of wake-up entries in the log, and the op of the last.
    wakeups: Option<(u64, Op)>,
}

/// A wrapper that applies each event to two states, and to a third that was restored from a
/// snapshot.
#[derive(Clone)]
struct DoubleApply<A: ChrApplication> {
    application: A,
    invariant: Option<StateCheck<A::State>>,
    words: Words,
    /// True to apply each event only once.
    is_trusted: bool,
}

#[derive(Clone)]
struct Both<S> {
    one: S,
    other: S,
    restored: Option<Restored<S>>,
    found: Found,
}

/// A state restored from a snapshot of the first state at op `at`, with all later events applied.
#[derive(Clone)]
struct Restored<S> {
    state: S,
    at: Op,
}

/// The results of the comparisons.
#[derive(Clone, Default)]
struct Found {
    /// The first violated invariant and its message.
    broken: Option<(&'static str, String)>,
    pure: u64,
    kept: u64,
    woken: u64,
    restored: u64,
    /// Number of events until the states are compared again.
    rests: usize,
    /// Number of events until the next restore.
    restores_in: usize,
    /// The op of the restored state while the application runs on it. Stays set after a panic.
    tries_restored: Option<Op>,
}

/// States smaller than this many bytes are compared after every event. A state `n` times this size
/// is compared about every `n` events.
const COMPARED_ALWAYS: usize = 2048;
/// The minimum number of events between two restores. Each `BYTES_AN_EVENT` bytes of state add one,
/// so that restoring costs about as much as comparing.
pub(crate) const RESTORED_EVERY: usize = 16;
const BYTES_AN_EVENT: usize = 64;

impl<A: ChrApplication> Execution<A> {
    pub(super) fn new(
        application: A,
        invariant: Option<StateCheck<A::State>>,
        words: Words,
        init: &GroupInit,
        setup: &Setup,
    ) -> Self {
        let has_runs = setup.hot_rows.is_some() && init.archive.is_some();
        let with_runs = has_runs.then(|| WithRuns::new(application.clone(), init));
        let application = DoubleApply { application, invariant, words, is_trusted: setup.has_ideal_log() };
        let executor = Executor::new(application, init.clone()).guarded(GUARD);
        let digests = vec![executor.digest()];
        let ordered = SortedSet::new();
        let halts = SortedSet::new();
        let looked_to = Op::GENESIS;
        let memberships = Vec::new();
        Self {
            executor,
            with_runs,
            digests,
            looked_to,
            ordered,
            memberships,
            told: 0,
            halts,
            halted: 0,
            shown: 0,
            wakeups: None,
        }
    }

    /// Advances the reference execution to a replica's applied op and checks the replica's status.
    /// `entry` returns the committed entries that the replica still holds. Appends newly executed
    /// entries to `applied`.
    pub(super) fn show(
        &mut self,
        node: NodeId,
        status: &GroupStatus,
        entry: impl Fn(Op) -> Option<Entry>,
        applied: &mut Vec<Entry>,
    ) -> Option<Violation> {
        self.look_ahead(status.commit.op_or_genesis(), &entry);
        while self.executor.applied() < status.applied
            && let Some(entry) = entry(self.executor.applied().next())
        {
            if let Err(halt) = self.executor.apply(&entry, &mut Vec::new(), &mut NoMarks) {
                let Halt { place, what, .. } = &halt;
                let applied = format!(
                    "expected the replica to halt at event {} of op {}, but it applied that event, \
                     which fails in the reference execution (the simulator's own replay of the log): \
                     {what}",
                    place.index, place.op
                );
                let broken = self.executor.state().found.panic_of_restored(&halt);
                let (invariant, what) = broken.unwrap_or(("PanicHalts", applied));
                return Some(Violation::new(invariant, what).at(node).of(status.group));
            }
            self.digests.push(self.executor.digest());
            applied.push(entry.clone());
            if let Some(with_runs) = &mut self.with_runs
                && let Err(what) =
                    with_runs.follow(&entry, &self.executor.state().one, self.executor.digest())
            {
                return Some(Violation::new("ApplyPure", what).of(status.group));
            }
            match entry.header().kind() {
                EntryKind::Skip | EntryKind::Activation | EntryKind::Redrive | EntryKind::Discard => {
                    self.ordered.insert(entry.op());
                }
                EntryKind::Membership => {
                    self.ordered.insert(entry.op());
                    self.memberships.push(self.executor.membership().clone());
                }
                EntryKind::Wakeup if entry.header().changes_run() => {}
                EntryKind::Wakeup => {
                    let before = self.wakeups.map_or(0, |(count, _)| count);
                    self.wakeups = Some((before + 1, entry.op()));
                }
                EntryKind::Genesis | EntryKind::Commands | EntryKind::SideEffects => {}
            }
            if let Some((invariant, what)) = &self.executor.state().found.broken {
                let what = format!("op {}, {what}", entry.op());
                return Some(Violation::new(invariant, what).of(status.group));
            }
        }
        if let Some(place) = status.halted
            && let Err((invariant, what)) = self.check_halt(place, status.applied, &entry)
        {
            return Some(Violation::new(invariant, what).at(node).of(status.group));
        }
        let place = usize::try_from(status.applied.get()).ok()?;
        let executed = self.digests.get(place)?;
        self.shown += 1;
        (*executed != status.applied_digest).then(|| {
            let what = format!(
                "expected state digest {executed:?} at op {}, as in the simulator's own replay of the \
                 log, but the replica has {:?}",
                status.applied, status.applied_digest
            );
            Violation::new("ApplyPure", what).at(node).of(status.group)
        })
    }

    /// Registers the committed skip entries before the events that they skip are executed.
    fn look_ahead(&mut self, commit: Op, entry: &impl Fn(Op) -> Option<Entry>) {
        while self.looked_to < commit
            && let Some(entry) = entry(self.looked_to.next())
        {
            self.looked_to = entry.op();
            if entry.header().kind() == EntryKind::Skip
                && let Ok(place) = codec::decode::<EventPlace>(entry.payload())
            {
                self.executor.expect_skip(place);
                self.with_runs.iter_mut().for_each(|with_runs| with_runs.executor.expect_skip(place));
            }
        }
    }

    /// Checks that the reference execution also halts at the event where a replica halted.
    fn check_halt(
        &mut self,
        place: EventPlace,
        applied: Op,
        entry: &impl Fn(Op) -> Option<Entry>,
    ) -> Result<(), (&'static str, String)> {
        self.halted += 1;
        if self.halts.contains(&place) {
            return Ok(());
        }
        if place.op != applied.next() {
            let what = format!(
                "expected the replica to halt at the op after its last applied op, {applied}, but it \
                 halted at op {}",
                place.op
            );
            return Err(("PanicHalts", what));
        }
        let Some(entry) = entry(place.op).filter(|_| self.executor.applied() == applied) else {
            return Ok(());
        };
        let mut executor = self.executor.clone();
        let halt = executor.apply(&entry, &mut Vec::new(), &mut NoMarks).err();
        if let Some(broken) = halt.as_ref().and_then(|halt| executor.state().found.panic_of_restored(halt)) {
            return Err(broken);
        }
        if halt.as_ref().is_some_and(|halt| halt.place == place) {
            self.halts.insert(place);
            return Ok(());
        }
        let EventPlace { op, index } = place;
        let elsewhere = |halt: Halt| format!("halts at event {} of op {}", halt.place.index, halt.place.op);
        let reference = halt.map_or_else(|| "does not halt".to_owned(), elsewhere);
        let what = format!(
            "expected the replica to halt only where the application panics, but it halted at event \
             {index} of op {op} and the reference execution {reference}"
        );
        Err(("PanicHalts", what))
    }

    /// Returns the last executed op and the first op that the state still needs. Returns `None` if
    /// the application keeps its history.
    pub(super) fn needs(&self) -> Option<(Op, Op)> {
        let DoubleApply { application, .. } = self.executor.application();
        let state = &self.executor.state().one;
        let applied = self.executor.applied();
        let oldest_piece = || self.with_runs.as_ref()?.executor.oldest_piece();
        let oldest = || application.oldest_referenced_op(state).into_iter().chain(oldest_piece()).min();
        let needed = || oldest().unwrap_or(applied.next());
        (!application.keeps_history(state)).then(|| (applied, needed()))
    }

    pub(super) fn has_had_runs(&self) -> bool {
        self.with_runs.as_ref().is_some_and(WithRuns::has_had_runs)
    }

    pub(super) fn group(&self) -> GroupId {
        self.executor.init().group
    }

    /// Returns the number of wake-up entries in the log, and the op of the last.
    pub(super) fn wakeups(&self) -> Option<(u64, Op)> {
        self.wakeups
    }

    /// Returns the memberships that the log creates, in order.
    pub(super) fn memberships(&self) -> &[Membership] {
        &self.memberships
    }

    /// Checks that the op in the reply to an admin request holds an admin entry.
    pub(super) fn told(&mut self, node: NodeId, op: Op) -> Option<Violation> {
        if op > self.executor.applied() {
            return None;
        }
        self.told += 1;
        (!self.ordered.contains(&op)).then(|| {
            let what = format!(
                "expected the reply to an admin request to name an admin entry, but op {op} is not one"
            );
            Violation::new("ReplyOnlyCommitted", what).at(node).of(self.executor.init().group)
        })
    }

    /// Checks at the end of the run that a replica at the same op has the same state as the
    /// reference execution.
    pub(super) fn end(&self, node: NodeId, applied: Op, state: &A::State) -> Option<Violation> {
        if applied != self.executor.applied() {
            return None;
        }
        let DoubleApply { application, .. } = self.executor.application();
        let expected = self
            .with_runs
            .as_ref()
            .map_or(&self.executor.state().one, |with_runs| with_runs.executor.state());
        let is_same = saved(application, state) == saved(application, expected);
        (!is_same).then(|| {
            let what = format!(
                "expected the replica's state at op {applied} to equal that of the simulator's own \
                 replay of the log, but it differs"
            );
            Violation::new("ApplyPure", what).at(node).of(self.executor.init().group)
        })
    }

    pub(super) fn count(&self, counts: &mut Counts) {
        let found = &self.executor.state().found;
        counts.add("ApplyPure", self.shown + found.pure);
        counts.add("ErrorKeepsState", found.kept);
        counts.add("NeverPanics", found.pure);
        counts.add("RestoreKeepsState", found.restored);
        counts.add("WakeupMovesOn", found.woken);
        counts.add("PanicHalts", self.halted);
        counts.add("ReplyOnlyCommitted", self.told);
    }
}

impl Found {
    fn note(&mut self, invariant: &'static str, index: u32, what: impl FnOnce() -> String) {
        self.broken.get_or_insert_with(|| (invariant, format!("event {index}: {}", what())));
    }

    /// Returns the violation to report if the panic happened only in the restored state.
    fn panic_of_restored(&self, Halt { place, what, .. }: &Halt) -> Option<(&'static str, String)> {
        let at = self.tries_restored?;
        let EventPlace { op, index } = place;
        let what = format!(
            "op {op}, event {index}: expected a state restored from its snapshot at op {at} to behave \
             like the original, but only the restored state failed: {what}"
        );
        Some(("RestoreKeepsState", what))
    }
}

impl<A: ChrApplication> DoubleApply<A> {
    /// Describes an event for a violation message.
    fn short(&self, event: Event<'_>, ctx: &ApplyContext<'_>) -> String {
        match event {
            Event::Command(body) => match self.words.body(ctx.group().group, Body::Command(body)) {
                Some(words) => format!("`{words}`"),
                None => format!("a {}-byte command", body.len()),
            },
            Event::Wakeup => "a wake-up".to_owned(),
            Event::SideEffect { id, .. } => format!("the result of side effect {id}"),
        }
    }

    /// Checks for a wake-up that changes nothing while its timer stays due, which would repeat
    /// forever. `before` is the state without the wake-up.
    fn check_wakeup(&self, before: &A::State, after: &A::State, ctx: &ApplyContext<'_>, found: &mut Found) {
        let Self { application, .. } = self;
        found.woken += 1;
        if let Some(next) = application.next_wakeup(after)
            && next <= ctx.timestamp()
            && application.next_wakeup(before) == Some(next)
            && saved(application, before) == saved(application, after)
        {
            found.note("WakeupMovesOn", ctx.index(), || {
                let now = ctx.timestamp();
                format!(
                    "expected the timer wake-up at {now} to change the state or its timer, but nothing \
                     changed and the next one is due at {next}, so it repeats forever"
                )
            });
        }
    }

    /// Applies an event to the restored state and compares the results with those of the original:
    /// `answer`, `state`, and that state's snapshot if a comparison is due.
    fn follow(
        &self,
        restored: &mut Restored<A::State>,
        (event, answer): (Event<'_>, &(bool, Bytes)),
        (state, slices): (&A::State, Option<Vec<Chunk>>),
        ctx: &ApplyContext<'_>,
        found: &mut Found,
    ) {
        let Self { application, .. } = self;
        let at = restored.at;
        let mut again = ctx.afresh();
        found.tries_restored = Some(at);
        let told = told(&application.apply(&mut restored.state, event, &mut again));
        let wakeups = [state, &restored.state].map(|state| application.next_wakeup(state));
        let slices = slices.map(|slices| (slices, saved(application, &restored.state)));
        found.tries_restored = None;
        let differs = if told != *answer {
            format!("gets a different reply: {}", reply_difference(answer, &told))
        } else if answer.0 && ctx.emitted() != again.emitted() {
            format!("emits different side effects: {}", emitted_difference(ctx.emitted(), again.emitted()))
        } else if wakeups[0] != wakeups[1] {
            format!("sets the next timer wake-up to {:?} instead of {:?}", wakeups[1], wakeups[0])
        } else if let Some((slices, restored)) = slices.filter(|(slices, restored)| slices != restored) {
            format!("leads to another state, whose snapshot has {}", difference(&slices, &restored))
        } else {
            return;
        };
        found.note("RestoreKeepsState", ctx.index(), || {
            format!(
                "expected a state restored from its snapshot at op {at} to behave like the original, but \
                 there {} {differs}",
                self.short(event, ctx)
            )
        });
    }

    /// Restores a state from a snapshot of `state` and compares the two.
    fn restore_of(
        &self,
        state: &A::State,
        ctx: &ApplyContext<'_>,
        found: &mut Found,
    ) -> Option<Restored<A::State>> {
        let Self { application, .. } = self;
        let slices = saved(application, state);
        found.restored += 1;
        found.restores_in = RESTORED_EVERY + slices.iter().map(Vec::len).sum::<usize>() / BYTES_AN_EVENT;
        found.tries_restored = Some(ctx.op());
        let mut restored = application.genesis(ctx.group());
        let refused = slices.iter().find_map(|slice| {
            let error = application.restore(&mut restored, ctx.schema(), slice).err()?;
            let error = codec::encode(&error);
            let words = self.words.body(ctx.group().group, Body::Rejection(&error));
            let error = words.unwrap_or_else(|| format!("{error:02x?}"));
            Some(format!("the application rejected a slice of its own snapshot with the error {error}"))
        });
        let again = saved(application, &restored);
        let wakeups = [state, &restored].map(|state| application.next_wakeup(state));
        let refers = [state, &restored].map(|state| application.oldest_referenced_op(state));
        found.tries_restored = None;
        let differs = if refused.is_some() {
            refused
        } else if slices != again {
            Some(format!("the restored state's snapshot has {}", difference(&slices, &again)))
        } else if wakeups[0] != wakeups[1] {
            let [is, restored] = wakeups;
            Some(format!("the restored state's next wake-up is {restored:?} instead of {is:?}"))
        } else if refers[0] != refers[1] {
            let [is, restored] = refers;
            Some(format!("the restored state's oldest referenced op is {restored:?} instead of {is:?}"))
        } else {
            return Some(Restored { state: restored, at: ctx.op() });
        };
        found.note("RestoreKeepsState", ctx.index(), || {
            format!("expected a snapshot to restore the same state, but {}", differs.unwrap_or_default())
        });
        None
    }
}

/// Encodes the result of an event. The flag is false for a rejection.
fn told<E: wire::Encode>(answer: &Result<Bytes, E>) -> (bool, Bytes) {
    match answer {
        Ok(answer) => (true, answer.clone()),
        Err(error) => (false, Bytes::from(codec::encode(error))),
    }
}

/// Describes how the bytes of `other` differ from the expected bytes, `one`.
fn difference(one: &[Chunk], other: &[Chunk]) -> String {
    let one = one.concat();
    let other = other.concat();
    let same = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
    let from = |bytes: &[u8]| {
        let rest = &bytes[same..];
        format!("{:02x?}", &rest[..rest.len().min(SHOWN)])
    };
    format!(
        "length {} (expected {}), and from byte {same} on {} instead of {}",
        other.len(),
        one.len(),
        from(&other),
        from(&one)
    )
}

/// Describes how an encoded result differs from the expected one.
fn reply_difference(expected: &(bool, Bytes), actual: &(bool, Bytes)) -> String {
    match (expected.0, actual.0) {
        (true, false) => "the reply is a rejection instead of a success".to_owned(),
        (false, true) => "the reply is a success instead of a rejection".to_owned(),
        _ => format!("it has {}", difference(&[expected.1.to_vec()], &[actual.1.to_vec()])),
    }
}

/// Describes the first difference between the expected and the emitted side effects.
fn emitted_difference(expected: &[SideEffect], actual: &[SideEffect]) -> String {
    match expected.iter().zip(actual).enumerate().find(|(_, (one, other))| one != other) {
        Some((index, (one, other))) if one.target() != other.target() => {
            format!("side effect {index} has target {:?} instead of {:?}", other.target(), one.target())
        }
        Some((index, (one, _))) => {
            format!("side effect {index}, for {:?}, has another body or retry policy", one.target())
        }
        None => format!("the number of side effects is {} instead of {}", actual.len(), expected.len()),
    }
}

/// Number of bytes shown of a difference.
const SHOWN: usize = 16;

impl<A: ChrApplication> ChrApplication for DoubleApply<A> {
    const SCHEMA: Schema = A::SCHEMA;
    type State = Both<A::State>;
    type QueryRequest = A::QueryRequest;
    type QueryResponse = A::QueryResponse;
    type Error = A::Error;

    fn genesis(&self, group: &GroupInit) -> Self::State {
        let one = self.application.genesis(group);
        let other = self.application.genesis(group);
        Both { one, other, restored: None, found: Found::default() }
    }

    fn apply(
        &self,
        Both { one, other, restored, found }: &mut Self::State,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, A::Error> {
        let Self { application, .. } = self;
        if self.is_trusted {
            return application.apply(one, event, ctx);
        }
        let index = ctx.index();
        let mut again = ctx.afresh();
        let compares = found.rests == 0;
        let first = application.apply(one, event, ctx);
        if compares && first.is_err() {
            found.kept += 1;
            if saved(application, one) != saved(application, other) {
                found.note("ErrorKeepsState", index, || {
                    format!(
                        "expected a rejected command to leave the application's state unchanged, but \
                         {} was rejected and changed it",
                        self.short(event, ctx)
                    )
                });
            }
        }
        if let Some(Err(what)) = self.invariant.as_ref().map(|invariant| invariant(one)) {
            let what = chronon_text::escape_line(&what);
            found.note("Workload", index, || format!("after {}, {what}", self.short(event, ctx)));
        }
        if compares && event == Event::Wakeup {
            self.check_wakeup(other, one, ctx, found);
        }
        let second = application.apply(other, event, &mut again);
        found.pure += 1;
        let answers = [&first, &second].map(told);
        if answers[0] != answers[1] {
            let differs = reply_difference(&answers[0], &answers[1]);
            found.note("ApplyPure", index, || {
                format!(
                    "expected {} to get the same reply on two equal states, but the second reply \
                     differs: {differs}",
                    self.short(event, ctx)
                )
            });
        }
        if first.is_ok() && ctx.emitted() != again.emitted() {
            let differs = emitted_difference(ctx.emitted(), again.emitted());
            found.note("ApplyPure", index, || {
                format!(
                    "expected {} to emit the same side effects on two equal states, but the second \
                     execution differs: {differs}",
                    self.short(event, ctx)
                )
            });
        }
        found.rests = found.rests.saturating_sub(1);
        let slices = compares.then(|| saved(application, one));
        if let Some(slices) = &slices {
            found.rests = slices.iter().map(Vec::len).sum::<usize>() / COMPARED_ALWAYS;
            if *slices != saved(application, other) {
                found.note("ApplyPure", index, || {
                    format!(
                        "expected {} to change two equal states in the same way, but it leads to two \
                         different states; a clock, or the order of a HashMap or HashSet, can cause that",
                        self.short(event, ctx)
                    )
                });
            }
        }
        if let Some(restored) = restored {
            self.follow(restored, (event, &answers[0]), (one, slices), ctx, found);
        }
        if found.restores_in == 0 {
            *restored = self.restore_of(one, ctx, found);
        }
        found.restores_in = found.restores_in.saturating_sub(1);
        first
    }

    fn query(
        &self,
        state: &Self::State,
        request: A::QueryRequest,
        ctx: &mut QueryContext,
    ) -> A::QueryResponse {
        self.application.query(&state.one, request, ctx)
    }

    fn snapshot(&self, state: &Self::State, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        self.application.snapshot(&state.one, from, out)
    }

    fn restore(&self, state: &mut Self::State, from: Schema, chunk: &[u8]) -> Result<(), A::Error> {
        state.restored = None;
        self.application.restore(&mut state.one, from, chunk)?;
        self.application.restore(&mut state.other, from, chunk)
    }

    fn reset_time(&self, state: &mut Self::State, reset: TimeReset) {
        self.application.reset_time(&mut state.one, reset);
        self.application.reset_time(&mut state.other, reset);
        if let Some(restored) = &mut state.restored {
            self.application.reset_time(&mut restored.state, reset);
        }
    }

    fn migrate(&self, state: &mut Self::State, from: Schema, to: Schema) {
        self.application.migrate(&mut state.one, from, to);
        self.application.migrate(&mut state.other, from, to);
        if let Some(restored) = &mut state.restored {
            self.application.migrate(&mut restored.state, from, to);
        }
    }

    fn next_wakeup(&self, state: &Self::State) -> Option<Timestamp> {
        self.application.next_wakeup(&state.one)
    }

    fn least_schema(&self, state: &Self::State) -> Schema {
        self.application.least_schema(&state.one)
    }

    fn allowed_when_disk_full(&self, state: &Self::State, command: &[u8]) -> bool {
        self.application.allowed_when_disk_full(&state.one, command)
    }

    fn oldest_referenced_op(&self, state: &Self::State) -> Option<Op> {
        self.application.oldest_referenced_op(&state.one)
    }
}
