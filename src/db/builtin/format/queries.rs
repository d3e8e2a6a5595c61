//! The queries and answers of version 0.1.0, in which all later ones travel too.

use alloc::string::String;
use alloc::vec::Vec;

use crate::catalog::{CatalogQuery, Topic};
use crate::events::{EventsQuery, EventsView, First};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::demos::post::Letter;
use chronon_core::kernel::SideEffectId;
use chronon_core::types::Blob;

/// A query to one of the built-in applications.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[expect(clippy::large_enum_variant, reason = "a query is encoded or answered at once, and never queued")]
pub enum BuiltinQuery {
    /// Reads the balance of a bank account.
    Balance {
        /// The account number.
        account: u64,
    },
    /// Queries the catalog of the event database.
    Catalog(CatalogQuery),
    /// Queries a partition of the event database. [`Self::events`] makes one.
    Events(First<EventsQuery>),
    /// Reads a register. A group of kind `events` decodes the key as a later `EventsQuery`, and one of
    /// kind `catalog` as an `AccessQuery`.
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

/// The answer to a [`BuiltinQuery`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum BuiltinView {
    /// The account's balance, if it is open.
    Balance(Option<u64>),
    /// Topics with their names.
    Topics(Vec<(String, Topic)>),
    /// The answer from a partition of the event database.
    Events(First<EventsView>),
    /// The register's value, if it is set. A group of kind `events` answers with an encoded
    /// `EventsView`, and one of kind `catalog` with an `AccessPage`.
    Value(Option<Blob>),
    /// The letter, if it is still retained.
    Letter(Option<Letter>),
    /// The query does not apply to the group's kind.
    WrongKind,
}
