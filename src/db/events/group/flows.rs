//! The buffered events of a consumer group in lanes, which take turns.
//!
//! Invariants:
//! * The lanes of one priority take turns, one event each. Within a lane, the oldest event goes first.
//! * A more urgent priority goes first, but at most [`STREAK_MAX`] times in a row while a less urgent one waits.
//! * Only a lane with events has a turn. One with events and no turn is *parked*, because its flow is at a limit, or
//!   *blocked* (`limits/tasks.rs`).
//!
//! A grant takes the first lane and puts it last, and steps over no flow that must wait. Its cost thus does not
//! depend on the number of flows.

use alloc::vec::Vec;
use core::ops::Bound;

use crate::events::api::jobs::PRIORITY_LOWEST;
use crate::events::job_state::Lane;
use crate::events::seqs::{PackedQueue, Queued, merged};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::Op;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Flows {
    /// The place of each event, by sequence number.
    pub places: PersistentMap<u64, Place>,
    /// The lane, the order and the sequence number of each event.
    queue: PersistentMap<(Lane, u64, u64), ()>,
    /// For each level of priority, the events on disk. The two maps above have only those in memory.
    pub cold: [PackedQueue; LEVELS],
    /// For each level of priority, the flows by their tickets.
    pub turns: [PersistentMap<u64, u64>; LEVELS],
    tickets: PersistentMap<Lane, u64>,
    /// For each level, the turns that it has had in a row while a later level waited.
    pub streaks: Streaks,
    /// For each level, the blocked lanes by their flows.
    pub blocked: [PersistentMap<u64, Block>; LEVELS],
    /// The flows of those lanes, by their blocker, their level and the op that blocked them.
    by_blocker: PersistentMap<(Blocker, u8, Op, u64), ()>,
}

/// The hash of the flow or the task whose limit blocks a lane.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Blocker {
    Flow(u64),
    Task(u64),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Block {
    pub blocker: Blocker,
    pub since: Op,
}

pub(super) type Streaks = [u8; LEVELS];

/// The place of an event that waits in a lane.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Place {
    pub lane: Lane,
    /// The sequence number by which it is ordered in its lane.
    pub order: u64,
    /// Its attempts so far.
    pub attempts: u32,
}

impl Flows {
    pub(super) fn len(&self) -> usize {
        self.places.len() + self.cold.iter().map(PackedQueue::len).sum::<usize>()
    }

    pub(super) fn has_cold(&self) -> bool {
        self.len() > self.places.len()
    }

    /// Returns true unless all lanes are parked.
    #[inline]
    pub(super) fn has_turn(&self) -> bool {
        !self.tickets.is_empty()
    }

    #[inline]
    pub(super) fn has_blocked(&self) -> bool {
        !self.by_blocker.is_empty()
    }

    /// Returns false if all events are retries. On disk, only the order of a retry tells it apart.
    pub(super) fn may_have_untried(&self) -> bool {
        let mut hot = self.places.values().take(EXAMINED_MAX);
        let mut cold = self.cold.iter().flat_map(PackedQueue::iter).take(EXAMINED_MAX);
        self.len() > EXAMINED_MAX
            || hot.any(|place| place.attempts == 0)
            || cold.any(|entry| entry.order == entry.seq)
    }

    /// Adds an event. A new lane is parked until [`Self::enlist`].
    pub(super) fn insert(&mut self, seq: u64, place: Place) {
        let replaced = self.places.insert(seq, place);
        assert!(replaced.is_none(), "event {seq} waits in one lane");
        self.queue.insert((place.lane, place.order, seq), ());
    }

    /// Takes the event whose turn it is. Returns its sequence number and its attempts so far.
    pub(super) fn pop(&mut self) -> Option<(u64, u32)> {
        let (lane, streaks) = self.next_turn()?;
        self.streaks = streaks;
        let seq = self.first_in_memory(lane).expect("only a lane with events has a turn").seq;
        self.delist(lane);
        let attempts = self.remove(seq)?;
        self.enlist(lane);
        Some((seq, attempts))
    }

    /// Returns true if the event whose turn it is lies on disk.
    pub(super) fn awaits_disk(&self) -> bool {
        self.next_turn().is_some_and(|(lane, _)| {
            self.first_on_disk(lane)
                .is_some_and(|cold| self.first_in_memory(lane).is_none_or(|hot| cold < hot))
        })
    }

    /// Returns up to `most` events that these flows of a level give in as many rounds of turns.
    pub(super) fn in_rounds(
        &self,
        level: u8,
        flows: impl Iterator<Item = u64>,
        rounds: usize,
        most: usize,
    ) -> Vec<u64> {
        let mut lanes: Vec<_> = flows.map(|flow| self.events_of(Lane { flow, level }).take(rounds)).collect();
        let mut seqs = Vec::new();
        while seqs.len() < most && !lanes.is_empty() {
            lanes.retain_mut(|events| {
                let next = events.next();
                seqs.extend(next);
                next.is_some()
            });
        }
        seqs.truncate(most);
        seqs
    }

    /// Removes an event. Returns its attempts so far.
    pub(super) fn remove(&mut self, seq: u64) -> Option<u32> {
        let Place { lane, order, attempts } = self.places.remove(&seq)?;
        self.queue.remove(&(lane, order, seq));
        if !self.has_events(lane) {
            self.delist(lane);
            self.remove_block(lane);
        }
        Some(attempts)
    }

    /// Gives a lane the last turn of its level, unless it has a turn, has no event or is blocked.
    pub(super) fn enlist(&mut self, lane: Lane) {
        let is_blocked = self.blocked[usize::from(lane.level)].contains_key(&lane.flow);
        if !self.tickets.contains_key(&lane) && !is_blocked && self.has_events(lane) {
            let ticket = self.turns[usize::from(lane.level)].last().map_or(0, |(last, _)| last + 1);
            self.restore_turn(lane, ticket);
        }
    }

    /// Returns true if a lane has events and no turn.
    pub(super) fn is_parked(&self, lane: Lane) -> bool {
        !self.tickets.contains_key(&lane) && self.has_events(lane)
    }

    pub(super) fn park(&mut self, flow: u64) {
        (0..PRIORITY_LOWEST).for_each(|level| self.delist(Lane { flow, level }));
    }

    pub(super) fn wake(&mut self, flow: u64) {
        (0..PRIORITY_LOWEST).for_each(|level| self.enlist(Lane { flow, level }));
        while let Some(lane) = self.first_blocked(Blocker::Flow(flow), 0) {
            self.unblock(lane);
        }
    }

    /// Takes the turn from a lane with events, until its blocker has room. A blocked lane keeps its place.
    pub(super) fn block(&mut self, lane: Lane, block: Block) {
        if self.blocked[usize::from(lane.level)].contains_key(&lane.flow) {
            return;
        }
        self.delist(lane);
        self.blocked[usize::from(lane.level)].insert(lane.flow, block);
        self.by_blocker.insert((block.blocker, lane.level, block.since, lane.flow), ());
    }

    /// Returns the next task that blocks a lane, in the order of their hashes.
    #[inline]
    pub(super) fn blocking_task_after(&self, last: Option<u64>) -> Option<u64> {
        let from = last.map_or(Some(0), |last| last.checked_add(1))?;
        match self.by_blocker.ceiling(&(Blocker::Task(from), 0, Op::GENESIS, 0))? {
            ((Blocker::Task(task), ..), _) => Some(*task),
            ((Blocker::Flow(_), ..), _) => None,
        }
    }

    /// Unblocks the lane of each level that a task has blocked for the longest time.
    pub(super) fn unblock_first(&mut self, task: u64) {
        let mut level = 0;
        while let Some(lane) = self.first_blocked(Blocker::Task(task), level) {
            self.unblock(lane);
            level = lane.level + 1;
        }
    }

    /// Counts up to `most` events that wait for a flow or a task.
    ///
    /// The lane that it has `last_blocked` still counts once that has a turn again, or brokers would take the portion
    /// back before busy workers get to it. A call may need the portions of both its flow and its task. It keeps that of
    /// the flow while it waits for the other, and never the reverse, so two partitions cannot wait for each other.
    pub(super) fn count_waiting(&self, hash: u64, last_blocked: Option<Lane>, most: usize) -> usize {
        let own = (0..PRIORITY_LOWEST).map(|level| Lane { flow: hash, level });
        let blocked = [Blocker::Flow(hash), Blocker::Task(hash)].into_iter().flat_map(|wanted| {
            let later = self.by_blocker.range(Bound::Included(&(wanted, 0, Op::GENESIS, 0)));
            later.map_while(move |(&(blocker, level, _, flow), ())| {
                (blocker == wanted).then_some(Lane { flow, level })
            })
        });
        let unblocked = last_blocked.filter(|lane| self.tickets.contains_key(lane));
        let count =
            own.chain(blocked).chain(unblocked).flat_map(|lane| self.events_of(lane)).take(most).count();
        let block = last_blocked.and_then(|lane| self.blocked[usize::from(lane.level)].get(&lane.flow));
        let awaits_task =
            block.is_some_and(|block| matches!(block.blocker, Blocker::Task(task) if task != hash));
        count + usize::from(awaits_task)
    }

    fn first_blocked(&self, wanted: Blocker, from_level: u8) -> Option<Lane> {
        let (&(blocker, level, _, flow), ()) =
            self.by_blocker.ceiling(&(wanted, from_level, Op::GENESIS, 0))?;
        (blocker == wanted).then_some(Lane { flow, level })
    }

    fn unblock(&mut self, lane: Lane) {
        self.remove_block(lane);
        self.enlist(lane);
    }

    fn remove_block(&mut self, lane: Lane) {
        if let Some(Block { blocker, since }) = self.blocked[usize::from(lane.level)].remove(&lane.flow) {
            self.by_blocker.remove(&(blocker, lane.level, since, lane.flow));
        }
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

    fn has_events(&self, lane: Lane) -> bool {
        self.first_in_memory(lane).is_some() || self.first_on_disk(lane).is_some()
    }

    fn first_in_memory(&self, lane: Lane) -> Option<Queued> {
        self.queue.ceiling(&(lane, 0, 0)).and_then(|(place, ())| entry_in(lane, *place))
    }

    fn first_on_disk(&self, lane: Lane) -> Option<Queued> {
        self.cold[usize::from(lane.level)].first_of(lane.flow)
    }

    fn events_of(&self, lane: Lane) -> impl Iterator<Item = u64> {
        let hot = self
            .queue
            .range(Bound::Included(&(lane, 0, 0)))
            .map_while(move |(place, ())| entry_in(lane, *place));
        let cold = self.cold[usize::from(lane.level)].from(Queued::by_name(lane.flow, 0));
        merged(hot, cold.take_while(move |entry| entry.name == lane.flow))
    }

    /// Returns the lane whose turn it is, and the streaks after that turn.
    fn next_turn(&self) -> Option<(Lane, Streaks)> {
        let mut streaks = self.streaks;
        let level = self.next_level(&mut streaks)?;
        let (_, flow) = self.turns[usize::from(level)].first()?;
        Some((Lane { flow: *flow, level }, streaks))
    }

    fn next_level(&self, streaks: &mut Streaks) -> Option<u8> {
        let mut waiting =
            (0..PRIORITY_LOWEST).filter(|level| !self.turns[usize::from(*level)].is_empty()).peekable();
        while let Some(level) = waiting.next() {
            let streak = &mut streaks[usize::from(level)];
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

fn entry_in(wanted: Lane, (lane, order, seq): (Lane, u64, u64)) -> Option<Queued> {
    (lane == wanted).then_some(Queued { name: lane.flow, order, seq })
}

/// The number of priorities.
const LEVELS: usize = 5;
const STREAK_MAX: u8 = 8;
/// The events that a query looks at.
const EXAMINED_MAX: usize = 100_000;
