//! The released functions that explain a run or record it for an HTML report.

use chronon_core::kernel::ChrApplication;

use super::config::{Setup, WorldConfig};
use crate::report::explain::{Explanation, NoReturn, explain_run, find_no_return};
use crate::report::html::{Picture, watch_run};
use crate::run::{Report, Simulation};
use crate::workload::Workload;

/// Runs `config` and explains the result.
///
/// `judge` may turn a report into a failure, for example because of a scenario's expectations.
/// `tell` is called with the purpose of each finished run, for progress output.
pub fn explain_setup<A, W>(
    simulation: &Simulation<A, W>,
    config: impl Into<Setup>,
    judge: &(dyn Fn(Report) -> Report + Sync),
    jobs: usize,
    tell: &(dyn Fn(&'static str) + Sync),
) -> Explanation
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    explain_run(simulation, &config.into().to_run(), judge, jobs, tell)
}

/// Like [`explain_setup`], for a configuration without later settings.
pub fn explain<A, W>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
    judge: &(dyn Fn(Report) -> Report + Sync),
    jobs: usize,
    tell: &(dyn Fn(&'static str) + Sync),
) -> Explanation
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    explain_setup(simulation, config, judge, jobs, tell)
}

/// Finds the point after which the failure in `report` was unavoidable. Returns `None` if the run
/// passed or its failure cannot be shrunk, such as an unmet expectation.
pub fn point_of_no_return_setup<A, W>(
    simulation: &Simulation<A, W>,
    config: impl Into<Setup>,
    report: &Report,
    jobs: usize,
) -> Option<NoReturn>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    find_no_return(simulation, &config.into().to_run(), report, jobs)
}

/// Like [`point_of_no_return_setup`], for a configuration without later settings.
pub fn point_of_no_return<A, W>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
    report: &Report,
    jobs: usize,
) -> Option<NoReturn>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    point_of_no_return_setup(simulation, config, report, jobs)
}

/// Runs `config` to its end and records it for an HTML report.
pub fn watch_setup<A, W>(simulation: &Simulation<A, W>, config: impl Into<Setup>) -> (Report, Picture)
where
    A: ChrApplication,
    W: Workload<A>,
{
    watch_run(simulation, config.into().to_run())
}

/// Like [`watch_setup`], for a configuration without later settings.
pub fn watch<A, W>(simulation: &Simulation<A, W>, config: WorldConfig) -> (Report, Picture)
where
    A: ChrApplication,
    W: Workload<A>,
{
    watch_setup(simulation, config)
}
