//! Collects events, and publishes them in order.

use anyhow::ensure;
use prost::Message as _;

use super::row::Event;
use chronon_client::events::{Events, EventsError};
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::proto::ext::event_stream_client::EventStreamClient;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};

/// Events, each with its place `P` in the input.
pub(super) struct Batch<'a, P> {
    topic: &'a str,
    places: Vec<P>,
    events: Vec<pb::Event>,
    bytes: usize,
}

/// The result for an event that is committed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stored {
    Now,
    Before,
}

impl<'a, P> Batch<'a, P> {
    pub(super) fn new(topic: &'a str) -> Self {
        Self { topic, places: Vec::new(), events: Vec::new(), bytes: 0 }
    }

    pub(super) fn push(&mut self, place: P, event: Event) {
        self.bytes += event.message.encoded_len();
        self.places.push(place);
        self.events.push(event.message);
    }

    pub(super) fn is_full(&self) -> bool {
        self.events.len() >= EVENTS_MAX || self.bytes >= BYTES_MAX
    }

    /// Empties the batch, and returns once each event is committed or refused. The outer error is
    /// about no single event, and some may have been stored.
    pub(super) async fn publish(&mut self, to: &Events) -> anyhow::Result<Vec<(P, Result<Stored, String>)>> {
        let Self { places, events, topic, .. } = std::mem::replace(self, Self::new(self.topic));
        let mut results = Vec::new();
        for run in events.chunk_by(|a, b| a.payload.is_empty() == b.payload.is_empty()) {
            // ChronosDB's batch call refuses an empty payload.
            let responses =
                if run[0].payload.is_empty() { stream(to, run).await? } else { batch(to, run).await? };
            results.extend(responses.into_iter().map(|response| match response.status() {
                pb::PublishStatus::Duplicate => Ok(Stored::Before),
                _ if response.success => Ok(Stored::Now),
                _ => Err(response.error),
            }));
        }
        ensure!(results.len() == places.len(), "the node answered for only a part of a batch");
        // A missing topic is one error, and not one for each row.
        if !results.is_empty() && results.iter().all(Result::is_err) {
            let describe = rpc!(TopicServiceClient::describe_topic);
            to.call(ext::DescribeTopicRequest { topic: topic.to_owned() }, describe).await?;
        }
        Ok(places.into_iter().zip(results).collect())
    }
}

async fn batch(to: &Events, events: &[pb::Event]) -> Result<Vec<pb::PublishResponse>, EventsError> {
    let request = pb::PublishBatchRequest { events: events.to_vec(), allow_duplicate: false };
    Ok(to.call(request, rpc!(EventServiceClient::publish_batch)).await?.results)
}

async fn stream(to: &Events, events: &[pb::Event]) -> Result<Vec<pb::PublishResponse>, EventsError> {
    // A quota ends a stream midway. A retry must then send only the rest, or it would never finish.
    let answered = &std::cell::RefCell::new(std::collections::BTreeMap::new());
    let ask = |channel, ()| async move {
        let open = events.iter().zip(0_u64..).filter(|(_, id)| !answered.borrow().contains_key(id));
        let open: Vec<_> = open
            .map(|(event, id)| ext::StreamedEvent { id, event: Some(event.clone()), allow_duplicate: false })
            .collect();
        let mut answers =
            EventStreamClient::new(channel).publish_stream(tokio_stream::iter(open)).await?.into_inner();
        while let Some(answer) = answers.message().await? {
            answered.borrow_mut().insert(answer.id, answer.result.unwrap_or_default());
        }
        Ok(tonic::Response::new(()))
    };
    loop {
        let before = answered.borrow().len();
        match to.call((), ask).await {
            Err(EventsError::TimedOut { .. }) if answered.borrow().len() > before => {}
            result => return result.map(|()| answered.take().into_values().collect()),
        }
    }
}

/// A batch is full at either of these. One more event of any size still fits into a request.
const EVENTS_MAX: usize = 1000;
const BYTES_MAX: usize = 1 << 20;
