//! Restores a backup by executing the requests that it consists of.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::catalog::PARTITIONS_MAX;
use chronon_core::events::{
    EventStatus, EventsAnswer, EventsCommand, ExtendedCommand, Published, Refusal, RestoredEvent, TopicConfig,
};
use tonic::{Request, Status, Streaming};

use super::backup_statuses::{read_ending, read_name};
use crate::grpc::service::convert;
use crate::grpc::service::{Api, status};
use chronon_gateway::clock::now_ms;
use chronon_gateway::error_text;
use chronon_gateway::numbering::KeyHash;
use chronon_gateway::publishing::{routing_key, size};
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::effect_service_server::EffectService as _;
use chronon_wire::proto::ext::group_service_server::GroupService as _;
use chronon_wire::proto::ext::topic_service_server::TopicService as _;
use chronon_wire::proto::ext::{
    BackedUpEnding, BackedUpEvent, BackedUpNames, BackupEnd, BackupRecord, CreateTopicRequest,
    RestoreResponse,
};

/// The state of a restore in progress.
struct Restoration {
    api: Api,
    restored: RestoreResponse,
    /// Topics whose partition count or key hash differs from the backup's.
    repartitioned: BTreeSet<String>,
    /// Events waiting to be restored as a batch, by partition.
    waiting: BTreeMap<i32, (Partition, Vec<Waiting>)>,
    /// The origin of each restored event, by its new partition and offset.
    origins: BTreeMap<i32, BTreeMap<u64, Origin>>,
    bytes: usize,
}

/// An event's partition and offset in the cluster that was backed up.
type Origin = (i32, i64);

#[derive(Clone)]
struct Waiting {
    origin: Origin,
    event: RestoredEvent,
    /// The status of each of its endings.
    statuses: Vec<EventStatus>,
}

impl Api {
    pub(in crate::grpc::service) async fn restore_all(
        &self,
        mut records: Streaming<BackupRecord>,
    ) -> Result<RestoreResponse, Status> {
        let mut restoration = Restoration {
            api: self.clone(),
            restored: RestoreResponse::default(),
            repartitioned: BTreeSet::new(),
            waiting: BTreeMap::new(),
            origins: BTreeMap::new(),
            bytes: 0,
        };
        let mut count = 0;
        while let Some(record) = records.message().await? {
            match record.what {
                None => {
                    return Err(Status::invalid_argument(format!(
                        "record {count} of the backup is empty or of an unknown kind; restore with the \
                         Chronon version that wrote the backup, or a newer one"
                    )));
                }
                Some(What::Event(event)) => restoration.event(event).await?,
                Some(what) => {
                    restoration.accept().await?;
                    if let What::End(BackupEnd { records }) = what {
                        if records == count {
                            return Ok(restoration.restored);
                        }
                        let what = format!(
                            "the backup is damaged: it should have {records} records, but has {count}"
                        );
                        return Err(Status::data_loss(what));
                    }
                    restoration.make(what).await?;
                }
            }
            count += 1;
        }
        Err(Status::data_loss(format!(
            "the backup is truncated after {count} records, so the restore is incomplete; delete the \
             restored topics, and restore a complete backup"
        )))
    }
}

impl Restoration {
    /// Restores a record other than an event.
    async fn make(&mut self, what: What) -> Result<(), Status> {
        let api = self.api.clone();
        let refused = |error: Refused| status(&error);
        match what {
            What::Topic(wanted) => self.make_topic(wanted).await.map_err(refused)?,
            What::Limits(limits) => _ = api.alter_topic(Request::new(limits)).await?,
            What::PausedTopic(topic) => _ = api.pause_topic(Request::new(topic)).await?,
            What::Group(group) => api.make_group(group).await.map_err(refused)?,
            What::PausedGroup(group) => _ = api.pause_group(Request::new(group)).await?,
            What::Endpoint(endpoint) => _ = api.set_endpoint(Request::new(endpoint)).await?,
            What::Recurring(wanted) => _ = api.restore_schedule(wanted).await.map_err(refused)?,
            What::PausedRecurring(of) => {
                _ = api.pause_schedule(&of.topic, &of.name, true).await.map_err(refused)?;
            }
            What::Names(names) => self.names(&names).await.map_err(refused)?,
            What::Event(_) | What::End(_) => {}
        }
        Ok(())
    }

    /// Creates a topic. Fails if it exists, so that a backup is never merged into live data.
    async fn make_topic(&mut self, wanted: CreateTopicRequest) -> Result<(), Refused> {
        let key_hash = KeyHash::of_backup(&wanted);
        let (topics, CreateTopicRequest { topic, partitions, .. }) = (&self.api.0.topics, wanted);
        if topics.find(&topic).await?.is_some() {
            return Err(Refused::Invalid(format!(
                "topic {topic} already exists, and a restore must create its topics; delete it, or restore into another cluster"
            )));
        }
        let most = u32::try_from(topics.groups().len()).unwrap_or(u32::MAX);
        topics.create(&topic, partitions.min(most), TopicConfig::default()).await?;
        if partitions > most || key_hash != topics.policy.key_hash {
            self.repartitioned.insert(topic);
        }
        self.restored.topics += 1;
        Ok(())
    }

    async fn event(&mut self, told: BackedUpEvent) -> Result<(), Status> {
        let BackedUpEvent { event, allow_duplicate, planned_by, endings } = told;
        let mut event = event.ok_or_else(|| Status::invalid_argument("event is required"))?;
        if !planned_by.is_empty() && event.schedule_ts > now_ms() {
            return Ok(());
        }
        // An event that fell due since the backup gets no new time to live.
        if event.expires_ts != 0 && event.schedule_ts <= now_ms() {
            event.ttl_ms = 0;
        }
        let (topic, id, origin) =
            (event.topic.clone(), event.partition_id, (event.partition_id, event.offset));
        let event = convert::stored_event(event, allow_duplicate).map_err(|error| status(&error))?;
        let key = if planned_by.is_empty() { routing_key(&event) } else { &planned_by };
        let partition = self.partition_of(&topic, id, key).await.map_err(|error| status(&error))?;
        let ending_bytes =
            |ending: &BackedUpEnding| ending.consumer_group.len() + ending.why.len() + ENDING_BYTES;
        let bytes = size(&event) + endings.iter().map(ending_bytes).sum::<usize>() + EVENT_BYTES;
        if self.bytes + bytes > BYTES_MAX {
            self.accept().await?;
        }
        self.bytes += bytes;
        let (endings, statuses) = endings.into_iter().map(read_ending).unzip();
        let (_, events) = self.waiting.entry(partition.id).or_insert_with(|| (partition, Vec::new()));
        events.push(Waiting { origin, event: RestoredEvent { event, endings }, statuses });
        Ok(())
    }

    /// Restores message ids into their original partition. In a repartitioned topic an id's hash
    /// does not identify its partition, so every partition gets it.
    async fn names(&mut self, told: &BackedUpNames) -> Result<(), Refused> {
        let topics = &self.api.0.topics;
        let names = told.names.iter().map(read_name).collect::<Result<Vec<_>, _>>()?;
        let partitions = if self.repartitioned.contains(&told.topic) {
            topics.partitions(&topics.get(&told.topic).await?)
        } else {
            vec![self.partition_of(&told.topic, told.partition_id, "").await?]
        };
        let mut most = 0;
        for partition in partitions {
            let remember = ExtendedCommand::Remember { topic: told.topic.clone(), names: names.clone() };
            let plain = || EventsCommand::Remember {
                topic: told.topic.clone(),
                names: names.iter().map(|(past, _)| *past).collect(),
            };
            let EventsAnswer::Remembered(taken) = topics.extended_or(&partition, &remember, plain).await?
            else {
                return Err(Refused::Unavailable(
                    "a partition gave an unexpected answer to restored message ids".to_owned(),
                ));
            };
            most = most.max(taken.iter().flatten().count() as u64);
        }
        self.restored.names += most;
        Ok(())
    }

    /// Returns an event's original partition, or the partition of its key if the topic was
    /// repartitioned.
    async fn partition_of(&self, topic: &str, id: i32, key: &str) -> Result<Partition, Refused> {
        let topics = &self.api.0.topics;
        let known = topics.get(topic).await?;
        if self.repartitioned.contains(topic) {
            return Ok(topics.partition_of(&known, key));
        }
        let place = u32::try_from(id).unwrap_or_default() % PARTITIONS_MAX;
        let found = topics.partitions(&known).into_iter().nth(place as usize);
        found.ok_or_else(|| Refused::Invalid(format!("topic {topic} has no partition {place}")))
    }

    /// Sends all waiting events to their partitions.
    async fn accept(&mut self) -> Result<(), Status> {
        self.bytes = 0;
        for (partition, mut events) in std::mem::take(&mut self.waiting).into_values() {
            while !events.is_empty() {
                events = self.accept_in(&partition, events).await?;
            }
        }
        Ok(())
    }

    /// Restores events into a partition. Returns those whose id another restored event has taken,
    /// marked as allowed duplicates: both existed, so both are restored.
    async fn accept_in(
        &mut self,
        partition: &Partition,
        waiting: Vec<Waiting>,
    ) -> Result<Vec<Waiting>, Status> {
        let topic = &partition.topic.name;
        let events = waiting.iter().map(|one| (one.event.clone(), one.statuses.clone())).collect();
        let restore = ExtendedCommand::Restore { topic: topic.clone(), events };
        let plain = || EventsCommand::Restore {
            topic: topic.clone(),
            events: waiting.iter().map(|one| one.event.clone()).collect(),
        };
        let answer = self.api.0.topics.extended_or(partition, &restore, plain).await;
        let EventsAnswer::Published(results) = answer.map_err(|error| status(&error))? else {
            return Err(Status::internal("a partition gave an unexpected answer to restored events"));
        };
        let (origins, mut again) = (self.origins.entry(partition.id).or_default(), Vec::new());
        for (mut one, result) in waiting.into_iter().zip(results) {
            match result {
                Published::Accepted { offset, .. } => {
                    origins.insert(offset, one.origin);
                    self.restored.events += 1;
                }
                Published::Duplicate { offset }
                    if origins.get(&offset).is_some_and(|origin| *origin != one.origin) =>
                {
                    one.event.event.allow_duplicate = true;
                    again.push(one);
                }
                // The backup lists it twice, or its recurring schedule has planned it again.
                Published::Duplicate { .. } => {}
                Published::Refused(Refusal::ExpiresTooEarly) => self.restored.expired += 1,
                Published::Refused(why) => {
                    return Err(Status::invalid_argument(error_text::of_refusal(&why)));
                }
            }
        }
        Ok(again)
    }
}

/// Maximum size of a batch, unless one event is larger. With [`EVENT_BYTES`], this also keeps the
/// count within a command's limit.
const BYTES_MAX: usize = 1 << 20;
/// The overhead counted for each event.
const EVENT_BYTES: usize = 256;
/// The bytes of an ending beside its texts.
const ENDING_BYTES: usize = 48;
