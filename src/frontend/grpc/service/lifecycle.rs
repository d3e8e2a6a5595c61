//! `LifecycleService`: the fate of an event, and the reason for it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use tonic::{Request, Response, Status};

use super::ids::named;
use super::{Answers, Api, answers, respond};
use crate::shared::fates::event_fate;
use chronon_broker::api::{DescribeEvents, Described, Item, WatchEvent};
use chronon_wire::proto::ext::lifecycle_service_server::LifecycleService;
use chronon_wire::proto::ext::{EventFate, GetEventRequest, ListByStateRequest, ListByStateResponse};

#[tonic::async_trait]
impl LifecycleService for Api {
    type WatchEventStream = Answers<EventFate>;

    async fn get_event(&self, request: Request<GetEventRequest>) -> Result<Response<EventFate>, Status> {
        let (topic, event) = named(request);
        let found = self.ask(DescribeEvents { topic, event, in_full: false }).await?;
        let mut fate = found.events.first().map(event_fate).unwrap_or_default();
        fate.why.push_str(&other_events(&found));
        Ok(Response::new(fate))
    }

    async fn watch_event(
        &self,
        request: Request<GetEventRequest>,
    ) -> Result<Response<Self::WatchEventStream>, Status> {
        let (topic, event) = named(request);
        Ok(Response::new(answers(self.open(WatchEvent { topic, event }).await?, |item| {
            let Item::Fate(fate) = item else { return None };
            Some(fate.as_deref().map(event_fate).unwrap_or_default())
        })))
    }

    async fn list_by_state(
        &self,
        request: Request<ListByStateRequest>,
    ) -> Result<Response<ListByStateResponse>, Status> {
        respond(self.list_in_state(request.into_inner(), None).await)
    }
}

/// The addition to `why` for an id with several events, which counts the others by status.
fn other_events(found: &Described) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for status in &found.others {
        *counts.entry(status.word()).or_default() += 1;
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
