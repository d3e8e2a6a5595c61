//! Tests that a doctored answer or state of a log or a transaction is reported, and that rare correct
//! histories are not.

use chronon_core::types::{Nanos, Op};
use chronon_db::events::{
    AppendError, Disposition, Due, EventsAnswer, EventsCommand, EventsQuery, EventsView, GrantId,
    GroupChange, GroupOptions, KeptFrom, LogId, MarkedRecord, Mode, ProducerSequence, Published, RecordBatch,
    SettleNotes, Settled, Settlement, StagedAck, StagedPart, Start, TopicConfig,
};
use chronon_db::model::Retention;

use super::super::mixes::run::{Line, Run};
use super::super::mixes::samples::batch;
use super::{ANNE, MS, group, name_of, new_event, options, topic};
use crate::oracle::event_fates::logs::Logged;

/// Returns the entries that open a topic and then execute `history`, one command in each millisecond.
fn lines(history: &[EventsCommand]) -> Vec<Line> {
    let open = EventsCommand::Open { topic: topic(), config: TopicConfig::default(), id: 1 };
    let orders = [open].into_iter().chain(history.iter().cloned());
    (1..).zip(orders).map(|(ms, order)| Line { at_ns: ms * MS, orders: vec![order.into()] }).collect()
}

/// Runs a history, which the oracle must accept.
fn accepted(history: &[EventsCommand]) -> Run {
    let mut run = Run::new();
    for line in lines(history) {
        let (entry, _) = run.execute(&line);
        assert_eq!(name_of(run.judge(&entry)), None, "{line:?}");
    }
    assert_eq!(name_of(run.audit()), None);
    run
}

/// Returns the invariant that breaks if `command` gets this answer after `history`.
fn broken_by_answer(
    history: &[EventsCommand],
    command: EventsCommand,
    answer: &EventsAnswer,
) -> Option<&'static str> {
    let mut run = accepted(history);
    let result = &Ok(answer.clone());
    let logged = Logged { index: 1, command: &command, field_sizes: &[], result, holder_after: &|_, _| None };
    name_of(run.ledger.model.log_command(&logged, &mut run.compared).map(drop))
}

/// Returns the invariant that breaks if the state after `history` is as if its last command had been `instead`.
fn broken_by_state(history: &[EventsCommand], instead: EventsCommand) -> Option<&'static str> {
    let mut told = accepted(history);
    let mut real = accepted(&[&history[..history.len() - 1], &[instead]].concat());
    told.ledger.executor = real.scripted.executor.clone();
    let (wakeup, _) = real.execute(&Line { at_ns: 100 * MS, orders: Vec::new() });
    name_of(told.judge(&wakeup).and_then(|()| told.audit()))
}

fn log() -> LogId {
    LogId { topic: topic(), id: 1 }
}

fn append(transaction: Option<u64>, batch: RecordBatch) -> EventsCommand {
    EventsCommand::Append { log: log(), transaction, batches: vec![batch], changes: Vec::new() }
}

/// Appends two values of the key `a`, a tombstone of `b`, and a value of `c`.
fn table() -> EventsCommand {
    append(None, batch(&[("a", Some("1")), ("a", Some("2")), ("b", None), ("c", Some("3"))]))
}

fn produce(epoch: i16, first: i32) -> EventsCommand {
    append(
        None,
        RecordBatch { producer: Some(ProducerSequence { id: 7, epoch, first }), ..batch(&[("a", None)]) },
    )
}

fn named(transaction: Option<u64>) -> EventsCommand {
    let marked = vec![MarkedRecord { index: 0, due: None, message_id: Some("x".to_owned()) }];
    append(transaction, RecordBatch { marked, ..batch(&[("a", None)]) })
}

fn stage_event(transaction: Option<u64>) -> EventsCommand {
    let parts =
        vec![StagedPart { log: log(), events: vec![new_event("x", Due::At(1), None)], acks: Vec::new() }];
    EventsCommand::Stage { transaction, parts }
}

fn attach(start: Start) -> EventsCommand {
    let options = GroupOptions { start, ..options(Mode::Shared) };
    let lease = Nanos::from_secs(10);
    EventsCommand::Attach {
        topic: topic(),
        group: group(),
        options,
        insists: false,
        member: ANNE,
        credits: 1,
        lease,
        worker: None,
    }
}

/// Stages the acknowledgement of the first event, which the second command of a history has granted.
fn stage_ack(transaction: Option<u64>) -> EventsCommand {
    let ack =
        StagedAck { group: group(), member: ANNE, grant: GrantId { op: Op::new(5), seq: 0 }, attempt: 1 };
    EventsCommand::Stage {
        transaction,
        parts: vec![StagedPart { log: log(), events: Vec::new(), acks: vec![ack] }],
    }
}

/// Settles the first attempt of an event, which this op has granted.
fn settle(seq: u64, granted: u64, disposition: Disposition) -> EventsCommand {
    let settlements = vec![Settlement { seq, attempt: 1, granted: Op::new(granted), disposition }];
    EventsCommand::Settle {
        topic: topic(),
        group: group(),
        member: ANNE,
        settlements,
        after: None,
        notes: SettleNotes::default(),
    }
}

fn decide(commits: bool) -> EventsCommand {
    EventsCommand::Resolve { decisions: vec![(1, commits)], floor: 0 }
}

fn compact(superseded: &[u64], tombstones: &[u64]) -> EventsCommand {
    let superseded = superseded.to_vec();
    EventsCommand::Compact {
        log: log(),
        superseded,
        tombstones: tombstones.to_vec(),
        retention: Nanos::default(),
    }
}

fn truncate(below: u64) -> EventsCommand {
    EventsCommand::Truncate { log: log(), below: Some(below) }
}

fn appended(result: Result<Option<u64>, AppendError>) -> EventsAnswer {
    EventsAnswer::Appended { results: vec![result], misses: Vec::new() }
}

#[test]
fn a_producer_s_batches_are_appended_once_and_in_order() {
    let verdict = |command, result| broken_by_answer(&[produce(1, 0)], command, &appended(result));
    assert_eq!(verdict(produce(1, 0), Ok(Some(0))), None);
    assert_eq!(verdict(produce(1, 0), Ok(Some(1))), Some("RecordOnce"));
    assert_eq!(verdict(produce(1, 1), Ok(Some(1))), None);
    assert_eq!(verdict(produce(1, 1), Ok(Some(2))), Some("FireOnce"));
    assert_eq!(verdict(produce(1, 1), Err(AppendError::OutOfOrder)), Some("RefusalJustified"));
    assert_eq!(verdict(produce(1, 2), Ok(Some(1))), Some("ProducerOrder"));
    assert_eq!(verdict(produce(0, 1), Ok(Some(1))), Some("ProducerOrder"));
    assert_eq!(broken_by_state(&[produce(1, 0), produce(1, 0)], produce(1, 1)), Some("NeverSilent"));
}

#[test]
fn records_and_events_share_their_message_ids() {
    assert_eq!(broken_by_answer(&[stage_event(None)], named(None), &appended(Ok(None))), None);
    assert_eq!(broken_by_answer(&[stage_event(None)], named(None), &appended(Ok(Some(1)))), Some("FireOnce"));
    assert_eq!(
        broken_by_answer(&[stage_event(Some(1))], named(Some(2)), &appended(Ok(None))),
        Some("DedupHolds")
    );
    let again = EventsAnswer::Staged(vec![(vec![Published::Accepted { offset: 1, due_ms: 1 }], Vec::new())]);
    assert_eq!(broken_by_answer(&[named(None)], stage_event(Some(1)), &again), Some("DedupHolds"));
    assert_eq!(broken_by_answer(&[named(Some(2))], stage_event(Some(1)), &again), Some("DedupHolds"));
    assert_eq!(broken_by_answer(&[named(Some(1)), decide(false)], stage_event(Some(2)), &again), None);
}

#[test]
fn a_staged_event_takes_effect_exactly_with_its_commit() {
    for stage in [stage_event, named] {
        assert_eq!(broken_by_state(&[stage(Some(1))], stage(None)), Some("NeverSilent"));
        assert_eq!(broken_by_state(&[stage(Some(1)), decide(false)], decide(true)), Some("NeverSilent"));
        assert_eq!(broken_by_state(&[stage(Some(1)), decide(true)], decide(false)), Some("RetentionHolds"));
    }
}

#[test]
fn a_staged_ack_takes_effect_exactly_with_its_commit() {
    let staged = [attach(Start::Earliest), named(None), stage_ack(Some(1))];
    assert_eq!(broken_by_state(&staged, stage_ack(None)), Some("OwnerOnly"));
    let decided = |commits| [&staged[..], &[decide(commits)]].concat();
    assert_eq!(broken_by_state(&decided(false), decide(true)), Some("LeaseHolds"));
    assert_eq!(broken_by_state(&decided(true), decide(false)), Some("LeaseHolds"));
    let taken = EventsAnswer::Staged(vec![(Vec::new(), vec![Settled::Done])]);
    assert_eq!(broken_by_answer(&staged, stage_ack(Some(1)), &taken), None);
    assert_eq!(broken_by_answer(&staged, stage_ack(Some(2)), &taken), Some("OwnerOnly"));
}

#[test]
fn a_sealed_or_resolved_transaction_stages_nothing_more() {
    let seal = || EventsCommand::Seal(1);
    for end in [seal(), decide(true), decide(false)] {
        assert_eq!(broken_by_answer(&[end], named(Some(1)), &appended(Ok(None))), Some("TerminalStays"));
    }
    let refused = [stage_ack(Some(1))];
    assert_eq!(broken_by_answer(&refused, seal(), &EventsAnswer::Sealed(false)), None);
    assert_eq!(broken_by_answer(&refused, seal(), &EventsAnswer::Sealed(true)), Some("RefusalJustified"));
}

#[test]
fn a_transaction_with_staged_work_is_not_complete_without_a_decision() {
    let complete = EventsCommand::Resolve { decisions: Vec::new(), floor: 2 };
    assert_eq!(broken_by_answer(&[named(Some(1))], complete, &EventsAnswer::Done), Some("NeverSilent"));
}

#[test]
fn key_compaction_keeps_the_last_value_of_each_key() {
    let verdict = |command| broken_by_answer(&[table()], command, &EventsAnswer::Compacted(None));
    assert_eq!(verdict(compact(&[0], &[2])), None);
    assert_eq!(verdict(compact(&[1], &[])), Some("LastValueKept"));
    assert_eq!(verdict(compact(&[], &[3])), Some("LastValueKept"));
    assert_eq!(broken_by_state(&[table(), compact(&[], &[])], compact(&[0], &[])), Some("RetentionHolds"));
}

#[test]
fn a_log_starts_where_it_was_truncated() {
    assert_eq!(broken_by_state(&[table(), truncate(1)], truncate(2)), Some("RetentionHolds"));
    let needed = [attach(Start::Earliest), table(), truncate(1)];
    assert_eq!(broken_by_state(&needed, truncate(2)), Some("LogStartJustified"));
    let beyond = EventsAnswer::Truncated(Some(5));
    assert_eq!(broken_by_answer(&[table()], truncate(5), &beyond), Some("RefusalJustified"));
}

#[test]
fn a_renewal_under_a_lowered_ack_timeout_makes_the_deadline_earlier() {
    let change = GroupChange { ack_timeout: Some(Nanos::from_millis(10)), ..GroupChange::default() };
    let alter = EventsCommand::AlterGroup { topic: topic(), group: group(), change };
    let mut run = accepted(&[attach(Start::Earliest), named(None), alter]);
    for (ms, orders) in [(10, vec![settle(0, 5, Disposition::InProgress).into()]), (20, Vec::new())] {
        let (entry, _) = run.execute(&Line { at_ns: ms * MS, orders });
        assert_eq!(name_of(run.judge(&entry)), None);
    }
    assert_eq!(name_of(run.audit()), None);
}

#[test]
fn events_below_an_operator_s_position_count_towards_its_bound_on_bytes() {
    let retain = EventsCommand::Retain { topic: topic(), age: None, bytes: Some(30), below: Some(4) };
    let history = [table(), attach(Start::Latest), named(None), settle(4, 6, Disposition::Ack), retain];
    assert!(accepted(&history).compared.retention >= 5, "all five events are removed");
}

#[test]
fn a_full_log_removes_its_oldest_record_and_not_one_that_a_later_group_has_settled() {
    let config = TopicConfig {
        revision: 1,
        retention: Retention::Log,
        retain_bytes: Some(45),
        ..TopicConfig::default()
    };
    let limit = EventsCommand::Open { topic: topic(), config, id: 1 };
    let ack = settle(4, 7, Disposition::Ack);
    let mut run = Run::new();
    for line in lines(&[limit, table(), attach(Start::Latest), named(None), ack, produce(0, 0)]) {
        let (entry, _) = run.execute(&line);
        assert_eq!(name_of(run.judge(&entry)), None, "{line:?}");
    }
    let from = KeptFrom::Seq(0);
    let kept = run.ask(EventsQuery::Kept { topic: topic(), group: String::new(), from });
    let EventsView::Kept { rows, .. } = kept else { panic!("the topic exists") };
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.seq)), [1, 2, 3, 4, 5]);
}
