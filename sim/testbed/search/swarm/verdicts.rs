//! The failures of many runs, grouped by cause, and the verdict on all of them.

use std::collections::BTreeMap;
use std::fmt;

use super::record::{Failed, RunRecord};
use crate::exit::{CauseKey, NOTHING_COMPARED, gravest, gravity};
use crate::units::plural;

/// The verdicts of a swarm, or of several shards of one. They do not depend on the order of the runs.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Verdicts {
    runs: u64,
    failures: BTreeMap<CauseKey, Failures>,
    pub(super) missing: Option<String>,
}

/// The failures of one cause.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Failures {
    count: u64,
    /// The lowest failing seeds. Never empty.
    first: BTreeMap<u64, Failed>,
}

impl Verdicts {
    /// Adds a run. Returns true if it failed with a new cause.
    pub fn add(&mut self, record: &impl RunRecord) -> bool {
        self.runs += 1;
        let Some(failed) = record.failed() else { return false };
        self.fail(record.seed(), failed)
    }

    /// Adds a failure of a run that is already counted. Returns true if its cause is new.
    pub(super) fn fail(&mut self, seed: u64, failed: Failed) -> bool {
        let failures =
            self.failures.entry(failed.key.clone()).or_insert(Failures { count: 0, first: BTreeMap::new() });
        failures.count += 1;
        failures.first.insert(seed, failed);
        if failures.first.len() > SEEDS_SHOWN_MAX {
            failures.first.pop_last();
        }
        failures.count == 1
    }

    pub fn runs(&self) -> u64 {
        self.runs
    }

    pub fn failed(&self) -> u64 {
        self.failures.values().map(|failures| failures.count).sum()
    }

    /// Describes the planned shards or seeds that have no results.
    pub fn missing(&self) -> Option<&str> {
        self.missing.as_deref()
    }

    /// Returns the exit status of the most severe failure. No runs, or missing results, count as
    /// [`NOTHING_COMPARED`].
    pub fn exit_code(&self) -> u8 {
        let is_whole = self.runs > 0 && self.missing.is_none();
        let failures = self.failures.keys().map(|key| key.exit);
        gravest(failures.chain((!is_whole).then_some(NOTHING_COMPARED)))
    }

    /// Returns the causes by descending severity, and then by descending frequency.
    pub fn causes(&self) -> Vec<(&CauseKey, &Failures)> {
        let mut causes: Vec<_> = self.failures.iter().collect();
        causes.sort_by_key(|(key, failures)| (gravity(key.exit), u64::MAX - failures.count));
        causes
    }
}

impl fmt::Display for Verdicts {
    /// Writes the failures by cause, and then the last line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, failures) in self.causes() {
            failures.show(key, f)?;
        }
        let verdict = match (self.runs, self.failures.is_empty(), &self.missing) {
            (0, ..) => "nothing was run, nothing compared",
            (_, true, None) => "all held",
            (_, true, Some(_)) => "INCOMPLETE",
            (_, false, _) => "FAILED",
        };
        let causes = match self.failures.len() {
            0 => String::new(),
            1 => " of one cause".to_owned(),
            several => format!(" of {several} causes"),
        };
        write!(f, "{}, {} failed{causes}: {verdict}", plural(self.runs, "seed"), self.failed())?;
        self.missing.as_ref().map_or(Ok(()), |missing| write!(f, ", {missing}"))
    }
}

impl Failures {
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the lowest seed and its failure.
    pub fn lowest(&self) -> (u64, &Failed) {
        let (seed, failed) = self.first.first_key_value().expect("a cause has a failure");
        (*seed, failed)
    }

    /// Lists the lowest seeds, followed by `...` if there are more.
    pub fn seeds(&self) -> String {
        let seeds: Vec<String> = self.first.keys().map(u64::to_string).collect();
        let more = if self.count > seeds.len() as u64 { ", ..." } else { "" };
        seeds.join(", ") + more
    }

    /// Returns the message and the replay command of the lowest seed.
    pub fn example(&self) -> (&str, &str) {
        let (_, failed) = self.lowest();
        (&failed.cause, &failed.replay)
    }

    fn show(&self, key: &CauseKey, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CauseKey { exit, kind, site } = key;
        writeln!(f, "FAILED {} x {kind} at {site} (exit {exit}): seeds {}", self.count, self.seeds())?;
        let (cause, replay) = self.example();
        writeln!(f, "  {cause}")?;
        writeln!(f, "  replay: {replay}")
    }

    pub fn to_json(&self, key: &CauseKey) -> serde_json::Value {
        let CauseKey { exit, kind, site } = key;
        let (cause, replay) = self.example();
        serde_json::json!({
            "exit": exit,
            "kind": kind,
            "site": site,
            "count": self.count,
            "first_seeds": self.first.keys().collect::<Vec<_>>(),
            "cause": cause,
            "replay": replay,
        })
    }
}

/// Maximum number of seeds listed per cause.
const SEEDS_SHOWN_MAX: usize = 8;
