//! How a mutant names a fault of the plan: by its kind, as `rot`, or by one manner of that, as `rot lost`.

use crate::faults::plan::{Damage, FaultKind, Misread};

/// All names that there are.
pub(super) fn faults() -> impl Iterator<Item = String> {
    let kinds = FaultKind::WORDS.map(|(word, _)| word.to_owned());
    let rot = Damage::WORDS.map(|(_, how)| format!("rot {how}"));
    let misreads = Misread::WORDS.map(|(_, gives)| format!("misread {gives}"));
    kinds.into_iter().chain(rot).chain(misreads)
}

pub(super) fn is_named(fault: &FaultKind, name: &str) -> bool {
    match (fault, name.split_once(' ')) {
        (FaultKind::Rot { how, .. }, Some(("rot", manner))) => how.word() == manner,
        (FaultKind::Misread { gives, .. }, Some(("misread", manner))) => gives.word() == manner,
        _ => fault.word() == name,
    }
}
