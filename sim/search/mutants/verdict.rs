//! Results of mutation testing, stored as JSON Lines: a header, then one verdict per mutant.

use chronon_core::types::Protocol;
use serde::{Deserialize, Serialize};

use super::mutant::Mutant;
use crate::config::Search;
use crate::search::consensus_text;
use crate::search::results_file::{LineError, read_json};

/// The first line of a results file. Verdicts are comparable only if their headers are equal.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MutantsHeader {
    #[serde(rename = "type")]
    line: LineOfMutants,
    /// The hash of the source tree.
    pub tree: String,
    /// Seed budget per mutant.
    pub seeds: u64,
    /// Search time limit per mutant.
    pub time_ns: u64,
    /// Shrinking time limit per mutant. `None` if shrinking is off.
    pub shrink_ns: Option<u64>,
    /// True if the exhaustive crash search was used.
    #[serde(default)]
    pub exhaust: bool,
    /// True if only the time until each failure was measured.
    #[serde(default)]
    pub measure: bool,
    /// The search that `--search` selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) search: Option<Search>,
    /// The protocol that was selected for all groups, as by `--consensus`.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "consensus_text")]
    pub consensus: Option<Protocol>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
enum LineOfMutants {
    #[serde(rename = "mutants")]
    Mutants,
}

impl MutantsHeader {
    /// Creates the header for a tree hash and a budget.
    pub fn new(tree: &str, seeds: u64, time_ns: u64, shrink_ns: Option<u64>, exhaust: bool) -> Self {
        Self {
            line: LineOfMutants::Mutants,
            tree: tree.to_owned(),
            seeds,
            time_ns,
            shrink_ns,
            exhaust,
            measure: false,
            search: None,
            consensus: None,
        }
    }

    /// Parses the first line of a results file.
    ///
    /// # Errors
    /// [`LineError`] if the line is not a header.
    pub fn read(line: &[u8]) -> Result<Self, LineError> {
        read_json(line)
    }
}

/// The result of testing one mutant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Verdict {
    #[serde(rename = "type")]
    line: LineOfMutant,
    /// The mutant's name.
    pub name: String,
    /// The hash of the mutant's file.
    pub digest: String,
    /// True if the mutant is harmless and must not be flagged.
    pub equivalent: bool,
    /// The fault or condition that should expose it.
    pub fault: String,
    /// The outcome of the search.
    pub outcome: Outcome,
    /// Seeds tried: up to the lowest failing one, or all. Zero if a scenario or `exhaust` found it.
    pub seeds: u64,
    /// Build time in milliseconds.
    pub build_ms: u64,
    /// Search time in milliseconds, until the bug was found or the search ended.
    pub swarm_ms: u64,
    /// Processor time in milliseconds of the runs up to the first failing one, or of all.
    #[serde(default)]
    pub cpu_ms: u64,
    /// The result of repeating the failing run without the declared fault.
    pub exposed: Exposed,
    /// The result of shrinking the failing run.
    pub smallest: Smallest,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
enum LineOfMutant {
    #[serde(rename = "mutant")]
    Mutant,
}

/// The outcome of the search for a mutant.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// A run failed.
    Found(Finding),
    /// All seeds in the budget passed.
    Survived,
    /// The time limit expired before all seeds had run.
    OutOfTime,
    /// The mutant does not compile. Holds the first compiler error.
    DoesNotBuild(String),
    /// The search was inconclusive: the swarm ended early, or a run gave no result. Holds the
    /// reason.
    Broke(String),
}

/// The failing run with the lowest seed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// The seed.
    pub seed: u64,
    /// The run's exit status.
    pub exit: u8,
    /// The violated invariant, or the kind of failure.
    pub kind: String,
    /// The location at which the failure was detected.
    pub site: String,
    /// A description of the failure.
    pub cause: String,
}

/// Evidence that the declared fault exposes the bug: the same run passes without that fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exposed {
    /// Not checked, for example because the mutant names no removable fault or was not found.
    NotAsked,
    /// The run with this seed passes without the fault.
    Shown(u64),
    /// This many failing runs were tried, and none passed without the fault.
    NotShown(u64),
}

/// The result of shrinking a failing run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Smallest {
    /// Shrinking was not requested, or no run failed.
    NotAsked,
    /// The shrunk run.
    Run(ShrunkRun),
    /// The `shrink` command failed. Holds the reason.
    Failed(String),
}

/// The result line of the `shrink` command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ShrunkRun {
    /// The violated invariant, or the kind of failure.
    pub kind: String,
    /// Number of planned faults.
    pub faults: BeforeAfter,
    /// Shrinking time in seconds.
    pub wall_secs: f64,
    /// True if shrinking ran until nothing more could be removed.
    pub finished: bool,
}

/// A count before and after shrinking.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct BeforeAfter {
    /// The count in the original run.
    pub before: u64,
    /// The count in the shrunk run.
    pub after: u64,
}

impl Verdict {
    /// Creates a verdict with `exposed` and `smallest` set to `NotAsked`.
    pub fn new(
        mutant: &Mutant,
        outcome: Outcome,
        seeds: u64,
        [build_ms, swarm_ms, cpu_ms]: [u64; 3],
    ) -> Self {
        Self {
            line: LineOfMutant::Mutant,
            name: mutant.name.clone(),
            digest: mutant.digest.clone(),
            equivalent: mutant.equivalent.is_some(),
            fault: mutant.fault.clone(),
            outcome,
            seeds,
            build_ms,
            swarm_ms,
            cpu_ms,
            exposed: Exposed::NotAsked,
            smallest: Smallest::NotAsked,
        }
    }

    /// Returns true if a bug was found, or an equivalent mutant survived.
    pub fn is_right(&self) -> bool {
        match self.outcome {
            Outcome::Found(_) => !self.equivalent,
            Outcome::Survived => self.equivalent,
            Outcome::OutOfTime | Outcome::DoesNotBuild(_) | Outcome::Broke(_) => false,
        }
    }

    /// Parses one verdict line.
    ///
    /// # Errors
    /// [`LineError`] if the line is not a verdict.
    pub fn read(line: &[u8]) -> Result<Self, LineError> {
        read_json(line)
    }
}
