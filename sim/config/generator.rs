//! The settings of the generator of calls, and the seeds that have it.

use super::RunConfig;
use super::features::{Feature, Features};
use crate::random::{Purpose, Randomness};
use crate::time::MILLISECOND;

/// The user who draws every call of the API at random.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct GeneratorSetup {
    /// The mean time between two bursts of one to three calls.
    pub every_ns: u64,
    /// The seed of the calls that are turned off, and of those that are favoured. Zero draws all alike.
    pub mix: u32,
    /// The names of further calls that are turned off.
    pub without: Vec<String>,
    /// True if it also draws the options, limits and calls of jobs. Without them, older seeds keep their draws.
    pub jobs: bool,
}

impl RunConfig {
    /// Gives the generator to the seeds that have brokers, and few nodes or a restore.
    pub(super) fn draw_generator(&mut self, features: &Features, forced: &[Feature]) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[GENERATOR]);
        if let Some(broker) = &mut self.broker
            && (self.nodes.len() <= NODES_MAX || broker.restore || forced.contains(&Feature::Jobs))
            && self.nodes.len() <= super::NODES_MAX as usize
        {
            let every_ns = draw.between(40, 140) * MILLISECOND;
            broker.generator = Some(GeneratorSetup {
                every_ns,
                mix: draw.between(1, 999_999) as u32,
                without: Vec::new(),
                jobs: features.has(Feature::Jobs),
            });
        }
    }
}

/// Each further node adds much to the time of a run, and little to what the generator can find.
const NODES_MAX: usize = 5;
/// Draw key for the generator.
const GENERATOR: u64 = 0xb9;
