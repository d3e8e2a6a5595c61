//! Streams a backup of topics, as the sequence of requests that recreates them.
//!
//! The cluster keeps running, so each event is recorded as of some moment during the backup. No
//! event is missed, because each partition is read in four passes:
//!
//! 1. ready events;
//! 2. scheduled events;
//! 3. events that have become ready since the first pass;
//! 4. events that the log shows were rescheduled meanwhile, since they may have moved behind the
//!    scan.
//!
//! If an event is recorded twice, the last record is the correct one.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::codec;
use chronon_core::events::{
    EventName, EventStatus, EventsCommand, EventsQuery, EventsView, Expires, ExtendedCommand, FateQuery,
    FateView, GroupView, KeptView, Rule, Stored,
};
use chronon_core::kernel::commands;
use chronon_core::types::{GroupId, Op};
use tokio::sync::mpsc;

use super::backup_statuses::{write_ending, write_name};
use crate::grpc::service::convert::{self, millis, signed};
use crate::grpc::service::effects::to_message as endpoint_message;
use crate::grpc::service::groups::group_mode;
use crate::grpc::service::ids::is_scheduled;
use crate::grpc::service::topics::limits;
use crate::grpc::service::{Api, status};
use chronon_gateway::topics::{KnownTopic, Partition, Refused, refused};
use chronon_wire::proto::cronos_db::{CreateConsumerGroupRequest, Event};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{
    BackedUpEnding, BackedUpEvent, BackedUpNames, BackupEnd, BackupRecord, GroupRequest, PauseTopicRequest,
    RecurringRequest, SetEndpointRequest, SetRecurringRequest,
};

/// The output stream of a backup, with a count of its records.
pub(in crate::grpc::service) struct RecordSink {
    out: mpsc::Sender<Result<BackupRecord, tonic::Status>>,
    records: u64,
}

/// The context for backing up a partition's events.
struct Reading<'a> {
    partition: &'a Partition,
    /// The planned occurrences of recurring schedules, each with its schedule's name.
    planned: BTreeMap<EventName, String>,
}

impl Api {
    /// Streams a backup of `topics`, or of all topics if that is empty.
    pub(in crate::grpc::service) async fn back_up(
        self,
        topics: Vec<String>,
        out: mpsc::Sender<Result<BackupRecord, tonic::Status>>,
    ) {
        let mut sink = RecordSink { out, records: 0 };
        if let Err(error) = self.write_backup(&topics, &mut sink).await {
            let _nobody_listens = sink.out.send(Err(status(&error))).await;
        }
    }

    async fn write_backup(&self, names: &[String], sink: &mut RecordSink) -> Result<(), Refused> {
        let mut topics = Vec::new();
        if names.is_empty() {
            topics = self.0.topics.list().await?;
        }
        for name in names {
            topics.push(self.0.topics.existing(name).await?);
        }
        let _hold = self.0.status.hold_archives();
        // Write all topics first, because an endpoint may forward events to another topic.
        for topic in &topics {
            let KnownTopic { name, topic } = &**topic;
            let record = self.0.topics.policy.key_hash.backup_record(name.clone(), topic.partitions);
            sink.write(What::Topic(record)).await?;
            sink.write(What::Limits(limits(name, &topic.config))).await?;
            if topic.config.is_paused {
                sink.write(What::PausedTopic(PauseTopicRequest { topic: name.clone() })).await?;
            }
        }
        for topic in &topics {
            let partitions = self.0.topics.partitions(topic);
            self.write_groups(&topic.name, &partitions, sink).await?;
            for endpoint in &topic.topic.endpoints {
                let secrets = endpoint.secrets.clone();
                let endpoint = Some(endpoint_message(&topic.name, endpoint));
                sink.write(What::Endpoint(SetEndpointRequest { endpoint, secrets })).await?;
            }
            for partition in &partitions {
                let planned = self.write_recurring(partition, sink).await?;
                self.write_events(Reading { partition, planned }, sink).await?;
            }
        }
        // Write message ids last, so that restored events are not rejected as duplicates.
        for topic in &topics {
            for partition in &self.0.topics.partitions(topic) {
                self.write_names(partition, sink).await?;
            }
        }
        sink.write(What::End(BackupEnd { records: sink.records })).await
    }

    async fn write_groups(
        &self,
        topic: &str,
        partitions: &[Partition],
        sink: &mut RecordSink,
    ) -> Result<(), Refused> {
        let mut groups: BTreeMap<String, GroupView> = BTreeMap::new();
        for partition in partitions {
            let question = EventsQuery::Partition { topic: topic.to_owned() };
            if let EventsView::Partition(view) = self.0.topics.view(partition, question).await? {
                groups.extend(view.groups.into_iter().map(|group| (group.name.clone(), group)));
            }
        }
        for GroupView { name, options, is_paused, .. } in groups.into_values() {
            let ms = |span: chronon_core::types::Nanos| {
                u32::try_from(span.as_nanos() / 1_000_000).unwrap_or(u32::MAX)
            };
            let group = CreateConsumerGroupRequest {
                group_id: name.clone(),
                topic: topic.to_owned(),
                mode: group_mode(options.mode).into(),
                max_deliver: options.attempts_max,
                ack_timeout_ms: ms(options.ack_timeout),
                backoff_ms: ms(options.rest),
                backoff_max_ms: ms(options.rest_max),
                filter: options.filter.into_iter().collect(),
                ..CreateConsumerGroupRequest::default()
            };
            sink.write(What::Group(group)).await?;
            if is_paused {
                let paused = GroupRequest { topic: topic.to_owned(), consumer_group: name };
                sink.write(What::PausedGroup(paused)).await?;
            }
        }
        Ok(())
    }

    /// Writes a partition's recurring schedules, and returns their planned occurrences.
    async fn write_recurring(
        &self,
        partition: &Partition,
        sink: &mut RecordSink,
    ) -> Result<BTreeMap<EventName, String>, Refused> {
        let question = EventsQuery::Recurring { topic: partition.topic.name.clone() };
        let EventsView::Recurring(rows) = self.0.topics.view(partition, question).await? else {
            return Ok(BTreeMap::new());
        };
        let mut planned = BTreeMap::new();
        for row in rows {
            let event = self.0.payloads.get(partition.group, row.made).await?;
            // The time to live applies to each occurrence, from its own due time.
            let useful = match event.expires {
                Some(Expires::After(useful)) => signed(useful),
                _ => 0,
            };
            let mut event = convert::event(partition, 0, 0, event);
            if useful > 0 {
                (event.expires_ts, event.ttl_ms) = (0, useful);
            }
            let event = Some(event);
            let (cron, zone, every_ms) = match row.rule {
                Rule::Cron { expression, zone } => (expression, zone, 0),
                Rule::Every { ms } => (String::new(), String::new(), ms),
            };
            let recurring = SetRecurringRequest { event, name: row.name.clone(), cron, zone, every_ms };
            sink.write(What::Recurring(recurring)).await?;
            planned.extend(row.planned.into_iter().map(|event| (event, row.name.clone())));
            if row.is_paused {
                let paused = RecurringRequest { topic: row.topic, name: row.name };
                sink.write(What::PausedRecurring(paused)).await?;
            }
        }
        Ok(planned)
    }

    async fn write_events(&self, mut reading: Reading<'_>, sink: &mut RecordSink) -> Result<(), Refused> {
        let partition = reading.partition;
        let topic = || partition.topic.name.clone();
        let question = EventsQuery::Partition { topic: topic() };
        let (began, EventsView::Partition(_)) = self.0.topics.view_as_of(partition, question).await? else {
            // The partition has never been used.
            return Ok(());
        };
        let next = self.write_ready(&mut reading, 0, sink).await?;
        let mut after = None;
        loop {
            let question = EventsQuery::Scheduled { topic: topic(), after };
            let EventsView::Scheduled(rows) = self.0.topics.view(partition, question).await? else { break };
            let Some(last) = rows.last() else { break };
            after = Some((last.due_ms, last.offset));
            for row in rows {
                self.write_event(&mut reading, (row.offset, row.due_ms, row.stored), None, sink).await?;
            }
        }
        self.write_ready(&mut reading, next, sink).await?;
        self.write_rescheduled(&mut reading, began, sink).await
    }

    /// Writes the ready events from position `from` of the ready sequence, and returns the next
    /// position.
    async fn write_ready(
        &self,
        reading: &mut Reading<'_>,
        from: u64,
        sink: &mut RecordSink,
    ) -> Result<u64, Refused> {
        let mut next = from;
        loop {
            let question = EventsQuery::Endings { topic: reading.partition.topic.name.clone(), from: next };
            let view = self.0.topics.fates(reading.partition, &FateQuery::Rows(question)).await?;
            let FateView::Rows(EventsView::Endings { rows, is_end }, statuses) = view else {
                return Ok(next);
            };
            for ((KeptView { seq, offset, due_ms, stored, at, .. }, endings), statuses) in
                rows.into_iter().zip(statuses)
            {
                let endings = endings.into_iter().zip(statuses.deliveries);
                let endings = endings.map(|(ending, status)| write_ending(ending, status)).collect();
                self.write_event(reading, (offset, due_ms, stored), Some((millis(at), endings)), sink)
                    .await?;
                next = seq + 1;
            }
            if is_end {
                return Ok(next);
            }
        }
    }

    /// Writes the events again that were moved, replaced or cancelled since this op.
    async fn write_rescheduled(
        &self,
        reading: &mut Reading<'_>,
        since: Op,
        sink: &mut RecordSink,
    ) -> Result<(), Refused> {
        let (topic, group) = (&reading.partition.topic.name, reading.partition.group);
        let question = EventsQuery::Partition { topic: topic.clone() };
        let (until, _) = self.0.topics.view_as_of(reading.partition, question).await?;
        for event in self.rescheduled(group, topic, since, until).await? {
            let question = FateQuery::Named { topic: topic.clone(), event: event.clone() };
            let FateView::Named(named) = self.0.topics.fates(reading.partition, &question).await? else {
                continue;
            };
            for report in &named.events {
                if let Some((due_ms, stored)) = report.view.open.filter(|_| is_scheduled(report)) {
                    self.write_event(reading, (report.view.offset, due_ms, stored), None, sink).await?;
                } else if report.statuses.event == EventStatus::Cancelled {
                    sink.write(What::Event(tombstone(reading.partition, &event, report.view.offset))).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the events of a topic that were rescheduled, replaced or cancelled after op `since`.
    /// Reads the log at least up to `until`.
    async fn rescheduled(
        &self,
        group: GroupId,
        topic: &str,
        since: Op,
        until: Op,
    ) -> Result<BTreeSet<EventName>, Refused> {
        let (mut names, mut next) = (BTreeSet::new(), since.next());
        while next <= until {
            let entries = self.0.topics.cluster.look_up(group, next, READ_AHEAD).await;
            for entry in entries.map_err(|failure| refused(&failure))? {
                next = entry.op().next();
                for command in commands(entry.payload()).flatten() {
                    match codec::decode(command.body.as_slice()) {
                        Ok(EventsCommand::Reschedule { topic: of, event, .. }) if of == topic => {
                            names.insert(event);
                        }
                        _ => {}
                    }
                    match ExtendedCommand::read(command.body.as_slice()) {
                        Some(Ok(
                            ExtendedCommand::Reschedule { topic: of, event, .. }
                            | ExtendedCommand::Cancel { topic: of, event },
                        )) if of == topic => {
                            names.insert(event);
                        }
                        Some(Ok(ExtendedCommand::Replace { topic: of, event })) if of == topic => {
                            names.insert(event.name);
                        }
                        _ => {}
                    }
                }
            }
        }
        Ok(names)
    }

    /// Writes the message ids that are retained only for deduplication.
    async fn write_names(&self, partition: &Partition, sink: &mut RecordSink) -> Result<(), Refused> {
        let topic = &partition.topic.name;
        let mut after = None;
        loop {
            let question = EventsQuery::Past { topic: topic.clone(), after };
            let view = self.0.topics.fates(partition, &FateQuery::Rows(question)).await?;
            let FateView::Rows(EventsView::Past(rows), statuses) = view else { return Ok(()) };
            let Some((last, _)) = rows.last() else { return Ok(()) };
            after = Some(*last);
            let names = rows
                .iter()
                .zip(statuses)
                .map(|((_, past), statuses)| write_name(past, statuses.event))
                .collect();
            let told = BackedUpNames { topic: topic.clone(), partition_id: partition.id, names };
            sink.write(What::Names(told)).await?;
        }
    }

    /// Writes one event. `ready` is the time at which it became ready and its endings, unless it is
    /// scheduled.
    async fn write_event(
        &self,
        reading: &mut Reading<'_>,
        (offset, due_ms, stored): (u64, i64, Stored),
        ready: Option<(i64, Vec<BackedUpEnding>)>,
        sink: &mut RecordSink,
    ) -> Result<(), Refused> {
        let (_, event) = self.0.payloads.next(reading.partition.group, stored).await?;
        let allow_duplicate = event.allow_duplicate;
        let planned_by = reading.planned.get(&event.name).cloned().unwrap_or_default();
        // A scheduled event keeps its time to live, which moves with it after a restore too.
        let ttl_ms = match (event.expires, &ready) {
            (Some(Expires::After(ttl_ms)), None) => signed(ttl_ms),
            _ => 0,
        };
        let (start_ms, endings) = ready.unwrap_or((due_ms, Vec::new()));
        let expires_ts = convert::expires_ts(event.expires, start_ms);
        // A restore tells events apart by partition and offset, so the id must be unique across
        // topics.
        let partition_id = reading.partition.id;
        let event = convert::event(reading.partition, offset, due_ms, event);
        let event = Some(Event { partition_id, expires_ts, ttl_ms, ..event });
        sink.write(What::Event(BackedUpEvent { event, allow_duplicate, planned_by, endings })).await
    }
}

/// Supersedes the record of an event that was cancelled or replaced during the backup. It has
/// expired, so a restore drops it.
fn tombstone(partition: &Partition, name: &EventName, offset: u64) -> BackedUpEvent {
    let event = Event {
        topic: partition.topic.name.clone(),
        message_id: name.message_id.clone(),
        partition_id: partition.id,
        offset: signed(offset),
        payload: bytes::Bytes::from_static(b"cancelled"),
        schedule_ts: 1,
        expires_ts: 2,
        ..Event::default()
    };
    BackedUpEvent { event: Some(event), allow_duplicate: true, ..BackedUpEvent::default() }
}

impl RecordSink {
    async fn write(&mut self, what: What) -> Result<(), Refused> {
        self.records += 1;
        let told = self.out.send(Ok(BackupRecord { what: Some(what) })).await;
        told.map_err(|_| {
            Refused::Unavailable("the backup client has disconnected, so the backup is abandoned".to_owned())
        })
    }
}

/// Bytes of the log that are read at once.
const READ_AHEAD: u32 = 256 << 10;
