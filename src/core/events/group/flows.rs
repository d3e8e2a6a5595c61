//! The buffered events of a consumer group in lanes, which take turns.
//!
//! Invariants:
//! * The lanes of one priority take turns, one event each. Within a lane, the oldest event goes first.
//! * A more urgent priority goes first, but at most [`STREAK_MAX`] times in a row while a less urgent one waits.
//! * Only a lane with events has a turn. One with events and no turn is *parked*: its flow is at a limit.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::PersistentMap;
use crate::events::api::jobs::PRIORITY_LOWEST;
use crate::events::job_state::Lane;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Flows {
    /// The place of each event, by sequence number.
    pub places: PersistentMap<u64, Place>,
    /// The lane, the order and the sequence number of each event.
    queue: PersistentMap<(Lane, u64, u64), ()>,
    /// For each level of priority, the flows by their tickets.
    pub turns: [PersistentMap<u64, u64>; LEVELS],
    tickets: PersistentMap<Lane, u64>,
    /// For each level, the turns that it has had in a row while a later level waited.
    pub streaks: Streaks,
}

pub(super) type Streaks = [u8; LEVELS];

/// The place of an event that waits in a lane.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::events) struct Place {
    pub lane: Lane,
    /// The sequence number by which it is ordered in its lane.
    pub order: u64,
    /// Its attempts so far.
    pub attempts: u32,
}

impl Flows {
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns true unless all lanes are parked.
    #[inline]
    pub(super) fn has_turn(&self) -> bool {
        !self.tickets.is_empty()
    }

    /// Adds an event. A new lane is parked until [`Self::enlist`].
    pub(super) fn insert(&mut self, seq: u64, place: Place) {
        let replaced = self.places.insert(seq, place);
        assert!(replaced.is_none(), "event {seq} waits in one lane");
        self.queue.insert((place.lane, place.order, seq), ());
    }

    /// Takes the event whose turn it is. Returns its sequence number and its attempts so far.
    pub(super) fn pop(&mut self) -> Option<(u64, u32)> {
        let level = self.next_level()?;
        let (_, flow) = self.turns[usize::from(level)].first()?;
        let lane = Lane { flow: *flow, level };
        let seq = self.first_of(lane).expect("only a lane with events has a turn");
        self.delist(lane);
        let attempts = self.remove(seq)?;
        self.enlist(lane);
        Some((seq, attempts))
    }

    /// Removes an event. Returns its attempts so far.
    pub(super) fn remove(&mut self, seq: u64) -> Option<u32> {
        let Place { lane, order, attempts } = self.places.remove(&seq)?;
        self.queue.remove(&(lane, order, seq));
        if self.first_of(lane).is_none() {
            self.delist(lane);
        }
        Some(attempts)
    }

    /// Gives a lane the last turn of its level, unless it has a turn or no event.
    pub(super) fn enlist(&mut self, lane: Lane) {
        if !self.tickets.contains_key(&lane) && self.first_of(lane).is_some() {
            let ticket = self.turns[usize::from(lane.level)].last().map_or(0, |(last, _)| last + 1);
            self.restore_turn(lane, ticket);
        }
    }

    pub(super) fn park(&mut self, flow: u64) {
        (0..PRIORITY_LOWEST).for_each(|level| self.delist(Lane { flow, level }));
    }

    pub(super) fn wake(&mut self, flow: u64) {
        (0..PRIORITY_LOWEST).for_each(|level| self.enlist(Lane { flow, level }));
    }

    pub(super) fn restore_turn(&mut self, lane: Lane, ticket: u64) {
        self.turns[usize::from(lane.level)].insert(ticket, lane.flow);
        self.tickets.insert(lane, ticket);
    }

    fn delist(&mut self, lane: Lane) {
        if let Some(ticket) = self.tickets.remove(&lane) {
            self.turns[usize::from(lane.level)].remove(&ticket);
        }
    }

    fn first_of(&self, lane: Lane) -> Option<u64> {
        self.queue
            .ceiling(&(lane, 0, 0))
            .filter(|((first, ..), ())| *first == lane)
            .map(|((.., seq), ())| *seq)
    }

    fn next_level(&mut self) -> Option<u8> {
        let mut waiting =
            (0..PRIORITY_LOWEST).filter(|level| !self.turns[usize::from(*level)].is_empty()).peekable();
        while let Some(level) = waiting.next() {
            let streak = &mut self.streaks[usize::from(level)];
            if waiting.peek().is_none() {
                *streak = 0;
                return Some(level);
            }
            if *streak < STREAK_MAX {
                *streak += 1;
                return Some(level);
            }
            *streak = 0;
        }
        None
    }
}

/// The number of priorities.
const LEVELS: usize = 5;
const STREAK_MAX: u8 = 8;
