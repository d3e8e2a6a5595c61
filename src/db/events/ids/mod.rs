//! The message id table of a partition, used for deduplication and for looking up an event's state.
//!
//! An event's *name* is its partition key and message id. The table stores a 128-bit hash of the
//! name. It keeps the name while the event is unfinished, and for the deduplication window after
//! its end. Before schema 4, the window began at the event's acceptance.
//!
//! The window of a restored name begins at the restore, because a backup does not say when the event ended. At the
//! limit on names, the finished one with the lowest offset is evicted, unless the topic is strict and refuses the
//! publish.

mod cold;
mod duplicates;
mod keyed;
mod sweep;

use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Bound;

pub(in crate::events) use self::cold::ColdIds;
use self::duplicates::Duplicates;
use self::keyed::KeyedEvents;
pub(in crate::events) use self::sweep::Sweep;
use crate::events::api::error::EventsError;
use crate::events::api::values::{PastEnd, PastName};
use crate::events::api::view::EventState;
use crate::events::name::{EventName, NameHash, NameTag};
use crate::events::schedule::Slot;
use crate::events::status::EventStatus;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{PersistentMap, RadixMap};
use chronon_core::types::{Nanos, Timestamp, u64_of};

/// The stored form of [`EventState`]. A scheduled event also has its due time, which locates it in
/// the schedule.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Fate {
    Scheduled {
        due_ms: i64,
    },
    Ready {
        seq: u64,
    },
    Settled,
    Cancelled,
    Expired {
        seq: u64,
    },
    /// The event has left the backlog with a status other than processed. Only schema 2 writes it.
    Unprocessed(EventStatus),
}

impl Fate {
    pub(in crate::events) fn seen(self) -> EventState {
        match self {
            Self::Scheduled { .. } => EventState::Scheduled,
            Self::Ready { seq } => EventState::Ready { seq },
            Self::Settled | Self::Unprocessed(_) => EventState::Settled,
            Self::Cancelled => EventState::Cancelled,
            Self::Expired { seq } => EventState::Expired { seq },
        }
    }

    pub(in crate::events) fn is_end(self) -> bool {
        self.end().is_some()
    }

    fn end(self) -> Option<PastEnd> {
        match self {
            Self::Scheduled { .. } | Self::Ready { .. } => None,
            Self::Settled | Self::Unprocessed(_) => Some(PastEnd::Settled),
            Self::Cancelled => Some(PastEnd::Cancelled),
            Self::Expired { .. } => Some(PastEnd::Expired),
        }
    }
}

/// The table's entry for a name.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Named {
    pub offset: u64,
    pub accepted_at: Timestamp,
    /// The start of the deduplication window, once the event has ended. It is never before the acceptance.
    pub window_start: Timestamp,
    pub fate: Fate,
}

impl Named {
    pub(in crate::events) fn new(offset: u64, accepted_at: Timestamp, fate: Fate) -> Self {
        Self { offset, accepted_at, window_start: accepted_at, fate }
    }

    /// Returns the time from the acceptance to the start of the window.
    pub(in crate::events) fn window_delay(&self) -> Nanos {
        self.window_start.since(self.accepted_at)
    }

    /// Returns true if the deduplication window has passed, so that another event may take the
    /// name.
    pub(in crate::events) fn is_over(&self, now: Timestamp, window: Nanos) -> bool {
        self.window_start.as_nanos().saturating_add(window.as_nanos()) <= now.as_nanos()
    }

    /// Returns the event's slot in the schedule.
    ///
    /// # Errors
    /// [`EventsError::NotScheduled`].
    pub(in crate::events) fn slot(&self) -> Result<Slot, EventsError> {
        let state = match self.fate {
            Fate::Scheduled { due_ms } => return Ok(Slot { due_ms, offset: self.offset }),
            Fate::Ready { .. } => "ready",
            Fate::Settled | Fate::Unprocessed(_) => "settled",
            Fate::Cancelled => "cancelled",
            Fate::Expired { .. } => "expired",
        };
        Err(EventsError::NotScheduled(state.to_string()))
    }
}

/// The message id table.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Ids {
    names: RadixMap<NameHash, Named>,
    /// The names of finished events, by offset.
    ended: PersistentMap<u64, NameHash>,
    /// Empty under schema 1.
    pub(in crate::events) duplicates: Duplicates,
    /// Empty under schema 1.
    pub(in crate::events) keyed: KeyedEvents,
    /// Empty unless the partition was split.
    pub(in crate::events) older: OlderNames,
    /// The names that were evicted within their window. Zero before schema 3.
    pub(in crate::events) forgotten_early: u64,
    pub(in crate::events) cold: ColdIds,
    pub(in crate::events) sweep: Sweep,
}

/// The limits of a table at one moment.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) struct IdLimits {
    pub ids_max: u64,
    pub window: Nanos,
    pub is_strict: bool,
    pub counts_evictions: bool,
    /// True if a window begins when its event ends.
    pub counts_from_end: bool,
}

/// The number of names whose events are below an offset.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct OlderNames {
    below: u64,
    count: u64,
}

impl OlderNames {
    pub(in crate::events) fn covers(self, offset: u64) -> bool {
        offset < self.below
    }

    pub(in crate::events) fn is_empty(self) -> bool {
        self.count == 0
    }
}

impl Ids {
    pub(in crate::events) fn len(&self) -> u64 {
        u64_of(self.names.len()) + self.cold.names
    }

    pub(in crate::events) fn get(&self, name: NameHash) -> Option<&Named> {
        self.names.get(&name)
    }

    /// Returns the event at `offset`, whether it holds its name or shares it.
    pub(in crate::events) fn event(&self, tag: NameTag, offset: u64) -> Option<&Named> {
        let holder = self.name_of(tag, offset).and_then(|name| self.get(name));
        holder.or_else(|| self.duplicates.get(tag, offset))
    }

    /// Returns the event that holds the name with this tag.
    pub(in crate::events) fn holder(&self, tag: NameTag) -> Option<&Named> {
        let (first, last) = tag.names();
        self.names.find(&first, &last, |_, _| true).map(|(_, named)| named)
    }

    /// Returns the event of a name that was accepted last.
    pub(in crate::events) fn newest(&self, name: NameHash) -> Option<&Named> {
        let candidates = self.get(name).into_iter().chain(self.duplicates.of(name.tag()).next());
        candidates.max_by_key(|named| named.offset)
    }

    /// Returns the slots of all scheduled events of a name.
    pub(in crate::events) fn scheduled(&self, name: NameHash) -> impl Iterator<Item = Slot> {
        let events = self.get(name).into_iter().chain(self.duplicates.scheduled(name.tag()));
        events.filter_map(|named| named.slot().ok())
    }

    /// Returns the name that the finished event at `offset` holds.
    pub(in crate::events) fn finished_name(&self, offset: u64) -> Option<NameHash> {
        self.ended.get(&offset).copied()
    }

    /// Makes the duplicate at `offset` the holder of its name, and the former holder a duplicate.
    pub(in crate::events) fn give_name_to(&mut self, name: NameHash, offset: u64) {
        let Some(named) = self.duplicates.remove(name.tag(), offset) else { return };
        if let Some(former) = self.remove(name) {
            self.ended.remove(&former.offset);
            self.duplicates.put(name.tag(), former);
        }
        self.add(name, named);
    }

    /// Prefetches the memory for inserting these names, and for the evictions that this may cause.
    pub(in crate::events) fn prefetch(&self, names: &[NameHash], now: Timestamp, limits: IdLimits) {
        self.names.prefetch(names);
        if self.len() >= limits.ids_max || self.is_oldest_over(now, limits.window) {
            self.names.prefetch(&self.ended.values().take(names.len()).copied().collect::<Vec<_>>());
        }
    }

    /// Prefetches the entries with these tags, before their fates are updated.
    pub(in crate::events) fn prefetch_fates(&self, tags: impl Iterator<Item = NameTag>) {
        self.names.prefetch(&tags.map(|tag| tag.names().0).collect::<Vec<_>>());
    }

    /// Adds a name that is not known.
    pub(in crate::events) fn add(&mut self, name: NameHash, named: Named) {
        self.note_end(name, &named);
        self.names.add(name, named);
    }

    /// Adds the name of a finished event from a backup. Returns false if it is known, too old, or
    /// does not fit. A backup does not say when the event has ended, so the window begins anew.
    pub(in crate::events) fn remember(
        &mut self,
        past: &PastName,
        offset: u64,
        now: Timestamp,
        limits: IdLimits,
    ) -> bool {
        let fate = match past.end {
            PastEnd::Settled => Fate::Settled,
            PastEnd::Cancelled => Fate::Cancelled,
            PastEnd::Expired => Fate::Expired { seq: NOWHERE },
        };
        let mut named = Named::new(offset, past.accepted_at.min(now), fate);
        if limits.counts_from_end {
            named.window_start = now;
        }
        let is_news = !named.is_over(now, limits.window) && self.get(past.name).is_none();
        if !is_news || !self.make_room(limits, now) {
            return false;
        }
        self.add(past.name, named);
        true
    }

    /// Returns the names of finished events after this offset, in offset order.
    pub(in crate::events) fn past(&self, after: Option<u64>) -> impl Iterator<Item = (u64, PastName)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.ended.range(from).filter_map(|(offset, name)| {
            let named = self.names.get(name)?;
            Some((*offset, PastName { name: *name, accepted_at: named.accepted_at, end: named.fate.end()? }))
        })
    }

    /// Restores a name from a snapshot.
    pub(in crate::events) fn restore(&mut self, name: NameHash, named: Named) {
        self.note_end(name, &named);
        self.names.insert(name, named);
    }

    /// Sets the fate of the event with this tag and offset. Does nothing if the table does not
    /// track the event.
    pub(in crate::events) fn moved(&mut self, tag: NameTag, offset: u64, fate: Fate) {
        self.keyed.set_fate(offset, fate);
        let Some(name) = self.name_of(tag, offset) else {
            return self.duplicates.set_fate(tag, offset, fate);
        };
        if fate.is_end() {
            self.ended.insert(offset, name);
        }
        if let Some(named) = self.names.get_mut(&name) {
            named.fate = fate;
        }
    }

    /// Lets the window of the event that holds a name begin no earlier than `start`.
    #[inline]
    pub(in crate::events) fn delay_window(&mut self, tag: NameTag, offset: u64, start: Timestamp) {
        if let Some(named) = self.name_of(tag, offset).and_then(|name| self.names.get_mut(&name)) {
            named.window_start = named.window_start.max(start);
        }
    }

    /// Gives an event that leaves the backlog its last fate, unless it has expired.
    pub(in crate::events) fn set_last_fate(&mut self, tag: NameTag, offset: u64, fate: Fate) {
        let Some(name) = self.name_of(tag, offset) else {
            if self.duplicates.get(tag, offset).is_some_and(|named| !named.fate.is_end()) {
                self.duplicates.set_fate(tag, offset, fate);
            }
            return;
        };
        if let Some(named) = self.names.get_mut(&name)
            && matches!(named.fate, Fate::Ready { .. })
        {
            named.fate = fate;
            self.ended.insert(offset, name);
        }
    }

    /// Forgets the name of a cancelled event, so that it can be published again.
    pub(in crate::events) fn forget_cancelled(&mut self, name: &EventName) {
        let name = NameHash::of(name);
        if let Some(known) = self.names.get(&name).filter(|known| matches!(known.fate, Fate::Cancelled)) {
            let offset = known.offset;
            self.ended.remove(&offset);
            self.remove(name);
        }
    }

    /// Frees the name of an event that has ended.
    pub(in crate::events) fn free(&mut self, name: NameHash) {
        if let Some(named) = self.remove(name) {
            self.ended.remove(&named.offset);
        }
    }

    /// Returns true if the event with this name is not due yet.
    pub(in crate::events) fn is_scheduled(&self, name: &EventName) -> bool {
        self.names.get(&NameHash::of(name)).is_some_and(|named| matches!(named.fate, Fate::Scheduled { .. }))
    }

    /// Forgets up to `most` names whose window has passed.
    pub(in crate::events) fn forget_old(&mut self, now: Timestamp, window: Nanos, most: usize) {
        for _ in 0..most {
            if !self.is_oldest_over(now, window) {
                return;
            }
            self.forget_oldest();
        }
    }

    /// Forgets one name of a deleted topic. Returns false if there is none.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        let ended = self.ended.pop_first();
        self.names.pop_first().is_some()
            || ended.is_some()
            || self.duplicates.forget_any()
            || self.keyed.forget_any()
    }

    /// Evicts a name if the table is full and the topic allows it. Returns true if another name
    /// fits.
    pub(in crate::events) fn make_room(&mut self, limits: IdLimits, now: Timestamp) -> bool {
        if self.len() < limits.ids_max {
            return true;
        }
        let is_early = limits.counts_evictions && !self.is_oldest_over(now, limits.window);
        let has_evicted = !limits.is_strict && self.forget_oldest();
        self.forgotten_early += u64::from(has_evicted && is_early);
        has_evicted
    }

    /// Returns true if `count` more names fit, after the evictions that the topic allows.
    pub(in crate::events) fn has_room_for(&self, count: u64, limits: IdLimits) -> bool {
        let evictable = if limits.is_strict { 0 } else { self.finished_count() };
        self.len() + count <= limits.ids_max.saturating_add(evictable)
    }

    /// Returns the number of further names that fit. It looks at up to `scanned_max` old names.
    pub(in crate::events) fn room(&self, now: Timestamp, limits: IdLimits, scanned_max: usize) -> u64 {
        let freeable = if !limits.is_strict {
            self.finished_count()
        } else if limits.counts_from_end {
            u64_of(self.over_among_first(now, limits.window, scanned_max).count())
        } else {
            self.count_old(now, limits.window, scanned_max)
        };
        limits.ids_max.saturating_sub(self.len()).saturating_add(freeable)
    }

    /// Returns the number of names, up to `scanned_max`, that [`Self::forget_old`] can forget.
    pub(in crate::events) fn count_old(&self, now: Timestamp, window: Nanos, scanned_max: usize) -> u64 {
        let oldest = self.ended.values().take(scanned_max).filter_map(|name| self.names.get(name));
        oldest.take_while(|named| named.is_over(now, window)).map(|_| 1).sum()
    }

    /// Returns the snapshot rows after `after`, in ascending order.
    pub(in crate::events) fn saved(
        &self,
        after: Option<NameHash>,
    ) -> impl Iterator<Item = (NameHash, Named)> {
        self.names.behind(after.as_ref()).map(|(name, named)| (*name, *named))
    }

    /// Returns the start of the window of the name that the next insertion would evict, if any.
    pub(in crate::events) fn next_eviction(&self, limits: IdLimits) -> Option<Timestamp> {
        let is_crowded = self.len() >= limits.ids_max && !limits.is_strict;
        self.oldest().filter(|_| is_crowded).map(|named| named.window_start)
    }

    /// Starts to count the present names, which are all below the offset `next`, as they are forgotten.
    pub(in crate::events) fn count_older_than(&mut self, next: u64) {
        self.older = OlderNames { below: next, count: self.len() };
    }

    fn remove(&mut self, name: NameHash) -> Option<Named> {
        let named = self.names.remove(&name)?;
        self.older.count -= u64::from(named.offset < self.older.below);
        Some(named)
    }

    fn finished_count(&self) -> u64 {
        u64_of(self.ended.len()) + self.cold.finished
    }

    fn oldest(&self) -> Option<&Named> {
        self.oldest_if_cold().or_else(|| self.ended.first().and_then(|(_, name)| self.names.get(name)))
    }

    fn is_oldest_over(&self, now: Timestamp, window: Nanos) -> bool {
        self.oldest().is_some_and(|named| named.is_over(now, window))
    }

    pub(in crate::events) fn name_of(&self, tag: NameTag, offset: u64) -> Option<NameHash> {
        let (first, last) = tag.names();
        let found = self.names.find(&first, &last, |_, named| named.offset == offset);
        found.map(|(name, _)| *name)
    }

    fn note_end(&mut self, name: NameHash, named: &Named) {
        if named.fate.is_end() {
            self.ended.insert(named.offset, name);
        }
    }

    fn forget_oldest(&mut self) -> bool {
        // An entry admits the names that it may forget. Skipping one on disk would forget a later one early.
        if self.oldest_if_cold().is_some() {
            return false;
        }
        let Some((_, name)) = self.ended.pop_first() else { return false };
        self.remove(name).is_some()
    }
}

/// The size of a prefetch batch: small enough that the first entry is still cached when the last
/// has loaded.
pub(in crate::events) const PREFETCH_MAX: usize = 64;
/// The sequence number of an event that was ready only in the cluster that a backup came from. No
/// real event has it.
const NOWHERE: u64 = u64::MAX;
