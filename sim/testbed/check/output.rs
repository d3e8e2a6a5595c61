//! Formats the result of a check as text and as JSON.

use chronon_text::escape_line;

use crate::checker::anomalies::{Anomaly, Conclusion, Edge, Findings, Workload};
use crate::checker::diagram::{OPERATION_CHARS_MAX, abridged};
use crate::checker::{
    End, Evidence, History, Limit, Limits, Operation, Value, Verdict, Violation, picture, tell,
};
use crate::units::plural;

pub(super) fn to_text(
    model: &str,
    history: &History,
    verdict: &Verdict,
    limits: Limits,
    colours: bool,
) -> String {
    match verdict {
        Verdict::Linearizable { operations: 0, .. } => {
            "compared nothing: no response in the history shows the state\n".to_owned()
        }
        Verdict::Linearizable { keys, operations } => {
            format!(
                "linearizable: {} on {}, as a {model}\n",
                plural(operations, "operation"),
                plural(keys, "key")
            )
        }
        Verdict::GaveUp { key, limit } => {
            let limit = match limit {
                Limit::Configurations => format!("{} configurations", limits.configurations_max),
                Limit::Steps => format!("{} steps", limits.steps_max),
            };
            format!(
                "gave up: key {} is neither proven nor refuted within {limit}\n",
                escape_line(&key.to_string())
            )
        }
        Verdict::Violation(violation) => format!(
            "{}\n{}\n{}\n",
            introduction(model, history, violation),
            picture(history, violation, colours),
            possible_states(&violation.evidence)
        ),
    }
}

/// Returns the lines that precede the picture of a violation.
pub(super) fn introduction(model: &str, history: &History, violation: &Violation) -> String {
    let Violation { key, evidence } = violation;
    let failed = &history.operations()[evidence.failed];
    let key =
        if *key == Value::Null { String::new() } else { format!(", key {}", escape_line(&key.to_string())) };
    let count = evidence.operations.len();
    let mut text = format!(
        "not linearizable as a {model}{key}: nothing explains {} of process {}\n",
        escape_line(&abridged(tell(failed), OPERATION_CHARS_MAX)),
        history.process_label(failed.process)
    );
    if let Some(line) = history.line_of(evidence.failed) {
        text += &format!("that response is on line {line}\n");
    }
    text += &match (count, evidence.is_smallest) {
        (1, _) => "this operation alone shows the violation:\n".to_owned(),
        (_, true) => format!("{count} operations show the violation:\n"),
        (_, false) => {
            format!(
                "{count} operations show the violation; the search limit was reached, so fewer may \
                 suffice:\n"
            )
        }
    };
    if evidence.since.is_some() {
        text += "the state before these operations is treated as unknown\n";
    }
    if model == "bank"
        && let Some([first, second]) = differing_totals(history, evidence)
    {
        text += &format!("their totals are {first} and {second}\n");
    }
    if model == "mutex" && evidence.since.is_none() && omits_earlier_success(history, violation) {
        text += "earlier acquires and releases cancel in pairs, and are left out\n";
    }
    text
}

/// Returns the sentence that follows the picture of a violation.
pub(super) fn possible_states(evidence: &Evidence) -> String {
    let states = evidence.states.iter().take(STATES_SHOWN);
    let shown: Vec<String> = states.map(|state| abridged(state.to_string(), OPERATION_CHARS_MAX)).collect();
    let more = evidence.states.len().saturating_sub(STATES_SHOWN);
    let more = if more > 0 { format!(" or {}", plural(more, "other")) } else { String::new() };
    format!("possible states just before that response: {}{more}", escape_line(&shown.join(" or ")))
}

/// Returns the sums of the balances, if the witness is two reads that disagree on them.
fn differing_totals(history: &History, evidence: &Evidence) -> Option<[u128; 2]> {
    let total = |index: usize| match &history.operations()[index] {
        Operation { f, end: End::Ok { value: Value::Map(balances), .. }, .. } if f == "read" => {
            balances.values().map(|balance| balance.as_u64().map(u128::from)).sum()
        }
        _ => None,
    };
    let [first, second] = evidence.operations[..] else { return None };
    Some([total(first)?, total(second)?]).filter(|[first, second]| first != second)
}

fn omits_earlier_success(history: &History, Violation { key, evidence }: &Violation) -> bool {
    let failure = history.operations()[evidence.failed].answered();
    history.operations().iter().enumerate().any(|(index, operation)| {
        operation.key == *key
            && matches!(operation.end, End::Ok { at, .. } if Some(at) < failure)
            && evidence.operations.binary_search(&index).is_err()
    })
}

pub(super) fn to_json(model: &str, history: &History, verdict: &Verdict) -> serde_json::Value {
    match verdict {
        Verdict::Linearizable { operations: 0, .. } => {
            serde_json::json!({ "type": "check", "model": model, "verdict": "compared nothing" })
        }
        Verdict::Linearizable { keys, operations } => serde_json::json!({
            "type": "check", "model": model, "verdict": "linearizable", "keys": keys, "operations": operations,
        }),
        Verdict::GaveUp { key, limit } => serde_json::json!({
            "type": "check", "model": model, "verdict": "gave up", "key": key.to_string(),
            "limit": match limit { Limit::Configurations => "configurations", Limit::Steps => "steps" },
        }),
        Verdict::Violation(Violation { key, evidence }) => {
            let operation = |index: &usize| {
                let mut json = operation_to_json(history, *index);
                json["failed"] = (*index == evidence.failed).into();
                json
            };
            serde_json::json!({
                "type": "check",
                "model": model,
                "verdict": "violation",
                "key": key.to_string(),
                "operations": evidence.operations.iter().map(operation).collect::<Vec<_>>(),
                "states": evidence.states.iter().map(ToString::to_string).collect::<Vec<_>>(),
                "state_before_unknown": evidence.since.is_some(),
                "smallest": evidence.is_smallest,
            })
        }
    }
}

pub(super) fn findings_to_json(history: &History, findings: &Findings) -> serde_json::Value {
    let edge = |edge: &Edge| {
        serde_json::json!({
            "from": edge.from + 1,
            "to": edge.to + 1,
            "dependency": edge.dependency.to_string(),
            "explanation": edge.explanation,
        })
    };
    let anomaly = |anomaly: &Anomaly| {
        let operations: Vec<_> =
            anomaly.operations.iter().map(|index| operation_to_json(history, *index)).collect();
        let cycles: Vec<Vec<_>> =
            anomaly.cycles.iter().map(|cycle| cycle.iter().map(edge).collect()).collect();
        serde_json::json!({
            "kind": anomaly.kind.to_string(),
            "name": anomaly.name(),
            "summary": anomaly.summary,
            "operations": operations,
            "cycles": cycles,
        })
    };
    let mut json = serde_json::json!({
        "type": "check",
        "model": findings.workload.name(),
        "verdict": match findings.conclusion() {
            Conclusion::NoAnomaly => "no anomaly found",
            Conclusion::Anomalous => "violation",
            Conclusion::ComparedNothing => "compared nothing",
            Conclusion::GaveUp => "gave up",
        },
        "operations": findings.operations,
        "caveats": findings.caveats,
        "counts": findings.counts,
        "anomalies": findings.anomalies.iter().map(anomaly).collect::<Vec<_>>(),
    });
    if let Workload::ListAppend(level) = findings.workload {
        json["consistency"] = level.to_string().into();
    }
    json
}

fn operation_to_json(history: &History, index: usize) -> serde_json::Value {
    let operation = &history.operations()[index];
    let name = history.process_name(operation.process);
    serde_json::json!({
        "number": index + 1,
        "process": name.map_or_else(|| operation.process.into(), serde_json::Value::from),
        "line": history.line_of(index),
        "operation": tell(operation),
    })
}

/// Maximum number of possible states that a violation lists.
const STATES_SHOWN: usize = 5;
