//! Zero-copy decoding of `Publish` commands.
//!
//! Publishing is the most frequent command, and a partition stores none of an event's strings or
//! payload. These types therefore borrow from the log entry.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::wire::BorrowDecodeDerive as BorrowDecode;
use crate::codec::{self, CodecError};
use crate::events::api::command::{Due, Expires, NewEvent};
use crate::events::name::{EventName, NameHash};
use crate::types::Blob;

/// A borrowed [`NewEvent`] with the same encoding.
#[derive(Clone, Debug, Eq, PartialEq, BorrowDecode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct EventInPlace<'a> {
    pub partition_key: &'a str,
    pub message_id: &'a str,
    pub ordering_key: &'a str,
    pub due: Due,
    pub expires: Option<Expires>,
    pub payload: &'a [u8],
    pub meta: Vec<(&'a str, &'a str)>,
    pub allow_duplicate: bool,
}

/// The borrowed fields of [`EventsCommand::Publish`](super::EventsCommand::Publish).
#[derive(Debug, BorrowDecode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct PublishInPlace<'a> {
    pub topic: &'a str,
    pub events: Vec<EventInPlace<'a>>,
}

impl<'a> PublishInPlace<'a> {
    /// Decodes a command body. Returns `None` for any other command.
    ///
    /// # Errors
    /// [`CodecError`] if the body is malformed.
    pub(in crate::events) fn read(body: &'a [u8]) -> Option<Result<Self, CodecError>> {
        body.strip_prefix(&PUBLISH.to_le_bytes()).map(codec::decode_in_place)
    }
}

impl EventInPlace<'_> {
    pub(in crate::events) fn name(&self) -> NameHash {
        NameHash::new(self.partition_key, self.message_id)
    }

    /// Returns the bytes of payload and meta.
    pub(in crate::events) fn bytes(&self) -> usize {
        self.payload.len() + self.meta_bytes()
    }

    pub(in crate::events) fn meta_bytes(&self) -> usize {
        self.meta.iter().map(|(key, value)| key.len() + value.len()).sum()
    }
}

/// An index of the events in an encoded `Publish` command. It stores only the start of each event.
#[derive(Debug)]
pub struct PublishedEvents {
    body: Bytes,
    starts: Vec<usize>,
}

impl PublishedEvents {
    /// Indexes a command body. Returns `None` unless it is a valid `Publish`.
    pub fn of(body: &Bytes) -> Option<Self> {
        let mut rest = body.strip_prefix(&PUBLISH.to_le_bytes())?;
        let (_topic, count): (&str, u64) = codec::take_in_place(&mut rest).ok()?;
        let start = |_| {
            let start = body.len() - rest.len();
            codec::take_in_place::<EventInPlace<'_>>(&mut rest).ok().map(|_| start)
        };
        Some(Self { starts: (0..count).map(start).collect::<Option<_>>()?, body: body.clone() })
    }

    /// Decodes the event at this index, without copying its payload.
    pub fn get(&self, item: usize) -> Option<NewEvent> {
        let event: EventInPlace<'_> =
            codec::take_in_place(&mut &self.body[*self.starts.get(item)?..]).ok()?;
        Some(NewEvent {
            name: EventName {
                partition_key: event.partition_key.to_string(),
                message_id: event.message_id.to_string(),
            },
            ordering_key: event.ordering_key.to_string(),
            due: event.due,
            expires: event.expires,
            payload: Blob(self.body.slice_ref(event.payload)),
            meta: event.meta.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
            allow_duplicate: event.allow_duplicate,
        })
    }
}

impl<'a> From<&'a NewEvent> for EventInPlace<'a> {
    fn from(event: &'a NewEvent) -> Self {
        let NewEvent { name, ordering_key, due, expires, payload, meta, allow_duplicate } = event;
        let EventName { partition_key, message_id } = name;
        Self {
            partition_key,
            message_id,
            ordering_key,
            due: *due,
            expires: *expires,
            payload: payload.as_slice(),
            meta: meta.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            allow_duplicate: *allow_duplicate,
        }
    }
}

/// The variant index of `Publish`, which begins its encoding.
const PUBLISH: u32 = 1;

#[cfg(test)]
mod tests {
    use alloc::string::{String, ToString};
    use alloc::vec;
    use alloc::vec::Vec;

    use super::{PublishInPlace, PublishedEvents};
    use crate::codec;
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
        let read = PublishInPlace::read(&body).expect("it publishes").expect("it is well-formed");
        assert_eq!(read.topic, "t");
        assert!(read.events.into_iter().eq(events.iter().map(Into::into)));
        let published = PublishedEvents::of(&body.into()).expect("it publishes");
        assert!((0..).map_while(|item| published.get(item)).eq(events));
    }

    #[test]
    fn bytes_that_are_cut_or_left_over_are_malformed() {
        let events = vec![event("a")];
        let mut body = codec::encode(&EventsCommand::Publish { topic: "t".to_string(), events });
        let cut = PublishInPlace::read(&body[..body.len() - 1]).expect("it publishes");
        assert!(cut.is_err());
        body.push(0);
        assert!(PublishInPlace::read(&body).expect("it publishes").is_err());
    }

    #[test]
    fn other_commands_are_left_alone() {
        let event = EventName { partition_key: String::new(), message_id: "a".to_string() };
        let body = codec::encode(&EventsCommand::Cancel { topic: "t".to_string(), event });
        assert!(PublishInPlace::read(&body).is_none());
    }
}
