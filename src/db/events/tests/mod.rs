//! The test fixture for a partition, and tests of publishing, delivery and settlement.

mod administration;
mod cold;
mod fields;
mod forms;
mod forwarding;
mod id_windows;
mod jobs;
mod late;
mod limits;
mod loans;
mod logs;
mod recurring;
mod references;
mod retention;
mod retries;
mod runs;
mod schedule;
mod sequences;
mod splitting;
mod tasks;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::{
    Delivery, DeliveryState, Disposition, Due, EventName, EventState, EventView, EventsAnswer, EventsError,
    EventsQuery, EventsState, EventsView, Expires, GrantId, GroupOptions, KeptFrom, MemberId, Mode, Moment,
    NewEvent, Published, Refusal, Settled, Settlement, Start, TopicConfig,
};
use crate::events::{EventsCommand, SettleNotes};
use crate::model::{PartitionName, Retention};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{Blob, Nanos, Op, Timestamp};

pub(super) const MS: u64 = 1_000_000;
pub(super) const LEASE: Nanos = Nanos::from_millis(10_000);

/// One partition of topic `t`, with a simulated op counter and clock.
pub(super) struct Fixture {
    pub(super) state: EventsState,
    op: u64,
    pub(super) now_ms: u64,
    stays: bool,
}

impl Fixture {
    pub(super) fn new(config: TopicConfig) -> Self {
        Self::keeping(0, config)
    }

    /// Returns a partition that retains `kept_max` ended events.
    pub(super) fn keeping(kept_max: u64, config: TopicConfig) -> Self {
        Self::open_with(TopicConfig { retention: Retention::Queue(kept_max), ..config })
    }

    fn open_with(config: TopicConfig) -> Self {
        let mut fixture = Self { state: EventsState::default(), op: 0, now_ms: 1000, stays: false };
        fixture.ask(EventsCommand::Open { topic: "t".into(), config, id: 1 }).expect("a new topic");
        fixture
    }

    /// Activates the newest schema.
    pub(super) fn upgrade(&mut self) {
        self.state.activate(super::Events::SCHEMA);
    }

    /// Puts the next command in the same log entry as the previous one.
    pub(super) fn stay(&mut self) {
        self.stays = true;
    }

    pub(super) fn moment(&mut self) -> Moment {
        self.op += u64::from(!core::mem::take(&mut self.stays));
        Moment { now: Timestamp::from_nanos(self.now_ms * MS + self.op), op: Op::new(self.op) }
    }

    pub(super) fn ask(&mut self, command: EventsCommand) -> Result<EventsAnswer, EventsError> {
        let moment = self.moment();
        self.state.execute(command, &Default::default(), 0, moment)
    }

    /// Advances the clock and handles all alarms that become due.
    pub(super) fn pass(&mut self, ms: u64) {
        self.stays = false;
        let end = self.now_ms + ms;
        while let Some(at) = self.state.agenda.next().filter(|at| at.as_nanos() <= end * MS) {
            self.now_ms = self.now_ms.max(at.as_nanos() / MS);
            let mut moment = self.moment();
            moment.now = moment.now.max(at);
            self.state.run_alarms(moment);
        }
        self.now_ms = end;
    }

    pub(super) fn publish(&mut self, id: &str, key: &str, due: Due) -> Published {
        let events = vec![event(id, key, due)];
        match self.ask(EventsCommand::Publish { topic: "t".into(), events }) {
            Ok(EventsAnswer::Published(mut results)) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn attach(
        &mut self,
        group: &str,
        member: u128,
        credits: u32,
        options: GroupOptions,
    ) -> Vec<Delivery> {
        let topic = PartitionName::from("t");
        let group = group.to_string();
        let member = MemberId(member);
        let insists = true;
        match self.ask(EventsCommand::Attach {
            topic,
            group,
            options,
            insists,
            member,
            credits,
            lease: LEASE,
            worker: None,
        }) {
            Ok(EventsAnswer::Attached { open, .. }) => open.deliveries,
            other => panic!("{other:?}"),
        }
    }

    /// Claims deliveries, and returns their offsets and attempt numbers.
    fn claim(&mut self, group: &str, member: u128, count: u32) -> Vec<(u64, u32)> {
        let topic = PartitionName::from("t");
        let group = group.to_string();
        let member = MemberId(member);
        let options = options(Mode::Shared);
        let insists = true;
        match self.ask(EventsCommand::Claim {
            topic,
            group,
            options,
            insists,
            member,
            count,
            lease: LEASE,
            worker: None,
        }) {
            Ok(EventsAnswer::Claimed { granted, .. }) => {
                granted.deliveries.iter().map(|granted| (granted.offset, granted.attempt)).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn settle(
        &mut self,
        group: &str,
        member: u128,
        settlements: Vec<Settlement>,
    ) -> Result<Vec<Settled>, EventsError> {
        let open = self.deliveries(group, member);
        let grant_of = |seq| open.iter().find(|open| open.grant.seq == seq).map(|open| open.grant.op);
        let settlements = settlements.into_iter().map(|settlement| Settlement {
            granted: settlement.granted.max(grant_of(settlement.seq).unwrap_or_default()),
            ..settlement
        });
        let settlements = settlements.collect();
        let topic = PartitionName::from("t");
        let group = group.to_string();
        let member = MemberId(member);
        match self.ask(EventsCommand::Settle {
            topic,
            group,
            member,
            settlements,
            after: None,
            notes: SettleNotes::default(),
        })? {
            EventsAnswer::Settled { results, .. } => Ok(results),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn open(&self, group: &str, member: u128) -> Vec<(u64, u32)> {
        let topic = PartitionName::from("t");
        let group = group.to_string();
        let member = MemberId(member);
        let after = GrantId::default();
        match self.state.view(&EventsQuery::Deliveries { topic, group, member, after }) {
            EventsView::Deliveries(open) => {
                open.deliveries.iter().map(|open| (open.offset, open.attempt)).collect()
            }
            EventsView::NotAMember => Vec::new(),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn event(&self, id: &str) -> EventView {
        let event = name(id);
        match self.state.view(&EventsQuery::Event { topic: "t".into(), event }) {
            EventsView::Event(Some(event)) => event,
            other => panic!("{other:?}"),
        }
    }
}

pub(super) fn name(id: &str) -> EventName {
    EventName { partition_key: String::new(), message_id: id.to_string() }
}

pub(super) fn event(id: &str, key: &str, due: Due) -> NewEvent {
    let ordering_key = key.to_string();
    let payload = Blob::from(b"x".to_vec());
    let meta = Vec::new();
    let expires = None;
    NewEvent { name: name(id), ordering_key, due, expires, payload, meta, allow_duplicate: false }
}

pub(super) fn options(mode: Mode) -> GroupOptions {
    GroupOptions {
        mode,
        start: Start::Earliest,
        ack_timeout: Nanos::from_millis(500),
        attempts_max: 3,
        rest: Nanos::from_millis(100),
        rest_max: Nanos::from_millis(1000),
        filter: Vec::new(),
    }
}

pub(super) fn settlement(seq: u64, attempt: u32, disposition: Disposition) -> Settlement {
    Settlement { seq, attempt, granted: Op::GENESIS, disposition }
}

pub(super) fn nack() -> Disposition {
    Disposition::Nack { rest: None, why: "no".to_string() }
}

#[test]
fn an_event_is_delivered_when_it_is_due_and_never_before() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    assert_eq!(fixture.publish("a", "", Due::At(2000)), Published::Accepted { offset: 0, due_ms: 2000 });
    assert_eq!(fixture.publish("b", "", Due::At(5)), Published::Accepted { offset: 1, due_ms: 5 });
    assert_eq!(fixture.open("g", 1), [(1, 1)]);
    fixture.pass(999);
    assert_eq!(fixture.open("g", 1), [(1, 2)], "b was not settled in time");
    assert_eq!(fixture.event("a").state, EventState::Scheduled);
    fixture.pass(1);
    assert!(fixture.open("g", 1).contains(&(0, 1)));
}

#[test]
fn an_id_is_accepted_once_per_dedup_window() {
    let config = TopicConfig { dedup_window: Nanos::from_secs(60), ..TopicConfig::default() };
    let mut fixture = Fixture::new(config);
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    assert_eq!(fixture.publish("a", "", Due::In(0)), Published::Duplicate { offset: 0 });
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    fixture.pass(59_000);
    assert_eq!(fixture.publish("a", "", Due::In(0)), Published::Duplicate { offset: 0 });
    fixture.pass(2_000);
    assert!(matches!(fixture.publish("a", "", Due::In(0)), Published::Accepted { offset: 1, .. }));
}

#[test]
fn a_partition_reports_its_dedup_horizon_once_ids_are_evicted() {
    let mut fixture = Fixture::new(TopicConfig { dedup_ids_max: 2, ..TopicConfig::default() });
    let [roomy, full, later] = ["a", "b", "c"].map(|id| {
        fixture.pass(5_000);
        fixture.publish(id, "", Due::At(1 << 40));
        fixture.ask(EventsCommand::CancelHolder { topic: "t".into(), event: name(id) }).expect("not due yet");
        match fixture.state.view(&EventsQuery::Partition { topic: "t".into() }) {
            EventsView::Partition(view) => view.ids_since,
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(roomy, None);
    assert_eq!(later.zip(full).map(|(later, full)| later.since(full).as_nanos() / 1_000_000_000), Some(5));
}

#[test]
fn the_id_of_an_open_event_is_never_forgotten() {
    let config = TopicConfig { dedup_ids_max: 2, ..TopicConfig::default() };
    let mut fixture = Fixture::new(config);
    fixture.publish("a", "", Due::At(1 << 40));
    fixture.publish("b", "", Due::At(1 << 40));
    let refused = Published::Refused(Refusal::TooManyIds { max: 2 });
    assert_eq!(fixture.publish("c", "", Due::In(0)), refused);
    fixture.ask(EventsCommand::CancelHolder { topic: "t".into(), event: name("b") }).expect("not due yet");
    assert!(matches!(fixture.publish("c", "", Due::In(0)), Published::Accepted { .. }));
    assert_eq!(fixture.publish("a", "", Due::In(0)), Published::Duplicate { offset: 0 });
}

#[test]
fn a_delivery_out_of_attempts_is_dead_until_redriven() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    for attempt in 1..=3 {
        assert_eq!(fixture.open("g", 1), [(0, attempt)]);
        assert_eq!(fixture.settle("g", 1, vec![settlement(0, attempt, nack())]), Ok(vec![Settled::Done]));
        fixture.pass(250);
    }
    assert_eq!(fixture.open("g", 1), []);
    let deliveries = fixture.event("a").deliveries;
    assert!(
        matches!(&deliveries[0].1, DeliveryState::FailedTerminal(dead) if dead.attempts == 3 && dead.why == "no")
    );
    let redrive = EventsCommand::Redrive { topic: "t".into(), group: "g".to_string(), letters: vec![0, 7] };
    assert_eq!(fixture.ask(redrive), Ok(EventsAnswer::Revived(1)));
    assert_eq!(fixture.open("g", 1), [(0, 1)]);
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.event("a").state, EventState::Settled);
}

#[test]
fn an_answer_to_an_earlier_attempt_is_refused() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    fixture.pass(700);
    assert_eq!(fixture.open("g", 1), [(0, 2)], "the first attempt was not settled in time");
    let stale = fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(stale, [Settled::Stale { why: "attempt 2 is open, and not 1".to_string() }]);
    assert_eq!(fixture.settle("g", 2, Vec::new()), Err(EventsError::NotAMember));
}

#[test]
fn an_answer_from_before_a_redrive_is_refused() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, GroupOptions { attempts_max: 1, ..options(Mode::Shared) });
    fixture.publish("a", "", Due::In(0));
    let before = fixture.deliveries("g", 1)[0].grant.op;
    fixture.pass(600);
    let redrive = EventsCommand::Redrive { topic: "t".into(), group: "g".to_string(), letters: vec![0] };
    assert_eq!(fixture.ask(redrive), Ok(EventsAnswer::Revived(1)));
    assert_eq!(fixture.open("g", 1), [(0, 1)], "attempts count anew");
    let late = Settlement { granted: before, ..settlement(0, 1, Disposition::Ack) };
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let settlements = vec![late];
    let late = EventsCommand::Settle {
        topic,
        group,
        member: MemberId(1),
        settlements,
        after: None,
        notes: SettleNotes::default(),
    };
    let answer = fixture.ask(late).expect("a member");
    assert!(
        matches!(answer, EventsAnswer::Settled { results, .. } if matches!(&results[0], Settled::Stale { .. }))
    );
}

#[test]
fn deliveries_of_an_expired_member_are_reassigned() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let patient = GroupOptions { ack_timeout: Nanos::from_secs(3600), ..options(Mode::Shared) };
    fixture.attach("g", 1, 1, patient.clone());
    fixture.publish("a", "", Due::In(0));
    fixture.attach("g", 2, 1, patient);
    assert_eq!((fixture.open("g", 1).len(), fixture.open("g", 2).len()), (1, 0));
    fixture.pass(9_000);
    fixture.settle("g", 2, Vec::new()).expect("the member renews its lease");
    fixture.pass(2_000);
    assert_eq!(fixture.open("g", 2), [(0, 2)]);
}

#[test]
fn an_ordering_key_has_one_open_delivery_and_a_retry_blocks_it() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Ordered));
    for (id, key) in [("a1", "a"), ("a2", "a"), ("b1", "b"), ("a3", "a")] {
        fixture.publish(id, key, Due::In(0));
    }
    assert_eq!(fixture.open("g", 1), [(0, 1), (2, 1)]);
    fixture
        .settle("g", 1, vec![settlement(0, 1, nack()), settlement(2, 1, Disposition::Ack)])
        .expect("a member");
    assert_eq!(fixture.open("g", 1), []);
    fixture.pass(101);
    assert_eq!(fixture.open("g", 1), [(0, 2)]);
    let why = "never".to_string();
    fixture.settle("g", 1, vec![settlement(0, 2, Disposition::Term { why })]).expect("a member");
    assert_eq!(fixture.open("g", 1), [(1, 1)], "a dead letter no longer blocks its key");
    fixture.settle("g", 1, vec![settlement(1, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.open("g", 1), [(3, 1)]);
}

#[test]
fn a_new_group_starts_at_the_oldest_retained_or_the_next_event() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    (0..3).for_each(|n| drop(fixture.publish(&format!("{n}"), "", Due::In(0))));
    fixture.settle("g", 1, vec![settlement(1, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.attach("early", 1, 10, options(Mode::Shared)).len(), 2, "1 has ended already");
    let latest = GroupOptions { start: Start::Latest, ..options(Mode::Shared) };
    assert_eq!(fixture.attach("late", 1, 10, latest).len(), 0);
    fixture.publish("3", "", Due::In(0));
    assert_eq!(fixture.open("early", 1).len(), 3);
    assert_eq!(fixture.open("late", 1), [(3, 1)]);
}

#[test]
fn conflicting_options_are_refused_if_required_and_reported_otherwise() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Ordered));
    let mut attach = |insists| {
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let member = MemberId(2);
        let options = options(Mode::Shared);
        fixture.ask(EventsCommand::Attach {
            topic,
            group,
            options,
            insists,
            member,
            credits: 1,
            lease: LEASE,
            worker: None,
        })
    };
    let others = "mode Ordered and not Shared".to_string();
    assert_eq!(attach(true), Err(EventsError::OtherOptions { group: "g".to_string(), others }));
    let told = attach(false).expect("the member accepts the existing options");
    assert!(matches!(told, EventsAnswer::Attached { options, .. } if options.mode == Mode::Ordered));
}

#[test]
fn a_later_groups_dead_letter_survives_expiry() {
    let mut fixture = Fixture::keeping(1, TopicConfig::default());
    fixture.attach("first", 1, 10, options(Mode::Shared));
    let events = vec![NewEvent { expires: Some(Expires::After(500)), ..event("a", "", Due::In(0)) }];
    fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).expect("it is accepted");
    fixture.settle("first", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    fixture.attach("later", 1, 10, options(Mode::Shared));
    let term = Disposition::Term { why: "no".to_string() };
    fixture.settle("later", 1, vec![settlement(0, 1, term)]).expect("a member");
    fixture.pass(1000);
    for id in ["b", "c", "d"] {
        fixture.publish(id, "", Due::In(0));
        let seqs = fixture.open("later", 1).iter().map(|(offset, _)| *offset).collect::<Vec<u64>>();
        for group in ["first", "later"] {
            let acks = seqs.iter().map(|seq| settlement(*seq, 1, Disposition::Ack)).collect();
            fixture.settle(group, 1, acks).expect("a member");
        }
    }
    let topic = PartitionName::from("t");
    let group = "later".to_string();
    let EventsView::Dead(dead) = fixture.state.view(&EventsQuery::Dead { topic, group, from: 0 }) else {
        panic!("the group is there");
    };
    assert_eq!(dead.iter().map(|letter| letter.offset).collect::<Vec<u64>>(), [0]);
}

#[test]
fn a_pulling_member_gets_deliveries_only_by_claiming() {
    let mut fixture = Fixture::new(TopicConfig::default());
    assert_eq!(fixture.claim("g", 1, 2), [], "the claim creates the group");
    (0..4).for_each(|n| drop(fixture.publish(&format!("{n}"), "", Due::In(0))));
    assert_eq!(fixture.open("g", 1), [], "the event waits for a claim");
    assert_eq!(fixture.claim("g", 1, 2), [(0, 1), (1, 1)]);
    assert_eq!(fixture.claim("g", 1, 1), [(2, 1)], "open deliveries are not returned again");
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.open("g", 1), [(1, 1), (2, 1)]);
    fixture.settle("g", 1, vec![settlement(1, 1, nack())]).expect("a member");
    fixture.pass(60_000);
    assert_eq!(fixture.open("g", 1), [], "the member expired");
    assert_eq!(fixture.claim("g", 2, 1000), [(1, 2), (2, 2), (3, 1)]);
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let member = MemberId(2);
    let options = options(Mode::Shared);
    let insists = true;
    let none =
        EventsCommand::Claim { topic, group, options, insists, member, count: 0, lease: LEASE, worker: None };
    let refused = fixture.ask(none).expect_err("a claim of zero is invalid");
    assert_eq!(refused.to_string(), "count must be 1 to 1000");
}

#[test]
fn a_released_delivery_uses_no_attempt() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let once = GroupOptions { attempts_max: 1, ..options(Mode::Shared) };
    fixture.attach("g", 1, 4, once.clone());
    (0..4).for_each(|n| drop(fixture.publish(&format!("{n}"), "", Due::In(0))));
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Release)]).expect("a member");
    assert_eq!(
        fixture.open("g", 1),
        [(1, 1), (2, 1), (3, 1), (0, 1)],
        "a released delivery goes to a member with credits as attempt 1"
    );
    fixture.attach("g", 2, 4, once);
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let begun = fixture.deliveries("g", 1)[1].grant;
    fixture.ask(EventsCommand::Detach { topic, group, member: MemberId(1), begun }).expect("a member");
    assert_eq!(
        fixture.open("g", 2),
        [(0, 1), (3, 1)],
        "the others may have been processed, and are dead letters"
    );
    assert!(matches!(fixture.event("1").deliveries[..], [(_, DeliveryState::FailedTerminal(_))]));
}

#[test]
fn a_late_member_is_skipped_while_others_have_credits() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 4, options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    fixture.attach("g", 2, 2, options(Mode::Shared));
    fixture.pass(700);
    assert_eq!(fixture.open("g", 2), [(0, 2)], "the delivery is retried on the other member");
    (1..4).for_each(|n| drop(fixture.publish(&format!("{n}"), "", Due::In(0))));
    assert_eq!((fixture.open("g", 1).len(), fixture.open("g", 2).len()), (2, 2), "no credits are left");
}

#[test]
fn an_evicted_dead_letter_is_not_reported_as_processed() {
    let mut fixture = Fixture::keeping(10, TopicConfig::default());
    fixture.attach("g", 1, 1, options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    let term = Disposition::Term { why: "no".to_string() };
    fixture.settle("g", 1, vec![settlement(0, 1, term)]).expect("a member");
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    fixture
        .ask(EventsCommand::Discard { topic: topic.clone(), group: group.clone(), letters: vec![0] })
        .expect("dead");
    assert_eq!(fixture.event("a").deliveries, [("g".to_string(), DeliveryState::Discarded)]);
    assert_eq!(fixture.restored(), fixture.state);
    fixture.ask(EventsCommand::Seek { topic, group, to: Start::Earliest }).expect("a group");
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.event("a").deliveries, [("g".to_string(), DeliveryState::Processed)]);
}

#[test]
fn a_member_without_credits_keeps_its_deliveries_and_gets_no_more() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.attach("g", 1, 1, options(Mode::Shared));
    (0..2).for_each(|n| drop(fixture.publish(&format!("{n}"), "", Due::In(0))));
    assert_eq!(fixture.attach("g", 1, 0, options(Mode::Shared)).len(), 1);
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.open("g", 1), []);
    let buffered = EventsQuery::Buffered { topic: "t".into(), group: "g".to_string() };
    assert!(fixture.state.is_query_ready(&buffered));
    assert_eq!(fixture.state.view(&buffered), EventsView::Buffered(true));
    assert_eq!(fixture.attach("g", 1, 1, options(Mode::Shared)).len(), 1);
    assert!(!fixture.state.is_query_ready(&buffered));
    assert_eq!(fixture.state.view(&buffered), EventsView::Buffered(false));
}

#[test]
fn settled_events_are_retained_for_later_groups() {
    let mut fixture = Fixture::keeping(2, TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    (0..4).for_each(|n| drop(fixture.publish(&format!("{n}"), "", Due::In(0))));
    let all = (0..4).map(|seq| settlement(seq, 1, Disposition::Ack)).collect();
    fixture.settle("g", 1, all).expect("a member");
    assert_eq!(fixture.event("1").state, EventState::Settled);
    assert_eq!(fixture.event("3").state, EventState::Ready { seq: 3 });
    fixture.attach("early", 1, 10, options(Mode::Shared));
    assert_eq!(fixture.open("early", 1), [(2, 1), (3, 1)]);
    fixture.publish("4", "", Due::In(0));
    fixture.settle("g", 1, vec![settlement(4, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.open("early", 1).len(), 3, "events that a slow group has not settled are retained");
    let all = (2..5).map(|seq| settlement(seq, 1, Disposition::Ack)).collect();
    fixture.settle("early", 1, all).expect("a member");
    assert_eq!(fixture.event("2").state, EventState::Settled);
    assert_eq!(fixture.event("4").state, EventState::Ready { seq: 4 });
}

#[test]
fn an_allowed_duplicate_has_its_own_due_time() {
    let mut fixture = Fixture::new(TopicConfig::default());
    assert_eq!(fixture.publish("a", "", Due::At(3000)), Published::Accepted { offset: 0, due_ms: 3000 });
    let events = vec![NewEvent { allow_duplicate: true, ..event("a", "", Due::At(2000)) }];
    fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).expect("it is allowed");
    fixture.pass(1500);
    assert_eq!(fixture.event("a").state, EventState::Scheduled);
    fixture.pass(1000);
    assert_eq!(fixture.event("a").state, EventState::Ready { seq: 1 });
}

#[test]
fn scheduled_events_are_listed_in_due_order() {
    let mut fixture = Fixture::new(TopicConfig::default());
    for (id, due_ms) in [("a", 9000), ("b", 7000), ("c", 8000), ("d", 7000)] {
        fixture.publish(id, "", Due::At(due_ms));
    }
    let told = |after| match fixture.state.view(&EventsQuery::Scheduled { topic: "t".into(), after }) {
        EventsView::Scheduled(rows) => rows.iter().map(|row| (row.due_ms, row.offset)).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(told(None), [(7000, 1), (7000, 3), (8000, 2), (9000, 0)]);
    assert_eq!(told(Some((7000, 1))), [(7000, 3), (8000, 2), (9000, 0)]);
}

#[test]
fn only_an_event_not_yet_due_can_be_cancelled_or_rescheduled() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.publish("a", "", Due::At(2000));
    let topic = PartitionName::from("t");
    let event = name("a");
    let put_off =
        EventsCommand::RescheduleHolder { topic: topic.clone(), event: event.clone(), due: Due::At(3000) };
    assert_eq!(fixture.ask(put_off), Ok(EventsAnswer::Rescheduled { offset: 0, due_ms: 3000 }));
    fixture.pass(1500);
    assert_eq!(fixture.event("a").state, EventState::Scheduled);
    fixture.pass(500);
    assert_eq!(fixture.event("a").state, EventState::Ready { seq: 0 });
    let taken = fixture.ask(EventsCommand::CancelHolder { topic, event });
    assert_eq!(taken, Err(EventsError::NotScheduled("ready".to_string())));
}

/// Returns a `Watch` query.
fn watch(id: &str, known: Option<EventView>) -> EventsQuery {
    EventsQuery::Watch { topic: "t".into(), event: name(id), known }
}

#[test]
fn a_watch_waits_until_the_event_changes() {
    let mut fixture = Fixture::keeping(10, TopicConfig::default());
    fixture.publish("a", "", Due::In(50));
    let scheduled = Some(fixture.event("a"));
    assert!(fixture.state.is_query_ready(&watch("a", None)));
    assert!(!fixture.state.is_query_ready(&watch("a", scheduled.clone())));
    fixture.publish("b", "", Due::In(50));
    assert!(!fixture.state.is_query_ready(&watch("a", scheduled.clone())));
    fixture.pass(60);
    assert!(fixture.state.is_query_ready(&watch("a", scheduled)));
    assert!(!fixture.state.is_query_ready(&watch("unknown", None)));
}

#[test]
fn ready_events_are_listed_with_their_delivery_state() {
    let mut fixture = Fixture::keeping(10, TopicConfig::default());
    for id in ["a", "b", "c"] {
        fixture.publish(id, "", Due::In(0));
    }
    let open = fixture.attach("g", 1, 2, options(Mode::Shared));
    let listed = |fixture: &Fixture, group: &str, from| {
        let topic = PartitionName::from("t");
        let group = group.to_string();
        match fixture.state.view(&EventsQuery::Kept { topic, group, from: KeptFrom::Seq(from) }) {
            EventsView::Kept { rows, .. } => rows,
            other => panic!("{other:?}"),
        }
    };
    let rows = listed(&fixture, "g", 0);
    assert_eq!(rows.iter().map(|row| (row.seq, row.offset)).collect::<Vec<_>>(), [(0, 0), (1, 1), (2, 2)]);
    assert!(matches!(rows[1].delivery, Some(DeliveryState::Processing { .. })), "{rows:?}");
    assert_eq!(rows[2].delivery, Some(DeliveryState::Buffered));
    assert_eq!(open.len(), 2);
    let rest = listed(&fixture, "", 2);
    assert_eq!(rest.iter().map(|row| (row.seq, row.delivery.clone())).collect::<Vec<_>>(), [(2, None)]);
    let topic = PartitionName::from("t");
    let group = "other".to_string();
    let from = KeptFrom::Seq(0);
    assert_eq!(fixture.state.view(&EventsQuery::Kept { topic, group, from }), EventsView::Unknown);
}
