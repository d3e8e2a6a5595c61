//! A guest's swarms, and the merge of their results.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use super::guest::Guest;
use super::record::Record;
use super::session::{Selected, Session};
use super::summary::Summary;
use super::system::Merged;
use crate::exit::ALL_HELD;
use crate::search::results_file::{LineError, read_json, read_lines};
use crate::search::swarm::{self, Campaign, Header, RESULTS, RunRecord, SwarmOptions, Verdicts};
use crate::units::plural;

pub(super) fn run<G: Guest>(
    session: &Session<G>,
    options: &SwarmOptions,
    file: Option<Selected<G::Plan>>,
) -> Result<u8, String> {
    options.run(Guests { session, file, is_stored: options.out.is_some(), header: None }, session.json)
}

pub(super) fn merge<G: Guest>(session: &Session<G>, dirs: &[PathBuf]) -> Result<Merged, String> {
    let mut summary = Summary::default();
    let read = |dir: &Path| read_lines(&dir.join(RESULTS), Guests::<G>::read_header, Record::read);
    let merge = swarm::merge(dirs, read, Header::clone, &mut |record| summary.add_statistics::<G>(record));
    let merge = merge.map_err(|error| error.to_string())?;
    summary.verdicts = merge.verdicts.clone();
    let exit = merge.verdicts.exit_code();
    let text = summary.text(session, exit, None);
    let marks = summary.marks(&session.guest).into_iter();
    Ok(Merged {
        merge,
        program: summary.labels(session).program.to_owned(),
        json: summary.to_json(session, exit, None),
        brief: text.clone(),
        details: text,
        work: plural(summary.steps, "step"),
        unreached: marks.filter(|(_, runs)| *runs == 0).map(|(mark, _)| mark).collect(),
    })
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

    fn seed_timeout(&self) -> Duration {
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
        header.scenario =
            self.file.as_ref().map(|file| hash_of(G::to_toml(&session.with_seed(file, 0).plan)));
        if self.is_stored {
            let code = hash_of_code(&session.sources).map_err(|error| {
                format!("cannot read the program, whose hash identifies its results: {error}")
            })?;
            // One executable may have several guests.
            header.program = hash_of((code, &session.program, &session.suffix));
        }
        self.header = Some(header.clone());
        Ok(header)
    }

    fn run(&self, seed: u64) -> Result<Record, String> {
        let header = self.header.as_ref().expect("the swarm has begun");
        let selected = match &self.file {
            Some(file) => self.session.with_seed(file, seed),
            None => self.session.draw(seed)?,
        };
        let index = (seed - header.start) / header.shard.map_or(1, |shard| shard.of);
        Ok(self.session.run_in_swarm(&selected, index, header.check_determinism))
    }

    /// No hash covers the modules that a program imports, or its environment. So one seed runs again.
    fn confirm(&self, earlier: &[Record]) -> Result<(), String> {
        let Some(stored) = earlier.iter().find(|record| record.exit == ALL_HELD) else { return Ok(()) };
        let again = self.run(stored.seed)?;
        if again.exit == stored.exit && again.trace() == stored.trace() {
            return Ok(());
        }
        Err(format!(
            "seed {} no longer runs as it did, so the program has changed; use another --out directory",
            stored.seed
        ))
    }

    fn hung(&self, seed: u64, timeout: Duration) -> Record {
        match &self.file {
            Some(file) => self.session.hung(&self.session.with_seed(file, seed), seed, timeout),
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
            self.session.print_record(record);
        }
    }

    fn print_summary(&self, summary: &Summary, exit: u8, wall: Duration) {
        summary.print(self.session, exit, Some(wall));
    }
}

/// Hashes the contents of this executable and of `sources`.
fn hash_of_code(sources: &[PathBuf]) -> io::Result<u64> {
    let mut hasher = DefaultHasher::new();
    for path in [&env::current_exe()?].into_iter().chain(sources) {
        let mut file = BufReader::new(fs::File::open(path)?);
        while let bytes @ [_, ..] = file.fill_buf()? {
            hasher.write(bytes);
            let length = bytes.len();
            file.consume(length);
        }
    }
    Ok(hasher.finish())
}

/// The hash may change with the compiler, but only results of one build are compared.
fn hash_of(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}
