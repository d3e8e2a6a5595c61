//! `EventIdService`, and every operation that acts on all events of one message id.
//!
//! An event's ordering key chooses its partition, so the events of an id may be in any of them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Instant;

use chronon_core::events::{
    BATCH_MAX, Due, EventName, EventState, EventStatus, EventsAnswer, EventsCommand, EventsError, Expires,
    ExtendedAnswer, ExtendedCommand, FateQuery, FateReport, FateView, Published, Stored,
};
use tonic::{Request, Response, Status};

use super::convert;
use super::events::status_word;
use super::{Api, status};
use chronon_gateway::error_text;
use chronon_gateway::fate_tracking::unexpected;
use chronon_gateway::publishing::{WhenFull, size};
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::cronos_db::{Event, PublishResponse, PublishStatus};
use chronon_wire::proto::ext::event_id_service_server::EventIdService;
use chronon_wire::proto::ext::{GetEventRequest, IdDescription, ReplaceRequest, ReplaceResponse};

/// The events of one name in all partitions of a topic.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Scheduled events by due time, then unfinished ones, then the newest.
    pub events: Vec<(Partition, FateReport)>,
    /// True if a partition has more events of the name than it listed.
    pub more: bool,
    /// True if some of those are scheduled.
    more_scheduled: bool,
    under_other_keys: Vec<(Partition, Stored)>,
}

#[tonic::async_trait]
impl EventIdService for Api {
    async fn describe(&self, request: Request<GetEventRequest>) -> Result<Response<IdDescription>, Status> {
        let GetEventRequest { topic, message_id, partition_key } = request.into_inner();
        let described = async {
            let found = self.find_events(&topic, &EventName { partition_key, message_id }).await?;
            let mut events = Vec::new();
            for (partition, report) in found.events.iter().take(DESCRIBED_MAX) {
                events.push(self.describe_event(partition, report).await?.1);
            }
            let more = found.more || found.events.len() > DESCRIBED_MAX;
            Ok(IdDescription { events, more, other_partition_keys: self.other_keys(&found).await? })
        };
        described.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn replace(&self, request: Request<ReplaceRequest>) -> Result<Response<ReplaceResponse>, Status> {
        let asked_at = Instant::now();
        let (result, replaced) = match self.replace_event(request.into_inner().event).await {
            Ok(answer) => answer,
            Err(Refused::Invalid(why)) => (convert::invalid(why), 0),
            Err(other) => return Err(status(&other)),
        };
        self.0.metrics.published(status_word(result.status()), 1, asked_at.elapsed());
        let replaced = u32::try_from(replaced).unwrap_or(u32::MAX);
        Ok(Response::new(ReplaceResponse { result: Some(result), replaced }))
    }
}

impl Api {
    pub(super) async fn find_events(&self, topic: &str, event: &EventName) -> Result<Found, Refused> {
        let known = self.0.topics.existing(topic).await?;
        let query = FateQuery::Named { topic: topic.to_owned(), event: event.clone() };
        let mut found = Found::default();
        for partition in self.0.topics.partitions(&known) {
            if let FateView::Named(named) = self.0.topics.fates(&partition, &query).await? {
                found.more |= named.more;
                found.more_scheduled |= named.more && named.events.iter().all(is_scheduled);
                found.events.extend(named.events.into_iter().map(|report| (partition.clone(), report)));
                found
                    .under_other_keys
                    .extend(named.under_other_keys.into_iter().map(|at| (partition.clone(), at)));
            }
        }
        found.events.sort_by_key(|(_, report)| {
            let due_ms = report.view.open.filter(|_| is_scheduled(report)).map(|(due_ms, _)| due_ms);
            (due_ms.is_none(), due_ms, report.statuses.event.is_final(), Reverse(report.view.accepted_at))
        });
        Ok(found)
    }

    /// Like [`Self::find_events`], but an unknown name is an error that says where else to look.
    pub(super) async fn known_events(&self, topic: &str, event: &EventName) -> Result<Found, Refused> {
        let found = self.find_events(topic, event).await?;
        if !found.events.is_empty() {
            return Ok(found);
        }
        let unknown = error_text::of_events(&EventsError::UnknownEvent(event.message_id.clone()));
        let keys = self.other_keys(&found).await?;
        Err(Refused::NotFound(match keys.first() {
            Some(key) => format!(
                "{unknown}; one is scheduled under partition key {key:?}: pass it as partition_key (--partition-key)"
            ),
            None if event.partition_key.is_empty() => {
                format!(
                    "{unknown}; if it was published with a partition_key, pass that too (--partition-key)"
                )
            }
            None => unknown,
        }))
    }

    /// Cancels every scheduled event of a name. Returns the offset of one of them.
    pub(super) async fn cancel_events(&self, topic: &str, event: &EventName) -> Result<u64, Refused> {
        let found = self.known_events(topic, event).await?;
        let mut cancelled = Vec::new();
        for partition in found.partitions_with_scheduled() {
            cancelled.extend(self.cancel_in(partition, event).await?);
        }
        cancelled.first().copied().ok_or_else(|| found.not_scheduled())
    }

    /// Moves every scheduled event of a name. Returns the offset and due time of the first.
    pub(super) async fn reschedule_events(
        &self,
        topic: &str,
        event: &EventName,
        due: Due,
    ) -> Result<(u64, i64), Refused> {
        let found = self.known_events(topic, event).await?;
        if found.more_scheduled {
            return Err(Refused::Invalid(format!(
                "too many scheduled events have the id {} to move them at once; cancel them and publish again",
                event.message_id
            )));
        }
        let mut moved = Vec::new();
        for (partition, report) in found.events.iter().filter(|(_, report)| is_scheduled(report)) {
            match self.reschedule_one((partition, report), event, due).await {
                Ok(place) => moved.push(place),
                Err(Refused::Invalid(why)) if !moved.is_empty() => {
                    let count = moved.len();
                    return Err(Refused::Invalid(format!(
                        "{count} of the events with this message id were rescheduled, and another was \
                         not: {why}"
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        moved.first().copied().ok_or_else(|| found.not_scheduled())
    }

    /// Rewrites the error of each duplicate whose id was cancelled: its publisher would otherwise
    /// wait for a delivery that never comes.
    pub(super) async fn name_cancellations<'a>(
        &self,
        partition: &Partition,
        responses: impl Iterator<Item = &'a mut PublishResponse>,
    ) {
        let duplicates: Vec<_> =
            responses.filter(|response| response.status() == PublishStatus::Duplicate).collect();
        if duplicates.is_empty() {
            return;
        }
        let offsets = duplicates.iter().map(|response| response.offset.unsigned_abs()).collect();
        let query = FateQuery::Cancelled { topic: partition.topic.name.clone(), offsets };
        let cancelled: BTreeSet<u64> = match self.0.topics.fates(partition, &query).await {
            Ok(FateView::Cancelled(offsets)) => offsets.into_iter().collect(),
            // The answers are correct without the detail, and other events of a batch are stored.
            other => {
                return tracing::debug!(
                    ?other,
                    "cannot tell whether the earlier event with a duplicate's message id was cancelled, so \
                 the response does not say"
                );
            }
        };
        for response in
            duplicates.into_iter().filter(|response| cancelled.contains(&response.offset.unsigned_abs()))
        {
            response.error.push_str(": it was cancelled");
        }
    }

    async fn replace_event(&self, event: Option<Event>) -> Result<(PublishResponse, usize), Refused> {
        let event = event.ok_or_else(|| Refused::Invalid("event is required".to_owned()))?;
        // A backup restores it as logged, perhaps beside another event of its id.
        let (partition, event) = self.placed(event, true).await?;
        let (topic, name) = (partition.topic.name.clone(), event.name.clone());
        let _room = self.0.publishing.room_for(size(&event), WhenFull::Refuse).await?;
        let found = self.find_events(&topic, &name).await?;
        if name.partition_key.is_empty()
            && found.partitions_with_scheduled().is_empty()
            && let Some(key) = self.other_keys(&found).await?.first()
        {
            return Err(Refused::Invalid(format!(
                "the id is scheduled under partition key {key:?}; to replace that event, give the new one the same \
                 meta partition_key"
            )));
        }
        let (published, mut replaced) =
            match self.0.topics.extended(&partition, &ExtendedCommand::Replace { topic, event }).await? {
                Some(ExtendedAnswer::Replaced { published, cancelled }) => (published, cancelled.len()),
                Some(other) => return Err(unexpected(&other)),
                None => return Err(Refused::Invalid(NEEDS_SCHEMA_2.to_owned())),
            };
        if matches!(published, Published::Accepted { .. }) {
            for other in
                found.partitions_with_scheduled().into_iter().filter(|other| other.id != partition.id)
            {
                let stored = |error| {
                    Refused::Unavailable(format!(
                        "the new event is stored, but the event that it replaces may still be scheduled; \
                         retry: {error}"
                    ))
                };
                replaced += self.cancel_in(other, &name).await.map_err(stored)?.len();
            }
        }
        Ok((convert::response(&partition, &published), replaced))
    }

    async fn cancel_in(&self, partition: &Partition, event: &EventName) -> Result<Vec<u64>, Refused> {
        let (topic, event) = (partition.topic.name.clone(), event.clone());
        let cancel = ExtendedCommand::Cancel { topic: topic.clone(), event: event.clone() };
        let mut cancelled = Vec::new();
        loop {
            match self.0.topics.extended(partition, &cancel).await? {
                Some(ExtendedAnswer::Cancelled(offsets)) => {
                    let is_last = (offsets.len() as u64) < BATCH_MAX;
                    cancelled.extend(offsets);
                    if is_last {
                        return Ok(cancelled);
                    }
                }
                Some(other) => return Err(unexpected(&other)),
                None => break,
            }
        }
        match self.0.topics.command(partition, &EventsCommand::Cancel { topic, event }).await? {
            (_, EventsAnswer::Cancelled { offset }) => Ok(vec![offset]),
            (_, other) => Err(unexpected(&other)),
        }
    }

    async fn reschedule_one(
        &self,
        (partition, report): (&Partition, &FateReport),
        event: &EventName,
        due: Due,
    ) -> Result<(u64, i64), Refused> {
        // Only the log knows whether the publisher gave a time to live or an expiry time.
        let expires = match report.view.open {
            Some((_, stored)) => self.0.payloads.get(partition.group, stored).await?.expires,
            None => None,
        };
        let ttl_ms = if let Some(Expires::After(ttl_ms)) = expires { Some(ttl_ms) } else { None };
        let (topic, event, offset) = (partition.topic.name.clone(), event.clone(), report.view.offset);
        let command =
            ExtendedCommand::Reschedule { topic: topic.clone(), event: event.clone(), offset, due, ttl_ms };
        match self
            .0
            .topics
            .extended_or(partition, &command, || EventsCommand::Reschedule { topic, event, due })
            .await?
        {
            EventsAnswer::Rescheduled { offset, due_ms } => Ok((offset, due_ms)),
            other => Err(unexpected(&other)),
        }
    }

    async fn other_keys(&self, found: &Found) -> Result<Vec<String>, Refused> {
        let mut keys = BTreeSet::new();
        for (partition, stored) in found.under_other_keys.iter().take(DESCRIBED_MAX) {
            keys.insert(self.0.payloads.get(partition.group, *stored).await?.name.partition_key);
        }
        Ok(keys.into_iter().collect())
    }
}

impl Found {
    fn partitions_with_scheduled(&self) -> Vec<&Partition> {
        let scheduled = self.events.iter().filter(|(_, report)| is_scheduled(report));
        let mut partitions: Vec<&Partition> = scheduled.map(|(partition, _)| partition).collect();
        partitions.sort_by_key(|partition| partition.id);
        partitions.dedup_by_key(|partition| partition.id);
        partitions
    }

    fn not_scheduled(&self) -> Refused {
        let state = match self.events.first().map(|(_, report)| report.view.state) {
            Some(EventState::Ready { .. }) => "ready",
            Some(EventState::Settled) => "settled",
            Some(EventState::Cancelled) => "cancelled",
            Some(EventState::Expired { .. }) => "expired",
            // It changed between the lookup and the command.
            Some(EventState::Scheduled) | None => "ready or cancelled by now",
        };
        Refused::Invalid(EventsError::NotScheduled(state.to_owned()).to_string())
    }
}

pub(super) fn is_scheduled(report: &FateReport) -> bool {
    report.statuses.event == EventStatus::Scheduled
}

/// Events of one description. With 256 deliveries each, it stays below 4 MiB.
const DESCRIBED_MAX: usize = 16;
const NEEDS_SCHEMA_2: &str = "replacing an event needs schema 2, which the cluster activates once every node has been upgraded and started; `chronon status` shows the nodes";
