//! Checks that a backup shows the cluster as it was at one instant of its call (`BackupIsCut`).
//!
//! The oracle follows the committed entries of all groups in the order in which they were first applied. No
//! effect precedes its cause in that order. So a backup that equals some instant has all that was acknowledged
//! before the call, and every event that was published before an acknowledgement that it has. Two protocols span
//! groups, and a restore does not continue them, so the backup must show them as finished:
//!
//! * A committed transaction has taken effect in all partitions, and its offsets count.
//! * An event that has arrived in its target is finished for the endpoint that forwards it.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

use chronon_broker::api::{BackupRecord, CallId, Item, KafkaRecord, Refused, Request, Response};
use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::builtin::{BuiltinQuery, BuiltinState, BuiltinView};
use chronon_db::catalog::{CatalogQuery, PARTITIONS_MAX, TopicEntry};
use chronon_db::coordinator::{
    Coordinated, CoordinatorAnswer, CoordinatorCommand, CoordinatorQuery, GroupStep, TopicPartition,
    TransactionStep,
};
use chronon_db::events::{Ending, EventsAnswer, EventsCommand, EventsQuery, EventsView, NameHash, Published};
use chronon_db::model::PartitionName;

use super::findings::Findings;
use crate::config::BrokerSetup;
use crate::oracle::decode::catalog::ask;
use crate::oracle::replay::{Executed, Replayed};

#[derive(Clone)]
pub(crate) struct Cuts {
    /// The cluster before the oldest open backup.
    past: Instant,
    /// The entries after that instant.
    entries: VecDeque<(GroupId, Replayed)>,
    /// The number of entries that were committed before each open backup.
    began: SortedMap<CallId, usize>,
}

/// The cluster after some entries.
#[derive(Clone)]
struct Instant {
    entry_count: usize,
    catalog: GroupId,
    /// The events groups that the cluster was formatted with.
    formatted: Vec<GroupId>,
    groups: SortedMap<GroupId, Arc<BuiltinState>>,
    /// The transactions that each group has resolved.
    resolved: SortedSet<(GroupId, u64)>,
    /// The offsets that each transaction has staged.
    staged_offsets: SortedMap<(u64, Position), i64>,
    /// The last transaction that has staged each position, or `None` after a commit without one.
    last_writers: SortedMap<Position, Option<u64>>,
    /// The target topic of each forwarded event, by the source's partition, consumer group and sequence number.
    arrivals: SortedMap<(u32, String, u64), String>,
    /// The consumer groups that were moved or deleted, and so may rightly forward an event again.
    rewound: SortedSet<String>,
}

/// A Kafka group and one of its partitions.
type Position = (String, TopicPartition);

/// The parts of a backup that this oracle judges.
#[derive(Default)]
struct Content {
    /// The number of partitions of each topic.
    topics: SortedMap<String, u32>,
    partitions: SortedMap<u32, PartitionContent>,
    offsets: SortedMap<Position, i64>,
}

#[derive(Default)]
struct PartitionContent {
    /// The due time and the endings of each event, by offset.
    events: SortedMap<u64, (i64, SortedMap<String, Ending>)>,
    ids: SortedMap<NameHash, ()>,
}

/// One partition of a topic in the backup.
struct Place<'a> {
    topic: &'a TopicEntry,
    id: u32,
    group: GroupId,
    name: PartitionName,
}

/// The first difference between a backup and an instant, and the number of comparisons that preceded it.
type Difference = (usize, String);

impl Cuts {
    pub(super) fn new(setup: &BrokerSetup, catalog: GroupId) -> Self {
        let formatted: SortedSet<_> =
            setup.groups.iter().copied().filter(|group| *group != catalog).collect();
        let past = Instant {
            entry_count: 0,
            catalog,
            formatted: formatted.into_iter().collect(),
            groups: SortedMap::new(),
            resolved: SortedSet::new(),
            staged_offsets: SortedMap::new(),
            last_writers: SortedMap::new(),
            arrivals: SortedMap::new(),
            rewound: SortedSet::new(),
        };
        Self { past, entries: VecDeque::new(), began: SortedMap::new() }
    }

    pub(super) fn logged(&mut self, group: GroupId, replayed: &Replayed) {
        self.entries.push_back((group, replayed.clone()));
        if self.began.is_empty() {
            self.entries.drain(..).for_each(|(group, entry)| self.past.apply(group, &entry));
        }
    }

    pub(crate) fn asked(&mut self, call: CallId, request: &Request) {
        if let Request::Backup(_) = request {
            self.began.insert(call, self.past.entry_count + self.entries.len());
        }
    }

    pub(crate) fn answered(
        &mut self,
        (call, request): (CallId, &Request),
        items: &[Item],
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        let Request::Backup(backup) = request else { return };
        let began = self.began.remove(&call).expect("the call was asked");
        if result.is_err() {
            return;
        }
        let oldest = self.began.values().copied().fold(began, usize::min);
        for (group, entry) in self.entries.drain(..oldest - self.past.entry_count) {
            self.past.apply(group, &entry);
        }
        let mut instant = self.past.clone();
        let mut entries = self.entries.iter();
        entries.by_ref().take(began - oldest).for_each(|(group, entry)| instant.apply(*group, entry));

        let content = Content::of(items, findings);
        let mut closest = instant.compare(&backup.topics, &content).err();
        while let Some(earlier) = &closest
            && let Some((group, entry)) = entries.next()
        {
            instant.apply(*group, entry);
            let difference = instant.compare(&backup.topics, &content).err();
            if difference.as_ref().is_none_or(|difference| difference.0 > earlier.0) {
                closest = difference;
            }
        }
        findings.check("BackupIsCut", closest.is_none(), || {
            let (_, difference) = closest.unwrap_or_default();
            format!(
                "expected a backup to equal the cluster at one instant of its call, but at the closest one {difference}"
            )
        });
    }
}

impl Content {
    fn of(items: &[Item], findings: &mut Findings) -> Self {
        let mut content = Self::default();
        for item in items {
            let Item::Record(record) = item else { continue };
            match &**record {
                BackupRecord::Topic { topic, partitions, .. } => {
                    content.topics.insert(topic.clone(), *partitions);
                }
                BackupRecord::Split { topic, .. } => *content.topics.entry(topic.clone()).or_default() += 1,
                BackupRecord::Event(event) => {
                    let events = &mut content.partition(event.partition_id).events;
                    let endings = by_group(event.endings.iter().map(|(ending, _)| ending));
                    let is_new = events.insert(event.offset, (event.due_ms, endings)).is_none();
                    findings.check("BackupIsCut", is_new, || {
                        format!("expected a backup to have each event once, but it repeats {event:?}")
                    });
                }
                BackupRecord::Ids { partition_id, ids, .. } => {
                    content.partition(*partition_id).ids.extend(ids.iter().map(|(past, _)| (past.name, ())));
                }
                BackupRecord::Kafka(KafkaRecord::Offsets { group, offsets }) => {
                    let rows =
                        offsets.iter().map(|(at, committed)| ((group.clone(), at.clone()), committed.offset));
                    content.offsets.extend(rows);
                }
                _ => {}
            }
        }
        content
    }

    fn partition(&mut self, id: i32) -> &mut PartitionContent {
        self.partitions.entry(id.unsigned_abs()).or_default()
    }
}

impl Instant {
    fn apply(&mut self, group: GroupId, replayed: &Replayed) {
        self.entry_count += 1;
        self.groups.insert(group, Arc::clone(&replayed.state));
        for Executed { body, answer } in &replayed.executed {
            if group == self.catalog {
                self.note_offsets(body.as_slice(), answer.as_slice());
            } else {
                self.note_command(group, body.as_slice(), answer.as_slice());
            }
        }
    }

    fn note_offsets(&mut self, body: &[u8], answer: &[u8]) {
        let Some(Ok(command)) = CoordinatorCommand::read(body) else { return };
        let Ok(Ok(answer)) = codec::decode::<Coordinated>(answer) else { return };
        match (command, answer) {
            (
                CoordinatorCommand::Transaction {
                    step: TransactionStep::StageOffsets { group, offsets, .. },
                    ..
                },
                CoordinatorAnswer::Transaction(transaction),
            ) => {
                for (at, committed) in offsets {
                    let position = (group.clone(), at);
                    self.staged_offsets.insert((transaction.number, position.clone()), committed.offset);
                    self.last_writers.insert(position, Some(transaction.number));
                }
            }
            (CoordinatorCommand::Group(group, GroupStep::Commit(_, offsets)), _) => {
                self.last_writers.extend(offsets.into_iter().map(|(at, _)| ((group.clone(), at), None)));
            }
            (CoordinatorCommand::Group(group, GroupStep::DeleteOffsets(partitions)), _) => {
                self.last_writers.extend(partitions.into_iter().map(|at| ((group.clone(), at), None)));
            }
            _ => {}
        }
    }

    fn note_command(&mut self, group: GroupId, body: &[u8], answer: &[u8]) {
        match EventsCommand::decode(body) {
            Ok(EventsCommand::Resolve { decisions, .. }) => {
                self.resolved.extend(decisions.into_iter().map(|(number, _)| (group, number)));
            }
            Ok(EventsCommand::Forward { topic, source, events, .. }) => {
                let Ok(EventsAnswer::Forwarded(results)) = EventsAnswer::from_body(answer) else { return };
                for (event, result) in events.iter().zip(results) {
                    if let Some(Published::Accepted { .. } | Published::Duplicate { .. }) = result {
                        let delivery = (source.partition, source.group.clone(), event.grant.seq);
                        self.arrivals.insert(delivery, topic.topic.clone());
                    }
                }
            }
            Ok(EventsCommand::Close { topic, .. }) => {
                self.arrivals.retain(|_, target| *target != topic.topic);
            }
            Ok(EventsCommand::Seek { group, .. } | EventsCommand::DeleteGroup { group, .. }) => {
                self.rewound.insert(group);
            }
            _ => {}
        }
    }

    fn compare(&self, names: &[String], content: &Content) -> Result<(), Difference> {
        let topics = self.topics(names);
        let counts = topics.iter().map(|entry| (entry.name.clone(), entry.topic.partitions)).collect();
        same("the partition count of topic", &counts, &content.topics).map_err(|what| (0, what))?;

        let places: Vec<Place<'_>> = topics.iter().flat_map(|topic| self.places(topic)).collect();
        let empty = PartitionContent::default();
        for (index, place) in places.iter().enumerate() {
            let shown = content.partitions.get(&place.id).unwrap_or(&empty);
            let held = self.partition(place, content, shown);
            same("the event at offset", &held.events, &shown.events)
                .and_then(|()| same("the finished id", &held.ids, &shown.ids))
                .map_err(|what| {
                    (1 + index, format!("{what}, in partition {} of {}", place.id, place.topic.name))
                })?;
        }

        let mut committed = SortedSet::new();
        if let Some(CoordinatorAnswer::Decided(Some(decisions))) =
            self.ask_coordinator(&CoordinatorQuery::Decided)
        {
            for (group, decided) in &decisions.groups {
                for (number, _) in decided.iter().filter(|(_, commits)| *commits) {
                    committed.insert(*number);
                    let is_read = places.iter().any(|place| place.group == *group);
                    if is_read && !self.resolved.contains(&(*group, *number)) {
                        let what =
                            format!("transaction {number} was committed, and group {group} lacked its part");
                        return Err((1 + places.len(), what));
                    }
                }
            }
        }
        same("the committed offset of", &self.offsets(&committed, content), &content.offsets)
            .map_err(|what| (2 + places.len(), what))
    }

    /// Returns the topics of these names, or all.
    fn topics(&self, names: &[String]) -> Vec<TopicEntry> {
        let mut topics: Vec<TopicEntry> = Vec::new();
        loop {
            let after = topics.last().map(|last| last.name.clone()).unwrap_or_default();
            let view = self.ask(self.catalog, BuiltinQuery::topic_entries(&CatalogQuery::TopicsAfter(after)));
            match view.and_then(|view| view.topic_entries()) {
                Some(page) if !page.is_empty() => topics.extend(page),
                _ => break,
            }
        }
        topics.retain(|entry| !entry.topic.is_going && (names.is_empty() || names.contains(&entry.name)));
        topics
    }

    fn places<'a>(&self, topic: &'a TopicEntry) -> Vec<Place<'a>> {
        let number = topic.topic.number;
        let mut used = SortedSet::new();
        let place = |position| {
            let group = topic.layout.group(number, position, &self.formatted).expect("brokers have a group");
            let name = PartitionName {
                topic: topic.name.clone(),
                position: (!used.insert(group)).then_some(position),
            };
            Place { topic, id: number * PARTITIONS_MAX + position, group, name }
        };
        (0..topic.topic.partitions).map(place).collect()
    }

    /// Returns what a backup must have of a partition. `shown` settles only the cases in which two answers are right.
    fn partition(&self, place: &Place<'_>, content: &Content, shown: &PartitionContent) -> PartitionContent {
        let ask = |query: EventsQuery| {
            self.ask(place.group, BuiltinQuery::events(query))
                .and_then(BuiltinView::events)
                .unwrap_or(EventsView::Unknown)
        };
        let topic = || place.name.clone();
        let mut held = PartitionContent::default();
        let mut from = 0;
        while let EventsView::Endings { rows, .. } = ask(EventsQuery::Endings { topic: topic(), from })
            && let Some((last, _)) = rows.last()
        {
            from = last.seq + 1;
            for (row, endings) in &rows {
                let mut endings = by_group(endings.iter());
                for endpoint in &place.topic.topic.endpoints {
                    let Some(target) = endpoint.topic().filter(|name| content.topics.contains_key(*name))
                    else {
                        continue;
                    };
                    let group = endpoint.group();
                    let arrival = self.arrivals.get(&(place.id, group.clone(), row.seq));
                    let is_shown =
                        shown.events.get(&row.offset).is_some_and(|(_, ends)| ends.contains_key(&group));
                    if arrival.is_some_and(|name| name == target)
                        && (is_shown || !self.rewound.contains(&group))
                    {
                        endings.entry(group.clone()).or_insert(Ending { group, dead: None });
                    }
                }
                held.events.insert(row.offset, (row.due_ms, endings));
            }
        }
        let mut after = None;
        while let EventsView::Scheduled(rows) = ask(EventsQuery::Scheduled { topic: topic(), after })
            && let Some(last) = rows.last()
        {
            after = Some((last.due_ms, last.offset));
            held.events.extend(rows.iter().map(|row| (row.offset, (row.due_ms, SortedMap::new()))));
        }
        let mut after = None;
        while let EventsView::Past { rows, .. } = ask(EventsQuery::Past { topic: topic(), after })
            && let Some((last, _)) = rows.last()
        {
            after = Some(*last);
            held.ids.extend(rows.iter().map(|(_, past)| (past.name, ())));
        }
        held
    }

    /// Returns the offsets that a backup must have, while the transactions in `committed` are not complete.
    fn offsets(&self, committed: &SortedSet<u64>, content: &Content) -> SortedMap<Position, i64> {
        let mut offsets = SortedMap::new();
        for name in self.last_writers.keys().map(|(name, _)| name).collect::<SortedSet<_>>() {
            let query = CoordinatorQuery::Group(name.clone());
            if let Some(CoordinatorAnswer::Group(group)) = self.ask_coordinator(&query) {
                offsets.extend(
                    group.offsets.into_iter().map(|(at, stored)| ((name.clone(), at), stored.offset)),
                );
            }
        }
        for ((number, position), offset) in &self.staged_offsets {
            // The offset of a later writer may take precedence.
            let is_last = self.last_writers.get(position) == Some(&Some(*number));
            if committed.contains(number) && (is_last || content.offsets.get(position) == Some(offset)) {
                offsets.insert(position.clone(), *offset);
            }
        }
        offsets.retain(|(_, (topic, _)), _| content.topics.contains_key(topic));
        offsets
    }

    fn ask(&self, group: GroupId, query: BuiltinQuery) -> Option<BuiltinView> {
        Some(ask(self.groups.get(&group)?, query))
    }

    fn ask_coordinator(&self, query: &CoordinatorQuery) -> Option<CoordinatorAnswer> {
        self.ask(self.catalog, BuiltinQuery::coordinator(query))?.coordinator()?.ok()
    }
}

fn by_group<'a>(endings: impl Iterator<Item = &'a Ending>) -> SortedMap<String, Ending> {
    endings.map(|ending| (ending.group.clone(), ending.clone())).collect()
}

/// Describes the first key whose values differ.
fn same<K: Clone + Debug + Ord, V: Clone + Debug + PartialEq>(
    what: &str,
    held: &SortedMap<K, V>,
    shown: &SortedMap<K, V>,
) -> Result<(), String> {
    let Some(key) = held.keys().chain(shown.keys()).find(|key| held.get(*key) != shown.get(*key)) else {
        return Ok(());
    };
    Err(format!("{what} {key:?} was {:?}, and the backup has {:?}", held.get(key), shown.get(key)))
}
