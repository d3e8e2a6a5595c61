//! `chronon-sim run`: runs scenario files, each under the protocols that it is meant for.

use std::convert::Infallible;
use std::path::PathBuf;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use chronon_testbed::search::swarm::Junit;
use clap::Args;

use super::subject::load_scenario;
use super::verdict::print_record;
use crate::run::{ALL_HELD, Simulation, gravest};
use crate::scenario::{self, Scenario};
use crate::search::in_order::in_order;
use crate::search::swarm::Record;
use crate::search::swarm::record::program;
use crate::units::plural;
use crate::workload::Workload;

/// Run scenario files.
///
/// A scenario runs under both VSR and Raft, unless it names a protocol, or the messages or coverage
/// marks of one. The Raft run checks only the invariants, and not the file's expectations, unless
/// the file has `consensus = "both"` or --consensus is given.
#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Scenario files, or directories that contain them.
    #[arg(required = true, value_name = "FILE|DIR")]
    paths: Vec<PathBuf>,
    /// Run only under this protocol, and skip the scenarios that need the other.
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Number of threads. The verdicts keep the order of the files.
    #[arg(long, value_name = "J", default_value = "1", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: u16,
    /// Write a JUnit XML report, with a test case for each run.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// Runs the scenarios and returns the exit status.
pub(super) fn run<A, W>(simulation: &Simulation<A, W>, args: &RunArgs, json: bool) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let listings = Vec::from_iter(args.paths.iter().map(|path| scenario::files_of(path)));
    if let Some(path) = &args.junit {
        Junit::prepare(path, program(), &Vec::from_iter(listings.iter().flatten().flatten()))?;
    }
    let mut files = Vec::new();
    for listing in listings {
        files.extend(listing?);
    }
    // Load all files before the first run, so that a mistake in the last one is reported at once.
    let load = |file| load_scenario(file, simulation.kinds());
    let scenarios = files.iter().map(|file| load(file)).collect::<Result<Vec<_>, _>>()?;
    let mut runs = Vec::new();
    for (index, scenario) in scenarios.iter().enumerate() {
        runs.extend(runs_of(scenario, args.consensus).into_iter().map(|consensus| (index, consensus)));
    }
    let run = |place: usize, _| {
        let (index, consensus) = runs[place];
        let scenario = &scenarios[index];
        let mut report = simulation.execute_and_confirm(scenario.run_config_under(consensus));
        let mut waived = Vec::new();
        if args.consensus.is_some() || scenario.has_expectations_for(consensus) {
            report = scenario.judge(report);
        } else if report.cause.is_none() {
            waived = scenario.unmet(&report);
        }
        let file = files[index].display().to_string();
        Record::of_scenario(&report, &scenario.name, &file).under(consensus).waiving(&waived)
    };
    // The exit status of each scenario that has run, by its index.
    let mut codes: SortedMap<usize, u8> = SortedMap::new();
    let mut junit = Junit::default();
    let Ok(()) = in_order::<_, Infallible>(runs.len(), usize::from(args.jobs), &run, &mut |place, record| {
        print_record(&record, json);
        junit.add(&record);
        let code = codes.entry(runs[place].0).or_insert(ALL_HELD);
        *code = gravest([*code, record.exit]);
        Ok(())
    });
    if let Some(path) = &args.junit {
        junit.write(path, program(), None)?;
    }
    let codes: Vec<u8> = codes.into_values().collect();
    if let Some(protocol) = args.consensus.filter(|_| codes.len() < files.len()) {
        let skipped = format!(
            "--consensus {protocol}: skipped {} for another protocol; `replay FILE --consensus {protocol}` \
             overrides a file's choice",
            plural(files.len() - codes.len(), "scenario")
        );
        if codes.is_empty() {
            return Err(skipped);
        }
        eprintln!("{}: {skipped}", program());
    }
    let failed = codes.iter().filter(|code| **code != ALL_HELD).count();
    if !json {
        println!("{}, {failed} failed", plural(codes.len(), "scenario"));
    }
    Ok(gravest(codes))
}

/// Returns the protocol of each run of `scenario`. `None` stands for the file's own choice.
fn runs_of(scenario: &Scenario, asked: Option<Protocol>) -> Vec<Option<Protocol>> {
    match (scenario.is_for_both_protocols(), asked) {
        (true, None) => Protocol::ALL.iter().copied().map(Some).collect(),
        (false, Some(_)) if scenario.run_config().common_consensus() != asked => Vec::new(),
        _ => vec![asked],
    }
}
