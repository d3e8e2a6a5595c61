//! The bytes of the event database's commands, answers and queries.

mod answers;
mod body;
mod commands;
mod compressed;
mod envelope;
mod fields;
mod folded;
mod jobs;
mod layouts;
mod packed;
mod positional;
mod published;
mod queries;
mod slices;
#[cfg(test)]
mod tests;

pub(in crate::events) use body::{Body, Content};
pub use compressed::Compressed;
pub(in crate::events) use envelope::Carriers;
pub use envelope::{Encoding, Envelope};
use folded::RECORD_META_BYTES_MAX;
pub use folded::RECORD_META_KEY;
pub use packed::{PackedEvent, PackedEvents};
pub use published::PublishedEvents;
pub use queries::First;
pub(crate) use queries::Later;
pub use slices::ExcerptContent;

use crate::events::in_place::EventInPlace;

impl EventInPlace<'_> {
    /// Returns the bytes of the meta that hold a Kafka record in the form of schema 2.
    pub(in crate::events) fn folded_record_bytes(&self) -> usize {
        let record = self.meta.iter().find(|(key, _)| *key == RECORD_META_KEY);
        record.map_or(0, |(_, value)| value.len().min(RECORD_META_BYTES_MAX))
    }
}
