//! Gives a seed its features, and shapes its cluster and its faults to suit them.

use chronon_core::types::NodeId;

use super::features::{Feature, Features};
use super::kafka::suits_kafka;
use super::{BrokerSetup, Build, KAFKA, KafkaUser, LARGE, NODE_CHANGES, PLACED, PlacementStep, Setup, seed};
use crate::env::net::Endpoint;
use crate::faults::plan::Damage;
use crate::faults::plan::kind::{Fault, FaultKind, sort_plan};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

impl Setup {
    /// Adds brokers and their features to the base of a seed. A seed that draws `profile` by itself stays as it is.
    pub(super) fn with_features(self, profile: Option<Feature>) -> Self {
        let mut forced = forced_by_range(self.seed).to_vec();
        let usual = self.clone().forcing(&forced);
        if profile.is_none_or(|feature| usual.has(feature)) {
            return usual;
        }
        forced.extend(profile);
        self.forcing(&forced)
    }

    /// Returns true if the run is set up to use `feature`. Only running it shows whether it does.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        let has_fault = |matches: fn(&FaultKind) -> bool| self.plan.iter().any(|fault| matches(&fault.what));
        let has_users = |matches: fn(&BrokerSetup) -> bool| self.broker.as_ref().is_some_and(matches);
        let generator = self.broker.as_ref().and_then(|setup| setup.generator.as_ref());
        match feature {
            _ if generator.is_some_and(|generator| generator.favours(feature)) => true,
            Feature::Kafka => has_users(|setup| setup.kafka.contains(&KafkaUser::Reader)),
            Feature::Transactions => has_users(|setup| setup.kafka.iter().any(|user| user.transacts())),
            Feature::Placement => self.placement().is_some(),
            Feature::NodeChanges => !self.node_changes().is_empty(),
            Feature::Access => has_users(|setup| setup.access),
            Feature::Backup | Feature::Restore => has_users(|setup| setup.restore),
            Feature::Webhooks => has_users(|setup| setup.webhook),
            Feature::Cron => has_users(|setup| !setup.schedules.is_empty()),
            Feature::Splits => has_users(|setup| setup.splits > 0),
            Feature::Jobs => generator.is_some_and(|generator| generator.jobs),
            Feature::Runs => self.hot_rows.is_some() && self.has_kind("events"),
            Feature::History => has_users(|setup| setup.history),
            Feature::Upgrades => has_fault(FaultKind::installs),
            Feature::Wipes => {
                let mut steps = self.placement().into_iter().flat_map(|placement| &placement.steps);
                has_fault(FaultKind::loses_a_disk)
                    || steps.any(|(_, step)| matches!(step, PlacementStep::Destroy(_)))
            }
            // The fault budget spares the only copy that a single node has.
            Feature::Corruption => self.nodes.len() > 1 && has_fault(FaultKind::corrupts),
        }
    }

    fn forcing(mut self, forced: &[Feature]) -> Self {
        let randomness = Randomness::new(self.seed, 0);
        let draw = |part| randomness.draw(Purpose::Config, part, &[FEATURES]);
        // A broker expects a replica of each of its groups on its node.
        let has_fixed_members = self.groups.iter().all(|init| !self.changes_members_of(init.group));
        if !has_fixed_members || self.beyond_budget {
            self.changes.clear();
            self.beyond_budget = false;
        }
        self.add_nodes(&mut draw(1), forced);
        let mut features = Features::draw(&mut draw(2), forced, self.nodes.len());
        self.shorten(&mut draw(3));
        self.draw_timed_faults(&mut draw(4), &features);
        self.draw_upgrade(&mut draw(5), &mut features, forced);
        let mut run = Self::drawn(self);
        if draw(6).below(8) > 0 {
            // Users need this time to create their topics.
            run.postpone_faults(SETUP_NS);
        } else {
            run.delay_a_founder(&mut draw(7));
        }
        run.broker = Some(BrokerSetup::draw(&mut run, &features));
        if features.has(Feature::Placement) {
            run.draw_placement();
        }
        if features.has(Feature::NodeChanges) && !LARGE.contains(&run.seed) {
            run.draw_node_changes();
        }
        run.draw_enrolments();
        run.draw_edge_events();
        run.draw_generator(&features);
        run.draw_calm();
        run.add_steady_period(STEADY_NS);
        run.dismiss_scripted_users();
        if forced.contains(&Feature::Runs) {
            run.draw_hot_rows(true);
        }
        if forced.contains(&Feature::History) {
            run.broker.iter_mut().for_each(|broker| broker.history = true);
        }
        if forced.contains(&Feature::Runs) || forced.contains(&Feature::History) {
            run.drop_trials_of_size();
        }
        run
    }

    /// Adds the nodes that the forced features and the seed's range need.
    fn add_nodes(&mut self, draw: &mut Draw, forced: &[Feature]) {
        let needed = forced.iter().map(|feature| feature.nodes_min()).fold(self.nodes.len(), usize::max);
        let of_range = match self.seed {
            seed if LARGE.contains(&seed) => 30,
            seed if PLACED.contains(&seed) => draw.between(4, 7),
            seed if NODE_CHANGES.contains(&seed) => draw.between(3, 5),
            _ => 1,
        };
        self.nodes = (1..=of_range.max(needed as u64)).map(NodeId::new).collect();
    }

    /// Shortens the fault phase of most seeds, because a second with brokers costs several without.
    fn shorten(&mut self, draw: &mut Draw) {
        let divisor = match self.nodes.len() {
            ..=3 => *draw.pick(&[1, 2, 2, 3, 3, 3]),
            4 | 5 => 3,
            _ => 4,
        };
        self.faults_ns /= divisor;
        for change in &mut self.changes {
            change.at = WorldTime::from_nanos(change.at.as_nanos() / divisor);
        }
        if LARGE.contains(&self.seed) {
            self.operations_min = 0;
        }
    }

    fn draw_timed_faults(&mut self, draw: &mut Draw, features: &Features) {
        self.plan = self.plan_of_branch(0);
        if draw.below(3) == 0 {
            // Under all faults a short run commits little.
            self.plan
                .retain(|fault| fault.what.installs() || fault.what.loses_a_disk() || draw.below(3) == 0);
        }
        if features.has(Feature::Kafka) || features.has(Feature::Transactions) {
            self.plan.retain(suits_kafka);
        }
        if features.has(Feature::Corruption) {
            self.plan.retain(|fault| !fault.what.loses_a_disk());
            for _ in 0..CORRUPTIONS {
                let how = draw.pick(&Damage::WORDS).0;
                let what = FaultKind::Rot { node: *draw.pick(&self.nodes), how, nth: draw.tailed(4) + 1 };
                self.plan.push(Fault { at: WorldTime::from_nanos(draw.below(self.faults_ns)), what });
            }
        }
        if features.has(Feature::Wipes) && !self.has(Feature::Wipes) {
            self.plan.retain(|fault| !fault.what.corrupts());
            let at = WorldTime::from_nanos(draw.between(self.faults_ns / 3, self.faults_ns / 3 * 2));
            let node = *draw.pick(&self.nodes);
            self.plan.push(Fault { at, what: FaultKind::Wipe { node, down_ns: draw.tailed(DOWN_NS) } });
        }
        if self.has(Feature::Wipes) {
            // The fault budget spares the disks of a group with fewer than three voters.
            for init in self.groups.iter_mut().filter(|init| init.voters.len() < 3) {
                init.voters.clone_from(&self.nodes);
            }
        }
    }

    /// Ends most upgrades in the first third of the faults, so that the users who wait for that have
    /// time left. The others keep a mixed cluster for long, and have no such users.
    fn draw_upgrade(&mut self, draw: &mut Draw, features: &mut Features, forced: &[Feature]) {
        let may_be_slow = draw.below(3) == 0 && !forced.iter().any(|feature| feature.needs_current_build());
        if LARGE.contains(&self.seed) {
            self.plan.retain(|fault| !fault.what.installs());
        } else if self.has(Feature::Upgrades) && may_be_slow {
            features.keep_old_builds();
        } else if self.has(Feature::Upgrades) || features.has(Feature::Upgrades) {
            self.plan.retain(|fault| !fault.what.installs());
            for &node in &self.nodes {
                let at = WorldTime::from_nanos(draw.between(SECOND / 10, self.faults_ns / 3));
                let what = FaultKind::Install { node, build: Build::Current, down_ns: draw.tailed(DOWN_NS) };
                self.plan.push(Fault { at, what });
            }
        }
        sort_plan(&mut self.plan);
        self.build = seed::first_build(&self.plan);
    }

    /// Cuts one node off from the start, as if its operator had started it late.
    fn delay_a_founder(&mut self, draw: &mut Draw) {
        let late = Endpoint::Node(*draw.pick(&self.nodes));
        let others = self.nodes.iter().map(|node| Endpoint::Node(*node)).filter(|other| *other != late);
        let mut links: Vec<_> = others.flat_map(|other| [(late, other), (other, late)]).collect();
        links.sort();
        if self.nodes.len() >= 3 {
            self.plan
                .insert(0, Fault { at: WorldTime::ZERO, what: FaultKind::Cut { links, for_ns: SETUP_NS } });
        }
    }

    pub(super) fn postpone_faults(&mut self, by_ns: u64) {
        self.faults_ns += by_ns;
        self.plan.iter_mut().for_each(|fault| fault.at = fault.at.after(by_ns));
        self.changes.iter_mut().for_each(|change| change.at = change.at.after(by_ns));
    }
}

pub(super) fn forced_by_range(seed: u64) -> &'static [Feature] {
    match seed {
        _ if KAFKA.contains(&seed) => &[Feature::Kafka, Feature::Transactions],
        _ if PLACED.contains(&seed) || LARGE.contains(&seed) => &[Feature::Placement, Feature::Splits],
        _ if NODE_CHANGES.contains(&seed) => &[Feature::NodeChanges],
        _ => &[],
    }
}

/// Draw key for the features.
const FEATURES: u64 = 0xb4;
/// The corruptions that a profile adds. The fault budget spares some.
const CORRUPTIONS: u32 = 6;
/// The typical time for which a wipe or an upgrade stops a node.
const DOWN_NS: u64 = 400 * MILLISECOND;
const SETUP_NS: u64 = 4 * SECOND;
const STEADY_NS: u64 = 16 * SECOND;
