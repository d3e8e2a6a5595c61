//! Finds the faults of a scenario that never struck, so that its run has not tested them.

use chronon_core::collections::sorted::SortedMap;

use crate::config::Setup;
use crate::faults::plan::kind::{FaultKind, STAGED_WORDS};
use crate::run::Report;

/// Describes each fault of `config` that struck at none of its times.
pub(super) fn never_struck(config: &Setup, report: &Report) -> Vec<String> {
    let mut missed = timed_misses(config, report);
    // A report only counts the staged faults.
    for (word, _) in STAGED_WORDS.iter().filter(|(word, _)| report.tally.spared.contains_key(*word)) {
        let struck = report.tally.faults.get(*word).copied().unwrap_or_default();
        let mut stated: Vec<&FaultKind> = Vec::new();
        for fault in config.plan.iter().filter(|fault| fault.what.word() == *word) {
            if !stated.contains(&&fault.what) {
                stated.push(&fault.what);
            }
        }
        if struck < stated.len() as u64 {
            missed.push(format!(
                "only {struck} of the {} faults of kind `{word}` struck, because a moment did not come or a \
                 target was down",
                stated.len()
            ));
        }
    }
    missed
}

fn timed_misses(config: &Setup, report: &Report) -> Vec<String> {
    let spared = report.deviations.iter().filter(|deviation| deviation.is_spared);
    let spared: SortedMap<usize, &str> = spared.map(|deviation| (deviation.place, &*deviation.why)).collect();
    // The repetitions of a fault have one text. It keeps the first reason, until one of them strikes.
    let mut reasons: SortedMap<String, Option<&str>> = SortedMap::new();
    for (place, (_, fault)) in config.timed_faults().enumerate() {
        let reason = spared.get(&place).copied();
        let first = reasons.entry(fault.what.to_string()).or_insert(reason);
        *first = reason.and(*first);
    }
    let missed = reasons.iter().filter_map(|(fault, reason)| Some((fault, (*reason)?)));
    missed.map(|(fault, reason)| format!("the fault `{fault}` never struck: {reason}")).collect()
}
