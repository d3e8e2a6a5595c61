//! Backups: topics with everything that they have, as the requests that make it again.
//!
//! Nothing stands still meanwhile, so each event is told as it stands at some moment. None is missed: first come those that are ready,
//! then those that wait, then those that became ready since, and at last those that the log says were put off meanwhile, for they may have
//! moved to where was looked before. Of an event that is told twice the last word is right: it knows what became of it.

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
use crate::grpc::service::effects::told as told_endpoint;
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

/// Where records go, and how many have gone.
pub(in crate::grpc::service) struct Tape {
    out: mpsc::Sender<Result<BackupRecord, tonic::Status>>,
    records: u64,
}

/// What is told of a partition's events.
struct Reading<'a> {
    partition: &'a Partition,
    /// Occurrences that recurring schedules have planned, and which has.
    planned: BTreeMap<EventName, String>,
}

impl Api {
    /// Tells all of `topics`, or of all topics there are.
    pub(in crate::grpc::service) async fn back_up(
        self,
        topics: Vec<String>,
        out: mpsc::Sender<Result<BackupRecord, tonic::Status>>,
    ) {
        let mut tape = Tape { out, records: 0 };
        if let Err(error) = self.tell_all(&topics, &mut tape).await {
            let _nobody_listens = tape.out.send(Err(status(&error))).await;
        }
    }

    async fn tell_all(&self, names: &[String], tape: &mut Tape) -> Result<(), Refused> {
        let mut topics = Vec::new();
        if names.is_empty() {
            topics = self.0.topics.list().await?;
        }
        for name in names {
            topics.push(self.0.topics.existing(name).await?);
        }
        let _hold = self.0.status.hold_archives();
        // All of them first: an endpoint may copy events to another topic.
        for topic in &topics {
            let KnownTopic { name, topic } = &**topic;
            let record = self.0.topics.policy.key_hash.backup_record(name.clone(), topic.partitions);
            tape.tell(What::Topic(record)).await?;
            tape.tell(What::Limits(limits(name, &topic.config))).await?;
            if topic.config.is_paused {
                tape.tell(What::PausedTopic(PauseTopicRequest { topic: name.clone() })).await?;
            }
        }
        for topic in &topics {
            let partitions = self.0.topics.partitions(topic);
            self.tell_groups(&topic.name, &partitions, tape).await?;
            for endpoint in &topic.topic.endpoints {
                let secrets = endpoint.secrets.clone();
                let endpoint = Some(told_endpoint(&topic.name, endpoint));
                tape.tell(What::Endpoint(SetEndpointRequest { endpoint, secrets })).await?;
            }
            for partition in &partitions {
                let planned = self.tell_recurring(partition, tape).await?;
                self.tell_events(Reading { partition, planned }, tape).await?;
            }
        }
        // At last, for an event that is restored has to find its name free.
        for topic in &topics {
            for partition in &self.0.topics.partitions(topic) {
                self.tell_names(partition, tape).await?;
            }
        }
        tape.tell(What::End(BackupEnd { records: tape.records })).await
    }

    async fn tell_groups(
        &self,
        topic: &str,
        partitions: &[Partition],
        tape: &mut Tape,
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
            tape.tell(What::Group(group)).await?;
            if is_paused {
                let paused = GroupRequest { topic: topic.to_owned(), consumer_group: name };
                tape.tell(What::PausedGroup(paused)).await?;
            }
        }
        Ok(())
    }

    /// The occurrences that are planned.
    async fn tell_recurring(
        &self,
        partition: &Partition,
        tape: &mut Tape,
    ) -> Result<BTreeMap<EventName, String>, Refused> {
        let question = EventsQuery::Recurring { topic: partition.topic.name.clone() };
        let EventsView::Recurring(rows) = self.0.topics.view(partition, question).await? else {
            return Ok(BTreeMap::new());
        };
        let mut planned = BTreeMap::new();
        for row in rows {
            let event = self.0.payloads.get(partition.group, row.made).await?;
            // Each occurrence is of use for as long after its own time.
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
            tape.tell(What::Recurring(recurring)).await?;
            planned.extend(row.planned.into_iter().map(|event| (event, row.name.clone())));
            if row.is_paused {
                let paused = RecurringRequest { topic: row.topic, name: row.name };
                tape.tell(What::PausedRecurring(paused)).await?;
            }
        }
        Ok(planned)
    }

    async fn tell_events(&self, mut reading: Reading<'_>, tape: &mut Tape) -> Result<(), Refused> {
        let partition = reading.partition;
        let topic = || partition.topic.name.clone();
        let question = EventsQuery::Partition { topic: topic() };
        let (began, EventsView::Partition(_)) = self.0.topics.view_as_of(partition, question).await? else {
            // Nobody has published to it.
            return Ok(());
        };
        let next = self.tell_ready(&mut reading, 0, tape).await?;
        let mut after = None;
        loop {
            let question = EventsQuery::Scheduled { topic: topic(), after };
            let EventsView::Scheduled(rows) = self.0.topics.view(partition, question).await? else { break };
            let Some(last) = rows.last() else { break };
            after = Some((last.due_ms, last.offset));
            for row in rows {
                self.tell_event(&mut reading, (row.offset, row.due_ms, row.stored), None, tape).await?;
            }
        }
        self.tell_ready(&mut reading, next, tape).await?;
        self.tell_put_off(&mut reading, began, tape).await
    }

    /// Those that are ready, from this place of the ready sequence on; where it ends.
    async fn tell_ready(
        &self,
        reading: &mut Reading<'_>,
        from: u64,
        tape: &mut Tape,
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
                self.tell_event(reading, (offset, due_ms, stored), Some((millis(at), endings)), tape).await?;
                next = seq + 1;
            }
            if is_end {
                return Ok(next);
            }
        }
    }

    /// Writes the events again that were moved, replaced or cancelled since this op.
    async fn tell_put_off(
        &self,
        reading: &mut Reading<'_>,
        since: Op,
        tape: &mut Tape,
    ) -> Result<(), Refused> {
        let (topic, group) = (&reading.partition.topic.name, reading.partition.group);
        let question = EventsQuery::Partition { topic: topic.clone() };
        let (until, _) = self.0.topics.view_as_of(reading.partition, question).await?;
        for event in self.put_off(group, topic, since, until).await? {
            let question = FateQuery::Named { topic: topic.clone(), event: event.clone() };
            let FateView::Named(named) = self.0.topics.fates(reading.partition, &question).await? else {
                continue;
            };
            for report in &named.events {
                if let Some((due_ms, stored)) = report.view.open.filter(|_| is_scheduled(report)) {
                    self.tell_event(reading, (report.view.offset, due_ms, stored), None, tape).await?;
                } else if report.statuses.event == EventStatus::Cancelled {
                    tape.tell(What::Event(tombstone(reading.partition, &event, report.view.offset))).await?;
                }
            }
        }
        Ok(())
    }

    /// The events of a topic that the log says were put off behind one op, and up to another.
    async fn put_off(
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

    /// The message ids of events of which there is nothing else any more.
    async fn tell_names(&self, partition: &Partition, tape: &mut Tape) -> Result<(), Refused> {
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
            tape.tell(What::Names(told)).await?;
        }
    }

    /// Writes one event. `ready` is the time at which it became ready and its endings, unless it is scheduled.
    async fn tell_event(
        &self,
        reading: &mut Reading<'_>,
        (offset, due_ms, stored): (u64, i64, Stored),
        ready: Option<(i64, Vec<BackedUpEnding>)>,
        tape: &mut Tape,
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
        // A restore tells events apart by partition and offset, so the id must be unique across topics.
        let partition_id = reading.partition.id;
        let event = convert::event(reading.partition, offset, due_ms, event);
        let event = Some(Event { partition_id, expires_ts, ttl_ms, ..event });
        tape.tell(What::Event(BackedUpEvent { event, allow_duplicate, planned_by, endings })).await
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

impl Tape {
    async fn tell(&mut self, what: What) -> Result<(), Refused> {
        self.records += 1;
        let told = self.out.send(Ok(BackupRecord { what: Some(what) })).await;
        told.map_err(|_| Refused::Unavailable("nobody takes the backup any more".to_owned()))
    }
}

/// Bytes of the log that are read at once.
const READ_AHEAD: u32 = 256 << 10;
