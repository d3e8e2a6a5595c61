//! A cache of log entries and excerpts, from which the broker reads published events. The replicated state holds
//! only their locations.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::commands;
use chronon_core::types::slices::{EXCERPT_RUNS_MAX, Excerpt, ItemPlace, ItemRun};
use chronon_core::types::{Blob, Entry, GroupId, Op, Timestamp};
use chronon_db::events::{
    Compressed, EventData, EventsCommand, ExcerptContent, FieldTable, PublishedEvents, RecordBatch, Stored,
};

use crate::api::{DeliveredEvent, Refused};
use crate::format;
use crate::records::{self, Record, Records, UNNAMED_PREFIX};
use crate::scheduler::LogData;
use crate::units::{u32_of, usize_of};

/// The most recently read log entries and excerpts. It always holds the last one, however large that is.
#[derive(Clone, Debug)]
pub(crate) struct PayloadCache {
    entries: SortedMap<Key, Arc<CachedEntry>>,
    /// Each insertion with its size, oldest first.
    order: VecDeque<(Key, usize)>,
    bytes: usize,
    bytes_max: usize,
}

/// A group and an op. An excerpt also has its command, the end of its items, and its first item.
type Key = (GroupId, Op, Option<(u32, u32, u32)>);

/// A log entry, or an excerpt of one of its commands.
#[derive(Debug)]
pub(crate) struct CachedEntry {
    group: GroupId,
    at: Timestamp,
    bytes: usize,
    /// The items of an excerpt, whose only command it has.
    run: Option<ItemRun>,
    /// Each command is decoded on first use, because many are only for consumers on other nodes.
    commands: Vec<(Blob, OnceLock<Events>)>,
}

/// The events of a command.
#[derive(Debug)]
enum Events {
    /// If compaction has moved the events, the list has the time at which each was first accepted.
    Published(PublishedEvents, Vec<Timestamp>),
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

    /// Returns an event and the time at which it was accepted, if it is cached.
    pub(crate) fn get(&self, group: GroupId, stored: Stored) -> Option<(Timestamp, EventData)> {
        self.holder(group, stored)?.event(stored)
    }

    /// Returns an entry or an excerpt that holds the event.
    pub(crate) fn holder(&self, group: GroupId, stored: Stored) -> Option<&Arc<CachedEntry>> {
        let Stored { op, index, item } = stored;
        let ending_later =
            (group, op, Some((index, item, u32::MAX)))..=(group, op, Some((index, u32::MAX, u32::MAX)));
        let mut excerpts = self.entries.range(ending_later).map(|(_, excerpt)| excerpt);
        excerpts.find(|excerpt| excerpt.holds(stored)).or_else(|| self.entries.get(&(group, op, None)))
    }

    /// Joins the events that a reader needs next into runs, without those that are cached. Each comes with
    /// the number of consecutive events that it stands for.
    pub(crate) fn missing_runs(
        &self,
        group: GroupId,
        upcoming: impl Iterator<Item = (Stored, u32)>,
    ) -> Vec<ItemRun> {
        let mut runs: Vec<ItemRun> = Vec::new();
        for (stored, count) in upcoming.take(UPCOMING_MAX) {
            let first = ItemPlace::from(stored);
            let is_full = runs.len() == EXCERPT_RUNS_MAX;
            match runs.last_mut() {
                Some(last)
                    if last.contains(first)
                        || (ItemPlace { item: last.items().end, ..last.first }) == first =>
                {
                    last.count = last.count.max(first.item - last.first.item + count);
                }
                _ if is_full => break,
                _ if self.holder(group, stored).is_some() => {}
                _ => runs.push(ItemRun { first, count }),
            }
        }
        runs
    }

    /// Adds the result of a lookup. The event that was asked for is added last, so that the others cannot evict it.
    pub(crate) fn insert(&mut self, group: GroupId, read: &LogData, wanted: Stored) {
        match read {
            LogData::Entries(entries) => {
                for entry in entries.iter().rev() {
                    self.add((group, entry.op(), None), || CachedEntry::of(group, entry));
                }
            }
            LogData::Excerpts(excerpts) => {
                let asked_for = excerpts.iter().find(|excerpt| excerpt.run.contains(wanted.into()));
                for excerpt in excerpts.iter().rev().chain(asked_for) {
                    let ItemPlace { op, index, item } = excerpt.run.first;
                    let key = (group, op, Some((index, excerpt.run.items().end, item)));
                    self.add(key, || CachedEntry::of_excerpt(group, excerpt));
                }
            }
        }
    }

    fn add(&mut self, key: Key, decode: impl FnOnce() -> Option<CachedEntry>) {
        if self.entries.contains_key(&key) {
            return;
        }
        let Some(cached) = decode() else { return };
        while self.bytes + cached.bytes > self.bytes_max
            && let Some((oldest, bytes)) = self.order.pop_front()
        {
            self.entries.remove(&oldest);
            self.bytes -= bytes;
        }
        self.bytes += cached.bytes;
        self.order.push_back((key, cached.bytes));
        self.entries.insert(key, Arc::new(cached));
        assert!(self.order.len() == self.entries.len(), "each cached entry can be evicted");
    }
}

impl CachedEntry {
    /// Returns the body of a command that is not cut into slices.
    pub(crate) fn command(&self, index: u32) -> Option<&Blob> {
        self.slot(index).map(|(body, _)| body)
    }

    /// Counts the items from `stored` on that this holds, given that it holds that one.
    pub(crate) fn items_from(&self, stored: Stored) -> u32 {
        self.run.map_or(u32::MAX, |run| run.items().end - stored.item)
    }

    /// Returns true for an excerpt with this event.
    pub(crate) fn holds(&self, stored: Stored) -> bool {
        self.run.is_some_and(|run| run.contains(stored.into()))
    }

    fn slot(&self, index: u32) -> Option<&(Blob, OnceLock<Events>)> {
        self.commands.get(usize_of(index.checked_sub(self.run.map_or(0, |run| run.first.index))?))
    }

    fn of_excerpt(group: GroupId, excerpt: &Excerpt) -> Option<Self> {
        let mut bytes = excerpt.bytes() + ENTRY_BYTES;
        let decoded = |events| (Blob::default(), OnceLock::from(events));
        let command = match ExcerptContent::of(excerpt)? {
            ExcerptContent::Command(body) => {
                bytes += expanded_bytes(&body);
                (body, OnceLock::new())
            }
            ExcerptContent::Events(events, first_accepted) => {
                decoded(Events::Published(events, first_accepted))
            }
            ExcerptContent::Batches(batches) => {
                bytes += record_bytes(&batches);
                decoded(Events::of_batches(excerpt.run.first.item, batches))
            }
        };
        Some(Self { group, at: excerpt.at, bytes, run: Some(excerpt.run), commands: vec![command] })
    }

    /// Returns `None` if the entry holds no commands.
    fn of(group: GroupId, entry: &Entry) -> Option<Self> {
        let at = entry.header().timestamp();
        let mut bytes = entry.payload().len() + ENTRY_BYTES;
        let mut cached = |body: Blob| {
            bytes += expanded_bytes(&body);
            let Some(command) = EventsCommand::decode_append(body.as_slice()) else {
                return (body, OnceLock::new());
            };
            if let EventsCommand::Append { batches, .. } = &command {
                bytes += record_bytes(batches);
            }
            (Blob::default(), OnceLock::from(Events::of_command(command, &FieldTable::default(), at)))
        };
        let commands = commands(entry.payload())
            .map(|command| Some(cached(command.ok()?.body)))
            .collect::<Option<_>>()?;
        Some(Self { group, at, bytes, run: None, commands })
    }

    /// Returns the batch that starts at `stored` with its record count, if a consumer may get it unchanged.
    pub(crate) fn whole_batch(&self, stored: Stored) -> Option<(&Blob, u32)> {
        let CachedBatch { batch, .. } = self.batch(stored).filter(|cached| cached.first == stored.item)?;
        batch.marked.is_empty().then(|| (&batch.bytes, u32_of(batch.records.len())))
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
                .map(|record| read(&records::consumer_view(record, due_ms, &mut Vec::new()))),
            None => self.event(stored).map(|(_, event)| records::with_record(&event, due_ms, read)),
        };
        result
            .ok_or_else(|| Refused::Unavailable(format!("group {} has no record at {stored:?}", self.group)))
    }

    pub(crate) fn event(&self, stored: Stored) -> Option<(Timestamp, EventData)> {
        match self.events(stored)? {
            Events::Published(events, first_accepted) => {
                let mut event = events.event(usize_of(stored.item))?;
                format::unfold(&mut event);
                Some((self.accepted_at(stored, first_accepted), event))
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

    /// Like [`Self::event`], but leaves the event in its encoding if it can.
    pub(crate) fn delivered_event(&self, stored: Stored) -> Option<(Timestamp, DeliveredEvent)> {
        if let Events::Published(events, first_accepted) = self.events(stored)?
            && let Some(packed) = events.packed(usize_of(stored.item))
        {
            return Some((self.accepted_at(stored, first_accepted), packed.into()));
        }
        self.event(stored).map(|(accepted, event)| (accepted, event.into()))
    }

    fn accepted_at(&self, stored: Stored, first_accepted: &[Timestamp]) -> Timestamp {
        let position = stored.item - self.run.map_or(0, |run| run.first.item);
        first_accepted.get(usize_of(position)).copied().unwrap_or(self.at)
    }

    fn events(&self, stored: Stored) -> Option<&Events> {
        let (body, events) = self.slot(stored.index)?;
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
            return Self::Published(events, Vec::new());
        }
        match EventsCommand::decode_with_fields(body) {
            Ok((command, fields)) => Self::of_command(command, &fields, at),
            Err(_) => Self::Others(Vec::new()),
        }
    }

    fn of_batches(first_item: u32, batches: Vec<RecordBatch>) -> Self {
        let cached = |next: &mut u32, batch: RecordBatch| {
            let first = std::mem::replace(next, next.saturating_add(u32_of(batch.records.len())));
            Some(CachedBatch { first, batch, records: OnceLock::new() })
        };
        Self::Batches(batches.into_iter().scan(first_item, cached).collect())
    }

    fn of_command(mut command: EventsCommand, fields: &FieldTable, at: Timestamp) -> Self {
        let first_accepted: Vec<Timestamp> = match command {
            EventsCommand::Append { batches, .. } => return Self::of_batches(0, batches),
            EventsCommand::Carry { ref events, .. } => {
                events.iter().map(|carried| carried.accepted_at).collect()
            }
            _ => Vec::new(),
        };
        let events = command.events_mut().into_iter().enumerate().map(|(item, positional)| {
            let event = format::unpack(positional, fields.get(u32_of(item)));
            (first_accepted.get(item).copied().unwrap_or(at), event)
        });
        Self::Others(events.collect())
    }
}

fn expanded_bytes(body: &Blob) -> usize {
    Compressed::of(body.as_slice()).map_or(0, |compressed| compressed.length)
}

/// Returns the size of the records after decompression.
fn record_bytes(batches: &[RecordBatch]) -> usize {
    batches.iter().flat_map(|batch| &batch.records).map(|(_, size)| usize_of(*size) + 8).sum()
}

/// The upcoming events that one lookup considers.
pub(crate) const UPCOMING_MAX: usize = 2048;
/// The cost of a cached entry beside its payload.
const ENTRY_BYTES: usize = 512;
