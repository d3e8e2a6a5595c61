//! Unstable: the stored forms of an event's optional fields, of backups, and of the field that an error blames.
//!
//! Every schema accepts the folded form within its limit of the meta, and a group's schema never falls. A
//! command is therefore valid even if a later schema activates between its encoding and its execution.

pub mod backup;
mod errors;
pub mod history;
mod meta;
mod secrets;
#[cfg(test)]
mod tests;

use chronon_core::events::{Encoding, EventData, EventName, Family, FieldTable, NewEvent, OptionalFields};
use chronon_core::model::Form;
use chronon_core::types::Blob;

pub(crate) use errors::blamed_field;
pub use meta::{fold, unfold};
pub(crate) use meta::{remove_unreadable_terms, unreadable_terms};
pub use secrets::hide_headers_in;

/// Prepares the events of one command, in the order of their `Stored::item`.
pub(crate) struct Packer {
    form: Form,
    next_item: u32,
    pub fields: FieldTable,
}

/// Returns the body of the command that `make` builds from packed events.
pub(crate) fn packed<F: Family>(encoding: Encoding, make: impl FnOnce(&mut Packer) -> F) -> Blob {
    let mut packer = Packer::new(encoding.form);
    let command = make(&mut packer);
    encoding.encode_with(command, packer.fields)
}

impl Packer {
    pub(crate) fn new(form: Form) -> Self {
        Self { form, next_item: 0, fields: FieldTable::default() }
    }

    /// Returns the part of the next event that belongs in the command itself.
    pub(crate) fn pack(&mut self, mut event: EventData) -> NewEvent {
        if self.form == Form::Folded {
            fold(&mut event);
        }
        let (positional, fields) = event.into_parts();
        if let Some(fields) = fields {
            self.fields.push(self.next_item, fields);
        }
        self.next_item += 1;
        positional
    }
}

/// Reverses [`Packer::pack`] for either form. It moves the event's content out of its command.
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
