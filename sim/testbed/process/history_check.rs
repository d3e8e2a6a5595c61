//! The checks that a guest can choose for its clients' history.

use std::fmt;
use std::sync::Arc;

use crate::checker::anomalies::{Conclusion, Findings, Workload, find_anomalies};
use crate::checker::{self, CheckError, End, History, Limits, Model, Operation, Verdict, Violation};

/// A check of all requests and replies at the end of a run. In the [`History`], each request is a
/// process of its own, whose number is the request's id.
#[derive(Clone)]
pub struct HistoryCheck {
    pub(super) name: &'static str,
    pub(super) promise: &'static str,
    /// The name of a built-in model for linearizability, which the testbed validates.
    pub(super) model: Option<&'static str>,
    pub(super) judge: Arc<Judge>,
}

type Judge = dyn Fn(&History) -> Result<(), Finding> + Send + Sync;

/// The reason why a history does not pass.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Finding {
    /// The history breaks the promise.
    Violation {
        /// The observation, as a sentence.
        what: String,
        /// The ids of the requests that show it. The trace ends at the reply to the last one listed.
        requests: Vec<u64>,
        /// Lines to print below the verdict.
        diagram: String,
    },
    /// The check reached a limit, which the text names.
    GaveUp(String),
    /// The check does not understand a call or a reply, which the text names.
    Unfit(String),
    /// The history has no operation that the check could judge.
    ComparedNothing,
}

impl HistoryCheck {
    /// Creates a check from any function. Its failures have the kind `name`, and `promise` states
    /// the property in a sentence.
    pub fn new(
        name: &'static str,
        promise: &'static str,
        judge: impl Fn(&History) -> Result<(), Finding> + Send + Sync + 'static,
    ) -> Self {
        Self { name, promise, model: None, judge: Arc::new(judge) }
    }

    /// Checks against a built-in model. A testbed refuses an unknown name.
    pub fn named(model: &'static str) -> Self {
        if let Some(workload) = Workload::named(model) {
            return Self::anomalies(workload);
        }
        let check =
            Self::of_verdicts(model, move |history| checker::check(model, history, Limits::default()));
        Self { model: Some(model), ..check }
    }

    /// Checks for the anomalies that `workload` forbids, such as those of an isolation level.
    pub fn anomalies(workload: Workload) -> Self {
        Self::new("NoAnomaly", "the history has no anomaly that its model forbids", move |history| {
            let findings = find_anomalies(workload, history)
                .map_err(|error| Finding::Unfit(format!("the history does not fit its model: {error}")))?;
            match findings.conclusion() {
                Conclusion::NoAnomaly => Ok(()),
                Conclusion::Anomalous => Err(anomalous(history, &findings)),
                Conclusion::ComparedNothing => Err(Finding::ComparedNothing),
                Conclusion::GaveUp => Err(Finding::GaveUp(findings.headline())),
            }
        })
    }

    /// Checks that the operations on each key are linearizable against your own `model`.
    ///
    /// `translate` returns the model's operation for a call and its outcome, or `None` if the call
    /// constrains nothing, such as a refused write or an unanswered read.
    pub fn linearizable<M: Model + Send + Sync + 'static>(
        model: M,
        translate: impl Fn(&Operation) -> Result<Option<M::Op>, String> + Send + Sync + 'static,
    ) -> Self {
        Self::of_verdicts(std::any::type_name::<M>(), move |history| {
            checker::check_model(&model, &translate, history, Limits::default())
        })
    }

    fn of_verdicts(
        model: &'static str,
        check: impl Fn(&History) -> Result<Verdict, CheckError> + Send + Sync + 'static,
    ) -> Self {
        let promise = "every operation takes effect at one instant between its request and its reply";
        Self::new("Linearizable", promise, move |history| match check(history) {
            Ok(Verdict::Linearizable { operations: 0, .. }) => Err(Finding::ComparedNothing),
            Ok(Verdict::Linearizable { .. }) => Ok(()),
            Ok(Verdict::Violation(violation)) => Err(not_linearizable(history, &violation)),
            Ok(Verdict::GaveUp { .. }) => Err(Finding::GaveUp(
                "the linearizability search reached its limit; use more keys or unique values".to_owned(),
            )),
            Err(error) => {
                Err(Finding::Unfit(format!("the history does not fit the model `{model}`: {error}")))
            }
        })
    }
}

impl fmt::Debug for HistoryCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HistoryCheck").field("name", &self.name).finish_non_exhaustive()
    }
}

fn anomalous(history: &History, findings: &Findings) -> Finding {
    let anomaly = &findings.anomalies[0];
    let mut witnesses: Vec<&Operation> =
        anomaly.operations.iter().map(|index| &history.operations()[*index]).collect();
    witnesses.sort_by_key(|operation| match operation.end {
        End::Ok { at, .. } | End::Fail { at, .. } => Some(at),
        End::Unknown => None,
    });
    let explanation = findings.explain(history).replace(" (process ", " (request ");
    Finding::Violation {
        what: format!("{}: {}", anomaly.name(), anomaly.summary),
        requests: witnesses.iter().map(|operation| operation.process).collect(),
        diagram: explanation
            .lines()
            .filter(|line| !line.is_empty())
            .map(|line| format!("  {line}\n"))
            .collect(),
    }
}

fn not_linearizable(history: &History, violation: &Violation) -> Finding {
    let operations = history.operations();
    let evidence = &violation.evidence;
    let failed = &operations[evidence.failed];
    let key = violation.key.as_text().map_or_else(String::new, |key| format!(" on {key}"));
    let mut what = format!("request {} ({}){key} fits no order", failed.process, checker::tell(failed));
    let states: Vec<String> = evidence.states.iter().map(ToString::to_string).collect();
    if !states.is_empty() {
        what += &format!("; the state could only be {}", states.join(" or "));
    }
    let witnesses = evidence.operations.iter().filter(|index| **index != evidence.failed);
    Finding::Violation {
        what,
        requests: witnesses.map(|index| operations[*index].process).chain([failed.process]).collect(),
        diagram: checker::picture(history, violation, false).replace("  process ", "  request "),
    }
}
