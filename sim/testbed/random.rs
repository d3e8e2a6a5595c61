//! Keyed randomness: each draw is a pure function of seed, branch, purpose, entity and subject.
//!
//! There is no shared generator state. Removing one fault, client or node from a run therefore
//! leaves all other draws unchanged, which makes shrinking possible.
//!
//! A key is folded word by word through a 64x64 -> 128 bit multiplication. The result seeds a small
//! generator for the few numbers that one subject needs. Golden tests pin both steps, so a seed
//! gives the same draws on every machine and in every version.

/// The source of all random draws of one run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Randomness {
    root: u64,
}

/// The decision that a draw makes. Different purposes get independent draws, even for the same
/// subject.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(u64)]
pub enum Purpose {
    /// The run's own configuration.
    Config = 1,
    /// The fault plan.
    Plan = 2,
    /// The entropy that a node is started with.
    Entropy = 3,
    /// The delay, loss or duplication of a message.
    Message = 4,
    /// The latency of a disk operation.
    DiskLatency = 5,
    /// The atomic write units that survive a crash.
    DiskCrash = 6,
    /// The content and timing of client requests.
    Client = 7,
    /// Offset and drift of a clock.
    Clock = 8,
    /// The choices of the workload.
    Workload = 9,
    /// The old messages that a link replays.
    Echo = 10,
    /// The part of a flush that is corrupted.
    Rot = 11,
    /// The log lookups of readers.
    Reader = 12,
    /// The response of a sink to an attempt.
    Sink = 13,
    /// The operator's handling of dead-lettered side effects.
    Operator = 14,
    /// The actions of workers.
    Worker = 15,
}

impl Randomness {
    /// Creates the source for one branch of `seed`. Branches are independent, and a fork switches
    /// to another.
    pub fn new(seed: u64, branch: u64) -> Self {
        Self { root: fold(fold(START, seed), branch) }
    }

    /// Returns the draw for `purpose`, `entity` and the subject `about`.
    #[inline]
    pub fn draw(&self, purpose: Purpose, entity: u64, about: &[u64]) -> Draw {
        self.key(purpose, entity).draw(about)
    }

    /// Returns the key prefix that all draws for `purpose` and `entity` share.
    #[inline]
    pub fn key(&self, purpose: Purpose, entity: u64) -> Key {
        Key { state: fold(fold(self.root, purpose as u64), entity), words: 0 }
    }
}

/// A key prefix, folded once and reused for many draws.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Key {
    state: u64,
    words: u64,
}

impl Key {
    /// Returns the key extended by `word`.
    #[must_use]
    #[inline]
    pub fn and(self, word: u64) -> Self {
        Self { state: fold(self.state, word), words: self.words + 1 }
    }

    /// Returns the draw for this key extended by `about`.
    #[inline]
    pub fn draw(self, about: &[u64]) -> Draw {
        let Self { state, words } = about.iter().fold(self, |key, word| key.and(*word));
        // The length keeps ([1], [0]) and ([1, 0]) apart.
        Draw { state: fold(state, !words) }
    }
}

/// The random number generator of one keyed draw.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Draw {
    state: u64,
}

impl Draw {
    /// Returns the next 64 bits.
    #[inline]
    pub fn word(&mut self) -> u64 {
        self.state = self.state.wrapping_add(STEP);
        finish(self.state)
    }

    /// Returns a number below `bound`, with a bias below bound / 2^64.
    ///
    /// # Panics
    /// If `bound` is zero.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the bound of a random draw must be at least 1");
        ((u128::from(self.word()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a number in `low..=high`.
    ///
    /// # Panics
    /// If `low` is above `high`.
    #[inline]
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low <= high, "the range {low}..={high} is empty");
        match (high - low).checked_add(1) {
            Some(span) => low + self.below(span),
            None => self.word(),
        }
    }

    /// Returns true with a probability of `ppm` parts per million.
    #[inline]
    pub fn chance(&mut self, ppm: u32) -> bool {
        self.below(MILLION) < u64::from(ppm)
    }

    /// Like [`Self::chance`], but draws nothing if `ppm` is zero. A setting that is off then leaves
    /// all later draws unchanged.
    #[inline]
    pub fn sometimes(&mut self, ppm: u32) -> bool {
        ppm > 0 && self.chance(ppm)
    }

    /// Returns true with probability one half.
    #[inline]
    pub fn coin(&mut self) -> bool {
        self.word() >> 63 == 1
    }

    /// Returns one of `choices`.
    ///
    /// # Panics
    /// If `choices` is empty.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len() as u64) as usize]
    }

    /// Returns a long-tailed number around `typical`. The base is uniform from 0.5 to 1.5 times
    /// `typical`. It is doubled at least once in one of four draws, twice in one of 16, and at most
    /// six times.
    #[inline]
    pub fn tailed(&mut self, typical: u64) -> u64 {
        let word = self.word();
        // Each pair of low zero bits doubles the scale, at most six times.
        let doublings = (word.trailing_zeros() / 2).min(6);
        let base = typical / 2 + ((u128::from(self.word()) * u128::from(typical)) >> 64) as u64;
        base << doublings
    }

    /// Returns 32 random bytes.
    pub fn bytes32(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for chunk in bytes.as_chunks_mut().0 {
            *chunk = self.word().to_le_bytes();
        }
        bytes
    }

    /// Puts `items` in a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let other = self.below(last as u64 + 1) as usize;
            items.swap(last, other);
        }
    }
}

/// Folds one word of a key into the state.
#[inline]
fn fold(state: u64, word: u64) -> u64 {
    let product = u128::from(state ^ FOLD_A) * u128::from(word ^ FOLD_B);
    finish(
        (product as u64)
            ^ ((product >> 64) as u64)
            ^ word.rotate_left(29).wrapping_add(state.rotate_left(17)),
    )
}

/// Mixes all bits (the finaliser of SplitMix64).
#[inline]
fn finish(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// A probability of 1, in parts per million.
const MILLION: u64 = 1_000_000;
const START: u64 = 0x6368_726f_6e6f_6e21;
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
const FOLD_A: u64 = 0xa076_1d64_78bd_642f;
const FOLD_B: u64 = 0xe703_7ed1_a0b4_28db;

#[cfg(test)]
mod tests {
    use super::{Purpose, Randomness};

    #[test]
    fn the_stream_of_a_seed_never_changes() {
        let mut draw = Randomness::new(7, 0).draw(Purpose::Message, 3, &[1, 2, 3]);
        let drawn = [draw.word(), draw.below(1000), draw.between(10, 20), draw.tailed(100)];
        assert_eq!(drawn, GOLDEN);
    }

    #[test]
    fn every_part_of_a_key_matters() {
        let of = |seed, branch, purpose, entity, about: &[u64]| {
            Randomness::new(seed, branch).draw(purpose, entity, about).word()
        };
        let words = [
            of(1, 0, Purpose::Plan, 2, &[3]),
            of(2, 0, Purpose::Plan, 2, &[3]),
            of(1, 1, Purpose::Plan, 2, &[3]),
            of(1, 0, Purpose::Config, 2, &[3]),
            of(1, 0, Purpose::Plan, 3, &[3]),
            of(1, 0, Purpose::Plan, 2, &[4]),
            of(1, 0, Purpose::Plan, 2, &[3, 0]),
            of(1, 0, Purpose::Plan, 2, &[0, 3]),
            of(1, 0, Purpose::Plan, 2, &[]),
        ];
        for (index, word) in words.iter().enumerate() {
            assert!(!words[..index].contains(word), "key {index} draws what another key drew");
        }
    }

    #[test]
    fn probabilities_match_the_requested_rates() {
        let randomness = Randomness::new(11, 0);
        let hits =
            (0..100_000).filter(|&i| randomness.draw(Purpose::Message, 0, &[i]).chance(10_000)).count();
        assert!((800..1200).contains(&hits), "1 % of 100,000 draws, not {hits}");
    }

    #[test]
    fn the_tail_is_long_but_bounded() {
        let randomness = Randomness::new(12, 0);
        let drawn: Vec<u64> =
            (0..100_000).map(|i| randomness.draw(Purpose::DiskLatency, 0, &[i]).tailed(1000)).collect();
        assert!(drawn.iter().all(|&d| (500..=1500 << 6).contains(&d)));
        let beyond = drawn.iter().filter(|&&d| d > 8 * 1000).count();
        assert!((500..4000).contains(&beyond), "{beyond} of 100,000 beyond eight times the typical value");
    }

    const GOLDEN: [u64; 4] = [12_647_877_705_630_584_991, 255, 13, 110];
}
