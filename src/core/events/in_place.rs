//! Events that are published, read where they lie in the log. A partition gets more of these than of anything else, and keeps none of
//! their text: nothing of it is copied.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::wire::BorrowDecodeDerive as BorrowDecode;
use crate::codec::{self, CodecError};
use crate::events::api::command::{Due, Expires, NewEvent};
use crate::events::name::{EventName, NameHash};
use crate::types::Blob;

/// A [`NewEvent`], and laid out as it is.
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

/// What [`EventsCommand::Publish`](super::EventsCommand::Publish) holds.
#[derive(Debug, BorrowDecode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct PublishInPlace<'a> {
    pub topic: &'a str,
    pub events: Vec<EventInPlace<'a>>,
}

impl<'a> PublishInPlace<'a> {
    /// Reads a command's body; `None` if it is another command.
    ///
    /// # Errors
    /// [`CodecError`].
    pub(in crate::events) fn read(body: &'a [u8]) -> Option<Result<Self, CodecError>> {
        body.strip_prefix(&PUBLISH.to_le_bytes()).map(codec::decode_in_place)
    }
}

impl EventInPlace<'_> {
    pub(in crate::events) fn name(&self) -> NameHash {
        NameHash::new(self.partition_key, self.message_id)
    }

    /// Of its payload and meta.
    pub(in crate::events) fn bytes(&self) -> usize {
        self.payload.len() + self.meta_bytes()
    }

    pub(in crate::events) fn meta_bytes(&self) -> usize {
        self.meta.iter().map(|(key, value)| key.len() + value.len()).sum()
    }
}

/// The events of a command in the log that publishes some. Of each nothing is kept but where it begins.
#[derive(Debug)]
pub struct PublishedEvents {
    body: Bytes,
    starts: Vec<usize>,
}

impl PublishedEvents {
    /// Those of the command with this body; `None` of any other command.
    pub fn of(body: &Bytes) -> Option<Self> {
        let mut rest = body.strip_prefix(&PUBLISH.to_le_bytes())?;
        let (_topic, count): (&str, u64) = codec::take_in_place(&mut rest).ok()?;
        let start = |_| {
            let start = body.len() - rest.len();
            codec::take_in_place::<EventInPlace<'_>>(&mut rest).ok().map(|_| start)
        };
        Some(Self { starts: (0..count).map(start).collect::<Option<_>>()?, body: body.clone() })
    }

    /// The event at this place of the command. Its payload stays where it is.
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

/// The place of `Publish` among the commands, with which its encoding begins.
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
    fn what_is_published_is_read_as_it_was_written() {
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
