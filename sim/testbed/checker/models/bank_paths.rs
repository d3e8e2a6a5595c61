//! Guesses the sets of transfers that lead from known balances to the balances that a read saw.
//!
//! Each account gets a pseudo-random 64-bit weight, so the effect of a set of transfers hashes to
//! one sum. A meet-in-the-middle search then combines subsets of the two halves of the pending
//! transfers, with zero, one and then two unanswered transfers.
//!
//! The results are only guesses, which the search verifies: two sums may collide, and the order of
//! transfers out of one account may matter.

use super::bank_op::{Account, BankOp};
use crate::checker::model::{Bounds, Ways};

/// Returns sets of `open` and `lost` transfers that may turn `balances` into `seen`. The sets use
/// the fewest lost transfers possible, or up to `spare` more, and never more than `lost_max`.
pub fn ways(
    balances: &[Option<u128>],
    seen: &[(Account, u64)],
    open: &[&BankOp],
    lost: &[(&BankOp, u32)],
    Bounds { spare, lost_max }: Bounds,
) -> Ways {
    // An account that the read did not cover has weight zero.
    let mut digits = vec![0; balances.len()];
    let mut missing = 0_u64;
    for (account, balance) in seen {
        let Some(Some(held)) = balances.get(*account) else { return Ways::default() };
        digits[*account] = number(*account);
        let more = balance.wrapping_sub(*held as u64);
        missing = missing.wrapping_add(more.wrapping_mul(digits[*account]));
    }
    let moves: Vec<(usize, u64)> = open
        .iter()
        .enumerate()
        .filter_map(|(at, op)| Some((at, change(&digits, op)?)))
        .take(2 * HALF_MAX)
        .collect();
    let (one, other) = moves.split_at(moves.len() / 2);
    let mut search =
        Search { one: sums(one), other: sums(other), moves: &moves, ways: Ways::default(), lookups: 0 };
    search.other.sort_unstable();
    let mut spare_left = spare;
    for set in [Lost::None, Lost::One, Lost::Two].into_iter().take(lost_max + 1) {
        search.with_lost(set, missing, &digits, open.len(), lost);
        if !search.ways.sets.is_empty() {
            match spare_left.checked_sub(1) {
                Some(left) => spare_left = left,
                None => break,
            }
        }
    }
    search.ways.steps = 1 + search.lookups / LOOKUPS_A_STEP;
    search.ways
}

/// The number of unanswered transfers in a set.
#[derive(Clone, Copy)]
enum Lost {
    None,
    One,
    Two,
}

/// Subset sums, each with the bit mask of its transfers.
type Sums = Vec<(u64, u32)>;

struct Search<'a> {
    one: Sums,
    /// Sorted, for binary search.
    other: Sums,
    moves: &'a [(usize, u64)],
    ways: Ways,
    lookups: u64,
}

impl Search<'_> {
    fn is_over(&self) -> bool {
        self.ways.sets.len() >= WAYS_MAX || self.lookups >= LOOKUPS_MAX
    }

    /// Finds the solutions with this many lost transfers, whose indexes start at `first`.
    fn with_lost(&mut self, set: Lost, missing: u64, digits: &[u64], first: usize, lost: &[(&BankOp, u32)]) {
        let changes: Vec<(usize, u64, u32)> = lost
            .iter()
            .enumerate()
            .filter_map(|(at, (op, left))| Some((first + at, change(digits, op)?, *left)))
            .filter(|(_, _, left)| *left > 0)
            .collect();
        match set {
            Lost::None => self.look_up(missing, &[]),
            Lost::One => {
                for (at, change, _) in &changes {
                    self.look_up(missing.wrapping_sub(*change), &[*at]);
                }
            }
            Lost::Two => {
                for (place, (at, change, left)) in changes.iter().enumerate() {
                    // A kind may be used twice if two of it remain.
                    let from = if *left > 1 { place } else { place + 1 };
                    for (other, more, _) in &changes[from..] {
                        if self.is_over() {
                            return;
                        }
                        let missing = missing.wrapping_sub(*change).wrapping_sub(*more);
                        self.look_up(missing, &[*at, *other]);
                    }
                }
            }
        }
    }

    /// Adds the sets of open transfers whose sum is `missing`.
    fn look_up(&mut self, missing: u64, lost: &[usize]) {
        for (sum, mask) in &self.one {
            if self.is_over() {
                return;
            }
            self.lookups += 1;
            let rest = missing.wrapping_sub(*sum);
            let at = self.other.partition_point(|(sum, _)| *sum < rest);
            let found = self.other[at..].iter().take_while(|(sum, _)| *sum == rest);
            for (_, others) in found.take(WAYS_MAX) {
                let half = self.moves.len() / 2;
                let chosen = |place: usize| match place.checked_sub(half) {
                    None => mask >> place & 1 == 1,
                    Some(place) => others >> place & 1 == 1,
                };
                let open = self.moves.iter().enumerate().filter(|(place, _)| chosen(*place));
                self.ways.sets.push(open.map(|(_, (at, _))| *at).chain(lost.iter().copied()).collect());
            }
        }
    }
}

/// Returns the sums of all subsets of `moves`.
fn sums(moves: &[(usize, u64)]) -> Sums {
    let mut sums = vec![(0, 0)];
    for (place, (_, change)) in moves.iter().enumerate() {
        for at in 0..sums.len() {
            let (sum, mask): (u64, u32) = sums[at];
            sums.push((sum.wrapping_add(*change), mask | 1 << place));
        }
    }
    sums
}

/// Returns the weighted effect of a transfer, or `None` if it is zero or `op` is not a transfer.
fn change(digits: &[u64], op: &BankOp) -> Option<u64> {
    let BankOp::Transfer(from, to, amount) = op else { return None };
    let apart = digits.get(*to)?.wrapping_sub(*digits.get(*from)?);
    Some(amount.wrapping_mul(apart)).filter(|change| *change != 0)
}

/// Returns the pseudo-random weight of an account (the finalizer of SplitMix64).
fn number(account: Account) -> u64 {
    let mut z = (account as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Maximum number of open transfers in each half.
const HALF_MAX: usize = 10;

/// Maximum number of sets returned. `LOOKUPS_MAX` bounds the lookups for them.
const WAYS_MAX: usize = 64;
const LOOKUPS_MAX: u64 = 100_000;

/// Number of lookups that cost about as much as one model step.
const LOOKUPS_A_STEP: u64 = 16;

#[cfg(test)]
mod tests {
    use crate::random::{Draw, Purpose, Randomness};

    use super::ways;
    use crate::checker::{Account, Bank, BankOp, Books, Bounds, Model};

    #[test]
    fn reported_transfer_sets_are_sound_and_complete() {
        let bank = Bank::founded(3);
        let mut prng = Randomness::new(13, 0).draw(Purpose::Message, 0, &[]);
        let balances = vec![Some(100_u128); 3];
        let mut reached = [0; 2];
        for _ in 0..2000 {
            let mut transfers = |count: u64| -> Vec<BankOp> {
                let account = |prng: &mut Draw| prng.below(3) as Account;
                let transfer =
                    |_| BankOp::Transfer(account(&mut prng), account(&mut prng), prng.between(1, 4));
                (0..count).map(transfer).collect()
            };
            let open = transfers(5);
            let lost = transfers(2);
            // The total is preserved, but not every split of it is reachable.
            let one = prng.between(97, 103);
            let other = prng.between(97, 103);
            let seen: Vec<(Account, u64)> = vec![(0, one), (1, other), (2, 300 - one - other)];
            let lost_max = prng.below(3) as usize;
            let apply = |set: &[usize]| {
                let all: Vec<&BankOp> = open.iter().chain(&lost).collect();
                let first = Books::Known(balances.clone());
                set.iter()
                    .fold(first, |books, at| bank.step(&books, all[*at]).expect("the balance is sufficient"))
            };
            let read = BankOp::Read(seen.clone());
            let leads_there = |set: &[usize]| bank.step(&apply(set), &read).is_some();
            let possible = (0..1_usize << 7).any(|mask| {
                let set: Vec<usize> = (0..7).filter(|at| mask >> at & 1 == 1).collect();
                set.iter().filter(|at| **at >= 5).count() <= lost_max && leads_there(&set)
            });
            let open: Vec<&BankOp> = open.iter().collect();
            let lost: Vec<(&BankOp, u32)> = lost.iter().map(|op| (op, 1)).collect();
            let told = ways(&balances, &seen, &open, &lost, Bounds { spare: 0, lost_max });
            assert_eq!(!told.sets.is_empty(), possible, "{open:?} {lost:?} {seen:?}");
            for set in &told.sets {
                assert!(leads_there(set), "{set:?} of {open:?} {lost:?} for {seen:?}");
            }
            reached[usize::from(possible)] += 1;
        }
        assert!(reached.iter().all(|count| *count > 100), "too few of one kind: {reached:?}");
    }
}
