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
mod ranges;
pub(crate) mod record;
mod results;
mod seeds;
mod summary;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;

use crate::config::RunConfig;
use crate::run::{Report, Simulation};
use crate::scenario::Scenario;
use crate::workload::Workload;

use forking::Forking;
pub use known::{Known, KnownFailure};
pub use merge::{Merged, merge};
pub use news::News;
pub use ranges::Ranges;
pub use record::Record;
pub use results::{Header, Past, open, read};
pub use seeds::Seeds;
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
        let done = self.done.iter().filter(|seed| self.seeds.contains(**seed)).count();
        Some(self.seeds.count()? - done as u64)
    }
}

/// Runs a swarm until its seeds or time are used up, or `stop` is set. Passes each report to `tell`
/// as it arrives. After `stop`, each thread finishes its current run.
pub fn swarm<A, W>(
    simulation: &Simulation<A, W>,
    plan: &SwarmPlan,
    stop: &AtomicBool,
    tell: impl FnMut(&Report),
) where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let forking = (plan.fork_share > 0).then(|| Forking::new(plan.fork_share));
    let run = |seed| match &forking {
        Some(forking) => forking.run(simulation, seed),
        None => run(simulation, plan, simulation.draw_run(seed)),
    };
    run_seeds(plan, stop, &run, tell);
}

/// Like [`swarm`], but runs `scenario` under each seed and checks its expectations. It does not fork.
pub(crate) fn swarm_of_scenario<A, W>(
    simulation: &Simulation<A, W>,
    scenario: &Scenario,
    plan: &SwarmPlan,
    stop: &AtomicBool,
    tell: impl FnMut(&Report),
) where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let run = |seed| {
        let mut setup = scenario.run_config_under(simulation.consensus());
        setup.seed = seed;
        scenario.judge(run(simulation, plan, setup))
    };
    run_seeds(plan, stop, &run, tell);
}

fn run_seeds(
    plan: &SwarmPlan,
    stop: &AtomicBool,
    run: &(dyn Fn(u64) -> Report + Sync),
    mut tell: impl FnMut(&Report),
) {
    let began = Instant::now();
    let over = || stop.load(Ordering::Relaxed) || plan.time.is_some_and(|time| began.elapsed() >= time);
    let seeds = Mutex::new(plan.seeds.iter().filter(|seed| !plan.done.contains(seed)));
    let next = || seeds.lock().unwrap_or_else(PoisonError::into_inner).next();
    thread::scope(|scope| {
        // The channel is bounded, so that an endless swarm cannot pile up reports.
        let (sender, reports) = mpsc::sync_channel(plan.jobs.max(1));
        for _ in 0..plan.jobs.max(1) {
            let sender = sender.clone();
            scope.spawn(move || {
                while !over()
                    && let Some(seed) = next()
                    && sender.send(run(seed)).is_ok()
                {}
            });
        }
        drop(sender);
        for report in reports {
            tell(&report);
        }
    });
}

fn run<A, W>(simulation: &Simulation<A, W>, plan: &SwarmPlan, config: RunConfig) -> Report
where
    A: ChrApplication,
    W: Workload<A>,
{
    if plan.check_determinism {
        simulation.execute_twice(config)
    } else {
        simulation.execute_and_confirm(config)
    }
}

#[cfg(test)]
mod tests;
