//! All prefixes that select a family of commands or queries.
//!
//! A command of schema 1 starts with its variant index, a `u32`. Each later family has a far higher
//! number there, so an earlier build finds its commands malformed. Tags are unique within an
//! application, whose decoder matches on all of them.

pub(crate) use chronon_core::codec::tags::{split, strip};

// Commands of the event database.
/// The variant index of `EventsCommand::Publish`, which is decoded in place.
pub(crate) const PUBLISH: u32 = 1;
/// The variant indexes of the other commands that are cut into slices, each within its family.
pub(crate) const CARRY: u32 = 24;
pub(crate) const EXTENDED_RESTORE: u32 = 5;
pub(crate) const LOG_APPEND: u32 = 0;
pub(crate) const LOG_STAGE: u32 = 1;
pub(crate) const EXTENDED: u32 = 2 << 16;
pub(crate) const LOG: u32 = 3 << 16;
/// A command in an envelope of tagged fields, or the answer to one.
pub(crate) const TAGGED: u32 = 4 << 16;
/// A tagged command that is compressed.
pub(crate) const COMPRESSED: u32 = 5 << 16;

// Commands of the catalog.
pub(crate) const ACCESS: u32 = 2 << 16;
pub(crate) const LAYOUT: u32 = 5 << 16;
pub(crate) const COORDINATOR: u32 = 6 << 16;
pub(crate) const TOPIC_CHANGE: u32 = 7 << 16;
pub(crate) const PLACEMENT: u32 = 0x50 << 16;

// Queries of the catalog. An access query has no tag, and starts with 0 or 1.
pub(crate) const COORDINATOR_QUERY: u8 = b'K';
pub(crate) const PLACEMENT_QUERY: u8 = b'P';
pub(crate) const ENTRIES_QUERY: u8 = b'T';

// The queries that a node answers by itself, for the catalog or the event database.
pub(crate) const FREEZE_QUERY: u8 = b'F';
pub(crate) const EXCERPT_QUERY: u8 = b'X';
