//! Checks that each read of a counter lies between the least and the greatest sum that it can have seen.
//!
//! A read must include the adds that were acknowledged before it began, and may include any other
//! add that began before it ended. A history with final reads describes an eventually consistent
//! counter, so its other reads need include nothing.

use super::anomaly::{AnomalyKind, transaction_name};
use super::findings::Findings;
use super::object::Object;
use crate::checker::history::{End, FINAL_READ};
use crate::checker::named::{CheckError, Part};
use crate::checker::value::Value;

/// The sums of the positive and of the negative deltas of some adds.
#[derive(Clone, Copy, Default)]
struct Sums {
    positive: i128,
    negative: i128,
}

/// The sums up to each of some positions among the events, in order.
struct RunningSums(Vec<(u64, Sums)>);

pub(super) fn check(object: &Object<'_>, findings: &mut Findings) -> Result<(), CheckError> {
    let mut invoked = Vec::new();
    let mut acknowledged = Vec::new();
    let mut reads = Vec::new();
    for (index, operation) in object.operations() {
        let integer = |part, value: &Value| match value {
            Value::Int(number) => Ok(i128::from(*number)),
            other => Err(object.malformed(index, part, other, "an integer")),
        };
        match (operation.f.as_str(), &operation.end) {
            ("add" | "read" | FINAL_READ, End::Fail { .. }) | ("read" | FINAL_READ, End::Unknown) => {}
            ("add", end) => {
                let delta = integer(Part::Asked, &operation.value)?;
                invoked.push((operation.invoked, delta));
                if let End::Ok { at, .. } = end {
                    acknowledged.push((*at, delta));
                }
            }
            ("read" | FINAL_READ, End::Ok { at, value }) => {
                reads.push((index, *at, integer(Part::Answer, value)?))
            }
            _ => return Err(object.unsupported(index, "add, read and final-read")),
        }
    }
    let invoked = RunningSums::new(invoked);
    let acknowledged = RunningSums::new(acknowledged);
    let is_eventual = object.operations().any(|(_, operation)| operation.f == FINAL_READ);
    let mut has_current_read = false;
    for (index, completed, value) in reads {
        let read = &object.history.operations()[index];
        let is_current = !is_eventual || read.f == FINAL_READ;
        has_current_read |= is_current;
        let required = if is_current { acknowledged.before(read.invoked) } else { Sums::default() };
        let possible = invoked.before(completed);
        let least = required.positive + possible.negative;
        let greatest = possible.positive + required.negative;
        if !(least..=greatest).contains(&value) {
            findings.add(AnomalyKind::OutOfBounds, &[index], &|| {
                let range =
                    if least == greatest { least.to_string() } else { format!("{least} to {greatest}") };
                format!("{} read {value}, but the adds allow only {range}", transaction_name(index))
            });
        }
    }
    if is_eventual {
        findings.caveats.insert("a counter has final reads, so its other reads may be stale");
    }
    if has_current_read {
        findings.operations += object.success_count();
    } else {
        findings.caveats.insert("a counter has no successful read that could show a lost add");
    }
    Ok(())
}

impl RunningSums {
    fn new(mut deltas: Vec<(u64, i128)>) -> Self {
        deltas.sort();
        let mut sums = Sums::default();
        let mut entries = Vec::with_capacity(deltas.len());
        for (position, delta) in deltas {
            sums.positive += delta.max(0);
            sums.negative += delta.min(0);
            entries.push((position, sums));
        }
        Self(entries)
    }

    fn before(&self, position: u64) -> Sums {
        let count = self.0.partition_point(|(at, _)| *at < position);
        self.0[..count].last().map_or_else(Sums::default, |(_, sums)| *sums)
    }
}
