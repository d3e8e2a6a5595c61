//! The arithmetic of dividing one limit among partitions. Each list is in the order of the partitions' turns.

use chronon_db::events::{Holding, Rate};

use crate::units::u64_of;

/// A limit that partitions divide.
#[derive(Clone, Copy)]
pub(super) enum Limit {
    Concurrency,
    Rate,
}

/// One partition's part of one limit, in slots or in units of the rate.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stock {
    /// The whole limit, as this partition knows it. `None` leaves the partition out.
    total: Option<u32>,
    pub usable: u32,
    pub owned: u32,
    in_use: u64,
    wanted: u64,
    is_home: bool,
}

/// The partitions that a round covers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Reach {
    /// All of the topic. Whatever none of them holds is free.
    Whole,
    /// The others may hold anything, so these only trade what they own.
    Part,
}

impl Limit {
    pub(super) fn stock(self, holding: Option<&Holding>) -> Stock {
        let Some(&Holding { concurrency, rate, portion, open, waiting, is_home, .. }) = holding else {
            return Stock::default();
        };
        match self {
            Self::Concurrency if concurrency.is_some() => Stock {
                total: concurrency,
                usable: portion.slots,
                owned: portion.owned_slots,
                in_use: open,
                wanted: open + waiting,
                is_home,
            },
            Self::Rate if rate.is_some() => Stock {
                total: rate.map(Rate::units),
                usable: portion.rate_units,
                owned: portion.rate_units,
                in_use: 0,
                wanted: waiting,
                is_home,
            },
            Self::Concurrency | Self::Rate => Stock::default(),
        }
    }
}

impl Stock {
    pub(super) fn is_limited(self) -> bool {
        self.total.is_some()
    }

    /// Returns the amount that no other partition may get.
    fn held(self, reach: Reach) -> u64 {
        match reach {
            Reach::Whole => u64::from(self.owned).max(self.in_use),
            Reach::Part => u64::from(self.owned),
        }
    }

    fn lowered(self, target: u32) -> Self {
        let usable = self.usable.min(target);
        let in_use = u32::try_from(self.in_use).unwrap_or(u32::MAX);
        Self { usable, owned: usable.max(in_use).min(self.owned), ..self }
    }
}

/// Returns the amount that the partitions divide. An interrupted call may have left them with different limits.
pub(super) fn supply(stocks: &[Stock], reach: Reach) -> u32 {
    let total = stocks.iter().filter_map(|stock| stock.total).min().unwrap_or(0);
    match reach {
        Reach::Whole => total,
        Reach::Part => total.min(stocks.iter().map(|stock| stock.owned).fold(0, u32::saturating_add)),
    }
}

/// Divides the supply equally, but gives none more than it wants while another wants more.
pub(super) fn targets(stocks: &[Stock], supply: u32) -> Vec<u32> {
    if is_overdrawn(stocks, supply) {
        return vec![0; stocks.len()];
    }
    let up_to = |level: u32| {
        stocks.iter().map(move |stock| u32::try_from(stock.wanted).map_or(level, |wanted| wanted.min(level)))
    };
    let mut level = 0;
    for bit in (0..u32::BITS).rev() {
        let higher = level | 1 << bit;
        if higher <= supply && up_to(higher).map(u64::from).sum::<u64>() <= u64::from(supply) {
            level = higher;
        }
    }
    let mut targets = Vec::from_iter(up_to(level));
    let mut rest = supply - targets.iter().sum::<u32>();
    for (target, stock) in targets.iter_mut().zip(stocks) {
        if rest > 0 && stock.wanted > u64::from(*target) {
            *target += 1;
            rest -= 1;
        }
    }
    // Spread the spare part of the limit, so that the next event need not wait for a round.
    let keepers = keepers_of_spare(stocks);
    let mut count = u64_of(keepers.iter().filter(|keeps| **keeps).count());
    for (target, _) in targets.iter_mut().zip(keepers).filter(|(_, keeps)| *keeps) {
        let part = u32::try_from(u64::from(rest).div_ceil(count)).expect("a part is at most the rest");
        *target += part;
        rest -= part;
        count -= 1;
    }
    targets
}

/// Returns true if deliveries from before a limit use slots that another partition may still grant.
fn is_overdrawn(stocks: &[Stock], supply: u32) -> bool {
    let held: u64 = stocks.iter().map(|stock| stock.held(Reach::Whole)).sum();
    held > u64::from(supply) && stocks.iter().any(|stock| stock.in_use > u64::from(stock.owned))
}

/// Tells for each partition whether it may keep more than it wants. An idle borrower returns its loan, unless the home is
/// away and cannot take it.
fn keepers_of_spare(stocks: &[Stock]) -> Vec<bool> {
    let has_claim = |stock: &Stock| stock.is_home || stock.wanted > 0;
    let has_any_claim = stocks.iter().any(has_claim);
    stocks.iter().map(|stock| stock.is_limited() && (has_claim(stock) || !has_any_claim)).collect()
}

/// Returns the usable amounts of lowered partitions, each as near to its target as the supply allows.
pub(super) fn raised(stocks: &[Stock], targets: &[u32], supply: u32, reach: Reach) -> Vec<u32> {
    let held: u64 = stocks.iter().map(|stock| stock.held(reach)).sum();
    // After a limit was lowered, more may be open than it allows. Nothing rises until that has ended.
    let Some(mut free) = u64::from(supply).checked_sub(held) else {
        return stocks.iter().map(|stock| stock.usable).collect();
    };
    let mut amounts = Vec::new();
    for (stock, target) in stocks.iter().zip(targets) {
        let target = if stock.is_limited() { u64::from(*target) } else { 0 };
        let amount = target.min(stock.held(reach) + free);
        free -= amount.saturating_sub(stock.held(reach));
        amounts.push(u32::try_from(amount).expect("an amount is at most its target").max(stock.usable));
    }
    amounts
}

/// Returns true if a round would help. A round costs commands, so spare amounts stay with their keepers.
pub(super) fn needs_round(stocks: &[Stock], targets: &[u32], supply: u32, reach: Reach) -> bool {
    let pairs = || stocks.iter().zip(targets);
    let lowered = Vec::from_iter(pairs().map(|(stock, target)| stock.lowered(*target)));
    let amounts = raised(&lowered, targets, supply, reach);
    let changes = stocks.iter().zip(&amounts).any(|(stock, amount)| stock.usable != *amount);
    let is_held_back =
        pairs().any(|(stock, target)| u64::from(stock.usable) < stock.wanted.min(u64::from(*target)));
    let usable: u64 = stocks.iter().map(|stock| u64::from(stock.usable)).sum();
    let has_idle_loan =
        stocks.iter().zip(keepers_of_spare(stocks)).any(|(stock, keeps)| !keeps && stock.usable > 0);
    changes && (is_held_back || has_idle_loan || is_overdrawn(stocks, supply) || usable != u64::from(supply))
}

#[cfg(test)]
mod tests {
    use super::{Reach, Stock, needs_round, raised, supply, targets};

    /// Each row has the usable slots, the open deliveries and the waiting events.
    fn stocks(total: u32, rows: &[(u32, u64, u64)]) -> Vec<Stock> {
        let stock = |&(usable, in_use, waiting): &(u32, u64, u64)| Stock {
            total: Some(total),
            usable,
            owned: usable,
            in_use,
            wanted: in_use + waiting,
            is_home: true,
        };
        rows.iter().map(stock).collect()
    }

    /// Runs a round if one is needed, and returns the usable slots.
    fn round(stocks: &mut [Stock], reach: Reach) -> Vec<u32> {
        let supply = supply(stocks, reach);
        let targets = targets(stocks, supply);
        if needs_round(stocks, &targets, supply, reach) {
            stocks.iter_mut().zip(&targets).for_each(|(stock, target)| *stock = stock.lowered(*target));
            let amounts = raised(stocks, &targets, supply, reach);
            for (stock, usable) in stocks.iter_mut().zip(amounts) {
                *stock = Stock { usable, owned: stock.owned.max(usable), ..*stock };
            }
        }
        stocks.iter().map(|stock| stock.usable).collect()
    }

    #[test]
    fn a_new_limit_is_spread_and_one_busy_partition_gets_all_of_it() {
        assert_eq!(round(&mut stocks(7, &[(0, 0, 0); 3]), Reach::Whole), [3, 2, 2]);
        assert_eq!(round(&mut stocks(1, &[(0, 0, 9); 3]), Reach::Whole), [1, 0, 0]);
        assert_eq!(round(&mut stocks(6, &[(2, 0, 0), (2, 2, 10), (2, 0, 0)]), Reach::Whole), [0, 6, 0]);
        assert_eq!(round(&mut stocks(6, &[(2, 1, 0), (2, 2, 10), (2, 0, 0)]), Reach::Whole), [1, 5, 0]);
        assert_eq!(round(&mut stocks(6, &[(0, 0, 0), (6, 1, 0), (0, 0, 0)]), Reach::Whole), [0, 6, 0]);
    }

    #[test]
    fn a_slot_moves_only_after_its_delivery_has_ended() {
        for reach in [Reach::Whole, Reach::Part] {
            let stocks = &mut stocks(1, &[(0, 0, 5), (1, 1, 5)]);
            assert_eq!(round(stocks, reach), [0, 0]);
            assert!(!needs_round(stocks, &[1, 0], 1, reach));
            stocks[1].in_use = 0;
            assert_eq!(round(stocks, reach), [1, 0]);
        }
    }

    #[test]
    fn a_partition_that_does_not_answer_keeps_what_it_may_hold() {
        assert_eq!(round(&mut stocks(6, &[(2, 2, 10), (2, 0, 0)]), Reach::Part), [4, 0]);
    }

    #[test]
    fn an_idle_borrower_returns_its_loan_to_the_home() {
        let mut stocks = stocks(4, &[(1, 0, 0), (2, 0, 0), (1, 0, 0)]);
        stocks[0].is_home = false;
        stocks[1].is_home = false;
        assert_eq!(round(&mut stocks[..2], Reach::Part), [1, 2]);
        assert_eq!(round(&mut stocks, Reach::Whole), [0, 0, 4]);
    }

    #[test]
    fn nothing_is_granted_while_more_is_open_than_a_new_limit_allows() {
        assert_eq!(round(&mut stocks(2, &[(0, 0, 5), (0, 3, 5)]), Reach::Whole), [0, 0]);
        assert_eq!(round(&mut stocks(2, &[(2, 0, 5), (0, 2, 0)]), Reach::Whole), [0, 0]);
    }

    #[test]
    fn fixed_shares_beyond_the_limit_are_taken_back() {
        assert_eq!(round(&mut stocks(1, &[(1, 0, 0); 3]), Reach::Whole), [1, 0, 0]);
    }
}
