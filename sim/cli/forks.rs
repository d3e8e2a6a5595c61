//! `chronon-sim replay SEED|FILE --fork-at STEP --forks K`: runs many forks of one run.

use chronon_core::kernel::ChrApplication;
use chronon_testbed::search::forks::print_forks;

use super::subject::{SubjectArgs, fork_past_end};
use crate::run::Simulation;
use crate::search::swarm::Record;
use crate::workload::Workload;

/// Runs branches 1 to `count` from the fork point, and returns the exit status of the most severe failure.
pub(super) fn run<A, W>(
    simulation: &Simulation<A, W>,
    what: &SubjectArgs,
    count: u64,
    jobs: usize,
    json: bool,
) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let subject = what.find(simulation)?;
    let step = subject.fork_step.ok_or("--forks needs --fork-at")?;
    let reports = simulation.execute_forks(&subject.config, (step, count), subject.ahead(), jobs, &|_| false);
    let reports = reports.map_err(|report| fork_past_end(step, &report))?;
    let records: Vec<Record> =
        reports.into_iter().map(|report| subject.record(&subject.judge(report))).collect();
    Ok(print_forks(&subject.name, step, &records, json))
}
