//! Looks up and changes topics in the catalog, maps them to partitions, and sends commands and
//! queries to those partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use chronon_core::builtin::{BuiltinError, BuiltinQuery, BuiltinView};
use chronon_core::catalog::{CatalogCommand, CatalogError, CatalogQuery, PARTITIONS_MAX, Topic};
use chronon_core::codec;
use chronon_core::codec::wire::Decode;
use chronon_core::events::{
    EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView, NAME_BYTES_MAX, TopicConfig,
};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, Op};

use super::cluster::{Cluster, Failure, encoded};
use super::error_text;
use super::numbering::TopicPolicy;

/// Access to topics and their partitions, with a cache of the catalog.
#[derive(Debug)]
pub struct Topics {
    pub cluster: Cluster,
    known: Mutex<BTreeMap<String, Arc<KnownTopic>>>,
    /// The groups in which schema 2 is known to be active.
    pub tracking_fates: Mutex<BTreeSet<GroupId>>,
    pub policy: TopicPolicy,
    catalog: GroupId,
    event_groups: Vec<GroupId>,
}

/// A topic's name and its catalog record.
#[derive(Debug)]
pub struct KnownTopic {
    pub name: String,
    pub topic: Topic,
}

/// A partition: the part of a topic that one consensus group holds.
#[derive(Clone, Debug)]
pub struct Partition {
    pub topic: Arc<KnownTopic>,
    /// Unique in the cluster.
    pub id: i32,
    /// The id in answers to clients: `id`, or under `--chronosdb` the position within the topic.
    pub shown_id: i32,
    pub group: GroupId,
}

impl Partition {
    /// Returns true if a client that names the topic and `id` means this partition.
    pub fn has_id(&self, id: i32) -> bool {
        id == self.id || id == self.shown_id
    }
}

/// The numbers of events removed by deleting a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeletedCounts {
    pub scheduled: u64,
    pub ready: u64,
    pub dead: u64,
}

/// The reason why a client's request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refused {
    /// The cluster is unavailable.
    #[error("{0}")]
    Unavailable(String),
    /// A capacity limit was reached. The client may retry.
    #[error("{0}")]
    Overloaded(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The topic, partition, group or event does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The consumer is no longer a member of its group.
    #[error("not a member of the consumer group any more: subscribe again")]
    NotAMember,
    /// Another subscription has taken over the same subscription id.
    #[error(
        "another subscription to the consumer group has taken over this subscription_id; give each \
         consumer its own"
    )]
    Replaced,
}

impl Topics {
    /// Returns `None` if the cluster has no catalog or no event groups.
    pub fn new(cluster: Cluster, policy: TopicPolicy) -> Option<Self> {
        let catalog = *cluster.groups_of("catalog").first()?;
        let event_groups = cluster.groups_of("events");
        (!event_groups.is_empty()).then(|| Self {
            cluster,
            known: Mutex::default(),
            tracking_fates: Mutex::default(),
            policy,
            catalog,
            event_groups,
        })
    }

    /// Returns a topic, creating it if the policy allows.
    pub async fn get(&self, name: &str) -> Result<Arc<KnownTopic>, Refused> {
        check_topic(name)?;
        if let Some(known) = self.known().get(name) {
            return Ok(Arc::clone(known));
        }
        if let Some(found) = self.find(name).await? {
            return Ok(found);
        }
        if !self.policy.creates_topics {
            return Err(Refused::NotFound(format!(
                "no such topic: {name}; create it with `chronon topic create`"
            )));
        }
        self.create(name, 0, self.policy.config.clone()).await
    }

    /// Creates a topic, or returns the existing one. If `partitions` is 0, it gets one per event
    /// group.
    pub async fn create(
        &self,
        name: &str,
        partitions: u32,
        config: TopicConfig,
    ) -> Result<Arc<KnownTopic>, Refused> {
        check_topic(name)?;
        let most = u32::try_from(self.event_groups.len()).unwrap_or(u32::MAX).min(PARTITIONS_MAX);
        let partitions = if partitions == 0 { most } else { partitions };
        if partitions > most {
            return Err(Refused::Invalid(format!(
                "cannot create {partitions} partitions: the limit in this cluster is {most}, one per group of kind `events`"
            )));
        }
        let create = CatalogCommand::Create { name: name.to_owned(), partitions, config };
        self.change(name, &create).await
    }

    /// Changes a topic's configuration in the catalog and in each partition.
    pub async fn alter(&self, name: &str, config: TopicConfig) -> Result<Arc<KnownTopic>, Refused> {
        self.change_everywhere(name, &CatalogCommand::Alter { name: name.to_owned(), config }).await
    }

    /// Pauses or resumes delivery in each partition of a topic.
    pub async fn pause(&self, name: &str, pauses: bool) -> Result<Arc<KnownTopic>, Refused> {
        self.change_everywhere(name, &CatalogCommand::Pause { name: name.to_owned(), pauses }).await
    }

    async fn change_everywhere(
        &self,
        name: &str,
        command: &CatalogCommand,
    ) -> Result<Arc<KnownTopic>, Refused> {
        let topic = self.change(name, command).await?;
        for partition in self.partitions(&topic) {
            self.open_in(&partition).await?;
        }
        Ok(topic)
    }

    /// Returns a topic, or an error if it does not exist.
    pub async fn existing(&self, name: &str) -> Result<Arc<KnownTopic>, Refused> {
        let unknown = || Refused::NotFound(format!("no such topic: {name}"));
        self.find(name).await?.ok_or_else(unknown)
    }

    /// Lists all topics by name, with a linearizable read.
    pub async fn list(&self) -> Result<Vec<Arc<KnownTopic>>, Refused> {
        self.list_of(Freshness::Linearizable).await
    }

    /// Lists all topics by name, with a stale read of the local replica.
    pub async fn list_stale(&self) -> Result<Vec<Arc<KnownTopic>>, Refused> {
        self.list_of(Freshness::Stale).await
    }

    async fn list_of(&self, freshness: Freshness) -> Result<Vec<Arc<KnownTopic>>, Refused> {
        let mut topics = Vec::new();
        let mut after = String::new();
        loop {
            let page = self.ask(CatalogQuery::TopicsAfter(after), freshness).await?;
            let Some((last, _)) = page.last() else { return Ok(topics) };
            after = last.clone();
            let there = page.into_iter().filter(|(_, topic)| !topic.is_going);
            topics.extend(there.map(|(name, topic)| self.note(&name, topic)));
        }
    }

    /// Lists the topics whose deletion is in progress, with a stale read.
    pub async fn deleting(&self) -> Result<Vec<Arc<KnownTopic>>, Refused> {
        let mut deleting = Vec::new();
        let mut after = String::new();
        loop {
            let page = self.ask(CatalogQuery::TopicsAfter(after), Freshness::Stale).await?;
            let Some((last, _)) = page.last() else { return Ok(deleting) };
            after = last.clone();
            let page = page.into_iter().filter(|(_, topic)| topic.is_going);
            deleting.extend(page.map(|(name, topic)| Arc::new(KnownTopic { name, topic })));
        }
    }

    /// Deletes a topic. Lookups stop finding it as soon as the catalog has committed that.
    pub async fn delete(&self, name: &str) -> Result<DeletedCounts, Refused> {
        let delete = CatalogCommand::Delete { name: name.to_owned() };
        let topic = self.catalog_command(&delete).await?;
        self.known().remove(name);
        self.finish_deletion(&Arc::new(KnownTopic { name: name.to_owned(), topic })).await
    }

    /// Removes the partitions of a deleted topic, then frees its name. This is idempotent.
    pub async fn finish_deletion(&self, topic: &Arc<KnownTopic>) -> Result<DeletedCounts, Refused> {
        let (name, id) = (topic.name.clone(), topic.topic.number);
        let mut deleted = DeletedCounts::default();
        for partition in self.partitions(topic) {
            let close = encoded(&EventsCommand::Close { topic: name.clone(), id });
            let closed = self.cluster.command(partition.group, close).await;
            let (_, answer) = closed.map_err(|failure| refused(&failure))?;
            match codec::decode(answer.as_slice()) {
                Ok(EventsAnswer::Closed { scheduled, ready, dead }) => {
                    deleted.scheduled += scheduled;
                    deleted.ready += ready;
                    deleted.dead += dead;
                }
                other => {
                    return Err(Refused::Unavailable(format!("unexpected answer to a deletion: {other:?}")));
                }
            }
        }
        match self.catalog_command(&CatalogCommand::Remove { name, number: id }).await {
            // Another gateway may have finished first.
            Ok(_) | Err(Refused::NotFound(_)) => Ok(deleted),
            Err(error) => Err(error),
        }
    }

    /// Returns the group that holds the catalog.
    pub fn catalog(&self) -> GroupId {
        self.catalog
    }

    /// Executes a catalog command, and caches the resulting topic.
    pub async fn change(&self, name: &str, command: &CatalogCommand) -> Result<Arc<KnownTopic>, Refused> {
        let topic = self.catalog_command(command).await?;
        Ok(self.note(name, topic))
    }

    async fn catalog_command(&self, command: &CatalogCommand) -> Result<Topic, Refused> {
        let done = self.cluster.command(self.catalog, encoded(command)).await;
        let (_, answer) = done.map_err(|failure| refused(&failure))?;
        codec::decode(answer.as_slice()).map_err(|error| Refused::Unavailable(error.to_string()))
    }

    /// Looks a topic up with a linearizable read.
    pub async fn find(&self, name: &str) -> Result<Option<Arc<KnownTopic>>, Refused> {
        let found = self.ask(CatalogQuery::Topic(name.to_owned()), Freshness::Linearizable).await?;
        let found = found.into_iter().find(|(_, topic)| !topic.is_going);
        if found.is_none() {
            self.known().remove(name);
        }
        Ok(found.map(|(name, topic)| self.note(&name, topic)))
    }

    /// Returns the partition with the cluster-wide `id`.
    pub async fn partition(&self, id: i32) -> Result<Partition, Refused> {
        let unknown = || Refused::NotFound(format!("no such partition: {id}"));
        let number = u32::try_from(id).map_err(|_| unknown())?;
        let is_it = |topic: &Arc<KnownTopic>| topic.topic.number == number / PARTITIONS_MAX;
        let known = self.known().values().find(|topic| is_it(topic)).cloned();
        let topic = match known {
            Some(topic) => topic,
            None => self.list().await?.into_iter().find(is_it).ok_or_else(unknown)?,
        };
        let place = number % PARTITIONS_MAX;
        if place >= topic.topic.partitions {
            return Err(unknown());
        }
        Ok(self.nth(&topic, place))
    }

    /// Returns the partitions of a topic, in order.
    pub fn partitions(&self, topic: &Arc<KnownTopic>) -> Vec<Partition> {
        (0..topic.topic.partitions).map(|place| self.nth(topic, place)).collect()
    }

    /// Returns all partitions of a topic if `id` is -1. Otherwise returns the one with that id or,
    /// for older clients, at that position. An id of 0 means all partitions, except under
    /// `--chronosdb`, where it is the first.
    pub fn some_partitions(&self, topic: &Arc<KnownTopic>, id: i32) -> Result<Vec<Partition>, Refused> {
        let all = self.partitions(topic);
        // An unset protobuf field reads as 0, which is not a partition id.
        if id == -1 || (id == 0 && !self.policy.numbers_from_zero) {
            return Ok(all);
        }
        let by_place = usize::try_from(id).ok().and_then(|place| all.get(place)).cloned();
        let found = all.into_iter().find(|partition| partition.id == id).or(by_place);
        let unknown = || Refused::NotFound(format!("topic {} has no partition {id}", topic.name));
        Ok(vec![found.ok_or_else(unknown)?])
    }

    /// Returns the partition that a routing key maps to.
    pub fn partition_of(&self, topic: &Arc<KnownTopic>, key: &str) -> Partition {
        let place = self.policy.key_hash.of(key) % u64::from(topic.topic.partitions.max(1));
        self.nth(topic, u32::try_from(place).unwrap_or_default())
    }

    fn nth(&self, topic: &Arc<KnownTopic>, place: u32) -> Partition {
        // Each topic starts at a different group, which spreads single-partition topics.
        let share = (topic.topic.number as usize + place as usize) % self.event_groups.len();
        let id = i32::try_from(topic.topic.number * PARTITIONS_MAX + place).unwrap_or(i32::MAX);
        let shown_id = if self.policy.numbers_from_zero { place.cast_signed() } else { id };
        Partition { topic: Arc::clone(topic), id, shown_id, group: self.event_groups[share] }
    }

    /// Executes a command in a partition, first opening the topic there if needed.
    pub async fn command(
        &self,
        partition: &Partition,
        command: &EventsCommand,
    ) -> Result<(Op, EventsAnswer), Refused> {
        self.execute(partition, || encoded(command)).await
    }

    /// Like [`Self::command`], for any command body and answer type.
    pub async fn execute<A: Decode<()>>(
        &self,
        partition: &Partition,
        body: impl Fn() -> Blob,
    ) -> Result<(Op, A), Refused> {
        let mut opened = false;
        loop {
            match self.cluster.command(partition.group, body()).await {
                Ok((op, answer)) => {
                    let answer = codec::decode(answer.as_slice());
                    return answer
                        .map(|answer| (op, answer))
                        .map_err(|error| Refused::Unavailable(error.to_string()));
                }
                Err(Failure::Refused(error)) if !opened && is_unknown_topic(error.as_slice()) => {
                    opened = true;
                    // The topic may have been deleted, and even recreated, since it was cached.
                    let topic = self.existing(&partition.topic.name).await?;
                    if topic.topic.number != partition.topic.topic.number {
                        let name = &topic.name;
                        return Err(Refused::Unavailable(format!(
                            "topic {name} was deleted and created again; try again"
                        )));
                    }
                    self.open_in(partition).await?;
                }
                Err(failure) => return Err(refused(&failure)),
            }
        }
    }

    /// Opens the topic in a partition, or updates its configuration there.
    async fn open_in(&self, partition: &Partition) -> Result<(), Refused> {
        let KnownTopic { name, topic } = &*partition.topic;
        let open =
            EventsCommand::Open { topic: name.clone(), config: topic.config.clone(), id: topic.number };
        let opened = self.cluster.command(partition.group, encoded(&open)).await;
        opened.map_err(|failure| refused(&failure))?;
        // In a new cluster, this tracks fates from the first event on.
        if let Err(error) = self.ensure_fate_tracking(partition.group).await {
            tracing::debug!(%error, group = %partition.group, "cannot activate schema 2, which tracks the fates of events; the group's primary will \
                 retry");
        }
        Ok(())
    }

    /// Queries a partition with a linearizable read.
    pub async fn view(&self, partition: &Partition, question: EventsQuery) -> Result<EventsView, Refused> {
        self.view_as_of(partition, question).await.map(|(_, view)| view)
    }

    /// Like [`Self::view`], but also returns the op that the answer reflects.
    pub async fn view_as_of(
        &self,
        partition: &Partition,
        question: EventsQuery,
    ) -> Result<(Op, EventsView), Refused> {
        let asked = encoded(&BuiltinQuery::Events(question));
        seen(self.cluster.query(partition.group, asked, Freshness::Linearizable).await)
    }

    /// Queries the local replica of a group with a stale read. Also returns the op that the answer
    /// reflects.
    pub async fn stale_read(
        &self,
        group: GroupId,
        question: EventsQuery,
    ) -> Result<(Op, EventsView), Refused> {
        let asked = encoded(&BuiltinQuery::Events(question));
        seen(self.cluster.query(group, asked, Freshness::Stale).await)
    }

    /// Returns the groups that hold partitions.
    pub fn groups(&self) -> Vec<GroupId> {
        self.event_groups.clone()
    }

    /// Long-polls a group. Also returns the op that the answer reflects.
    pub async fn long_poll_group(
        &self,
        group: GroupId,
        question: EventsQuery,
    ) -> Result<(Op, EventsView), Refused> {
        let asked = encoded(&BuiltinQuery::Events(question));
        seen(self.cluster.long_poll(group, asked).await)
    }

    /// Long-polls a partition. Also returns the op that the answer reflects.
    pub async fn news(
        &self,
        partition: &Partition,
        question: EventsQuery,
    ) -> Result<(Op, EventsView), Refused> {
        self.long_poll_group(partition.group, question).await
    }

    async fn ask(
        &self,
        question: CatalogQuery,
        freshness: Freshness,
    ) -> Result<Vec<(String, Topic)>, Refused> {
        let asked = encoded(&BuiltinQuery::Catalog(question));
        let answer = self.cluster.query(self.catalog, asked, freshness).await;
        let (_, body) = answer.map_err(|failure| refused(&failure))?;
        match codec::decode(body.as_slice()) {
            Ok(BuiltinView::Topics(topics)) => Ok(topics),
            other => Err(Refused::Unavailable(format!("the catalog answered {other:?}"))),
        }
    }

    fn note(&self, name: &str, topic: Topic) -> Arc<KnownTopic> {
        let known = Arc::new(KnownTopic { name: name.to_owned(), topic });
        self.known().insert(name.to_owned(), Arc::clone(&known));
        known
    }

    fn known(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Arc<KnownTopic>>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn check_topic(name: &str) -> Result<(), Refused> {
    if name.is_empty() {
        return Err(Refused::Invalid("topic is required".to_owned()));
    }
    if name.len() > NAME_BYTES_MAX as usize {
        return Err(Refused::Invalid(format!("topic exceeds {NAME_BYTES_MAX} characters")));
    }
    Ok(())
}

fn is_unknown_topic(error: &[u8]) -> bool {
    matches!(codec::decode(error), Ok(BuiltinError::Events(EventsError::UnknownTopic(_))))
}

fn seen(answer: Result<(Op, Blob), Failure>) -> Result<(Op, EventsView), Refused> {
    let (op, body) = answer.map_err(|failure| refused(&failure))?;
    match codec::decode(body.as_slice()) {
        Ok(BuiltinView::Events(view)) => Ok((op, view)),
        other => Err(Refused::Unavailable(format!("a partition answered {other:?}"))),
    }
}

/// Converts a cluster failure into the error for the client.
pub fn refused(failure: &Failure) -> Refused {
    match failure {
        Failure::Refused(error) => match codec::decode(error.as_slice()) {
            Ok(BuiltinError::Events(EventsError::NotAMember)) => Refused::NotAMember,
            Ok(
                error @ BuiltinError::Events(
                    EventsError::UnknownTopic(_)
                    | EventsError::TopicDeleted(_)
                    | EventsError::UnknownGroup(_)
                    | EventsError::UnknownEvent(_),
                ),
            ) => Refused::NotFound(error_text::of_error(&error)),
            Ok(error @ BuiltinError::Catalog(CatalogError::UnknownTopic(_))) => {
                Refused::NotFound(error_text::of_error(&error))
            }
            Ok(error) => Refused::Invalid(error_text::of_error(&error)),
            Err(error) => Refused::Unavailable(error.to_string()),
        },
        Failure::TooLong(why) => Refused::Invalid(why.clone()),
        Failure::Overloaded(why) => Refused::Overloaded(why.clone()),
        Failure::Unavailable(why) => Refused::Unavailable(why.clone()),
    }
}
