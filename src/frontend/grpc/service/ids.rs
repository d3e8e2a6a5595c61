//! `EventIdService`: describes and replaces the events of one message id.

use std::time::Instant;

use chronon_db::events::{EventName, EventStatus};
use tonic::{Request, Response, Status};

use super::events::status_word;
use super::{Api, status};
use crate::shared::job_options::{self, Role};
use crate::shared::timestamps::now_ms;
use crate::shared::trace_headers::TraceHeaders;
use crate::shared::{convert, fates};
use chronon_broker::api::{DescribeEvents, InspectEvent, Refused, ReplaceEvent};
use chronon_wire::proto::ext::event_id_service_server::EventIdService;
use chronon_wire::proto::ext::{GetEventRequest, IdDescription, ReplaceRequest, ReplaceResponse};

#[tonic::async_trait]
impl EventIdService for Api {
    async fn describe(&self, request: Request<GetEventRequest>) -> Result<Response<IdDescription>, Status> {
        let (topic, event) = named(request);
        let found =
            self.ask(DescribeEvents { topic: topic.clone(), event: event.clone(), in_full: true }).await?;
        let mut events = Vec::from_iter(found.events.iter().map(fates::described));
        if found.events.iter().any(|fate| fate.report.statuses.event == EventStatus::Cancelled) {
            // Only an inspection has the attempts of a cancelled event.
            let inspected = self.ask(InspectEvent { topic, event }).await?;
            events = inspected.fates.iter().map(fates::described).collect();
            for (event, trail) in events.iter_mut().zip(&inspected.trails) {
                if let Some(cancellation) = &trail.cancellation {
                    fates::add_cancelled_deliveries(event, cancellation);
                }
            }
        }
        Ok(Response::new(IdDescription {
            events,
            more: found.more || !found.others.is_empty(),
            other_partition_keys: found.other_partition_keys,
        }))
    }

    async fn replace(&self, request: Request<ReplaceRequest>) -> Result<Response<ReplaceResponse>, Status> {
        let asked_at = Instant::now();
        let trace = TraceHeaders::of(request.metadata().as_ref());
        let replaced = async {
            let ReplaceRequest { mut event, rearm } = request.into_inner();
            let job = event.as_mut().and_then(|event| event.job.take());
            let (topic, mut event) = trace.added(convert::published(event, true, now_ms())?);
            job_options::apply(&mut event, job, Role::Replacement)?;
            self.call(ReplaceEvent { topic, event, rearms: rearm, coverage: Self::coverage() }).await
        };
        let (result, replaced) = match replaced.await {
            Ok(replaced) => (convert::response(replaced.receipt), replaced.count),
            Err(Refused::Invalid(fault)) => (convert::invalid(fault.why), 0),
            Err(other) => return Err(status(&other)),
        };
        self.0.metrics.published(status_word(result.status()), 1, asked_at.elapsed());
        let replaced = u32::try_from(replaced).unwrap_or(u32::MAX);
        Ok(Response::new(ReplaceResponse { result: Some(result), replaced }))
    }
}

/// Returns the topic and the event that a request names.
pub(super) fn named(request: Request<GetEventRequest>) -> (String, EventName) {
    let GetEventRequest { topic, message_id, partition_key } = request.into_inner();
    (topic, EventName { partition_key, message_id })
}
