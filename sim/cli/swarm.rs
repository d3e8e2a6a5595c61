//! `chronon-sim swarm`: runs many seeds in parallel and summarizes their results.

use std::time::Duration;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use chronon_testbed::search::swarm::{self, Campaign, Failed, SwarmOptions, Verdicts};
use clap::{ArgGroup, Args};
use rustix::time::{ClockId, clock_gettime};

use super::print_record;
use crate::config::{BEYOND_BUDGET, Feature, Focus, Search};
use crate::run::{Cause, Report, Simulation};
use crate::scenario::{Scenario, text_of_run};
use crate::search::results_file::LineError;
use crate::search::swarm::record::program;
use crate::search::swarm::{Header, Record, SeedRunner, Summary};
use crate::units::plural;
use crate::workload::Workload;

/// Run many seeds, each a random cluster with random faults.
///
/// The seeds are divided among searches, which each test some layers. --search selects one.
///
/// With FILE, each seed runs that scenario instead: the same cluster, faults and expectations, with
/// other delays, requests and torn writes.
///
/// With --out, each result is appended to DIR/results.jsonl at once, and --resume continues after
/// the last one, however the swarm ended.
///
/// A seed that runs for 30 minutes counts as hung, unless --seed-timeout sets another limit.
///
/// Ctrl-C finishes the runs in progress and prints the summary. The exit status is that of the most
/// severe failure, or 130 if nothing failed. After 1 s, another Ctrl-C kills the process.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").args(["seeds", "time"]))]
pub(super) struct SwarmArgs {
    #[command(flatten)]
    pub(super) options: SwarmOptions,
    /// Run only seeds that damage more disks than the cluster is designed to survive.
    ///
    /// Such a run may stall if it reports the cause, but it must not lose or invent data. These
    /// seeds begin at 0xbad0000000000000, and --start counts from there.
    #[arg(long, conflicts_with = "file")]
    beyond_budget: bool,
    /// Run all consensus groups under this protocol [default: each seed draws one for all, or one for each].
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Run every seed in this search [default: each seed draws one].
    #[arg(long, value_name = "NAME", conflicts_with_all = ["file", "beyond_budget", "profile"])]
    search: Option<Search>,
    /// Run whole clusters, and add this feature to those that do not draw it. They draw the other features as usual.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["file", "beyond_budget"])]
    profile: Option<Feature>,
    /// Spend this percentage of all steps on forks from moments that reached a rare coverage mark.
    #[arg(long, value_name = "PERCENT", default_value = "0", conflicts_with_all = ["check_determinism", "file"])]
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
    args.options.prepare_junit(program())?;
    let scenario = args
        .options
        .file
        .as_deref()
        .map(|file| super::load_scenario(file, simulation.kinds()))
        .transpose()?;
    let runner = SeedRunner::new(scenario, args.options.check_determinism, args.fork_share);
    args.options
        .run(Clusters { simulation: simulation.with_consensus(args.consensus), runner, args, json }, json)
}

/// A swarm of Chronon clusters.
struct Clusters<'a, A, W> {
    simulation: Simulation<A, W>,
    runner: SeedRunner,
    args: &'a SwarmArgs,
    json: bool,
}

impl<A: ChrApplication, W: Workload<A>> Clusters<'_, A, W> {
    fn record(&self, report: &Report) -> Record {
        let record = match self.runner.scenario.as_ref().zip(self.args.options.file.as_ref()) {
            Some((scenario, file)) => {
                let name = format!("{}, seed {}", scenario.name, report.seed);
                Record::of_scenario(report, &name, &file.display().to_string()).reseeded()
            }
            None => Record::of_seed(report).of_search(self.simulation.search_of(report.seed)),
        };
        record.under(self.simulation.consensus()).with_focus(self.simulation.focus())
    }
}

impl<A: ChrApplication, W: Workload<A>> Campaign for Clusters<'_, A, W>
where
    Simulation<A, W>: Sync,
{
    type Header = Header;
    type Record = Record;
    type Summary = Summary;

    fn read_header(line: &[u8]) -> Result<Header, LineError> {
        Header::read(line)
    }

    fn read_record(line: &[u8]) -> Result<Record, LineError> {
        Record::read(line)
    }

    fn outline(header: &Header) -> swarm::Header {
        header.outline()
    }

    fn program(&self) -> &str {
        program()
    }

    fn seed_timeout(&self) -> Duration {
        SEED_TIMEOUT
    }

    fn begin(&mut self, shared: swarm::Header, earlier: Option<&Header>) -> Result<Header, String> {
        let start = if self.args.beyond_budget { beyond_budget(&self.args.options)? } else { shared.start };
        let mut header =
            Header::new(start, shared.seeds, shared.shard, shared.check_determinism).map_err(|error| {
                format!("cannot read this executable, whose hash identifies its results: {error}")
            })?;
        header.consensus = self.args.consensus.or(earlier.and_then(|header| header.consensus));
        let asked = Focus { search: self.args.search, profile: self.args.profile };
        let focus = if asked == Focus::default() { earlier.map_or(asked, Header::focus) } else { asked };
        header.search = focus.search;
        header.profile = focus.profile;
        header.scenario = self.runner.scenario.as_ref().map(hash_of);
        self.simulation = self.simulation.with_consensus(header.consensus).with_focus(focus)?;
        self.runner.check_determinism = header.check_determinism;
        Ok(header)
    }

    fn run(&self, seed: u64) -> Result<Record, String> {
        let before_us = thread_cpu_us();
        let mut record = self.record(&self.runner.run(&self.simulation, seed));
        record.cpu_us = Some(thread_cpu_us() - before_us);
        Ok(record)
    }

    fn hung(&self, seed: u64, timeout: Duration) -> Record {
        let (key, what) = Failed::hang(timeout);
        let mut record =
            self.record(&Report { wall: timeout, ..Report::of_nothing(seed, 0, 0, Cause::GaveUp { what }) });
        record.exit = key.exit;
        record.kind = Some(key.kind);
        record.site = Some(key.site);
        record
    }

    fn add(summary: &mut Summary, record: &Record) -> bool {
        summary.add(record)
    }

    fn verdicts(summary: &Summary) -> &Verdicts {
        &summary.verdicts
    }

    fn print_record(&self, record: &Record) {
        print_record(record, self.json);
    }

    fn print_summary(&self, summary: &Summary, _exit: u8, wall: Duration) {
        let wall = wall.as_secs_f64();
        if self.json {
            let mut line = summary.to_json();
            line["wall_secs"] = wall.into();
            println!("{line}");
        } else {
            let text = if self.args.verbose { summary.to_string() } else { summary.brief().to_string() };
            if self.runner.scenario.is_some() {
                println!("{}", summary.waits_text());
            }
            super::print::verdicts(&format!("{text}, in {wall:.1} s"));
        }
        if self.runner.scenario.is_some() && summary.faults_skipped() > 0 {
            let skipped = plural(summary.faults_skipped(), "fault");
            eprintln!("{}: skipped {skipped} in all; `replay FILE --seed S` gives the reasons", program());
        }
    }
}

/// Returns the processor time that this thread has used.
fn thread_cpu_us() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    (time.tv_sec * 1_000_000 + time.tv_nsec / 1000).unsigned_abs()
}

/// Identifies the runs of a scenario, regardless of its file's name, comments and seed.
fn hash_of(scenario: &Scenario) -> String {
    let mut setup = scenario.run_config();
    setup.seed = 0;
    let text = text_of_run(&scenario.name, &setup) + &scenario.expectations();
    blake3::hash(text.as_bytes()).to_hex().as_str().to_owned()
}

/// Returns the first seed for `--beyond-budget`.
fn beyond_budget(args: &SwarmOptions) -> Result<u64, String> {
    let start = BEYOND_BUDGET.start.checked_add(args.start.unwrap_or(1));
    let last =
        start.and_then(|start| start.checked_add(args.seeds.unwrap_or(SwarmOptions::SEEDS_DEFAULT) - 1));
    start.filter(|_| last.is_some_and(|last| BEYOND_BUDGET.contains(&last))).ok_or_else(|| {
        format!(
            "--beyond-budget: --start and --seeds must stay below {:#x}",
            BEYOND_BUDGET.end - BEYOND_BUDGET.start
        )
    })
}

/// The default of `--seed-timeout`. The longest seeds take minutes in a debug build on a busy machine.
const SEED_TIMEOUT: Duration = Duration::from_secs(30 * 60);
