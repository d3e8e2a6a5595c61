//! `chronon-sim swarm`: runs many seeds in parallel and summarizes their results.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use clap::Args;

use super::interrupt::{self, INTERRUPTED};
use super::print_record;
use super::progress::Progress;
use crate::config::{BEYOND_BUDGET, Feature};
use crate::run::{Report, Simulation};
use crate::scenario::{Scenario, text_of_run};
use crate::search::results_file::{Results, ResultsError};
use crate::search::swarm::{self, Header, Past, Record, Summary, SwarmPlan, swarm, swarm_of_scenario};
use crate::time::SECOND;
use crate::units::{Shard, parse_seed, parse_span, plural, show_span};
use crate::workload::Workload;

/// Run many seeds, each a random cluster with random faults.
///
/// With FILE, each seed runs that scenario instead: the same cluster, faults and expectations, with
/// other delays, requests and torn writes.
///
/// With --out, each result is appended to DIR/results.jsonl at once, and --resume continues after
/// the last one, however the swarm ended.
///
/// Ctrl-C finishes the runs in progress and prints the summary. The exit status is that of the most
/// severe failure, or 130 if nothing failed. A second Ctrl-C kills the process.
#[derive(Debug, Args)]
pub(super) struct SwarmArgs {
    /// A scenario file to run under each seed.
    #[arg(value_name = "FILE", conflicts_with_all = ["beyond_budget", "fork_share"])]
    file: Option<PathBuf>,
    /// Number of seeds [default: 100, unless --for is given].
    #[arg(long, value_name = "N", conflicts_with = "time", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) seeds: Option<u64>,
    /// Run for this long, such as 10m. With --resume, the time counts from now.
    #[arg(long = "for", id = "time", value_name = "SPAN", value_parser = parse_span)]
    pub(super) time: Option<u64>,
    /// The first seed [default: 1].
    #[arg(long, value_name = "S", value_parser = parse_seed)]
    pub(super) start: Option<u64>,
    /// Run only seeds that damage more disks than the cluster is designed to survive.
    ///
    /// Such a run may stall if it reports the cause, but it must not lose or invent data. These
    /// seeds begin at 0xbad0000000000000, and --start counts from there.
    #[arg(long)]
    beyond_budget: bool,
    /// Run all groups under this protocol [default: each seed draws one, or one per group].
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Add this feature to the seeds that do not draw it. They draw the other features as usual.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["file", "beyond_budget"])]
    profile: Option<Feature>,
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Run shard I of N: the seeds whose remainder modulo N is I - 1.
    #[arg(long, value_name = "I/N", value_parser = Shard::parse)]
    shard: Option<Shard>,
    /// Write each result to DIR/results.jsonl.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Skip the seeds that already have a result in DIR.
    ///
    /// If given, --start, --seeds, --shard, --consensus, --profile and --check-determinism must match
    /// the earlier swarm. Its FILE must be given again. If DIR has no results, a new swarm starts.
    #[arg(long, requires = "out")]
    resume: bool,
    /// Run every seed twice and report the first difference.
    #[arg(long)]
    check_determinism: bool,
    /// Spend this percentage of all steps on forks from moments that reached a rare coverage mark.
    #[arg(long, value_name = "PERCENT", default_value = "0", conflicts_with = "check_determinism")]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=90))]
    fork_share: u8,
    /// Print all statistics and the coverage marks that no run reached. JSON output always has
    /// them.
    #[arg(short, long)]
    verbose: bool,
}

/// Runs the swarm and returns the exit status.
pub(super) fn run<A, W>(simulation: &Simulation<A, W>, args: &SwarmArgs, json: bool) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let scenario = args.file.as_deref().map(|file| Scenario::load(file, simulation.kinds())).transpose()?;
    let (mut results, past) = open(args).map_err(|error| error.to_string())?;
    let header = header_of(args, scenario.as_ref(), past.as_ref())?;
    let simulation = &simulation.with_consensus(header.consensus).with_profile(header.profile)?;
    if let Some(results) = &mut results {
        let ready = match &past {
            Some(past) => results.go_on(past),
            None => results.begin(&header),
        };
        ready.map_err(|error| error.to_string())?;
    }
    let mut summary = Summary::default();
    let plan = plan_of(args, &header, past.as_ref(), &mut summary)?;
    let stop = interrupt::flag()?;
    let began = Instant::now();
    let scenario = scenario.as_ref().zip(args.file.as_deref());
    let broken = run_plan(simulation, scenario, &plan, &stop, results.as_mut(), &mut summary, json);
    let wall = began.elapsed().as_secs_f64();
    if json {
        let mut told = summary.to_json();
        told["wall_secs"] = wall.into();
        println!("{told}");
    } else {
        let text = if args.verbose { summary.to_string() } else { summary.brief().to_string() };
        super::print::verdicts(&format!("{text}, in {wall:.1} s"));
    }
    if scenario.is_some() && summary.faults_skipped() > 0 {
        let skipped = plural(summary.faults_skipped(), "fault");
        eprintln!(
            "{}: skipped {skipped} in all; `replay FILE --seed S` gives the reasons",
            swarm::record::program()
        );
    }
    if let Some(error) = broken {
        return Err(format!("{error}: the swarm was stopped"));
    }
    if stop.load(Ordering::Relaxed) {
        eprintln!(
            "chronon-sim: stopped before the end{}",
            args.out.as_ref().map_or("", |_| "; continue with --resume")
        );
        if summary.failed() == 0 {
            return Ok(INTERRUPTED);
        }
    }
    Ok(summary.exit_code())
}

/// Opens the results file, if `--out` is given, and reads its contents.
fn open(args: &SwarmArgs) -> Result<(Option<Results>, Option<Past>), ResultsError> {
    let Some(dir) = &args.out else { return Ok((None, None)) };
    let (results, past) = swarm::open(dir)?;
    match past {
        Some(Past { path, .. }) if !args.resume => Err(ResultsError::Exists { path }),
        past => Ok((Some(results), past)),
    }
}

/// Builds the swarm's header. Options that are not given keep their values from `past`.
fn header_of(args: &SwarmArgs, scenario: Option<&Scenario>, past: Option<&Past>) -> Result<Header, String> {
    let header = |start, seeds, shard, check_determinism| -> Result<Header, String> {
        let mut header = Header::new(start, seeds, shard, check_determinism).map_err(|error| {
            format!("cannot read this executable, whose hash identifies its results: {error}")
        })?;
        header.consensus = args.consensus.or(past.and_then(|past| past.header.consensus));
        header.profile = args.profile.or(past.and_then(|past| past.header.profile));
        header.scenario = scenario.map(hash_of);
        Ok(header)
    };
    let start = if args.beyond_budget { Some(beyond_budget(args)?) } else { args.start };
    let Some(Past { header: was, path, .. }) = past else {
        let seeds = args.seeds.or(if args.time.is_none() { Some(SEEDS_DEFAULT) } else { None });
        return header(start.unwrap_or(1), seeds, args.shard, args.check_determinism);
    };
    let is = header(
        start.unwrap_or(was.start),
        args.seeds.or(was.seeds),
        args.shard.or(was.shard),
        args.check_determinism || was.check_determinism,
    )?;
    let file = path.display();
    if is.scenario != was.scenario {
        let remedy = match was.scenario {
            Some(_) => "a scenario file; resuming needs that file, unchanged",
            None => "random clusters; omit the scenario file to resume it",
        };
        return Err(format!("{file}: these results are from a swarm of {remedy}"));
    }
    if is.arguments() != was.arguments() {
        let (is, was) = (is.arguments(), was.arguments());
        return Err(format!(
            "{file}: these results are from a swarm with {was}, not {is}; omit the differing options to \
             resume it, or use another --out directory"
        ));
    }
    if is != *was {
        return Err(format!(
            "{file}: these results are from another build (version {}, executable {}), which may run seeds \
             differently; use another --out directory",
            was.version, was.program
        ));
    }
    if is.seeds.is_none() && args.time.is_none() {
        return Err(format!("{file}: this swarm has no seed count; pass --for to set how long it continues"));
    }
    Ok(is)
}

/// Identifies the runs of a scenario, regardless of its file's name, comments and seed.
fn hash_of(scenario: &Scenario) -> String {
    let mut setup = scenario.run_config();
    setup.seed = 0;
    let text = text_of_run(&scenario.name, &setup) + &scenario.expectations();
    blake3::hash(text.as_bytes()).to_hex().as_str().to_owned()
}

/// Returns the first seed for `--beyond-budget`.
fn beyond_budget(args: &SwarmArgs) -> Result<u64, String> {
    let start = BEYOND_BUDGET.start.checked_add(args.start.unwrap_or(1));
    let last = start.and_then(|start| start.checked_add(args.seeds.unwrap_or(SEEDS_DEFAULT) - 1));
    start.filter(|_| last.is_some_and(|last| BEYOND_BUDGET.contains(&last))).ok_or_else(|| {
        format!(
            "--beyond-budget: --start and --seeds must stay below {:#x}",
            BEYOND_BUDGET.end - BEYOND_BUDGET.start
        )
    })
}

fn plan_of(
    args: &SwarmArgs,
    header: &Header,
    past: Option<&Past>,
    summary: &mut Summary,
) -> Result<SwarmPlan, String> {
    let records = past.map_or(&[][..], |past| &past.records);
    for record in records {
        summary.add(record);
    }
    if let Some(Past { path, torn, .. }) = past {
        let torn = if *torn { "; the last line was incomplete, so that seed runs again" } else { "" };
        eprintln!("{}: {} already done{torn}", path.display(), plural(records.len(), "seed"));
    }
    Ok(SwarmPlan {
        seeds: header.seeds()?,
        done: records.iter().map(|record| record.seed).collect(),
        time: args.time.map(Duration::from_nanos),
        jobs: super::jobs(args.jobs),
        check_determinism: header.check_determinism,
        fork_share: args.fork_share,
    })
}

/// Runs the remaining seeds. Returns the error, if a result could not be written.
fn run_plan<A, W>(
    simulation: &Simulation<A, W>,
    scenario: Option<(&Scenario, &Path)>,
    plan: &SwarmPlan,
    stop: &AtomicBool,
    mut results: Option<&mut Results>,
    summary: &mut Summary,
    json: bool,
) -> Option<ResultsError>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let mut progress = Progress::new("seeds", plan.total());
    let began = Instant::now();
    let mut broken = None;
    let tell = |report: &Report| {
        let record = match scenario {
            Some((scenario, file)) => {
                let name = format!("{}, seed {}", scenario.name, report.seed);
                Record::of_scenario(report, &name, &file.display().to_string()).reseeded()
            }
            None => Record::of_seed(report),
        };
        let record = record.under(simulation.consensus()).with_profile(simulation.profile());
        if let Some(results) = &mut results
            && broken.is_none()
            && let Err(error) = results.add(&record)
        {
            broken = Some(error);
            stop.store(true, Ordering::Relaxed);
        }
        // Print only the first failure of each cause. The summary counts the rest.
        if summary.add(&record) || json {
            progress.suspend(|| print_record(&record, json));
        }
        progress.advance(progress_text(summary, plan.time.map(|time| time.saturating_sub(began.elapsed()))));
    };
    match scenario {
        Some((scenario, _)) => swarm_of_scenario(simulation, scenario, plan, stop, tell),
        None => swarm(simulation, plan, stop, tell),
    }
    progress.finish();
    broken
}

fn progress_text(summary: &Summary, left: Option<Duration>) -> String {
    let left = left.map_or_else(String::new, |left| format!(", {} left", show_span(left.as_secs() * SECOND)));
    format!("{} failed, {:.0} s simulated{left}", summary.failed(), summary.simulated_secs())
}

/// The default for `--seeds`.
const SEEDS_DEFAULT: u64 = 100;
