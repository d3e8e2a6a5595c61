//! Swarms: many seeds run in parallel, with their results stored, summarized and merged.
//!
//! ```text
//! Seeds -> swarm -> Report -> Record -> Summary
//!                              |  ^
//!                          results.jsonl
//! ```
//!
//! A [`Record`] is all that is retained of a run, and one line of a results file. Summaries are
//! built only from records, so a resumed or sharded swarm gets the same summary as an uninterrupted
//! one.

mod forking;
mod known;
mod merge;
mod news;
pub(crate) mod record;
mod results;
mod summary;

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::search::swarm::{Event, Schedule, run_seeds};
pub use chronon_testbed::search::swarm::{KnownFailure, Ranges, Seeds};

use crate::config::Setup;
use crate::run::{Report, Simulation};
use crate::scenario::Scenario;
use crate::workload::Workload;

use forking::Forking;
pub use known::Known;
pub use merge::{Merged, merge};
pub use news::News;
pub use record::Record;
pub use results::{Header, Past, open, read};
pub use summary::Summary;

/// The seeds and options of a swarm.
#[derive(Clone, Debug)]
pub struct SwarmPlan {
    /// The seeds.
    pub seeds: Seeds,
    /// Seeds to skip because they already have a result.
    pub done: BTreeSet<u64>,
    /// The time limit, if any.
    pub time: Option<Duration>,
    /// Number of threads.
    pub jobs: usize,
    /// True to run each seed twice and compare the runs.
    pub check_determinism: bool,
    /// Percentage of all steps that is spent on forks.
    pub fork_share: u8,
}

impl SwarmPlan {
    /// Returns the number of seeds left to run, if it is bounded.
    pub fn total(&self) -> Option<u64> {
        self.schedule().total()
    }

    fn schedule(&self) -> Schedule<'_> {
        Schedule { seeds: self.seeds, done: &self.done, time: self.time, jobs: self.jobs, seed_timeout: None }
    }
}

/// Runs a swarm until its seeds or time are used up, or `stop` is set. Passes each report to `tell`
/// as it arrives. After `stop`, each thread finishes its current run.
pub fn swarm<A, W>(
    simulation: &Simulation<A, W>,
    plan: &SwarmPlan,
    stop: &AtomicBool,
    mut tell: impl FnMut(&Report),
) where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let runner = SeedRunner::new(None, plan.check_determinism, plan.fork_share);
    run_seeds(&plan.schedule(), stop, &|seed| runner.run(simulation, seed), &mut |event| match event {
        Event::Finished(report) => tell(&report),
        Event::Hung(_) => unreachable!("the schedule has no timeout"),
    });
}

/// The way in which a swarm runs each seed.
pub(crate) struct SeedRunner {
    /// The scenario to run under each seed, with its expectations. It does not fork.
    pub(crate) scenario: Option<Scenario>,
    pub(crate) check_determinism: bool,
    forking: Option<Forking>,
}

impl SeedRunner {
    pub(crate) fn new(scenario: Option<Scenario>, check_determinism: bool, fork_share: u8) -> Self {
        Self { scenario, check_determinism, forking: (fork_share > 0).then(|| Forking::new(fork_share)) }
    }

    pub(crate) fn run<A: ChrApplication, W: Workload<A>>(
        &self,
        simulation: &Simulation<A, W>,
        seed: u64,
    ) -> Report {
        let execute = |config| match self.check_determinism {
            true => simulation.execute_twice(config),
            false => simulation.execute_and_confirm(config),
        };
        match (&self.scenario, &self.forking) {
            (Some(scenario), _) => {
                scenario.judge(execute(Setup { seed, ..scenario.run_config_under(simulation.consensus()) }))
            }
            (None, Some(forking)) => forking.run(simulation, seed),
            (None, None) => execute(simulation.setup_of_seed(seed)),
        }
    }
}

#[cfg(test)]
mod tests;
