//! Reads single events from a `Publish` command.

use alloc::vec::Vec;

use bytes::Bytes;

use super::envelope::Envelope;
use super::packed::{PackedEvent, owned};
use super::positional::take_event;
use crate::events::api::values::NewEvent;
use crate::events::event::{EventData, FieldTable};
use crate::format::tags;
use chronon_core::codec;

/// An index of the events in an encoded `Publish` command. It stores only the start of each event.
#[derive(Debug)]
pub struct PublishedEvents {
    pub(super) body: Bytes,
    /// The index of the first event. An excerpt may begin within a command.
    pub(super) first: u32,
    pub(super) starts: Vec<usize>,
    pub(super) fields: FieldTable,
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

    /// Like [`Self::get`], with the optional fields.
    #[inline]
    pub fn event(&self, item: usize) -> Option<EventData> {
        let fields = self.fields.get(u32::try_from(item).ok()?);
        let event = take_event(&mut &self.body[self.start(item)?..])?.with_fields(None);
        Some(EventData { fields, ..owned(&event, |payload| self.body.slice_ref(payload)) })
    }

    /// Decodes the event at this index, without copying its payload.
    pub fn get(&self, item: usize) -> Option<NewEvent> {
        Some(self.event(item)?.into_parts().0)
    }

    /// Returns an event in its encoding, unless it has optional fields in any form.
    pub fn packed(&self, item: usize) -> Option<PackedEvent> {
        let start = self.start(item)?;
        let mut rest = &self.body[start..];
        let meta = take_event(&mut rest)?.meta;
        let has_folded_fields = meta.iter().any(|(key, _)| key.starts_with('\0'));
        if has_folded_fields || self.fields.row(u32::try_from(item).ok()?).is_some() {
            return None;
        }
        Some(PackedEvent {
            bytes: self.body.slice(start..self.body.len() - rest.len()),
            has_meta: !meta.is_empty(),
        })
    }

    #[inline]
    fn start(&self, item: usize) -> Option<usize> {
        self.starts.get(item.checked_sub(usize::try_from(self.first).ok()?)?).copied()
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec;
    use alloc::vec::Vec;

    use super::{EventData, FieldTable, PublishedEvents};
    use crate::events::format::PackedEvents;
    use crate::events::format::{Body, Content, Encoding};
    use crate::events::{Due, EventName, EventsCommand, Expires, NewEvent};
    use chronon_core::types::Blob;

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
        let body = EventsCommand::Publish { topic: "t".into(), events: events.clone() }.body();
        let Content::Publish(read) = Body::decode(body.as_slice()).unwrap().content else {
            panic!("it publishes")
        };
        assert_eq!(read.topic, "t".into());
        assert!(
            read.events.into_iter().eq(events.iter().map(|event| FieldTable::default().in_place(event, 0)))
        );
        let published = PublishedEvents::of(&body.0).expect("it publishes");
        assert!((0..).map_while(|item| published.get(item)).eq(events));
    }

    #[test]
    fn packed_events_have_the_derived_encoding() {
        let plain = NewEvent {
            due: Due::In(3),
            expires: None,
            meta: Vec::new(),
            allow_duplicate: false,
            ..event("b")
        };
        let events = vec![event("a"), plain, NewEvent { expires: Some(Expires::At(-2)), ..event("c") }];
        let working: Vec<_> = events.iter().map(|event| EventData::from_parts(event.clone(), None)).collect();
        let body = EventData::publish_body(Encoding::default(), &"t".into(), &working);
        let derived = Encoding::default().encode(EventsCommand::Publish { topic: "t".into(), events });
        assert_eq!(body, derived);
        let published = PublishedEvents::of(&body.0).expect("it publishes");
        assert!((0..).map_while(|item| published.packed(item)).map(|event| event.decode()).eq(working));
    }

    #[test]
    fn a_command_has_the_fields_and_hashes_of_its_own_events() {
        let mut events = ["a", "b", "c"].map(|id| EventData::from_parts(event(id), None));
        events[2].edit_job(|job| job.priority = Some(1));
        let mut packed = PackedEvents::of(&events);
        packed.hash_all();
        for (bytes_max, hash_count) in [(1000, 2), (200, 0)] {
            let body = packed.publish_body(Encoding::default(), &"t".into(), &[0, 2], bytes_max);
            let Ok(Body { content: Content::Publish(read), .. }) = Body::decode(&body.0) else {
                panic!("it publishes")
            };
            assert!(read.events.iter().map(|event| event.hashes()).take(hash_count).eq(read.hashes.clone()));
            let published = PublishedEvents::of(&body.0).expect("it publishes");
            assert_eq!(published.event(1).as_ref(), Some(&events[2]));
            assert!(published.packed(0).is_some() && published.packed(1).is_none());
        }
    }

    #[test]
    fn bytes_that_are_cut_or_left_over_are_malformed() {
        let events = vec![event("a")];
        let mut body = EventsCommand::Publish { topic: "t".into(), events }.body().as_slice().to_vec();
        assert!(EventsCommand::decode(&body[..body.len() - 1]).is_err());
        body.push(0);
        assert!(EventsCommand::decode(&body).is_err());
    }
}
