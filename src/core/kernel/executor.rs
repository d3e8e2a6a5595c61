//! Applies a group's committed log entries to its application, one at a time and in op order.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec;
use crate::kernel::application::{ApplyContext, ChrApplication, Emitted, Event, QueryContext, Schema};
use crate::kernel::command::{Command, Outcome, commands_in_place};
use crate::kernel::halt::{EventPlace, Guard, Halt};
use crate::kernel::outbox::Outbox;
use crate::kernel::runs::{Needs, Search, Tiered, Upcoming};
use crate::kernel::sessions::{Admission, SESSION_BYTES_MAX, SessionMap};
use crate::kernel::side_effect::{Place, Report, SideEffectId};
use crate::types::{
    Blob, ClientId, Entry, EntryKind, GroupInit, Hash, Mark, Marks, Membership, Op, RequestNumber, TimeReset,
    Timestamp, u64_of,
};

/// Maximum size of an application's reply to a command or query, in bytes. It leaves space in a
/// frame for the reply's header.
pub const ANSWER_BYTES_MAX: u32 = 8 << 20;

/// The replicated state machine of one group: its application, client sessions and outbox, and a
/// digest of everything applied.
#[derive(Clone)]
pub struct Executor<A: ChrApplication> {
    pub(in crate::kernel) application: A,
    pub(in crate::kernel) init: GroupInit,
    /// The group's members. Part of the replicated state.
    pub(in crate::kernel) membership: Membership,
    pub(crate) state: A::State,
    /// The active schema. Part of the replicated state.
    pub(in crate::kernel) schema: Schema,
    pub(in crate::kernel) sessions: SessionMap,
    pub(in crate::kernel) outbox: Outbox,
    pub(in crate::kernel) applied: Op,
    pub(in crate::kernel) digest: Hash,
    /// Events that were skipped. Part of the replicated state. Each takes an operator's request, so
    /// the set stays small.
    pub(in crate::kernel) skipped: BTreeSet<EventPlace>,
    /// Events that this replica knows the log will skip.
    pub(in crate::kernel) skips: BTreeSet<EventPlace>,
    pub(in crate::kernel) guard: Guard,
}

/// An applied command and its outcome.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Executed {
    /// The client that sent the command.
    pub client: ClientId,
    /// The request number.
    pub number: RequestNumber,
    /// The op at which it was first applied.
    pub op: Op,
    /// The outcome.
    pub outcome: Outcome,
}

impl<A: ChrApplication> Executor<A> {
    /// Creates an executor in the genesis state.
    pub fn new(application: A, init: GroupInit) -> Self {
        let state = application.genesis(&init);
        let sessions = SessionMap::new(init.sessions_max, SESSION_BYTES_MAX);
        let digest = init.genesis().hash();
        let outbox = Outbox::default();
        let skipped = BTreeSet::new();
        let skips = BTreeSet::new();
        let schema = Schema::FIRST;
        let applied = Op::GENESIS;
        let guard = Guard::NONE;
        let membership = Membership::founding(&init);
        Self {
            application,
            init,
            membership,
            state,
            schema,
            sessions,
            outbox,
            applied,
            digest,
            skipped,
            skips,
            guard,
        }
    }

    /// Sets the guard that catches the application's panics.
    #[must_use]
    pub fn guarded(mut self, guard: Guard) -> Self {
        self.guard = guard;
        self
    }

    /// Applies the next entry and appends the outcomes of its commands to `executed`.
    ///
    /// It moves no rows [to disk](super::runs), which changes no outcome. It reads none either, and so halts if a
    /// state from a node's snapshot needs some.
    ///
    /// # Errors
    /// A [`Halt`] if the application cannot continue. The state is then unusable: see
    /// [`Executor::lose_state`].
    ///
    /// # Panics
    /// If the entry is not the next one, or its payload is malformed. That is a bug in the
    /// proposer, and a replica that continued would diverge.
    pub fn apply(
        &mut self,
        entry: &Entry,
        executed: &mut Vec<Executed>,
        marks: &mut dyn Marks,
    ) -> Result<(), Halt> {
        if self.search_for_entry(entry).is_some() {
            let place = EventPlace { op: entry.op(), index: 0 };
            let what = "the entry needs rows that are on disk, and only a node can read those".into();
            return Err(Halt { place, skippable: false, what });
        }
        self.apply_in_memory(entry, executed, marks)
    }

    /// Applies an entry whose rows are all in memory.
    pub(in crate::kernel) fn apply_in_memory(
        &mut self,
        entry: &Entry,
        executed: &mut Vec<Executed>,
        marks: &mut dyn Marks,
    ) -> Result<(), Halt> {
        let op = entry.op();
        let timestamp = entry.header().timestamp();
        assert!(op == self.applied.next(), "entries are applied in order: {op} after {}", self.applied);
        let first = executed.len();
        match entry.header().kind() {
            EntryKind::Commands => self.apply_commands(op, timestamp, entry.payload(), executed, marks)?,
            EntryKind::Wakeup if entry.header().changes_run() => {}
            EntryKind::Wakeup if entry.header().resets_time() => self.apply_time_reset(entry)?,
            EntryKind::Wakeup => {
                // No client waits for the reply to a wake-up. Only the state change matters.
                let _answer = self.execute(Event::Wakeup, op, 0, timestamp)?;
            }
            EntryKind::SideEffects => self.apply_reports(op, timestamp, entry.payload(), marks)?,
            EntryKind::Skip => self.apply_skip(op, entry.payload())?,
            EntryKind::Activation => self.apply_activation(op, entry.payload(), marks)?,
            EntryKind::Membership => self.apply_membership(op, timestamp, entry.payload())?,
            EntryKind::Redrive => self.apply_redrive(op, entry.payload(), marks),
            EntryKind::Discard => self.apply_discard(op, entry.payload(), marks),
            EntryKind::Genesis => panic!("the genesis entry (op 0) is never stored or applied"),
        }
        self.applied = op;
        self.extend_digest(op, &executed[first..]);
        Ok(())
    }

    /// Marks a not yet applied event as skipped by the log. The executor will not apply it, and
    /// answers its command with [`Outcome::Skipped`].
    pub fn expect_skip(&mut self, place: EventPlace) {
        self.skips.insert(place);
    }

    /// Returns the events passed to [`Executor::expect_skip`].
    pub fn skips(&self) -> &BTreeSet<EventPlace> {
        &self.skips
    }

    /// Discards the state that a panic may have left half updated. Keeps the applied op and the
    /// digest, which are still correct.
    pub fn lose_state(&mut self) {
        self.state = self.application.genesis(&self.init);
        self.schema = Schema::FIRST;
        self.sessions = SessionMap::new(self.init.sessions_max, SESSION_BYTES_MAX);
        self.outbox = Outbox::default();
    }

    fn apply_time_reset(&mut self, entry: &Entry) -> Result<(), Halt> {
        let from = codec::decode(entry.payload()).expect("a replica checks the payload of a time reset");
        let reset = TimeReset { from, to: entry.header().timestamp() };
        self.adapt_state(entry.op(), "its time was set back", |application, state| {
            application.reset_time(state, reset)
        })
    }

    fn apply_membership(&mut self, op: Op, timestamp: Timestamp, payload: &Bytes) -> Result<(), Halt> {
        let membership: Membership = match codec::decode(payload) {
            Ok(membership) => membership,
            Err(error) => panic!("group {} op {op}: invalid membership entry: {error}", self.init.group),
        };
        if membership.is_rebuild_of(&self.membership) {
            self.adapt_state(op, "its group was rebuilt", |application, state| {
                application.note_rebuild(state, timestamp)
            })?;
        }
        self.membership = membership;
        Ok(())
    }

    /// Lets the application follow an operator's repair, unless the log skips that entry.
    fn adapt_state(&mut self, op: Op, repair: &str, adapt: impl Fn(&A, &mut A::State)) -> Result<(), Halt> {
        let place = EventPlace { op, index: 0 };
        if self.skips.contains(&place) {
            self.skipped.insert(place);
            return Ok(());
        }
        let Self { application, state, guard, .. } = self;
        guard.run(&mut || adapt(application, state)).map_err(|panic| Halt {
            place,
            skippable: true,
            what: format!("the application panicked when {repair}: {panic}"),
        })
    }

    /// Applies an operator's skip entry. A replica that gets here has either skipped the event
    /// already, or has executed it without the panic that the others saw and must halt.
    fn apply_skip(&self, op: Op, payload: &Bytes) -> Result<(), Halt> {
        let place: EventPlace = match codec::decode(payload) {
            Ok(place) => place,
            Err(error) => panic!("group {} op {op}: invalid skip entry: {error}", self.init.group),
        };
        if self.skipped.contains(&place) {
            return Ok(());
        }
        let what = format!(
            "the log skips event {} of op {}, which was executed here: this node runs another build than those that could \
             not execute it, or the application is not deterministic",
            place.index, place.op
        );
        Err(Halt { place: EventPlace { op, index: 0 }, skippable: false, what })
    }

    /// Switches to the schema in the entry. Does nothing for the active schema or an earlier one.
    fn apply_activation(&mut self, op: Op, payload: &Bytes, marks: &mut dyn Marks) -> Result<(), Halt> {
        let to: Schema = match codec::decode(payload) {
            Ok(to) => to,
            Err(error) => panic!("group {} op {op}: invalid activation entry: {error}", self.init.group),
        };
        let place = EventPlace { op, index: 0 };
        if self.skips.contains(&place) {
            self.skipped.insert(place);
            return Ok(());
        }
        if to > A::SCHEMA {
            let what = format!("the log activates schema {to}, and this build knows {} at most", A::SCHEMA);
            return Err(Halt { place, skippable: false, what });
        }
        if to <= self.schema {
            return Ok(());
        }
        let application = &self.application;
        let state = &mut self.state;
        let from = self.schema;
        let ran = self.guard.run(&mut || application.migrate(state, from, to));
        let panicked = |what| format!("the application panicked on its way to schema {to}: {what}");
        ran.map_err(|what| Halt { place, skippable: true, what: panicked(what) })?;
        marks.hit(Mark::SchemaActivated);
        self.schema = to;
        Ok(())
    }

    /// Applies the results of side-effect attempts and passes final outcomes to the application.
    fn apply_reports(
        &mut self,
        op: Op,
        timestamp: Timestamp,
        payload: &Bytes,
        marks: &mut dyn Marks,
    ) -> Result<(), Halt> {
        let reports: Vec<Report> = match codec::decode(payload) {
            Ok(reports) => reports,
            Err(error) => panic!("group {} op {op}: invalid side-effect results: {error}", self.init.group),
        };
        for (index, report) in (0_u32..).zip(reports) {
            let id = SideEffectId::of(&self.init, report.place);
            if let Some(outcome) = self.outbox.settle((op, id), report, marks) {
                let event = Event::SideEffect { id, outcome: &outcome };
                // As with a wake-up, no client waits for the reply.
                let _answer = self.execute(event, op, index, timestamp)?;
            }
        }
        Ok(())
    }

    /// Retries a dead-lettered side effect. Does nothing if it is no longer dead-lettered.
    fn apply_redrive(&mut self, op: Op, payload: &Bytes, marks: &mut dyn Marks) {
        let is_done = self.outbox.redrive(op, self.side_effect_id(op, payload));
        marks.hit(if is_done { Mark::DeadRedriven } else { Mark::DeadNoMore });
    }

    /// Deletes a dead-lettered side effect. Does nothing if it is no longer dead-lettered.
    fn apply_discard(&mut self, op: Op, payload: &Bytes, marks: &mut dyn Marks) {
        let is_done = self.outbox.discard(self.side_effect_id(op, payload));
        marks.hit(if is_done { Mark::DeadDiscarded } else { Mark::DeadNoMore });
    }

    fn side_effect_id(&self, op: Op, payload: &Bytes) -> SideEffectId {
        match codec::decode(payload) {
            Ok(id) => id,
            Err(error) => panic!("group {} op {op}: invalid side-effect id: {error}", self.init.group),
        }
    }

    /// Returns the cached op and outcome if `command` repeats its session's last command or its
    /// registration.
    pub fn answered(&self, command: &Command) -> Option<(Op, Outcome)> {
        match self.sessions.admit(&command.in_place()) {
            Admission::Answered(op, outcome) => Some((op, outcome)),
            Admission::Execute | Admission::Refused(_) => None,
        }
    }

    /// Runs a query against the current state.
    ///
    /// # Errors
    /// The panic message, if the application panicked.
    pub fn query(&self, request: A::QueryRequest) -> Result<A::QueryResponse, String> {
        self.query_state(&self.state, self.applied, request)
    }

    /// Like [`Self::query`], for a copy of the state as of `op`.
    pub(crate) fn query_state(
        &self,
        state: &A::State,
        op: Op,
        request: A::QueryRequest,
    ) -> Result<A::QueryResponse, String> {
        let mut request = Some(request);
        let mut response = None;
        let ran = self.guard.run(&mut || {
            let mut ctx = QueryContext { op };
            response = request.take().map(|request| self.application.query(state, request, &mut ctx));
        });
        ran.map(|()| match response {
            Some(response) => response,
            None => panic!("a Guard must call its argument exactly once"),
        })
    }

    /// Returns true if a long-polled query has a result.
    ///
    /// # Errors
    /// The panic message, if the application panicked.
    pub fn is_query_ready(&self, request: &A::QueryRequest) -> Result<bool, String> {
        self.is_query_ready_in(&self.state, request)
    }

    /// Like [`Self::is_query_ready`], for a copy of the state.
    pub(crate) fn is_query_ready_in(
        &self,
        state: &A::State,
        request: &A::QueryRequest,
    ) -> Result<bool, String> {
        let mut is_query_ready = false;
        let ran = self.guard.run(&mut || is_query_ready = self.application.is_query_ready(state, request));
        ran.map(|()| is_query_ready)
    }

    /// Returns the tables of a state that can move to disk.
    pub fn tiered(&self) -> Option<&dyn Tiered> {
        self.application.tiered(&self.state)
    }

    /// Returns the search for the rows that a query needs, or `None` if it needs none from disk.
    pub(crate) fn search_for_query(&self, request: &A::QueryRequest) -> Option<Search> {
        self.tiered().filter(|state| state.has_runs())?;
        let mut needs = Needs::default();
        self.application.declare_for_query(&self.state, request, &mut needs);
        Search::for_query(needs)
    }

    /// Like [`Self::search_for_query`], for the next entry.
    pub(in crate::kernel) fn search_for_entry(&self, entry: &Entry) -> Option<Search> {
        self.tiered().filter(|state| state.has_runs())?;
        let header = entry.header();
        // A malformed payload is reported when it is applied.
        let events: Vec<Upcoming<'_>> = match header.kind() {
            EntryKind::Commands => {
                let commands = commands_in_place(entry.payload()).map_while(Result::ok);
                let commands = commands.filter(|command| !command.is_registration());
                commands.map(|command| Upcoming::Command(command.body)).collect()
            }
            EntryKind::Wakeup if !header.changes_run() && !header.resets_time() => {
                Vec::from([Upcoming::Wakeup])
            }
            EntryKind::SideEffects => {
                let reports: Vec<Report> = codec::decode(entry.payload()).ok()?;
                let ids = reports.iter().map(|report| SideEffectId::of(&self.init, report.place));
                ids.map(Upcoming::SideEffect).collect()
            }
            EntryKind::Wakeup
            | EntryKind::Genesis
            | EntryKind::Skip
            | EntryKind::Activation
            | EntryKind::Membership
            | EntryKind::Redrive
            | EntryKind::Discard => return None,
        };
        let mut needs = Needs::default();
        self.application.declare_for_entry(&self.state, &events, header.timestamp(), &mut needs);
        Search::for_entry(needs)
    }

    /// Returns the consensus time of the application's next wake-up.
    pub fn next_wakeup(&self) -> Option<Timestamp> {
        self.application.next_wakeup(&self.state)
    }

    /// Returns the oldest op that the application's state refers to.
    pub fn oldest_referenced_op(&self) -> Option<Op> {
        self.application.oldest_referenced_op(&self.state)
    }

    /// Returns the op below which the application will never need an entry, or `None` if it retains
    /// its history. Entries that are not applied yet count as needed.
    pub fn releases_below(&self) -> Option<Op> {
        let next = self.applied().next();
        (!self.application.keeps_history(&self.state))
            .then(|| self.oldest_referenced_op().unwrap_or(next).min(next))
    }

    /// Returns true if the command is accepted while a quorum's disks are full. A registration
    /// always is: it is small, and a client needs one before any other command.
    pub fn allowed_when_disk_full(&self, command: &Command) -> bool {
        command.is_registration()
            || self.application.allowed_when_disk_full(&self.state, command.body.as_slice())
    }

    /// Returns the active schema.
    pub fn schema(&self) -> Schema {
        self.schema
    }

    pub(crate) fn least_schema(&self) -> Schema {
        self.application.least_schema(&self.state)
    }

    /// Returns true until the log has activated [`ChrApplication::least_schema`].
    pub(crate) fn lacks_least_schema(&self) -> bool {
        self.schema < self.least_schema()
    }

    /// Returns the pending and the dead-lettered side effects.
    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Returns the group's bootstrap configuration.
    pub fn init(&self) -> &GroupInit {
        &self.init
    }

    /// Returns the group's members as of the last applied op.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the application.
    pub fn application(&self) -> &A {
        &self.application
    }

    /// Returns the application's state.
    pub fn state(&self) -> &A::State {
        &self.state
    }

    /// Returns the last applied op.
    pub fn applied(&self) -> Op {
        self.applied
    }

    /// Returns the chained hash of (op, outcomes) over all applied entries.
    pub fn digest(&self) -> Hash {
        self.digest
    }

    fn apply_commands(
        &mut self,
        op: Op,
        timestamp: Timestamp,
        payload: &Bytes,
        executed: &mut Vec<Executed>,
        marks: &mut dyn Marks,
    ) -> Result<(), Halt> {
        for (index, command) in (0_u32..).zip(commands_in_place(payload)) {
            let command = match command {
                Ok(command) => command,
                Err(error) => panic!("group {} op {op} is not a batch of commands: {error}", self.init.group),
            };
            let (op, outcome) = match self.sessions.admit(&command) {
                Admission::Answered(first, outcome) => {
                    let registers = command.is_registration();
                    marks.hit(if registers { Mark::RegisteredAgain } else { Mark::RetryCommitted });
                    (first, outcome)
                }
                Admission::Refused(outcome) => {
                    let evicted = outcome == Outcome::Evicted;
                    marks.hit(if evicted { Mark::EvictedRefused } else { Mark::OutOfOrderRefused });
                    (op, outcome)
                }
                Admission::Execute if command.is_registration() => {
                    if self.sessions.is_full() {
                        marks.hit(Mark::SessionEvicted);
                    }
                    (op, self.sessions.register(command.client, op, index))
                }
                Admission::Execute => {
                    let outcome = self.execute(Event::Command(command.body), op, index, timestamp)?;
                    if matches!(outcome, Outcome::Refused(_)) {
                        marks.hit(Mark::CommandRefused);
                    }
                    self.sessions.record(&command, op, index, outcome.clone());
                    (op, outcome)
                }
            };
            executed.push(Executed { client: command.client, number: command.number, op, outcome });
        }
        Ok(())
    }

    fn execute(
        &mut self,
        event: Event<'_>,
        op: Op,
        index: u32,
        timestamp: Timestamp,
    ) -> Result<Outcome, Halt> {
        let place = EventPlace { op, index };
        if self.skips.contains(&place) {
            self.skipped.insert(place);
            return Ok(Outcome::Skipped);
        }
        let halt = |what| Halt { place, skippable: true, what };
        let first = self.outbox.emitted_at(op);
        let group = &self.init;
        let emitted = Emitted { first, side_effects: Vec::new() };
        let mut ctx = ApplyContext { group, op, index, timestamp, schema: self.schema, emitted };
        let application = &self.application;
        let state = &mut self.state;
        let mut answer = None;
        let ran = self.guard.run(&mut || answer = Some(application.apply(state, event, &mut ctx)));
        ran.map_err(|what| halt(format!("the application panicked: {what}")))?;
        let emitted = ctx.emitted.side_effects;
        match answer {
            Some(Ok(answer)) => {
                let answer = bounded(Blob(answer)).map_err(halt)?;
                for (index, side_effect) in (first..).zip(emitted) {
                    self.outbox.put(Place { op, index }, side_effect);
                }
                Ok(Outcome::Done(answer))
            }
            // A rejected event changes neither the state nor the outbox.
            Some(Err(error)) => {
                Ok(Outcome::Refused(bounded(Blob::from(codec::encode(&error))).map_err(halt)?))
            }
            None => panic!("a Guard must call its argument"),
        }
    }

    /// Adds an entry's results to the digest. The log's own hash chain already covers the commands.
    fn extend_digest(&mut self, op: Op, executed: &[Executed]) {
        let mut writer = codec::ByteWriter::with_capacity(64 + executed.len() * 16);
        writer.put(self.digest.as_bytes()).u64(op.get());
        for Executed { op: first, outcome, .. } in executed {
            if *first != op {
                writer.u8(8).u64(first.get());
            }
            match outcome {
                Outcome::Registered { session } => writer.u8(0).u64(session.get()),
                Outcome::Done(body) => writer.u8(1).u64(u64_of(body.as_slice().len())).put(body.as_slice()),
                Outcome::Refused(body) => {
                    writer.u8(2).u64(u64_of(body.as_slice().len())).put(body.as_slice())
                }
                Outcome::Evicted => writer.u8(3),
                Outcome::OutOfOrder { expected } => writer.u8(4).u64(expected.get()),
                Outcome::Skipped => writer.u8(6),
            };
        }
        for place in self.outbox.above(op.previous().unwrap_or_default()) {
            let side_effect = self.outbox.get(place).map(|intent| codec::encode(&intent.side_effect));
            writer.u8(5).put(&side_effect.unwrap_or_default());
        }
        let dead = self.outbox.dead();
        if !dead.is_empty() || dead.dropped() > 0 {
            writer.u8(7).u64(u64_of(dead.len())).u64(dead.bytes()).u64(dead.dropped());
        }
        self.digest = Hash::of(writer.as_slice());
    }
}

/// Checks that a reply fits a frame.
fn bounded(answer: Blob) -> Result<Blob, String> {
    let bytes = answer.as_slice().len();
    if u64_of(bytes) > u64::from(ANSWER_BYTES_MAX) {
        return Err(format!("the application answers with {bytes} bytes; {ANSWER_BYTES_MAX} are allowed"));
    }
    Ok(answer)
}
