//! Tests that the oracle accepts the mixes, and that they reach every kind of answer.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::events::{AppendError, LogAnswer, Settled};

#[test]
fn the_oracle_accepts_every_mix_of_commands_on_one_topic() {
    let mut answers = SortedSet::new();
    for seed in 0..100 {
        let result = super::run_observed(super::Mix { seed, theme: None }, &mut |answer| {
            answers.extend(cases(answer))
        });
        result.unwrap_or_else(|violation| panic!("seed {seed}: {}", violation.what));
    }
    assert_eq!(answers.len(), CASES, "every kind of answer occurs: {answers:?}");
}

#[test]
fn the_oracle_accepts_the_mixes_with_jobs_and_checks_each_of_their_rules() {
    let mut totals = [0; 7];
    for seed in 0..60 {
        let compared =
            super::run_with_jobs(seed).unwrap_or_else(|violation| panic!("seed {seed}: {}", violation.what));
        totals.iter_mut().zip(compared.of_jobs()).for_each(|(total, (_, count))| *total += count);
    }
    assert!(totals.iter().all(|total| *total >= 20), "every rule is checked: {totals:?}");
}

/// Names the cases that an answer shows, of [`CASES`] in all.
fn cases(answer: &LogAnswer) -> Vec<&'static str> {
    let appended = |result: &Result<Option<u64>, AppendError>| match result {
        Ok(Some(_)) => "batch ready",
        Ok(None) => "batch not ready",
        Err(AppendError::OutOfOrder) => "out of order",
        Err(AppendError::OldEpoch) => "old epoch",
        Err(AppendError::UnknownProducer) => "unknown producer",
        Err(AppendError::TransactionOver) => "late batch",
        Err(_) => "batch refused",
    };
    let staged = |ack: &Settled| if *ack == Settled::Done { "ack staged" } else { "ack stale" };
    match answer {
        LogAnswer::Appended(results) => results.iter().map(appended).collect(),
        LogAnswer::Staged(parts) => parts.iter().flat_map(|(_, acks)| acks).map(staged).collect(),
        LogAnswer::TransactionOver => vec!["transaction over"],
        LogAnswer::Sealed(true) => vec!["sealed"],
        LogAnswer::Sealed(false) => vec!["sealed with a refusal"],
        LogAnswer::Truncated(Some(_)) => vec!["truncated"],
        LogAnswer::Truncated(None) => vec!["beyond the end"],
        LogAnswer::Compacted(Some(_)) => vec!["compacted in part"],
        LogAnswer::Compacted(None) => vec!["compacted"],
        LogAnswer::Restored(_) => vec!["restored"],
        _ => Vec::new(),
    }
}

const CASES: usize = 17;
