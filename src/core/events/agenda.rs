//! What is to happen when: one order for all partitions of a group.
//!
//! The agenda follows from the rest of the state: each alarm belongs to a record that says when it is due, is set with it and goes
//! with it; a partition's schedule has one, for its first event. So no snapshot holds it, and a replica that was restored has the same one.

use alloc::collections::BTreeSet;

use crate::collections::PersistentMap;
use crate::events::api::command::MemberId;
use crate::types::Timestamp;

/// What is to happen. Within a moment, in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(in crate::events) enum Alarm {
    /// The next event of a partition is due. There is one alarm for all that are not: the schedule has them in order.
    Due { topic: u32 },
    /// A delivery has rested.
    Rested { topic: u32, group: u32, seq: u64 },
    /// A delivery was not settled in time.
    Unsettled { topic: u32, group: u32, seq: u64 },
    /// A member has said nothing for long.
    Silent { topic: u32, group: u32, member: MemberId },
    /// A group has more to grant than one entry may.
    Grant { topic: u32, group: u32 },
    /// An event that is ready is of no use any more.
    Expires { topic: u32, seq: u64 },
    /// The oldest event that is ready has been kept for as long as it may be.
    Retain { topic: u32 },
    /// Half of what a recurring schedule has planned is over.
    Plan { topic: u32, schedule: u32 },
    /// A topic that was deleted has more to let go of than one entry may.
    Close { topic: u32 },
}

impl Alarm {
    /// The first alarm of the run that it belongs to, and its bit there.
    fn in_run(mut self) -> (Self, u64) {
        let place =
            self.seq().map_or(0, |seq| core::mem::replace(seq, *seq - *seq % RUN_ALARMS) % RUN_ALARMS);
        (self, 1 << place)
    }

    fn seq(&mut self) -> Option<&mut u64> {
        match self {
            Self::Rested { seq, .. } | Self::Unsettled { seq, .. } | Self::Expires { seq, .. } => Some(seq),
            Self::Due { .. }
            | Self::Silent { .. }
            | Self::Grant { .. }
            | Self::Retain { .. }
            | Self::Plan { .. }
            | Self::Close { .. } => None,
        }
    }
}

/// All alarms, the next one first; and what waits for somebody outside.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Agenda {
    /// Alarms of neighbours in the ready sequence that are alike otherwise are a run, with a bit for each: what is granted together
    /// times out together.
    alarms: PersistentMap<(Timestamp, Alarm), u64>,
    /// By topic and number: recurring schedules that want a plan.
    unplanned: BTreeSet<(u32, u32)>,
}

impl Agenda {
    pub(in crate::events) fn set(&mut self, at: Timestamp, alarm: Alarm) {
        let (run, bit) = alarm.in_run();
        match self.alarms.get_mut(&(at, run)) {
            Some(bits) => *bits |= bit,
            None => {
                self.alarms.insert((at, run), bit);
            }
        }
    }

    /// # Panics
    /// When it was not set: then the agenda does not follow from the state any more.
    pub(in crate::events) fn clear(&mut self, at: Timestamp, alarm: Alarm) {
        let (run, bit) = alarm.in_run();
        let Some(bits) = self.alarms.get_mut(&(at, run)).filter(|bits| **bits & bit != 0) else {
            panic!("{alarm:?} at {at} is on the agenda");
        };
        *bits ^= bit;
        if *bits == 0 {
            self.alarms.remove(&(at, run));
        }
    }

    /// Takes the next alarm that is due, and when it was.
    pub(in crate::events) fn take_due(&mut self, now: Timestamp) -> Option<(Timestamp, Alarm)> {
        let (&(at, mut alarm), bits) = self.alarms.first().filter(|((at, _), _)| *at <= now)?;
        if let Some(seq) = alarm.seq() {
            *seq += u64::from(bits.trailing_zeros());
        }
        self.clear(at, alarm);
        Some((at, alarm))
    }

    /// When the next one is due.
    pub(in crate::events) fn next(&self) -> Option<Timestamp> {
        self.alarms.first().map(|((at, _), _)| *at)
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
}

/// As many as a word has bits.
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
            let (mut agenda, mut model) = (Agenda::default(), BTreeSet::new());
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
            prop_assert!(core::iter::from_fn(|| agenda.take_due(Timestamp::from_nanos(1))).eq(model));
            prop_assert_eq!(agenda, Agenda::default());
        }
    }
}
