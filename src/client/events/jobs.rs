//! Client calls about events as jobs: cancel in any state, search, limits, outcomes and runs.

use std::time::{Duration, Instant};

use super::{EventId, Events, EventsError};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::job_service_client::JobServiceClient;

impl Events {
    /// Cancels the events of an id, whether they are scheduled, waiting or running. The consumer of a running one
    /// learns of it by [`Delivered::cancelled`](super::Delivered::cancelled).
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if the id is unknown, and [`EventsError::Refused`] if its event has finished. A retry
    /// after a lost response can also cause the latter.
    pub async fn cancel_unfinished(
        &self,
        topic: &str,
        event: impl Into<EventId>,
    ) -> Result<ext::CancelledEvents, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let request = ext::CancelRequest { topic: topic.to_owned(), message_id, partition_key };
        self.for_one_event().call(request, rpc!(JobServiceClient::cancel)).await
    }

    /// Cancels the unfinished events that match a filter, and returns the totals. `on_progress` gets each report.
    ///
    /// # Errors
    /// [`EventsError::TimedOut`] if the node fails midway. The call is not repeated then, because that would also
    /// cancel the events that were published meanwhile.
    pub async fn cancel_matching(
        &self,
        request: ext::CancelMatchingRequest,
        mut on_progress: impl FnMut(&ext::CancelProgress),
    ) -> Result<ext::CancelProgress, EventsError> {
        let start = Instant::now();
        let mut reports = self.call_once(request, rpc!(JobServiceClient::cancel_matching)).await?;
        let mut totals = ext::CancelProgress::default();
        loop {
            match self.with_fresh_tokens(reports.message()).await {
                Ok(Some(report)) => totals = report,
                Ok(None) => return Ok(totals),
                Err(status) if super::error::is_transient(&status) => {
                    let last = format!("{}; some events may have been cancelled", status.message());
                    return Err(EventsError::TimedOut { after: start.elapsed(), last });
                }
                Err(status) => return Err(EventsError::of(&status)),
            }
            on_progress(&totals);
        }
    }

    /// Lists one page of the events that are in a state and match a filter. Any page may be short or empty, so
    /// continue until `next_page` is empty.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if there is no such topic.
    pub async fn search(
        &self,
        listing: ext::ListByStateRequest,
        filter: ext::EventFilter,
    ) -> Result<ext::ListByStateResponse, EventsError> {
        let request = ext::SearchRequest { listing: Some(listing), filter: Some(filter) };
        self.call(request, rpc!(JobServiceClient::search)).await
    }

    /// Returns the limits and the workers of a consumer group. An endpoint's group is `endpoint:NAME`.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if there is no such topic or group.
    pub async fn group_jobs(&self, topic: &str, group: &str) -> Result<ext::GroupJobs, EventsError> {
        let request = ext::GroupRequest { topic: topic.to_owned(), consumer_group: group.to_owned() };
        self.call(request, rpc!(JobServiceClient::describe_group)).await
    }

    /// Replaces all limits of a consumer group.
    ///
    /// # Errors
    /// [`EventsError::Refused`] names a limit that is out of its range.
    pub async fn set_limits(
        &self,
        topic: &str,
        group: &str,
        limits: ext::GroupLimits,
    ) -> Result<(), EventsError> {
        let request = ext::SetLimitsRequest {
            topic: topic.to_owned(),
            consumer_group: group.to_owned(),
            limits: Some(limits),
        };
        self.call(request, rpc!(JobServiceClient::set_limits)).await.map(drop)
    }

    /// Waits up to `wait` until `group`, or else every consumer group, has finished with an event. Returns its status,
    /// results and attempts; `finished` is false if the time is up. The wait may exceed the client's timeout.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if the id is unknown or forgotten.
    pub async fn outcome(
        &self,
        topic: &str,
        event: impl Into<EventId>,
        group: Option<&str>,
        wait: Duration,
    ) -> Result<ext::EventOutcome, EventsError> {
        let EventId { message_id, partition_key } = event.into();
        let event = ext::GetEventRequest { topic: topic.to_owned(), message_id, partition_key };
        // Each poll ends well before its gateway would count as hung.
        let poll_max = (self.gateways.attempt_timeout() / 2).min(POLL_MAX);
        let start = Instant::now();
        loop {
            let left = wait.saturating_sub(start.elapsed());
            let request = ext::AwaitOutcomeRequest {
                event: Some(event.clone()),
                consumer_group: group.unwrap_or_default().to_owned(),
                wait_ms: u32::try_from(left.min(poll_max).as_millis()).expect("a poll is short"),
            };
            let outcome = self.for_one_event().call(request, rpc!(JobServiceClient::await_outcome)).await?;
            if outcome.finished || left <= poll_max {
                return Ok(outcome);
            }
        }
    }

    /// Lists the last occurrences of a recurring schedule with their statuses, newest first.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if there is no such topic or schedule.
    pub async fn runs(&self, topic: &str, schedule: &str) -> Result<Vec<ext::ScheduleRun>, EventsError> {
        let request = ext::RecurringRequest { topic: topic.to_owned(), name: schedule.to_owned() };
        Ok(self.call(request, rpc!(JobServiceClient::list_runs)).await?.runs)
    }
}

/// The longest wait of one `AwaitOutcome`.
const POLL_MAX: Duration = Duration::from_secs(60);
