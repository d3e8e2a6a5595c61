//! Every query of the built-in applications, and its answer.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

use crate::catalog::access::{AccessPage, AccessQuery};
use crate::catalog::{CatalogQuery, CatalogState, Topic, TopicEntry};
use crate::coordinator::{Coordinated, CoordinatorQuery};
use crate::events::{EventsQuery, EventsState, EventsView};
use crate::placement::{MapQuery, MapView};
use chronon_core::demos::bank::BankState;
use chronon_core::demos::post::{Letter, PostState};
use chronon_core::demos::register::RegisterState;
use chronon_core::kernel::SideEffectId;
use chronon_core::types::Blob;

/// A decoded query, with the state that answers it.
pub(super) enum Query<'a> {
    Access(&'a CatalogState, AccessQuery),
    Balance(&'a BankState, u64),
    Coordinator(&'a CatalogState, CoordinatorQuery),
    Events(&'a EventsState, Cow<'a, EventsQuery>),
    Entries(&'a CatalogState, CatalogQuery),
    Letter(&'a PostState, SideEffectId),
    Placement(&'a CatalogState, MapQuery),
    Register(&'a RegisterState, &'a Blob),
    Topics(&'a CatalogState, &'a CatalogQuery),
}

/// The answer to the [`Query`] of the same name.
pub(super) enum View {
    Access(AccessPage),
    Balance(Option<u64>),
    Coordinator(Coordinated),
    Events(EventsView),
    Entries(Vec<TopicEntry>),
    Letter(Option<Letter>),
    Placement(MapView),
    Register(Option<Blob>),
    Topics(Vec<(String, Topic)>),
}
