//! Tests of expiry and retention.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, MS, event, name, options, settlement};
use crate::events::{
    DeliveryState, Disposition, Due, EventState, EventsAnswer, EventsCommand, EventsError, EventsQuery,
    EventsView, Expires, GroupOptions, KeptFrom, Mode, NewEvent, Published, Refusal, Settled, Start,
    TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::types::{Nanos, Timestamp};

fn first(config: &TopicConfig) -> Fixture {
    let mut fixture = Fixture::keeping(100, config.clone());
    for id in ["a", "b", "c"] {
        fixture.publish(id, "", Due::In(0));
        fixture.pass(100);
    }
    fixture
}

pub(in crate::events) fn kept(fixture: &Fixture, from: KeptFrom) -> Vec<u64> {
    match fixture.state.view(&EventsQuery::Kept { topic: "t".into(), group: String::new(), from }) {
        EventsView::Kept { rows, is_end: true, .. } => rows.iter().map(|row| row.seq).collect(),
        other => panic!("{other:?}"),
    }
}

fn publish_useful(fixture: &mut Fixture, id: &str, delay_ms: u64, useful_ms: i64) -> Published {
    let expires = Some(Expires::At(i64::try_from(fixture.now_ms).expect("soon") + useful_ms));
    let events = vec![NewEvent { expires, ..event(id, "", Due::In(delay_ms)) }];
    match fixture.ask(EventsCommand::Publish { topic: "t".into(), events }) {
        Ok(EventsAnswer::Published(mut results)) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_expired_event_is_reported_and_not_delivered() {
    let mut fixture = Fixture::keeping(10, TopicConfig::default());
    let refused = Published::Refused(Refusal::ExpiresTooEarly);
    assert_eq!(publish_useful(&mut fixture, "too early", 500, 400), refused);
    assert_eq!(publish_useful(&mut fixture, "over", 0, -1), refused);
    for (id, useful_ms) in [("open", 300), ("buffered", 300), ("in time", 300), ("nobody's", 5000)] {
        assert!(matches!(publish_useful(&mut fixture, id, 50, useful_ms), Published::Accepted { .. }));
    }
    let late = EventsCommand::RescheduleHolder { topic: "t".into(), event: name("open"), due: Due::In(400) };
    assert!(matches!(fixture.ask(late), Err(EventsError::ExpiresEarlier(_))));
    fixture.attach("g", 1, 1, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    fixture.pass(100);
    assert_eq!(fixture.open("g", 1), [(0, 1)]);
    fixture.pass(300);
    // Both open and buffered events have expired, so the unexpired one is next.
    assert_eq!(fixture.open("g", 1), [(3, 1)]);
    let stale = fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert!(matches!(stale[..], [Settled::Stale { .. }]), "{stale:?}");
    for id in ["open", "buffered", "in time"] {
        let view = fixture.event(id);
        assert!(matches!(view.state, EventState::Expired { .. }), "{view:?}");
        assert_eq!(view.deliveries, [("g".to_string(), DeliveryState::Expired)]);
    }
    fixture.settle("g", 1, vec![settlement(3, 1, Disposition::Ack)]).expect("a member");
    fixture.pass(10_000);
    assert!(matches!(fixture.event("nobody's").state, EventState::Ready { .. }), "it was processed in time");
    assert_eq!(fixture.restored(), fixture.state);
}

#[test]
fn an_expired_dead_letter_stays_and_is_not_redriven() {
    let mut fixture = Fixture::keeping(0, TopicConfig::default());
    publish_useful(&mut fixture, "poison", 0, 300);
    fixture.attach("g", 1, 5, options(Mode::Shared));
    fixture.attach(
        "other",
        2,
        5,
        GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) },
    );
    fixture
        .settle("g", 1, vec![settlement(0, 1, Disposition::Term { why: "no".to_string() })])
        .expect("a member");
    fixture.pass(400);
    assert!(matches!(fixture.event("poison").state, EventState::Expired { .. }));
    let revive = |discards| {
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let letters = vec![0];
        if discards {
            EventsCommand::Discard { topic, group, letters }
        } else {
            EventsCommand::Redrive { topic, group, letters }
        }
    };
    assert_eq!(fixture.ask(revive(false)), Ok(EventsAnswer::Revived(0)));
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [0]);
    assert_eq!(fixture.ask(revive(true)), Ok(EventsAnswer::Revived(1)));
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), []);
}

#[test]
fn retained_events_are_found_by_position_and_time() {
    let fixture = first(&TopicConfig::default());
    assert_eq!(kept(&fixture, KeptFrom::Seq(1)), [1, 2]);
    let at = |ms: u64| KeptFrom::Time(Timestamp::from_nanos(ms * MS));
    assert_eq!(kept(&fixture, at(0)), [0, 1, 2]);
    assert_eq!(kept(&fixture, at(1050)), [1, 2]);
    assert_eq!(kept(&fixture, at(1150)), [2]);
    assert_eq!(kept(&fixture, at(9000)), []);
}

#[test]
fn retention_by_age_and_bytes_spares_unsettled_events() {
    let age = TopicConfig { retain_age: Some(Nanos::from_millis(250)), ..TopicConfig::default() };
    let mut fixture = first(&age);
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [1, 2], "no group needs the event");
    assert!(matches!(fixture.event("a").state, EventState::Expired { .. }));
    fixture.attach("g", 1, 5, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    fixture.pass(1000);
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [1, 2], "a group has the events in flight");
    fixture.settle("g", 1, vec![settlement(1, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [2]);
    assert_eq!(fixture.event("b").state, EventState::Settled);
    let config = TopicConfig { revision: 1, expires_unsettled: true, ..age };
    fixture.ask(EventsCommand::Open { topic: "t".into(), config, id: 1 }).expect("another configuration");
    assert_eq!((kept(&fixture, KeptFrom::Seq(0)), fixture.open("g", 1)), (vec![], vec![]));
    assert!(matches!(fixture.event("c").state, EventState::Expired { .. }));

    let fixture = first(&TopicConfig { retain_bytes: Some(2), ..TopicConfig::default() });
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [1, 2]);
}

#[test]
fn retain_removes_events_below_a_position() {
    let mut fixture = first(&TopicConfig::default());
    let retain = EventsCommand::Retain { topic: "t".into(), age: None, bytes: None, below: Some(2) };
    assert_eq!(fixture.ask(retain.clone()), Ok(EventsAnswer::Retained { events: 2, bytes: 2 }));
    assert_eq!(fixture.ask(retain), Ok(EventsAnswer::Retained { events: 0, bytes: 0 }));
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [2]);
    let options = GroupOptions { start: Start::At(1), ..options(Mode::Shared) };
    assert_eq!(fixture.attach("g", 1, 5, options).len(), 1, "a group begins with the oldest that is kept");
}

#[test]
fn a_credit_that_retain_frees_goes_to_the_next_event() {
    let mut fixture = first(&TopicConfig { expires_unsettled: true, ..TopicConfig::default() });
    fixture.upgrade();
    fixture.attach("g", 1, 1, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    let retain = EventsCommand::Retain { topic: "t".into(), age: None, bytes: None, below: Some(1) };
    assert_eq!(fixture.ask(retain), Ok(EventsAnswer::Retained { events: 1, bytes: 1 }));
    fixture.pass(1);
    assert_eq!(fixture.open("g", 1), [(1, 1)]);
}

#[test]
fn a_finished_events_id_is_freed_after_its_window_even_if_retained() {
    let config = TopicConfig { dedup_window: Nanos::from_millis(500), ..TopicConfig::default() };
    let mut fixture = Fixture::keeping(100, config);
    let over = "over";
    let open = "open";
    fixture.attach("g", 1, 10, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    for id in [over, open] {
        fixture.publish(id, "", Due::In(0));
    }
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert!(matches!(fixture.publish(over, "", Due::In(0)), Published::Duplicate { offset: 0 }));
    fixture.pass(1000);
    assert!(matches!(fixture.publish(open, "", Due::In(0)), Published::Duplicate { offset: 1 }));
    assert!(matches!(fixture.publish(over, "", Due::In(0)), Published::Accepted { offset: 2, .. }));
    assert_eq!(fixture.event(over).offset, 2);
}
