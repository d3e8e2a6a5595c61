//! The searches that share the seeds of a swarm. Each runs only the parts in which its bugs can lie, so it finds them
//! in less processor time than whole clusters do.

use std::fmt;

use chronon_core::types::{GroupInit, Nanos, NodeId};
use serde::{Deserialize, Serialize};

use super::features::{Feature, Features};
use super::shaping::forced_by_range;
use super::{Asks, BEYOND_BUDGET, BrokerSetup, CalmTrial, Setup};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The kind of run that a seed draws.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Deserialize, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Search {
    /// Dense commands on the event database and the coordinator, without a cluster.
    StateMachines,
    /// Consensus and storage under dense faults, without brokers.
    Consensus,
    /// Brokers and their users over a log that never fails.
    Brokers,
    /// Tenants whose trouble must delay no other, over such a log.
    Tenants,
    /// Staged disasters, such as a lost majority, on small clusters.
    Drills,
    /// Whole clusters, with brokers and their users.
    Cluster,
}

/// The options that narrow what seeds draw.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Focus {
    pub search: Option<Search>,
    /// A feature of every seed. Only whole clusters have features.
    pub profile: Option<Feature>,
}

impl Search {
    /// Each block of consecutive seeds has every search its number of times, so that a short swarm has the same shares as
    /// a long one. The order within a block is random, so that shards get equal work.
    fn of_seed(seed: u64) -> Self {
        let mut block: Vec<Self> =
            SEEDS_IN_A_BLOCK.iter().flat_map(|&(search, count)| std::iter::repeat_n(search, count)).collect();
        let length = block.len() as u64;
        let index = seed.wrapping_sub(1);
        Randomness::new(index / length, 0).draw(Purpose::Config, 0, &[SEARCH]).shuffle(&mut block);
        block[(index % length) as usize]
    }
}

impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(clap::ValueEnum::to_possible_value(self).expect("no variant is skipped").get_name())
    }
}

impl Focus {
    pub(crate) fn search_of(self, seed: u64) -> Search {
        match self.search {
            Some(search) => search,
            None if self.profile.is_some() || !forced_by_range(seed).is_empty() => Search::Cluster,
            None if BEYOND_BUDGET.contains(&seed) => Search::Consensus,
            None => Search::of_seed(seed),
        }
    }
}

/// Prints the options as on a command line, each with a leading space.
impl fmt::Display for Focus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.search.iter().try_for_each(|search| write!(f, " --search {search}"))?;
        self.profile.iter().try_for_each(|feature| write!(f, " --profile {feature}"))
    }
}

impl Setup {
    /// Completes the base of a seed for its search, except for its protocols.
    pub(crate) fn with_search(self, focus: Focus) -> Self {
        match focus.search_of(self.seed) {
            Search::StateMachines => Self { mixes: MIXES, ..self.on_idle_nodes(1) },
            Search::Consensus => Self::drawn(self.with_dense_faults().with_sites()),
            Search::Brokers => self.with_users(),
            Search::Tenants => self.with_tenants(),
            Search::Drills => Self { drills: DRILLS, ..self.on_idle_nodes(1) },
            Search::Cluster => self.with_features(focus.profile),
        }
    }

    /// Returns the smallest run that commits anything. Mixes and drills follow it, so every command works on them.
    fn on_idle_nodes(self, count: u64) -> Self {
        let nodes: Vec<_> = (1..=count).map(NodeId::new).collect();
        let group = GroupInit {
            kind: "register".to_owned(),
            voters: nodes.clone(),
            archive: None,
            ..self.groups[0].clone()
        };
        let groups = vec![group];
        Self {
            seed: self.seed,
            nodes,
            asking: Asks::everything(1, &groups),
            groups,
            faults_ns: 100 * MILLISECOND,
            operations_min: 1,
            ..Self::default()
        }
    }

    /// Returns a few nodes without faults, and the features that their brokers can have.
    fn on_ideal_log(self, draw: &mut Draw) -> (Self, Features) {
        // A second broker can race with the first. Further ones only add to the cost.
        let mut run = self.on_idle_nodes(*draw.pick(&[1, 1, 2]));
        run.clients.think_ns = 10 * SECOND;
        run.engine.scrub_every = Nanos::from_secs(3600);
        // The features that need several nodes are about their failures.
        let features = Features::draw(draw, &[], 1);
        run.broker = Some(BrokerSetup { has_ideal_log: true, ..BrokerSetup::draw(&mut run, &features) });
        (run, features)
    }

    /// The brokers still restart, and their requests are still lost or late.
    fn with_users(self) -> Self {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[IDEAL_LOG]);
        let (mut run, features) = self.on_ideal_log(&mut draw);
        run.draw_edge_events();
        if draw.below(4) == 0 {
            run.faults_ns = draw.between(10, 30) * SECOND;
        } else {
            // A seed has one theme, so many short ones find more than a few long ones.
            run.faults_ns = draw.between(3, 10) * SECOND;
            run.draw_generator(&features);
            run.add_steady_period(*draw.pick(&[2, 3, 4, 8]) * SECOND);
            run.dismiss_scripted_users();
        }
        run.add_trials(&[CalmTrial::Rest]);
        run
    }

    fn with_tenants(self) -> Self {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[TENANTS]);
        let (mut run, _) = self.on_ideal_log(&mut draw);
        run.broker = run.broker.map(|BrokerSetup { groups, tuning, .. }| BrokerSetup {
            groups,
            tuning,
            has_ideal_log: true,
            ..BrokerSetup::default()
        });
        run.draw_trials(&mut draw);
        run
    }

    /// Moves the faults of most seeds closer together. The other seeds leave more time for view changes and repairs.
    fn with_dense_faults(mut self) -> Self {
        let divisor = *Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[DENSITY]).pick(&[1, 2, 4, 4]);
        let earlier = |at: WorldTime| WorldTime::from_nanos(at.as_nanos() / divisor);
        self.faults_ns /= divisor;
        self.plan.iter_mut().for_each(|fault| fault.at = earlier(fault.at));
        self.changes.iter_mut().for_each(|change| change.at = earlier(change.at));
        self
    }

    /// Divides the nodes of some seeds between two sites. Their quorums then have slow and fast members.
    fn with_sites(mut self) -> Self {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[SITES]);
        if draw.below(8) == 0 {
            let delay_ns = draw.between(5, 40) * MILLISECOND;
            let (near, far) = self.nodes.split_at(draw.below(self.nodes.len() as u64) as usize);
            let pairs = near.iter().flat_map(|from| far.iter().map(move |to| ([*from, *to], delay_ns)));
            self.distances = pairs.collect();
        }
        self
    }
}

/// Brokers and whole clusters cost the most, and each get about a third of the processor time.
const SEEDS_IN_A_BLOCK: [(Search, usize); 6] = [
    (Search::StateMachines, 5),
    (Search::Consensus, 8),
    (Search::Brokers, 4),
    (Search::Tenants, 3),
    (Search::Drills, 4),
    (Search::Cluster, 1),
];
const MIXES: u32 = 4;
const DRILLS: u32 = 1;
/// Draw key for the order of the searches in a block.
const SEARCH: u64 = 0xc0;
/// Draw key for the density of faults.
const DENSITY: u64 = 0xc1;
/// Draw key for the sites of the nodes.
const SITES: u64 = 0xc3;
/// Draw key for the brokers over an ideal log.
const IDEAL_LOG: u64 = 0xc4;
/// Draw key for the trials of tenants.
const TENANTS: u64 = 0xc5;

#[cfg(test)]
mod tests {
    use super::{Focus, SEEDS_IN_A_BLOCK, Search};
    use crate::config::{BEYOND_BUDGET, KAFKA};

    #[test]
    fn the_default_swarm_has_each_search_in_its_share() {
        for (search, count) in SEEDS_IN_A_BLOCK {
            assert_eq!((1..=100).filter(|seed| Search::of_seed(*seed) == search).count(), 4 * count);
        }
    }

    #[test]
    fn no_shard_gets_most_of_the_clusters() {
        for count in [2, 5, 25] {
            let clusters = (1..=25_000).filter(|seed| Search::of_seed(*seed) == Search::Cluster);
            let in_first = clusters.filter(|seed| seed % count == 0).count() as u64;
            assert!((700..1300).contains(&(in_first * count)), "{in_first} in one of {count} shards");
        }
    }

    #[test]
    fn a_range_of_seeds_keeps_its_search() {
        assert!(KAFKA.take(30).all(|seed| Focus::default().search_of(seed) == Search::Cluster));
        assert!(BEYOND_BUDGET.take(30).all(|seed| Focus::default().search_of(seed) == Search::Consensus));
    }
}
