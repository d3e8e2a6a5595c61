//! Encodes a `Publish` command, and reads single events from it.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::envelope::Envelope;
use super::families::Encoding;
use super::positional::take_event;
use crate::codec;
use crate::codec::wire::error::EncodeError;
use crate::codec::wire::{Encode, Encoder};
use crate::events::api::command::NewEvent;
use crate::events::event::{EventData, FieldTable};
use crate::events::name::EventName;
use crate::format::tags;
use crate::model::{Form, PartitionName};
use crate::types::Blob;

/// An index of the events in an encoded `Publish` command. It stores only the start of each event.
#[derive(Debug)]
pub struct PublishedEvents {
    pub(super) body: Bytes,
    /// The index of the first event. An excerpt may begin within a command.
    pub(super) first: u32,
    pub(super) starts: Vec<usize>,
    pub(super) fields: FieldTable,
}

/// Encodes as a list of [`NewEvent`], without building one.
struct Positional<'a>(&'a [EventData]);

impl Encode for Positional<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.0.len().encode(encoder)?;
        for EventData { name, ordering_key, due, expires, payload, meta, allow_duplicate, fields: _ } in
            self.0
        {
            (name, ordering_key, due, expires, payload, meta, allow_duplicate).encode(encoder)?;
        }
        Ok(())
    }
}

impl EventData {
    /// Returns the body of a command that publishes events.
    ///
    /// # Panics
    /// If an event has optional fields, and the form is not [`Form::Tagged`].
    pub fn publish_body(encoding: Encoding, partition: PartitionName<'_>, events: &[Self]) -> Blob {
        let mut envelope = Envelope {
            topic_id: encoding.topic_id,
            guard: encoding.guard,
            revision_max: encoding.revision_max,
            ..Envelope::default()
        };
        for (item, event) in (0..).zip(events) {
            if let Some(fields) = &event.fields {
                envelope.events.push(item, fields.clone());
            }
        }
        if encoding.form == Form::Folded {
            assert!(envelope.events.0.is_empty(), "only the tagged form has optional fields");
            return codec::encode(&(tags::PUBLISH, partition.encode(), Positional(events))).into();
        }
        envelope.positions.extend(partition.position.map(Some));
        codec::encode(&(tags::TAGGED, &envelope, tags::PUBLISH, partition.topic, Positional(events))).into()
    }
}

impl PublishedEvents {
    /// Indexes a command body. Returns `None` unless it is a valid `Publish`.
    pub fn of(body: &Bytes) -> Option<Self> {
        let (Envelope { events: fields, .. }, command) = Envelope::open(body).ok()?;
        let mut rest = tags::strip(command, tags::PUBLISH)?;
        let (_topic, count): (&str, u64) = codec::take_in_place(&mut rest).ok()?;
        let start = |_| {
            let start = body.len() - rest.len();
            take_event(&mut rest).map(|_| start)
        };
        Some(Self {
            starts: (0..count).map(start).collect::<Option<_>>()?,
            body: body.clone(),
            first: 0,
            fields,
        })
    }

    /// Unstable: like [`Self::get`], with the optional fields.
    #[doc(hidden)]
    #[inline]
    pub fn event(&self, item: usize) -> Option<EventData> {
        let fields = self.fields.get(u32::try_from(item).ok()?);
        Some(EventData::from_parts(self.get(item)?, fields))
    }

    /// Decodes the event at this index, without copying its payload.
    pub fn get(&self, item: usize) -> Option<NewEvent> {
        let start = *self.starts.get(item.checked_sub(usize::try_from(self.first).ok()?)?)?;
        let event = take_event(&mut &self.body[start..])?;
        Some(NewEvent {
            name: EventName {
                partition_key: owned(event.partition_key),
                message_id: event.message_id.to_string(),
            },
            ordering_key: owned(event.ordering_key),
            due: event.due,
            expires: event.expires,
            payload: Blob(self.body.slice_ref(event.payload)),
            meta: event.meta.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
            allow_duplicate: event.allow_duplicate,
        })
    }
}

/// Most keys are empty, and `to_string` is slow even then.
#[inline]
fn owned(text: &str) -> String {
    if text.is_empty() { String::new() } else { text.to_string() }
}

#[cfg(test)]
mod tests {
    use alloc::string::{String, ToString};
    use alloc::vec;
    use alloc::vec::Vec;

    use super::{FieldTable, PublishedEvents};
    use crate::codec;
    use crate::events::model::Command;
    use crate::events::{Due, EventName, EventsCommand, Expires, NewEvent};
    use crate::types::Blob;

    fn event(message_id: &str) -> NewEvent {
        NewEvent {
            name: EventName { partition_key: "p".to_string(), message_id: message_id.to_string() },
            ordering_key: "k".to_string(),
            due: Due::At(-7),
            expires: Some(Expires::After(9)),
            payload: Blob::from(vec![1, 2, 3]),
            meta: vec![("of".to_string(), "a test".to_string())],
            allow_duplicate: true,
        }
    }

    #[test]
    fn borrowed_decoding_matches_the_encoding() {
        let events = vec![event("a"), NewEvent { expires: None, meta: Vec::new(), ..event("b") }];
        let body = codec::encode(&EventsCommand::Publish { topic: "t".to_string(), events: events.clone() });
        let Ok(Command::Publish(read)) = Command::decode(&body) else { panic!("it publishes") };
        assert_eq!(read.topic, "t");
        assert!(
            read.events.into_iter().eq(events.iter().map(|event| FieldTable::default().in_place(event, 0)))
        );
        let published = PublishedEvents::of(&body.into()).expect("it publishes");
        assert!((0..).map_while(|item| published.get(item)).eq(events));
    }

    #[test]
    fn bytes_that_are_cut_or_left_over_are_malformed() {
        let events = vec![event("a")];
        let mut body = codec::encode(&EventsCommand::Publish { topic: "t".to_string(), events });
        assert!(Command::decode(&body[..body.len() - 1]).is_err());
        body.push(0);
        assert!(Command::decode(&body).is_err());
    }

    #[test]
    fn other_commands_are_left_alone() {
        let event = EventName { partition_key: String::new(), message_id: "a".to_string() };
        let body = codec::encode(&EventsCommand::Cancel { topic: "t".to_string(), event });
        assert!(matches!(Command::decode(&body), Ok(Command::Base(EventsCommand::Cancel { .. }))));
    }
}
