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

use std::sync::atomic::Ordering;
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::commands::ShrinkLimits;
use chronon_testbed::search::shrink as engine;

use crate::config::Setup;
use crate::run::{Cause, Simulation};
use crate::time::WorldTime;
use crate::workload::Workload;
use checkpoints::Checkpoints;
pub(crate) use cluster::{Cluster, Goal, Runner, Scope};

/// The smallest failing run that was found, with its failure and the time of that.
pub(crate) type Smallest = engine::Smallest<Setup, (Cause, WorldTime)>;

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
    /// `tell` is called after each successful reduction, with the number of runs so far.
    pub(crate) fn shrink_run(
        &self,
        config: Setup,
        first: (Cause, WorldTime),
        goal: Goal<'_>,
        limits: ShrinkLimits<'_>,
        tell: &mut dyn FnMut(&Setup, u64),
    ) -> Smallest {
        let new_runner = || -> Runner<'_> {
            let mut checkpoints = Checkpoints::new(self);
            Box::new(move |setup, is_over| checkpoints.run(setup, is_over))
        };
        let shrunk = search(&new_runner, config.clone(), first.clone(), goal, limits, tell);
        let is_stopped = || limits.stop.load(Ordering::Relaxed);
        let fresh = (goal.judge)(self.execute_unless(shrunk.plan.clone(), is_stopped));
        if is_stopped() || fresh.cause.is_some_and(|cause| cause.is_like(&shrunk.failure.0)) {
            return shrunk;
        }
        // The workload reads the fault plan before the run, so saved worlds do not apply to it.
        let new_runner =
            || -> Runner<'_> { Box::new(|setup, is_over| self.execute_unless(setup.clone(), is_over)) };
        search(&new_runner, config, first, goal, limits, tell)
    }
}

fn search<'a>(
    new_runner: &'a (dyn Fn() -> Runner<'a> + Sync),
    config: Setup,
    first: (Cause, WorldTime),
    goal: Goal<'a>,
    limits: ShrinkLimits<'_>,
    tell: &mut dyn FnMut(&Setup, u64),
) -> Smallest {
    let began = Instant::now();
    let is_over = || limits.stop.load(Ordering::Relaxed) || began.elapsed() >= limits.time;
    engine::shrink(&Cluster { new_runner, goal }, config, first, limits.jobs, &is_over, tell)
}

#[cfg(test)]
mod tests;
