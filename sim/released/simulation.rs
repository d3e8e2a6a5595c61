//! The released methods of [`Simulation`] and [`World`] that take or return a description of a run.

use chronon_core::engine::FormatError;
use chronon_core::kernel::ChrApplication;

use super::config::{Setup, WorldConfig};
use crate::config::Ahead;
use crate::oracle::Oracle;
use crate::run::{Future, Report, Simulation};
use crate::workload::Workload;
use crate::world::World;

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W> {
    /// Draws the run of `seed` for this workload, as `swarm` and `replay` do.
    pub fn setup_of_seed(&self, seed: u64) -> Setup {
        Setup::of(&self.draw_run(seed))
    }

    /// Draws the [`WorldConfig`] of `seed`. Run alone, it lacks the other settings and faults of
    /// [`Self::setup_of_seed`].
    pub fn config_of_seed(&self, seed: u64) -> WorldConfig {
        WorldConfig::of(&self.draw_base(seed))
    }

    /// Creates the world, ready for its first step. `lines` enables trace text.
    ///
    /// # Errors
    /// [`FormatError`] if the cluster's configuration is invalid.
    pub fn world_setup(&self, config: impl Into<Setup>, lines: bool) -> Result<World<A, W>, FormatError> {
        self.new_world(config.into().to_run(), lines)
    }

    /// Runs `config` to its end, and passes each trace line to `tell`, if given.
    pub fn run_setup(&self, config: impl Into<Setup>, tell: Option<&mut dyn FnMut(&str)>) -> Report {
        self.execute(config.into().to_run(), tell)
    }

    /// Runs without trace lines, and stops as soon as `is_over` returns true. The report covers the
    /// run up to that point.
    pub fn run_unless_setup(&self, config: impl Into<Setup>, is_over: impl Fn() -> bool) -> Report {
        self.execute_unless(config.into().to_run(), is_over)
    }

    /// Like [`Self::run_setup`], with `watchers` as additional oracles.
    pub fn run_beside_setup(
        &self,
        config: impl Into<Setup>,
        watchers: Vec<Box<dyn Oracle>>,
        tell: Option<&mut dyn FnMut(&str)>,
    ) -> Report {
        self.execute_beside(config.into().to_run(), watchers, tell)
    }

    /// Runs `config`, and repeats a failed run to rule out nondeterminism ([`Self::confirm_setup`]).
    pub fn run_and_confirm_setup(&self, config: impl Into<Setup>) -> Report {
        self.execute_and_confirm(config.into().to_run())
    }

    /// Reruns `config` if nondeterminism could explain the failure in `report`, and reports
    /// [`crate::run::Cause::NotDeterministic`] if the runs differ.
    ///
    /// An application that reads a clock makes replicas diverge and assertions fail. That must not
    /// be reported as a bug in replication.
    pub fn confirm_setup(&self, report: Report, config: impl Into<Setup>) -> Report {
        self.confirm_failure(report, config.into().to_run())
    }

    /// Runs `config` twice. If the runs differ, the report has the first differing trace line.
    pub fn check_determinism_setup(&self, config: impl Into<Setup>) -> Report {
        self.execute_twice(config.into().to_run())
    }

    /// Runs until nodes have taken `step` steps and all events of that instant are done.
    ///
    /// # Errors
    /// The report of the run, if it ends earlier.
    pub fn run_to_setup(&self, config: impl Into<Setup>, step: u64) -> Result<World<A, W>, Box<Report>> {
        self.execute_to(config.into().to_run(), step)
    }

    /// Returns the run that reproduces one fork from the start.
    ///
    /// # Errors
    /// The report of the run, if it ends before the fork's step.
    pub fn setup_of_future(&self, setup: Setup, future: Future, ahead: Ahead) -> Result<Setup, Box<Report>> {
        self.run_of_fork(setup.to_run(), future, ahead).map(|run| Setup::of(&run))
    }

    /// Runs forks 1 to `count` from `step` on `jobs` threads, and returns their reports in order.
    /// Stops early once `is_enough` accepts a report.
    ///
    /// # Errors
    /// The report of the run, if it ends before `step`.
    pub fn futures_setup(
        &self,
        config: impl Into<Setup>,
        (step, count): (u64, u64),
        ahead: Ahead,
        jobs: usize,
        is_enough: &(dyn Fn(&Report) -> bool + Sync),
    ) -> Result<Vec<Report>, Box<Report>>
    where
        Self: Sync,
    {
        self.execute_forks(&config.into().to_run(), (step, count), ahead, jobs, is_enough)
    }

    /// Like [`Self::setup_of_future`], for a [`WorldConfig`] alone.
    ///
    /// # Errors
    /// The report of the run, if it ends before the fork's step.
    pub fn config_of_future(
        &self,
        config: WorldConfig,
        future: Future,
        ahead: Ahead,
    ) -> Result<WorldConfig, Box<Report>> {
        self.setup_of_future(config.into(), future, ahead).map(|setup| setup.world)
    }

    /// Like [`Self::run_to_setup`], for a configuration without later settings.
    ///
    /// # Errors
    /// The same.
    pub fn run_to(&self, config: WorldConfig, step: u64) -> Result<World<A, W>, Box<Report>> {
        self.run_to_setup(config, step)
    }

    /// Like [`Self::futures_setup`], for a configuration without later settings.
    ///
    /// # Errors
    /// The same.
    pub fn futures(
        &self,
        config: &WorldConfig,
        forks: (u64, u64),
        ahead: Ahead,
        jobs: usize,
        is_enough: &(dyn Fn(&Report) -> bool + Sync),
    ) -> Result<Vec<Report>, Box<Report>>
    where
        Self: Sync,
    {
        self.futures_setup(config, forks, ahead, jobs, is_enough)
    }

    /// Like [`Self::world_setup`], for a configuration without later settings.
    ///
    /// # Errors
    /// The same.
    pub fn world(&self, config: WorldConfig, lines: bool) -> Result<World<A, W>, FormatError> {
        self.world_setup(config, lines)
    }

    /// Like [`Self::run_setup`], for a configuration without later settings.
    pub fn run(&self, config: WorldConfig, tell: Option<&mut dyn FnMut(&str)>) -> Report {
        self.run_setup(config, tell)
    }

    /// Like [`Self::run_unless_setup`], for a configuration without later settings.
    pub fn run_unless(&self, config: WorldConfig, is_over: impl Fn() -> bool) -> Report {
        self.run_unless_setup(config, is_over)
    }

    /// Like [`Self::run_beside_setup`], for a configuration without later settings.
    pub fn run_beside(
        &self,
        config: WorldConfig,
        watchers: Vec<Box<dyn Oracle>>,
        tell: Option<&mut dyn FnMut(&str)>,
    ) -> Report {
        self.run_beside_setup(config, watchers, tell)
    }

    /// Like [`Self::run_and_confirm_setup`], for a configuration without later settings.
    pub fn run_and_confirm(&self, config: WorldConfig) -> Report {
        self.run_and_confirm_setup(config)
    }

    /// Like [`Self::confirm_setup`], for a configuration without later settings.
    pub fn confirm(&self, report: Report, config: WorldConfig) -> Report {
        self.confirm_setup(report, config)
    }

    /// Like [`Self::check_determinism_setup`], for a configuration without later settings.
    pub fn check_determinism(&self, config: WorldConfig) -> Report {
        self.check_determinism_setup(config)
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Creates a world with formatted disks and processes that are about to boot. `lines` enables
    /// trace lines.
    ///
    /// # Errors
    /// [`FormatError`] if the configuration describes an invalid cluster.
    pub fn with_setup(
        config: impl Into<Setup>,
        application: A,
        workload: W,
        oracles: Vec<Box<dyn Oracle>>,
        lines: bool,
    ) -> Result<Self, FormatError> {
        Self::of_run(config.into().to_run(), application, workload, oracles, lines)
    }

    /// Like [`Self::with_setup`], for a configuration without later settings.
    ///
    /// # Errors
    /// The same.
    pub fn new(
        config: WorldConfig,
        application: A,
        workload: W,
        oracles: Vec<Box<dyn Oracle>>,
        lines: bool,
    ) -> Result<Self, FormatError> {
        Self::with_setup(config, application, workload, oracles, lines)
    }

    /// Returns the run's configuration.
    pub fn config(&self) -> &WorldConfig {
        &self.setup().world
    }

    /// Returns the run's complete description.
    pub fn setup(&self) -> &Setup {
        self.released_config.get_or_init(|| Setup::of(self.run_config()))
    }
}
