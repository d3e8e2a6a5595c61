//! The wire form of queries and answers.
//!
//! Those that [`BuiltinQuery`] and [`BuiltinView`] have no variant for travel as a register's key and
//! value. The kind of the consensus group and a tag tell them apart.

mod queries;

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::BuiltinState;
use super::model::{Query, View};
use crate::catalog::access::{AccessPage, AccessQuery};
use crate::catalog::{CatalogQuery, TopicEntry};
use crate::coordinator::{Coordinated, CoordinatorQuery};
use crate::events::{EventsQuery, EventsView, First, Later};
use crate::format::tags;
use crate::placement::{MapQuery, MapView};
use chronon_core::codec;
use chronon_core::kernel::FreezeRequest;
use chronon_core::types::Blob;
use chronon_core::types::slices::ExcerptRequest;
pub use queries::{BuiltinQuery, BuiltinView};

impl<'a> Query<'a> {
    /// Returns `None` for a query that is malformed, or that the group's application does not have.
    #[inline]
    pub(super) fn decode(state: &'a BuiltinState, request: &'a BuiltinQuery) -> Option<Self> {
        Some(match (state, request) {
            (BuiltinState::Bank(state), BuiltinQuery::Balance { account }) => Self::Balance(state, *account),
            (BuiltinState::Catalog(state), BuiltinQuery::Catalog(query)) => Self::Topics(state, query),
            (BuiltinState::Catalog(state), BuiltinQuery::Value { key }) => match key.as_slice() {
                [tags::COORDINATOR_QUERY, rest @ ..] => Self::Coordinator(state, codec::decode(rest).ok()?),
                [tags::ENTRIES_QUERY, rest @ ..] => Self::Entries(state, codec::decode(rest).ok()?),
                [tags::PLACEMENT_QUERY, rest @ ..] => Self::Placement(state, codec::decode(rest).ok()?),
                untagged => Self::Access(state, codec::decode(untagged).ok()?),
            },
            (BuiltinState::Events(state), BuiltinQuery::Events(First(query))) => {
                Self::Events(state, Cow::Borrowed(query))
            }
            (BuiltinState::Events(state), BuiltinQuery::Value { key }) => {
                let Later(query) = codec::decode(key.as_slice()).ok()?;
                Self::Events(state, Cow::Owned(query))
            }
            (BuiltinState::Post(state), BuiltinQuery::Letter { letter }) => Self::Letter(state, *letter),
            (BuiltinState::Register(state), BuiltinQuery::Value { key }) => Self::Register(state, key),
            _ => return None,
        })
    }
}

impl View {
    pub(super) fn encode(self, request: &BuiltinQuery) -> BuiltinView {
        let value = |bytes: Vec<u8>| BuiltinView::Value(Some(Blob::from(bytes)));
        match self {
            Self::Access(page) => value(codec::encode(&page)),
            Self::Balance(balance) => BuiltinView::Balance(balance),
            Self::Coordinator(answer) => value(codec::encode(&answer)),
            Self::Entries(topics) => value(codec::encode(&topics)),
            Self::Events(view) if matches!(request, BuiltinQuery::Events(_)) => {
                BuiltinView::Events(First(view))
            }
            Self::Events(view) => value(codec::encode(&Later(&view))),
            Self::Letter(letter) => BuiltinView::Letter(letter),
            Self::Placement(view) => value(codec::encode(&view)),
            Self::Register(content) => BuiltinView::Value(content),
            Self::Topics(topics) => BuiltinView::Topics(topics),
        }
    }
}

impl BuiltinQuery {
    /// Wraps a query for an events group. Those that version 0.1.0 lacks travel as a `Value` query.
    pub fn events(query: impl Into<EventsQuery>) -> Self {
        let query = query.into();
        if query.is_of_first_family() {
            return Self::Events(First(query));
        }
        Self::Value { key: Blob::from(codec::encode(&Later(&query))) }
    }

    /// Unwraps [`Self::events`]. Only the kind of the group tells whether a query is one.
    pub fn events_query(&self) -> Option<EventsQuery> {
        match self {
            Self::Events(First(query)) => Some(query.clone()),
            Self::Value { key } => codec::decode(key.as_slice()).ok().map(|Later(query)| query),
            Self::Balance { .. } | Self::Catalog(_) | Self::Letter { .. } => None,
        }
    }

    /// Wraps a query for the catalog's placement map in the same way.
    pub fn placement(query: MapQuery) -> Self {
        Self::Value { key: Blob::from(query.key()) }
    }

    /// Returns true if this is a query of [`Self::placement`].
    pub fn is_placement(&self) -> bool {
        let Self::Value { key } = self else { return false };
        matches!(codec::decode::<(_, MapQuery)>(key.as_slice()), Ok((tags::PLACEMENT_QUERY, _)))
    }

    /// Wraps a query for topics in the same way, so that the answer has their whole entries.
    pub fn topic_entries(query: &CatalogQuery) -> Self {
        Self::Value { key: Blob::from(codec::encode(&(tags::ENTRIES_QUERY, query))) }
    }

    /// Wraps a query for the catalog's coordinator in the same way.
    pub fn coordinator(query: &CoordinatorQuery) -> Self {
        Self::Value { key: Blob::from(codec::encode(&(tags::COORDINATOR_QUERY, query))) }
    }

    /// Wraps a request for a frozen state in the same way.
    pub fn freeze(request: &FreezeRequest) -> Self {
        Self::Value { key: Blob::from(codec::encode(&(tags::FREEZE_QUERY, request))) }
    }

    /// Unwraps [`Self::freeze`].
    pub fn freeze_request(&self) -> Option<FreezeRequest> {
        let Self::Value { key } = self else { return None };
        codec::decode(key.as_slice().strip_prefix(&[tags::FREEZE_QUERY])?).ok()
    }

    /// Wraps a request for items of the log in the same way.
    pub fn excerpts(request: &ExcerptRequest) -> Self {
        Self::Value { key: Blob::from(codec::encode(&(tags::EXCERPT_QUERY, request))) }
    }

    /// Unwraps [`Self::excerpts`].
    pub fn excerpt_request(&self) -> Option<ExcerptRequest> {
        let Self::Value { key } = self else { return None };
        codec::take_within::<_, { 64 << 10 }>(&mut key.as_slice().strip_prefix(&[tags::EXCERPT_QUERY])?).ok()
    }

    /// Wraps a query for the catalog's access state in the same way.
    pub fn access(query: &AccessQuery) -> Self {
        Self::Value { key: Blob::from(codec::encode(query)) }
    }
}

impl BuiltinView {
    /// Wraps the answer of an events group in the form that `request` expects.
    pub fn of_events(view: EventsView, request: &BuiltinQuery) -> Self {
        View::Events(view).encode(request)
    }

    /// Unwraps the answer to [`BuiltinQuery::events`]. Returns `None` for any other answer.
    pub fn events(self) -> Option<EventsView> {
        match self {
            Self::Events(First(view)) => Some(view),
            Self::Value(Some(value)) => codec::decode(value.as_slice()).ok().map(|Later(view)| view),
            _ => None,
        }
    }

    /// Unwraps the answer to [`BuiltinQuery::placement`]. Returns `None` for any other answer.
    pub fn placement(&self) -> Option<MapView> {
        let Self::Value(Some(value)) = self else { return None };
        codec::decode(value.as_slice()).ok()
    }

    /// Unwraps the answer to [`BuiltinQuery::topic_entries`]. Returns `None` for any other answer.
    pub fn topic_entries(&self) -> Option<Vec<TopicEntry>> {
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

impl MapQuery {
    /// Encodes the query as the key of a catalog's `Value` query.
    pub fn key(self) -> Vec<u8> {
        codec::encode(&(tags::PLACEMENT_QUERY, self))
    }
}
