//! The values of a mutant's `fault` key: a fault kind such as `corruption`, optionally with its
//! variant, as in `corruption lost`.
//!
//! A file may use the scenario key or the name in results (`rot`). Loading converts to the latter.

use crate::faults::plan::kind::FaultKind;
use crate::faults::plan::{Damage, Misread};
use crate::scenario::aliases::{current_name, former_name};

/// Converts a fault name to its spelling in results.
pub(super) fn result_name(fault: &str) -> String {
    map_kind(fault, former_name)
}

/// Converts a fault name to its spelling in scenario files.
pub(super) fn scenario_name(fault: &str) -> String {
    map_kind(fault, current_name)
}

fn map_kind(fault: &str, rename: fn(&str) -> &str) -> String {
    let (kind, variant) = fault.split_at(fault.find(' ').unwrap_or(fault.len()));
    format!("{}{variant}", rename(kind))
}

/// Returns every fault name, spelled as in results.
pub(super) fn faults() -> impl Iterator<Item = String> {
    let kinds = crate::faults::words().map(|(word, _)| word.to_owned());
    let rot = Damage::WORDS.map(|(_, how)| format!("rot {how}"));
    let misreads = Misread::WORDS.map(|(_, gives)| format!("misread {gives}"));
    kinds.chain(rot).chain(misreads)
}

pub(super) fn is_named(fault: &FaultKind, name: &str) -> bool {
    match (fault, name.split_once(' ')) {
        (FaultKind::Rot { how, .. }, Some(("rot", manner))) => how.word() == manner,
        (FaultKind::Misread { gives, .. }, Some(("misread", manner))) => gives.word() == manner,
        _ => fault.word() == name,
    }
}
