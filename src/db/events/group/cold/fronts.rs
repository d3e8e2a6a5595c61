//! The fronts of a consumer group's queues: the waiting events that one entry may take, in memory or on disk.
//!
//! Each front begins with the event that its queue gives next. So an entry that admits only a part of it makes progress.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::events::api::jobs::PRIORITY_LOWEST;
use crate::events::group::Group;
use crate::events::group::grant::STEPS_MAX;
use crate::events::seqs::{Queued, merged};
use chronon_core::types::usize_of;

/// The deliveries and paces that an entry ends by name.
#[derive(Debug, Default)]
pub(in crate::events) struct Endings {
    /// The sequence numbers of the deliveries that it settles or times out.
    pub deliveries: BTreeSet<u64>,
    pub paced_flows: BTreeSet<u64>,
}

impl Group {
    /// Returns the queued events that the grants of an entry may look at, if the group gains `credits`.
    pub(in crate::events) fn fronts(&self, credits: u64, sorts: bool, endings: &Endings) -> Vec<Vec<u64>> {
        let again = merged(self.hot_again(), self.cold.again.iter());
        let repeats = merged(self.hot_repeats(), self.cold.repeats.iter());
        let freed_keys = endings.deliveries.iter().filter_map(|seq| self.open(*seq)).map(|open| open.key);
        let mut fronts = Vec::from([
            again.take(usize_of(self.reach(credits, sorts))).collect(),
            repeats.take(usize_of(self.reach(credits, false))).collect(),
            freed_keys.filter_map(|key| self.next_held(key)).collect(),
        ]);
        let room = usize_of((credits + self.room()).min(STEPS_MAX.into()));
        fronts.extend((0..PRIORITY_LOWEST).map(|level| self.front_of_lanes(level, room, endings)));
        fronts
    }

    /// Returns the sequence numbers of the dead letters from `from` on.
    pub(in crate::events) fn dead_seqs(&self, from: u64) -> impl Iterator<Item = u64> {
        let hot = self.dead_letters(from).map(|(seq, _)| Queued::by_seq(seq));
        merged(hot, self.cold.dead.from(Queued::by_seq(from)))
    }

    /// Returns the oldest event that waits for an ordering key.
    pub(in crate::events::group) fn next_held(&self, key: u64) -> Option<u64> {
        let hot = self.held.range(Bound::Included(&(key, 0))).next().map(|(place, _)| *place);
        let hot = hot.filter(|(held_key, _)| *held_key == key).map(|(_, seq)| seq);
        hot.into_iter().chain(self.cold.held.first_of(key).map(|entry| entry.seq)).min()
    }

    /// Returns true if a queue from which the next grant may come begins on disk.
    pub(in crate::events::group) fn awaits_queues(&self) -> bool {
        self.awaits_again()
            || precedes(self.cold.repeats.first(), || self.hot_repeats().next())
            || self.jobs.flows.awaits_disk()
    }

    pub(in crate::events::group) fn awaits_again(&self) -> bool {
        precedes(self.cold.again.first(), || self.hot_again().next())
    }

    /// Returns true if there are more than `most` dead letters, and the oldest is on disk.
    pub(in crate::events) fn awaits_oldest_letter(&self, most: u32) -> bool {
        precedes(self.cold.dead.first(), || self.dead.first().map(|(seq, _)| Queued::by_seq(*seq)))
            && self.counts().dead > usize_of(most.into())
    }

    fn front_of_lanes(&self, level: u8, room: usize, endings: &Endings) -> Vec<u64> {
        let flows = &self.jobs.flows;
        let in_turn = self.flows_in_turn(level, room);
        let Some(burst) = self.flow_burst() else { return flows.in_rounds(level, in_turn, room, room) };
        // A flow at its limit leaves its turns to the others, and one that waits may get a turn.
        let running = endings.deliveries.iter().filter_map(|seq| self.jobs.running.get(seq));
        let mut woken = endings.paced_flows.clone();
        woken.extend(running.map(|running| running.job.lane.flow));
        let stopping = endings.deliveries.iter().filter_map(|seq| self.jobs.stopping.get(seq));
        woken.extend(stopping.map(|stopping| stopping.flow));
        flows.in_rounds(level, in_turn.chain(woken), room.min(usize_of(burst)), usize_of(STEPS_MAX.into()))
    }

    /// Returns the flows of a level whose turn comes within `room` grants. A flow that has no portion of a divided
    /// limit keeps its turn until a grant finds that out, which uses no credit.
    fn flows_in_turn(&self, level: u8, mut room: usize) -> impl Iterator<Item = u64> {
        let turns = self.jobs.flows.turns[usize::from(level)].values().copied();
        turns.take(usize_of(STEPS_MAX.into())).take_while(move |flow| {
            let Some(less) = room.checked_sub(1) else { return false };
            if self.jobs.division.is_none() || !self.is_at_limit(*flow) {
                room = less;
            }
            true
        })
    }

    fn hot_again(&self) -> impl Iterator<Item = Queued> {
        self.again.iter().map(|(seq, _)| Queued::by_seq(*seq))
    }

    fn hot_repeats(&self) -> impl Iterator<Item = Queued> {
        self.repeats.queue().iter().map(|(&(order, seq), _)| Queued { name: 0, order, seq })
    }
}

fn precedes(cold: Option<Queued>, hot: impl FnOnce() -> Option<Queued>) -> bool {
    cold.is_some_and(|cold| hot().is_none_or(|hot| cold < hot))
}
