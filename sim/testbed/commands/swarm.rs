//! The commands `swarm` and `merge` of a guest.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use clap::Args;

use super::guest::Guest;
use super::record::Record;
use super::session::{Overrides, Selected, Session};
use super::summary::Summary;
use crate::search::results_file::{LineError, read_json, read_lines};
use crate::search::swarm::{self, Campaign, Header, Junit, Merge, RESULTS, SwarmOptions, Verdicts};

#[derive(Debug, Default, Args)]
pub(crate) struct SwarmArgs {
    #[command(flatten)]
    pub(super) options: SwarmOptions,
    #[command(flatten)]
    overrides: Overrides,
}

#[derive(Debug, Args)]
pub(crate) struct MergeArgs {
    /// Directories that `swarm --out DIR` wrote.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Write a JUnit XML report, with a test case for each seed.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

impl MergeArgs {
    pub(super) fn prepare_junit(&self, program: &str) -> Result<(), String> {
        let Some(path) = &self.junit else { return Ok(()) };
        Junit::prepare(path, program, &Vec::from_iter(self.dirs.iter().map(|dir| dir.join(RESULTS))))
    }
}

pub(super) fn run<G: Guest>(session: Session<G>, args: &SwarmArgs) -> Result<u8, String> {
    let session = &session.with(&args.overrides)?;
    if args.options.check_determinism {
        session.require_repeatable("--check-determinism")?;
    }
    let file = args.options.file.as_ref().map(|path| session.file(path, "no readable file")).transpose()?;
    args.options
        .run(Guests { session, file, is_stored: args.options.out.is_some(), header: None }, session.json)
}

pub(super) fn merge<G: Guest>(session: &Session<G>, args: &MergeArgs) -> Result<u8, String> {
    let mut summary = Summary::default();
    let read = |dir: &Path| read_lines(&dir.join(RESULTS), Guests::<G>::read_header, Record::read);
    let merged =
        swarm::merge(&args.dirs, read, Header::clone, &mut |record| summary.add_statistics::<G>(record));
    let Merge { coverage, verdicts, junit } = merged.map_err(|error| error.to_string())?;
    if session.json {
        println!("{}", coverage.to_json());
    } else {
        println!("{coverage}");
    }
    let exit = verdicts.exit_code();
    summary.verdicts = verdicts;
    summary.print(session, exit, None);
    if let Some(path) = &args.junit {
        junit.write(path, summary.labels(session).program, summary.verdicts.missing())?;
    }
    Ok(exit)
}

/// A swarm of one guest.
struct Guests<'a, G: Guest> {
    session: &'a Session<G>,
    /// The scenario to run under each seed.
    file: Option<Selected<G::Plan>>,
    is_stored: bool,
    /// Set before the first run.
    header: Option<Header>,
}

impl<G: Guest> Campaign for Guests<'_, G> {
    type Header = Header;
    type Record = Record;
    type Summary = Summary;

    fn read_header(line: &[u8]) -> Result<Header, LineError> {
        let header: Header = read_json(line)?;
        header.seeds().map_err(|what| (1, what))?;
        Ok(header)
    }

    fn read_record(line: &[u8]) -> Result<Record, LineError> {
        Record::read(line)
    }

    fn outline(header: &Header) -> Header {
        header.clone()
    }

    fn program(&self) -> &str {
        &self.session.program
    }

    fn seed_timeout(&self) -> Option<Duration> {
        self.session.seed_timeout
    }

    fn begin(&mut self, mut header: Header, earlier: Option<&Header>) -> Result<Header, String> {
        let session = self.session;
        if let Some(earlier) =
            earlier.filter(|earlier| !earlier.options.is_empty() && earlier.options != session.flags)
        {
            return Err(format!(
                "--resume: the earlier swarm ran with{}; give the same options",
                earlier.options
            ));
        }
        header.options.clone_from(&session.flags);
        header.scenario = self.file.as_ref().map(|file| hash_of(G::to_toml(&session.reseeded(file, 0).plan)));
        if self.is_stored {
            let executable = env::current_exe().and_then(fs::read).map_err(|error| {
                format!("cannot read this executable, whose hash identifies its results: {error}")
            })?;
            // One executable may have several guests.
            header.program = hash_of((executable, &session.program, &session.suffix));
        }
        self.header = Some(header.clone());
        Ok(header)
    }

    fn run(&self, seed: u64) -> Result<Record, String> {
        let header = self.header.as_ref().expect("the swarm has begun");
        let selected = match &self.file {
            Some(file) => self.session.reseeded(file, seed),
            None => self.session.seed(seed)?,
        };
        let index = (seed - header.start) / header.shard.map_or(1, |shard| shard.of);
        Ok(self.session.run_in_swarm(&selected, index, header.check_determinism))
    }

    fn hung(&self, seed: u64, timeout: Duration) -> Record {
        match &self.file {
            Some(file) => self.session.hung(&self.session.reseeded(file, seed), seed, timeout),
            None => self.session.hung(&self.session.name_seed(seed), seed, timeout),
        }
    }

    fn add(summary: &mut Summary, record: &Record) -> bool {
        summary.add::<G>(record)
    }

    fn verdicts(summary: &Summary) -> &Verdicts {
        &summary.verdicts
    }

    fn print_record(&self, record: &Record) {
        // The text of the summary has the whole verdict of each cause.
        if self.session.json {
            self.session.print(record);
        }
    }

    fn print_summary(&self, summary: &Summary, exit: u8, wall: Duration) {
        summary.print(self.session, exit, Some(wall));
    }
}

/// The hash may change with the compiler, but only results of one build are compared.
fn hash_of(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}
