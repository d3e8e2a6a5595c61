//! Shrinks a failing run to a minimal one that fails in the same way, by delta debugging (Zeller
//! and Hildebrandt, 2002).
//!
//! ```text
//! cut the end -> drop groups, clients, changes, nodes -> drop faults -> reset settings
//!   -> weaken faults -> fewer requests -> start earlier -> repeat until nothing changes
//! ```
//!
//! A candidate is accepted if it fails like the original. Random draws are keyed, so the remaining
//! parts behave as before, and most candidates that drop something irrelevant fail at the same
//! step.
//!
//! The reductions that make every later run cheaper come first. Faults are visited from the last to
//! the first, so that each candidate can resume from a world that the previous one saved.

mod candidates;
mod checkpoints;
mod cluster;
mod weaken;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;
use chronon_testbed::search::shrink as engine;

use crate::config::Setup;
use crate::run::{Cause, Simulation};
use crate::time::WorldTime;
use crate::workload::Workload;
use checkpoints::Checkpoints;
pub(crate) use cluster::{Cluster, Goal, Runner, Scope};

/// The resources that shrinking may use.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// Number of threads.
    pub jobs: usize,
    /// The time limit, if any.
    pub time: Option<Duration>,
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest failing run that was found.
    pub config: Setup,
    /// Its failure.
    pub cause: Cause,
    /// The simulated time of the failure.
    pub at: WorldTime,
    /// Number of candidates run.
    pub tried: u64,
    /// True if no further reduction works; false if the search timed out or was stopped.
    pub finished: bool,
}

/// The size of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Size {
    /// Number of planned faults.
    pub faults: usize,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of groups.
    pub groups: usize,
    /// Number of clients.
    pub clients: usize,
}

impl Size {
    /// Returns the size of `config`.
    pub(crate) fn of_run(config: &Setup) -> Self {
        Self {
            faults: config.plan.len(),
            nodes: config.nodes.len(),
            groups: config.groups.len(),
            clients: config.client_ids().len(),
        }
    }
}

/// The progress of shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// The size of the smallest failing run so far.
    pub size: Size,
    /// Number of candidates run.
    pub tried: u64,
}

/// Returns true if a run with this failure can be shrunk without its scenario. Nondeterminism cannot,
/// and an unmet expectation needs the scenario.
pub fn is_shrinkable(cause: &Cause) -> bool {
    matches!(cause, Cause::World(_) | Cause::Panic { .. })
}

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W>
where
    Self: Sync,
{
    /// Shrinks `config`, whose failure and failure time are `first`. Candidates resume from saved worlds, and stop
    /// as soon as their result no longer matters.
    ///
    /// `tell` is called after each successful reduction. Setting `stop` ends the search.
    pub(crate) fn shrink_run(
        &self,
        config: Setup,
        first: (Cause, WorldTime),
        goal: Goal<'_>,
        effort: Effort,
        stop: &AtomicBool,
        tell: &mut dyn FnMut(Standing),
    ) -> Shrunk {
        let new_runner = || -> Runner<'_> {
            let mut checkpoints = Checkpoints::new(self);
            Box::new(move |setup, is_over| checkpoints.run(setup, is_over))
        };
        let shrunk = search(&new_runner, config.clone(), first.clone(), goal, effort, stop, tell);
        let is_stopped = || stop.load(Ordering::Relaxed);
        let fresh = (goal.judge)(self.execute_unless(shrunk.config.clone(), is_stopped));
        if is_stopped() || fresh.cause.is_some_and(|cause| cause.is_like(&shrunk.cause)) {
            return shrunk;
        }
        // The workload reads the fault plan before the run, so saved worlds do not apply to it.
        let new_runner =
            || -> Runner<'_> { Box::new(|setup, is_over| self.execute_unless(setup.clone(), is_over)) };
        search(&new_runner, config, first, goal, effort, stop, tell)
    }
}

fn search<'a>(
    new_runner: &'a (dyn Fn() -> Runner<'a> + Sync),
    config: Setup,
    first: (Cause, WorldTime),
    goal: Goal<'a>,
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk {
    let deadline = effort.time.map(|time| Instant::now() + time);
    let is_over =
        || stop.load(Ordering::Relaxed) || deadline.is_some_and(|deadline| Instant::now() >= deadline);
    let mut tell = |config: &Setup, tried| tell(Standing { size: Size::of_run(config), tried });
    let engine::Smallest { plan, failure: (cause, at), tried, finished } =
        engine::shrink(&Cluster { new_runner, goal }, config, first, effort.jobs, &is_over, &mut tell);
    Shrunk { config: plan, cause, at, tried, finished }
}

#[cfg(test)]
mod tests;
