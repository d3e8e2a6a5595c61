//! The interface that a replicated application implements: [`ChrApplication`] and its contexts.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, wire};
use crate::kernel::freeze::FreezeRequest;
use crate::kernel::runs::{Needs, Tiered, Upcoming};
use crate::kernel::side_effect::{Place, SideEffect, SideEffectId, SideEffectOutcome};
use crate::types::slices::{ExcerptRequest, Slicer};
use crate::types::{
    GroupId, GroupInit, Hash, Notation, NotationError, Op, Prng, Scanner, TimeReset, Timestamp,
};

/// A version of an application's behaviour. A group changes it only through an activation entry in
/// its log, so all replicas switch at the same op.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Schema(pub u32);

impl Schema {
    /// The schema of a newly created group.
    pub const FIRST: Self = Self(1);

    /// Returns true if this schema is the one that introduces a feature, or a later one.
    #[inline]
    pub fn has(self, feature: impl Into<Self>) -> bool {
        self >= feature.into()
    }
}

impl Default for Schema {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl Notation for Schema {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        Notation::scan(scanner).map(Self)
    }
}

/// An input to [`ChrApplication::apply`]. Events arrive one at a time, in log order.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event<'a> {
    /// A client's command, in an encoding that the application chooses.
    Command(&'a [u8]),
    /// A timer: consensus time has reached [`ChrApplication::next_wakeup`].
    ///
    /// The event repeats immediately while `next_wakeup` is not later than
    /// [`ApplyContext::timestamp`]. Handle everything that is due, or leave a remainder on purpose
    /// if it is too much for one entry.
    Wakeup,
    /// The final outcome of a side effect that the application emitted.
    ///
    /// An operator can redrive a dead-lettered side effect. The application then receives another
    /// outcome for the same id.
    SideEffect {
        /// The id that [`ApplyContext::emit`] returned.
        id: SideEffectId,
        /// The outcome.
        outcome: &'a SideEffectOutcome,
    },
}

/// The position at which [`ChrApplication::snapshot`] resumes. It is opaque to the kernel. An
/// application usually stores the last key that it wrote.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Cursor(Bytes);

impl Cursor {
    /// The position of the first slice.
    pub const START: Self = Self(Bytes::new());

    /// Returns a cursor that resumes after `last`.
    #[inline]
    pub fn after(last: &impl wire::Encode) -> Self {
        Self(Bytes::from(codec::encode(last)))
    }

    /// Returns the value passed to [`Cursor::after`], or `None` for [`Cursor::START`].
    ///
    /// # Panics
    /// If the value does not decode as `T`. The kernel passes a cursor only to the application that
    /// created it.
    pub fn get<T: wire::Decode<()>>(&self) -> Option<T> {
        if *self == Self::START {
            return None;
        }
        match codec::decode(&self.0) {
            Ok(last) => Some(last),
            Err(error) => panic!("Cursor::get must use the type that was passed to Cursor::after: {error}"),
        }
    }
}

/// The buffer for one slice of a snapshot.
pub type Chunk = alloc::vec::Vec<u8>;

/// A deterministic state machine that Chronon replicates.
///
/// The implementing type holds only code and fixed settings. All mutable data belongs in
/// [`State`](Self::State). The kernel orders commands, deduplicates client retries, stores
/// snapshots, fires timers and delivers side effects.
///
/// # Life cycle
///
/// 1. [`genesis`](Self::genesis) creates the initial state.
/// 2. [`apply`](Self::apply) runs on every replica for each committed [`Event`], in log order.
/// 3. [`query`](Self::query) reads the state on one replica, without a log entry.
/// 4. [`snapshot`](Self::snapshot) serialises the state from time to time. A restarted or lagging
///    replica calls `genesis`, passes a snapshot to [`restore`](Self::restore), and applies the
///    rest of the log.
///
/// All other methods have defaults. Implement [`next_wakeup`](Self::next_wakeup) for timers and
/// [`migrate`](Self::migrate) for upgrades. [`crate::demos`] has complete applications.
///
/// # Determinism
///
/// `apply` must be a pure function of the state, the event and the context. It must give the same
/// result on every replica, in debug and release builds, and when the log is replayed.
///
/// | Instead of | Use |
/// |---|---|
/// | the system clock | [`ApplyContext::timestamp`] |
/// | a random number generator | [`ApplyContext::random`] |
/// | network or file I/O | [`ApplyContext::emit`] |
/// | sleeping or timer threads | [`next_wakeup`](Self::next_wakeup) |
/// | iterating over a `HashMap` | an ordered map from [`crate::collections`] |
///
/// # Panics
///
/// | A panic in | Effect |
/// |---|---|
/// | `apply`, `migrate` | Halts this replica of the group. The node's other groups keep running. |
/// | `query`, `is_query_ready` | Fails that query. |
/// | any other method | Stops the node. |
///
/// The other methods must not panic on any input, because they belong to no event that an operator
/// could skip.
pub trait ChrApplication: Clone {
    /// The newest schema that this build supports. The build must also support all earlier ones.
    ///
    /// A group starts at [`Schema::FIRST`]. It moves to a later schema when an operator activates
    /// it, on all replicas at the same op. Gate each change of behaviour on
    /// [`ApplyContext::schema`], so that old and new builds agree during a rolling upgrade.
    const SCHEMA: Schema;
    /// The replicated state.
    ///
    /// The kernel clones it for each snapshot and serialises the clone while the original keeps
    /// changing. Cloning should therefore be cheap, as it is for the maps and sets in
    /// [`crate::collections`].
    type State: Clone;
    /// The argument of [`ChrApplication::query`].
    type QueryRequest: wire::Decode<()> + Clone;
    /// The result of [`ChrApplication::query`].
    type QueryResponse: wire::Encode;
    /// A deterministic rejection of an event or of a snapshot slice. The client of a rejected
    /// command receives it encoded, in [`Outcome::Refused`](super::Outcome::Refused).
    type Error: wire::Encode;

    /// Returns the initial state of a group, in [`Schema::FIRST`].
    fn genesis(&self, group: &GroupInit) -> Self::State;

    /// Applies a committed event and returns the reply.
    ///
    /// The reply to a command goes to the client. The kernel also caches it, so a retried command
    /// gets the same reply and is not applied twice. Replies to other events are discarded. A reply
    /// or an encoded error larger than [`ANSWER_BYTES_MAX`](super::ANSWER_BYTES_MAX) halts the
    /// replica.
    ///
    /// # Errors
    /// Return an error to reject the event. The state must then be unchanged: the kernel does not
    /// roll it back, so validate before you mutate. The kernel does discard any emitted side
    /// effects.
    ///
    /// # Panics
    /// Implementations should not panic. A panic halts the replica at this event. An operator can
    /// then have the log skip the event.
    fn apply(
        &self,
        state: &mut Self::State,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, Self::Error>;

    /// Answers a read-only query from the current state.
    fn query(
        &self,
        state: &Self::State,
        request: Self::QueryRequest,
        ctx: &mut QueryContext,
    ) -> Self::QueryResponse;

    /// Appends the snapshot slice that starts at `from` to `out`. Returns the cursor of the next
    /// slice, or `None` after the last one.
    ///
    /// The first call gets [`Cursor::START`], and all calls for one snapshot see the same state.
    /// Equal states must produce equal bytes. Each call blocks the node, so aim for about 64 KiB
    /// per slice. [`write_rows`](super::write_rows) does this for a state made of rows.
    fn snapshot(&self, state: &Self::State, from: Cursor, out: &mut Chunk) -> Option<Cursor>;

    /// Loads one snapshot slice, written under schema `from`, into `state`.
    ///
    /// The state starts as the result of [`genesis`](Self::genesis), and slices arrive in the order
    /// in which they were written. Also rebuild derived data that the slices omit, such as an index
    /// of due times. The simulator reports a restored state that differs as `RestoreKeepsState`.
    ///
    /// # Errors
    /// If `chunk` is not a valid slice of schema `from`.
    fn restore(&self, state: &mut Self::State, from: Schema, chunk: &[u8]) -> Result<(), Self::Error>;

    /// Converts the state from schema `from` to the later schema `to` when an operator activates
    /// `to`.
    ///
    /// `to` is at most [`ChrApplication::SCHEMA`] and may be several versions ahead of `from`. This
    /// method must be deterministic, like `apply`. The default does nothing.
    fn migrate(&self, _state: &mut Self::State, _from: Schema, _to: Schema) {}

    /// Returns the oldest schema under which the group serves. The default is [`Schema::FIRST`].
    ///
    /// A primary activates it before any other entry, without asking which builds the members run, and linearizable
    /// queries wait for that. Older entries still replay under their own schema. The result must not change during
    /// the life of a group.
    fn least_schema(&self, _state: &Self::State) -> Schema {
        Schema::FIRST
    }

    /// Returns true (the default) if the log archive retains its configured number of chunks even
    /// when the state refers to none of them.
    ///
    /// With false, a node deletes the chunks below [`ChrApplication::oldest_referenced_op`] within
    /// seconds. The result must not change during the life of a group.
    fn keeps_history(&self, _state: &Self::State) -> bool {
        true
    }

    /// Returns true if a long-polled query ([`crate::node`]'s `Freshness::Awaited`) has a result.
    /// The node holds the query until then. By default every query is ready.
    fn is_query_ready(&self, _state: &Self::State, _request: &Self::QueryRequest) -> bool {
        true
    }

    /// Unstable: the first schema whose builds implement [`Self::reset_time`]. With one, a large jump of the clocks
    /// waits for an operator.
    #[doc(hidden)]
    const TIME_RESET: Option<Schema> = None;

    /// Unstable: adapts the times in the state, because consensus time goes back.
    #[doc(hidden)]
    fn reset_time(&self, _state: &mut Self::State, _reset: TimeReset) {}

    /// Unstable: tells the state that the group was rebuilt, and may have lost committed entries at this point.
    #[doc(hidden)]
    fn note_rebuild(&self, _state: &mut Self::State, _now: Timestamp) {}

    /// Unstable: returns the request for a frozen state that a query carries. The node then answers it.
    #[doc(hidden)]
    fn freeze_request(&self, _state: &Self::State, _request: &Self::QueryRequest) -> Option<FreezeRequest> {
        None
    }

    /// Unstable: returns the request for items of the log that a query carries. The node then answers it.
    #[doc(hidden)]
    fn excerpt_request(&self, _state: &Self::State, _request: &Self::QueryRequest) -> Option<ExcerptRequest> {
        None
    }

    /// Unstable: returns the functions that find the items of commands. The directory then takes format 17.
    #[doc(hidden)]
    fn slicer(&self, _state: &Self::State) -> Option<Slicer> {
        None
    }

    /// Unstable: numbers the parts of the state whose change can make a long poll ready. `None` is all of it.
    #[doc(hidden)]
    fn watched_parts(&self, _state: &Self::State, _request: &Self::QueryRequest) -> Option<Vec<u32>> {
        None
    }

    /// Unstable: numbers the parts that the entries after `_op` may have changed. `None` is all of them.
    #[doc(hidden)]
    fn parts_changed_after(&self, _state: &Self::State, _op: Op) -> Option<Vec<u32>> {
        None
    }

    /// Returns the state as tables whose rows can [move to disk](super::runs), or `None` (the default) to keep it
    /// in memory.
    ///
    /// A build without these methods cannot follow such a log. If the group has run one, return `None` until a new
    /// schema is active.
    fn tiered<'a>(&self, _state: &'a Self::State) -> Option<&'a dyn Tiered> {
        None
    }

    /// Like [`ChrApplication::tiered`]. Both must agree.
    fn tiered_mut<'a>(&self, _state: &'a mut Self::State) -> Option<&'a mut dyn Tiered> {
        None
    }

    /// Declares the rows that the events of one entry will use. `now` is that entry's timestamp.
    ///
    /// The state is that before the first event. A row that one event adds or changes is in memory for the next.
    fn declare_for_entry(
        &self,
        _state: &Self::State,
        _events: &[Upcoming<'_>],
        _now: Timestamp,
        _needs: &mut Needs,
    ) {
    }

    /// Declares the rows that [`ChrApplication::query`] and [`ChrApplication::is_query_ready`] will use.
    fn declare_for_query(&self, _state: &Self::State, _request: &Self::QueryRequest, _needs: &mut Needs) {}

    /// Returns the oldest op whose log entry the state still refers to, or `None` (the default) if
    /// there is none.
    ///
    /// Implement this if the state stores log positions instead of copies of payloads. The archive
    /// retains every entry from that op on, even beyond its length limit.
    fn oldest_referenced_op(&self, _state: &Self::State) -> Option<Op> {
        None
    }

    /// Returns true if the command is accepted while a quorum's disks are full. Allow only small
    /// commands that free space or let consumers progress. The default allows none.
    fn allowed_when_disk_full(&self, _state: &Self::State, _command: &[u8]) -> bool {
        false
    }

    /// Returns the consensus time at which the application wants an [`Event::Wakeup`], or `None`
    /// (the default) for no timer.
    ///
    /// After a wake-up, the result must be `None` or later than that wake-up's
    /// [`ApplyContext::timestamp`], unless `apply` left work over for another entry. A wake-up that
    /// changes nothing, such as one that `apply` rejects, repeats forever and appends a log entry
    /// each time. The simulator reports this as `WakeupMovesOn`.
    fn next_wakeup(&self, _state: &Self::State) -> Option<Timestamp> {
        None
    }
}

/// The context of [`ChrApplication::apply`]: deterministic time and randomness, the event's log
/// position, and a way to emit side effects.
#[derive(Debug)]
pub struct ApplyContext<'a> {
    pub(in crate::kernel) group: &'a GroupInit,
    pub(in crate::kernel) op: Op,
    pub(in crate::kernel) index: u32,
    pub(in crate::kernel) timestamp: Timestamp,
    pub(in crate::kernel) schema: Schema,
    pub(in crate::kernel) emitted: Emitted,
}

/// The side effects that one event emits.
#[derive(Debug)]
pub(in crate::kernel) struct Emitted {
    /// Number of side effects that earlier events of the same op emitted.
    pub first: u32,
    pub side_effects: Vec<SideEffect>,
}

impl ApplyContext<'_> {
    /// Schedules an action outside the cluster and returns its id.
    ///
    /// The primary attempts the side effect until an executor reports success or it is
    /// dead-lettered. Either way the application receives an [`Event::SideEffect`]. Attempts can
    /// repeat, so the receiver should use the id as an idempotency key. If `apply` returns an
    /// error, the side effect is discarded.
    pub fn emit(&mut self, side_effect: SideEffect) -> SideEffectId {
        let count = u32::try_from(self.emitted.side_effects.len()).unwrap_or(u32::MAX);
        let place = Place { op: self.op, index: self.emitted.first.saturating_add(count) };
        self.emitted.side_effects.push(side_effect);
        SideEffectId::of(self.group, place)
    }

    /// Returns a copy of this context without the emitted side effects. Use it to apply the same
    /// event to another copy of the state.
    pub fn afresh(&self) -> Self {
        let Self { group, op, index, timestamp, schema, .. } = *self;
        let emitted = Emitted { first: self.emitted.first, side_effects: Vec::new() };
        Self { group, op, index, timestamp, schema, emitted }
    }

    /// Returns the side effects emitted so far, in order.
    pub fn emitted(&self) -> &[SideEffect] {
        &self.emitted.side_effects
    }

    /// Returns the group's bootstrap configuration.
    pub fn group(&self) -> &GroupInit {
        self.group
    }

    /// Returns the op (log position) of the entry being applied.
    pub fn op(&self) -> Op {
        self.op
    }

    /// Returns the zero-based index of the event within its entry.
    pub fn index(&self) -> u32 {
        self.index
    }

    /// Returns the entry's consensus time. It is the same on every replica and increases strictly
    /// with the op.
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// Returns the active schema.
    pub fn schema(&self) -> Schema {
        self.schema
    }

    /// Returns a random number generator that is identical on every replica. Its seed is (cluster,
    /// group, op, index), so two calls during one event return the same stream.
    pub fn random(&self) -> Prng {
        let group: GroupId = self.group.group;
        let key = Hash::of_pieces(&[
            b"chronon apply",
            &self.group.cluster.get().to_le_bytes(),
            &group.get().to_le_bytes(),
            &self.op.get().to_le_bytes(),
            &self.index.to_le_bytes(),
        ]);
        Prng::from_key(*key.as_bytes())
    }
}

/// The context of [`ChrApplication::query`].
#[derive(Debug)]
pub struct QueryContext {
    /// The last op applied to the queried state.
    pub op: Op,
}
