//! Shares the slots for pushed attempts between receivers.
//!
//! A free slot goes to the receiver with the fewest attempts in flight, and among equals to the one
//! that has waited longest. A lone receiver can use every slot. One that hangs delays the others by
//! at most one timeout, however long its own queue is.

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::kernel::side_effect::Place;
use crate::types::Monotonic;

/// The scheme and host of a URL, or all of another target, as a checksum. Receivers whose checksums
/// collide merely share their turns.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Receiver(u32);

/// The time since which a side effect is due, and its place.
type Due = (Monotonic, Place);

/// The side effects that are due and wait for a slot.
#[derive(Clone, Debug, Default)]
pub(super) struct Turns {
    /// No queue is empty.
    queues: SortedMap<Receiver, SortedSet<Due>>,
    /// The first of each queue.
    heads: SortedMap<Due, Receiver>,
}

impl Receiver {
    pub(super) fn of(target: &str) -> Self {
        let after_scheme = target.split_once("://").map_or("", |(_, rest)| rest);
        let path_len = after_scheme.find(['/', '?', '#']).map_or(0, |start| after_scheme.len() - start);
        Self(crc32c::crc32c(&target.as_bytes()[..target.len() - path_len]))
    }
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    pub(super) fn push(&mut self, receiver: Receiver, due: Due) {
        let queue = self.queues.entry(receiver).or_default();
        let head = queue.first().copied().unwrap_or(due);
        queue.insert(due);
        if due <= head {
            self.heads.remove(&head);
            self.heads.insert(due, receiver);
        }
    }

    /// Removes the side effect whose turn it is. `load` counts a receiver's attempts in flight.
    pub(super) fn pop(&mut self, load: impl Fn(Receiver) -> usize) -> Option<(Receiver, Due)> {
        // The search ends at the first idle receiver, so it passes no more receivers than there are slots.
        let idle = self.heads.iter().find(|(_, receiver)| load(**receiver) == 0);
        let (&due, &receiver) =
            idle.or_else(|| self.heads.iter().min_by_key(|(_, receiver)| load(**receiver)))?;
        self.heads.remove(&due);
        let queue = self.queues.get_mut(&receiver).expect("a head has a queue");
        assert_eq!(queue.pop_first(), Some(due), "a head is the first of its queue");
        if let Some(next) = queue.first() {
            self.heads.insert(*next, receiver);
        } else {
            self.queues.remove(&receiver);
        }
        Some((receiver, due))
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::vec::Vec;

    use super::{Due, Monotonic, Place, Receiver, Turns};
    use crate::types::Op;

    fn due(number: u64) -> Due {
        (Monotonic::from_nanos(number), Place { op: Op::new(number), index: 0 })
    }

    #[test]
    fn the_queue_of_a_hanging_host_does_not_hold_up_another() {
        let mut turns = Turns::default();
        for number in (1..=100).rev() {
            turns.push(Receiver::of(&format!("http://hanging/users/{number}")), due(number));
        }
        let healthy = Receiver::of("http://healthy/");
        turns.push(healthy, due(101));
        turns.push(healthy, due(102));
        let mut started: Vec<(Receiver, Due)> = Vec::new();
        while let Some(next) =
            turns.pop(|receiver| started.iter().filter(|(busy, _)| *busy == receiver).count())
        {
            started.push(next);
        }
        let expected = [1, 101, 2, 102].into_iter().chain(3..=100).map(due);
        assert!(started.iter().map(|(_, due)| *due).eq(expected), "{started:?}");
        assert!(turns.is_empty());
    }
}
