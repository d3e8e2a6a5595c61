//! `chronon-sim replay SEED|FILE --fork-at STEP --forks K`: runs many forks of one run.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::ChrApplication;

use super::subject::{SubjectArgs, fork_past_end};
use crate::run::{CauseKey, Simulation, gravest};
use crate::search::swarm::Record;
use crate::units::plural;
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
    if json {
        records.iter().for_each(|record| println!("{}", record.to_line()));
    } else {
        print_causes(&subject.name, step, &records);
    }
    Ok(gravest(records.iter().map(|record| record.exit)))
}

/// Prints the number of failed forks and the first fork of each cause.
fn print_causes(name: &str, step: u64, records: &[Record]) {
    let mut causes: SortedMap<CauseKey, Vec<&Record>> = SortedMap::new();
    for record in records {
        if let Some(key) = record.key() {
            causes.entry(key).or_default().push(record);
        }
    }
    let failed: usize = causes.values().map(Vec::len).sum();
    println!("{name}, from step {step} on: {}, {failed} fail", plural(records.len(), "fork"));
    for (CauseKey { exit, kind, site }, records) in &causes {
        super::print::verdicts(&format!("FAILED {} x {kind} at {site} (exit {exit})", records.len()));
        if let Some(Record { cause: Some(cause), replay, .. }) = records.first() {
            println!("  {cause}\n  replay: {replay}");
        }
    }
}
