//! Tests that ready events on disk behave as those in memory do.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use crate::builtin::{Builtin, BuiltinQuery, BuiltinState, BuiltinView};
use crate::events::tests::runs::{TAGGED, ask, body};
use crate::events::tests::{LEASE, event, nack, name, options};
use crate::events::{
    Carried, Delivery, Disposition, Due, EventPlace, EventStatus, EventsCommand, EventsQuery, EventsView,
    Expires, GrantId, GroupOptions, Holder, KeptFrom, LogId, LogRead, MemberId, Mode, NewEvent,
    PartitionView, RecordBatch, SettleNotes, Settlement, Start, TopicConfig, snapshot,
};
use crate::model::{PartitionName, Retention};
use chronon_core::kernel::runs::{self, Tuning};
use chronon_core::testing::Twins;
use chronon_core::types::{Blob, Nanos, Op, Prng, Timestamp};

struct Users {
    twins: Twins<Builtin>,
    draw: Prng,
    revision: u64,
    published: u64,
}

impl Users {
    fn open(&mut self) -> Vec<u8> {
        self.revision += 1;
        let config = TopicConfig {
            revision: self.revision,
            retention: [Retention::Queue(0), Retention::Queue(5), Retention::Queue(40), Retention::Log]
                [usize::try_from(self.draw.below(4)).unwrap()],
            dead_max: 3,
            retain_age: self.draw.chance(1, 3).then(|| Nanos::from_millis(self.draw.between(200, 900))),
            retain_bytes: self.draw.chance(1, 6).then(|| self.draw.between(30, 150)),
            expires_unsettled: self.draw.chance(1, 2),
            is_paused: self.draw.chance(1, 8),
            ..TopicConfig::default()
        };
        body(EventsCommand::Open { topic: topic(), config, id: 1 })
    }

    fn seq(&mut self) -> u64 {
        self.draw.below(self.published + 1)
    }

    fn time(&mut self) -> Timestamp {
        Timestamp::from_nanos((self.twins.now_ms - self.draw.below(600)) * 1_000_000)
    }

    fn start(&mut self) -> Start {
        match self.draw.below(4) {
            0 => Start::Earliest,
            1 => Start::Latest,
            2 => Start::At(self.seq()),
            _ => Start::Since(self.time()),
        }
    }

    fn new_event(&mut self) -> NewEvent {
        self.published += 1;
        let number = if self.draw.chance(1, 8) { self.seq() } else { self.published };
        NewEvent {
            expires: self.draw.chance(1, 6).then(|| Expires::After(self.draw.between(50, 700))),
            allow_duplicate: self.draw.chance(1, 4),
            ..event(&format!("e{number}"), &format!("k{}", number % 5), Due::In(self.draw.below(2) * 30))
        }
    }

    fn command(&mut self) -> Vec<u8> {
        let topic = topic();
        let group = ["shared", "shared", "ordered"][usize::try_from(self.draw.below(3)).unwrap()].to_string();
        let mode = if group == "shared" { Mode::Shared } else { Mode::Ordered };
        let options = GroupOptions { start: self.start(), attempts_max: 2, ..options(mode) };
        let job = |command| TAGGED.encode(command).as_slice().to_vec();
        let of_log = |command: EventsCommand| TAGGED.encode(command).as_slice().to_vec();
        match self.draw.below(60) {
            0 => self.open(),
            1 => body(EventsCommand::Seek { topic, group, to: self.start() }),
            2 => body(EventsCommand::DeleteGroup { topic, group, force: true }),
            3 => body(EventsCommand::PauseGroup { topic, group, pauses: self.draw.chance(1, 3) }),
            4 => body(EventsCommand::Retain { topic, age: None, bytes: None, below: Some(self.seq() / 2) }),
            5 => body(EventsCommand::Redrive { topic, group, letters: (0..=self.published).collect() }),
            6 => body(EventsCommand::Discard { topic, group, letters: vec![self.seq(), self.seq()] }),
            7 | 8 => job(EventsCommand::CancelAt {
                topic: "t".into(),
                places: vec![EventPlace::Ready(self.seq())],
            }),
            9 | 10 => job(EventsCommand::CancelUnfinished {
                topic: "t".into(),
                event: name(&format!("e{}", self.seq())),
            }),
            11 => job(EventsCommand::Reserve {
                topic: "t".into(),
                group,
                member: MEMBER,
                offsets: vec![self.seq()],
            }),
            12 => of_log(EventsCommand::Truncate { log: log(), below: Some(self.seq() / 2) }),
            13 | 14 => of_log(EventsCommand::Compact {
                log: log(),
                superseded: vec![self.seq(), self.seq()],
                tombstones: vec![self.seq()],
                retention: Nanos::from_millis(0),
            }),
            15 | 16 => {
                let carried = Carried {
                    holder: Holder::Ready { seq: self.seq() },
                    accepted_at: Timestamp::default(),
                    event: event("carried", "", Due::In(0)),
                };
                body(EventsCommand::Carry { topic, id: 1, events: vec![carried], ended: vec![self.seq()] })
            }
            17..=19 => {
                self.published += 3;
                of_log(append(3))
            }
            20 => {
                let credits = u32::try_from(self.draw.below(4)).unwrap();
                body(EventsCommand::Attach {
                    topic,
                    group,
                    options,
                    insists: false,
                    member: MEMBER,
                    credits,
                    lease: LEASE,
                    worker: None,
                })
            }
            21..=28 => claim(&group, options, u32::try_from(self.draw.between(1, 4)).unwrap()),
            29..=38 => {
                let disposition = if self.draw.chance(1, 5) { nack() } else { Disposition::Ack };
                let open = open_deliveries(&mut self.twins, &group);
                settle(&group, &open, &disposition)
            }
            _ => {
                let events = (0..self.draw.between(1, 4)).map(|_| self.new_event()).collect();
                body(EventsCommand::Publish { topic, events })
            }
        }
    }

    fn query(&mut self) {
        let topic = topic();
        let rows = |query| BuiltinQuery::events(query);
        let query = match self.draw.below(7) {
            0 => rows(EventsQuery::Kept {
                topic,
                group: "shared".to_string(),
                from: KeptFrom::Seq(self.seq()),
            }),
            1 => rows(EventsQuery::Kept { topic, group: String::new(), from: KeptFrom::Time(self.time()) }),
            2 => rows(EventsQuery::Endings { topic, from: self.seq() }),
            3 => BuiltinQuery::events(EventsQuery::Partition { topic }),
            4 => {
                BuiltinQuery::events(EventsQuery::Held { below: Op::new(self.draw.below(2000)), after: None })
            }
            5 => read_from(self.seq()),
            _ => BuiltinQuery::events(EventsQuery::Named { topic, event: name(&format!("e{}", self.seq())) }),
        };
        self.twins.query(&query);
    }
}

pub(in crate::events::tests) const MEMBER: MemberId = MemberId(1);

pub(in crate::events::tests) fn topic() -> PartitionName {
    "t".into()
}

pub(in crate::events::tests) fn log() -> LogId {
    LogId { topic: topic(), id: 1 }
}

fn append(count: usize) -> EventsCommand {
    append_in(None, count)
}

fn append_in(transaction: Option<u64>, count: usize) -> EventsCommand {
    let batch = RecordBatch {
        bytes: Blob::default(),
        producer: None,
        timestamp_max: 0,
        records: vec![(0, 10); count],
        marked: Vec::new(),
    };
    EventsCommand::Append { log: log(), transaction, batches: vec![batch], changes: Vec::new() }
}

fn read_from(from: u64) -> BuiltinQuery {
    let read = LogRead { log: log(), from, since_ms: None, bytes_max: 5000 };
    BuiltinQuery::events(EventsQuery::Logs { reads: vec![read], bytes_max: 5000 })
}

pub(in crate::events::tests) fn claim(group: &str, options: GroupOptions, count: u32) -> Vec<u8> {
    let group = group.to_string();
    body(EventsCommand::Claim {
        topic: topic(),
        group,
        options,
        insists: false,
        member: MEMBER,
        count,
        lease: LEASE,
        worker: None,
    })
}

pub(in crate::events::tests) fn open_deliveries(twins: &mut Twins<Builtin>, group: &str) -> Vec<Delivery> {
    let query = EventsQuery::Deliveries {
        topic: topic(),
        group: group.to_string(),
        member: MEMBER,
        after: GrantId::default(),
    };
    if let EventsView::Deliveries(open) = ask(twins, query) { open.deliveries } else { Vec::new() }
}

pub(in crate::events::tests) fn settle(group: &str, open: &[Delivery], disposition: &Disposition) -> Vec<u8> {
    let settlements = open.iter().map(|delivery| Settlement {
        seq: delivery.grant.seq,
        attempt: delivery.attempt,
        granted: delivery.grant.op,
        disposition: disposition.clone(),
    });
    let group = group.to_string();
    body(EventsCommand::Settle {
        topic: topic(),
        group,
        member: MEMBER,
        settlements: settlements.collect(),
        after: None,
        notes: SettleNotes::default(),
    })
}

pub(in crate::events::tests) fn hot_rows(twins: &Twins<Builtin>) -> u64 {
    twins.tiered.tiered().unwrap().tables().iter().map(|(_, hot_rows)| hot_rows).sum()
}

pub(in crate::events::tests) fn partition(twins: &mut Twins<Builtin>) -> PartitionView {
    let EventsView::Partition(view) = ask(twins, EventsQuery::Partition { topic: topic() }) else {
        panic!("another answer")
    };
    view
}

/// Returns a topic with 500 ready events from each of `count` milliseconds, all on disk.
pub(in crate::events::tests) fn with_cold_backlog(config: TopicConfig, count: u64) -> Twins<Builtin> {
    let tuning = Tuning { hot_rows_max: Some(0), ..Tuning::default() };
    let mut twins = Twins::with_tuning(Builtin, "events", 0, tuning);
    twins.execute(&[body(EventsCommand::Open { topic: topic(), config, id: 1 })]);
    for batch in 0..count {
        let events = (0..500).map(|index| event(&format!("e{batch}-{index}"), "", Due::In(0))).collect();
        twins.execute(&[body(EventsCommand::Publish { topic: topic(), events })]);
        twins.pass(1);
    }
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);
    twins
}

#[test]
fn commands_and_queries_get_the_same_answers_with_ready_events_on_disk() {
    let mut cold_steps = 0;
    for seed in 0..24 {
        let twins = Twins::new(Builtin, "events", seed);
        let mut users = Users { twins, draw: Prng::from_key([seed; 32]), revision: 0, published: 0 };
        let opening = users.open();
        users.twins.execute(&[opening]);
        for step in 0..150 {
            let bodies: Vec<_> = (0..users.draw.between(1, 3)).map(|_| users.command()).collect();
            users.twins.execute(&bodies);
            users.twins.disturb();
            users.twins.pass(users.draw.below(12));
            users.query();
            if step % 100 == 70 {
                users.twins.set_time_back(40);
            }
            let BuiltinState::Events(state) = users.twins.tiered.state() else { panic!("another state") };
            if !state.partition_of(&"t".into()).unwrap().backlog.cold.is_empty() {
                cold_steps += 1;
                assert!(cold_steps % 40 != 1 || snapshot::resumes_anywhere(state));
            }
        }
        users.twins.assert_equal_states();
    }
    assert!(cold_steps > 500, "only {cold_steps} steps had ready events on disk");
}

#[test]
fn a_consumer_drains_a_backlog_of_which_only_its_window_is_in_memory() {
    let mut twins =
        with_cold_backlog(TopicConfig { retention: Retention::Queue(0), ..TopicConfig::default() }, 10);
    let options = options(Mode::Shared);
    twins.execute(&[body(EventsCommand::MakeGroup {
        topic: topic(),
        group: "g".to_string(),
        options: options.clone(),
    })]);
    twins.build_all();
    for round in 0..10 {
        twins.execute(&[claim("g", options.clone(), 500)]);
        let open = open_deliveries(&mut twins, "g");
        assert!(open.iter().map(|delivery| delivery.grant.seq).eq(round * 500..(round + 1) * 500));
        twins.execute(&[settle("g", &open, &Disposition::Ack)]);
        assert!(hot_rows(&twins) < 1600);
        twins.build_all();
    }
    twins.assert_equal_states();
}

#[test]
fn the_renewals_of_a_full_consumer_move_no_rows() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 1);
    let group = "g".to_string();
    let options = options(Mode::Shared);
    let attach = EventsCommand::Attach {
        topic: topic(),
        group,
        options,
        insists: false,
        member: MEMBER,
        credits: 10,
        lease: LEASE,
        worker: None,
    };
    let change_counts = [(); 3].map(|()| {
        twins.execute(&[body(attach.clone())]);
        twins.build_all();
        twins.change_count
    });

    assert_eq!(change_counts, [change_counts[0]; 3]);
    assert!(hot_rows(&twins) < 30);
}

#[test]
fn a_search_by_time_finds_its_event_on_disk() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 10);
    for batch in 0..10 {
        let from = KeptFrom::Time(Timestamp::from_nanos((1_000_000 + batch) * 1_000_000));
        let kept = ask(&mut twins, EventsQuery::Kept { topic: topic(), group: String::new(), from });
        assert!(matches!(kept, EventsView::Kept { rows, .. } if rows[0].seq == batch * 500));
    }
}

#[test]
fn a_search_by_time_passes_a_long_transaction_on_disk() {
    let mut twins = with_cold_backlog(TopicConfig { retention: Retention::Log, ..TopicConfig::default() }, 0);
    for (transaction, count) in [(None, 100), (Some(1), 10_000), (None, 3000)] {
        twins.execute(&[TAGGED.encode(append_in(transaction, count)).as_slice().to_vec()]);
        twins.pass(1);
    }
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);

    let from = KeptFrom::Time(Timestamp::from_nanos(1_000_001 * 1_000_000));
    let kept = ask(&mut twins, EventsQuery::Kept { topic: topic(), group: String::new(), from });
    assert!(matches!(kept, EventsView::Kept { rows, .. } if rows[0].seq == 10_100));
}

#[test]
fn events_that_were_open_during_a_freeze_move_after_their_acknowledgement() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 1);
    twins.execute(&[claim("g", options(Mode::Shared), 500)]);
    twins.build_all();
    twins.recount_pins(2);
    twins.build_all();
    assert_eq!(hot_rows(&twins), 500);

    let open = open_deliveries(&mut twins, "g");
    twins.execute(&[settle("g", &open, &Disposition::Ack)]);
    twins.recount_pins(2);
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);
}

#[test]
fn an_ordered_group_without_members_keeps_no_window() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 0);
    let options = options(Mode::Ordered);
    twins.execute(&[body(EventsCommand::MakeGroup { topic: topic(), group: "g".to_string(), options })]);
    let events = (0..500).map(|index| event(&format!("e{index}"), "", Due::In(0))).collect();
    twins.execute(&[body(EventsCommand::Publish { topic: topic(), events })]);
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);
}

#[test]
fn an_event_that_many_groups_have_failed_with_long_reasons_moves() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 1);
    let failure = Disposition::Nack { rest: Some(Nanos::from_secs(60)), why: "x".repeat(512) };
    for group in ["a", "b", "c", "d", "e", "f"] {
        twins.execute(&[claim(group, options(Mode::Shared), 500)]);
        let open = open_deliveries(&mut twins, group);
        twins.execute(&[settle(group, &open, &failure)]);
    }
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);
    twins.restart();
    twins.assert_equal_states();
}

#[test]
fn a_reservation_admits_no_more_than_the_events_between_the_floor_and_its_own() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 40);
    let options = GroupOptions { start: Start::At(10_000), ..options(Mode::Shared) };
    twins.execute(&[body(EventsCommand::MakeGroup { topic: topic(), group: "g".to_string(), options })]);
    twins.build_all();
    let command = EventsCommand::Reserve {
        topic: "t".into(),
        group: "g".to_string(),
        member: MEMBER,
        offsets: vec![10_500],
    };
    twins.execute(&[TAGGED.encode(command).as_slice().to_vec()]);

    assert_eq!(open_deliveries(&mut twins, "g")[0].grant.seq, 10_500);
    assert!(hot_rows(&twins) < 5000, "{} rows are in memory", hot_rows(&twins));
}

#[test]
fn retention_continues_beyond_its_window() {
    let config = TopicConfig { retain_age: Some(Nanos::from_millis(100)), ..TopicConfig::default() };
    let mut twins = with_cold_backlog(config, 24);
    twins.may_lag = true;
    let is_due =
        |ms: u64| twins.tiered.tiered().unwrap().is_deletion_due(Timestamp::from_nanos(ms * 1_000_000));
    assert!(!is_due(twins.now_ms) && is_due(twins.now_ms + 200));
    twins.pass(200);

    assert_eq!(partition(&mut twins).kept, 0);
    assert_eq!(twins.tiered.oldest_referenced_op(), None);
}

#[test]
fn a_deleted_group_releases_the_events_on_disk() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 20);
    twins.execute(&[claim("g", options(Mode::Shared), 10)]);
    twins.execute(&[body(EventsCommand::DeleteGroup {
        topic: topic(),
        group: "g".to_string(),
        force: true,
    })]);
    twins.pass(1);

    assert_eq!(partition(&mut twins).ready, 10_000);
    twins.assert_equal_states();
}

#[test]
fn the_pages_of_a_log_on_disk_have_each_record_once() {
    let mut twins = with_cold_backlog(TopicConfig { retention: Retention::Log, ..TopicConfig::default() }, 0);
    for count in [1, 3000, 7, 4000] {
        twins.execute(&[TAGGED.encode(append(count)).as_slice().to_vec()]);
    }
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);
    let bytes = runs::bytes_in_runs(twins.tiered.tiered().unwrap());
    assert!(bytes < 2 * 7008, "the records of a batch share their rows, yet take {bytes} bytes");

    let mut seqs = Vec::new();
    let mut from = 0;
    while from < 7008 {
        let view: BuiltinView = twins.query_tiered(&read_from(from));
        let Some(EventsView::Logs(pages)) = view.events() else { panic!("another answer") };
        seqs.extend(pages[0].runs.iter().flat_map(|run| run.seq..run.seq + u64::from(run.count)));
        assert!(pages[0].next > from);
        from = pages[0].next;
    }
    assert!(seqs.into_iter().eq(0..7008));
}

#[test]
fn an_idle_node_freezes_a_table_that_has_runs_unless_few_rows_are_hot() {
    let tuning = Tuning { hot_rows_max: Some(640), ..Tuning::default() };
    let mut twins = Twins::with_tuning(Builtin, "events", 0, tuning);
    twins.execute(&[body(EventsCommand::Open { topic: topic(), config: TopicConfig::default(), id: 1 })]);

    let mut published = 0..;
    for (count, when_busy, at_rest) in [(500, 500, 500), (200, 0, 0), (10, 10, 10), (1, 11, 0)] {
        let numbers = published.by_ref().take(count);
        let events = numbers.map(|number| event(&format!("e{number}"), "", Due::In(9000))).collect();
        twins.execute(&[body(EventsCommand::Publish { topic: topic(), events })]);
        twins.build_all();
        assert_eq!(hot_rows(&twins), when_busy);
        twins.rest(10_000);
        assert_eq!(hot_rows(&twins), at_rest);
    }
    twins.assert_equal_states();
}

#[test]
fn an_idle_node_freezes_no_more_than_its_commands_pay_for() {
    let tuning = Tuning { hot_rows_max: Some(640), ..Tuning::default() };
    let mut twins = Twins::with_tuning(Builtin, "events", 0, tuning);
    let config = TopicConfig { retention: Retention::Log, ..TopicConfig::default() };
    twins.execute(&[body(EventsCommand::Open { topic: topic(), config, id: 1 })]);
    for (numbers, expires) in [(0..700, None), (700..750, Some(Expires::After(5)))] {
        let events =
            numbers.map(|number| NewEvent { expires, ..event(&format!("e{number}"), "", Due::In(0)) });
        twins.execute(&[body(EventsCommand::Publish { topic: topic(), events: events.collect() })]);
        twins.pass(10);
        twins.build_all();
    }

    twins.rest(100);
    assert_eq!(hot_rows(&twins), 100, "the expired events and their ids");
    twins.rest(10_000);
    assert_eq!(hot_rows(&twins), 0);
}

#[test]
fn renewals_admit_nothing_that_a_freeze_evicts_if_expired_events_lie_far_ahead() {
    let mut twins = with_cold_backlog(TopicConfig { retention: Retention::Log, ..TopicConfig::default() }, 2);
    let events = (0..500).map(|index| NewEvent {
        expires: Some(Expires::After(5)),
        ..event(&format!("brief {index}"), "", Due::In(0))
    });
    twins.execute(&[body(EventsCommand::Publish { topic: topic(), events: events.collect() })]);
    twins.pass(10);
    twins.execute(&[body(EventsCommand::Attach {
        topic: topic(),
        group: "g".to_string(),
        options: options(Mode::Shared),
        insists: false,
        member: MEMBER,
        credits: 10,
        lease: LEASE,
        worker: None,
    })]);
    twins.rest(0);
    let frozen = hot_rows(&twins);

    twins.execute(&[settle("g", &[], &Disposition::Ack)]);
    assert!(frozen < 100, "{frozen} rows are hot");
    assert_eq!(hot_rows(&twins), frozen);
}

/// Returns a log with 1,000 events on disk, of which all but each tenth have expired.
fn with_expired_events() -> Twins<Builtin> {
    let mut twins = with_cold_backlog(TopicConfig { retention: Retention::Log, ..TopicConfig::default() }, 0);
    let events = (0..1000).map(|index| NewEvent {
        expires: (index % 10 != 0).then_some(Expires::After(50)),
        ..event(&format!("e{index}"), "", Due::In(0))
    });
    twins.execute(&[body(EventsCommand::Publish { topic: topic(), events: events.collect() })]);
    twins.pass(100);
    // The ids follow their events.
    for _ in 0..2 {
        twins.recount_pins(10);
        twins.build_all();
    }
    twins
}

#[test]
fn expired_events_and_their_ids_leave_memory_and_keep_their_fates() {
    let mut twins = with_expired_events();
    assert_eq!(hot_rows(&twins), 0);

    let named = BuiltinQuery::events(EventsQuery::Named { topic: topic(), event: name("e7") });
    let Some(EventsView::Named(found)) = twins.query(&named).events() else { panic!("another answer") };
    assert_eq!(found.events[0].statuses.event, EventStatus::Expired);
    assert!(found.events[0].view.open.is_some(), "the report refers to the retained payload");
    let kept = EventsQuery::Kept { topic: topic(), group: String::new(), from: KeptFrom::Seq(500) };
    twins.query(&BuiltinQuery::events(kept));
    twins.assert_equal_states();
}

#[test]
fn a_group_passes_over_older_expiries_on_disk_without_a_wake_up() {
    let mut twins = with_expired_events();
    twins.execute(&[claim("g", options(Mode::Shared), 0)]);
    twins.build_all();

    for first in (0..300).step_by(30) {
        twins.execute(&[claim("g", options(Mode::Shared), 3)]);
        let open = open_deliveries(&mut twins, "g");
        assert!(open.iter().map(|delivery| delivery.grant.seq).eq([first, first + 10, first + 20]));
        twins.execute(&[settle("g", &open, &Disposition::Ack)]);
        twins.build_all();
    }
    twins.assert_equal_states();
}

#[test]
fn a_deleted_topic_clears_the_expiry_alarms_of_its_events_on_disk() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 0);
    let events = vec![NewEvent { expires: Some(Expires::After(5000)), ..event("e", "", Due::In(0)) }];
    twins.execute(&[body(EventsCommand::Publish { topic: topic(), events })]);
    twins.build_all();
    assert_eq!(hot_rows(&twins), 0);

    twins.execute(&[body(EventsCommand::Close { topic: topic(), id: 1 })]);
    twins.pass(1);
    assert_eq!(twins.tiered.next_wakeup(), None);
}

#[test]
fn the_events_that_wait_behind_a_leaving_member_are_granted_at_once() {
    let mut twins = with_cold_backlog(TopicConfig::default(), 0);
    let events = (0..400).map(|index| event(&format!("e{index}"), &format!("k{}", index % 100), Due::In(0)));
    twins.execute(&[body(EventsCommand::Publish { topic: topic(), events: events.collect() })]);
    let options = GroupOptions { attempts_max: 1, ..options(Mode::Ordered) };
    let attach = |member| {
        let options = options.clone();
        let group = "g".to_string();
        body(EventsCommand::Attach {
            topic: topic(),
            group,
            options,
            insists: false,
            member,
            credits: 600,
            lease: LEASE,
            worker: None,
        })
    };
    twins.execute(&[attach(MEMBER)]);
    twins.pass(1);
    twins.execute(&[attach(MemberId(2))]);
    twins.build_all();
    let begun = open_deliveries(&mut twins, "g").last().unwrap().grant;
    twins.execute(&[body(EventsCommand::Detach {
        topic: topic(),
        group: "g".to_string(),
        member: MEMBER,
        begun,
    })]);
    twins.assert_equal_states();
}
