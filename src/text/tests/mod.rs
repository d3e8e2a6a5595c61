//! Tables of inputs as people write them, and seeded property tests.

mod encoding;
mod escape;
mod rate;
mod span;
mod time;

use proptest::test_runner::{Config, RngSeed};

fn seeded() -> Config {
    Config { cases: 500, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}
