//! Reads published events back from the log, with a cache. The replicated state holds only their
//! locations.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use chronon_core::codec;
use chronon_core::events::{EventsCommand, ExtendedCommand, NewEvent, PublishedEvents, Stored};
use chronon_core::kernel::commands;
use chronon_core::types::{Blob, Entry, GroupId, Op, Timestamp};

use super::topics::{Refused, Topics, refused};

/// An event reader with a cache of recently read log entries.
#[derive(Debug)]
pub struct Payloads {
    topics: Arc<Topics>,
    cache: Mutex<Cache>,
}

/// A log entry.
#[derive(Debug)]
struct Accepted {
    at: Timestamp,
    /// Each command is decoded on first use, because many are only for consumers on other nodes.
    commands: Vec<(Blob, OnceLock<Events>)>,
}

/// The events of a command.
#[derive(Debug)]
enum Events {
    Published(PublishedEvents),
    /// Events with the time at which each was accepted.
    Others(Vec<(Timestamp, NewEvent)>),
}

#[derive(Debug, Default)]
struct Cache {
    entries: BTreeMap<(GroupId, Op), (Arc<Accepted>, usize)>,
    order: VecDeque<(GroupId, Op)>,
    bytes: usize,
}

impl Payloads {
    pub fn new(topics: Arc<Topics>) -> Self {
        Self { topics, cache: Mutex::default() }
    }

    /// Reads one event.
    pub async fn get(&self, group: GroupId, stored: Stored) -> Result<NewEvent, Refused> {
        self.read(group, stored, 0).await.map(|(_, event)| event)
    }

    /// Reads an event and the time at which it was accepted, with read-ahead for sequential
    /// readers.
    pub async fn next(&self, group: GroupId, stored: Stored) -> Result<(Timestamp, NewEvent), Refused> {
        self.read(group, stored, READ_AHEAD).await
    }

    async fn read(
        &self,
        group: GroupId,
        stored: Stored,
        room: u32,
    ) -> Result<(Timestamp, NewEvent), Refused> {
        let entry = match self.cached(group, stored.op) {
            Some(entry) => entry,
            None => self.look_up(group, stored.op, room).await?,
        };
        entry
            .event(stored)
            .ok_or_else(|| Refused::Unavailable(format!("group {group} has no event at {stored:?}")))
    }

    fn cached(&self, group: GroupId, op: Op) -> Option<Arc<Accepted>> {
        let cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.entries.get(&(group, op)).map(|(entry, _)| Arc::clone(entry))
    }

    async fn look_up(&self, group: GroupId, op: Op, room: u32) -> Result<Arc<Accepted>, Refused> {
        let entries =
            self.topics.cluster.look_up(group, op, room).await.map_err(|failure| refused(&failure))?;
        let mut wanted = None;
        for entry in entries {
            let accepted = match Accepted::of(&entry) {
                Some(accepted) => Arc::new(accepted),
                None => continue,
            };
            if entry.op() == op {
                wanted = Some(Arc::clone(&accepted));
            }
            let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            cache.put((group, entry.op()), accepted, entry.payload().len());
        }
        wanted.ok_or_else(|| Refused::Unavailable(format!("op {op} of group {group} holds no commands")))
    }
}

impl Accepted {
    /// Returns `None` if the entry holds no commands.
    fn of(entry: &Entry) -> Option<Self> {
        let commands = commands(entry.payload()).map(|command| Some((command.ok()?.body, OnceLock::new())));
        Some(Self { at: entry.header().timestamp(), commands: commands.collect::<Option<_>>()? })
    }

    fn event(&self, Stored { index, item, .. }: Stored) -> Option<(Timestamp, NewEvent)> {
        let (body, events) = self.commands.get(index as usize)?;
        match events.get_or_init(|| Events::of(body, self.at)) {
            Events::Published(events) => events.get(item as usize).map(|event| (self.at, event)),
            Events::Others(events) => events.get(item as usize).cloned(),
        }
    }
}

impl Events {
    fn of(Blob(body): &Blob, at: Timestamp) -> Self {
        let now = |events: Vec<NewEvent>| events.into_iter().map(|event| (at, event)).collect();
        let others = || match codec::decode(body) {
            Ok(EventsCommand::Occur { events, .. }) => now(events),
            Ok(EventsCommand::Recur { event, .. }) => now(vec![event]),
            Ok(EventsCommand::Forward { events, .. }) => {
                now(events.into_iter().map(|forwarded| forwarded.event).collect())
            }
            Ok(EventsCommand::Restore { events, .. }) => {
                now(events.into_iter().map(|known| known.event).collect())
            }
            Ok(EventsCommand::Carry { events, .. }) => {
                events.into_iter().map(|carried| (carried.accepted_at, carried.event)).collect()
            }
            _ => now(ExtendedCommand::read(body)
                .and_then(Result::ok)
                .map(ExtendedCommand::into_events)
                .unwrap_or_default()),
        };
        PublishedEvents::of(body).map_or_else(|| Self::Others(others()), Self::Published)
    }
}

impl Cache {
    fn put(&mut self, place: (GroupId, Op), entry: Arc<Accepted>, bytes: usize) {
        if self.entries.insert(place, (entry, bytes)).is_none() {
            self.order.push_back(place);
            self.bytes += bytes;
        }
        while self.bytes > CACHE_BYTES
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.entries.remove(&oldest).map_or(0, |(_, bytes)| bytes);
        }
    }
}

/// The number of bytes to read ahead.
const READ_AHEAD: u32 = 256 << 10;
/// Capacity of the cache, measured in encoded entry bytes.
const CACHE_BYTES: usize = 64 << 20;
