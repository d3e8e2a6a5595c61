//! Checks an eventually consistent set: no read invents an element, and no final read lacks one.

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::{AnomalyKind, transaction_name};
use super::findings::{Findings, brief};
use super::object::Object;
use crate::checker::history::{End, FINAL_READ, Operation};
use crate::checker::named::{CheckError, Part};
use crate::checker::value::Value;

/// A successful read.
struct Read<'h> {
    index: usize,
    operation: &'h Operation,
    completed: u64,
    elements: &'h [Value],
}

/// The first add of each element that did not fail, or else a failed one, as an index into the history.
type Adds<'h> = BTreeMap<&'h Value, usize>;

pub(super) fn check(object: &Object<'_>, findings: &mut Findings) -> Result<(), CheckError> {
    let mut adds = Adds::new();
    let mut acknowledgements = Vec::new();
    let mut reads = Vec::new();
    for (index, operation) in object.operations() {
        match (operation.f.as_str(), &operation.end) {
            ("add" | "broadcast", end) => {
                let first = adds.entry(&operation.value).or_insert(index);
                if matches!(object.history.operations()[*first].end, End::Fail { .. }) {
                    *first = index;
                }
                if let End::Ok { at, .. } = end {
                    acknowledgements.push((*at, index));
                }
            }
            ("read" | FINAL_READ, End::Ok { at, value }) => {
                let elements = value.as_list_or_empty();
                let elements = elements
                    .ok_or_else(|| object.malformed(index, Part::Answer, value, "a list or a set"))?;
                reads.push(Read { index, operation, completed: *at, elements });
            }
            ("read" | FINAL_READ, End::Fail { .. } | End::Unknown) => {}
            _ => return Err(object.unsupported(index, "add, broadcast, read and final-read")),
        }
    }
    find_unwritten(object, &adds, &reads, findings);

    if object.operations().any(|(_, operation)| operation.f == FINAL_READ) {
        reads.retain(|read| read.operation.f == FINAL_READ);
    } else {
        reads.drain(..reads.len().saturating_sub(1));
    }
    let Some(last_read) = reads.last() else {
        findings.caveats.insert("a set has no successful final read, so its lost elements cannot be found");
        return Ok(());
    };
    acknowledgements.sort();
    if acknowledgements.last().is_some_and(|(at, _)| *at > last_read.operation.invoked) {
        findings
            .caveats
            .insert("some adds completed after the final read began, so their loss cannot be found");
    }
    find_lost(object, &acknowledgements, &reads, findings);
    findings.operations += object.success_count();
    Ok(())
}

/// Reports each element that a read has although no add can have put it there.
fn find_unwritten(object: &Object<'_>, adds: &Adds<'_>, reads: &[Read<'_>], findings: &mut Findings) {
    let mut reported = BTreeSet::new();
    for read in reads {
        for element in read.elements {
            let add = adds.get(element).copied();
            let cause = match add.map(|index| &object.history.operations()[index]) {
                None => "which nobody added",
                Some(Operation { end: End::Fail { .. }, .. }) => "whose add failed",
                Some(add) if add.invoked > read.completed => "which was added only later",
                Some(_) => continue,
            };
            if reported.insert(element) {
                let operations: Vec<usize> = add.into_iter().chain([read.index]).collect();
                findings.add(AnomalyKind::UnwrittenElement, &operations, &|| {
                    format!("{} read {}, {cause}", transaction_name(read.index), brief(element))
                });
            }
        }
    }
}

/// Reports the elements that a final read lacks. `acknowledgements` has the position of each
/// successful add's response and that add's index, in order.
fn find_lost(
    object: &Object<'_>,
    acknowledgements: &[(u64, usize)],
    reads: &[Read<'_>],
    findings: &mut Findings,
) {
    let mut upcoming = acknowledgements.iter().peekable();
    let mut required: BTreeMap<&Value, usize> = BTreeMap::new();
    for read in reads {
        while let Some((_, add)) = upcoming.next_if(|(at, _)| *at < read.operation.invoked) {
            required.insert(&object.history.operations()[*add].value, *add);
        }
        let present: BTreeSet<&Value> = read.elements.iter().collect();
        for (element, add) in required.extract_if(.., |element, _| !present.contains(element)) {
            findings.add(AnomalyKind::Lost, &[add, read.index], &|| {
                let [adder, reader] = [add, read.index].map(transaction_name);
                format!("the final read {reader} lacks {}, which {adder} had added", brief(element))
            });
        }
    }
}
