//! Tests that the oracle accepts the mixes, and that they reach every kind of answer.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::events::internal::JobOptions;
use chronon_core::events::{
    AppendError, Due, EventsCommand, GroupOptions, LogAnswer, Mode, Settled, Start, TopicConfig,
};
use chronon_core::model::Form;
use chronon_core::types::Nanos;

use super::run::{Line, Order, Run};
use super::samples::{ANNE, MS, new_event};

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

/// Event 1 fails twice before the topic has a job, so it takes turns with the new events. Seed 16102 found this.
#[test]
fn an_event_that_has_failed_before_the_first_job_is_not_taken_for_an_untried_one() {
    let topic = || "t".to_owned();
    let publish = |ids: &[&str]| {
        let events = ids.iter().map(|id| new_event(id, Due::In(0), None)).collect();
        Order::Base(EventsCommand::Publish { topic: topic(), events })
    };
    let options = GroupOptions {
        mode: Mode::Shared,
        start: Start::Earliest,
        ack_timeout: Nanos::from_millis(20),
        attempts_max: 0,
        rest: Nanos::from_millis(30),
        rest_max: Nanos::from_millis(30),
        filter: Vec::new(),
    };
    let attach = |credits| {
        Order::Base(EventsCommand::Attach {
            topic: topic(),
            group: "g".to_owned(),
            options: options.clone(),
            insists: false,
            member: ANNE,
            credits,
            lease: Nanos::from_secs(60),
        })
    };
    let open = Order::Base(EventsCommand::Open { topic: topic(), config: TopicConfig::default(), id: 1 });
    let mut in_flow = JobOptions::default();
    in_flow.flow = "x".to_owned();
    let jobs = Order::WithJobs(Box::new(publish(&["c", "d"])), vec![JobOptions::default(), in_flow]);
    let mut entries =
        vec![vec![open], vec![attach(2), publish(&["a", "b"])], vec![], vec![], vec![attach(0)]];
    entries.extend([vec![], vec![], vec![jobs], vec![attach(1)], vec![], vec![], vec![], vec![]]);
    let mut run = Run::new(Form::Tagged);
    for (index, orders) in (1..).zip(entries) {
        let line = Line { at_ns: index * 40 * MS, orders };
        super::apply(&mut run, &line, true)
            .unwrap_or_else(|violation| panic!("entry {index}: {}", violation.what));
    }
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
