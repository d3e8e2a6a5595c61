//! The seeds of a swarm, or of one shard of it.

use crate::units::Shard;

/// A range of seeds, optionally restricted to one shard.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Seeds {
    first: u64,
    last: u64,
    endless: bool,
    shard: Option<Shard>,
}

impl Seeds {
    /// Returns the seeds of `shard` among the `count` seeds that start at `first`. Without a count,
    /// the range has no end.
    ///
    /// # Errors
    /// If `count` is zero or the range overflows.
    pub fn new(first: u64, count: Option<u64>, shard: Option<Shard>) -> Result<Self, String> {
        let Some(count) = count else { return Ok(Self { first, last: u64::MAX, endless: true, shard }) };
        let last = count.checked_sub(1).ok_or("0 seeds: a swarm needs at least one")?;
        let last = first.checked_add(last).ok_or_else(|| {
            format!("{count} seeds from {first} go past the last possible seed, {}", u64::MAX)
        })?;
        Ok(Self { first, last, endless: false, shard })
    }

    /// Returns the number of seeds, or `None` if the range has no end.
    pub fn count(&self) -> Option<u64> {
        if self.endless {
            return None;
        }
        let Some(shard) = self.shard else { return Some((self.last - self.first).saturating_add(1)) };
        let Some(first) = first_of(shard, self.first).filter(|first| *first <= self.last) else {
            return Some(0);
        };
        Some(((self.last - first) / shard.of).saturating_add(1))
    }

    /// Returns true if `seed` is in the set.
    pub fn contains(&self, seed: u64) -> bool {
        (self.first..=self.last).contains(&seed) && self.shard.is_none_or(|shard| shard.takes(seed))
    }

    /// Returns the seeds in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u64> + use<> {
        let last = self.last;
        let step = self.shard.map_or(1, |shard| shard.of);
        let first = self.shard.map_or(Some(self.first), |shard| first_of(shard, self.first));
        std::iter::successors(first, move |seed| seed.checked_add(step)).take_while(move |seed| *seed <= last)
    }
}

/// Returns the first seed of `shard` that is at least `seed`.
fn first_of(shard: Shard, seed: u64) -> Option<u64> {
    let rest = seed % shard.of;
    let wanted = shard.index - 1;
    let ahead = if wanted >= rest { wanted - rest } else { shard.of - (rest - wanted) };
    seed.checked_add(ahead)
}

#[cfg(test)]
mod tests {
    use super::Seeds;
    use crate::units::Shard;

    fn listed(first: u64, count: u64, shard: Option<Shard>) -> Vec<u64> {
        let seeds = Seeds::new(first, Some(count), shard).expect("seeds");
        let listed: Vec<u64> = seeds.iter().collect();
        assert_eq!(seeds.count(), Some(listed.len() as u64), "{seeds:?}");
        assert!(listed.iter().all(|seed| seeds.contains(*seed)), "{seeds:?}");
        listed
    }

    #[test]
    fn shards_never_overlap_and_cover_all() {
        for (first, count) in [(1, 100), (0, 1), (17, 5), (u64::MAX - 20, 21)] {
            let all = listed(first, count, None);
            for of in 1..=9 {
                let mut shared: Vec<u64> =
                    (1..=of).flat_map(|index| listed(first, count, Some(Shard { index, of }))).collect();
                // Duplicates stay in, so that a seed in two shards fails the test.
                shared.sort();
                assert_eq!(shared, all, "{count} from {first} on in {of} shards");
            }
        }
    }

    #[test]
    fn a_shard_takes_the_seeds_congruent_to_its_number_minus_one() {
        assert_eq!(listed(1, 10, Some(Shard { index: 2, of: 3 })), [1, 4, 7, 10]);
        assert_eq!(listed(2, 3, Some(Shard { index: 2, of: 8 })), [0; 0]);
    }

    #[test]
    fn out_of_range_seeds_are_refused() {
        assert!(Seeds::new(1, Some(0), None).expect_err("none").contains("at least one"));
        assert!(Seeds::new(u64::MAX, Some(2), None).expect_err("past the end").contains("past the last"));
        assert_eq!(listed(u64::MAX, 1, None), [u64::MAX]);
        assert_eq!(Seeds::new(5, None, None).expect("no end").count(), None);
    }
}
