//! The reductions that shrink a failing scenario.
//!
//! ```text
//! cut the end -> drop faults, requests, nodes and settings -> weaken faults -> start earlier
//!   -> repeat; once nothing changes, try each removal again under other seeds
//! ```

use super::scenario::{Action, Aim, Fault, InvalidInput, Scenario};
use super::testbed::Testbed;
use super::trace::Detail;
use super::verdict::Failure;
use crate::commands::shrinkable;
use crate::search::shrink::{Runner, Shrinker, Smallest, Subject, shrink_here};
use crate::time::MILLISECOND;

/// The result of shrinking.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Shrunk {
    /// The smallest failing scenario that was found.
    pub scenario: Scenario,
    /// Its failure, which is like the original one.
    pub failure: Failure,
    /// Number of runs.
    pub tried: u64,
    /// False if the search was stopped before all reductions were tried.
    pub finished: bool,
}

impl Testbed {
    /// Reduces a failing scenario until no reduction works or `is_stopped` returns true.
    ///
    /// # Errors
    /// If the scenario passes, or fails without a violation, stall or panic.
    pub fn shrink(&self, scenario: &Scenario, is_stopped: &dyn Fn() -> bool) -> Result<Shrunk, InvalidInput> {
        let failure = shrinkable(self, scenario).map_err(InvalidInput)?;
        let Smallest { plan, failure, tried, finished } =
            shrink_here(self, scenario.clone(), failure, is_stopped);
        Ok(Shrunk { scenario: plan, failure, tried, finished })
    }
}

impl Subject for Testbed {
    type Plan = Scenario;
    type Failure = Failure;

    fn runner(&self) -> Runner<'_, Scenario, Failure> {
        Box::new(|scenario, _| self.run_once(scenario, Detail::Steps).failure)
    }

    fn is_like(failure: &Failure, other: &Failure) -> bool {
        failure.is_like(other)
    }

    fn reduce(&self, shrinker: &mut Shrinker<'_, Self>) {
        for seeds in [0, 4, SEEDS_MAX] {
            shrinker.repeat(|shrinker| round(shrinker, &self.settings().nodes, seeds));
        }
    }

    /// A forced option stays, although the failure may not need it.
    fn admits(&self, scenario: &Scenario, candidate: &Scenario) -> bool {
        self.forced
            .iter()
            .all(|(name, _)| scenario.options.contains(name) == candidate.options.contains(name))
    }

    fn seed_mut(scenario: &mut Scenario) -> &mut u64 {
        &mut scenario.seed
    }
}

/// Tries every reduction, and the removals also under `seeds` other seeds.
fn round(shrinker: &mut Shrinker<'_, Testbed>, cluster_sizes: &[u64], seeds: u64) {
    shrinker.other_seeds = 0;
    cut_the_end(shrinker);

    shrinker.other_seeds = seeds;
    shrinker.drop_from(|scenario| scenario.forks.len(), |scenario, range| drop(scenario.forks.drain(range)));
    shrinker.drop_from(Scenario::faults, |scenario, range| drop(scenario.faults.drain(range)));
    shrinker.drop_from(Scenario::requests, |scenario, range| drop(scenario.requests.drain(range)));
    shrinker
        .drop_from(|scenario| scenario.options.len(), |scenario, range| drop(scenario.options.drain(range)));
    shrinker.adopt_first(fewer_nodes(shrinker.plan(), cluster_sizes));
    shrinker.attempt(|scenario| scenario.net.loss_ppm = 0);
    shrinker.attempt(|scenario| scenario.net.duplicate_ppm = 0);
    shrinker.attempt(|scenario| scenario.drift_ppm = 0);

    shrinker.other_seeds = 0;
    for index in 0..shrinker.plan().faults() {
        for weaken in WEAKENINGS {
            while shrinker.attempt(|scenario| weaken(&mut scenario.faults[index])) {}
        }
    }

    shrinker.other_seeds = seeds;
    while shrinker.attempt(start_earlier) {}
}

fn cut_the_end(shrinker: &mut Shrinker<'_, Testbed>) {
    let end_at = |scenario: &mut Scenario, ns: u64| {
        scenario.length_ns = scenario.length_ns.min((ns + 1).next_multiple_of(MILLISECOND));
        scenario.faults.retain(|fault| fault.at_ns <= ns);
        scenario.requests.retain(|request| request.at_ns <= ns);
    };
    let failed_ns = shrinker.failure().at_ns();
    shrinker.attempt(|scenario| end_at(scenario, failed_ns));
    // A failure in the healing phase may need only the start of the last fault.
    if failed_ns >= shrinker.plan().length_ns {
        shrinker.attempt(|scenario| end_at(scenario, starts(scenario).max().unwrap_or(0)));
    }
}

/// Returns scenarios of the next smaller cluster size, each with another run of consecutive nodes.
fn fewer_nodes(scenario: &Scenario, cluster_sizes: &[u64]) -> Vec<Scenario> {
    let nodes = scenario.nodes;
    let Some(size) = cluster_sizes.iter().copied().filter(|size| *size < nodes).max() else {
        return Vec::new();
    };
    let candidates = (0..nodes).map(|first| {
        let mut kept: Vec<u64> = (first..first + size).map(|index| index % nodes + 1).collect();
        kept.sort();
        let mut smaller = scenario.clone();
        keep_nodes(&mut smaller, &kept);
        smaller
    });
    candidates.collect()
}

/// Edits that make a fault weaker, or leave it as it is.
const WEAKENINGS: [fn(&mut Fault); 5] = [
    |fault| fault.lasts_ns = fault.lasts_ns.min((fault.lasts_ns / 2).next_multiple_of(MILLISECOND).max(1)),
    |fault| {
        if let Action::Repeat { count, .. } = &mut fault.action {
            *count = count.div_ceil(2);
        }
    },
    |fault| {
        if let Action::Repeat { count: count @ 2.., .. } = &mut fault.action {
            *count -= 1;
        }
    },
    |fault| {
        if let Some(Aim { count: count @ 2.., .. }) = &mut fault.aim {
            *count -= 1;
        }
    },
    |fault| {
        if !fault.action.is_on_link() && fault.nodes.len() > 1 {
            fault.nodes.pop();
        }
    },
];

fn starts(scenario: &Scenario) -> impl Iterator<Item = u64> {
    let faults = scenario.faults.iter().map(|fault| fault.at_ns);
    faults.chain(scenario.requests.iter().map(|request| request.at_ns))
}

/// Halves the time before the first fault or request.
fn start_earlier(scenario: &mut Scenario) {
    let by_ns = starts(scenario).min().unwrap_or(0) / 2 / (10 * MILLISECOND) * (10 * MILLISECOND);
    scenario.length_ns -= by_ns;
    scenario.requests.iter_mut().for_each(|request| request.at_ns -= by_ns);
    for fault in &mut scenario.faults {
        fault.at_ns -= by_ns;
        if let Action::Repeat { sent_ns, .. } = &mut fault.action {
            *sent_ns = sent_ns.saturating_sub(by_ns);
        }
    }
}

/// Renumbers the `kept` nodes from 1. Requests to the other nodes move to one of them.
fn keep_nodes(scenario: &mut Scenario, kept: &[u64]) {
    let renamed = |node: &u64| kept.iter().position(|other| other == node).map(|index| index as u64 + 1);
    scenario.nodes = kept.len() as u64;
    for request in &mut scenario.requests {
        request.node = renamed(&request.node).unwrap_or(request.node % scenario.nodes + 1);
    }
    scenario.faults.retain_mut(|fault| {
        fault.nodes = fault.nodes.iter().filter_map(renamed).collect();
        fault.nodes.len() > usize::from(fault.action.is_on_link())
    });
}

/// The most other seeds under which a reduction is tried.
const SEEDS_MAX: u64 = 32;
