//! The plan of a round for one scope. Each list that enters or leaves is in the order of the partitions' positions.

use chronon_core::types::Nanos;
use chronon_db::events::{Amount, Holding, MovedPortion, Scope};

use super::division::{self, Limit, Reach, Stock};
use super::turns::{Claimant, Turn};

pub(super) struct Plan {
    pub scope: Scope,
    pub turn: Turn,
    pub needs_round: bool,
    pub claimants: Vec<Claimant>,
    /// The number of partitions that go last, because their positions precede the turn's first.
    shift: usize,
    /// For each limit, in the order of the turn.
    targets: [Vec<u32>; 2],
}

impl Plan {
    /// `holdings` has each partition's position, and `None` if the group has no limits there.
    pub(super) fn new(scope: Scope, turn: Turn, holdings: &[(u32, Option<Holding>)], reach: Reach) -> Self {
        let shift = holdings.partition_point(|(position, _)| *position < turn.first);
        let (positions, holdings): (Vec<u32>, Vec<_>) = in_turn(holdings.to_vec(), shift).into_iter().unzip();
        let stocks = LIMITS.map(|limit| stocks(limit, &holdings));
        let mut needs_round = holdings.iter().flatten().any(|holding| holding.is_obsolete);
        let targets = stocks.each_ref().map(|stocks| {
            let supply = division::supply(stocks, reach);
            let targets = division::targets(stocks, supply);
            needs_round |= division::needs_round(stocks, &targets, supply, reach);
            targets
        });
        let claimant = |index: usize| {
            let mut limited = stocks.iter().zip(&targets).filter(|(stocks, _)| stocks[index].is_limited());
            Claimant {
                position: positions[index],
                waiting: holdings[index].map_or(0, |holding| holding.waiting),
                is_starved: limited.clone().any(|(_, targets)| targets[index] == 0),
                is_served: limited.all(|(stocks, _)| stocks[index].usable > 0),
            }
        };
        let is_waiting = |index: &usize| holdings[*index].is_some_and(|holding| holding.waiting > 0);
        let claimants = (0..holdings.len()).filter(is_waiting).map(claimant).collect();
        Self { scope, turn, needs_round, claimants, shift, targets }
    }

    /// Returns the amounts to which the round lowers the partitions.
    pub(super) fn lowerings(&self) -> Vec<Amount> {
        self.amounts(&self.targets, Nanos::default())
    }

    /// Returns the amounts that the results of the lowering allow, and the time for which the rate is used up.
    pub(super) fn raises(&self, results: &[Option<MovedPortion>], reach: Reach) -> (Vec<Amount>, Nanos) {
        let results = in_turn(results.to_vec(), self.shift);
        let earlier =
            results.iter().map(|moved| moved.map(|moved| Holding { portion: moved.before, ..moved.after }));
        let earlier = Vec::from_iter(earlier);
        let lowered = Vec::from_iter(results.iter().map(|moved| moved.map(|moved| moved.after)));
        let amounts = std::array::from_fn(|index| {
            let supply = division::supply(&stocks(LIMITS[index], &earlier), reach);
            division::raised(&stocks(LIMITS[index], &lowered), &self.targets[index], supply, reach)
        });
        let paced_for = results.iter().flatten().map(|moved| moved.paced_for).max().unwrap_or_default();
        (self.amounts(&amounts, paced_for), paced_for)
    }

    fn amounts(&self, [slots, rate_units]: &[Vec<u32>; 2], paced_for: Nanos) -> Vec<Amount> {
        let amount = |(&slots, &rate_units)| Amount { scope: self.scope, slots, rate_units, paced_for };
        let mut amounts = Vec::from_iter(slots.iter().zip(rate_units).map(amount));
        amounts.rotate_right(self.shift);
        amounts
    }
}

fn in_turn<T>(mut by_position: Vec<T>, shift: usize) -> Vec<T> {
    by_position.rotate_left(shift);
    by_position
}

fn stocks(limit: Limit, holdings: &[Option<Holding>]) -> Vec<Stock> {
    holdings.iter().map(|holding| limit.stock(holding.as_ref())).collect()
}

const LIMITS: [Limit; 2] = [Limit::Concurrency, Limit::Rate];
