//! The complete description of a run: cluster, faults and requests.
//!
//! Requests are sent at fixed times, whatever became of the earlier ones. Removing a request or a
//! fault therefore moves nothing else.

mod draw;
mod fault;
mod file;

use std::time::Duration;

use super::io::Call;
use crate::env::net::NetModel;
use crate::random::Draw;
use crate::time::SECOND;
use crate::units::plural;
pub(super) use fault::{Action, FAULT_WORDS, Fault};
pub(super) use file::FILE_BYTES_MAX;

/// A run's description. It comes from a seed or a file, and [`Scenario::to_toml`] saves it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Scenario {
    pub(super) seed: u64,
    pub(super) nodes: u64,
    /// The end of the fault phase. No fault lasts beyond it.
    pub(super) length_ns: u64,
    pub(super) heal_ns: u64,
    /// The time for which a client waits.
    pub(super) timeout_ns: u64,
    pub(super) net: NetModel,
    pub(super) sync_ns: u64,
    /// The largest drift of a clock.
    pub(super) drift_ppm: u32,
    pub(super) options: Vec<String>,
    /// The guest's invariants that are not checked.
    pub(super) ignored: Vec<String>,
    pub(super) faults: Vec<Fault>,
    pub(super) requests: Vec<Request>,
}

/// A client's request.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Request {
    pub(super) id: u64,
    pub(super) at_ns: u64,
    pub(super) node: u64,
    pub(super) call: Call,
}

/// The declarations of a guest, from which scenarios are drawn and against which they are checked.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    pub(super) nodes: &'static [u64],
    pub(super) faults: &'static [&'static str],
    pub(super) options: &'static [&'static str],
    pub(super) invariants: Vec<&'static str>,
    pub(super) length: Duration,
    pub(super) call: fn(u64, &mut Draw) -> Option<Call>,
}

/// An invalid scenario, name or declaration. Its text gives the cause.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidInput(pub(super) String);

impl Scenario {
    /// Returns the number of planned faults.
    pub fn faults(&self) -> usize {
        self.faults.len()
    }

    /// Returns the number of planned requests.
    pub fn requests(&self) -> usize {
        self.requests.len()
    }

    /// Describes the size of the run, and its options.
    pub(super) fn size(&self) -> String {
        let counts = [(self.nodes as usize, "node"), (self.faults(), "fault"), (self.requests(), "request")];
        let counts = counts.map(|(count, noun)| plural(count, noun)).join(", ");
        if self.options.is_empty() { counts } else { format!("{counts}, with {}", self.options.join(", ")) }
    }
}

impl Profile {
    /// Checks the guest's declarations against their limits.
    pub(super) fn validate(&self) -> Result<(), String> {
        if self.nodes.is_empty() || self.nodes.iter().any(|nodes| !(1..=NODES_MAX).contains(nodes)) {
            return Err(format!("Process::NODES is {:?}; list sizes from 1 to {NODES_MAX}", self.nodes));
        }
        if !(u128::from(SECOND)..=u128::from(SPAN_MAX_NS)).contains(&self.length.as_nanos()) {
            return Err(format!("Process::LENGTH is {:?}; 1 second to 1 hour are allowed", self.length));
        }
        self.faults.iter().try_for_each(|word| one_of("fault", word, &FAULT_WORDS))
    }
}

/// Checks that `name` is among the `known` names of a `noun`.
pub(super) fn one_of(noun: &str, name: &str, known: &[&str]) -> Result<(), String> {
    match known {
        _ if known.contains(&name) => Ok(()),
        [] => Err(format!("unknown {noun} `{name}`; this process declares none")),
        _ => Err(format!("unknown {noun} `{name}`; expected one of {}", known.join(", "))),
    }
}

const NODES_MAX: u64 = 9;
const SPAN_MAX_NS: u64 = 3600 * SECOND;
/// The highest id of a planned request. The requests of the healing phase come after it.
pub(super) const REQUEST_ID_MAX: u64 = 10_000;
