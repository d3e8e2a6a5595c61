//! Events that share their name with the event that holds it.
//!
//! `allow_duplicate` and replacement create them. They take no part in deduplication and do not
//! count against its limit. A finished one is forgotten by the same limit as a name, and by a window that
//! begins at its acceptance.

use core::ops::Bound;

use crate::events::ids::{Fate, Named};
use crate::events::name::NameTag;
use crate::events::topic::TopicConfig;
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Timestamp, u64_of};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Duplicates {
    events: PersistentMap<Key, Named>,
    /// The scheduled ones among `events`.
    scheduled: PersistentMap<Key, ()>,
    /// The finished ones among `events`, by offset.
    finished: PersistentMap<u64, NameTag>,
}

/// A name's tag and the inverted offset, so that the newest event of a name comes first.
type Key = (NameTag, u64);

impl Duplicates {
    pub(in crate::events) fn get(&self, tag: NameTag, offset: u64) -> Option<&Named> {
        self.events.get(&key(tag, offset))
    }

    /// Adds an event, or updates it.
    pub(in crate::events) fn put(&mut self, tag: NameTag, named: Named) {
        let key = key(tag, named.offset);
        self.events.insert(key, Named { window_start: named.accepted_at, ..named });
        if matches!(named.fate, Fate::Scheduled { .. }) {
            self.scheduled.insert(key, ());
        } else {
            self.scheduled.remove(&key);
        }
        if named.fate.is_end() {
            self.finished.insert(named.offset, tag);
        }
    }

    pub(in crate::events) fn remove(&mut self, tag: NameTag, offset: u64) -> Option<Named> {
        self.scheduled.remove(&key(tag, offset));
        self.finished.remove(&offset);
        self.events.remove(&key(tag, offset))
    }

    /// Sets the fate of an event, if it is one of these.
    pub(in crate::events) fn set_fate(&mut self, tag: NameTag, offset: u64, fate: Fate) {
        if let Some(named) = self.get(tag, offset).copied() {
            self.put(tag, Named { fate, ..named });
        }
    }

    /// Returns the events of a name, newest first.
    pub(in crate::events) fn of(&self, tag: NameTag) -> impl Iterator<Item = &Named> {
        let from = self.events.range(Bound::Included(&(tag, 0)));
        from.take_while(move |((other, _), _)| *other == tag).map(|(_, named)| named)
    }

    /// Returns the scheduled events of a name, newest first.
    pub(in crate::events) fn scheduled(&self, tag: NameTag) -> impl Iterator<Item = &Named> {
        let from = self.scheduled.range(Bound::Included(&(tag, 0)));
        from.take_while(move |((other, _), ())| *other == tag).filter_map(|(key, ())| self.events.get(key))
    }

    /// Forgets up to `most` finished events that are beyond the topic's window or limit.
    pub(in crate::events) fn forget_old(&mut self, now: Timestamp, config: &TopicConfig, most: usize) {
        for _ in 0..most {
            let Some((&offset, &tag)) = self.finished.first() else { return };
            let is_old = self.get(tag, offset).is_none_or(|named| named.is_over(now, config.dedup_window));
            if !is_old && u64_of(self.finished.len()) <= config.dedup_ids_max {
                return;
            }
            self.remove(tag, offset);
        }
    }

    /// Forgets one event of a deleted topic. Returns false if there is none.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        let first = self.events.first().map(|((tag, _), named)| (*tag, named.offset));
        first.and_then(|(tag, offset)| self.remove(tag, offset)).is_some()
    }

    /// Returns the snapshot rows after `after`, each with its key.
    pub(in crate::events) fn saved(&self, after: Option<Key>) -> impl Iterator<Item = (Key, Named)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.events.range(from).map(|(key, named)| (*key, *named))
    }
}

fn key(tag: NameTag, offset: u64) -> Key {
    (tag, !offset)
}
