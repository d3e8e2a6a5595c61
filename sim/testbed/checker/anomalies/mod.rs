//! Finds anomalies in histories of transactions, sets, counters and generated ids.
//!
//! These checks do not search for a linearization, so they scale to long and highly concurrent
//! histories. `docs/simulator/check-a-history.md` gives the operations and the rules.
//!
//! ```
//! use chronon_testbed::checker::History;
//! use chronon_testbed::checker::anomalies::{AnomalyKind, Consistency, Workload, find_anomalies};
//!
//! let history = History::read(
//!     "1 :invoke :txn [[:append :x 1]]
//!      1 :ok     :txn [[:append :x 1]]
//!      2 :invoke :txn [[:r :x nil]]
//!      2 :ok     :txn [[:r :x []]]",
//! )?;
//! let findings = find_anomalies(Workload::ListAppend(Consistency::StrictSerializable), &history)?;
//! assert_eq!(findings.anomalies[0].kind, AnomalyKind::GSingle);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod anomaly;
mod counter;
mod findings;
mod list_append;
mod object;
mod set;
mod unique_ids;
mod workload;

pub(crate) use anomaly::transaction_name;
pub use anomaly::{Anomaly, AnomalyKind, Dependency, Edge};
pub(crate) use findings::{CYCLES_SHOWN, EDGES_SHOWN};
pub use findings::{Conclusion, Findings};
pub use workload::{Consistency, Workload};

use super::history::History;
use super::model::Limits;
use super::named::CheckError;
use object::Object;

/// Checks `history` for the anomalies that `workload` forbids.
///
/// # Errors
/// [`CheckError::Operation`] if an operation, its argument or its result does not fit the workload.
pub fn find_anomalies(workload: Workload, history: &History) -> Result<Findings, CheckError> {
    find_anomalies_within(workload, history, Limits::default().steps_max)
}

/// Like [`find_anomalies`], with a limit on the steps that a check of snapshot isolation repeats.
pub(crate) fn find_anomalies_within(
    workload: Workload,
    history: &History,
    steps_max: u64,
) -> Result<Findings, CheckError> {
    let mut findings = Findings::new(workload);
    for object in Object::all(history) {
        match workload {
            Workload::ListAppend(level) => list_append::check(&object, level, steps_max, &mut findings)?,
            Workload::Set => set::check(&object, &mut findings)?,
            Workload::Counter => counter::check(&object, &mut findings)?,
            Workload::UniqueIds => unique_ids::check(&object, &mut findings)?,
        }
    }
    findings.anomalies.sort_by_key(|anomaly| (anomaly.kind, anomaly.name(), anomaly.operations.len()));
    Ok(findings)
}

#[cfg(test)]
mod tests;
