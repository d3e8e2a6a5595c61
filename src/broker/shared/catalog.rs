//! The cache of the topic catalog, and the placement of partitions in consensus groups.

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, Op};
use chronon_db::catalog::{PARTITIONS_MAX, Topic, TopicEntry};
use chronon_db::events::{EventData, EventRef};
use chronon_db::model::PartitionName;

use crate::api::{KnownTopic, Partition, routing_key};
use crate::config::{Config, KeyHash};
use crate::units::{u32_of, usize_of};

/// The topics that the broker knows. Every record carries the catalog op that it reflects, so a late
/// or stale answer never replaces a newer one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// `None` records that a topic does not exist.
    topics: SortedMap<String, (Op, Option<Arc<KnownTopic>>)>,
    by_number: SortedMap<u32, Arc<KnownTopic>>,
    /// The op of the last complete listing.
    listed_at: Op,
    /// The split partitions that have forgotten all ids of moved keys, by topic number and position, with
    /// the topic's partition count for which that holds.
    drained: SortedMap<(u32, u32), u32>,
    /// True once two answers have given a topic different bases of fencing tokens, which only a rebuild does.
    pub has_met_rebuild: bool,
}

/// Maps topics to partitions.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    /// The group that holds the catalog.
    pub catalog: GroupId,
    /// The `events` groups with which the cluster was formatted, in ascending order.
    pub groups: Arc<[GroupId]>,
    numbers_from_zero: bool,
    key_hash: KeyHash,
}

impl Catalog {
    pub(crate) fn get(&self, name: &str) -> Option<&Arc<KnownTopic>> {
        self.topics.get(name)?.1.as_ref()
    }

    pub(crate) fn by_number(&self, number: u32) -> Option<&Arc<KnownTopic>> {
        self.by_number.get(&number)
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<KnownTopic>> {
        self.by_number.values()
    }

    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<KnownTopic>> {
        let matching =
            self.topics.range(prefix.to_owned()..).take_while(move |(name, _)| name.starts_with(prefix));
        matching.filter_map(|(_, (_, known))| known.as_ref())
    }

    /// Returns a number that grows when a listing has brought changes.
    pub(crate) fn version(&self) -> u64 {
        self.listed_at.get()
    }

    /// Returns the cached state of a topic if it has been split since `known` was read.
    pub(crate) fn grown(&self, known: &KnownTopic) -> Option<&Arc<KnownTopic>> {
        self.by_number(known.topic.number).filter(|now| now.topic.partitions > known.topic.partitions)
    }

    /// Returns true if a partition is known to hold no id of a key that its children have taken.
    pub(crate) fn is_drained(&self, parent: &Partition) -> bool {
        let Topic { number, partitions, .. } = parent.topic.topic;
        self.drained.get(&(number, parent.position())).is_some_and(|count| *count >= partitions)
    }

    pub(crate) fn note_drained(&mut self, parent: &Partition) {
        let Topic { number, partitions, .. } = parent.topic.topic;
        self.drained.insert((number, parent.position()), partitions);
    }

    /// Records the state of a topic as of `op`. A topic that is being deleted counts as absent.
    pub(crate) fn note(&mut self, op: Op, name: &str, topic: Option<&Arc<KnownTopic>>) {
        if let Some((cached, topic)) = self.get(name).zip(topic) {
            self.has_met_rebuild |=
                cached.topic.number == topic.topic.number && cached.token_base != topic.token_base;
        }
        let known_at = self.topics.get(name).map(|(at, _)| *at);
        // Clients can ask for any name, so absence is recorded only for a topic that existed.
        if op < known_at.unwrap_or(self.listed_at) || (known_at.is_none() && topic.is_none()) {
            return;
        }
        let topic = topic.filter(|known| !known.topic.is_going);
        if let Some((_, Some(before))) = self.topics.insert(name.to_owned(), (op, topic.cloned())) {
            self.by_number.remove(&before.topic.number);
        }
        self.by_number.extend(topic.map(|known| (known.topic.number, Arc::clone(known))));
    }

    /// Records a complete listing that is at least as new as `op`.
    pub(crate) fn note_listing(&mut self, op: Op, listed: &[Arc<KnownTopic>]) {
        if op < self.listed_at {
            return;
        }
        listed.iter().for_each(|known| self.note(op, &known.name, Some(known)));
        let names: SortedSet<&str> = listed.iter().map(|known| known.name.as_str()).collect();
        self.topics.retain(|name, (at, _)| *at > op || names.contains(name.as_str()));
        let topics = self.topics.values().filter_map(|(_, known)| known.as_ref());
        self.by_number = topics.map(|known| (known.topic.number, Arc::clone(known))).collect();
        self.drained.retain(|(number, _), _| self.by_number.contains_key(number));
        self.listed_at = op;
    }
}

impl Placement {
    pub(super) fn new(config: &Config) -> Option<Self> {
        let catalog = *config.groups_of("catalog").first()?;
        let groups = config.groups_of("events");
        let numbers_from_zero = config.policy.numbers_from_zero;
        let key_hash = config.policy.key_hash;
        (!groups.is_empty()).then(|| Self { catalog, groups: groups.into(), numbers_from_zero, key_hash })
    }

    /// Resolves the routes of a topic that the catalog has returned.
    pub(crate) fn resolve(&self, entry: TopicEntry) -> Arc<KnownTopic> {
        let TopicEntry { name, topic, layout, token_base, restore } = entry;
        let positions = 0..layout.planned_count(topic.partitions);
        let mut used = SortedSet::new();
        let group =
            |position| layout.group(topic.number, position, &self.groups).expect("a broker has a group");
        let routes = positions.map(group).map(|group| (group, used.insert(group))).collect();
        Arc::new(KnownTopic { name, topic, layout, token_base, restore, routes })
    }

    /// Resolves a topic that was never restored.
    #[cfg(test)]
    pub(crate) fn known(
        &self,
        name: String,
        topic: Topic,
        layout: chronon_db::catalog::Layout,
    ) -> Arc<KnownTopic> {
        self.resolve(TopicEntry { name, topic, layout, token_base: 0, restore: None })
    }

    /// Returns the partitions of a topic, in order.
    pub(crate) fn partitions(&self, topic: &Arc<KnownTopic>) -> Vec<Partition> {
        (0..topic.topic.partitions).map(|position| self.nth(topic, position)).collect()
    }

    /// Returns the partitions of a topic that is created without a number. In a single one, order, priorities and ids
    /// hold for the whole topic.
    pub(crate) fn default_partitions(&self) -> u32 {
        // ChronosDB's clients expect each topic in all partitions that `-partition-count` has asked for.
        if self.numbers_from_zero { u32_of(self.groups.len()).min(PARTITIONS_MAX) } else { 1 }
    }

    /// Like [`Self::partitions`], with the children of pending splits.
    pub(crate) fn planned_partitions(&self, topic: &Arc<KnownTopic>) -> Vec<Partition> {
        (0..topic.layout.planned_count(topic.topic.partitions))
            .map(|position| self.nth(topic, position))
            .collect()
    }

    /// Returns the partition that takes a new event.
    pub(crate) fn partition_for(&self, topic: &Arc<KnownTopic>, event: &EventData) -> Partition {
        self.nth(topic, self.position_for(topic, &event.borrowed(), None))
    }

    /// Returns the position of an event's partition. `ordering_hash` is the hash of its key, if that is known.
    pub(crate) fn position_for(
        &self,
        topic: &KnownTopic,
        event: &EventRef<'_>,
        ordering_hash: Option<u64>,
    ) -> u32 {
        let known_hash =
            ordering_hash.filter(|_| self.key_hash == KeyHash::Blake3 && event.flow().is_empty());
        let mut position =
            original_position(topic, || known_hash.unwrap_or_else(|| self.key_hash.of(routing_key(event))));
        if !topic.layout.splits.is_empty() {
            let key = event.split_key();
            while let Some(child) = topic.layout.child_with(position, key) {
                position = child;
            }
        }
        position
    }

    /// Returns the original partition of a routing key, or the home of a recurring schedule's name.
    pub(crate) fn partition_of(&self, topic: &Arc<KnownTopic>, key: &str) -> Partition {
        self.nth(topic, original_position(topic, || self.key_hash.of(key)))
    }

    /// Returns the topic's partition that `group` knows by this name, if it has one.
    pub(crate) fn partition_in(
        &self,
        topic: &Arc<KnownTopic>,
        group: GroupId,
        name: &PartitionName,
    ) -> Option<Partition> {
        let first =
            || (0..).zip(&topic.routes).find(|(_, (of, _))| *of == group).map(|(position, _)| position);
        let position = name.position.or_else(first).filter(|at| usize_of(*at) < topic.routes.len())?;
        Some(self.nth(topic, position))
            .filter(|partition| partition.group == group && partition.name() == *name)
    }

    /// Returns the most partitions that one group holds of a topic with `count` partitions.
    pub(crate) fn most_in_a_group(&self, count: u32) -> usize {
        usize_of(count).div_ceil(self.groups.len())
    }

    pub(crate) fn nth(&self, topic: &Arc<KnownTopic>, position: u32) -> Partition {
        let Topic { number, .. } = topic.topic;
        let (group, is_first_in_group) = topic.routes[usize_of(position)];
        let id = i32::try_from(number * PARTITIONS_MAX + position).unwrap_or(i32::MAX);
        let shown_id = if self.numbers_from_zero { position.cast_signed() } else { id };

        Partition { topic: Arc::clone(topic), id, shown_id, group, is_first_in_group }
    }
}

/// Chooses among the partitions that a topic had before its splits.
fn original_position(topic: &KnownTopic, key_hash: impl FnOnce() -> u64) -> u32 {
    let position = match topic.layout.original_count(topic.topic.partitions) {
        0 | 1 => 0,
        count => key_hash() % u64::from(count),
    };
    u32::try_from(position).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronon_core::types::{GroupId, Op};
    use chronon_db::catalog::{Layout, Topic};
    use chronon_db::events::TopicConfig;

    use super::{Catalog, KeyHash, KnownTopic, Placement};

    fn topic(name: &str, number: u32) -> Arc<KnownTopic> {
        topic_with(name, number, 1)
    }

    fn topic_with(name: &str, number: u32, partitions: u32) -> Arc<KnownTopic> {
        let config = TopicConfig::default();
        let topic = Topic { number, partitions, config, endpoints: Vec::new(), is_going: false };
        placement().known(name.to_owned(), topic, Layout::default())
    }

    fn placement() -> Placement {
        let catalog = GroupId::new(3);
        let groups = [4, 5, 6].map(GroupId::new).into();
        Placement { catalog, groups, numbers_from_zero: false, key_hash: KeyHash::Blake3 }
    }

    #[test]
    fn each_partition_has_a_name_of_its_own_in_its_group_and_the_first_ones_have_the_topic_s() {
        let placement = placement();
        let wide = topic_with("a", 7, 1000);
        let narrow = topic_with("a", 8, 2);
        for (position, partition) in placement.partitions(&wide).into_iter().enumerate() {
            let group = partition.group;
            let name = partition.name();
            assert_eq!((name.topic.as_str(), name == "a".into()), ("a", position < 3));
            assert_eq!(placement.partition_in(&wide, group, &name), Some(partition));
            assert!(position < 3 || placement.partition_in(&narrow, group, &name).is_none());
        }
    }

    #[test]
    fn new_topics_have_one_partition_and_take_the_groups_in_turn() {
        let placement = placement();
        assert_eq!(placement.default_partitions(), 1);
        let groups = [1, 2, 3, 4].map(|number| placement.nth(&topic("a", number), 0).group.get());
        assert_eq!(groups, [5, 6, 4, 5]);
    }

    #[test]
    fn an_older_answer_never_replaces_a_newer_one() {
        let mut catalog = Catalog::default();
        let op = Op::new;
        let number = |catalog: &Catalog, name| catalog.get(name).map(|known| known.topic.number);
        catalog.note(op(10), "a", Some(&topic("a", 2)));
        catalog.note_listing(op(5), &[topic("a", 1), topic("b", 3)]);
        assert_eq!((number(&catalog, "a"), number(&catalog, "b")), (Some(2), Some(3)));

        catalog.note(op(11), "b", None);
        catalog.note_listing(op(6), &[topic("b", 3)]);
        assert_eq!((number(&catalog, "a"), number(&catalog, "b")), (Some(2), None));

        catalog.note_listing(op(12), &[]);
        catalog.note(op(10), "a", Some(&topic("a", 2)));
        assert_eq!((catalog.topics().count(), catalog.topics.len()), (0, 0));
    }
}
