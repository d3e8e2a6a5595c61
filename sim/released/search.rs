//! The released functions that shrink a run and explore its crashes.

use std::sync::atomic::AtomicBool;

use chronon_core::kernel::ChrApplication;

use super::config::{Setup, WorldConfig};
use crate::config::RunConfig;
use crate::run::{Cause, Report, Simulation};
use crate::search::exhaust::{Crashes, Explored, Scope, explore_scope, run_with_crashes, small_run};
use crate::search::shrink::{Effort, Goal, Shrunk, Size, Standing, shrink_with};
use crate::time::WorldTime;
use crate::workload::Workload;

impl Size {
    /// Returns the size of `config`.
    pub fn of_setup(config: impl Into<Setup>) -> Self {
        Self::of_run(&config.into().to_run())
    }

    /// Like [`Self::of_setup`], for a configuration without later settings.
    pub fn of(config: &WorldConfig) -> Self {
        Self::of_setup(config)
    }
}

/// Shrinks `config`, whose failure and failure time are `first`.
///
/// `run` runs a candidate. `tell` is called after each successful reduction. Setting `stop` ends
/// the search.
pub fn shrink_setup(
    run: &(dyn Fn(Setup) -> Report + Sync),
    config: Setup,
    first: (Cause, WorldTime),
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk<Setup> {
    let run = |candidate| run(Setup::of(&candidate));
    shrunk_setup(shrink_with(&run, config.to_run(), first, effort, stop, tell))
}

/// Like [`shrink_setup`], for a [`WorldConfig`] alone.
pub fn shrink(
    run: &(dyn Fn(WorldConfig) -> Report + Sync),
    config: WorldConfig,
    first: (Cause, WorldTime),
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk {
    let Shrunk { config, cause, at, tried, finished } =
        shrink_setup(&|setup| run(setup.world), config.into(), first, effort, stop, tell);
    Shrunk { config: config.world, cause, at, tried, finished }
}

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W>
where
    Self: Sync,
{
    /// Like [`shrink_setup`], but faster: candidates resume from saved worlds, and stop as soon as
    /// their result no longer matters.
    pub fn shrink(
        &self,
        config: Setup,
        first: (Cause, WorldTime),
        effort: Effort,
        stop: &AtomicBool,
        tell: &mut dyn FnMut(Standing),
    ) -> Shrunk<Setup> {
        shrunk_setup(self.shrink_run(config.to_run(), first, Goal::OWN_FAILURE, effort, stop, tell))
    }
}

/// Returns a short run with one client that still exercises every use of the disk.
pub fn little_to_do(nodes: u32, requests: u64, kinds: &[&str]) -> WorldConfig {
    WorldConfig::of(&small_run(nodes, requests, kinds))
}

/// Tries every crash within `scope`, on `jobs` threads.
pub fn explore_setup<A, W>(
    simulation: &Simulation<A, W>,
    scope: &Scope<impl Into<Setup> + Clone>,
    jobs: usize,
    stop: &AtomicBool,
) -> Explored
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    explore_scope(simulation, &scope_of_run(scope.clone()), jobs, stop)
}

/// Like [`explore_setup`], for a configuration without later settings.
pub fn explore<A, W>(simulation: &Simulation<A, W>, scope: &Scope, jobs: usize, stop: &AtomicBool) -> Explored
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    explore_setup(simulation, scope, jobs, stop)
}

/// Runs with exactly these crashes, and passes each trace line to `tell`, if given.
pub fn run_with_setup<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    scope: &Scope<impl Into<Setup> + Clone>,
    crashes: &Crashes,
    tell: Option<&mut dyn FnMut(&str)>,
) -> Report {
    run_with_crashes(simulation, &scope_of_run(scope.clone()), crashes, tell)
}

/// Like [`run_with_setup`], for a configuration without later settings.
pub fn run_with<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    scope: &Scope,
    crashes: &Crashes,
    tell: Option<&mut dyn FnMut(&str)>,
) -> Report {
    run_with_setup(simulation, scope, crashes, tell)
}

fn shrunk_setup(Shrunk { config, cause, at, tried, finished }: Shrunk<RunConfig>) -> Shrunk<Setup> {
    Shrunk { config: Setup::of(&config), cause, at, tried, finished }
}

fn scope_of_run(Scope { config, from, crashes, rot }: Scope<impl Into<Setup>>) -> Scope<RunConfig> {
    Scope { config: config.into().to_run(), from, crashes, rot }
}
