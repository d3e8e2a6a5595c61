//! The result of a check for anomalies, and its text.

use std::collections::{BTreeMap, BTreeSet};

use chronon_text::escape_line;

use super::anomaly::{Anomaly, AnomalyKind, Edge, transaction_name};
use super::workload::Workload;
use crate::checker::diagram::{OPERATIONS_SHOWN, abridged, tell};
use crate::checker::history::{End, History, Operation};
use crate::checker::value::Value;
use crate::units::plural;

/// The anomalies of a history.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Findings {
    /// The workload that was checked.
    pub workload: Workload,
    /// Up to ten anomalies of each name, by kind, name and size.
    pub anomalies: Vec<Anomaly>,
    /// The number of anomalies of each [`Anomaly::name`] that were found.
    pub counts: BTreeMap<String, usize>,
    /// The number of successful operations that were checked.
    pub operations: usize,
    /// The properties of the history that weaken the check, each as a sentence.
    pub caveats: BTreeSet<&'static str>,
    pub(super) gave_up: bool,
}

/// The verdict of [`Findings`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Conclusion {
    /// No anomaly was found.
    NoAnomaly,
    /// At least one anomaly was found.
    Anomalous,
    /// No response in the history shows the state.
    ComparedNothing,
    /// A search reached its limit, and no anomaly was found.
    GaveUp,
}

impl Findings {
    pub(super) fn new(workload: Workload) -> Self {
        Self {
            workload,
            anomalies: Vec::new(),
            counts: BTreeMap::new(),
            operations: 0,
            caveats: BTreeSet::new(),
            gave_up: false,
        }
    }

    /// Returns the verdict.
    pub fn conclusion(&self) -> Conclusion {
        if !self.anomalies.is_empty() {
            Conclusion::Anomalous
        } else if self.gave_up {
            Conclusion::GaveUp
        } else if self.operations == 0 {
            Conclusion::ComparedNothing
        } else {
            Conclusion::NoAnomaly
        }
    }

    /// Returns the verdict as one line.
    pub fn headline(&self) -> String {
        let noun = if matches!(self.workload, Workload::ListAppend(_)) { "transaction" } else { "operation" };
        let scope = format!("{}, as {}", plural(self.operations, noun), self.workload);
        match self.conclusion() {
            Conclusion::NoAnomaly => format!("no anomaly found in {scope}"),
            Conclusion::Anomalous => {
                let counts: Vec<_> =
                    self.counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
                format!("anomalies found in {scope}: {}", counts.join(", "))
            }
            Conclusion::ComparedNothing => {
                "compared nothing: no response in the history shows the state".to_owned()
            }
            Conclusion::GaveUp => format!(
                "gave up on {scope}: the appends that nobody read have too many orders; read every key at the end"
            ),
        }
    }

    /// Returns the verdict, and explains one anomaly of each name. `history` is the checked history.
    pub fn explain(&self, history: &History) -> String {
        let mut lines = vec![self.headline()];
        lines.extend(self.caveats.iter().map(ToString::to_string));
        for group in self.groups() {
            lines.push(String::new());
            self.explain_anomaly(history, &group[0], &mut lines);
        }
        lines.iter().map(|line| escape_line(line).into_owned() + "\n").collect()
    }

    fn explain_anomaly(&self, history: &History, anomaly: &Anomaly, lines: &mut Vec<String>) {
        lines.push(format!("{}: {}", anomaly.name(), anomaly.summary));
        for &index in anomaly.operations.iter().take(OPERATIONS_SHOWN) {
            let text = self.describe(&history.operations()[index]);
            lines.push(format!("  {} ({}): {text}", transaction_name(index), history.origin(index)));
        }
        lines.extend(omission(anomaly.operations.len(), OPERATIONS_SHOWN, "more transaction"));
        for cycle in anomaly.cycles.iter().take(CYCLES_SHOWN) {
            lines.push(String::new());
            for edge in cycle.iter().take(EDGES_SHOWN) {
                let [from, to] = [edge.from, edge.to].map(transaction_name);
                lines.push(format!("  {from} -{}-> {to}: {}", edge.dependency, edge.explanation));
            }
            lines.extend(omission(cycle.len(), EDGES_SHOWN, "more edge"));
            lines.push(format!("  so {} would precede itself", transaction_name(cycle[0].from)));
        }
        lines.extend(omission(anomaly.cycles.len(), CYCLES_SHOWN, "more cycle"));
    }

    /// Formats an operation with its result, in a bounded width.
    pub(crate) fn describe(&self, operation: &Operation) -> String {
        let text = match (self.workload, &operation.end) {
            (Workload::ListAppend(_), End::Ok { value, .. }) => transaction_text(value),
            (Workload::ListAppend(_), End::Fail { .. }) => transaction_text(&operation.value) + ": failed",
            (Workload::ListAppend(_), End::Unknown) => transaction_text(&operation.value) + ": no answer",
            _ => abridged(tell(operation), DESCRIPTION_CHARS_MAX / 2),
        };
        match &operation.key {
            Value::Null => text,
            key => format!("on {}, {text}", brief(key)),
        }
    }

    /// Counts an anomaly without a cycle. Calls `summary` only if the anomaly is kept.
    pub(super) fn add(&mut self, kind: AnomalyKind, operations: &[usize], summary: &dyn Fn() -> String) {
        if self.count(kind.to_string()) <= KEPT_PER_NAME {
            let operations = ascending(operations.to_vec());
            self.anomalies.push(Anomaly { kind, summary: summary(), operations, cycles: Vec::new() });
        }
    }

    /// Counts an anomaly with cycles.
    pub(super) fn add_cycles(&mut self, kind: AnomalyKind, summary: &str, cycles: Vec<Vec<Edge>>) {
        let operations = ascending(cycles.iter().flatten().map(|edge| edge.from).collect());
        let anomaly = Anomaly { kind, summary: summary.to_owned(), operations, cycles };
        if self.count(anomaly.name()) <= KEPT_PER_NAME {
            self.anomalies.push(anomaly);
        }
    }

    /// Returns the anomalies in groups of one name.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &[Anomaly]> {
        self.anomalies.chunk_by(|left, right| left.name() == right.name())
    }

    /// Counts one more anomaly with this name, and returns the new count.
    fn count(&mut self, name: String) -> usize {
        let count = self.counts.entry(name).or_default();
        *count += 1;
        *count
    }
}

/// Formats a value for a sentence. An EDN keyword appears as it was written.
pub(super) fn brief(value: &Value) -> String {
    match value {
        Value::Text(text) if text.starts_with(':') => abridged(escape_line(text), VALUE_CHARS_MAX),
        Value::List(items) => brief_list(items),
        other => abridged(escape_line(&other.to_string()), VALUE_CHARS_MAX),
    }
}

/// Formats the end of a list, where its newest elements are.
pub(super) fn brief_list(items: &[Value]) -> String {
    let omitted = items.len().saturating_sub(ITEMS_SHOWN);
    let shown: Vec<String> = items[omitted..].iter().map(brief).collect();
    abridged(format!("[{}{}]", if omitted > 0 { "... " } else { "" }, shown.join(" ")), 2 * VALUE_CHARS_MAX)
}

fn transaction_text(transaction: &Value) -> String {
    let text_of = |micro_operation: &Value| match micro_operation.as_list() {
        Some([Value::Text(f), key, value]) => {
            format!("{} {} {}", f.trim_start_matches(':'), brief(key), brief(value))
        }
        _ => brief(micro_operation),
    };
    let parts: Vec<String> = transaction.as_list().unwrap_or_default().iter().map(text_of).collect();
    abridged(parts.join(", "), DESCRIPTION_CHARS_MAX)
}

fn omission(count: usize, shown: usize, noun: &str) -> Option<String> {
    (count > shown).then(|| format!("  and {}", plural(count - shown, noun)))
}

fn ascending(mut indexes: Vec<usize>) -> Vec<usize> {
    indexes.sort();
    indexes.dedup();
    indexes
}

pub(crate) const CYCLES_SHOWN: usize = 4;
pub(crate) const EDGES_SHOWN: usize = 20;
const KEPT_PER_NAME: usize = 10;
const ITEMS_SHOWN: usize = 6;
const VALUE_CHARS_MAX: usize = 48;
const DESCRIPTION_CHARS_MAX: usize = 200;
