//! The clients' history, and the checks of its safety and progress.
//!
//! Requests and replies take no time, which makes each operation's interval as short as possible
//! and the check as strict as possible. Each request is a process of its own in the history.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{EventKind, History, NO_SUCH_KEY, Value};
use crate::exit::{INVARIANT_BROKE, NOTHING_COMPARED, WRONG_USAGE};
use crate::panics;
use crate::process::history_check::{Finding, HistoryCheck};
use crate::process::io::Call;
use crate::process::settings::Liveness;
use crate::process::trace::{Step, line_of, lines_of};
use crate::process::verdict::Failure;

#[derive(Default)]
pub(super) struct Clients {
    history: History,
    requests: BTreeMap<u64, Progress>,
    /// The calls of the healing phase by name, and the last refusal or timeout of each. A name is
    /// in `served` once a node has executed such a call.
    probed: BTreeMap<String, String>,
    served: BTreeSet<String>,
    /// The best outcome of the requests to each node in the healing phase.
    outcomes: BTreeMap<u64, Outcome>,
    /// The step of each successful reply, in order.
    successes: Vec<usize>,
}

enum Progress {
    /// The client waits. A request of the healing phase has the name of its call.
    Waiting {
        node: u64,
        probe: Option<String>,
    },
    Answered {
        step: usize,
        is_success: bool,
    },
    TimedOut,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Outcome {
    Unanswered,
    Refused,
    Served,
}

impl Clients {
    pub(super) fn ask(&mut self, id: u64, node: u64, call: &Call, is_probe: bool) {
        let key = call.key.as_deref().map_or(Value::Null, Value::from);
        self.history.invoke(id, &call.name, key, call.value.clone()).expect("request ids are unique");
        if is_probe {
            self.outcomes.entry(node).or_insert(Outcome::Unanswered);
            self.probed.entry(call.name.clone()).or_insert_with(|| NO_ANSWER.to_owned());
        }
        self.requests.insert(id, Progress::Waiting { node, probe: is_probe.then(|| call.name.clone()) });
    }

    pub(super) fn was_asked(&self, id: u64) -> bool {
        self.requests.contains_key(&id)
    }

    /// Records a reply that `step` gave. Returns false if the client no longer waits.
    pub(super) fn answer(&mut self, id: u64, result: Result<Value, String>, step: usize) -> bool {
        let Some(Progress::Waiting { node, probe }) = self.requests.get_mut(&id) else { return false };
        if let Some(name) = probe.take() {
            let outcome = match &result {
                Err(reason) if reason != "mismatch" && reason != NO_SUCH_KEY => {
                    self.probed.insert(name, format!("the last refusal was `{reason}`"));
                    Outcome::Refused
                }
                _ => {
                    self.served.insert(name);
                    Outcome::Served
                }
            };
            self.outcomes.insert(*node, outcome.max(self.outcomes[&*node]));
        }
        self.requests.insert(id, Progress::Answered { step, is_success: result.is_ok() });
        self.successes.extend(result.is_ok().then_some(step));
        let recorded = match result {
            Ok(value) => self.history.complete(id, EventKind::Ok, value),
            Err(reason) => self.history.refuse(id, &reason),
        };
        recorded.expect("a waiting request is open in the history");
        true
    }

    /// Returns the number of successful replies in the first `steps` steps.
    pub(super) fn answered(&self, steps: usize) -> u64 {
        self.successes.partition_point(|step| *step < steps) as u64
    }

    /// Returns true if the latest successful reply came from this step.
    pub(super) fn was_served_by(&self, step: usize) -> bool {
        self.successes.last() == Some(&step)
    }

    pub(super) fn has_succeeded(&self, id: u64) -> bool {
        matches!(self.requests.get(&id), Some(Progress::Answered { is_success: true, .. }))
    }

    /// Ends the wait for a reply. Returns false if one has come.
    pub(super) fn give_up(&mut self, id: u64) -> bool {
        let Some(progress @ Progress::Waiting { .. }) = self.requests.get_mut(&id) else { return false };
        *progress = Progress::TimedOut;
        self.history
            .complete(id, EventKind::Info, Value::Null)
            .expect("a waiting request is open in the history");
        true
    }

    /// Returns true if calls of this name were probed, and none has been executed.
    pub(super) fn is_owed(&self, name: &str) -> bool {
        self.probed.contains_key(name) && !self.served.contains(name)
    }

    /// Describes a kind of call, or a node, that has made no progress since the faults ended.
    pub(super) fn unserved(&self, liveness: Liveness) -> Option<String> {
        if let Some((name, last)) = self.probed.iter().find(|(name, _)| self.is_owed(name)) {
            return Some(format!("no `{name}` has succeeded; {last}"));
        }
        let (required, verb) = match liveness {
            Liveness::Cluster => return None,
            Liveness::EveryNodeAnswers => (Outcome::Refused, "been answered"),
            Liveness::EveryNodeServes => (Outcome::Served, "succeeded"),
        };
        let stuck = self.outcomes.iter().filter(|(_, outcome)| **outcome < required);
        let nodes: Vec<String> = stuck.map(|(node, _)| node.to_string()).collect();
        (!nodes.is_empty()).then(|| format!("no request to node {} has {verb}", nodes.join(" or ")))
    }

    /// Checks the history. A violation cuts `steps` after the reply that shows it.
    pub(super) fn judge(&self, check: &HistoryCheck, steps: &mut Vec<Step>) -> Option<Failure> {
        let end_ns = steps.last().map_or(0, |step| step.at_ns);
        let mut finding = None;
        if let Err(caught) = panics::catch(|| finding = (check.judge)(&self.history).err()) {
            return Some(Failure::panic(caught, end_ns, None));
        }
        Some(match finding? {
            Finding::GaveUp(what) => Failure::gave_up(end_ns, line_of(&what)),
            Finding::ComparedNothing => {
                let what = "no reply shows the state, so no loss could be seen".to_owned();
                Failure::new("compared nothing", NOTHING_COMPARED, end_ns, what)
            }
            Finding::Unfit(what) => Failure::new("configuration", WRONG_USAGE, end_ns, line_of(&what)),
            Finding::Violation { what, requests, diagram } => {
                let reply = match requests.last().and_then(|id| self.requests.get(id)) {
                    Some(Progress::Answered { step, .. }) => {
                        steps.truncate(step + 1);
                        steps.last()
                    }
                    _ => None,
                };
                let at_ns = reply.map_or(end_ns, |step| step.at_ns);
                Failure {
                    node: reply.map(|step| step.node),
                    promise: Some(check.promise),
                    requests,
                    diagram: lines_of(&diagram),
                    ..Failure::new(check.name, INVARIANT_BROKE, at_ns, line_of(&what))
                }
            }
        })
    }
}

const NO_ANSWER: &str = "none was answered in time";
