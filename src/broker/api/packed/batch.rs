//! The events of a `PublishBatch`. A front end writes them into one buffer, from which the broker cuts commands.

use std::fmt;
use std::ops::Range;
use std::sync::OnceLock;

use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{self, Decode, Decoder, Encode, Encoder, Writer as _};
use chronon_db::events::{EventData, EventRef, PackedEvents};

/// Events, each with its topic.
#[derive(Clone, Default)]
pub struct EventBatch {
    pub(crate) runs: Vec<TopicRun>,
    pub(crate) packed: PackedEvents,
    listed: OnceLock<Vec<(String, EventData)>>,
}

/// Consecutive events of one topic.
#[derive(Clone, Debug)]
pub(crate) struct TopicRun {
    pub topic: String,
    pub indexes: Range<usize>,
}

impl EventBatch {
    /// Returns an empty batch with room for `count` events of `bytes` in all.
    pub fn with_capacity(count: usize, bytes: usize) -> Self {
        Self { packed: PackedEvents::with_capacity(count, bytes), ..Self::default() }
    }

    /// Appends a copy of an event.
    pub fn push(&mut self, topic: &str, event: &EventRef<'_>) {
        let index = self.packed.len();
        match self.runs.last_mut().filter(|run| run.topic == topic) {
            Some(run) => run.indexes.end += 1,
            None => self.runs.push(TopicRun { topic: topic.to_owned(), indexes: index..index + 1 }),
        }
        self.packed.push(event);
        self.listed.take();
    }

    /// Returns the events as objects: those that the batch was made from, or else copies. The broker needs none.
    pub fn listed(&self) -> &[(String, EventData)] {
        let copy = |(topic, index): (&str, usize)| (topic.to_owned(), self.packed.event(index));
        self.listed.get_or_init(|| self.places().map(copy).collect())
    }

    /// Returns the topic and the index of each event.
    fn places(&self) -> impl Iterator<Item = (&str, usize)> {
        self.runs.iter().flat_map(|run| run.indexes.clone().map(|index| (run.topic.as_str(), index)))
    }
}

impl From<Vec<(String, EventData)>> for EventBatch {
    fn from(events: Vec<(String, EventData)>) -> Self {
        let mut batch = Self::default();
        events.iter().for_each(|(topic, event)| batch.push(topic, &event.borrowed()));
        Self { listed: events.into(), ..batch }
    }
}

impl FromIterator<(String, EventData)> for EventBatch {
    fn from_iter<I: IntoIterator<Item = (String, EventData)>>(events: I) -> Self {
        Vec::from_iter(events).into()
    }
}

impl fmt::Debug for EventBatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.listed().fmt(formatter)
    }
}

/// Encodes as the result of [`EventBatch::listed`].
impl Encode for EventBatch {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.packed.len().encode(encoder)?;
        for (topic, index) in self.places() {
            topic.encode(encoder)?;
            encoder.writer().write(self.packed.encoded(index))?;
            self.packed.fields(index).encode(encoder)?;
        }
        Ok(())
    }
}

impl<C> Decode<C> for EventBatch {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Vec::<(String, EventData)>::decode(decoder).map(Self::from)
    }
}

wire::impl_borrow_decode!(EventBatch);
