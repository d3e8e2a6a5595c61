//! Decides which partitions go first when a limit is too small for all that have work. Only fairness depends on it.

use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::Scope;

/// The memory of the broker that moves the portions of one consumer group.
#[derive(Clone, Default)]
pub(crate) struct Turns {
    /// Only the scopes for which a partition waits.
    by_scope: SortedMap<Scope, Turn>,
    /// The hash at which the next page of loans begins.
    pub(super) loans_from: u64,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Turn {
    /// The position at which the order begins.
    pub first: u32,
    /// The time at which the rate allows the next grant, as far as this broker knows.
    pub paced_until: Duration,
    /// `None` until the first partition with work has got its portion.
    ends_at: Option<Duration>,
    /// The events that waited at the last survey.
    waiting: u64,
    usage: Usage,
}

#[derive(Clone, Copy, Default, Eq, PartialEq)]
enum Usage {
    /// A consumer has been there during the turn, or an event has come or gone.
    Used,
    #[default]
    Unused,
    /// A whole turn was unused. Each further one would cost commands, and serve nobody.
    Idle,
}

/// A partition in which events of a scope wait.
#[derive(Clone, Copy)]
pub(super) struct Claimant {
    pub position: u32,
    pub waiting: u64,
    /// True if it is to get nothing of some limit.
    pub is_starved: bool,
    /// True if it has some of each limit.
    pub is_served: bool,
}

impl Turns {
    /// A new turn begins anywhere, so that a broker which has just taken over favours no partition.
    pub(super) fn of(&self, scope: Scope, partition_count: u32, now: Duration) -> Turn {
        let new_turn = || {
            let first = scope.map_or(0, |hash| hash.wrapping_add(now.as_secs()) % u64::from(partition_count));
            Turn { first: u32::try_from(first).expect("it is below the count"), ..Turn::default() }
        };
        let mut turn = self.by_scope.get(&scope).copied().unwrap_or_else(new_turn);
        if turn.usage == Usage::Idle {
            // All idle scopes have one order, so that the first claim mostly finds every portion in one partition.
            let first = now.as_secs() / IDLE_TURN.as_secs() % u64::from(partition_count);
            turn.first = u32::try_from(first).expect("it is below the count");
        }
        turn
    }

    /// Keeps a turn, and passes it on when it is over. The claimants are in its order.
    pub(super) fn advance(&mut self, scope: Scope, mut turn: Turn, claimants: &[Claimant], now: Duration) {
        turn.advance(claimants, now, length_of(scope));
        if scope.is_some() && claimants.is_empty() {
            self.by_scope.remove(&scope);
        } else if self.by_scope.len() < TURNS_MAX || self.by_scope.contains_key(&scope) {
            self.by_scope.insert(scope, turn);
        }
    }

    /// Forgets the loans that a page has shown to be gone, and moves on to the next page.
    pub(super) fn end_page(&mut self, loans: &[u64], next: Option<u64>) {
        let from = std::mem::replace(&mut self.loans_from, next.unwrap_or(0));
        let is_covered = |hash: u64| hash >= from && next.is_none_or(|next| hash < next);
        self.by_scope.retain(|scope, _| {
            scope.is_none_or(|hash| !is_covered(hash) || loans.binary_search(&hash).is_ok())
        });
    }
}

impl Turn {
    pub(super) fn note_use(&mut self) {
        self.usage = Usage::Used;
    }

    fn advance(&mut self, claimants: &[Claimant], now: Duration, length: Duration) {
        let waiting = claimants.iter().map(|claimant| claimant.waiting).sum();
        if std::mem::replace(&mut self.waiting, waiting) != waiting {
            self.note_use();
        }
        if self.usage == Usage::Idle {
            return;
        }
        let Some(next) = claimants.iter().position(|claimant| claimant.is_starved) else {
            self.ends_at = None;
            return;
        };
        if self.ends_at.is_none() && claimants[0].is_served {
            self.ends_at = Some(now.max(self.paced_until) + length);
        }
        let is_over = self.ends_at.is_some_and(|at| now >= at);
        if is_over {
            self.usage = if self.usage == Usage::Used { Usage::Unused } else { Usage::Idle };
        }
        // A partition whose deliveries are all open has no claim to go first.
        if next == 0 || is_over {
            self.first = claimants[next].position;
            self.ends_at = None;
        }
    }
}

/// A call may need the portions of several scopes. Turns of one length could keep those in different partitions for ever.
fn length_of(scope: Scope) -> Duration {
    TURN + Duration::from_millis(scope.map_or(0, |hash| 250 + hash % 1000))
}

/// The least time for which a partition may use a scarce portion while others wait. Each move idles the portion briefly.
const TURN: Duration = Duration::from_secs(1);
/// The events of the first partition may be blocked, so even an idle turn ends.
const IDLE_TURN: Duration = Duration::from_secs(60);
/// Further scopes get a new turn in each round.
const TURNS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Claimant, Turns};

    #[test]
    fn turns_that_nobody_uses_stop_until_an_event_leaves() {
        let mut turns = Turns::default();
        let mut firsts_in = |seconds: std::ops::Range<u64>, waiting| {
            let firsts = seconds.map(Duration::from_secs).map(|now| {
                let turn = turns.of(None, 2, now);
                let served = Claimant { position: turn.first, waiting, is_starved: false, is_served: true };
                let starved =
                    Claimant { position: 1 - turn.first, waiting, is_starved: true, is_served: false };
                turns.advance(None, turn, &[served, starved], now);
                turn.first
            });
            Vec::from_iter(firsts)
        };
        assert_eq!(firsts_in(0..8, 5), [0, 0, 1, 1, 0, 0, 0, 0]);
        assert_eq!(firsts_in(8..12, 4), [0, 0, 1, 1]);
        assert_eq!(firsts_in(58..62, 4), [0, 0, 1, 1]);
    }

    #[test]
    fn a_lone_claimant_keeps_the_turn_until_it_has_no_more_work() {
        let scope = Some(0);
        let first_at = |turns: &Turns, seconds| turns.of(scope, 3, Duration::from_secs(seconds)).first;
        let mut turns = Turns::default();
        let starved = Claimant { position: 2, waiting: 1, is_starved: true, is_served: false };
        turns.advance(scope, turns.of(scope, 3, Duration::ZERO), &[starved], Duration::ZERO);
        assert_eq!([0, 1, 2].map(|seconds| first_at(&turns, seconds)), [2, 2, 2]);
        turns.advance(scope, turns.of(scope, 3, Duration::ZERO), &[], Duration::ZERO);
        assert_eq!([0, 1, 2].map(|seconds| first_at(&turns, seconds)), [0, 1, 2]);
    }
}
