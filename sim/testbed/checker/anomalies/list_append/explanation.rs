//! Names a dependency cycle, and gives the reason for each of its edges.

use super::dependencies::{Reason, Step};
use super::transactions::{KeyId, TransactionId, Transactions};
use crate::checker::anomalies::anomaly::{AnomalyKind, Dependency, Edge};
use crate::checker::anomalies::findings::{brief, brief_list};

/// Returns the kind of a cycle, and its meaning.
pub(super) fn classify(cycle: &[Step<'_>]) -> (AnomalyKind, &'static str) {
    let count = |dependency| cycle.iter().filter(|step| step.reason.dependency() == dependency).count();
    let is_read_write = |step: &Step<'_>| step.reason.dependency() == Dependency::ReadWrite;
    match count(Dependency::ReadWrite) {
        0 if count(Dependency::WriteRead) == 0 => {
            (AnomalyKind::G0, "the order of appends fits no order of their transactions")
        }
        0 => (AnomalyKind::G1c, "a transaction saw an append of a transaction that must follow it"),
        1 => (AnomalyKind::GSingle, "a transaction missed an append of a transaction that must precede it"),
        _ if pairs(cycle).any(|(step, next)| is_read_write(step) && is_read_write(next)) => {
            (AnomalyKind::G2Item, "transactions missed one another's appends, as in write skew")
        }
        _ => (AnomalyKind::GNonadjacent, "transactions saw appends in conflicting orders, as in a long fork"),
    }
}

pub(super) fn edges(transactions: &Transactions<'_>, cycle: &[Step<'_>]) -> Vec<Edge> {
    pairs(cycle).map(|(step, next)| edge(transactions, step, next.transaction)).collect()
}

fn edge(transactions: &Transactions<'_>, step: &Step<'_>, next: TransactionId) -> Edge {
    let [from, to] = [step.transaction, next].map(|id| &transactions.all[id]);
    let [first, second] = [step.transaction, next].map(|id| transactions.name(id));
    let name = |key: KeyId| brief(transactions.keys[key].name);
    // A read that lacks any append of a transaction lacks its last append.
    let last_append = |key: KeyId, writer| {
        brief(transactions.keys[key].appended_by(writer).last().expect("a writer has appended"))
    };
    let dependency = match step.reason.dependency() {
        Dependency::RealTime if from.operation.process == to.operation.process => Dependency::Process,
        other => other,
    };
    let explanation = match step.reason {
        Reason::Adjacent { key, earlier, later } => format!(
            "a read of key {} has {} from {first} just before {} from {second}",
            name(key),
            brief(earlier),
            brief(later)
        ),
        Reason::BeforeUnread { key, element } => format!(
            "a read of key {} has {} from {first}, but not yet {} from {second}",
            name(key),
            brief(element),
            last_append(key, next)
        ),
        Reason::Supposed { key } => format!(
            "suppose that {first} appended {} to key {} before {second} appended {}",
            last_append(key, step.transaction),
            name(key),
            last_append(key, next)
        ),
        Reason::Seen { key, element } => {
            format!("{first} appended {} to key {}, and {second} read it", brief(element), name(key))
        }
        Reason::Missed { key, list } => format!(
            "{first} read key {} as {}, without the {} that {second} appended",
            name(key),
            brief_list(list),
            last_append(key, next)
        ),
        Reason::Completed if dependency == Dependency::Process => {
            format!("{first} completed before the same process began {second}")
        }
        Reason::Completed => format!("{first} completed before {second} began"),
    };
    Edge { from: from.index, to: to.index, dependency, explanation }
}

/// Returns each step with the next one.
fn pairs<'a, 'h>(cycle: &'a [Step<'h>]) -> impl Iterator<Item = (&'a Step<'h>, &'a Step<'h>)> {
    cycle.iter().zip(cycle.iter().cycle().skip(1))
}
