//! Unstable: the stored forms of an event's optional fields, of backups, and of the field that an error blames.

pub mod backup;
mod errors;
pub mod history;
mod meta;
mod secrets;
#[cfg(test)]
mod tests;

use chronon_core::types::Blob;
use chronon_db::events::{
    Encoding, EventData, EventName, EventsCommand, FieldTable, NewEvent, OptionalFields,
};

pub(crate) use errors::blamed_field;
pub use meta::unfold;
pub(crate) use meta::{remove_unreadable_terms, unreadable_terms};
pub use secrets::hide_headers_in;

/// Prepares the events of one command, in the order of their `Stored::item`.
#[derive(Default)]
pub(crate) struct Packer {
    next_item: u32,
    pub fields: FieldTable,
}

/// Returns the body of the command that `make` builds from packed events.
pub(crate) fn packed<C: Into<EventsCommand>>(
    encoding: Encoding,
    make: impl FnOnce(&mut Packer) -> C,
) -> Blob {
    let mut packer = Packer::default();
    let command = make(&mut packer);
    encoding.encode_with(command.into(), packer.fields)
}

impl Packer {
    /// Returns the part of the next event that belongs in the command itself.
    pub(crate) fn pack(&mut self, event: EventData) -> NewEvent {
        let (positional, fields) = event.into_parts();
        if let Some(fields) = fields {
            self.fields.push(self.next_item, fields);
        }
        self.next_item += 1;
        positional
    }
}

/// Reverses [`Packer::pack`], and reads the folded form too. It moves the event's content out of its command.
pub(crate) fn unpack(positional: &mut NewEvent, fields: Option<Box<OptionalFields>>) -> EventData {
    let name = EventName { partition_key: String::new(), message_id: String::new() };
    let emptied = NewEvent {
        name,
        ordering_key: String::new(),
        payload: Blob::default(),
        meta: Vec::new(),
        ..*positional
    };
    let mut event = EventData::from_parts(std::mem::replace(positional, emptied), fields);
    unfold(&mut event);
    event
}
