//! The clients' history, and its check for linearizability.
//!
//! Requests and replies take no time, which makes each operation's interval as short as possible
//! and the check as strict as possible. Each request is a process of its own in the history.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{self, EventKind, History, Limits, Value, Verdict, Violation};
use crate::exit::{INVARIANT_BROKE, WRONG_USAGE};
use crate::process::io::Call;
use crate::process::trace::{Step, line_of};
use crate::process::verdict::Failure;

#[derive(Default)]
pub(super) struct Clients {
    history: History,
    requests: BTreeMap<u64, Progress>,
    /// The calls of the healing phase by name, and the last refusal or timeout of each. A name is
    /// in `served` once a node has executed such a call.
    probed: BTreeMap<String, String>,
    served: BTreeSet<String>,
    /// The step of each successful reply, in order.
    successes: Vec<usize>,
}

enum Progress {
    /// The client waits. A request of the healing phase has the name of its call.
    Waiting {
        probe: Option<String>,
    },
    Answered {
        step: usize,
    },
    TimedOut,
}

impl Clients {
    pub(super) fn ask(&mut self, id: u64, call: &Call, is_probe: bool) {
        let key = call.key.as_deref().map_or(Value::Null, Value::from);
        self.history.invoke(id, &call.name, key, call.value.clone()).expect("request ids are unique");
        if is_probe {
            self.probed.entry(call.name.clone()).or_insert_with(|| NO_ANSWER.to_owned());
        }
        self.requests.insert(id, Progress::Waiting { probe: is_probe.then(|| call.name.clone()) });
    }

    pub(super) fn was_asked(&self, id: u64) -> bool {
        self.requests.contains_key(&id)
    }

    /// Records a reply that `step` gave. Returns false if the client no longer waits.
    pub(super) fn answer(&mut self, id: u64, result: Result<Value, String>, step: usize) -> bool {
        let Some(Progress::Waiting { probe }) = self.requests.get_mut(&id) else { return false };
        match (probe.take(), &result) {
            (Some(name), Err(reason)) if reason != "mismatch" => {
                self.probed.insert(name, format!("the last refusal was `{reason}`"));
            }
            (probe, _) => self.served.extend(probe),
        }
        self.requests.insert(id, Progress::Answered { step });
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

    /// Describes a kind of call that no node has executed since the faults ended.
    pub(super) fn unserved(&self) -> Option<String> {
        let (name, last) = self.probed.iter().find(|(name, _)| self.is_owed(name))?;
        Some(format!("no `{name}` has succeeded; {last}"))
    }

    /// Checks the history. A violation cuts `steps` after the reply that nothing explains.
    pub(super) fn judge(&self, model: &str, steps: &mut Vec<Step>) -> Option<Failure> {
        let end_ns = steps.last().map_or(0, |step| step.at_ns);
        match checker::check(model, &self.history, Limits::default()) {
            Ok(Verdict::Linearizable { .. }) => None,
            Ok(Verdict::Violation(violation)) => Some(self.violated(&violation, steps)),
            Ok(Verdict::GaveUp { .. }) => Some(Failure::gave_up(
                end_ns,
                "the linearizability search reached its limit; use more keys or unique values".to_owned(),
            )),
            Err(error) => {
                let what = line_of(&format!("the history does not fit the model `{model}`: {error}"));
                Some(Failure::new("configuration", WRONG_USAGE, end_ns, what))
            }
        }
    }

    fn violated(&self, violation: &Violation, steps: &mut Vec<Step>) -> Failure {
        let (operations, evidence) = (self.history.operations(), &violation.evidence);
        let failed = &operations[evidence.failed];
        if let Some(Progress::Answered { step }) = self.requests.get(&failed.process) {
            steps.truncate(step + 1);
        }
        let last = steps.last().expect("a violation needs a reply");
        let key = violation.key.as_text().map_or_else(String::new, |key| format!(" on {key}"));
        let mut what = format!("request {} ({}){key} fits no order", failed.process, checker::tell(failed));
        let states: Vec<String> = evidence.states.iter().map(ToString::to_string).collect();
        if !states.is_empty() {
            what += &format!("; the state could only be {}", states.join(" or "));
        }
        let diagram = checker::picture(&self.history, violation, false).replace("  process ", "  request ");
        Failure {
            node: Some(last.node),
            promise: Some("every operation takes effect at one instant between its request and its reply"),
            requests: evidence.operations.iter().map(|index| operations[*index].process).collect(),
            diagram,
            ..Failure::new("Linearizable", INVARIANT_BROKE, last.at_ns, line_of(&what))
        }
    }
}

const NO_ANSWER: &str = "none was answered in time";
