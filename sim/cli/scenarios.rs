//! `chronon-sim run`: runs scenario files, each under the protocols that it is meant for.

use std::path::PathBuf;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use clap::Args;

use super::print_record;
use crate::run::{ALL_HELD, Simulation, gravest};
use crate::scenario::{self, Scenario};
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
}

/// Runs the scenarios and returns the exit status.
pub(super) fn run<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    args: &RunArgs,
    json: bool,
) -> Result<u8, String> {
    let mut files = Vec::new();
    for path in &args.paths {
        files.extend(scenario::files_of(path)?);
    }
    // Load all files before the first run, so that a mistake in the last one is reported at once.
    let load = |file| Scenario::load(file, simulation.kinds());
    let scenarios = files.iter().map(|file| load(file)).collect::<Result<Vec<_>, _>>()?;
    let mut codes = Vec::new();
    for (file, scenario) in files.iter().zip(&scenarios) {
        let run_under = |consensus| {
            let mut report = simulation.execute_and_confirm(scenario.run_config_under(consensus));
            if args.consensus.is_some() || scenario.has_expectations_for(consensus) {
                report = scenario.judge(report);
            }
            let record = Record::of_scenario(&report, &scenario.name, &file.display().to_string());
            print_record(&record.under(consensus), json);
            report.exit_code()
        };
        let runs = runs_of(scenario, args.consensus);
        if !runs.is_empty() {
            codes.push(gravest(runs.into_iter().map(run_under)));
        }
    }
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
