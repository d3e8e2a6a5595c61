//! Joins a command's envelope and its positional part into the body of a log entry's command, and parts them again.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::answers::AnswerForm;
use super::commands::{Family, Positional, Read};
use super::compressed::Compressed;
use super::envelope::{Carriers, Encoding, Envelope};
use super::packed::owned;
use super::positional;
use crate::events::api::command::EventsCommand;
use crate::events::api::jobs::WORKER_BYTES_MAX;
use crate::events::api::values::NewEvent;
use crate::events::event::FieldTable;
use crate::events::in_place::{EventInPlace, FieldBytes, JobField, PublishInPlace};
use crate::format::tags;
use crate::model::{Feature, Form, PartitionName};
use chronon_core::codec::{self, CodecError};
use chronon_core::types::{Blob, usize_of};

/// A decoded body.
pub(in crate::events) struct Body<'a> {
    pub content: Content<'a>,
    pub conditions: Encoding,
    /// The optional fields of its events.
    pub fields: FieldTable,
    pub answer_form: AnswerForm,
}

/// A command, or the most frequent one without a copy of its events.
#[expect(
    clippy::large_enum_variant,
    reason = "one body is decoded at a time, and a box would allocate for each"
)]
pub(in crate::events) enum Content<'a> {
    Publish(PublishInPlace<'a>),
    Other(EventsCommand),
}

impl Encoding {
    /// Returns the body of a command whose events have no optional fields.
    pub fn encode(self, command: impl Into<EventsCommand>) -> Blob {
        self.encode_with(command.into(), FieldTable::default())
    }

    /// Returns the body of a command, with the optional fields of its events.
    pub fn encode_with(self, mut command: EventsCommand, events: FieldTable) -> Blob {
        let mut envelope = Envelope { events, conditions: self, ..Envelope::lift(carriers(&mut command)) };
        match &mut command {
            EventsCommand::Attach { worker, .. } | EventsCommand::Claim { worker, .. } => {
                let shortened = |name: &String| name[..name.floor_char_boundary(WORKER_BYTES_MAX)].into();
                envelope.worker = worker.as_ref().filter(|name| !name.is_empty()).map(shortened);
            }
            EventsCommand::Settle { notes, .. } => envelope.reports.clone_from(&notes.reports),
            EventsCommand::Append { changes, .. } => envelope.changes = core::mem::take(changes),
            _ => {}
        }
        codec::encode(&(tags::TAGGED, &envelope, Positional(&command))).into()
    }
}

impl EventsCommand {
    /// Encodes the command for the log, without conditions.
    pub fn body(&self) -> Blob {
        Encoding::default().encode(self.clone())
    }

    /// Decodes a command's body.
    ///
    /// # Errors
    /// [`CodecError`] if the body is malformed.
    pub fn decode(body: &[u8]) -> Result<Self, CodecError> {
        Ok(Self::decode_with_fields(body)?.0)
    }

    /// Like [`Self::decode`], with the optional fields of the command's events.
    ///
    /// # Errors
    /// [`CodecError`] if the body is malformed.
    pub fn decode_with_fields(body: &[u8]) -> Result<(Self, FieldTable), CodecError> {
        let Body { content, fields, .. } = Body::decode(body)?;
        let command = match content {
            Content::Other(command) => command,
            Content::Publish(PublishInPlace { topic, events, .. }) => {
                Self::Publish { topic, events: events.iter().map(owned_event).collect() }
            }
        };
        Ok((command, fields))
    }

    /// Like [`Self::decode`], only for a command that has Kafka batches.
    pub fn decode_append(body: &[u8]) -> Option<Self> {
        let (_, positional) = Envelope::open(body).ok()?;
        tags::strip(tags::strip(positional, tags::LOG)?, tags::LOG_APPEND)?;
        Self::decode(body).ok()
    }
}

impl<'a> Body<'a> {
    pub(in crate::events) fn decode(body: &'a [u8]) -> Result<Self, CodecError> {
        if let Some(compressed) = Compressed::of(body) {
            let expanded = compressed.expand()?;
            let Body { content, conditions, fields, answer_form } = Body::decode(&expanded)?;
            let Content::Other(restore @ EventsCommand::RestoreLog { .. }) = content else {
                return Err(malformed("only a restore is compressed"));
            };
            return Ok(Self { content: Content::Other(restore), conditions, fields, answer_form });
        }
        let (mut envelope, positional) = Envelope::open(body)?;
        let (content, family) = if let Some(rest) = tags::strip(positional, tags::PUBLISH) {
            let publish = positional::publish(rest).ok_or_else(|| malformed("the events are damaged"))?;
            (Content::Publish(complete_publish(publish, &mut envelope)?), Family::First)
        } else {
            let Read(command, family) = codec::decode(positional)?;
            (Content::Other(complete(command, family, &mut envelope)?), family)
        };
        let is_left_over = envelope.worker.is_some()
            || !envelope.reports.is_empty()
            || !envelope.changes.is_empty()
            || !envelope.hashes.is_empty();
        if is_left_over {
            return Err(malformed("a tagged field belongs to another command"));
        }
        let answer_form = AnswerForm { form: Form::of(body), family };
        Ok(Self { content, conditions: envelope.conditions, fields: envelope.events, answer_form })
    }

    /// Returns the features without which the body is malformed, as it is for an earlier build.
    pub(in crate::events) fn features(&self) -> impl Iterator<Item = Feature> {
        let of_bytes = match (self.answer_form.form, self.answer_form.family) {
            (Form::Tagged, _) => Some(Feature::TaggedForm),
            (Form::Folded, Family::First) => None,
            (Form::Folded, Family::Extended) => Some(Feature::Fates),
            (Form::Folded, Family::Log) => Some(Feature::Logs),
        };
        let of_command = match &self.content {
            Content::Publish(_) => None,
            Content::Other(command) => command.feature(),
        };
        of_bytes.into_iter().chain(of_command)
    }
}

impl Content<'_> {
    /// Returns the first partition that the command concerns.
    pub(in crate::events) fn partition(&mut self) -> Option<&PartitionName> {
        match self {
            Self::Publish(publish) => Some(&publish.topic),
            Self::Other(command) => command.partitions_mut().into_iter().next().map(|name| &*name),
        }
    }
}

/// Gives a publish the fields that its envelope has.
fn complete_publish<'a>(
    mut publish: PublishInPlace<'a>,
    envelope: &mut Envelope,
) -> Result<PublishInPlace<'a>, CodecError> {
    if envelope.has_lifted_values() {
        envelope.fill(Carriers { names: vec![&mut publish.topic], config: None })?;
    }
    publish.hashes = core::mem::take(&mut envelope.hashes);
    if !publish.hashes.is_empty() && publish.hashes.len() != publish.events.len() {
        return Err(malformed("the hashes do not match the events"));
    }
    for row in &envelope.events.0 {
        let event = publish.events.get_mut(usize_of(u64::from(row.item))).ok_or_else(no_event)?;
        event.field_bytes = FieldBytes(row.bytes);
        event.job = JobField::of(row);
    }
    Ok(publish)
}

/// Gives any other command the fields that its envelope has.
fn complete(
    mut command: EventsCommand,
    family: Family,
    envelope: &mut Envelope,
) -> Result<EventsCommand, CodecError> {
    if envelope.has_lifted_values() {
        envelope.fill(carriers(&mut command))?;
    }
    if envelope
        .events
        .0
        .last()
        .is_some_and(|last| usize_of(u64::from(last.item)) >= command.events_mut().len())
    {
        return Err(no_event());
    }
    match &mut command {
        EventsCommand::Attach { worker, .. } | EventsCommand::Claim { worker, .. } => {
            *worker = envelope.worker.take();
        }
        EventsCommand::Settle { notes, .. } if family == Family::Extended => {
            notes.reports = core::mem::take(&mut envelope.reports);
        }
        EventsCommand::Append { transaction: None, changes, .. } => {
            *changes = core::mem::take(&mut envelope.changes);
        }
        _ => {}
    }
    Ok(command)
}

fn carriers(command: &mut EventsCommand) -> Carriers<'_> {
    match command {
        EventsCommand::Open { topic, config, .. } => {
            Carriers { names: Vec::from([topic]), config: Some(config) }
        }
        other => Carriers { names: other.partitions_mut(), config: None },
    }
}

fn owned_event(event: &EventInPlace<'_>) -> NewEvent {
    owned(&event.clone().with_fields(None), Bytes::copy_from_slice).into_parts().0
}

fn no_event() -> CodecError {
    malformed("optional fields belong to no event")
}

fn malformed(cause: &str) -> CodecError {
    CodecError::Malformed(cause.into())
}
