//! Keeps the recent states of each group, and its entries.
//!
//! `oracle/event_fates` proves that these states follow from the commands. The model of the API can
//! therefore take them as the truth by which it judges the brokers.

use std::collections::VecDeque;
use std::sync::Arc;

use chronon_broker::records::{DELAY_HEADER, DUE_HEADER, Record, Records};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::{ChrApplication, Schema, commands};
use chronon_core::types::{Blob, Entry, EntryKind, GroupId, GroupInit, Op};
use chronon_db::builtin::{Builtin, BuiltinState};
use chronon_db::catalog::access::{AccessQuery, AccessState, TokenId};
use chronon_db::catalog::{PARTITIONS_MAX, TopicChange, TopicEntry};
use chronon_db::events::{
    EventData, EventsCommand, EventsQuery, EventsState, EventsView, NoticePage, PublishedEvents,
    RecurringView, Stored,
};
use chronon_db::model::{Feature, PartitionName};

use crate::oracle::decode::catalog::{is_retired, read_topics};
use crate::oracle::replay::{Executed, Replayed};
use crate::time::WorldTime;

/// The states of the brokers' groups.
#[derive(Clone)]
pub(crate) struct Logs {
    pub(super) catalog_group: GroupId,
    /// The `events` groups with which the cluster was formatted.
    formatted: Vec<GroupId>,
    replicas: SortedMap<GroupId, Replica>,
    pub(super) catalogs: Timeline<Arc<Catalog>>,
    /// The last version of every topic that has existed, by its number.
    numbered: SortedMap<u32, TopicEntry>,
    pub(super) empty: EventsState,
    /// True if replies name partitions by their positions, as `ChronosDB` does.
    pub(super) numbers_from_zero: bool,
    /// The tokens that a call has asked to revoke. If one entry creates and revokes a token, no catalog shows it.
    pub(super) doomed_tokens: SortedSet<TokenId>,
}

/// The settings of the cluster after one entry of the catalog.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// It includes the topics that are being deleted, but not the hidden topics of edits, which no listing may show.
    pub topics: SortedMap<String, TopicEntry>,
    pub access: Arc<AccessState>,
    /// True if the entry had several commands. No read can see the states between them.
    pub(super) is_batch: bool,
}

/// A partition of a topic.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Place {
    pub id: i32,
    pub group: GroupId,
    pub topic: String,
    /// The name by which its group knows it.
    pub name: PartitionName,
}

/// The event at a position of a log.
pub(super) enum Content {
    Event(Box<EventData>),
    /// The value of a Kafka record.
    Record(Vec<u8>),
}

/// The values of a variable, each with the time from which it held.
#[derive(Clone)]
pub(super) struct Timeline<T>(VecDeque<(WorldTime, T)>);

#[derive(Clone)]
struct Replica {
    schema: Schema,
    states: Timeline<Arc<BuiltinState>>,
    /// The entries that have commands.
    entries: SortedMap<Op, Entry>,
}

impl Logs {
    pub(super) fn new(groups: &[GroupInit]) -> Self {
        let with_kind = |kind| groups.iter().filter(move |init| init.kind == kind).map(|init| init.group);
        Self {
            catalog_group: with_kind("catalog").next().expect("brokers have a catalog"),
            formatted: with_kind("events").collect(),
            replicas: groups.iter().map(|init| (init.group, Replica::new(init))).collect(),
            catalogs: Timeline::new(Arc::default()),
            numbered: SortedMap::new(),
            empty: EventsState::default(),
            numbers_from_zero: false,
            doomed_tokens: SortedSet::new(),
        }
    }

    /// Records the next entry of a group.
    pub(super) fn note(&mut self, now: WorldTime, init: &GroupInit, replayed: &Replayed) {
        let Replayed { entry, state, schema, executed, .. } = replayed;
        let replica = self.replicas.entry(init.group).or_insert_with(|| Replica::new(init));
        replica.schema = *schema;
        replica.states.push(now, Arc::clone(state));
        if entry.header().kind() == EntryKind::Commands {
            replica.entries.insert(entry.op(), entry.clone());
        }
        if init.group == self.catalog_group && !executed.is_empty() {
            self.note_catalog(now, state, executed);
        }
    }

    /// Drops the states of partitions that ended before `time`.
    pub(super) fn forget_before(&mut self, time: WorldTime) {
        self.replicas.values_mut().for_each(|replica| replica.states.forget_before(time));
    }

    /// Returns true if every formatted group has the newest schema.
    pub(crate) fn is_activated(&self) -> bool {
        let mut groups = self.formatted.iter().chain([&self.catalog_group]);
        groups.all(|group| self.replicas[group].schema.has(Feature::NEWEST))
    }

    pub(super) fn is_retired(&self, group: GroupId) -> bool {
        is_retired(self.replicas[&self.catalog_group].states.last(), group)
    }

    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        self.catalogs.last()
    }

    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.replicas.keys().copied().collect()
    }

    /// Returns the states that a group has had from `time` on. It has none before its first entry.
    pub(super) fn states(&self, group: GroupId, time: WorldTime) -> Vec<&BuiltinState> {
        let replica = self.replicas.get(&group).into_iter();
        replica.flat_map(|replica| replica.states.since(time)).map(|state| &**state).collect()
    }

    /// Returns the notices that the partitions of a group have queued.
    pub(super) fn notices(&self, group: GroupId) -> Vec<NoticePage> {
        let mut pages: Vec<NoticePage> = Vec::new();
        let BuiltinState::Events(state) = &**self.replicas[&group].states.last() else { return pages };
        loop {
            let after = pages.last().map_or(0, |page| page.partition_number);
            match state.view(&EventsQuery::Notices { after }) {
                EventsView::Notices(Some(page)) => pages.push(page),
                _ => return pages,
            }
        }
    }

    /// Returns the partitions of a topic, with the children of its pending splits.
    pub(crate) fn places(&self, entry: &TopicEntry) -> Vec<Place> {
        let number = entry.topic.number;
        let mut used = SortedSet::new();
        let mut places = Vec::new();
        for position in 0..entry.layout.planned_count(entry.topic.partitions) {
            let group = entry.layout.group(number, position, &self.formatted).expect("a topic has groups");
            let is_first = used.insert(group);
            let name = PartitionName { topic: entry.name.clone(), position: (!is_first).then_some(position) };
            let id = (number * PARTITIONS_MAX + position) as i32;
            places.push(Place { id, group, topic: entry.name.clone(), name });
        }
        places
    }

    /// Returns the partitions of a topic that clients can use.
    pub(crate) fn open_places(&self, entry: &TopicEntry) -> Vec<Place> {
        let mut places = self.places(entry);
        places.truncate(entry.topic.partitions as usize);
        places
    }

    pub(super) fn default_partitions(&self) -> u32 {
        if self.numbers_from_zero { self.formatted.len() as u32 } else { 1 }
    }

    /// Returns the id by which replies name a partition.
    pub(super) fn shown_id(&self, id: i32) -> i32 {
        if self.numbers_from_zero { id % PARTITIONS_MAX as i32 } else { id }
    }

    /// Returns a partition that exists or has existed.
    pub(crate) fn place(&self, id: i32) -> Option<Place> {
        let entry = self.numbered.get(&number_of(id))?;
        self.places(entry).into_iter().find(|place| place.id == id)
    }

    /// Returns the partition that a group knows by `name`, in the topic with this number.
    pub(super) fn place_in(&self, group: GroupId, name: &PartitionName, number: u32) -> Option<Place> {
        let places = self.places(self.numbered.get(&number)?);
        places.into_iter().find(|place| place.group == group && place.name == *name)
    }

    /// Returns every version that the topics of this name have had.
    pub(super) fn all_versions(&self, topic: &str) -> Vec<&TopicEntry> {
        self.catalogs.since(WorldTime::ZERO).filter_map(|catalog| catalog.topics.get(topic)).collect()
    }

    pub(super) fn content(&self, group: GroupId, stored: Stored) -> Option<Content> {
        let entry = self.replicas.get(&group)?.entries.get(&stored.op)?;
        let command = commands(entry.payload()).nth(stored.index as usize)?.ok()?;
        let item = stored.item as usize;
        if let Some(events) = PublishedEvents::of(&command.body.0) {
            return events.event(item).map(|event| Content::Event(Box::new(event)));
        }
        let (mut command, fields) = EventsCommand::decode_with_fields(command.body.as_slice()).ok()?;
        if let EventsCommand::Append { batches, .. } = &command {
            let mut values = batches.iter().flat_map(|batch| record_values(&batch.bytes));
            return values.nth(item).map(Content::Record);
        }
        let event = command.events_mut().into_iter().nth(item)?.clone();
        Some(Content::Event(Box::new(EventData::from_parts(event, fields.get(stored.item)))))
    }

    /// Returns the timestamp that Kafka's consumers see, unless a restore or a compaction has moved a record.
    pub(super) fn timestamp(&self, group: GroupId, stored: Stored, due_ms: i64) -> Option<i64> {
        if let Content::Event(event) = self.content(group, stored)? {
            let is_record = event.fields.is_some_and(|fields| fields.kafka_record.is_some());
            return (!is_record).then_some(due_ms.max(0));
        }
        let entry = self.replicas.get(&group)?.entries.get(&stored.op)?;
        let command = commands(entry.payload()).nth(stored.index as usize)?.ok()?;
        let command = EventsCommand::decode(command.body.as_slice()).ok()?;
        let EventsCommand::Append { batches, .. } = command else { return None };
        batches.iter().flat_map(|batch| record_times(&batch.bytes, due_ms)).nth(stored.item as usize)
    }

    fn note_catalog(&mut self, now: WorldTime, state: &BuiltinState, executed: &[Executed]) {
        let topics = read_topics(state);
        let access = read_access(state, &self.catalog().access);
        let is_same = topics == self.catalog().topics && Arc::ptr_eq(&access, &self.catalog().access);
        // Two changes of a topic may undo each other.
        let changes =
            executed.iter().filter(|command| TopicChange::from_body(command.body.as_slice()).is_some());
        if is_same && changes.count() < 2 {
            return;
        }
        self.numbered.extend(topics.values().map(|entry| (entry.topic.number, entry.clone())));
        self.catalogs.push(now, Arc::new(Catalog { topics, access, is_batch: executed.len() > 1 }));
    }
}

impl Place {
    pub(crate) fn position(&self) -> u32 {
        self.id.unsigned_abs() % PARTITIONS_MAX
    }
}

impl Catalog {
    /// Returns a topic that is not being deleted.
    pub(crate) fn topic(&self, name: &str) -> Option<&TopicEntry> {
        self.topics.get(name).filter(|entry| !entry.topic.is_going)
    }
}

impl Content {
    pub(super) fn payload(&self) -> &[u8] {
        match self {
            Self::Event(event) => event.payload.as_slice(),
            Self::Record(value) => value,
        }
    }

    /// Returns true for an occurrence that a schedule has planned ahead.
    pub(super) fn is_planned_by(&self, schedule: &RecurringView) -> bool {
        matches!(self, Self::Event(event) if schedule.planned.contains(&event.name))
    }

    /// Returns true if a consumer group with this filter receives it. No generated record has a header
    /// that a filter names.
    pub(super) fn passes(&self, filter: &[(String, String)]) -> bool {
        match self {
            Self::Event(event) => filter.iter().all(|pair| event.meta.contains(pair)),
            Self::Record(_) => filter.is_empty(),
        }
    }
}

impl<T> Timeline<T> {
    pub(super) fn new(first: T) -> Self {
        Self(VecDeque::from([(WorldTime::ZERO, first)]))
    }

    pub(super) fn push(&mut self, now: WorldTime, value: T) {
        self.0.push_back((now, value));
    }

    pub(super) fn last(&self) -> &T {
        &self.0.back().expect("a timeline has a value").1
    }

    /// Returns the value that held just before `time`, and all later ones.
    pub(super) fn since(&self, time: WorldTime) -> impl Iterator<Item = &T> {
        self.0.range(self.index_at(time)..).map(|(_, value)| value)
    }

    fn forget_before(&mut self, time: WorldTime) {
        self.0.drain(..self.index_at(time));
    }

    fn index_at(&self, time: WorldTime) -> usize {
        self.0.partition_point(|(from, _)| *from < time).saturating_sub(1)
    }
}

impl Replica {
    fn new(init: &GroupInit) -> Self {
        let states = Timeline::new(Arc::new(Builtin.genesis(init)));
        Self { schema: Schema::FIRST, states, entries: SortedMap::new() }
    }
}

/// Returns the number of the topic that has the partition with this id.
pub(super) fn number_of(partition_id: i32) -> u32 {
    partition_id.unsigned_abs() / PARTITIONS_MAX
}

/// Returns the values of a batch's records. A tombstone's is empty.
pub(super) fn record_values(batch: &Blob) -> Vec<Vec<u8>> {
    let records = Records::parse(&batch.0).expect("a broker has checked the batch");
    records.iter().map(|(_, record)| record.value.unwrap_or_default().to_vec()).collect()
}

/// A scheduled record has its due time as its timestamp.
fn record_times(batch: &Blob, due_ms: i64) -> Vec<i64> {
    let time = |record: Record<'_>| if is_scheduled(&record) { due_ms.max(0) } else { record.timestamp };
    let records = Records::parse(&batch.0).expect("a broker has checked the batch");
    records.iter().map(|(_, record)| time(record)).collect()
}

fn is_scheduled(record: &Record<'_>) -> bool {
    let has_header =
        |wanted: &str| record.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted.as_bytes()));
    has_header(DUE_HEADER) || has_header(DELAY_HEADER)
}

fn read_access(state: &BuiltinState, known: &Arc<AccessState>) -> Arc<AccessState> {
    let BuiltinState::Catalog(catalog) = state else { unreachable!("the group is the catalog") };
    let mut access = AccessState::default();
    let mut next = Some(AccessQuery::default());
    while let Some(query) = next {
        let page = catalog.access_page(&query);
        if page.revision == known.revision() {
            return Arc::clone(known);
        }
        access.load(&page);
        next = page.next;
    }
    Arc::new(access)
}
