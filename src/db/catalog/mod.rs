//! The topic catalog: a replicated state machine that lists each topic with its configuration and
//! endpoints.
//!
//! One consensus group of a cluster is of this kind. A topic's partitions live in the groups of
//! kind `events`, as the topic's [`Layout`] says. The catalog holds the
//! desired state; the first gateway that publishes to a partition or consumes from it opens it in
//! its group.
//!
//! From schema 2 on, the catalog also holds the cluster's [`access`] state, its placement [`Map`], and the
//! [`coordinator`].

pub mod access;
mod change;
mod coordination;
mod endpoint;
mod format;
mod groups;
mod layout;
mod model;
mod node_ids;
mod rebuild;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

use crate::coordinator::{self, Coordinator};
use crate::events::{GroupOptions, NAME_BYTES_MAX, TopicConfig, check_name};
use crate::model::Feature;
use crate::placement::{Map, MapQuery, MapView};
use access::{AccessPage, AccessQuery, AccessState};
#[doc(hidden)]
pub use change::{ChangeAnswer, TopicChange};
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, NoRows, QueryContext, Schema, read_rows, write_rows,
};
use chronon_core::types::{GroupInit, NodeId, TimeReset, Timestamp, u64_of};
use endpoint::ENDPOINTS_MAX;
pub use endpoint::{
    ENDPOINT_GROUP_PREFIX, Endpoint, HEADERS_BYTES_MAX, HEADERS_MAX, ORIGIN_SCHEME, TOPIC_SCHEME,
};
use groups::GroupKey;
pub use layout::{Layout, LayoutCommand, LayoutError, Split};
#[doc(hidden)]
pub use layout::{RestoreMark, TopicEntry};
use model::Command;
use rebuild::RebuildRow;

/// A command to the catalog. Its body is `codec::encode` of this value.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CatalogCommand {
    /// Creates a topic. An existing topic with the same number of partitions is left unchanged.
    Create {
        /// Its name.
        name: String,
        /// The number of partitions, which only a split raises later.
        partitions: u32,
        /// Its configuration. The catalog assigns the revision.
        config: TopicConfig,
    },
    /// Changes a topic's configuration.
    Alter {
        /// Its name.
        name: String,
        /// The new configuration. The catalog assigns the revision and keeps `is_paused`.
        config: TopicConfig,
    },
    /// Adds an endpoint to a topic, or replaces the one with this name.
    SetEndpoint {
        /// The topic.
        topic: String,
        /// The endpoint.
        endpoint: Endpoint,
    },
    /// Removes an endpoint. Its consumer group stays.
    RemoveEndpoint {
        /// The topic.
        topic: String,
        /// The endpoint's name.
        endpoint: String,
    },
    /// Pauses or resumes delivery for a topic.
    Pause {
        /// Its name.
        name: String,
        /// True to pause, false to resume.
        pauses: bool,
    },
    /// Starts to delete a topic. It is unusable from now on, but stays listed until its partitions
    /// are deleted.
    Delete {
        /// Its name.
        name: String,
    },
    /// Completes a deletion after all partitions are deleted, which frees the name.
    Remove {
        /// Its name.
        name: String,
        /// Its number.
        number: u32,
    },
}

/// A topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Topic {
    /// The topic's id, counted from 1 in order of creation and never reused.
    pub number: u32,
    /// The number of partitions.
    pub partitions: u32,
    /// Its configuration.
    pub config: TopicConfig,
    /// Its endpoints, sorted by name.
    pub endpoints: Vec<Endpoint>,
    /// True while the topic is being deleted.
    pub is_going: bool,
}

/// The reason that the catalog refused a command. The state is unchanged.
///
/// The encoded value is stored in the client's session and hashed into the group's digest. The text
/// inside `BadEndpoint` must therefore never change. The `Display` text is not replicated.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CatalogError {
    /// The body is not a command of the catalog.
    #[error("not a command of a catalog")]
    Malformed,
    /// The name is empty or too long.
    #[error("a topic's name must have 1 to {NAME_BYTES_MAX} bytes")]
    BadName,
    /// A topic has 1 to [`PARTITIONS_MAX`] partitions.
    #[error("a topic has 1 to {PARTITIONS_MAX} partitions")]
    BadPartitions,
    /// There is a topic of this name, with another number of partitions.
    #[error("topic {name} already exists with a partition count of {partitions}, which cannot be changed")]
    Exists {
        /// Its name.
        name: String,
        /// Its number of partitions.
        partitions: u32,
    },
    /// There is no such topic.
    #[error("no such topic: {0}")]
    UnknownTopic(String),
    /// The topic is being deleted.
    #[error("topic {0} is being deleted; its name is free once all its partitions are deleted")]
    Going(String),
    /// The endpoint is invalid.
    #[error("invalid endpoint: {0}")]
    BadEndpoint(String),
    /// The topic has no such endpoint.
    #[error("the topic has no endpoint {0}")]
    UnknownEndpoint(String),
    /// The change would alter an endpoint's ordering mode or its kind of target.
    #[error(
        "endpoint {0} cannot change its ordering mode, or switch between a URL and a topic; remove it, delete its consumer group, and create it again"
    )]
    EndpointStays(String),
    /// The topic has reached its limit of endpoints.
    #[error("a topic has {max} endpoints at most")]
    TooManyEndpoints {
        /// The limit.
        max: u64,
    },
    /// The cluster has reached its limit of topics.
    #[error("the limit of {TOPICS_MAX} topics has been reached; delete a topic first")]
    TooMany,
    /// All topic ids have been used.
    #[error("this cluster has used all of its {NUMBERS_MAX} topic ids and cannot create more topics")]
    NoNumbers,
}

/// A query to the catalog.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CatalogQuery {
    /// One topic.
    Topic(String),
    /// One page of the topics whose names sort after this one.
    TopicsAfter(String),
}

/// The catalog application. All of its state is in [`CatalogState`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Catalog;

/// All topics, by name, and the access state.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CatalogState {
    topics: PersistentMap<String, Topic>,
    /// The layouts other than the default, by topic number.
    layouts: PersistentMap<u32, Layout>,
    /// The [`TopicEntry::token_base`] of each topic that has one, by topic number.
    token_bases: PersistentMap<u32, u64>,
    /// The [`TopicEntry::restore`] of each topic that has one, by topic number.
    restores: PersistentMap<u32, RestoreMark>,
    groups: PersistentMap<GroupKey, GroupOptions>,
    /// The id of the most recently created topic.
    last_number: u32,
    /// The last time at which a rebuild has made `last_number` jump.
    ids_skipped_at: Option<Timestamp>,
    access: AccessState,
    placement: Map,
    /// The highest id of a node that has left the map under schema 3.
    last_left: Option<NodeId>,
    /// The ids that have left the map under schema 4, in the order of their departure.
    departed: Vec<NodeId>,
    coordinator: Box<Coordinator>,
    schema: Schema,
}

/// A snapshot row. `LastNumber` comes first.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Row {
    LastNumber(u32),
    Topic(String, Topic),
    Access(access::Row),
    Placement(Map),
    /// A topic with a layout other than the default.
    LaidOut(String, Topic, Layout),
    Coordinator(coordinator::Row),
    /// A topic under schema 3.
    Entry {
        entry: Box<TopicEntry>,
        stores_layout: bool,
    },
    /// The map, with [`CatalogState::last_left`].
    PlacementAfter(Map, NodeId),
    /// `LastNumber`, after a rebuild.
    Rebuilt(u32, RebuildRow),
    /// `PlacementAfter`, with [`CatalogState::departed`].
    PlacementWithout(Map, NodeId, Vec<NodeId>),
    Group(GroupKey, GroupOptions),
}

/// The position of a snapshot row.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Key {
    Topic(String),
    Access(access::Key),
    Placement,
    Coordinator(coordinator::Key),
    Group(GroupKey),
}

impl ChrApplication for Catalog {
    const SCHEMA: Schema = Feature::NEWEST.first_schema();
    type State = CatalogState;
    type QueryRequest = CatalogQuery;
    type QueryResponse = Vec<(String, Topic)>;
    type Error = CatalogError;

    fn least_schema(&self, _state: &CatalogState) -> Schema {
        Feature::LEAST.first_schema()
    }

    fn genesis(&self, _group: &GroupInit) -> CatalogState {
        CatalogState::default()
    }

    fn apply(
        &self,
        state: &mut CatalogState,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, CatalogError> {
        if matches!(event, Event::Wakeup) && state.schema.has(Feature::Coordinator) {
            state.coordinator.wake(ctx.timestamp());
            return Ok(Bytes::new());
        }
        let Event::Command(body) = event else { return Err(CatalogError::Malformed) };
        state.apply(body, ctx.timestamp()).map(Bytes::from)
    }

    fn query(
        &self,
        CatalogState { topics, .. }: &CatalogState,
        request: CatalogQuery,
        _ctx: &mut QueryContext,
    ) -> Vec<(String, Topic)> {
        match request {
            CatalogQuery::Topic(name) => {
                topics.get(&name).map(|topic| (name, topic.clone())).into_iter().collect()
            }
            CatalogQuery::TopicsAfter(name) => {
                let mut bytes = 0;
                let rows = topics.range(Bound::Excluded(&name)).take(ROWS_MAX).take_while(|(_, topic)| {
                    let had_room = bytes < PAGE_SECRET_BYTES;
                    bytes += topic
                        .endpoints
                        .iter()
                        .flat_map(|endpoint| endpoint.secrets.entries())
                        .map(|entry| entry.len())
                        .sum::<usize>();
                    had_room
                });
                rows.map(|(name, topic)| (name.clone(), topic.clone())).collect()
            }
        }
    }

    fn snapshot(&self, state: &CatalogState, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        let after = from.get::<Key>();
        let last = if let Some(Key::Coordinator(key)) = &after { Some(key) } else { None };
        // Through `dyn`, the nested iterators are instantiated once.
        let mut write = |rows: &mut dyn Iterator<Item = (Key, Row)>| write_rows(rows, out);
        let groups_from =
            if let Some(Key::Group(key)) = &after { Bound::Excluded(key) } else { Bound::Unbounded };
        let mut groups = state
            .groups
            .range(groups_from)
            .map(|(key, options)| (Key::Group(key.clone()), Row::Group(key.clone(), options.clone())));
        if matches!(after, Some(Key::Group(_))) {
            return write(&mut groups);
        }
        let mut coordinator = state
            .coordinator
            .rows_after(last)
            .map(|(key, row)| (Key::Coordinator(key), Row::Coordinator(row)))
            .chain(groups);
        let (topics_from, access_after) = match &after {
            None => (Some(Bound::Unbounded), None),
            Some(Key::Topic(name)) => (Some(Bound::Excluded(name)), None),
            Some(Key::Access(key)) => (None, Some(key)),
            Some(Key::Placement | Key::Coordinator(_) | Key::Group(_)) => return write(&mut coordinator),
        };
        let head = match state.rebuild_row() {
            Some(row) => Row::Rebuilt(state.last_number, row),
            None => Row::LastNumber(state.last_number),
        };
        // No topic has the empty name.
        let first = after.is_none().then(|| (Key::Topic(String::new()), head));
        let topics = topics_from.into_iter().flat_map(|from| state.topics.range(from));
        let topics = topics.map(|(name, topic)| {
            let row = match state.layouts.get(&topic.number) {
                layout if state.schema.has(Feature::TaggedForm) => {
                    let entry = Box::new(state.entry(name.clone(), topic.clone()));
                    Row::Entry { entry, stores_layout: layout.is_some() }
                }
                Some(layout) => Row::LaidOut(name.clone(), topic.clone(), layout.clone()),
                None => Row::Topic(name.clone(), topic.clone()),
            };
            (Key::Topic(name.clone()), row)
        });
        let access =
            state.access.rows_after(access_after).map(|(key, row)| (Key::Access(key), Row::Access(row)));
        let placement = Some(&state.placement).into_iter().filter(|map| map.version > 0);
        let placement = placement.map(|map| match state.last_left {
            Some(node) if state.departed.is_empty() => {
                (Key::Placement, Row::PlacementAfter(map.clone(), node))
            }
            Some(node) => (Key::Placement, Row::PlacementWithout(map.clone(), node, state.departed.clone())),
            None => (Key::Placement, Row::Placement(map.clone())),
        });
        write(&mut first.into_iter().chain(topics).chain(access).chain(placement).chain(coordinator))
    }

    /// Allows the commands that an operator needs to free space, or to end somebody's access.
    fn allowed_when_disk_full(&self, _state: &CatalogState, command: &[u8]) -> bool {
        Command::decode(command).is_ok_and(|command| command.is_urgent())
    }

    fn restore(&self, state: &mut CatalogState, from: Schema, chunk: &[u8]) -> Result<(), CatalogError> {
        state.schema = from;
        let rows: Vec<Row> = read_rows(chunk).map_err(|NoRows| CatalogError::Malformed)?;
        for row in rows {
            match row {
                Row::LastNumber(number) => state.last_number = number,
                Row::Rebuilt(number, row) => {
                    state.last_number = number;
                    state.restore_rebuild(row);
                }
                Row::Topic(name, topic) => {
                    state.topics.insert(name, topic);
                }
                Row::LaidOut(name, topic, layout) => {
                    state.layouts.insert(topic.number, layout);
                    state.topics.insert(name, topic);
                }
                Row::Entry { entry, stores_layout } => {
                    let TopicEntry { name, topic, layout, token_base, restore } = *entry;
                    if let Some(mark) = restore {
                        state.restores.insert(topic.number, mark);
                    }
                    if stores_layout {
                        state.layouts.insert(topic.number, layout);
                    }
                    if token_base != 0 {
                        state.token_bases.insert(topic.number, token_base);
                    }
                    state.topics.insert(name, topic);
                }
                Row::Group(key, options) => _ = state.groups.insert(key, options),
                Row::Access(row) => state.access.insert(row),
                Row::Placement(map) => state.placement = map,
                Row::PlacementAfter(map, node) => {
                    state.placement = map;
                    state.last_left = Some(node);
                }
                Row::PlacementWithout(map, node, departed) => {
                    state.placement = map;
                    state.last_left = Some(node);
                    state.departed = departed;
                }
                Row::Coordinator(row) => state.coordinator.restore(row),
            }
        }
        Ok(())
    }

    fn next_wakeup(&self, state: &CatalogState) -> Option<Timestamp> {
        state.coordinator.next_wakeup()
    }

    fn migrate(&self, state: &mut CatalogState, _from: Schema, to: Schema) {
        state.schema = to;
    }
}

impl CatalogState {
    /// Returns a page of the access state, which is empty under schema 1.
    pub fn access_page(&self, query: &AccessQuery) -> AccessPage {
        self.access.page(query, self.schema.has(Feature::AccessControl))
    }

    /// Answers a query for the placement map.
    pub fn map_view(&self, query: MapQuery) -> MapView {
        match query {
            MapQuery::After(version) if version >= self.placement.version => MapView::default(),
            MapQuery::After(_) => MapView { map: self.placement.clone(), partitions: BTreeMap::new() },
            MapQuery::Full => MapView { map: self.placement.clone(), partitions: self.partitions_by_group() },
        }
    }

    pub(crate) fn reset_time(&mut self, reset: TimeReset) {
        self.coordinator.reset_time(reset);
        self.access.reset_time(reset);
    }

    /// Executes a command body, and returns the encoded answer.
    fn apply(&mut self, body: &[u8], now: Timestamp) -> Result<Vec<u8>, CatalogError> {
        let command = Command::decode(body).map_err(|_| CatalogError::Malformed)?;
        if command.feature().is_some_and(|feature| !self.schema.has(feature)) {
            return Err(CatalogError::Malformed);
        }
        let answer = match command {
            Command::Topic(command) => codec::encode(&self.execute(command)?),
            Command::Change(change) => codec::encode(&self.change_topic(change, now)?),
            Command::Access(command) => codec::encode(&self.access.execute_under(self.schema, command, now)),
            Command::Layout(command) => codec::encode(&self.change_layout(command)),
            Command::Placement(command) => codec::encode(&self.place(command)),
            Command::Coordinator(command) => return Ok(codec::encode(&self.coordinate(command, now))),
        };
        self.coordinator.note_catalog_change();
        Ok(answer)
    }

    fn execute(&mut self, command: CatalogCommand) -> Result<Topic, CatalogError> {
        match command {
            CatalogCommand::Create { name, partitions, config } => self.create(name, partitions, config),
            CatalogCommand::Alter { name, config } => {
                let topic = self.topic(name)?;
                let revision = topic.config.revision + 1;
                let is_paused = topic.config.is_paused;
                topic.config = TopicConfig { revision, is_paused, ..config };
                Ok(topic.clone())
            }
            CatalogCommand::Pause { name, pauses } => {
                let topic = self.topic(name)?;
                if topic.config.is_paused != pauses {
                    topic.config.revision += 1;
                }
                topic.config.is_paused = pauses;
                Ok(topic.clone())
            }
            CatalogCommand::Delete { name } => {
                self.coordinator.forget_topic(&name);
                let topic = self.topics.get_mut(&name).ok_or(CatalogError::UnknownTopic(name))?;
                topic.is_going = true;
                topic.endpoints.clear();
                Ok(topic.clone())
            }
            CatalogCommand::Remove { name, number } => {
                let is_it = |topic: &&Topic| topic.is_going && topic.number == number;
                if self.topics.get(&name).filter(is_it).is_none() {
                    return Err(CatalogError::UnknownTopic(name));
                }
                self.remove_layout(number);
                self.forget_groups(number);
                if self.schema.has(Feature::KafkaSettings) {
                    self.coordinator.note_deleted_topic(&name);
                }
                self.topics.remove(&name).ok_or(CatalogError::UnknownTopic(name))
            }
            CatalogCommand::SetEndpoint { topic, endpoint } => {
                let schema = self.schema;
                let topic = self.topic(topic)?;
                set_endpoint(&mut topic.endpoints, endpoint, schema)?;
                Ok(topic.clone())
            }
            CatalogCommand::RemoveEndpoint { topic, endpoint } => {
                let topic = self.topic(topic)?;
                let place = topic.endpoints.iter().position(|known| known.name == endpoint);
                topic.endpoints.remove(place.ok_or(CatalogError::UnknownEndpoint(endpoint))?);
                Ok(topic.clone())
            }
        }
    }

    fn create(&mut self, name: String, partitions: u32, config: TopicConfig) -> Result<Topic, CatalogError> {
        if let Some(existing) = self.check_new(&name, partitions)? {
            return Ok(existing);
        }
        let mut layout = Layout::default();
        self.route(self.last_number + 1, &mut layout, 0..partitions);
        Ok(self.insert_new(name, partitions, config, layout))
    }

    /// Checks that a topic can be created. Returns it if it exists, and has or began with `partitions`.
    fn check_new(&self, name: &String, partitions: u32) -> Result<Option<Topic>, CatalogError> {
        check_name("a topic's name", name).map_err(|_| CatalogError::BadName)?;
        if !(1..=PARTITIONS_MAX).contains(&partitions) {
            return Err(CatalogError::BadPartitions);
        }
        let counts =
            |topic: &Topic| [topic.partitions, self.layout(topic.number).original_count(topic.partitions)];
        match self.topics.get(name) {
            Some(topic) if topic.is_going => return Err(CatalogError::Going(name.clone())),
            Some(topic) if counts(topic).contains(&partitions) => return Ok(Some(topic.clone())),
            Some(topic) => {
                return Err(CatalogError::Exists { name: name.to_string(), partitions: topic.partitions });
            }
            None => {}
        }
        if u64_of(self.topics.len()) >= u64::from(TOPICS_MAX) {
            return Err(CatalogError::TooMany);
        }
        if self.last_number >= NUMBERS_MAX {
            return Err(CatalogError::NoNumbers);
        }
        Ok(None)
    }

    fn insert_new(&mut self, name: String, partitions: u32, config: TopicConfig, layout: Layout) -> Topic {
        self.last_number += 1;
        if layout != Layout::default() {
            self.layouts.insert(self.last_number, layout);
        }
        let config = TopicConfig { revision: 1, ..config };
        let endpoints = Vec::new();
        let topic = Topic { number: self.last_number, partitions, config, endpoints, is_going: false };
        self.topics.insert(name, topic.clone());
        topic
    }

    /// Returns a topic that is not being deleted.
    fn topic(&mut self, name: String) -> Result<&mut Topic, CatalogError> {
        match self.topics.get_mut(&name) {
            Some(topic) if topic.is_going => Err(CatalogError::Going(name)),
            Some(topic) => Ok(topic),
            None => Err(CatalogError::UnknownTopic(name)),
        }
    }
}

fn set_endpoint(
    endpoints: &mut Vec<Endpoint>,
    endpoint: Endpoint,
    schema: Schema,
) -> Result<(), CatalogError> {
    endpoint.check(schema)?;
    match endpoints.binary_search_by(|known| known.name.cmp(&endpoint.name)) {
        Ok(place) => {
            let known = endpoints.get_mut(place).ok_or(CatalogError::Malformed)?;
            known.check_change(&endpoint)?;
            *known = endpoint;
        }
        Err(_) if u64_of(endpoints.len()) >= ENDPOINTS_MAX => {
            return Err(CatalogError::TooManyEndpoints { max: ENDPOINTS_MAX });
        }
        Err(place) => endpoints.insert(place, endpoint),
    }
    Ok(())
}

/// The maximum number of partitions of a topic.
pub const PARTITIONS_MAX: u32 = 1000;
/// The maximum number of topics. One group of kind `events` may hold a partition of each.
const TOPICS_MAX: u32 = 10_000;
/// The maximum number of topics ever created. A partition id contains the topic's number and must
/// fit an `i32`.
const NUMBERS_MAX: u32 = 2_000_000;
/// The maximum number of topics in a query result.
const ROWS_MAX: usize = 1000;
/// The size of secrets and headers at which a query result ends early.
const PAGE_SECRET_BYTES: usize = 4 << 20;
