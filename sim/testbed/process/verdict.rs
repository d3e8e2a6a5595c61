//! The result of a run, and the wording of its failures.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::scenario::Fault;
use super::trace::{Output, Step, hash_of, line_of};
use crate::exit::{ALL_HELD, GAVE_UP, NOT_DETERMINISTIC, STOPPED};
use crate::panics::Caught;
use crate::time::WorldTime;

/// The result of a run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The failure, or `None` if the run passed.
    pub failure: Option<Failure>,
    /// Number of requests that took effect and were answered in time.
    pub answered: u64,
    /// The marks that the run reached, by name.
    pub marks: BTreeMap<String, MarkCount>,
    /// The faults that took place. An aimed fault has an entry for each node that it struck.
    pub(super) struck: Vec<Fault>,
    /// The aimed faults that found no node before the fault phase ended.
    pub(super) unstruck: Vec<Fault>,
    /// The trace. It ends at the failure.
    pub(super) steps: Vec<Step>,
}

/// The steps of a run that reached one mark.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct MarkCount {
    /// Their number.
    pub count: u64,
    /// The index of the first one in the trace.
    pub first_step: u64,
}

/// The reason why a run failed.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Failure {
    /// The name of an invariant, such as `Linearizable` or `Heals`, or a word such as `panic`.
    pub kind: &'static str,
    /// The exit status of the commands.
    pub exit: u8,
    /// The simulated time.
    pub at: Duration,
    /// The node that failed, if it is known.
    pub node: Option<u64>,
    /// The observation, as a sentence.
    pub what: String,
    /// The statement of the violated invariant.
    pub(super) promise: Option<&'static str>,
    /// The file and line of a panic.
    pub(super) site: String,
    /// The ids of the requests that show the failure, and a diagram of them.
    pub(super) requests: Vec<u64>,
    pub(super) diagram: String,
}

impl Report {
    pub(super) fn new(failure: Option<Failure>, answered: u64, struck: Vec<Fault>, steps: Vec<Step>) -> Self {
        let mut marks = BTreeMap::new();
        for (index, step) in (0..).zip(&steps) {
            for output in &step.outputs {
                if let Output::Mark(name) = output {
                    marks.entry(name.clone()).or_insert(MarkCount { count: 0, first_step: index }).count += 1;
                }
            }
        }
        Self { failure, answered, marks, struck, unstruck: Vec::new(), steps }
    }

    /// Returns the exit status for this run.
    pub fn exit_code(&self) -> u8 {
        self.failure.as_ref().map_or(ALL_HELD, |failure| failure.exit)
    }

    /// Returns the trace, one line for each step up to the failure.
    pub fn trace(&self) -> impl Iterator<Item = String> {
        self.steps.iter().map(Step::to_string)
    }

    pub(super) fn hash(&self) -> u64 {
        hash_of(&self.steps)
    }

    /// Returns the time at which the run ended or failed.
    pub(super) fn end_ns(&self) -> u64 {
        let last_ns = self.steps.last().map_or(0, |step| step.at_ns);
        self.failure.as_ref().map_or(last_ns, Failure::at_ns)
    }

    /// Returns the failure without its diagram, which may quote the output of a real program.
    fn comparable_failure(&self) -> Option<Failure> {
        self.failure.clone().map(|failure| Failure { diagram: String::new(), ..failure })
    }

    /// Fails this run if `again`, a second run of its scenario, differs from it.
    pub(super) fn compared_with(mut self, again: &Self) -> Self {
        let same = self.steps.iter().zip(&again.steps).take_while(|(one, other)| one == other).count();
        let one = self.steps.get(same);
        let other = again.steps.get(same);
        let payloads = one.zip(other).and_then(|(one, other)| differing_payloads(one, other));
        let (at_ns, what) = match one.or(other) {
            Some(step) => {
                let [one, other] =
                    [one, other].map(|step| step.map_or("it ends".to_owned(), Step::to_string));
                (
                    step.at_ns,
                    format!("two runs differ at step {}. One has: {one}. The other: {other}", same + 1),
                )
            }
            None if self.comparable_failure() == again.comparable_failure() => return self,
            None => {
                let [one, other] = [&self.failure, &again.failure]
                    .map(|failure| failure.as_ref().map_or("it passes".to_owned(), Failure::to_string));
                (self.end_ns(), format!("two runs end differently. One has: {one}. The other: {other}"))
            }
        };
        self.steps.truncate(same + 1);
        let failure = Failure::new("not deterministic", NOT_DETERMINISTIC, at_ns, what);
        self.failure = Some(Failure { diagram: payloads.unwrap_or_default(), ..failure });
        self
    }
}

/// Shows the first bytes in which the messages of two steps differ.
fn differing_payloads(one: &Step, other: &Step) -> Option<String> {
    let (one, other) = payloads_of(one).zip(payloads_of(other)).find(|(one, other)| one != other)?;
    let same = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let start = same.saturating_sub(CONTEXT_BYTES);
    let [one, other] =
        [one, other].map(|bytes| bytes[start..bytes.len().min(same + CONTEXT_BYTES)].escape_ascii());
    Some(format!(
        "  from byte {start}, one run sends: {one}\n  from byte {start}, the other:     {other}\n  \
         if a library reads the real clock or the system's randomness, add `chronon_testbed::seed_getrandom!();`\n"
    ))
}

fn payloads_of(step: &Step) -> impl Iterator<Item = &[u8]> {
    step.outputs.iter().filter_map(|output| match output {
        Output::Send { sent, .. } => sent.payload.as_deref(),
        _ => None,
    })
}

impl Failure {
    pub(super) fn new(kind: &'static str, exit: u8, at_ns: u64, what: String) -> Self {
        let at = Duration::from_nanos(at_ns);
        let site = String::new();
        let diagram = String::new();
        Self { kind, exit, at, node: None, what, promise: None, site, requests: Vec::new(), diagram }
    }

    pub(super) fn panic(caught: Caught, at_ns: u64, node: Option<u64>) -> Self {
        Self { node, site: caught.site, ..Self::new("panic", STOPPED, at_ns, line_of(&caught.message)) }
    }

    pub(super) fn gave_up(at_ns: u64, what: String) -> Self {
        Self::new("gave up", GAVE_UP, at_ns, what)
    }

    /// Returns true if both failures violate the same invariant, or panic at the same line.
    pub fn is_like(&self, other: &Self) -> bool {
        (self.kind, self.exit, &self.site) == (other.kind, other.exit, &other.site)
    }

    pub(super) fn at_ns(&self) -> u64 {
        self.at.as_nanos() as u64
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", WorldTime::from_nanos(self.at_ns()), self.kind)?;
        self.node.map_or(Ok(()), |node| write!(f, ", node {node}"))?;
        write!(f, ": {}", self.what)
    }
}

/// The bytes that a verdict shows on each side of a difference.
const CONTEXT_BYTES: usize = 40;
