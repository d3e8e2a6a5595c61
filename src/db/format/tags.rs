//! All prefixes that select a family of commands or queries.
//!
//! A command of schema 1 starts with its variant index, a `u32`. Each later family has a far higher
//! number there, so an earlier build finds its commands malformed. Tags are unique within an
//! application, whose decoder matches on all of them.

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

// The node's own queries, to the catalog or the event database, and its answers.
pub(crate) const FREEZE_QUERY: u8 = b'F';
pub(crate) const FREEZE_ANSWER: u32 = 0x46 << 16;
pub(crate) const EXCERPT_QUERY: u8 = b'X';
pub(crate) const EXCERPT_ANSWER: u32 = 0x58 << 16;
pub(crate) const REPAIR: u32 = 0x52 << 16;

/// Splits a command's body into its tag and the rest.
pub(crate) fn split(body: &[u8]) -> Option<(u32, &[u8])> {
    body.split_first_chunk().map(|(tag, rest)| (u32::from_le_bytes(*tag), rest))
}

/// Returns the rest of a command's body, if it has this tag.
pub(crate) fn strip(body: &[u8], tag: u32) -> Option<&[u8]> {
    body.strip_prefix(&tag.to_le_bytes())
}
