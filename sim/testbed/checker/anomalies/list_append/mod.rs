//! Checks transactions that read lists and append unique elements, by the method of Kingsbury and
//! Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations".
//!
//! A read of a list shows the order of all appends before it. These orders give the dependencies
//! between transactions, and each consistency level forbids some cycles of dependencies.
//!
//! ```text
//! transactions -> reads -> dependencies -> graph -> cycles, schedule -> explanation
//! ```

mod cycles;
mod dependencies;
mod explanation;
mod graph;
mod reads;
mod schedule;
mod transactions;

use super::anomaly::AnomalyKind;
use super::findings::Findings;
use super::object::Object;
use super::workload::Consistency;
use crate::checker::named::CheckError;
use dependencies::Dependencies;
use schedule::Outcome;
use transactions::Transactions;

pub(super) fn check(
    object: &Object<'_>,
    level: Consistency,
    steps_max: u64,
    findings: &mut Findings,
) -> Result<(), CheckError> {
    let transactions = Transactions::parse(object)?;
    if transactions.keys.iter().any(|key| key.reads().next().is_some()) {
        findings.operations += object.success_count();
    } else {
        findings.caveats.insert("the lists have no successful read that could show a lost append");
    }
    let observations = reads::check(&transactions, level, findings);
    let dependencies = Dependencies::infer(&transactions, &observations, level);
    for cycle in cycles::find(&dependencies, level) {
        let (kind, summary) = explanation::classify(&cycle);
        findings.add_cycles(kind, summary, vec![explanation::edges(&transactions, &cycle)]);
    }
    // At the other levels, any topological order of the graph also orders the unread appends.
    if level == Consistency::SnapshotIsolation && findings.anomalies.is_empty() {
        match schedule::search(&transactions, &dependencies, steps_max) {
            Outcome::Possible => {}
            Outcome::GaveUp => findings.gave_up = true,
            Outcome::Impossible(cases) => {
                let summary = "concurrent transactions appended to one key: \
                               every order of the unread appends gives a cycle";
                let cycles = cases.iter().map(|cycle| explanation::edges(&transactions, cycle)).collect();
                findings.add_cycles(AnomalyKind::WriteConflict, summary, cycles);
            }
        }
    }
    Ok(())
}
