//! `chronon-sim exhaust`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use clap::Args;

use super::interrupt::{self, INTERRUPTED};
use super::{print, tell_record};
use crate::run::{ALL_HELD, NOTHING_COMPARED, Report, Simulation};
use crate::scenario::Scenario;
use crate::search::exhaust::{Crashes, Explored, Scope, explore, little_to_do, run_with};
use crate::search::swarm::Record;
use crate::search::swarm::record::program;
use crate::time::WorldTime;
use crate::units::{parse_span, show_span};
use crate::workload::Workload;

/// Every crash there can be in a scenario, or on a small cluster: whenever a disk takes or completes something, with everything that a
/// crash can leave of it.
///
/// No crash is drawn. Each different state is run to its end once, and judged by every oracle; the first failure ends it. One
/// node dies, with and without what it said last, or all at once.
#[derive(Debug, Args)]
pub(super) struct ExhaustArgs {
    /// A scenario file. Without one, a client asks a small cluster for little.
    file: Option<PathBuf>,
    /// No crash before this moment of the run, such as 1.5s.
    #[arg(long, value_name = "SPAN", default_value = "0s", value_parser = parse_span)]
    from: u64,
    /// Nodes of the small cluster.
    #[arg(long, value_name = "N", default_value = "1", conflicts_with = "file", value_parser = clap::value_parser!(u32).range(1..=3))]
    nodes: u32,
    /// Requests of the one client.
    #[arg(long, value_name = "N", default_value = "8", conflicts_with = "file", value_parser = clap::value_parser!(u64).range(1..=1000))]
    requests: u64,
    /// Crashes of one run, at most.
    #[arg(long, value_name = "N", default_value = "2", value_parser = clap::value_parser!(u8).range(1..=8))]
    crashes: u8,
    /// The first crash leaves all that was durable, but for one part of one disk: each flush and each copy of a manifest in turn, as a
    /// whole and block by block. Others must have what is lost: three nodes, or a file with as many voters.
    #[arg(long)]
    rot: bool,
    /// Only these crashes, as a failure names them.
    #[arg(long, value_name = "CRASHES", value_parser = Crashes::parse)]
    only: Option<Crashes>,
    /// Print everything that happens, a line a step.
    #[arg(long, requires = "only")]
    trace: bool,
    /// Threads; one a core when not given.
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

/// Explores, or runs what is named; the exit status is that of the failure, if there is one.
pub(super) fn run<A, W>(simulation: &Simulation<A, W>, args: &ExhaustArgs, json: bool) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let config = match &args.file {
        Some(file) => {
            let scenario = Scenario::load(file, simulation.kinds())?;
            // Whether there is anything to crash in: no crash of ours has to leave what a scenario expects.
            let report = scenario.judge(simulation.run(scenario.config.clone(), None));
            if report.cause.is_some() {
                tell_record(&Record::of_scenario(&report, &scenario.name, &args.of()), json);
                return Ok(report.exit_code());
            }
            scenario.config
        }
        None => little_to_do(args.nodes, args.requests, simulation.kinds()),
    };
    let from = WorldTime::from_nanos(args.from);
    if args.from >= config.faults_ns {
        let end = show_span(config.faults_ns);
        return Err(format!(
            "--from {}: no crash comes after the first {end} of this run",
            show_span(args.from)
        ));
    }
    if args.rot && config.groups.iter().any(|init| init.voters.len() < 3) {
        return Err(
            "--rot needs groups of three voters or more, such as --nodes 3: others must have what is lost"
                .to_owned(),
        );
    }
    let scope = Scope { config, from, crashes: usize::from(args.crashes), rot: args.rot };
    if let Some(crashes) = &args.only {
        let nodes = scope.config.nodes.len();
        if let Some(place) = crashes.places().find(|place| *place >= nodes) {
            return Err(format!("--only {crashes}: there is no node {} among {nodes}", place + 1));
        }
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        let mut tell = |line: &str| print::end_unless(writeln!(out, "{line}"));
        let tell: Option<&mut dyn FnMut(&str)> = if args.trace { Some(&mut tell) } else { None };
        let report = run_with(simulation, &scope, crashes, tell);
        print::end_unless(out.flush());
        drop(out);
        tell_record(&args.record(&report, crashes), json);
        return Ok(report.exit_code());
    }
    let stop = interrupt::flag()?;
    let began = Instant::now();
    let found = explore(simulation, &scope, super::jobs(args.jobs), &stop);
    let wall = began.elapsed().as_secs_f64();
    let failure = found.failure.as_ref().map(|(crashes, report)| args.record(report, crashes));
    if let Some(record) = &failure {
        tell_record(record, json);
    }
    let Explored { states, cut_short, .. } = found;
    let held = if states == 0 { NOTHING_COMPARED } else { ALL_HELD };
    let exit = failure.map_or(held, |record| record.exit);
    if json {
        println!(
            "{}",
            serde_json::json!({
                "type": "exhausted", "of": args.of(), "crashes_max": scope.crashes,
                "states": states, "cut_short": cut_short, "wall_secs": wall, "exit": exit,
            })
        );
    } else {
        let cut = if cut_short { "; at some moments more could be left than was looked at" } else { "" };
        println!("{states} different states after crashes, each run to its end, in {wall:.1} s{cut}");
    }
    if stop.load(Ordering::Relaxed) && exit == held {
        eprintln!("{}: stopped before the end", program());
        return Ok(INTERRUPTED);
    }
    Ok(exit)
}

impl ExhaustArgs {
    /// What is crashed, as on a command line.
    fn of(&self) -> String {
        let Self { file, nodes, requests, .. } = self;
        let small = || format!("--nodes {nodes} --requests {requests}");
        file.as_deref().map_or_else(small, |file: &Path| file.display().to_string())
    }

    fn record(&self, report: &Report, crashes: &Crashes) -> Record {
        let mut record = Record::of_scenario(report, &format!("crashes {crashes}"), "");
        record.replay = format!("{} exhaust {} --only {crashes} --trace", program(), self.of());
        record
    }
}
