//! Procedures that serve topics as Kafka's logs. `docs/internals/events.md` explains the design.

pub(crate) mod admin;
mod changes;
mod directory;
mod fetch;
mod offsets;
mod produce;
mod scan;

pub(crate) use directory::{describe, note_reachable};
pub(crate) use fetch::fetch;
pub(crate) use offsets::list_offset;
pub(crate) use produce::produce;
pub(crate) use scan::{map_records, read_ahead};
