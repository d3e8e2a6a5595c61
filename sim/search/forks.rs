//! Forks: different continuations of a run from one step. The API also calls them futures.
//!
//! ```text
//! seed -- step --*-- branch 1 -> report
//!                |-- branch 2 -> report
//!                '-- branch 3 -> report
//! ```
//!
//! Each branch makes new random draws. For a seed that includes the remaining faults; a scenario
//! keeps its written ones. A fork continues from a clone of the world. It equals the run of a
//! configuration with a [`crate::config::Fork`], so it can be replayed, shrunk and explained like
//! any run.

use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::search::forks::run_branches;

use crate::config::{Ahead, Setup};
use crate::run::{Cause, Future, Report, Simulation};
use crate::workload::Workload;
use crate::world::World;

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W> {
    /// Runs until nodes have taken `step` steps and all events of that instant are done.
    ///
    /// # Errors
    /// The report of the run, if it ends earlier.
    pub(crate) fn execute_to(&self, config: Setup, step: u64) -> Result<World<A, W>, Box<Report>> {
        let began = Instant::now();
        let mut world = self.begin(config, Vec::new(), false)?;
        let is_before = |world: &World<A, W>| world.steps() < step || !world.is_between_moments();
        let report = world.run_while(began, &mut None, is_before);
        let has_failed = matches!(report.cause, Some(Cause::World(_) | Cause::Panic { .. }));
        if has_failed || is_before(&world) { Err(Box::new(report)) } else { Ok(world) }
    }

    /// Returns the run that reproduces one fork from the start.
    ///
    /// # Errors
    /// The report of the run, if it ends before the fork's step.
    pub(crate) fn run_of_fork(
        &self,
        setup: Setup,
        Future { step, branch }: Future,
        ahead: Ahead,
    ) -> Result<Setup, Box<Report>> {
        let mut world = self.execute_to(setup, step)?;
        world.fork(branch, ahead);
        Ok(world.run_config().clone())
    }

    /// Runs one fork of `moment` to its end.
    pub fn future(&self, moment: &World<A, W>, branch: u64, ahead: Ahead) -> Report {
        let began = Instant::now();
        let mut world = moment.clone();
        world.fork(branch, ahead);
        let report = world.run_while(began, &mut None, |_| true);
        Report { future: Some(Future { step: moment.steps(), branch }), ..report }
    }

    /// Runs forks 1 to `count` from `step` on `jobs` threads, and returns their reports in order.
    /// Stops early once `is_enough` accepts a report.
    ///
    /// # Errors
    /// The report of the run, if it ends before `step`.
    pub(crate) fn execute_forks(
        &self,
        config: &Setup,
        (step, count): (u64, u64),
        ahead: Ahead,
        jobs: usize,
        is_enough: &(dyn Fn(&Report) -> bool + Sync),
    ) -> Result<Vec<Report>, Box<Report>>
    where
        Self: Sync,
    {
        let reach = || self.execute_to(config.clone(), step);
        run_branches(count, jobs, &reach, &|moment, branch| self.future(moment, branch, ahead), is_enough)
    }
}

#[cfg(test)]
mod tests {

    use crate::config::Ahead;
    use crate::forgetful::failing;

    use crate::config::Search;
    use crate::standard;

    #[test]
    fn a_fork_is_reproduced_from_its_seed_step_and_branch() {
        let simulation = standard::searching(Search::Consensus);
        let config = simulation.setup_of_seed(10);
        let all = simulation
            .execute_forks(&config, (3_000, 4), Ahead::Drawn, 2, &|_| false)
            .expect("the run reaches the fork step");
        let branches: Vec<_> =
            all.iter().filter_map(|report| report.future).map(|future| future.branch).collect();
        assert_eq!(branches, [1, 2, 3, 4]);
        let future = all[2].future.expect("the run is a fork");
        let again =
            simulation.run_of_fork(config, future, Ahead::Drawn).expect("the run reaches the fork step");
        let again = simulation.run(again, None);
        assert_eq!((again.hash, &again.cause), (all[2].hash, &None));
    }

    #[test]
    fn a_run_that_ends_before_the_fork_step_has_no_forks() {
        let (simulation, config) = failing();
        let end = simulation.run(config.clone(), None);
        let over = simulation
            .execute_forks(&config, (end.steps + 1, 2), Ahead::Drawn, 2, &|_| false)
            .expect_err("it fails");
        assert_eq!((over.cause, over.hash), (end.cause, end.hash));
    }
}
