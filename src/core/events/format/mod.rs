//! The log form of the event database's commands.

mod answers;
mod compressed;
mod envelope;
mod families;
mod fields;
mod folded;
mod jobs;
mod packed;
mod positional;
mod published;
mod slices;
#[cfg(test)]
mod tests;

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::codec::{self, CodecError};
use crate::events::api::log_command::LogCommand;
use crate::events::event::FieldTable;
use crate::events::fates::ExtendedCommand;
use crate::events::in_place::JobField;
use crate::events::in_place::{EventInPlace, FieldBytes};
use crate::events::model::Command;
use crate::format::tags;
use crate::model::Form;
use crate::types::usize_of;
pub use answers::FamilyAnswer;
pub use compressed::Compressed;
pub use envelope::{Carriers, Envelope};
pub use families::{Encoding, Family};
use folded::RECORD_META_BYTES_MAX;
pub use folded::RECORD_META_KEY;
pub use packed::{PackedEvent, PackedEvents};
pub use published::PublishedEvents;
pub use slices::ExcerptContent;

impl<'a> Command<'a> {
    /// Decodes a command's body.
    ///
    /// # Errors
    /// [`CodecError`] if the body is malformed.
    pub fn decode(body: &'a [u8]) -> Result<Self, CodecError> {
        Ok(Self::decode_with_fields(body)?.0)
    }

    /// Like [`Self::decode`], with the optional fields of the command's events.
    ///
    /// # Errors
    /// [`CodecError`] if the body is malformed.
    pub fn decode_with_fields(body: &'a [u8]) -> Result<(Self, FieldTable), CodecError> {
        let (command, envelope) = Self::decode_with_envelope(body)?;
        Ok((command, envelope.events))
    }

    pub(super) fn decode_with_envelope(body: &'a [u8]) -> Result<(Self, Envelope), CodecError> {
        if let Some(compressed) = Compressed::of(body) {
            return match Command::decode_with_envelope(&compressed.expand()?)? {
                (Command::Log(restore @ LogCommand::Restore { .. }), envelope) => {
                    Ok((Self::Log(restore), envelope))
                }
                _ => Err(CodecError::Malformed("only a restore is compressed".into())),
            };
        }
        let (envelope, body) = Envelope::open(body)?;
        let mut command = Self::decode_positional(body)?;
        if envelope.has_lifted_values() {
            envelope.fold(command.carriers())?;
        }
        let hash_count = envelope.hashes.len();
        if hash_count > 0 && !matches!(&command, Self::Publish(publish) if publish.events.len() == hash_count)
        {
            return Err(CodecError::Malformed("the hashes do not match the events".into()));
        }
        let fields = &envelope.events;
        let Some(last) = fields.0.last() else { return Ok((command, envelope)) };
        let no_event = || CodecError::Malformed("optional fields belong to no event".into());
        if let Self::Publish(publish) = &mut command {
            for row in &fields.0 {
                let event = publish.events.get_mut(usize_of(u64::from(row.item))).ok_or_else(no_event)?;
                event.field_bytes = FieldBytes(row.bytes);
                event.job = JobField::of(row);
            }
        } else if usize_of(u64::from(last.item)) >= command.owned_events().len() {
            return Err(no_event());
        }
        Ok((command, envelope))
    }

    fn decode_positional(body: &'a [u8]) -> Result<Self, CodecError> {
        match tags::split(body) {
            Some((tags::PUBLISH, rest)) => {
                // The derived decoder says what is wrong.
                positional::publish(rest).map_or_else(|| codec::decode_in_place(rest), Ok).map(Self::Publish)
            }
            Some((tags::EXTENDED, rest)) => codec::decode(rest).map(Self::Extended),
            Some((tags::LOG, rest)) => codec::decode(rest).map(Self::Log),
            _ => codec::decode(body).map(Self::Base),
        }
    }

    /// Decodes a valid [`Command::Log`] whose events have no optional fields. It decodes no other command.
    pub fn decode_log(body: &[u8]) -> Option<LogCommand> {
        let (envelope, body) =
            Envelope::open(body).ok().filter(|(envelope, _)| envelope.events.0.is_empty())?;
        let mut command: LogCommand = codec::decode(tags::strip(body, tags::LOG)?).ok()?;
        envelope.fold(command.carriers()).ok()?;
        Some(command)
    }

    /// Returns the name of the first partition that the command concerns.
    pub(super) fn partition_name(&mut self) -> Option<&String> {
        self.carriers().names.into_iter().next().map(|name| &*name)
    }

    fn carriers(&mut self) -> Carriers<'_> {
        match self {
            Self::Publish(publish) => families::named(vec![publish.topic.to_mut()]),
            Self::Base(command) => command.carriers(),
            Self::Extended(command) => command.carriers(),
            Self::Log(command) => command.carriers(),
        }
    }
}

impl ExtendedCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::EXTENDED, self))
    }

    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        if Form::of(body) == Form::Tagged
            && let Ok(Command::Extended(command)) = Command::decode(body)
        {
            return Some(Ok(command));
        }
        tags::strip(body, tags::EXTENDED).map(codec::decode)
    }
}

impl LogCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::LOG, self))
    }
}

impl EventInPlace<'_> {
    /// Returns the bytes of the meta that hold a Kafka record in the form of schema 2.
    pub(in crate::events) fn folded_record_bytes(&self) -> usize {
        let record = self.meta.iter().find(|(key, _)| *key == RECORD_META_KEY);
        record.map_or(0, |(_, value)| value.len().min(RECORD_META_BYTES_MAX))
    }
}
