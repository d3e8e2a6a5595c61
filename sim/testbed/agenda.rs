//! The simulator's event queue, ordered by time and then by insertion order.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::time::WorldTime;

/// A queue of future events. Events with the same time happen in the order in which they were
/// added.
#[derive(Clone, Debug)]
pub struct Agenda<T> {
    /// The time of the last event taken.
    now: WorldTime,
    /// Events for `now` that were added after time reached it. They follow the heap's events for
    /// the same time.
    at_once: VecDeque<T>,
    heap: BinaryHeap<Reverse<Key>>,
    /// The events themselves, stored apart so that the heap moves only small keys.
    slots: Vec<Option<T>>,
    free: Vec<u32>,
    sequence: u64,
}

/// Time, sequence number and slot packed into one integer, so that one comparison orders two
/// events.
type Key = u128;

impl<T> Default for Agenda<T> {
    fn default() -> Self {
        Self {
            now: WorldTime::ZERO,
            at_once: VecDeque::new(),
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            sequence: 0,
        }
    }
}

impl<T> Agenda<T> {
    /// Schedules `item` for time `at`.
    pub fn put(&mut self, at: WorldTime, item: T) {
        if at == self.now {
            self.at_once.push_back(item);
            return;
        }
        self.sequence += 1;
        self.put_as(self.sequence, at, item);
    }

    /// Sets aside `count` places in the insertion order for [`Self::put_as`], and returns the first.
    pub fn reserve(&mut self, count: u64) -> u64 {
        self.sequence += count;
        self.sequence - count + 1
    }

    /// Schedules `item` at the place `sequence` of the insertion order, which no pending event has.
    pub fn put_as(&mut self, sequence: u64, at: WorldTime, item: T) {
        if at == self.now {
            self.at_once.push_back(item);
            return;
        }
        let slot = match self.free.pop() {
            Some(slot) => slot,
            None => {
                self.slots.push(None);
                (self.slots.len() - 1) as u32
            }
        };
        self.slots[slot as usize] = Some(item);
        assert!(slot >> SLOT_BITS == 0, "the event queue is full, with {} pending events", self.slots.len());
        let behind = sequence << SLOT_BITS | u64::from(slot);
        self.heap.push(Reverse(Key::from(at.as_nanos()) << 64 | Key::from(behind)));
    }

    /// Removes the events for which `stays` returns false. Considers only those added after
    /// [`Self::put_so_far`] returned `put`.
    pub fn retain(&mut self, put: u64, stays: impl Fn(&T) -> bool) {
        let slots = &mut self.slots;
        let free = &mut self.free;
        self.heap.retain(|Reverse(key)| {
            let slot = key_slot(*key);
            let goes =
                key_sequence(*key) > put && slots[slot as usize].as_ref().is_some_and(|item| !stays(item));
            if goes {
                slots[slot as usize] = None;
                free.push(slot);
            }
            !goes
        });
    }

    /// Returns the last place in the insertion order that has been taken or reserved.
    pub fn put_so_far(&self) -> u64 {
        self.sequence
    }

    /// Returns all pending events, in no particular order.
    pub fn items(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten().chain(&self.at_once)
    }

    /// Returns the pending events that were scheduled for a future time after [`Self::put_so_far`]
    /// returned `put`, in no particular order.
    pub fn items_since(&self, put: u64) -> impl Iterator<Item = &T> {
        let since = self.heap.iter().filter(move |Reverse(key)| key_sequence(*key) > put);
        since.filter_map(|Reverse(key)| self.slots[key_slot(*key) as usize].as_ref())
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<WorldTime> {
        let first = self.heap.peek().map(|Reverse(key)| time_of(*key));
        if self.at_once.is_empty() { first } else { Some(first.map_or(self.now, |at| at.min(self.now))) }
    }

    /// Removes and returns the next event.
    pub fn pop(&mut self) -> Option<(WorldTime, T)> {
        if !self.at_once.is_empty() && self.heap.peek().is_none_or(|Reverse(key)| time_of(*key) > self.now) {
            return Some((self.now, self.at_once.pop_front()?));
        }
        let Reverse(key) = self.heap.pop()?;
        let slot = key_slot(key);
        let item = self.slots[slot as usize].take()?;
        self.free.push(slot);
        self.now = time_of(key);
        Some((self.now, item))
    }
}

fn time_of(key: Key) -> WorldTime {
    WorldTime::from_nanos((key >> 64) as u64)
}

fn key_sequence(key: Key) -> u64 {
    key as u64 >> SLOT_BITS
}

fn key_slot(key: Key) -> u32 {
    key as u32 & SLOT_MASK
}

/// Allows 2^24 pending events, and 2^40 events in total.
const SLOT_BITS: u32 = 24;
const SLOT_MASK: u32 = (1 << SLOT_BITS) - 1;

#[cfg(test)]
mod tests {

    use super::Agenda;
    use crate::time::WorldTime;

    #[test]
    fn events_run_by_time_then_insertion_order() {
        let mut agenda = Agenda::default();
        for (at, item) in [(5, "c"), (1, "a"), (5, "d"), (3, "b"), (5, "e")] {
            agenda.put(WorldTime::from_nanos(at), item);
        }
        let mut order = Vec::new();
        while let Some((_, item)) = agenda.pop() {
            order.push(item);
            if item == "b" {
                agenda.put(WorldTime::from_nanos(5), "f");
            }
        }
        assert_eq!(order, ["a", "b", "c", "d", "e", "f"]);
    }

    #[test]
    fn removed_events_never_run_and_the_rest_keep_their_order() {
        let mut agenda = Agenda::default();
        for (at, item) in [(5, 1), (4, 2), (5, 3), (3, 4)] {
            agenda.put(WorldTime::from_nanos(at), item);
        }
        let put = agenda.put_so_far();
        for (at, item) in [(5, 5), (4, 6)] {
            agenda.put(WorldTime::from_nanos(at), item);
        }
        let mut since: Vec<i32> = agenda.items_since(put).copied().collect();
        since.sort();
        assert_eq!(since, [5, 6]);
        agenda.retain(0, |item| ![2, 5].contains(item));
        agenda.retain(put, |item| ![1, 6].contains(item));
        agenda.put(WorldTime::from_nanos(4), 7);
        let order: Vec<i32> = std::iter::from_fn(|| agenda.pop()).map(|(_, item)| item).collect();
        assert_eq!(order, [4, 7, 1, 3]);
    }
}
