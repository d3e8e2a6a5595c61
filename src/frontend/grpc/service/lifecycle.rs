//! `LifecycleService`: the fate of an event, and the reason for it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::pin::Pin;

use chronon_core::events::{EventName, FateQuery, FateReport, FateView};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::ids::Found;
use super::{Api, status};
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::ext::lifecycle_service_server::LifecycleService;
use chronon_wire::proto::ext::{EventFate, GetEventRequest, ListByStateRequest, ListByStateResponse};

type Fates = mpsc::Sender<Result<EventFate, Status>>;

#[tonic::async_trait]
impl LifecycleService for Api {
    type WatchEventStream = Pin<Box<dyn Stream<Item = Result<EventFate, Status>> + Send>>;

    async fn get_event(&self, request: Request<GetEventRequest>) -> Result<Response<EventFate>, Status> {
        let GetEventRequest { topic, message_id, partition_key } = request.into_inner();
        let fate = async {
            let found = self.find_events(&topic, &EventName { partition_key, message_id }).await?;
            let Some((partition, report)) = found.events.first() else { return Ok(EventFate::default()) };
            let mut fate = self.describe_event(partition, report).await?.1.fate.unwrap_or_default();
            fate.why.push_str(&other_events(&found));
            Ok(fate)
        };
        fate.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn watch_event(
        &self,
        request: Request<GetEventRequest>,
    ) -> Result<Response<Self::WatchEventStream>, Status> {
        let GetEventRequest { topic, message_id, partition_key } = request.into_inner();
        let event = EventName { partition_key, message_id };
        let mut found = self.known_events(&topic, &event).await.map_err(|error| status(&error))?;
        let first = found.events.swap_remove(0);
        let slot = self.0.watching.slot().map_err(|error| status(&error))?;
        let (sender, receiver) = mpsc::channel(FATES_AHEAD);
        let api = self.clone();
        tokio::spawn(async move {
            tokio::select! {
                followed = api.follow_id(&event, first, &sender) => {
                    if let Err(error) = followed {
                        let _nobody_listens = sender.send(Err(status(&error))).await;
                    }
                }
                () = sender.closed() => {}
            }
            drop(slot);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn list_by_state(
        &self,
        request: Request<ListByStateRequest>,
    ) -> Result<Response<ListByStateResponse>, Status> {
        let listed = self.list_in_state(request.into_inner()).await;
        listed.map(Response::new).map_err(|error| status(&error))
    }
}

impl Api {
    /// Streams the fate of an event and each change of it. When the event has finished, the stream
    /// goes on with another unfinished event of its id, such as its replacement.
    async fn follow_id(
        &self,
        event: &EventName,
        (mut partition, mut report): (Partition, FateReport),
        fates: &Fates,
    ) -> Result<(), Refused> {
        let (topic, mut finished) = (partition.topic.name.clone(), Vec::new());
        loop {
            let (status, described) = self.describe_event(&partition, &report).await?;
            if fates.send(Ok(described.fate.unwrap_or_default())).await.is_err() {
                return Ok(());
            }
            if status.is_final() {
                finished.push((partition.id, report.view.offset));
                let is_next = |(partition, report): &(Partition, FateReport)| {
                    !report.statuses.event.is_final()
                        && !finished.contains(&(partition.id, report.view.offset))
                };
                let Some(next) = self.find_events(&topic, event).await?.events.into_iter().find(is_next)
                else {
                    return Ok(());
                };
                (partition, report) = next;
            } else if let Some(news) = self.next_report(&partition, event, report).await? {
                report = news;
            } else {
                let _nobody_listens = fates.send(Ok(EventFate::default())).await;
                return Ok(());
            }
        }
    }

    /// Waits for an event's report to change. Returns `None` once the event is forgotten.
    async fn next_report(
        &self,
        partition: &Partition,
        event: &EventName,
        known: FateReport,
    ) -> Result<Option<FateReport>, Refused> {
        let (topic, event, offset) = (partition.topic.name.clone(), event.clone(), known.view.offset);
        let query = FateQuery::Event { topic, event, offset, known: Some(known.clone()) };
        loop {
            match self.0.topics.long_poll_fates(partition, &query).await? {
                // The long poll timed out.
                FateView::Event(Some(report)) if report == known => {}
                FateView::Event(report) => return Ok(report),
                _ => return Ok(None),
            }
        }
    }
}

/// The addition to `why` for an id with several events, which counts the others by status.
fn other_events(found: &Found) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, report) in found.events.iter().skip(1) {
        *counts.entry(report.statuses.event.word()).or_default() += 1;
    }
    let mut text = String::new();
    for (word, count) in counts {
        let lead = if text.is_empty() { "; other events with this id:" } else { "," };
        write!(text, "{lead} {count} {word}").expect("writing to a string cannot fail");
    }
    if found.more {
        text.push_str(", and more");
    }
    text
}

/// Fates that wait to be sent.
const FATES_AHEAD: usize = 16;
