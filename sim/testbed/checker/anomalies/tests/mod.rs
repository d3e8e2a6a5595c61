//! Tests of the anomaly checkers.

mod brute_force;
mod examples;
mod histories;
mod scale;

use super::{Consistency, Findings, Workload, find_anomalies};
use crate::checker::History;

const LEVELS: [Consistency; 4] = [
    Consistency::ReadCommitted,
    Consistency::SnapshotIsolation,
    Consistency::Serializable,
    Consistency::StrictSerializable,
];

fn check_at(level: Consistency, history: &History) -> Findings {
    find_anomalies(Workload::ListAppend(level), history).expect("well-formed transactions")
}
