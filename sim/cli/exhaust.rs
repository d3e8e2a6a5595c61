//! `chronon-sim exhaust`: tries every crash of a scenario or of a small built-in cluster.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use clap::Args;

use super::interrupt::{self, INTERRUPTED};
use super::print;
use super::subject::load_scenario;
use super::verdict::print_record;
use crate::run::{ALL_HELD, NOTHING_COMPARED, Report, Simulation};
use crate::search::exhaust::{Crashes, Explored, Scope, explore_scope, run_with_crashes, small_run};
use crate::search::swarm::Record;
use crate::search::swarm::record::program;
use crate::time::WorldTime;
use crate::units::{parse_span, plural, show_span};
use crate::workload::Workload;

/// Try every possible crash of a small cluster or a scenario.
///
/// Crashes nodes each time a disk accepts or completes an operation, and tries every disk state
/// that the crash can leave. Either one node crashes, before or after it sends the messages of its
/// last step, or all nodes crash together.
///
/// Nothing is random. Each distinct state runs to its end once, under every oracle. The first
/// failure stops the search.
#[derive(Debug, Args)]
pub(super) struct ExhaustArgs {
    /// A scenario file [default: a small cluster with one client].
    file: Option<PathBuf>,
    /// Run all consensus groups under this protocol [default: as the file says, else vsr].
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Do not crash before this simulated time, such as 1.5s.
    #[arg(long, value_name = "SPAN", default_value = "0s", value_parser = parse_span)]
    from: u64,
    /// Number of nodes in the small cluster.
    #[arg(long, value_name = "N", default_value = "1", conflicts_with = "file", value_parser = clap::value_parser!(u32).range(1..=3))]
    nodes: u32,
    /// Number of requests that its client sends.
    #[arg(long, value_name = "N", default_value = "8", conflicts_with = "file", value_parser = clap::value_parser!(u64).range(1..=1000))]
    requests: u64,
    /// Maximum number of crashes per run.
    #[arg(long, value_name = "N", default_value = "2", value_parser = clap::value_parser!(u8).range(1..=8))]
    crashes: u8,
    /// Corrupt one part of one disk after the first crash.
    ///
    /// The crash keeps exactly the durable data. Each flush and each manifest copy is then
    /// corrupted in turn, entirely and block by block. Needs consensus groups of at least three
    /// voters, so that peers can repair the damage.
    #[arg(long = "corruption")]
    rot: bool,
    /// Run only these crashes, as printed in a failure's replay command.
    #[arg(long, value_name = "CRASHES", value_parser = Crashes::parse)]
    only: Option<Crashes>,
    /// Print the trace, one line per step.
    #[arg(long, requires = "only")]
    trace: bool,
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

/// Runs the search, or the crashes of `--only`, and returns the exit status.
pub(super) fn run<A, W>(simulation: &Simulation<A, W>, args: &ExhaustArgs, json: bool) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let config = match &args.file {
        Some(file) => {
            let scenario = load_scenario(file, simulation.kinds())?;
            // The scenario must pass without crashes. Its expectations do not apply to the runs
            // with crashes.
            let report = scenario.judge(simulation.run(scenario.run_config_under(args.consensus), None));
            if report.cause.is_some() {
                print_record(
                    &Record::of_scenario(&report, &scenario.name, &args.of()).under(args.consensus),
                    json,
                );
                return Ok(report.exit_code());
            }
            scenario.run_config_under(args.consensus)
        }
        None => {
            small_run(args.nodes, args.requests, simulation.kinds()).under(args.consensus.unwrap_or_default())
        }
    };
    let from = WorldTime::from_nanos(args.from);
    if args.from >= config.faults_ns {
        let end = show_span(config.faults_ns);
        return Err(format!(
            "--from {}: crashes are injected only in the first {end} of this run; choose an earlier time",
            show_span(args.from)
        ));
    }
    if args.rot && config.groups.iter().any(|init| init.voters.len() < 3) {
        return Err(
            "--corruption needs groups of at least three voters, so that peers can repair the damage; try --nodes 3"
                .to_owned(),
        );
    }
    let scope = Scope { config, from, crashes: usize::from(args.crashes), rot: args.rot };
    if let Some(crashes) = &args.only {
        let nodes = scope.config.nodes.len();
        if let Some(place) = crashes.places().find(|place| *place >= nodes) {
            return Err(format!(
                "--only {crashes}: there is no node {}; the cluster has {}",
                place + 1,
                plural(nodes, "node")
            ));
        }
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        let mut tell = |line: &str| print::exit_on_error(writeln!(out, "{line}"));
        let tell: Option<&mut dyn FnMut(&str)> = if args.trace { Some(&mut tell) } else { None };
        let report = run_with_crashes(simulation, &scope, crashes, tell);
        print::exit_on_error(out.flush());
        drop(out);
        print_record(&args.record(&report, crashes), json);
        return Ok(report.exit_code());
    }
    let stop = interrupt::flag()?;
    let began = Instant::now();
    let found = explore_scope(simulation, &scope, super::jobs(args.jobs), &stop);
    let wall = began.elapsed().as_secs_f64();
    let failure = found.failure.as_ref().map(|(crashes, report)| args.record(report, crashes));
    if let Some(record) = &failure {
        print_record(record, json);
    }
    let Explored { states, cut_short, .. } = found;
    let held = if states == 0 { NOTHING_COMPARED } else { ALL_HELD };
    let exit = failure.map_or(held, |record| record.exit);
    if json {
        println!(
            "{}",
            serde_json::json!({
                "type": "exhausted", "of": args.of(), "crashes_max": scope.crashes,
                "consensus": scope.config.common_consensus().map(Protocol::name),
                "states": states, "cut_short": cut_short, "wall_secs": wall, "exit": exit,
            })
        );
    } else {
        let cut = if cut_short {
            "; some crashes had too many possible disk states to try all of them"
        } else {
            ""
        };
        let verdict = match exit {
            _ if found.failure.is_some() => "FAILED",
            _ if stop.load(Ordering::Relaxed) => "INCOMPLETE",
            ALL_HELD => "all held",
            _ => "nothing compared",
        };
        print::verdicts(&format!(
            "{} after crashes, each run to its end: {verdict}, in {wall:.1} s{cut}",
            plural(states, "different state")
        ));
    }
    if stop.load(Ordering::Relaxed) && exit == held {
        eprintln!("{}: stopped before the end, so some crashes were not tried", program());
        return Ok(INTERRUPTED);
    }
    Ok(exit)
}

impl ExhaustArgs {
    /// Returns the arguments that select the cluster or scenario.
    fn of(&self) -> String {
        let Self { file, nodes, requests, .. } = self;
        let small = || format!("--nodes {nodes} --requests {requests}");
        file.as_deref().map_or_else(small, |file: &Path| file.display().to_string())
    }

    fn record(&self, report: &Report, crashes: &Crashes) -> Record {
        let mut record = Record::of_scenario(report, &format!("crashes {crashes}"), "");
        record.replay = format!("{} exhaust {} --only {crashes} --trace", program(), self.of());
        record.under(self.consensus)
    }
}
