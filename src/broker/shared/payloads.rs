//! A cache of log entries, from which the broker reads published events. The replicated state holds
//! only their locations.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use chronon_core::codec;
use chronon_core::events::{EventsCommand, ExtendedCommand, NewEvent, PublishedEvents, Stored};
use chronon_core::kernel::commands;
use chronon_core::types::{Blob, Entry, GroupId, Op, Timestamp};

use crate::units::usize_of;

/// The most recently read log entries. It always holds the last one, however large that is.
#[derive(Clone, Debug)]
pub(crate) struct PayloadCache {
    entries: BTreeMap<(GroupId, Op), Arc<CachedEntry>>,
    order: VecDeque<(GroupId, Op)>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct CachedEntry {
    at: Timestamp,
    bytes: usize,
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

impl PayloadCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { entries: BTreeMap::new(), order: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Returns an event and the time at which it was accepted, if its entry is cached.
    pub(crate) fn get(&self, group: GroupId, stored: Stored) -> Option<(Timestamp, NewEvent)> {
        let entry = self.entries.get(&(group, stored.op))?;
        let (body, events) = entry.commands.get(usize_of(stored.index))?;
        match events.get_or_init(|| Events::of(body, entry.at)) {
            Events::Published(events) => events.get(usize_of(stored.item)).map(|event| (entry.at, event)),
            Events::Others(events) => events.get(usize_of(stored.item)).cloned(),
        }
    }

    /// Adds the result of a lookup. The entry that was asked for comes first there, and is added last
    /// so that its read-ahead cannot evict it.
    pub(crate) fn insert(&mut self, group: GroupId, entries: &[Entry]) {
        for entry in entries.iter().rev() {
            let key = (group, entry.op());
            if !self.entries.contains_key(&key)
                && let Some(cached) = CachedEntry::of(entry)
            {
                self.make_room(cached.bytes);
                self.bytes += cached.bytes;
                self.entries.insert(key, Arc::new(cached));
                self.order.push_back(key);
            }
        }
    }

    fn make_room(&mut self, bytes: usize) {
        while self.bytes + bytes > self.bytes_max
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.entries.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
    }
}

impl CachedEntry {
    /// Returns `None` if the entry holds no commands.
    fn of(entry: &Entry) -> Option<Self> {
        let commands = commands(entry.payload()).map(|command| Some((command.ok()?.body, OnceLock::new())));
        let commands = commands.collect::<Option<_>>()?;
        Some(Self { at: entry.header().timestamp(), bytes: entry.payload().len() + ENTRY_BYTES, commands })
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

/// The cost of a cached entry beside its payload.
const ENTRY_BYTES: usize = 256;
