//! Unstable: the parts of jobs and requests that the command line needs as protobuf messages.

use chronon_wire::internal::cronos_db::{Event, JobOptions};

pub use super::jobs::explained;
pub use super::partial::request_with;
use super::{Delivered, Events, EventsError, NewEvent};

/// Replaces the options of an event.
pub fn with_job(mut event: NewEvent, job: Option<JobOptions>) -> NewEvent {
    if let Some(job) = job {
        *event.job() = job;
    }
    event
}

/// Like [`NewEvent::into_message`], with all fields.
pub fn into_message(event: NewEvent) -> Result<Event, EventsError> {
    event.into_whole_message()
}

/// Returns the client for a call about one event, which needs only the partition that has it.
pub fn for_one_event(client: &Events) -> Events {
    client.for_one_event()
}

/// Returns the options of a delivery's event.
pub fn job_of(delivered: &Delivered) -> Option<&JobOptions> {
    delivered.job()
}

/// Fails if the node would drop the options of one of the events.
pub async fn check_options(client: &Events, events: &[Event]) -> Result<(), EventsError> {
    client.gateways.check_options(events).await
}

/// Fails if the node would ignore the fields for jobs and for the webhooks of tenants.
pub async fn require_jobs(client: &Events) -> Result<(), EventsError> {
    client.gateways.require_jobs().await
}
