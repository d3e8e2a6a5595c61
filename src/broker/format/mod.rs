//! Unstable: the stored forms of an event's optional fields, and of the field that an error blames.
//!
//! Every schema accepts the folded form within its limit of the meta, and a group's schema never falls. A
//! command is therefore valid even if a later schema activates between its encoding and its execution.

mod errors;
mod meta;
mod secrets;
#[cfg(test)]
mod tests;

use chronon_core::events::internal::{EventData, FieldTable, OptionalFields};
use chronon_core::events::{EventName, NewEvent};
use chronon_core::types::Blob;

pub(crate) use errors::blamed_field;
pub use meta::{fold, unfold};
pub(crate) use meta::{remove_unreadable_terms, unreadable_terms};
pub use secrets::hide_headers_in;

/// The form in which a command stores optional fields. Without any, both give the same bytes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Form {
    /// In reserved pairs of the meta.
    Folded,
    /// As tagged fields, which need `Feature::EventFields`.
    Tagged,
}

/// Prepares the events of one command, in the order of their `Stored::item`.
pub(crate) struct Packer {
    form: Form,
    next_item: u32,
    pub fields: FieldTable,
}

impl Form {
    pub(crate) fn packer(self) -> Packer {
        Packer { form: self, next_item: 0, fields: FieldTable::default() }
    }

    /// Returns the body of the command that `encode` makes of packed events.
    pub(crate) fn body(self, encode: impl FnOnce(&mut Packer) -> Vec<u8>) -> Blob {
        let mut packer = self.packer();
        let command = encode(&mut packer);
        packer.fields.seal(command)
    }
}

impl Packer {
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
