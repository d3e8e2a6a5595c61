//! The complete description of a run: cluster, faults and requests.
//!
//! Requests are sent at fixed times, whatever became of the earlier ones. Removing a request or a
//! fault therefore moves nothing else.

mod aim;
mod draw;
mod fault;
mod fault_keys;
mod file;
mod former_dialect;

use std::ops::RangeInclusive;

use super::io::Call;
use super::settings::{Links, Settings};
use super::trace::line_of;
use crate::checker::MODELS;
use crate::checker::anomalies::Workload;
use crate::commands::Size;
use crate::dialect::{Form, text, word};
use crate::env::net::NetModel;
use crate::time::SECOND;
pub(super) use aim::{Aim, Moment, RoleKind};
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
    /// The points at which the run changes its random draws, in the order of their steps.
    pub(super) forks: Vec<Fork>,
    /// In an experiment of `explain`, the node of this step gets nothing from the network or from
    /// clients, from this step on. No file has it.
    pub(super) deaf_from_step: Option<usize>,
}

/// Once the trace has `step` steps, all further draws come from this `branch` of the seed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Fork {
    pub(super) step: u64,
    pub(super) branch: u64,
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
    pub(super) settings: Settings,
    pub(super) invariants: Vec<&'static str>,
}

/// An invalid scenario, name or declaration. Its text gives the cause.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidInput(pub(crate) String);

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
    pub(super) fn size(&self) -> Size {
        let counts =
            vec![(self.nodes as usize, "node"), (self.faults(), "fault"), (self.requests(), "request")];
        Size { counts, options: self.options.clone() }
    }
}

impl Profile {
    /// Checks the guest's declarations against their limits.
    pub(super) fn validate(&self) -> Result<(), String> {
        let Settings { nodes, length, requests, marks, faults, links, check, .. } = &self.settings;
        if nodes.is_empty() || nodes.iter().any(|size| !(1..=NODES_MAX).contains(size)) {
            return Err(format!("Process::NODES is {nodes:?}; list sizes from 1 to {NODES_MAX}"));
        }
        if !(u128::from(SECOND)..=u128::from(SPAN_MAX_NS)).contains(&length.as_nanos()) {
            return Err(format!("Process::LENGTH is {length:?}; 1 second to 1 hour are allowed"));
        }
        if requests.is_empty() || requests.iter().any(|count| *count > DRAWN_REQUESTS_MAX) {
            return Err(format!(
                "Settings::requests is {requests:?}; list counts up to {DRAWN_REQUESTS_MAX}"
            ));
        }
        if let Some(mark) = marks.iter().find(|mark| line_of(mark) != **mark) {
            return Err(format!(
                "the mark `{}` is too long or has control characters; rename it",
                line_of(mark)
            ));
        }
        if *links == Links::Unordered && faults.contains(&"reset") {
            return Err(RESET_NEEDS_ORDER.to_owned());
        }
        faults.iter().try_for_each(|word| one_of("fault", word, &FAULT_WORDS))?;
        let models: Vec<&str> =
            MODELS.into_iter().chain(Workload::ALL.iter().map(|workload| workload.name())).collect();
        check.as_ref().and_then(|check| check.model).map_or(Ok(()), |model| one_of("model", model, &models))
    }
}

/// Checks that `name` is among the `known` names of a `noun`.
pub(crate) fn one_of(noun: &str, name: &str, known: &[&str]) -> Result<(), String> {
    match known {
        _ if known.contains(&name) => Ok(()),
        [] => Err(format!("unknown {noun} `{name}`; this process declares none")),
        _ => Err(format!("unknown {noun} `{name}`; expected one of {}", known.join(", "))),
    }
}

pub(crate) fn within<T: PartialOrd + std::fmt::Display>(
    key: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    if range.contains(&value) {
        return Ok(value);
    }
    Err(format!("{key} is {value}; {} to {} are allowed", range.start(), range.end()))
}

const RESET_NEEDS_ORDER: &str = "the fault `reset` needs ordered links; remove it, or set Settings::links";
/// Leaves room below [`REQUEST_ID_MAX`] for the rest of the last burst.
const DRAWN_REQUESTS_MAX: usize = 9000;
const NODES_MAX: u64 = 9;
const SPAN_MAX_NS: u64 = 3600 * SECOND;
/// The highest id of a planned request. The requests of the healing phase come after it.
pub(super) const REQUEST_ID_MAX: u64 = 10_000;

/// Returns the form of one of the `known` names of a `noun`. Without those, it takes any.
fn name<'a>(noun: &'static str, known: Option<&Vec<&'static str>>) -> Form<'a, String> {
    known.map_or_else(text, |known| word(noun, known.iter().map(|name| ((*name).to_owned(), *name))))
}
