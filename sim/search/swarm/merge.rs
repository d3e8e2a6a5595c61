//! Merges the results of several swarms of clusters, such as the shards of one.

use std::fmt;
use std::path::Path;

use chronon_testbed::search::swarm::{self, Coverage, Junit, Merge, Ranges};

use super::results::{Header, read};
use super::summary::Summary;
use crate::search::results_file::ResultsError;

/// The merged results of several swarms.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Merged {
    /// The summary, which counts each seed once.
    pub summary: Summary,
    /// Seeds with a result.
    pub covered: Ranges,
    /// Seeds without a result, between the first and the last that the swarms of one scenario and
    /// protocol planned to run.
    pub gaps: Ranges,
    /// Seeds with more than one result.
    pub overlaps: Ranges,
    coverage: Coverage,
    pub(crate) junit: Junit,
}

/// Reads the results in each of `dirs` and merges them.
///
/// A seed with several results counts once if their traces are equal, and is a failure otherwise. A
/// directory named `lost+found` without readable results is skipped: `merge /results/*` names it on
/// an ext4 volume, where only root may read it.
///
/// Runs of one seed with different protocols, searches, profiles or scenarios are different runs, and all
/// count. Each swarm must be complete by itself: a shard of another one does not stand in for its own.
///
/// # Errors
/// [`ResultsError`] if a directory has no results or an invalid line, or if the results come from
/// different builds.
pub fn merge(dirs: &[impl AsRef<Path>]) -> Result<Merged, ResultsError> {
    let mut summary = Summary::default();
    let Merge { coverage, verdicts, junit } =
        swarm::merge(dirs, read, Header::outline, &mut |record| summary.add_statistics(record))?;
    summary.verdicts = verdicts;
    let Coverage { covered, gaps, overlaps, .. } = coverage.clone();
    Ok(Merged { summary, covered, gaps, overlaps, coverage, junit })
}

impl Merged {
    /// Returns the exit status of the most severe failure. Missing results count as
    /// [`NOTHING_COMPARED`](crate::run::NOTHING_COMPARED).
    pub fn exit_code(&self) -> u8 {
        self.summary.exit_code()
    }

    /// Describes the planned shards or seeds that have no results.
    pub(crate) fn missing(&self) -> Option<String> {
        self.summary.verdicts.missing().map(str::to_owned)
    }

    /// Returns the merge as a JSON object, without the summary.
    pub fn to_json(&self) -> serde_json::Value {
        self.coverage.to_json()
    }

    /// Returns the short form, which has the summary's totals instead of all its statistics.
    pub(crate) fn brief(&self) -> impl fmt::Display {
        fmt::from_fn(|f| write!(f, "{}{}", self.coverage, self.summary.brief()))
    }
}

impl fmt::Display for Merged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.coverage, self.summary)
    }
}
