//! ApplyPure (61), ErrorKeepsState, RestoreKeepsState, WakeupMovesOn, PanicHalts: the world executes each group's committed log
//! itself, beside the replicas, and every event twice. What operators are told is held against it as well (ReplyOnlyCommitted).
//!
//! ```text
//! whoever has applied an op first gives the entry -> one state and another, equal so far, through one application
//!                                                    |-> answers, side effects, states: equal again
//!                                                    |-> refused: the state is as the other one, which has not heard of it yet
//! now and then a third state, of the first one's snapshot, -> answers, side effects, wake-ups: as those of the first one
//! which then executes what follows as well
//! every replica that shows this op                ---'-> the same digest
//! ```
//!
//! One instance of the application executes both: what it keeps to itself is not the same the second time. A state is compared by
//! its snapshot, and a large one less often, so that no event costs more than a little. What a snapshot forgets may be missed only
//! later, when a timer is due or a side effect ends: so the state that was restored goes on until the next one is.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronon_core::codec::{self, wire};
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, EventPlace, Executor, Halt, QueryContext, Schema,
};
use chronon_core::node::GroupStatus;
use chronon_core::types::{
    Entry, EntryKind, GroupId, GroupInit, Hash, Membership, NoMarks, NodeId, Op, Timestamp,
};

use crate::oracle::{Counts, Violation};
use crate::panics::GUARD;

/// One group, executed beside its replicas.
#[derive(Clone)]
pub(super) struct Execution<A: ChrApplication> {
    executor: Executor<Twice<A>>,
    /// By op, from the genesis.
    digests: Vec<Hash>,
    /// What the log skips is known up to here.
    looked_to: Op,
    /// Entries that operators had put into the log.
    ordered: BTreeSet<Op>,
    /// The memberships that the log makes.
    memberships: Vec<Membership>,
    /// What operators were told, as often as it was held against these.
    told: u64,
    /// Where replicas stood still, and rightly so.
    halts: BTreeSet<EventPlace>,
    /// Replicas that were seen to stand still.
    halted: u64,
    /// Digests that replicas showed were compared with these.
    shown: u64,
    /// Wake-ups in the log, and the last of them.
    wakeups: Option<(u64, Op)>,
}

/// An application that does everything twice, to two states, and once more to one that was restored.
#[derive(Clone)]
struct Twice<A>(A);

#[derive(Clone)]
struct Both<S> {
    one: S,
    other: S,
    restored: Option<Restored<S>>,
    found: Found,
}

/// What a snapshot of the first state gave, and what has happened since.
#[derive(Clone)]
struct Restored<S> {
    state: S,
    at: Op,
}

/// What came of comparing.
#[derive(Clone, Default)]
struct Found {
    /// The first invariant that broke, and how.
    broken: Option<(&'static str, String)>,
    pure: u64,
    kept: u64,
    woken: u64,
    restored: u64,
    /// Events until the states are compared again.
    rests: usize,
    /// Events until a state is restored again.
    restores_in: usize,
    /// Set while a state that was restored at this op executes an event: a panic leaves it.
    tries_restored: Option<Op>,
}

/// A state that is so long, in bytes, is compared at every event; one that is `n` times so long at every `n`-th.
const COMPARED_ALWAYS: usize = 2048;
/// So many events lie between two states that are restored, and one more for each of so many bytes: restoring costs about as much
/// as comparing then.
pub(crate) const RESTORED_EVERY: usize = 16;
const BYTES_AN_EVENT: usize = 64;

impl<A: ChrApplication> Execution<A> {
    pub(super) fn new(application: A, init: &GroupInit) -> Self {
        let executor = Executor::new(Twice(application), init.clone()).guarded(GUARD);
        let digests = vec![executor.digest()];
        let (ordered, halts) = (BTreeSet::new(), BTreeSet::new());
        let (looked_to, memberships) = (Op::GENESIS, Vec::new());
        Self {
            executor,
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

    /// A replica shows what it has applied, and gives the committed entries that it still has; those that are new go to `applied`.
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
                let applied = format!("it applies event {} of op {}, and {what}", place.index, place.op);
                let broken = self.executor.state().found.panic_of_restored(&halt);
                let (invariant, what) = broken.unwrap_or(("PanicHalts", applied));
                return Some(Violation::new(invariant, what).at(node).of(status.group));
            }
            self.digests.push(self.executor.digest());
            applied.push(entry.clone());
            match entry.header().kind() {
                EntryKind::Skip | EntryKind::Activation | EntryKind::Redrive | EntryKind::Discard => {
                    self.ordered.insert(entry.op());
                }
                EntryKind::Membership => {
                    self.ordered.insert(entry.op());
                    self.memberships.push(self.executor.membership().clone());
                }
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
            && let Err((invariant, what)) = self.judge_halt(place, status.applied, &entry)
        {
            return Some(Violation::new(invariant, what).at(node).of(status.group));
        }
        let place = usize::try_from(status.applied.get()).ok()?;
        let executed = self.digests.get(place)?;
        self.shown += 1;
        (*executed != status.applied_digest).then(|| {
            let what = format!(
                "applied up to op {} with digest {:?}; the committed log, executed once more, gives {executed:?}",
                status.applied, status.applied_digest
            );
            Violation::new("ApplyPure", what).at(node).of(status.group)
        })
    }

    /// Notes what the log skips, before it is executed.
    fn look_ahead(&mut self, commit: Op, entry: &impl Fn(Op) -> Option<Entry>) {
        while self.looked_to < commit
            && let Some(entry) = entry(self.looked_to.next())
        {
            self.looked_to = entry.op();
            if entry.header().kind() == EntryKind::Skip
                && let Ok(place) = codec::decode::<EventPlace>(entry.payload())
            {
                self.executor.expect_skip(place);
            }
        }
    }

    /// A replica stands still at `place`: so must whoever executes that.
    fn judge_halt(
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
            let what = format!("it stands still at op {}, and has applied up to op {applied}", place.op);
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
        let what =
            format!("it stands still at event {index} of op {op}, which executed once more gives {halt:?}");
        Err(("PanicHalts", what))
    }

    /// The last op that was executed, and the first op that the state needs then. Returns `None`
    /// if the application keeps its history.
    pub(super) fn needs(&self) -> Option<(Op, Op)> {
        let (Twice(application), state) = (self.executor.application(), &self.executor.state().one);
        let applied = self.executor.applied();
        let needed = || application.oldest_referenced_op(state).unwrap_or(applied.next());
        (!application.keeps_history(state)).then(|| (applied, needed()))
    }

    /// Whose log it is.
    pub(super) fn group(&self) -> GroupId {
        self.executor.init().group
    }

    /// How often the log wakes the application, and the last op that does.
    pub(super) fn wakeups(&self) -> Option<(u64, Op)> {
        self.wakeups
    }

    /// The memberships that the log makes, in order.
    pub(super) fn memberships(&self) -> &[Membership] {
        &self.memberships
    }

    /// An operator is told that what it ordered is done by the entry at `op`.
    pub(super) fn told(&mut self, node: NodeId, op: Op) -> Option<Violation> {
        if op > self.executor.applied() {
            return None;
        }
        self.told += 1;
        (!self.ordered.contains(&op)).then(|| {
            let what =
                format!("an operator is told that op {op} does what it ordered, and it is no such entry");
            Violation::new("ReplyOnlyCommitted", what).at(node).of(self.executor.init().group)
        })
    }

    /// The world has converged: a replica that has applied as much is in the state that the log gives.
    pub(super) fn end(&self, node: NodeId, applied: Op, state: &A::State) -> Option<Violation> {
        if applied != self.executor.applied() {
            return None;
        }
        let Twice(application) = self.executor.application();
        let is_same = saved(application, state) == saved(application, &self.executor.state().one);
        (!is_same).then(|| {
            let what = format!("at op {applied} its state is not the one that the committed log gives");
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
        self.broken.get_or_insert_with(|| (invariant, format!("place {index}: {}", what())));
    }

    /// What is wrong when the restored state alone panicked.
    fn panic_of_restored(&self, Halt { place, what, .. }: &Halt) -> Option<(&'static str, String)> {
        let at = self.tries_restored?;
        let EventPlace { op, index } = place;
        let what =
            format!("op {op}, place {index}: of a state restored from its snapshot at op {at}, {what}");
        Some(("RestoreKeepsState", what))
    }
}

impl<A: ChrApplication> Twice<A> {
    /// A wake-up that changed nothing, although the next one is due already, comes again for ever. `before` has not heard of it yet.
    fn judge_wakeup(&self, before: &A::State, after: &A::State, ctx: &ApplyContext<'_>, found: &mut Found) {
        let Self(application) = self;
        found.woken += 1;
        if let Some(next) = application.next_wakeup(after)
            && next <= ctx.timestamp()
            && application.next_wakeup(before) == Some(next)
            && saved(application, before) == saved(application, after)
        {
            found.note("WakeupMovesOn", ctx.index(), || {
                let now = ctx.timestamp();
                format!(
                    "a wake-up at {now} changes nothing, and the next one is due at {next}: it comes for ever"
                )
            });
        }
    }

    /// The event once more, to the state that was restored: it was answered with `answer`, and led to `state`, whose snapshot is there
    /// when it is to be compared.
    fn follow(
        &self,
        restored: &mut Restored<A::State>,
        (event, answer): (Event<'_>, &(bool, Bytes)),
        (state, slices): (&A::State, Option<Vec<Chunk>>),
        ctx: &ApplyContext<'_>,
        found: &mut Found,
    ) {
        let (Self(application), at, mut again) = (self, restored.at, ctx.afresh());
        found.tries_restored = Some(at);
        let told = told(&application.apply(&mut restored.state, event, &mut again));
        let wakeups = [state, &restored.state].map(|state| application.next_wakeup(state));
        let slices = slices.map(|slices| (slices, saved(application, &restored.state)));
        found.tries_restored = None;
        let differs = if told != *answer {
            format!("is answered {:02x?}, not {:02x?}", told.1, answer.1)
        } else if answer.0 && ctx.emitted() != again.emitted() {
            format!("emits {:?}, not {:?}", again.emitted(), ctx.emitted())
        } else if wakeups[0] != wakeups[1] {
            format!("leads to a next wake-up at {:?}, not at {:?}", wakeups[1], wakeups[0])
        } else if let Some((slices, restored)) = slices.filter(|(slices, restored)| slices != restored) {
            format!("leads to another state, whose snapshot is {}", difference(&slices, &restored))
        } else {
            return;
        };
        found.note("RestoreKeepsState", ctx.index(), || {
            format!("{}, of a state restored from its snapshot at op {at}, {differs}", short(event))
        });
    }

    /// What the snapshot of a state gives, held against it.
    fn restore_of(
        &self,
        state: &A::State,
        ctx: &ApplyContext<'_>,
        found: &mut Found,
    ) -> Option<Restored<A::State>> {
        let Self(application) = self;
        let slices = saved(application, state);
        found.restored += 1;
        found.restores_in = RESTORED_EVERY + slices.iter().map(Vec::len).sum::<usize>() / BYTES_AN_EVENT;
        found.tries_restored = Some(ctx.op());
        let mut restored = application.genesis(ctx.group());
        let refused = slices.iter().find_map(|slice| {
            let error = application.restore(&mut restored, ctx.schema(), slice).err()?;
            Some(format!("it refuses a slice of its own snapshot: {:02x?}", codec::encode(&error)))
        });
        let again = saved(application, &restored);
        let wakeups = [state, &restored].map(|state| application.next_wakeup(state));
        let refers = [state, &restored].map(|state| application.oldest_referenced_op(state));
        found.tries_restored = None;
        let differs = if refused.is_some() {
            refused
        } else if slices != again {
            Some(format!("restored from its snapshot, its snapshot is {}", difference(&slices, &again)))
        } else if wakeups[0] != wakeups[1] {
            let [is, restored] = wakeups;
            Some(format!("restored from its snapshot, its next wake-up is at {restored:?}, not at {is:?}"))
        } else if refers[0] != refers[1] {
            let [is, restored] = refers;
            Some(format!("restored from its snapshot, it refers to the log from {restored:?} on, not {is:?}"))
        } else {
            return Some(Restored { state: restored, at: ctx.op() });
        };
        found.note("RestoreKeepsState", ctx.index(), || differs.unwrap_or_default());
        None
    }
}

/// An answer in bytes, and whether it is none of a refusal.
fn told<E: wire::Encode>(answer: &Result<Bytes, E>) -> (bool, Bytes) {
    match answer {
        Ok(answer) => (true, answer.clone()),
        Err(error) => (false, Bytes::from(codec::encode(error))),
    }
}

/// Where two snapshots differ first.
fn difference(one: &[Chunk], other: &[Chunk]) -> String {
    let (one, other) = (one.concat(), other.concat());
    let same = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
    let from = |bytes: &[u8]| {
        let rest = &bytes[same..];
        format!("{:02x?}", &rest[..rest.len().min(SHOWN)])
    };
    format!(
        "of {} bytes, not {}, and from byte {same} on {}, not {}",
        other.len(),
        one.len(),
        from(&other),
        from(&one)
    )
}

/// Bytes of a difference that are shown.
const SHOWN: usize = 16;

impl<A: ChrApplication> ChrApplication for Twice<A> {
    const SCHEMA: Schema = A::SCHEMA;
    type State = Both<A::State>;
    type QueryRequest = A::QueryRequest;
    type QueryResponse = A::QueryResponse;
    type Error = A::Error;

    fn genesis(&self, group: &GroupInit) -> Self::State {
        let (one, other) = (self.0.genesis(group), self.0.genesis(group));
        Both { one, other, restored: None, found: Found::default() }
    }

    fn apply(
        &self,
        Both { one, other, restored, found }: &mut Self::State,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, A::Error> {
        let Self(application) = self;
        let (index, mut again) = (ctx.index(), ctx.afresh());
        let compares = found.rests == 0;
        let first = application.apply(one, event, ctx);
        if compares && first.is_err() {
            found.kept += 1;
            if saved(application, one) != saved(application, other) {
                found.note("ErrorKeepsState", index, || {
                    format!("{} is refused, and the state is not as it was", short(event))
                });
            }
        }
        if compares && event == Event::Wakeup {
            self.judge_wakeup(other, one, ctx, found);
        }
        let second = application.apply(other, event, &mut again);
        found.pure += 1;
        let answers = [&first, &second].map(told);
        if answers[0] != answers[1] {
            let [(_, one), (_, other)] = &answers;
            found.note("ApplyPure", index, || {
                format!("{}, executed twice, is answered {one:02x?}, then {other:02x?}", short(event))
            });
        }
        if first.is_ok() && ctx.emitted() != again.emitted() {
            let (one, other) = (ctx.emitted(), again.emitted());
            found.note("ApplyPure", index, || {
                format!("{}, executed twice, emits {one:?}, then {other:?}", short(event))
            });
        }
        found.rests = found.rests.saturating_sub(1);
        let slices = compares.then(|| saved(application, one));
        if let Some(slices) = &slices {
            found.rests = slices.iter().map(Vec::len).sum::<usize>() / COMPARED_ALWAYS;
            if *slices != saved(application, other) {
                found.note("ApplyPure", index, || {
                    format!("{}, executed twice, leads to two different states", short(event))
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
        self.0.query(&state.one, request, ctx)
    }

    fn snapshot(&self, state: &Self::State, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        self.0.snapshot(&state.one, from, out)
    }

    fn restore(&self, state: &mut Self::State, from: Schema, chunk: &[u8]) -> Result<(), A::Error> {
        state.restored = None;
        self.0.restore(&mut state.one, from, chunk)?;
        self.0.restore(&mut state.other, from, chunk)
    }

    fn migrate(&self, state: &mut Self::State, from: Schema, to: Schema) {
        self.0.migrate(&mut state.one, from, to);
        self.0.migrate(&mut state.other, from, to);
        if let Some(restored) = &mut state.restored {
            self.0.migrate(&mut restored.state, from, to);
        }
    }

    fn next_wakeup(&self, state: &Self::State) -> Option<Timestamp> {
        self.0.next_wakeup(&state.one)
    }

    fn allowed_when_disk_full(&self, state: &Self::State, command: &[u8]) -> bool {
        self.0.allowed_when_disk_full(&state.one, command)
    }

    fn oldest_referenced_op(&self, state: &Self::State) -> Option<Op> {
        self.0.oldest_referenced_op(&state.one)
    }
}

/// A state as a snapshot holds it: equal ones give equal slices.
fn saved<A: ChrApplication>(application: &A, state: &A::State) -> Vec<Chunk> {
    let (mut slices, mut cursor) = (Vec::new(), Some(Cursor::START));
    while let Some(from) = cursor {
        let mut slice = Chunk::new();
        cursor = application.snapshot(state, from, &mut slice);
        slices.push(slice);
    }
    slices
}

/// What was applied, for people.
fn short(event: Event<'_>) -> String {
    match event {
        Event::Command(body) => format!("a command of {} bytes", body.len()),
        Event::Wakeup => "a wake-up".to_owned(),
        Event::SideEffect { id, .. } => format!("the end of side effect {id}"),
    }
}
