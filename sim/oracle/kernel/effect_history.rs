//! Reconstructs the history of each side effect of a group from its committed log.
//!
//! ```text
//! ends in success -> final
//! ends in failure -> dead letter -> redriven -> ends again ..
//!                        |--------> discarded or dropped: final
//! ```

use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::{
    AttemptResult, DEAD_BYTES_MAX, DEAD_MAX, Place, Report, SideEffect, SideEffectId,
};
use chronon_core::types::{Entry, EntryKind, Op};

/// The histories of all side effects that have been attempted.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct EffectHistories {
    /// The last op of the log that has been processed.
    known: Op,
    histories: SortedMap<SideEffectId, EffectHistory>,
    /// The dead letters and their sizes in bytes, by the op at which they were dead-lettered.
    dead: SortedMap<(Op, Place), (SideEffectId, u64)>,
    dead_bytes: u64,
}

#[derive(Clone, Debug)]
struct EffectHistory {
    place: Place,
    attempts_max: u32,
    bytes: u64,
    transitions: Vec<(Op, Transition)>,
    /// The results that the log has recorded, by attempt number.
    reports: SortedMap<u32, AttemptResult>,
}

/// A state change of a side effect.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::oracle) enum Transition {
    /// The side effect ended with this report.
    Ended(Report),
    /// The dead letter was redriven.
    Redriven,
    /// The dead letter was discarded by an operator, or dropped because there were too many.
    Forgotten,
}

impl EffectHistories {
    /// Records the start of an attempt.
    pub(in crate::oracle) fn begin(&mut self, id: SideEffectId, place: Place, side_effect: &SideEffect) {
        let bytes = (side_effect.target().len() + side_effect.body().as_slice().len()) as u64;
        let attempts_max = side_effect.retry().attempts_max;
        self.histories.entry(id).or_insert(EffectHistory {
            place,
            attempts_max,
            bytes,
            transitions: Vec::new(),
            reports: SortedMap::new(),
        });
    }

    /// Processes the next committed entry. `key` returns the idempotency key of the side effect
    /// emitted at a position.
    pub(in crate::oracle) fn learn(&mut self, entry: &Entry, key: impl Fn(Place) -> SideEffectId) {
        let op = entry.op();
        self.known = op;
        match entry.header().kind() {
            EntryKind::SideEffects => {
                let reports: Vec<Report> = codec::decode(entry.payload()).unwrap_or_default();
                for report in reports {
                    self.report(op, key(report.place), report);
                }
            }
            EntryKind::Redrive => self.order(op, entry, Transition::Redriven),
            EntryKind::Discard => self.order(op, entry, Transition::Forgotten),
            EntryKind::Genesis
            | EntryKind::Commands
            | EntryKind::Wakeup
            | EntryKind::Skip
            | EntryKind::Activation
            | EntryKind::Membership => {}
        }
    }

    fn report(&mut self, op: Op, id: SideEffectId, report: Report) {
        let Some(history) = self.histories.get_mut(&id) else { return };
        history.reports.insert(report.attempt, report.result.clone());
        let counted = report.attempt.saturating_sub(history.attempts_before());
        let why = match &report.result {
            AttemptResult::Done(_) => None,
            AttemptResult::Failed { .. } if counted < history.attempts_max => return,
            AttemptResult::Failed { why, .. } | AttemptResult::Refused(why) => Some(why.as_slice().len()),
        };
        let place = history.place;
        let bytes = history.bytes;
        history.transitions.push((op, Transition::Ended(report)));
        if let Some(why) = why {
            let bytes = bytes + why as u64;
            self.dead.insert((op, place), (id, bytes));
            self.dead_bytes += bytes;
        }
        while self.dead.len() as u64 > DEAD_MAX || self.dead_bytes > DEAD_BYTES_MAX {
            let Some((_, (oldest, bytes))) = self.dead.pop_first() else { return };
            self.dead_bytes -= bytes;
            self.transition(op, oldest, Transition::Forgotten);
        }
    }

    /// Applies an operator's redrive or discard. Does nothing unless the side effect is a dead
    /// letter.
    fn order(&mut self, op: Op, entry: &Entry, transition: Transition) {
        let Ok(id) = codec::decode(entry.payload()) else { return };
        let Some(place) = self.histories.get(&id).map(|history| history.place) else { return };
        let since = self.dead_since(id, op);
        if let Some((_, bytes)) = since.and_then(|since| self.dead.remove(&(since, place))) {
            self.dead_bytes -= bytes;
            self.transition(op, id, transition);
        }
    }

    fn transition(&mut self, op: Op, id: SideEffectId, transition: Transition) {
        if let Some(history) = self.histories.get_mut(&id) {
            history.transitions.push((op, transition));
        }
    }

    /// Returns true if the log has been processed up to `op`.
    pub(in crate::oracle) fn is_known(&self, op: Op) -> bool {
        op <= self.known
    }

    /// Returns the result that the log records for an attempt.
    pub(in crate::oracle) fn end_of(&self, id: SideEffectId, attempt: u32) -> Option<&AttemptResult> {
        self.histories.get(&id)?.reports.get(&attempt)
    }

    /// Returns the last state change up to `op`, and its op.
    pub(in crate::oracle) fn last_transition(&self, id: SideEffectId, op: Op) -> Option<(Op, &Transition)> {
        self.histories.get(&id)?.until(op).map(|(at, transition)| (*at, transition)).next()
    }

    /// Returns the report with which the side effect last ended, as of `op`.
    pub(in crate::oracle) fn last_end(&self, id: SideEffectId, op: Op) -> Option<&Report> {
        self.histories.get(&id)?.until(op).find_map(|(_, transition)| transition.end())
    }

    /// Returns the op at which the side effect was dead-lettered, if it is a dead letter as of
    /// `op`.
    fn dead_since(&self, id: SideEffectId, op: Op) -> Option<Op> {
        let (at, transition) = self.last_transition(id, op)?;
        transition.end().filter(|report| !matches!(report.result, AttemptResult::Done(_))).map(|_| at)
    }

    /// Returns the dead letters as of `op`, each with the op at which it failed and its last
    /// report.
    pub(in crate::oracle) fn dead(&self, op: Op) -> impl Iterator<Item = (SideEffectId, Op, &Report)> {
        self.histories.keys().filter_map(move |id| {
            let since = self.dead_since(*id, op)?;
            Some((*id, since, self.last_end(*id, op)?))
        })
    }

    /// Returns a side effect that was redriven and has not ended since.
    pub(in crate::oracle) fn is_tried_again(&self) -> Option<SideEffectId> {
        let is_last =
            |history: &EffectHistory| matches!(history.transitions.last(), Some((_, Transition::Redriven)));
        self.histories.iter().find(|(_, history)| is_last(history)).map(|(id, _)| *id)
    }
}

impl EffectHistory {
    /// Returns the state changes up to `op`, newest first.
    fn until(&self, op: Op) -> impl Iterator<Item = &(Op, Transition)> {
        self.transitions.iter().rev().filter(move |(at, _)| *at <= op)
    }

    /// Returns the number of attempts made before the last redrive.
    fn attempts_before(&self) -> u32 {
        self.transitions
            .iter()
            .rev()
            .find_map(|(_, transition)| transition.end())
            .map_or(0, |report| report.attempt)
    }
}

impl Transition {
    fn end(&self) -> Option<&Report> {
        match self {
            Self::Ended(report) => Some(report),
            Self::Redriven | Self::Forgotten => None,
        }
    }
}
