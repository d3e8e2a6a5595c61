//! The `swarm` command: stores and resumes results, shows progress, and writes the reports.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;

use super::header::{Header, RESULTS, UNFINISHED};
use super::junit::Junit;
use super::record::{Failed, RunRecord};
use super::verdicts::Verdicts;
use super::workers::{Event, Schedule, run_seeds};
use crate::exit::WRONG_USAGE;
use crate::search::results_file::{LineError, Past, Results, ResultsError};
use crate::terminal::interrupt::{self, INTERRUPTED};
use crate::terminal::jobs;
use crate::terminal::progress::Progress;
use crate::time::SECOND;
use crate::units::{Shard, parse_seed, parse_span, plural, show_span};

// The options that all swarms have. A doc comment here would replace the help of the command.
#[derive(Debug, Default, Args)]
pub struct SwarmOptions {
    /// A scenario file to run under each seed.
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Number of seeds [default: 100, unless --for is given].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// Run for this long, such as 10m. With --resume, the time counts from now.
    #[arg(long = "for", id = "time", value_name = "SPAN", value_parser = parse_span)]
    pub time: Option<u64>,
    /// The first seed [default: 1].
    #[arg(long, value_name = "S", value_parser = parse_seed)]
    pub start: Option<u64>,
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Run shard I of N: the seeds whose remainder modulo N is I - 1.
    #[arg(long, value_name = "I/N", value_parser = Shard::parse)]
    shard: Option<Shard>,
    /// Write each result to DIR/results.jsonl.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Skip the seeds that already have a result in DIR.
    ///
    /// The options that select or change runs must match the earlier swarm, if they are given. Its FILE
    /// must be given again. If DIR has no results, a new swarm starts.
    #[arg(long, requires = "out")]
    resume: bool,
    /// Run every seed twice and report the first difference.
    #[arg(long)]
    pub check_determinism: bool,
    /// Write a JUnit XML report, with a test case for each seed.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Report a seed as hung, and end the swarm, once its run has taken this much real time
    /// [default: 30m for Chronon's cluster, 4h for `exec`, else 2m].
    #[arg(long, value_name = "SPAN", value_parser = parse_timeout)]
    seed_timeout: Option<Duration>,
}

/// The part of a swarm that depends on the simulated system.
pub trait Campaign: Sync {
    /// The first line of the results file.
    type Header: Serialize;
    type Record: RunRecord;
    type Summary: Default;

    fn read_header(line: &[u8]) -> Result<Self::Header, LineError>;
    fn read_record(line: &[u8]) -> Result<Self::Record, LineError>;
    fn outline(header: &Self::Header) -> Header;

    /// Returns the command that starts this program.
    fn program(&self) -> &str;
    /// Returns the default of `--seed-timeout`.
    fn seed_timeout(&self) -> Duration;
    /// Prepares the runs, and completes the `header` that the shared options give.
    fn begin(&mut self, header: Header, earlier: Option<&Self::Header>) -> Result<Self::Header, String>;
    fn run(&self, seed: u64) -> Result<Self::Record, String>;
    /// Checks that the results from before `--resume` still hold, where the header cannot tell.
    fn confirm(&self, _earlier: &[Self::Record]) -> Result<(), String> {
        Ok(())
    }
    /// Returns the record of a run that did not end within `timeout`.
    fn hung(&self, seed: u64, timeout: Duration) -> Self::Record;

    /// Adds a run to the summary. Returns true if it failed with a new cause.
    fn add(summary: &mut Self::Summary, record: &Self::Record) -> bool;
    fn verdicts(summary: &Self::Summary) -> &Verdicts;
    fn print_record(&self, record: &Self::Record);
    fn print_summary(&self, summary: &Self::Summary, exit: u8, wall: Duration);
}

impl SwarmOptions {
    /// The default of `--seeds`.
    pub const SEEDS_DEFAULT: u64 = 100;

    /// Replaces an earlier JUnit report. Call it before [`Self::run`] and anything else that can fail.
    pub fn prepare_junit(&self, program: &str) -> Result<(), String> {
        let Some(path) = &self.junit else { return Ok(()) };
        let results = self.out.as_ref().map(|dir| dir.join(RESULTS));
        Junit::prepare(path, program, &Vec::from_iter(self.file.iter().chain(&results)))
    }

    /// Runs the swarm and returns the exit status. If a run hangs, this ends the process instead.
    pub fn run<C: Campaign>(&self, mut campaign: C, json: bool) -> Result<u8, String> {
        let Opened { header, results, marker, records } = self.open(&mut campaign)?;
        let done: BTreeSet<u64> = records.iter().map(RunRecord::seed).collect();
        let timeout = self.seed_timeout.unwrap_or(campaign.seed_timeout());
        let schedule = Schedule {
            seeds: header.seeds()?,
            done: &done,
            time: self.time.map(Duration::from_nanos),
            jobs: jobs(self.jobs),
            seed_timeout: Some(timeout),
        };
        let stop = interrupt::flag()?;
        let mut collector = Collector {
            campaign: &campaign,
            options: self,
            json,
            stop: &stop,
            began: Instant::now(),
            progress: Progress::new("seeds", schedule.total()),
            results,
            marker,
            summary: C::Summary::default(),
            junit: Junit::default(),
            error: None,
        };
        for record in records {
            collector.count(&record);
        }
        run_seeds(&schedule, &stop, &|seed| campaign.run(seed), &mut |event| match event {
            Event::Finished(Ok(record)) => collector.add(&record),
            Event::Finished(Err(error)) => collector.abort(error),
            Event::Hung(seeds) => {
                for seed in seeds {
                    collector.add(&campaign.hung(seed, timeout));
                }
                stop.store(true, Ordering::Relaxed);
                let exit = collector.finish().unwrap_or_else(|error| {
                    eprintln!("{}: {error}", campaign.program());
                    WRONG_USAGE
                });
                std::process::exit(exit.into());
            }
        });
        collector.finish()
    }

    /// Settles the swarm's parameters, and prepares its files.
    fn open<C: Campaign>(&self, campaign: &mut C) -> Result<Opened<C::Record>, String> {
        let text = |error: ResultsError| error.to_string();
        let path = self.out.as_ref().map(|dir| dir.join(RESULTS));
        let opened = path.as_ref().map(|path| Results::open(path, C::read_header, C::read_record));
        let (mut results, past) = opened.transpose().map_err(text)?.unzip();
        let past = past.flatten();
        if let Some(past) = past.as_ref().filter(|_| !self.resume) {
            return Err(text(ResultsError::Exists { path: past.path.clone() }));
        }
        let earlier = past.as_ref().map(|past| &past.header);
        let stored = campaign.begin(self.header(earlier.map(C::outline).as_ref()), earlier)?;
        let header = C::outline(&stored);
        header.seeds()?;
        if let Some(Past { path, header: earlier, records, torn, .. }) = &past {
            let file = path.display();
            header
                .check_resumes(&C::outline(earlier), self.time.is_some())
                .and_then(|()| campaign.confirm(records))
                .map_err(|error| format!("{file}: {error}"))?;
            let torn = if *torn { "; the last line was incomplete, so that seed runs again" } else { "" };
            eprintln!("{file}: {} already done{torn}", plural(records.len(), "seed"));
        }
        let marker = self.out.as_ref().filter(|_| header.seeds.is_none()).map(|dir| dir.join(UNFINISHED));
        if let Some(path) = &marker {
            fs::write(path, "").map_err(|error| format!("cannot create {}: {error}", path.display()))?;
        }
        match (&mut results, &past) {
            (Some(results), Some(past)) => results.go_on(past).map_err(text)?,
            (Some(results), None) => results.begin(&stored).map_err(text)?,
            (None, _) => {}
        }
        Ok(Opened { header, results, marker, records: past.map_or_else(Vec::new, |past| past.records) })
    }

    /// Builds the shared part of the header. Options that are not given keep their `earlier` values.
    fn header(&self, earlier: Option<&Header>) -> Header {
        let default_seeds = self.time.is_none().then_some(Self::SEEDS_DEFAULT);
        Header {
            start: self.start.or(earlier.map(|header| header.start)).unwrap_or(1),
            seeds: self.seeds.or(earlier.map_or(default_seeds, |header| header.seeds)),
            shard: self.shard.or(earlier.and_then(|header| header.shard)),
            check_determinism: self.check_determinism
                || earlier.is_some_and(|header| header.check_determinism),
            options: String::new(),
            scenario: None,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            program: String::new(),
        }
    }
}

/// A swarm that is ready for its first run.
struct Opened<R> {
    header: Header,
    results: Option<Results>,
    /// The file [`UNFINISHED`], if this swarm has one.
    marker: Option<PathBuf>,
    /// The results from before `--resume`.
    records: Vec<R>,
}

/// The receiver of a swarm's results.
struct Collector<'a, C: Campaign> {
    campaign: &'a C,
    options: &'a SwarmOptions,
    json: bool,
    stop: &'a AtomicBool,
    began: Instant,
    progress: Progress,
    results: Option<Results>,
    marker: Option<PathBuf>,
    summary: C::Summary,
    junit: Junit,
    /// The first error, which has stopped the swarm.
    error: Option<String>,
}

impl<C: Campaign> Collector<'_, C> {
    fn add(&mut self, record: &C::Record) {
        if let Some(results) = &mut self.results
            && let Err(error) = results.add(record)
        {
            self.results = None;
            self.abort(error.to_string());
        }
        if record.failed().is_some_and(|failed| failed.key.kind == Failed::HANGS) {
            self.stop.store(true, Ordering::Relaxed);
        }
        // Print only the first failure of each cause. The summary counts the rest.
        if self.count(record) || self.json {
            self.progress.suspend(|| self.campaign.print_record(record));
        }
        let mut status = format!("{} failed", C::verdicts(&self.summary).failed());
        if let Some(time) = self.options.time {
            let left = Duration::from_nanos(time).saturating_sub(self.began.elapsed());
            status += &format!(", {} left", show_span(left.as_secs() * SECOND));
        }
        self.progress.advance(status);
    }

    /// Returns true if the run failed with a new cause.
    fn count(&mut self, record: &C::Record) -> bool {
        self.junit.add(record);
        C::add(&mut self.summary, record)
    }

    fn abort(&mut self, error: String) {
        self.error.get_or_insert(error);
        self.stop.store(true, Ordering::Relaxed);
    }

    fn finish(&self) -> Result<u8, String> {
        self.progress.finish();
        let program = self.campaign.program();
        let verdicts = C::verdicts(&self.summary);
        let is_stopped = self.stop.load(Ordering::Relaxed);
        if let Some(path) = self.marker.as_ref().filter(|_| !is_stopped) {
            fs::remove_file(path).map_err(|error| format!("cannot remove {}: {error}", path.display()))?;
        }
        let exit = match self.error {
            Some(_) => WRONG_USAGE,
            None if is_stopped && verdicts.failed() == 0 => INTERRUPTED,
            None => verdicts.exit_code(),
        };
        self.campaign.print_summary(&self.summary, exit, self.began.elapsed());
        if let Some(path) = &self.options.junit {
            self.junit.write(path, program, self.error.as_deref().or(is_stopped.then_some(STOPPED_EARLY)))?;
        }
        if let Some(error) = &self.error {
            return Err(format!("{error}: the swarm was stopped"));
        }
        if is_stopped {
            let remedy = if self.options.out.is_some() { "; continue with --resume" } else { "" };
            eprintln!("{program}: {STOPPED_EARLY}{remedy}");
        }
        Ok(exit)
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    match parse_span(text)? {
        0..SECOND => Err(format!("`{text}` is too short: the minimum is 1s")),
        ns => Ok(Duration::from_nanos(ns)),
    }
}

const STOPPED_EARLY: &str = "stopped before the end";
