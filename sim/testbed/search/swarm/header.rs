//! The first line of a swarm's results file, and the rules for resuming the swarm.

use serde::{Deserialize, Serialize};

use super::seeds::Seeds;
use crate::units::Shard;

/// The parameters of a swarm. A swarm can resume only results with an equal header.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "swarm")]
pub struct Header {
    /// The first seed.
    pub start: u64,
    /// The number of seeds, or `None` for no limit.
    pub seeds: Option<u64>,
    #[serde(with = "shard_text")]
    pub shard: Option<Shard>,
    pub check_determinism: bool,
    /// The other options that change the runs, each after a space.
    pub options: String,
    /// The hash of the scenario that ran under each seed, or `None` if the seeds drew their own.
    pub scenario: Option<String>,
    pub version: String,
    /// The hash of the executable. Another build may run the same seed differently.
    pub program: String,
}

impl Header {
    pub fn seeds(&self) -> Result<Seeds, String> {
        Seeds::new(self.start, self.seeds, self.shard)
    }

    /// Returns the command-line options that give this header.
    pub fn arguments(&self) -> String {
        let mut text = format!("--start {}", self.start);
        if let Some(seeds) = self.seeds {
            text += &format!(" --seeds {seeds}");
        }
        if let Some(shard) = self.shard {
            text += &format!(" --shard {shard}");
        }
        if self.check_determinism {
            text += " --check-determinism";
        }
        text + &self.options
    }

    /// Names what the swarm ran. Its results identify a scenario only by a hash.
    pub(super) fn subject(&self) -> String {
        self.scenario
            .as_ref()
            .map_or_else(|| "random clusters".to_owned(), |hash| format!("scenario {hash:.8}"))
    }

    /// Checks that this swarm can continue the results of `earlier`.
    pub(super) fn check_resumes(&self, earlier: &Self, has_time_limit: bool) -> Result<(), String> {
        if self.scenario != earlier.scenario {
            let remedy = match earlier.scenario {
                Some(_) => "a scenario file; resuming needs that file, unchanged",
                None => "random clusters; omit the scenario file to resume it",
            };
            return Err(format!("these results are from a swarm of {remedy}"));
        }
        if self.arguments() != earlier.arguments() {
            let asked = self.arguments();
            let stored = earlier.arguments();
            return Err(format!(
                "these results are from a swarm with {stored}, not {asked}; omit the differing options to \
                 resume it, or use another --out directory"
            ));
        }
        if self != earlier {
            return Err(format!(
                "these results are from another build or program (version {}, executable {}), which may run seeds \
                 differently; use another --out directory",
                earlier.version, earlier.program
            ));
        }
        if self.seeds.is_none() && !has_time_limit {
            return Err("this swarm has no seed count; pass --for to set how long it continues".to_owned());
        }
        Ok(())
    }
}

/// Serializes a shard in the `I/N` form of `--shard`.
pub mod shard_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::units::Shard;

    pub fn serialize<S: Serializer>(shard: &Option<Shard>, to: S) -> Result<S::Ok, S::Error> {
        shard.map(|shard| shard.to_string()).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Shard>, D::Error> {
        let text = Option::<String>::deserialize(from)?;
        text.map(|text| Shard::parse(&text)).transpose().map_err(serde::de::Error::custom)
    }
}

/// The name of the results file in its directory.
pub const RESULTS: &str = "results.jsonl";
/// The name of an empty file beside the results of a swarm without a seed count, until its time is up.
/// It is not a line of the results, because their released readers refuse other kinds of lines.
pub(super) const UNFINISHED: &str = "unfinished";
