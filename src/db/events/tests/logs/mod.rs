//! Record batches, staging, and the bounds of a log.

mod large;

use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, event, options, settlement};
use crate::events::api::log_values::{HoldChange, PlacedEvent};
use crate::events::api::values::RestoredEvent;
use crate::events::{
    AppendError, Disposition, Due, EventsAnswer, EventsCommand, EventsState, LogId, LogRead, MarkedRecord,
    MemberId, Mode, ProducerSequence, Published, RecordBatch, Refusal, StagedAck, StagedPart, TopicConfig,
    snapshot,
};
use crate::model::{NUMBERS_SKIPPED, PartitionName, Retention};
use chronon_core::kernel::Cursor;
use chronon_core::types::Nanos;

fn log() -> LogId {
    LogId { topic: "t".into(), id: 1 }
}

fn fixture() -> Fixture {
    let mut fixture = Fixture::keeping(100, TopicConfig::default());
    fixture.upgrade();
    fixture
}

fn batch(count: usize, sender: Option<(i16, i32)>) -> RecordBatch {
    let producer = sender.map(|(epoch, first)| ProducerSequence { id: 1, epoch, first });
    RecordBatch {
        bytes: vec![0; count].into(),
        producer,
        timestamp_max: 5,
        records: vec![(0, 1); count],
        marked: Vec::new(),
    }
}

fn placed(seq: u64) -> PlacedEvent {
    let restored =
        RestoredEvent { event: event(&alloc::format!("{seq}"), "", Due::In(0)), endings: Vec::new() };
    PlacedEvent { seq, timestamp: 0, is_named: true, restored, statuses: Vec::new() }
}

impl Fixture {
    /// Also checks that a snapshot restores the resulting state.
    fn run(&mut self, command: EventsCommand) -> EventsAnswer {
        let moment = self.moment();
        let answer = self.state.execute(command, &Default::default(), 0, moment).unwrap();
        let mut copy = EventsState::default();
        let mut from = Some(Cursor::default());
        while let Some(cursor) = from {
            let mut chunk = Vec::new();
            from = snapshot::write(&self.state, &cursor, &mut chunk);
            snapshot::read(&mut copy, self.state.schema, &chunk).unwrap();
        }
        assert!(copy == self.state);
        answer
    }

    fn append(&mut self, transaction: Option<u64>, batch: RecordBatch) -> Result<Option<u64>, AppendError> {
        let EventsAnswer::Appended { results: mut all, .. } = self.run(EventsCommand::Append {
            log: log(),
            transaction,
            batches: vec![batch],
            changes: Vec::new(),
        }) else {
            panic!()
        };
        all.remove(0)
    }

    /// Returns the start, the number of retained events, and the end.
    fn bounds(&self) -> (u64, u64, u64) {
        let page = self
            .state
            .read_logs(&[LogRead { log: log(), from: 0, since_ms: None, bytes_max: 0 }], 0)
            .remove(0);
        (page.start, page.kept, page.end)
    }

    /// Publishes an event, and returns the work that acknowledges it and publishes `out`.
    fn transform(&mut self) -> Vec<StagedPart> {
        self.publish("in", "", Due::In(0));
        let open = self.attach("g", 1, 1, options(Mode::Shared)).remove(0);
        let ack =
            StagedAck { group: "g".into(), member: MemberId(1), grant: open.grant, attempt: open.attempt };
        vec![StagedPart { log: log(), events: vec![event("out", "", Due::In(0))], acks: vec![ack] }]
    }
}

#[test]
fn a_producers_retry_gets_its_first_answer_and_a_gap_is_refused() {
    let mut fixture = fixture();
    let sent = [(0, 2), (0, 0), (0, 2), (0, 0), (0, 9), (1, 0), (0, 4)];
    let answers = sent.map(|sender| fixture.append(None, batch(2, Some(sender))));
    let unknown = Err(AppendError::UnknownProducer);
    let gap = Err(AppendError::OutOfOrder);
    let old = Err(AppendError::OldEpoch);
    assert_eq!(answers, [unknown, Ok(Some(0)), Ok(Some(2)), Ok(Some(0)), gap, Ok(Some(4)), old]);
}

#[test]
fn a_scheduled_record_far_into_a_batch_keeps_its_location() {
    let mut fixture = fixture();
    let marked = vec![MarkedRecord { index: 9000, due: Some(Due::In(50)), message_id: Some("late".into()) }];
    assert_eq!(fixture.append(None, RecordBatch { marked, ..batch(10_000, None) }), Ok(None));
    assert_eq!(fixture.event("late").open.map(|(_, stored)| (stored.index, stored.item)), Some((0, 9000)));
    assert_eq!(
        fixture.run(EventsCommand::Truncate { log: log(), below: None }),
        EventsAnswer::Truncated(Some(9999))
    );
    fixture.pass(100);
    assert_eq!(fixture.bounds(), (9999, 1, 10_000));
}

#[test]
fn staged_work_outlasts_its_member_and_follows_the_decision() {
    for commits in [true, false] {
        let mut fixture = fixture();
        let parts = fixture.transform();
        fixture.run(EventsCommand::Stage { transaction: Some(7), parts });
        assert_eq!(fixture.append(Some(7), batch(1, Some((0, 0)))), Ok(None));
        fixture.run(EventsCommand::Resolve { decisions: vec![(8, true)], floor: 7 });
        assert!(snapshot::resumes_anywhere(&fixture.state));
        assert_eq!(fixture.publish("out", "", Due::In(0)), Published::Refused(Refusal::IdInTransaction));
        fixture.pass(60_000);
        assert!(fixture.attach("g", 2, 5, options(Mode::Shared)).is_empty());
        fixture.run(EventsCommand::Resolve { decisions: vec![(7, commits)], floor: 7 });
        fixture.pass(150);
        assert_eq!(fixture.open("g", 2), if commits { vec![(1, 1), (2, 1)] } else { vec![(0, 2)] });
        assert_eq!(fixture.append(Some(7), batch(1, None)), Err(AppendError::TransactionOver));
    }
}

#[test]
fn a_plan_waits_for_a_transaction_that_holds_the_id_of_an_occurrence() {
    let mut fixture = fixture();
    let parts = fixture.transform();
    fixture.run(EventsCommand::Stage { transaction: Some(7), parts });
    let moment = fixture.moment();
    let plan = EventsCommand::Occur {
        topic: "t".into(),
        schedule: "s".into(),
        revision: moment.op,
        after_ms: 0,
        until_ms: 1,
        events: vec![event("out", "", Due::In(0))],
    };
    assert!(fixture.state.protect_occurrences(&plan, moment).is_err());
    fixture.run(EventsCommand::Resolve { decisions: vec![(7, false)], floor: 7 });
    assert_eq!(fixture.state.protect_occurrences(&plan, moment), Ok(()));
}

#[test]
fn a_single_command_with_a_stale_acknowledgement_changes_nothing() {
    let mut fixture = fixture();
    let parts = fixture.transform();
    fixture.pass(550);
    let before = fixture.state.clone();
    fixture.run(EventsCommand::Stage { transaction: None, parts });
    assert_eq!(fixture.state, before);
}

#[test]
fn compaction_keeps_the_start_and_gives_tombstones_their_grace() {
    let mut fixture = fixture();
    fixture.append(None, batch(3, None)).unwrap();
    let compact = || EventsCommand::Compact {
        log: log(),
        superseded: vec![0],
        tombstones: vec![2],
        retention: Nanos::from_secs(1),
    };
    fixture.pass(5000);
    assert_eq!(fixture.run(compact()), EventsAnswer::Compacted(Some(2)));
    fixture.run(EventsCommand::Cleaned { log: log(), below: 3, has_tombstones: true, ended: None });
    assert_eq!(fixture.run(compact()), EventsAnswer::Compacted(Some(2)));
    fixture.pass(1000);
    assert_eq!((fixture.run(compact()), fixture.bounds()), (EventsAnswer::Compacted(None), (0, 1, 3)));
}

fn log_of_five_bytes() -> Fixture {
    let config = TopicConfig { retain_bytes: Some(5), ..TopicConfig::default() };
    let mut fixture = Fixture::open_with(TopicConfig { retention: Retention::Log, ..config });
    fixture.upgrade();
    fixture
}

#[test]
fn a_share_group_does_not_hold_back_retention_and_goes_on_behind_it() {
    let mut fixture = log_of_five_bytes();
    fixture.append(None, batch(1, None)).unwrap();
    fixture.attach("share", 1, 1, options(Mode::Kafka));
    fixture.append(None, batch(19, None)).unwrap();
    fixture.pass(1);
    assert_eq!(fixture.bounds(), (15, 5, 20));
    assert_eq!(fixture.open("share", 1), [(15, 1)]);
}

#[test]
fn a_native_group_beside_a_share_group_keeps_only_what_it_has_not_settled() {
    let mut fixture = log_of_five_bytes();
    fixture.attach("share", 1, 0, options(Mode::Kafka));
    fixture.attach("native", 2, 1, options(Mode::Shared));
    fixture.append(None, batch(20, None)).unwrap();
    assert_eq!(fixture.bounds(), (0, 20, 20));
    fixture.settle("native", 2, vec![settlement(0, 1, Disposition::Ack)]).unwrap();
    assert_eq!(fixture.bounds(), (1, 19, 20));
}

#[test]
fn a_share_group_does_not_hold_back_compaction() {
    let mut fixture = log_of_five_bytes();
    fixture.attach("share", 1, 1, options(Mode::Kafka));
    fixture.append(None, batch(2, None)).unwrap();
    let retention = Nanos::from_secs(1);
    let compact =
        EventsCommand::Compact { log: log(), superseded: vec![0], tombstones: Vec::new(), retention };
    assert_eq!(fixture.run(compact), EventsAnswer::Compacted(None));
    fixture.pass(1);
    assert_eq!(fixture.open("share", 1), [(1, 1)]);
}

#[test]
fn a_queue_keeps_its_events_for_a_share_group() {
    let mut fixture = Fixture::keeping(0, TopicConfig { retain_bytes: Some(5), ..TopicConfig::default() });
    fixture.upgrade();
    fixture.attach("share", 1, 0, options(Mode::Kafka));
    fixture.append(None, batch(20, None)).unwrap();
    assert_eq!(fixture.bounds(), (0, 20, 20));
}

#[test]
fn archive_compaction_may_not_drop_what_a_kafka_group_has_yet_to_read() {
    let mut fixture = fixture();
    fixture.attach("g", 1, 2, options(Mode::Shared));
    for (seq, id) in [(0, "read"), (1, "unread")] {
        fixture.publish(id, "", Due::In(0));
        fixture.settle("g", 1, vec![settlement(seq, 1, Disposition::Ack)]).unwrap();
    }
    fixture.run(EventsCommand::Hold { log: log(), change: HoldChange::Set(Some(1)), revision: 1 });
    assert_eq!(Vec::from_iter(fixture.held(1000).iter().map(|held| held.ended)), [true, false]);
}

#[test]
fn the_holes_of_a_restored_log_are_no_lag() {
    let mut fixture = fixture();
    fixture.attach("g", 1, 0, options(Mode::Shared));
    fixture.run(EventsCommand::RestoreLog { log: log(), events: [5, 7, 300].map(placed).into(), end: 1000 });
    let lag = |fixture: &Fixture| fixture.state.partition_of(&"t".into()).unwrap().groups[&1].lag(1000);
    assert_eq!(lag(&fixture), 3);
    let open = fixture.attach("g", 1, 10, options(Mode::Shared));
    assert_eq!(Vec::from_iter(open.iter().map(|delivery| delivery.grant.seq)), [5, 7, 300]);
    fixture.settle("g", 1, [5, 7, 300].map(|seq| settlement(seq, 1, Disposition::Ack)).into()).unwrap();
    assert_eq!(lag(&fixture), 0);
}

#[test]
fn a_readmitted_producer_cannot_pass_its_own_refused_batch() {
    let mut fixture = fixture();
    fixture.run(EventsCommand::Readmit { log: log(), producer_max: 1 });
    let oversized = RecordBatch { records: vec![(0, u32::MAX)], ..batch(1, Some((0, 7))) };
    let append = EventsCommand::Append {
        log: log(),
        transaction: None,
        batches: vec![oversized, batch(1, Some((0, 8)))],
        changes: Vec::new(),
    };
    let EventsAnswer::Appended { results: answers, .. } = fixture.run(append) else {
        panic!("another answer")
    };
    assert!(
        matches!(answers[..], [Err(AppendError::Refused(_)), Err(AppendError::OutOfOrder)]),
        "{answers:?}"
    );
    assert_eq!(fixture.append(None, batch(1, Some((0, 7)))), Ok(Some(0)));
}

#[test]
fn only_topics_from_before_a_rebuild_begin_behind_a_gap_and_no_restored_one_does() {
    let mut fixture = fixture();
    fixture.state.skip_lost_numbers();
    let first_seq_of = |fixture: &mut Fixture, id: u32| {
        let topic = PartitionName::from(alloc::format!("t{id}").as_str());
        fixture
            .ask(EventsCommand::Open { topic: topic.clone(), config: TopicConfig::default(), id })
            .unwrap();
        fixture.state.partition_of(&topic).unwrap().backlog.next_seq()
    };
    assert_eq!(first_seq_of(&mut fixture, 30_000), NUMBERS_SKIPPED);
    fixture.run(EventsCommand::BoundLostTopics { first_seq: 0, topic_id_max: 5 });
    assert_eq!(first_seq_of(&mut fixture, 30_001), NUMBERS_SKIPPED, "that bound is for another rebuild");
    fixture.run(EventsCommand::BoundLostTopics { first_seq: NUMBERS_SKIPPED, topic_id_max: 30_002 });
    assert_eq!([30_002, 30_003].map(|id| first_seq_of(&mut fixture, id)), [NUMBERS_SKIPPED, 0]);

    let make = EventsCommand::MakeGroup {
        topic: "t30000".into(),
        group: "g".into(),
        options: options(Mode::Shared),
    };
    fixture.ask(make).unwrap();
    let restored = LogId { topic: "t30000".into(), id: 30_000 };
    fixture.run(EventsCommand::RestoreLog { log: restored, events: vec![placed(3)], end: 5 });
    let partition = fixture.state.partition_of(&"t30000".into()).unwrap();
    assert_eq!(
        (partition.backlog.first_seq(), partition.backlog.next_seq(), partition.groups[&1].lag(5)),
        (3, 5, 1)
    );
}
