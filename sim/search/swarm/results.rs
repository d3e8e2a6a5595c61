//! A swarm's `DIR/results.jsonl`: a header line with its parameters, then one line per run.

use std::path::Path;
use std::{fs, io};

use chronon_core::types::Protocol;
use chronon_testbed::search::swarm::{self, RESULTS, Seeds, shard_text};
use serde::{Deserialize, Serialize};

use super::record::Record;
use crate::config::{Feature, Focus, Search};
use crate::search::consensus_text;
use crate::search::results_file::{self, LineError, Results, ResultsError, read_json, read_lines};
use crate::units::Shard;

/// The parameters of a swarm. A swarm can resume only results with an equal header.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    #[serde(rename = "type")]
    line: LineOfSwarm,
    /// The first seed.
    pub start: u64,
    /// The number of seeds, or `None` for no limit.
    pub seeds: Option<u64>,
    /// The shard, if the swarm runs only one.
    #[serde(with = "shard_text")]
    pub shard: Option<Shard>,
    /// True if each seed ran twice and the runs were compared.
    pub check_determinism: bool,
    /// The protocol that was selected for all groups, as by `--consensus`.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "consensus_text")]
    pub consensus: Option<Protocol>,
    /// The search that `--search` selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) search: Option<Search>,
    /// The feature that `--profile` forced on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) profile: Option<Feature>,
    /// The hash of the scenario that ran under each seed, or `None` for random clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) scenario: Option<String>,
    /// The version of the program.
    pub version: String,
    /// The hash of the executable. Another build may run the same seed differently.
    pub program: String,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
enum LineOfSwarm {
    #[serde(rename = "swarm")]
    Swarm,
}

impl Header {
    /// Creates the header for a swarm of this executable.
    ///
    /// # Errors
    /// If the executable cannot be read.
    pub fn new(
        start: u64,
        seeds: Option<u64>,
        shard: Option<Shard>,
        check_determinism: bool,
    ) -> io::Result<Self> {
        let program = blake3::hash(&fs::read(std::env::current_exe()?)?).to_hex().as_str().to_owned();
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Ok(Self {
            line: LineOfSwarm::Swarm,
            start,
            seeds,
            shard,
            check_determinism,
            consensus: None,
            search: None,
            profile: None,
            scenario: None,
            version,
            program,
        })
    }

    pub(crate) fn read(line: &[u8]) -> Result<Self, LineError> {
        let header: Self = read_json(line)?;
        header.seeds().map_err(|what| (1, what))?;
        Ok(header)
    }

    /// Returns the seeds of the swarm.
    ///
    /// # Errors
    /// If the range is empty or overflows.
    pub fn seeds(&self) -> Result<Seeds, String> {
        Seeds::new(self.start, self.seeds, self.shard)
    }

    pub(crate) fn focus(&self) -> Focus {
        Focus { search: self.search, profile: self.profile }
    }

    /// Returns the command-line options that give this header.
    pub fn arguments(&self) -> String {
        self.outline().arguments()
    }

    /// Returns the parameters in the form that all kinds of swarms share.
    pub(crate) fn outline(&self) -> swarm::Header {
        swarm::Header {
            start: self.start,
            seeds: self.seeds,
            shard: self.shard,
            check_determinism: self.check_determinism,
            options: format!("{}{}", consensus_text::option(self.consensus), self.focus()),
            scenario: self.scenario.clone(),
            version: self.version.clone(),
            program: self.program.clone(),
        }
    }
}

/// The contents of a swarm's results file.
pub type Past = results_file::Past<Header, Record>;

/// Reads the results in `dir`. Returns `None` if there are none.
///
/// # Errors
/// [`ResultsError`] if the file cannot be read or a complete line is invalid.
pub fn read(dir: &Path) -> Result<Option<Past>, ResultsError> {
    read_lines(&dir.join(RESULTS), Header::read, Record::read)
}

/// Opens the results file in `dir` for writing, and reads its contents.
///
/// # Errors
/// [`ResultsError`] if the file cannot be written or read, or another process is writing to it.
pub fn open(dir: &Path) -> Result<(Results, Option<Past>), ResultsError> {
    Results::open(&dir.join(RESULTS), Header::read, Record::read)
}
