//! The applications built into the `chronon` binary. Each group's [`GroupInit::kind`] selects one.

mod format;
mod model;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;

use bytes::Bytes;

use crate::catalog::{Catalog, CatalogError, CatalogState};
use crate::events::{Events, EventsError, EventsState};
use crate::model::Feature;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::demos::bank::{Bank, BankError, BankState};
use chronon_core::demos::post::{Post, PostError, PostState};
use chronon_core::demos::register::{RegisterError, RegisterState, Registers};
use chronon_core::kernel::runs::{Needs, Tiered, Upcoming};
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, FreezeRequest, QueryContext, Schema,
};
use chronon_core::types::slices::{ExcerptRequest, Slicer};
use chronon_core::types::{GroupInit, Op, TimeReset, Timestamp};
pub use format::{BuiltinQuery, BuiltinView};
use model::{Query, View};

/// The valid values of [`GroupInit::kind`].
pub const KINDS: [&str; 5] = ["bank", "catalog", "events", "post", "register"];

/// An application that dispatches to the built-in application for each group's kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Builtin;

/// The state of the application that a group's kind selects.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum BuiltinState {
    /// The bank example.
    Bank(BankState),
    /// The catalog of the event database.
    Catalog(CatalogState),
    /// A partition of the event database.
    Events(EventsState),
    /// The post office example, which demonstrates side effects.
    Post(PostState),
    /// The key-value register example.
    Register(RegisterState),
    /// A kind that this build does not know. Every replica rejects every command.
    Unknown,
}

/// An error from one of the built-in applications.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum BuiltinError {
    /// An error from the bank.
    #[error(transparent)]
    Bank(#[from] BankError),
    /// An error from the catalog.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// An error from an events partition.
    #[error(transparent)]
    Events(#[from] EventsError),
    /// An error from the post office.
    #[error(transparent)]
    Post(#[from] PostError),
    /// An error from the registers.
    #[error(transparent)]
    Register(#[from] RegisterError),
    /// The group's kind is not one of [`KINDS`].
    #[error("the group is of a kind that this build does not know")]
    UnknownKind,
}

impl BuiltinState {
    fn events(&self) -> Option<&EventsState> {
        if let Self::Events(state) = self { Some(state) } else { None }
    }
}

impl ChrApplication for Builtin {
    const SCHEMA: Schema = Events::SCHEMA;
    const TIME_RESET: Option<Schema> = Some(Feature::TimeResets.first_schema());
    type State = BuiltinState;
    type QueryRequest = BuiltinQuery;
    type QueryResponse = BuiltinView;
    type Error = BuiltinError;

    fn genesis(&self, group: &GroupInit) -> BuiltinState {
        match group.kind.as_str() {
            "bank" => BuiltinState::Bank(Bank.genesis(group)),
            "catalog" => BuiltinState::Catalog(Catalog.genesis(group)),
            "events" => BuiltinState::Events(Events.genesis(group)),
            "post" => BuiltinState::Post(Post.genesis(group)),
            "register" => BuiltinState::Register(Registers.genesis(group)),
            _ => BuiltinState::Unknown,
        }
    }

    fn apply(
        &self,
        state: &mut BuiltinState,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, BuiltinError> {
        match state {
            BuiltinState::Bank(state) => Ok(Bank.apply(state, event, ctx)?),
            BuiltinState::Catalog(state) => Ok(Catalog.apply(state, event, ctx)?),
            BuiltinState::Events(state) => Ok(Events.apply(state, event, ctx)?),
            BuiltinState::Post(state) => Ok(Post.apply(state, event, ctx)?),
            BuiltinState::Register(state) => Ok(Registers.apply(state, event, ctx)?),
            BuiltinState::Unknown => Err(BuiltinError::UnknownKind),
        }
    }

    fn query(&self, state: &BuiltinState, request: BuiltinQuery, ctx: &mut QueryContext) -> BuiltinView {
        let Some(query) = Query::decode(state, &request) else { return BuiltinView::WrongKind };
        let view = match query {
            Query::Access(state, query) => View::Access(state.access_page(&query)),
            Query::Balance(state, account) => View::Balance(Bank.query(state, account, ctx)),
            Query::Coordinator(state, query) => View::Coordinator(state.ask_coordinator(&query)),
            Query::Events(state, query) => View::Events(state.view(&query)),
            Query::Entries(state, query) => View::Entries(state.entries(Catalog.query(state, query, ctx))),
            Query::Letter(state, letter) => View::Letter(Post.query(state, letter, ctx)),
            Query::Placement(state, query) => View::Placement(state.map_view(query)),
            Query::Register(state, key) => View::Register(Registers.query(state, key.clone(), ctx)),
            Query::Topics(state, query) => View::Topics(Catalog.query(state, query.clone(), ctx)),
        };
        view.encode(&request)
    }

    fn snapshot(&self, state: &BuiltinState, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        match state {
            BuiltinState::Bank(state) => Bank.snapshot(state, from, out),
            BuiltinState::Catalog(state) => Catalog.snapshot(state, from, out),
            BuiltinState::Events(state) => Events.snapshot(state, from, out),
            BuiltinState::Post(state) => Post.snapshot(state, from, out),
            BuiltinState::Register(state) => Registers.snapshot(state, from, out),
            BuiltinState::Unknown => None,
        }
    }

    fn restore(&self, state: &mut BuiltinState, from: Schema, chunk: &[u8]) -> Result<(), BuiltinError> {
        match state {
            BuiltinState::Bank(state) => Ok(Bank.restore(state, from, chunk)?),
            BuiltinState::Catalog(state) => Ok(Catalog.restore(state, from, chunk)?),
            BuiltinState::Events(state) => Ok(Events.restore(state, from, chunk)?),
            BuiltinState::Post(state) => Ok(Post.restore(state, from, chunk)?),
            BuiltinState::Register(state) => Ok(Registers.restore(state, from, chunk)?),
            BuiltinState::Unknown => Err(BuiltinError::UnknownKind),
        }
    }

    fn migrate(&self, state: &mut BuiltinState, from: Schema, to: Schema) {
        match state {
            BuiltinState::Catalog(state) => Catalog.migrate(state, from, to),
            BuiltinState::Events(state) => Events.migrate(state, from, to),
            BuiltinState::Bank(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => {}
        }
    }

    fn least_schema(&self, state: &BuiltinState) -> Schema {
        match state {
            BuiltinState::Catalog(state) => Catalog.least_schema(state),
            BuiltinState::Events(state) => Events.least_schema(state),
            BuiltinState::Bank(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => Schema::FIRST,
        }
    }

    fn reset_time(&self, state: &mut BuiltinState, reset: TimeReset) {
        match state {
            BuiltinState::Catalog(state) => state.reset_time(reset),
            BuiltinState::Events(state) => state.reset_time(reset),
            BuiltinState::Bank(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => {}
        }
    }

    fn note_rebuild(&self, state: &mut BuiltinState, now: Timestamp) {
        match state {
            BuiltinState::Catalog(state) => state.skip_lost_numbers(now),
            BuiltinState::Events(state) => state.skip_lost_numbers(),
            BuiltinState::Bank(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => {}
        }
    }

    fn next_wakeup(&self, state: &BuiltinState) -> Option<Timestamp> {
        match state {
            BuiltinState::Bank(state) => Bank.next_wakeup(state),
            BuiltinState::Catalog(state) => Catalog.next_wakeup(state),
            BuiltinState::Events(state) => Events.next_wakeup(state),
            BuiltinState::Post(state) => Post.next_wakeup(state),
            BuiltinState::Register(state) => Registers.next_wakeup(state),
            BuiltinState::Unknown => None,
        }
    }

    fn allowed_when_disk_full(&self, state: &BuiltinState, command: &[u8]) -> bool {
        match state {
            BuiltinState::Catalog(state) => Catalog.allowed_when_disk_full(state, command),
            BuiltinState::Events(state) => Events.allowed_when_disk_full(state, command),
            BuiltinState::Bank(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => false,
        }
    }

    fn keeps_history(&self, state: &BuiltinState) -> bool {
        match state {
            BuiltinState::Events(state) => Events.keeps_history(state),
            BuiltinState::Bank(_)
            | BuiltinState::Catalog(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => true,
        }
    }

    fn oldest_referenced_op(&self, state: &BuiltinState) -> Option<Op> {
        match state {
            BuiltinState::Events(state) => Events.oldest_referenced_op(state),
            BuiltinState::Bank(_)
            | BuiltinState::Catalog(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => None,
        }
    }

    fn is_query_ready(&self, state: &BuiltinState, request: &BuiltinQuery) -> bool {
        match Query::decode(state, request) {
            Some(Query::Coordinator(state, query)) => state.has_coordinator_news(&query),
            Some(Query::Events(state, query)) => state.is_query_ready(&query),
            _ => true,
        }
    }

    fn freeze_request(&self, state: &BuiltinState, request: &BuiltinQuery) -> Option<FreezeRequest> {
        match state {
            BuiltinState::Catalog(_) | BuiltinState::Events(_) => request.freeze_request(),
            BuiltinState::Bank(_)
            | BuiltinState::Post(_)
            | BuiltinState::Register(_)
            | BuiltinState::Unknown => None,
        }
    }

    fn excerpt_request(&self, state: &BuiltinState, request: &BuiltinQuery) -> Option<ExcerptRequest> {
        state.events().and_then(|_| request.excerpt_request())
    }

    fn slicer(&self, state: &BuiltinState) -> Option<Slicer> {
        state.events()?.slicer()
    }

    fn tiered<'a>(&self, state: &'a BuiltinState) -> Option<&'a dyn Tiered> {
        Events.tiered(state.events()?)
    }

    fn tiered_mut<'a>(&self, state: &'a mut BuiltinState) -> Option<&'a mut dyn Tiered> {
        if let BuiltinState::Events(state) = state { Events.tiered_mut(state) } else { None }
    }

    fn declare_for_entry(
        &self,
        state: &BuiltinState,
        events: &[Upcoming<'_>],
        now: Timestamp,
        needs: &mut Needs,
    ) {
        if let BuiltinState::Events(state) = state {
            Events.declare_for_entry(state, events, now, needs);
        }
    }

    fn declare_for_query(&self, state: &BuiltinState, request: &BuiltinQuery, needs: &mut Needs) {
        if let Some(Query::Events(state, query)) = Query::decode(state, request) {
            state.declare_for_query(&query, needs);
        }
    }

    fn watched_parts(&self, state: &BuiltinState, request: &BuiltinQuery) -> Option<Vec<u32>> {
        match Query::decode(state, request)? {
            Query::Events(state, query) => state.watched_by(&query),
            _ => None,
        }
    }

    fn parts_changed_after(&self, state: &BuiltinState, op: Op) -> Option<Vec<u32>> {
        state.events()?.partitions_touched_after(op)
    }
}
