//! The stored result of a guest's run, which is one line of JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::exit::{ALL_HELD, CauseKey};
use crate::search::results_file::{LineError, read_json};
use crate::search::swarm::{Failed, RunRecord};

/// The result of a run, as written to results files and JSON output.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(rename = "type")]
    pub(super) line: LineOfRun,
    pub(super) name: String,
    #[serde(with = "seed_text")]
    pub(super) seed: u64,
    pub(crate) exit: u8,
    pub(super) kind: Option<String>,
    pub(super) site: Option<String>,
    pub(super) cause: Option<String>,
    pub(super) promise: Option<String>,
    pub(super) steps: u64,
    /// The hash of the trace, in hex. Empty if the run hung.
    pub(super) trace: String,
    pub(super) marks: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) mode: Option<String>,
    pub(super) replayable: bool,
    pub(super) replay: String,
    /// The verdict as text output has it.
    pub(super) verdict: String,
    /// The real time of the run. Only swarms measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) wall_us: Option<u64>,
    #[serde(flatten)]
    pub(super) extra: Map<String, Value>,
}

/// The tag that distinguishes a result line from the header line.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) enum LineOfRun {
    #[default]
    #[serde(rename = "run")]
    Run,
}

/// The facts that all runs of a swarm share.
pub(super) struct Labels<'a> {
    /// The start of a printed command.
    pub(super) program: &'a str,
    pub(super) mode: Option<&'a str>,
    pub(super) replayable: bool,
}

impl Labels<'_> {
    /// Returns the end of a verdict's first line, which names the mode if there is one.
    pub(super) fn mode_text(&self) -> String {
        let promise = if self.replayable { "replays exactly" } else { "cannot be replayed" };
        self.mode.map_or_else(String::new, |mode| format!("; {mode} mode, {promise}"))
    }
}

impl Record {
    pub(super) fn labels(&self) -> Labels<'_> {
        let program = self.replay.split_once(" replay ").map_or(self.replay.as_str(), |(start, _)| start);
        Labels { program, mode: self.mode.as_deref(), replayable: self.replayable }
    }

    pub(super) fn read(line: &[u8]) -> Result<Self, LineError> {
        let record: Self = read_json(line)?;
        if record.failed().is_some() == (record.exit == ALL_HELD) {
            let rule = "a failure has kind, site and cause, and a passing run does not";
            return Err((1, format!("invalid result with exit {}: {rule}", record.exit)));
        }
        Ok(record)
    }
}

impl RunRecord for Record {
    fn seed(&self) -> u64 {
        self.seed
    }

    fn title(&self) -> String {
        self.mode.as_ref().map_or_else(|| self.name.clone(), |mode| format!("{} ({mode} mode)", self.name))
    }

    fn trace(&self) -> Option<&str> {
        (self.replayable && !self.trace.is_empty()).then_some(&self.trace)
    }

    fn wall(&self) -> Duration {
        Duration::from_micros(self.wall_us.unwrap_or(0))
    }

    fn failed(&self) -> Option<Failed> {
        Some(Failed {
            key: CauseKey { exit: self.exit, kind: self.kind.clone()?, site: self.site.clone()? },
            cause: self.cause.clone()?,
            replay: self.replay.clone(),
            verdict: Some(self.verdict.clone()),
        })
    }

    fn replay_twice(&self, _options: &str) -> String {
        // The end of the command may belong to a child program.
        self.replay.replacen(" replay ", " replay --check-determinism ", 1)
    }
}

/// Stores a seed as a string, because many readers of JSON round 64-bit numbers.
mod seed_text {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(seed: &u64, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(seed)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        crate::units::parse_seed(&String::deserialize(from)?).map_err(serde::de::Error::custom)
    }
}
