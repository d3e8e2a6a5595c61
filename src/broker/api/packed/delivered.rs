//! The event of a delivery. A front end can encode it straight from the bytes of its log entry.

use std::fmt;
use std::ops::Deref;
use std::sync::OnceLock;

use chronon_core::codec::wire::error::EncodeError;
use chronon_core::codec::wire::{Encode, Encoder, Writer as _};
use chronon_core::types::Nanos;
use chronon_db::events::{EventData, EventRef, OptionalFields, PackedEvent};

use crate::trace_context::Traced;

/// An event that is decoded when it is first dereferenced. Its own methods decode nothing.
#[derive(Clone)]
pub struct DeliveredEvent(Content);

#[derive(Clone)]
enum Content {
    Packed(PackedEvent, OnceLock<Box<EventData>>),
    Decoded(Box<EventData>),
}

impl DeliveredEvent {
    /// Borrows the parts.
    #[inline]
    pub fn borrowed(&self) -> EventRef<'_> {
        match &self.0 {
            Content::Packed(packed, _) => packed.borrowed(),
            Content::Decoded(event) => event.borrowed(),
        }
    }

    /// Returns the event as an object.
    pub fn into_data(self) -> EventData {
        match self.0 {
            Content::Packed(packed, _) => packed.decode(),
            Content::Decoded(event) => *event,
        }
    }

    /// Returns the event's bytes in the log, unless it has been taken out of those.
    #[inline]
    pub(crate) fn packed(&self) -> Option<&PackedEvent> {
        match &self.0 {
            Content::Packed(packed, _) => Some(packed),
            Content::Decoded(_) => None,
        }
    }

    #[inline]
    pub(crate) fn optional_fields(&self) -> Option<&OptionalFields> {
        if self.packed().is_some() { None } else { self.fields.as_deref() }
    }

    #[inline]
    pub(crate) fn timeout(&self) -> Option<Nanos> {
        self.optional_fields()?.job.as_ref()?.timeout
    }

    #[inline]
    pub(crate) fn traced(&self) -> Option<Traced> {
        if self.packed().is_none_or(PackedEvent::has_meta) { Traced::of(&self.borrowed()) } else { None }
    }

    /// Applies a change that affects only events with optional fields.
    pub(crate) fn edit_fields(&mut self, edit: fn(&mut EventData)) {
        if let Content::Decoded(event) = &mut self.0 {
            edit(event);
        }
    }
}

impl From<PackedEvent> for DeliveredEvent {
    fn from(packed: PackedEvent) -> Self {
        Self(Content::Packed(packed, OnceLock::new()))
    }
}

impl From<EventData> for DeliveredEvent {
    fn from(event: EventData) -> Self {
        Self(Content::Decoded(Box::new(event)))
    }
}

impl Deref for DeliveredEvent {
    type Target = EventData;

    fn deref(&self) -> &EventData {
        match &self.0 {
            Content::Packed(packed, event) => event.get_or_init(|| Box::new(packed.decode())),
            Content::Decoded(event) => event,
        }
    }
}

impl fmt::Debug for DeliveredEvent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        EventData::fmt(self, formatter)
    }
}

/// Encodes as an [`EventData`].
impl Encode for DeliveredEvent {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Some(packed) = self.packed() else { return EventData::encode(self, encoder) };
        encoder.writer().write(packed.encoded())?;
        self.optional_fields().encode(encoder)
    }
}
