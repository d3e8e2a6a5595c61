//! The settings of the generator of calls, and the seeds that have it.

use super::features::{Feature, Features};
use super::{Build, Setup};
use crate::env::net::NetModel;
use crate::random::{Purpose, Randomness};
use crate::time::MILLISECOND;

/// The user who draws every call of the API at random.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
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
    /// The length of the steady period at the start of the run. In it, no random trouble strikes, the bursts come four
    /// times as often, and brokers must do all work at once. A planned fault ends it early.
    pub steady_ns: u64,
    /// True if it also has subscribers that stay for long, reads some backups slowly, and publishes backlogs.
    pub habits: bool,
    /// The names of calls that its mix never turns off, and that it draws more often.
    pub favours: Vec<String>,
}

impl GeneratorSetup {
    pub(super) fn favours(&self, feature: Feature) -> bool {
        feature.calls().first().is_some_and(|call| self.favours.iter().any(|name| name == call))
    }
}

impl Setup {
    /// Gives the generator to the seeds with brokers that reach the newest schema during their faults.
    pub(super) fn draw_generator(&mut self, features: &Features) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[GENERATOR]);
        if let Some(broker) = &mut self.broker
            && !features.keeps_old_builds
            && self.nodes.len() <= super::NODES_MAX as usize
        {
            let slowdown = if self.nodes.len() > QUICK_NODES_MAX { 2 } else { 1 };
            let every_ns = slowdown * draw.between(40, 140) * MILLISECOND;
            let calls = Feature::all().filter(|feature| features.has(*feature)).flat_map(Feature::calls);
            let mut favours: Vec<String> = calls.map(|call| (*call).to_owned()).collect();
            favours.dedup();
            broker.generator = Some(GeneratorSetup {
                every_ns,
                mix: draw.between(1, 999_999) as u32,
                without: Vec::new(),
                jobs: features.has(Feature::Jobs),
                steady_ns: 0,
                habits: true,
                favours,
            });
        }
    }

    /// Gives a small cluster with fixed members a steady period before its faults.
    pub(super) fn add_steady_period(&mut self, steady_ns: u64) {
        let is_fixed = self.placement().is_none() && self.node_changes().is_empty();
        let is_fit = self.nodes.len() <= STEADY_NODES_MAX && self.build == Build::Current && is_fixed;
        let Some(broker) = self.broker.as_mut().filter(|_| is_fit) else { return };
        let Some(generator) = &mut broker.generator else { return };
        // A call takes more processor time on several nodes.
        let steady_ns = if self.nodes.len() == 1 { steady_ns } else { steady_ns / 2 };
        generator.steady_ns = steady_ns;
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 1, &[GENERATOR]);
        broker.page_rows = *draw.pick(&[0, 0, 0, 1, 2, 3]);
        self.postpone_faults(steady_ns);
        // The model measures delays, so the nodes themselves must be quick.
        self.disk.barrier_ns = self.disk.barrier_ns.min(MILLISECOND / 2);
        self.disk.allocate_ns = self.disk.barrier_ns;
        self.flush_gap_ns = 0;
        self.net = NetModel { delay_ns: self.net.delay_ns.min(MILLISECOND / 4), loss_ppm: 0, ..self.net };
        self.reset_every_ns = 0;
    }

    /// Leaves all features to the generator in most seeds.
    ///
    /// The scripted users stay in an upgrade, because the generator waits for the newest schema. They also stay in some
    /// other seeds, because their long streams and backlogs reach states that random calls do not.
    pub(super) fn dismiss_scripted_users(&mut self) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 2, &[GENERATOR]);
        let Some(broker) = &mut self.broker else { return };
        let Some(generator) = &broker.generator else { return };
        let is_chosen = broker.placement.is_none() && generator.steady_ns == 0 && draw.below(5) == 0;
        if self.build == Build::Current && !is_chosen {
            *broker = broker.without_scripted_users();
        }
    }
}

/// Each further node adds much to the time of a run, and little to what the generator can find.
const QUICK_NODES_MAX: usize = 5;
const STEADY_NODES_MAX: usize = 3;
/// Draw key for the generator.
const GENERATOR: u64 = 0xb9;
