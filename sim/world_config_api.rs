//! The methods of [`Simulation`] that take a plain [`WorldConfig`]. Each has a counterpart for a
//! [`crate::config::Setup`], which also carries the settings that `WorldConfig` has no field for.

use chronon_core::engine::FormatError;
use chronon_core::kernel::ChrApplication;

use crate::config::{Ahead, WorldConfig};
use crate::oracle::Oracle;
use crate::run::{Report, Simulation};
use crate::workload::Workload;
use crate::world::World;

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W> {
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
