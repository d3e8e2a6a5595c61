//! The timer queue of a consensus group, shared by all of its partitions.
//!
//! The agenda is derived state. Each alarm belongs to a record that holds its time, and is set and
//! cleared with that record. A partition's schedule has one alarm, for its earliest event.
//! Snapshots therefore omit the agenda, and a restored replica rebuilds the same one.
//!
//! The backoffs and expiry times of events on disk are in packed queues. Only the first of each has its alarm.

use alloc::collections::BTreeSet;
use core::ops::Bound;

use crate::events::api::values::MemberId;
use crate::events::seqs::PackedQueue;
use chronon_core::collections::{NumberRun, PersistentMap};
use chronon_core::types::Timestamp;

/// A timed action. Alarms with the same time fire in the order of these variants.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(in crate::events) enum Alarm {
    /// The earliest scheduled event of a partition is due. One alarm covers the whole schedule.
    Due { topic: u32 },
    /// The backoff of a failed delivery has ended.
    BackoffEnded { topic: u32, group: u32, seq: u64 },
    /// A delivery has reached its ack timeout.
    Unsettled { topic: u32, group: u32, seq: u64 },
    /// A member's lease has expired.
    LeaseExpired { topic: u32, group: u32, member: MemberId },
    /// A consumer group has work left that did not fit in the previous log entry.
    Grant { topic: u32, group: u32 },
    /// A ready event has reached its expiry time.
    Expires { topic: u32, seq: u64 },
    /// The oldest ready event has reached the topic's retention age.
    Retain { topic: u32 },
    /// Half of the planned occurrences of a recurring schedule have fired.
    Plan { topic: u32, schedule: u32 },
    /// A deleted topic has more state to free than one log entry may.
    Close { topic: u32 },
    /// The rate of a flow, or with `None` of a whole consumer group, allows further grants.
    Paced { topic: u32, group: u32, flow: Option<u64> },
}

impl Alarm {
    /// Returns the number of its partition.
    pub(in crate::events) fn topic(self) -> u32 {
        match self {
            Self::Due { topic }
            | Self::BackoffEnded { topic, .. }
            | Self::Unsettled { topic, .. }
            | Self::LeaseExpired { topic, .. }
            | Self::Grant { topic, .. }
            | Self::Expires { topic, .. }
            | Self::Retain { topic }
            | Self::Plan { topic, .. }
            | Self::Close { topic }
            | Self::Paced { topic, .. } => topic,
        }
    }

    /// Returns the first alarm of this alarm's run, and this alarm's bit in the run.
    fn in_run(mut self) -> (Self, u64) {
        let place =
            self.seq().map_or(0, |seq| core::mem::replace(seq, *seq - *seq % RUN_ALARMS) % RUN_ALARMS);
        (self, 1 << place)
    }

    fn seq(&mut self) -> Option<&mut u64> {
        match self {
            Self::BackoffEnded { seq, .. } | Self::Unsettled { seq, .. } | Self::Expires { seq, .. } => {
                Some(seq)
            }
            Self::Due { .. }
            | Self::LeaseExpired { .. }
            | Self::Grant { .. }
            | Self::Retain { .. }
            | Self::Plan { .. }
            | Self::Close { .. }
            | Self::Paced { .. } => None,
        }
    }
}

/// All alarms in time order, and the recurring schedules that wait for a planner.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Agenda {
    /// Alarms that differ only in neighbouring sequence numbers share one entry, a run, with one
    /// bit each. Deliveries that are granted together time out together, so this saves memory.
    alarms: PersistentMap<(Timestamp, Alarm), u64>,
    /// Recurring schedules that need a plan, by topic and schedule number.
    unplanned: BTreeSet<(u32, u32)>,
}

impl Agenda {
    pub(in crate::events) fn set(&mut self, at: Timestamp, alarm: Alarm) {
        let (run, bit) = alarm.in_run();
        self.set_bits(at, run, bit);
    }

    /// Sets an alarm like `first` for each sequence number of a run.
    pub(in crate::events) fn set_all(&mut self, at: Timestamp, first: Alarm, seqs: NumberRun) {
        self.set_bits(at, first.in_run().0, seqs.mask());
    }

    fn set_bits(&mut self, at: Timestamp, run: Alarm, mask: u64) {
        match self.alarms.get_mut(&(at, run)) {
            Some(bits) => *bits |= mask,
            None => {
                self.alarms.insert((at, run), mask);
            }
        }
    }

    /// Removes an alarm.
    ///
    /// # Panics
    /// If the alarm is not set, which means that the agenda has diverged from the state.
    pub(in crate::events) fn clear(&mut self, at: Timestamp, alarm: Alarm) {
        self.clear_bits(at, alarm, alarm.in_run().1);
    }

    /// Reverses [`Self::set_all`].
    pub(in crate::events) fn clear_all(&mut self, at: Timestamp, first: Alarm, seqs: NumberRun) {
        self.clear_bits(at, first, seqs.mask());
    }

    fn clear_bits(&mut self, at: Timestamp, alarm: Alarm, mask: u64) {
        let (run, _) = alarm.in_run();
        let Some(bits) = self.alarms.get_mut(&(at, run)).filter(|bits| **bits & mask == mask) else {
            panic!("{alarm:?} at {at} is missing from the agenda");
        };
        *bits ^= mask;
        if *bits == 0 {
            self.alarms.remove(&(at, run));
        }
    }

    /// Changes the timers of events on disk, and keeps the alarm of the first. `alarm` takes its sequence number.
    pub(in crate::events) fn change_timers(
        &mut self,
        timers: &mut PackedQueue,
        alarm: impl Fn(u64) -> Alarm,
        change: impl FnOnce(&mut PackedQueue),
    ) {
        let before = timers.first();
        change(timers);
        let after = timers.first();
        if before == after {
            return;
        }
        if let Some(timer) = before {
            self.clear(timer.time(), alarm(timer.seq));
        }
        if let Some(timer) = after {
            self.set(timer.time(), alarm(timer.seq));
        }
    }

    /// Removes the next alarm that is due, and returns it with its time.
    pub(in crate::events) fn take_due(&mut self, now: Timestamp) -> Option<(Timestamp, Alarm)> {
        let (&(at, mut alarm), bits) = self.alarms.first().filter(|((at, _), _)| *at <= now)?;
        if let Some(seq) = alarm.seq() {
            *seq += u64::from(bits.trailing_zeros());
        }
        self.clear(at, alarm);
        Some((at, alarm))
    }

    /// Returns the time of the next alarm.
    pub(in crate::events) fn next(&self) -> Option<Timestamp> {
        self.alarms.first().map(|((at, _), _)| *at)
    }

    /// Returns the alarms up to `now`, in their order.
    pub(in crate::events) fn due(&self, now: Timestamp) -> impl Iterator<Item = Alarm> {
        let runs = self.alarms.iter().take_while(move |((at, _), _)| *at <= now);
        runs.flat_map(|(&(_, first), &bits)| {
            let rests =
                core::iter::successors(Some(bits), |bits| Some(bits & (bits - 1)).filter(|rest| *rest != 0));
            rests.map(move |rest| {
                let mut alarm = first;
                alarm.seq().into_iter().for_each(|seq| *seq += u64::from(rest.trailing_zeros()));
                alarm
            })
        })
    }

    /// Returns the partitions whose schedules the next `most` alarms up to `now` may fire.
    pub(in crate::events) fn due_schedules(&self, now: Timestamp, most: usize) -> impl Iterator<Item = u32> {
        let due = self.alarms.iter().take_while(move |((at, _), _)| *at <= now).take(most);
        due.filter_map(|((_, alarm), _)| if let Alarm::Due { topic } = alarm { Some(*topic) } else { None })
    }

    /// Returns the time of the next alarm of a kind that `counts` accepts.
    pub(in crate::events) fn next_where(&self, counts: impl Fn(Alarm) -> bool) -> Option<Timestamp> {
        self.alarms.iter().find(|((_, alarm), _)| counts(*alarm)).map(|((at, _), _)| *at)
    }

    pub(in crate::events) fn want_plan(&mut self, topic: u32, schedule: u32) {
        self.unplanned.insert((topic, schedule));
    }

    pub(in crate::events) fn want_no_plan(&mut self, topic: u32, schedule: u32) {
        self.unplanned.remove(&(topic, schedule));
    }

    pub(in crate::events) fn unplanned(&self) -> impl Iterator<Item = (u32, u32)> {
        self.unplanned.iter().copied()
    }

    pub(in crate::events) fn unplanned_after(
        &self,
        topic: u32,
        schedule: u32,
    ) -> impl Iterator<Item = (u32, u32)> {
        self.unplanned.range((Bound::Excluded((topic, schedule)), Bound::Unbounded)).copied()
    }
}

/// Alarms in a run: one for each bit of a `u64`.
const RUN_ALARMS: u64 = 64;

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::{Agenda, Alarm, Timestamp};

    proptest! {
        #[test]
        fn alarms_go_off_in_their_order_whatever_runs_they_share(
            toggles in prop::collection::vec((0_u64..2, 0_u32..4, 0_u64..200), 0..600),
        ) {
            let mut agenda = Agenda::default();
            let mut model = BTreeSet::new();
            for (at, group, seq) in toggles {
                let at = Timestamp::from_nanos(at);
                let alarm = match group {
                    0 => Alarm::Due { topic: 1 },
                    1 => Alarm::Expires { topic: 1, seq },
                    _ => Alarm::Unsettled { topic: 1, group, seq },
                };
                if model.remove(&(at, alarm)) {
                    agenda.clear(at, alarm);
                } else {
                    model.insert((at, alarm));
                    agenda.set(at, alarm);
                }
            }
            prop_assert!(agenda.due(Timestamp::from_nanos(1)).eq(model.iter().map(|(_, alarm)| *alarm)));
            prop_assert!(core::iter::from_fn(|| agenda.take_due(Timestamp::from_nanos(1))).eq(model));
            prop_assert_eq!(agenda, Agenda::default());
        }
    }
}
