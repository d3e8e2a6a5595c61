//! A cache of log entries, from which the broker reads published events. The replicated state holds
//! only their locations.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use chronon_core::collections::sorted::SortedMap;
use chronon_core::events::internal::{Command, EventData, FieldTable};
use chronon_core::events::{EventsCommand, LogCommand, PublishedEvents, RecordBatch, Stored};
use chronon_core::kernel::commands;
use chronon_core::types::{Blob, Entry, GroupId, Op, Timestamp};

use crate::api::internal::Refused;
use crate::format;
use crate::records::{self, Record, Records, UNNAMED_PREFIX};
use crate::units::{u32_of, usize_of};

/// The most recently read log entries. It always holds the last one, however large that is.
#[derive(Clone, Debug)]
pub(crate) struct PayloadCache {
    entries: SortedMap<(GroupId, Op), Arc<CachedEntry>>,
    order: VecDeque<(GroupId, Op)>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
pub(crate) struct CachedEntry {
    group: GroupId,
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
    Others(Vec<(Timestamp, EventData)>),
    Batches(Vec<CachedBatch>),
}

#[derive(Debug)]
struct CachedBatch {
    /// The `Stored::item` of its first record.
    first: u32,
    batch: RecordBatch,
    /// Decoded on first use, because Kafka consumers get most batches as they are.
    records: OnceLock<Option<Records>>,
}

impl PayloadCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { entries: SortedMap::new(), order: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Returns an event and the time at which it was accepted, if its entry is cached.
    pub(crate) fn get(&self, group: GroupId, stored: Stored) -> Option<(Timestamp, EventData)> {
        self.entries.get(&(group, stored.op))?.event(stored)
    }

    pub(crate) fn entry(&self, group: GroupId, op: Op) -> Option<Arc<CachedEntry>> {
        self.entries.get(&(group, op)).cloned()
    }

    /// Adds the result of a lookup. The entry that was asked for comes first there, and is added last
    /// so that its read-ahead cannot evict it.
    pub(crate) fn insert(&mut self, group: GroupId, entries: &[Entry]) {
        for entry in entries.iter().rev() {
            let key = (group, entry.op());
            if !self.entries.contains_key(&key)
                && let Some(cached) = CachedEntry::of(group, entry)
            {
                self.make_room(cached.bytes);
                self.bytes += cached.bytes;
                self.entries.insert(key, Arc::new(cached));
                self.order.push_back(key);
                assert!(self.order.len() == self.entries.len(), "each cached entry can be evicted");
            }
        }
    }

    fn make_room(&mut self, bytes: usize) {
        while self.bytes + bytes > self.bytes_max
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.entries.remove(&oldest).expect("the order lists cached entries").bytes;
        }
    }
}

impl CachedEntry {
    pub(crate) fn command(&self, index: u32) -> Option<&Blob> {
        self.commands.get(usize_of(index)).map(|(body, _)| body)
    }

    /// Returns `None` if the entry holds no commands.
    fn of(group: GroupId, entry: &Entry) -> Option<Self> {
        let (at, mut bytes) = (entry.header().timestamp(), entry.payload().len() + ENTRY_BYTES);
        let mut cached = |body: Blob| {
            let Some(command) = Command::decode_log(body.as_slice()) else { return (body, OnceLock::new()) };
            // The cache must have room for the records after decompression.
            if let LogCommand::Append { batches, .. } = &command {
                bytes += batches
                    .iter()
                    .flat_map(|batch| &batch.records)
                    .map(|(_, size)| usize_of(*size) + 8)
                    .sum::<usize>();
            }
            (
                Blob::default(),
                OnceLock::from(Events::of_command(Command::Log(command), &FieldTable::default(), at)),
            )
        };
        let commands = commands(entry.payload())
            .map(|command| Some(cached(command.ok()?.body)))
            .collect::<Option<_>>()?;
        Some(Self { group, at, bytes, commands })
    }

    /// Returns the batch that starts at `stored` with its record count, if a consumer may get it unchanged.
    pub(crate) fn whole_batch(&self, stored: Stored) -> Option<(&Blob, u32)> {
        let CachedBatch { batch, .. } = self.batch(stored).filter(|cached| cached.first == stored.item)?;
        batch
            .marked
            .iter()
            .all(|mark| mark.due.is_none())
            .then(|| (&batch.bytes, u32_of(batch.records.len())))
    }

    /// Passes `read` the record that Kafka clients see for the event at `stored`.
    pub(crate) fn with_record<T>(
        &self,
        stored: Stored,
        due_ms: i64,
        read: impl FnOnce(&Record<'_>) -> T,
    ) -> Result<T, Refused> {
        let result = match self.batch(stored) {
            Some(cached) => cached
                .record(stored)
                .map(|record| read(&records::scheduled_view(record, due_ms, &mut Vec::new()))),
            None => self.event(stored).map(|(_, event)| records::with_record(&event, due_ms, read)),
        };
        result
            .ok_or_else(|| Refused::Unavailable(format!("group {} has no record at {stored:?}", self.group)))
    }

    fn event(&self, stored: Stored) -> Option<(Timestamp, EventData)> {
        match self.events(stored)? {
            Events::Published(events) => {
                let mut event = events.event(usize_of(stored.item))?;
                format::unfold(&mut event);
                Some((self.at, event))
            }
            Events::Others(events) => events.get(usize_of(stored.item)).cloned(),
            Events::Batches(_) => {
                let cached = self.batch(stored)?;
                let marks = &cached.batch.marked;
                let mark = marks
                    .binary_search_by_key(&(stored.item - cached.first), |mark| mark.index)
                    .ok()
                    .map(|at| &marks[at]);
                let unnamed = || {
                    format!(
                        "{UNNAMED_PREFIX}{}-{:x}-{}-{}",
                        self.group,
                        self.at.as_nanos(),
                        stored.index,
                        stored.item
                    )
                };
                Some((self.at, records::event_of(&cached.record(stored)?, mark, unnamed)))
            }
        }
    }

    fn events(&self, stored: Stored) -> Option<&Events> {
        let (body, events) = self.commands.get(usize_of(stored.index))?;
        Some(events.get_or_init(|| Events::of(body, self.at)))
    }

    fn batch(&self, stored: Stored) -> Option<&CachedBatch> {
        let Events::Batches(batches) = self.events(stored)? else { return None };
        batches[..batches.partition_point(|cached| cached.first <= stored.item)].last()
    }
}

impl CachedBatch {
    fn record(&self, stored: Stored) -> Option<Record<'_>> {
        let records = self.records.get_or_init(|| Records::parse(&self.batch.bytes.0).ok()).as_ref()?;
        records.get(usize_of(stored.item - self.first)).map(|(_, record)| record)
    }
}

impl Events {
    fn of(Blob(body): &Blob, at: Timestamp) -> Self {
        if let Some(events) = PublishedEvents::of(body) {
            return Self::Published(events);
        }
        match Command::decode_with_fields(body) {
            Ok((command, fields)) => Self::of_command(command, &fields, at),
            Err(_) => Self::Others(Vec::new()),
        }
    }

    fn of_command(mut command: Command<'_>, fields: &FieldTable, at: Timestamp) -> Self {
        let first_accepted: Vec<Timestamp> = match command {
            Command::Log(LogCommand::Append { batches, .. }) => {
                let cached = |next: &mut u32, batch: RecordBatch| {
                    let first = std::mem::replace(next, next.saturating_add(u32_of(batch.records.len())));
                    Some(CachedBatch { first, batch, records: OnceLock::new() })
                };
                return Self::Batches(batches.into_iter().scan(0, cached).collect());
            }
            Command::Base(EventsCommand::Carry { ref events, .. }) => {
                events.iter().map(|carried| carried.accepted_at).collect()
            }
            _ => Vec::new(),
        };
        let events = command.owned_events().into_iter().enumerate().map(|(item, positional)| {
            let event = format::unpack(positional, fields.get(u32_of(item)));
            (first_accepted.get(item).copied().unwrap_or(at), event)
        });
        Self::Others(events.collect())
    }
}

/// The cost of a cached entry beside its payload.
const ENTRY_BYTES: usize = 256;
