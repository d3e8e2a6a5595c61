//! The applications built into the `chronon` binary. Each group's [`GroupInit::kind`] selects one.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::catalog::access::{AccessPage, AccessQuery};
use crate::catalog::{Catalog, CatalogError, CatalogQuery, CatalogState, Layout, Topic};
use crate::codec;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::coordinator::{Coordinated, CoordinatorQuery};
use crate::demos::bank::{Bank, BankError, BankState};
use crate::demos::post::{Letter, Post, PostError, PostState};
use crate::demos::register::{RegisterError, RegisterState, Registers};
use crate::events::{Events, EventsError, EventsQuery, EventsState, EventsView, FateQuery, FateView};
use crate::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema, SideEffectId};
use crate::placement::{MapQuery, MapView};
use crate::types::{Blob, GroupInit, Op, Timestamp};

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

/// A query to one of the built-in applications.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum BuiltinQuery {
    /// Reads the balance of a bank account.
    Balance {
        /// The account number.
        account: u64,
    },
    /// Queries the catalog of the event database.
    Catalog(CatalogQuery),
    /// Queries a partition of the event database.
    Events(EventsQuery),
    /// Reads a register. A group of kind `events` decodes the key as a [`FateQuery`], and one of
    /// kind `catalog` as an [`AccessQuery`].
    Value {
        /// The register's key.
        key: Blob,
    },
    /// Reads the state of a post office letter.
    Letter {
        /// The id of the side effect that delivers the letter.
        letter: SideEffectId,
    },
}

impl BuiltinQuery {
    /// Wraps a fate query. It travels as a `Value` query because this enum cannot gain a variant.
    pub fn fates(query: &FateQuery) -> Self {
        Self::Value { key: Blob::from(codec::encode(query)) }
    }

    /// Wraps a query for the catalog's placement map in the same way.
    pub fn placement(query: MapQuery) -> Self {
        Self::Value { key: Blob::from(query.key()) }
    }

    /// Wraps a query for topics in the same way, so that the answer includes their layouts.
    pub fn layouts(query: &CatalogQuery) -> Self {
        Self::Value { key: Blob::from(query.layouts_key()) }
    }

    /// Wraps a query for the catalog's coordinator in the same way.
    pub fn coordinator(query: &CoordinatorQuery) -> Self {
        Self::Value { key: Blob::from(query.key()) }
    }

    /// Wraps a query for the catalog's access state in the same way.
    pub fn access(query: &AccessQuery) -> Self {
        Self::Value { key: Blob::from(codec::encode(query)) }
    }
}

/// The answer to a [`BuiltinQuery`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum BuiltinView {
    /// The account's balance, if it is open.
    Balance(Option<u64>),
    /// Topics with their names.
    Topics(Vec<(String, Topic)>),
    /// The answer from a partition of the event database.
    Events(EventsView),
    /// The register's value, if it is set. A group of kind `events` answers with an encoded
    /// [`FateView`], and one of kind `catalog` with an [`AccessPage`].
    Value(Option<Blob>),
    /// The letter, if it is still retained.
    Letter(Option<Letter>),
    /// The query does not apply to the group's kind.
    WrongKind,
}

impl BuiltinView {
    /// Unwraps the answer to [`BuiltinQuery::fates`]. Returns `None` for any other answer.
    pub fn fates(&self) -> Option<FateView> {
        let Self::Value(Some(value)) = self else { return None };
        codec::decode(value.as_slice()).ok()
    }

    /// Unwraps the answer to [`BuiltinQuery::placement`]. Returns `None` for any other answer.
    pub fn placement(&self) -> Option<MapView> {
        let Self::Value(Some(value)) = self else { return None };
        codec::decode(value.as_slice()).ok()
    }

    /// Unwraps the answer to [`BuiltinQuery::layouts`]. Returns `None` for any other answer.
    pub fn layouts(&self) -> Option<Vec<(String, Topic, Layout)>> {
        let Self::Value(Some(value)) = self else { return None };
        codec::decode(value.as_slice()).ok()
    }

    /// Unwraps the answer to [`BuiltinQuery::coordinator`]. Returns `None` for any other answer.
    pub fn coordinator(&self) -> Option<Coordinated> {
        let Self::Value(Some(value)) = self else { return None };
        codec::decode(value.as_slice()).ok()
    }

    /// Unwraps the answer to [`BuiltinQuery::access`]. Returns `None` for any other answer.
    pub fn access(&self) -> Option<AccessPage> {
        let Self::Value(Some(value)) = self else { return None };
        codec::decode(value.as_slice()).ok()
    }
}

/// An error from one of the built-in applications.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "crate::codec::wire")]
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

impl ChrApplication for Builtin {
    const SCHEMA: Schema = Events::SCHEMA;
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
        match (state, request) {
            (BuiltinState::Bank(state), BuiltinQuery::Balance { account }) => {
                BuiltinView::Balance(Bank.query(state, account, ctx))
            }
            (BuiltinState::Catalog(state), BuiltinQuery::Catalog(query)) => {
                BuiltinView::Topics(Catalog.query(state, query, ctx))
            }
            (BuiltinState::Catalog(state), BuiltinQuery::Value { key })
                if let Some(query) = MapQuery::read(key.as_slice()) =>
            {
                BuiltinView::Value(Some(Blob::from(codec::encode(&state.map_view(query)))))
            }
            (BuiltinState::Catalog(state), BuiltinQuery::Value { key }) => {
                if let Some(query) = CoordinatorQuery::read(key.as_slice()) {
                    return BuiltinView::Value(Some(Blob::from(codec::encode(
                        &state.ask_coordinator(&query),
                    ))));
                }
                if let Some(query) = CatalogQuery::read_layouts_key(key.as_slice()) {
                    let topics = state.with_layouts(Catalog.query(state, query, ctx));
                    return BuiltinView::Value(Some(Blob::from(codec::encode(&topics))));
                }
                match codec::decode(key.as_slice()) {
                    Ok(query) => {
                        BuiltinView::Value(Some(Blob::from(codec::encode(&state.access_page(&query)))))
                    }
                    Err(_) => BuiltinView::WrongKind,
                }
            }
            (BuiltinState::Events(state), BuiltinQuery::Events(query)) => {
                BuiltinView::Events(Events.query(state, query, ctx))
            }
            (BuiltinState::Events(state), BuiltinQuery::Value { key }) => match codec::decode(key.as_slice())
            {
                Ok(query) => BuiltinView::Value(Some(Blob::from(codec::encode(&state.fates(&query))))),
                Err(_) => BuiltinView::WrongKind,
            },
            (BuiltinState::Post(state), BuiltinQuery::Letter { letter }) => {
                BuiltinView::Letter(Post.query(state, letter, ctx))
            }
            (BuiltinState::Register(state), BuiltinQuery::Value { key }) => {
                BuiltinView::Value(Registers.query(state, key, ctx))
            }
            (
                BuiltinState::Bank(_)
                | BuiltinState::Catalog(_)
                | BuiltinState::Events(_)
                | BuiltinState::Post(_)
                | BuiltinState::Register(_)
                | BuiltinState::Unknown,
                _,
            ) => BuiltinView::WrongKind,
        }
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

    fn relieves(&self, state: &Self::State, command: &[u8]) -> bool {
        self.allowed_when_disk_full(state, command)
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

    fn refers_from(&self, state: &Self::State) -> Option<Op> {
        self.oldest_referenced_op(state)
    }

    fn is_query_ready(&self, state: &BuiltinState, request: &BuiltinQuery) -> bool {
        match (state, request) {
            (BuiltinState::Events(state), BuiltinQuery::Events(request)) => {
                Events.is_query_ready(state, request)
            }
            (BuiltinState::Events(state), BuiltinQuery::Value { key }) => {
                codec::decode(key.as_slice()).ok().is_none_or(|query| state.has_fate_news(&query))
            }
            (BuiltinState::Catalog(state), BuiltinQuery::Value { key }) => {
                CoordinatorQuery::read(key.as_slice()).is_none_or(|query| state.has_coordinator_news(&query))
            }
            (
                BuiltinState::Bank(_)
                | BuiltinState::Catalog(_)
                | BuiltinState::Events(_)
                | BuiltinState::Post(_)
                | BuiltinState::Register(_)
                | BuiltinState::Unknown,
                _,
            ) => true,
        }
    }

    fn has_news(&self, state: &Self::State, request: &Self::QueryRequest) -> bool {
        self.is_query_ready(state, request)
    }
}
