//! Checks that flows take turns, and that a priority goes first without starving the later ones.
//!
//! A *lane* has the events of one flow and one priority. The model does not see the order of the grants within an
//! entry, so it counts them. It counts only against a lane with a *witness*: an event that has had no attempt, and
//! could have been granted all through the entry.

use chronon_core::collections::sorted::{SortedMap, SortedSet};

use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Lane {
    pub priority: u8,
    pub flow: String,
}

pub(super) struct Grant {
    pub seq: u64,
    pub lane: Lane,
    pub attempt: u32,
}

#[derive(Clone, Default)]
pub(super) struct Lanes {
    /// The turns that the second lane has had since the last one of the first.
    passed: SortedMap<(Lane, Lane), u64>,
    /// For each priority, the least number of turns that it has had in a row while a later one waited.
    streaks_min: SortedMap<u8, u64>,
    /// For each waiting priority, the most turns that it may have had since it last gave way.
    streaks_max: SortedMap<u8, u64>,
}

impl Lanes {
    /// Checks the grants of one entry. `witnesses` has the oldest witness of each lane.
    pub(super) fn check(
        &mut self,
        group: &str,
        grants: &[Grant],
        witnesses: &SortedMap<Lane, u64>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let before = std::mem::take(self);
        let count = |is_counted: &dyn Fn(&Grant) -> bool| {
            grants.iter().filter(|grant| is_counted(grant)).count() as u64
        };
        let mut rivals: SortedSet<&Lane> = grants.iter().map(|grant| &grant.lane).collect();
        rivals.extend(before.passed.keys().map(|(_, rival)| rival));

        for (lane, seq) in witnesses {
            let own = count(&|grant| grant.lane == *lane);
            for rival in
                rivals.iter().filter(|rival| rival.priority == lane.priority && rival.flow != lane.flow)
            {
                let pair = (lane.clone(), (*rival).clone());
                let taken = count(&|grant| grant.lane == **rival && grant.takes_turn());
                compared.flows += taken;
                let passed = before.passed.get(&pair).unwrap_or(&0) + taken;
                if passed > own + 1 {
                    let what = format!(
                        "expected the flows of consumer group {group} to take turns, but {rival:?} had {passed} while {lane:?} had {own}, and its event {seq} waited"
                    );
                    return Err(Broken::new("FlowsTakeTurns", what));
                }
                self.passed.insert(pair, if own == 0 { passed } else { taken.saturating_sub(own) });
            }
        }

        for priority in 1..=PRIORITY_LOWEST {
            let is_own = |grant: &Grant| grant.lane.priority == priority;
            let is_later = |grant: &Grant| grant.lane.priority > priority;
            if witnesses.keys().any(|lane| lane.priority > priority) {
                let own = count(&|grant| is_own(grant) && grant.takes_turn());
                let later = count(&is_later);
                compared.priorities += own;
                let streak = before.streaks_min.get(&priority).unwrap_or(&0) + own;
                if streak > STREAK_MAX * (later + 1) {
                    let what = format!(
                        "expected priority {priority} of consumer group {group} to give way after {STREAK_MAX} turns, but it had {streak} while later ones had {later}"
                    );
                    return Err(Broken::new("PriorityHolds", what));
                }
                self.streaks_min.insert(
                    priority,
                    if later == 0 { streak } else { own.saturating_sub(STREAK_MAX * later) },
                );
            }
            if witnesses.keys().any(|lane| lane.priority == priority) {
                let later = count(&|grant| is_later(grant) && grant.takes_turn());
                compared.priorities += later;
                let streak = before.streaks_max.get(&priority).unwrap_or(&STREAK_MAX) + count(&is_own);
                let Some(rest) = streak.checked_sub(STREAK_MAX * later) else {
                    let what = format!(
                        "expected priority {priority} of consumer group {group} to go first {STREAK_MAX} times, but later ones had {later} turns after at most {streak}"
                    );
                    return Err(Broken::new("PriorityHolds", what));
                };
                self.streaks_max.insert(priority, rest.min(STREAK_MAX));
            }
        }
        Ok(())
    }
}

/// Checks that no first attempt has overtaken a witness of its own lane.
pub(super) fn check_oldest_first(
    group: &str,
    grants: &[Grant],
    witnesses: &SortedMap<Lane, u64>,
) -> Result<(), Broken> {
    for grant in grants.iter().filter(|grant| grant.attempt == 1) {
        if let Some(older) = witnesses.get(&grant.lane).filter(|older| **older < grant.seq) {
            let what = format!(
                "expected consumer group {group} to deliver the oldest event of {:?}, which is {older}, but it delivered event {}",
                grant.lane, grant.seq
            );
            return Err(Broken::new("FlowsTakeTurns", what));
        }
    }
    Ok(())
}

impl Grant {
    /// Events that have failed twice or more alternate with the lanes instead.
    fn takes_turn(&self) -> bool {
        self.attempt <= 2
    }
}

const PRIORITY_LOWEST: u8 = 5;
/// The documented number of turns that a priority has in a row while a later one waits.
const STREAK_MAX: u64 = 8;
