//! Tests that the oracle accepts the mixes, and that they reach every kind of answer.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::Nanos;
use chronon_db::events::{
    AppendError, Due, EventsAnswer, EventsCommand, Expires, GroupOptions, JobOptions, LogId, Mode, Settled,
    StagedPart, Start, TopicConfig,
};

use super::run::{Line, Order, Run};
use super::samples::{ANNE, MS, new_event};
use crate::random::{Purpose, Randomness};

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
    let events = |ids: [&str; 2]| ids.map(|id| new_event(id, Due::In(0), None)).into();
    let publish = |ids| Order::from(EventsCommand::Publish { topic: TOPIC.into(), events: events(ids) });
    let join = |credits| attach(Mode::Shared, credits);
    let mut entries = vec![vec![join(2), publish(["a", "b"])], vec![], vec![], vec![join(0)], vec![], vec![]];
    entries.extend([vec![with_second_in_a_flow(publish(["c", "d"]))], vec![join(1)], vec![], vec![], vec![]]);
    judge(entries);
}

/// The first event has passed its expiry when the transaction commits, and its timer has yet to fire. Seed 16770 found this.
#[test]
fn an_event_in_another_flow_waits_for_an_expiring_one_of_its_key() {
    let events = vec![new_event("a", Due::In(0), Some(Expires::After(10))), new_event("b", Due::In(0), None)];
    let part = StagedPart { log: LogId { topic: TOPIC.into(), id: 1 }, events, acks: Vec::new() };
    let stage = Order::from(EventsCommand::Stage { transaction: Some(1), parts: vec![part] });
    let commit = Order::from(EventsCommand::Resolve { decisions: vec![(1, true)], floor: 1 });
    let join = || attach(Mode::Ordered, 3);
    judge(vec![vec![join(), with_second_in_a_flow(stage)], vec![commit, join()], vec![], vec![]]);
}

#[test]
fn the_late_ack_of_a_dead_letter_is_refused_once_its_event_has_expired() {
    judge_mixes_of(17629);
}

#[test]
fn retention_reads_the_events_behind_a_dead_letter_that_an_entry_displaces() {
    judge_mixes_of(53260);
}

/// Has the oracle judge the mixes that follow the run of a seed.
fn judge_mixes_of(run_seed: u64) {
    for index in 0..4 {
        let seed = Randomness::new(run_seed, 0).draw(Purpose::Config, index, &[0xbb]).word();
        super::run_mix(seed).unwrap_or_else(|violation| panic!("mix {index}: {}", violation.what));
    }
}

/// Opens the topic, and has the oracle judge entries that are 40 ms apart.
fn judge(entries: Vec<Vec<Order>>) {
    let open = EventsCommand::Open { topic: TOPIC.into(), config: TopicConfig::default(), id: 1 };
    let mut run = Run::new();
    for (index, orders) in (1..).zip([vec![Order::from(open)]].into_iter().chain(entries)) {
        let line = Line { at_ns: index * 40 * MS, orders };
        super::apply(&mut run, &line, true)
            .unwrap_or_else(|violation| panic!("entry {index}: {}", violation.what));
    }
}

fn attach(mode: Mode, credits: u32) -> Order {
    let options = GroupOptions {
        mode,
        start: Start::Earliest,
        ack_timeout: Nanos::from_millis(20),
        attempts_max: 0,
        rest: Nanos::from_millis(30),
        rest_max: Nanos::from_millis(30),
        filter: Vec::new(),
    };
    Order::from(EventsCommand::Attach {
        topic: TOPIC.into(),
        group: "g".to_owned(),
        options,
        insists: false,
        member: ANNE,
        credits,
        lease: Nanos::from_secs(60),
        worker: None,
    })
}

fn with_second_in_a_flow(order: Order) -> Order {
    let in_flow = JobOptions { flow: "x".to_owned(), ..JobOptions::default() };
    Order { jobs: vec![JobOptions::default(), in_flow], ..order }
}

/// Names the cases that an answer shows, of [`CASES`] in all.
fn cases(answer: &EventsAnswer) -> Vec<&'static str> {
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
        EventsAnswer::Appended { results, .. } => results.iter().map(appended).collect(),
        EventsAnswer::Staged(parts) => parts.iter().flat_map(|(_, acks)| acks).map(staged).collect(),
        EventsAnswer::TransactionOver => vec!["transaction over"],
        EventsAnswer::Sealed(true) => vec!["sealed"],
        EventsAnswer::Sealed(false) => vec!["sealed with a refusal"],
        EventsAnswer::Truncated(Some(_)) => vec!["truncated"],
        EventsAnswer::Truncated(None) => vec!["beyond the end"],
        EventsAnswer::Compacted(Some(_)) => vec!["compacted in part"],
        EventsAnswer::Compacted(None) => vec!["compacted"],
        EventsAnswer::Published(_) => vec!["restored"],
        _ => Vec::new(),
    }
}

const TOPIC: &str = "t";
const CASES: usize = 17;
