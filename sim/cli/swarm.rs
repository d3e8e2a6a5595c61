//! The swarms of the cluster: their own flags, and the way in which each seed runs.

use std::time::Duration;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::search::swarm::{self, Campaign, Failed, SwarmOptions, Verdicts};
use clap::Args;
use rustix::time::{ClockId, clock_gettime};

use super::subject::Subject;
use super::verdict::print_record;
use crate::config::{BEYOND_BUDGET, Focus};
use crate::run::{Cause, Report, Simulation};
use crate::scenario::{Scenario, text_of_run};
use crate::search::results_file::LineError;
use crate::search::swarm::record::program;
use crate::search::swarm::{Forking, Header, Record, Summary};
use crate::units::plural;
use crate::workload::Workload;

#[derive(Debug, Args)]
pub(super) struct SwarmFlags {
    /// Run only seeds that damage more disks than the cluster is designed to survive.
    ///
    /// Such a run may stall if it reports the cause, but it must not lose or invent data. These
    /// seeds begin at 0xbad0000000000000, and --start counts from there.
    #[arg(long, conflicts_with_all = ["file", "search", "profile"])]
    beyond_budget: bool,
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
pub(super) fn run<A, W>(
    simulation: &Simulation<A, W>,
    options: &SwarmOptions,
    flags: &SwarmFlags,
    file: Option<Subject>,
    json: bool,
) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let simulation = simulation.with_consensus(simulation.consensus());
    let forking = (flags.fork_share > 0).then(|| Forking::new(flags.fork_share));
    options.run(Clusters { simulation, options, flags, file, forking, twice: false, json }, json)
}

/// A swarm of Chronon clusters.
struct Clusters<'a, A, W> {
    simulation: Simulation<A, W>,
    options: &'a SwarmOptions,
    flags: &'a SwarmFlags,
    /// The scenario to run under each seed.
    file: Option<Subject>,
    forking: Option<Forking>,
    /// True to run each seed twice and compare the runs.
    twice: bool,
    json: bool,
}

impl<A: ChrApplication, W: Workload<A>> Clusters<'_, A, W> {
    fn subject(&self, seed: u64) -> Subject {
        self.file
            .as_ref()
            .map_or_else(|| Subject::of_seed(&self.simulation, seed), |file| file.reseeded(seed))
    }

    fn record(&self, subject: &Subject, report: &Report) -> Record {
        let search = if self.file.is_none() { self.simulation.search_of(report.seed) } else { None };
        subject.record(report).of_search(search)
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
        let start = if self.flags.beyond_budget { beyond_budget(self.options)? } else { shared.start };
        let mut header =
            Header::new(start, shared.seeds, shared.shard, shared.check_determinism).map_err(|error| {
                format!("cannot read this executable, whose hash identifies its results: {error}")
            })?;
        header.consensus = self.simulation.consensus().or(earlier.and_then(|header| header.consensus));
        let asked = self.simulation.focus();
        let focus = if asked == Focus::default() { earlier.map_or(asked, Header::focus) } else { asked };
        header.search = focus.search;
        header.profile = focus.profile;
        header.scenario = self.file.as_ref().and_then(Subject::scenario).map(hash_of);
        self.simulation = self.simulation.with_consensus(header.consensus).with_focus(focus)?;
        self.file = self.file.take().map(|file| file.under(header.consensus));
        self.twice = header.check_determinism;
        Ok(header)
    }

    fn run(&self, seed: u64) -> Result<Record, String> {
        let before_us = thread_cpu_us();
        let subject = self.subject(seed);
        let report = match &self.forking {
            Some(forking) => forking.run(&self.simulation, seed),
            None if self.twice => self.simulation.execute_twice(subject.config.clone()),
            None => self.simulation.execute_and_confirm(subject.config.clone()),
        };
        let mut record = self.record(&subject, &subject.judge(report));
        record.cpu_us = Some(thread_cpu_us() - before_us);
        Ok(record)
    }

    fn hung(&self, seed: u64, timeout: Duration) -> Record {
        let (key, what) = Failed::hang(timeout);
        let report = Report { wall: timeout, ..Report::of_nothing(seed, 0, 0, Cause::GaveUp { what }) };
        let mut record = self.record(&self.subject(seed), &report);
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
            let text = if self.flags.verbose { summary.to_string() } else { summary.brief().to_string() };
            if self.file.is_some() {
                println!("{}", summary.waits_text());
            }
            super::print::verdicts(&format!("{text}, in {wall:.1} s"));
        }
        if self.file.is_some() && summary.faults_skipped() > 0 {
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
