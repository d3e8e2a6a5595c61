//! Tests of expiry and retention.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::{Lone, MS, event, name, options, settlement};
use crate::events::api::command::EventsCommand as Command;
use crate::events::{
    DeliveryState, Disposition, Due, EventState, EventsAnswer, EventsError, EventsQuery, EventsView, Expires,
    GroupOptions, KeptFrom, Mode, NewEvent, Published, Refusal, Settled, Start, TopicConfig,
};
use crate::types::{Nanos, Timestamp};

fn first(config: &TopicConfig) -> Lone {
    let mut lone = Lone::keeping(100, config.clone());
    for id in ["a", "b", "c"] {
        lone.publish(id, "", Due::In(0));
        lone.pass(100);
    }
    lone
}

pub(in crate::events) fn kept(lone: &Lone, from: KeptFrom) -> Vec<u64> {
    match lone.state.view(&EventsQuery::Kept { topic: "t".to_string(), group: String::new(), from }) {
        EventsView::Kept { rows, is_end: true } => rows.iter().map(|row| row.seq).collect(),
        other => panic!("{other:?}"),
    }
}

fn publish_useful(lone: &mut Lone, id: &str, delay_ms: u64, useful_ms: i64) -> Published {
    let expires = Some(Expires::At(i64::try_from(lone.now_ms).expect("soon") + useful_ms));
    let events = vec![NewEvent { expires, ..event(id, "", Due::In(delay_ms)) }];
    match lone.ask(Command::Publish { topic: "t".to_string(), events }) {
        Ok(EventsAnswer::Published(mut results)) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn what_expires_is_delivered_no_more_and_its_fate_says_so() {
    let mut lone = Lone::keeping(10, TopicConfig::default());
    let refused = Published::Refused(Refusal::ExpiresTooEarly);
    assert_eq!(publish_useful(&mut lone, "too early", 500, 400), refused);
    assert_eq!(publish_useful(&mut lone, "over", 0, -1), refused);
    for (id, useful_ms) in [("open", 300), ("buffered", 300), ("in time", 300), ("nobody's", 5000)] {
        assert!(matches!(publish_useful(&mut lone, id, 50, useful_ms), Published::Accepted { .. }));
    }
    let late = Command::Reschedule { topic: "t".to_string(), event: name("open"), due: Due::In(400) };
    assert!(matches!(lone.ask(late), Err(EventsError::ExpiresEarlier(_))));
    lone.attach("g", 1, 1, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    lone.pass(100);
    assert_eq!(lone.open("g", 1), [(0, 1)]);
    lone.pass(300);
    // Both open and buffered events have expired, so the unexpired one is next.
    assert_eq!(lone.open("g", 1), [(3, 1)]);
    let stale = lone.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert!(matches!(stale[..], [Settled::Stale { .. }]), "{stale:?}");
    for id in ["open", "buffered", "in time"] {
        let view = lone.event(id);
        assert!(matches!(view.state, EventState::Expired { .. }), "{view:?}");
        assert_eq!(view.deliveries, [("g".to_string(), DeliveryState::Expired)]);
    }
    lone.settle("g", 1, vec![settlement(3, 1, Disposition::Ack)]).expect("a member");
    lone.pass(10_000);
    assert!(matches!(lone.event("nobody's").state, EventState::Ready { .. }), "it was processed in time");
    assert_eq!(lone.restored(), lone.state);
}

#[test]
fn what_expires_as_a_dead_letter_stays_one_and_is_not_redriven() {
    let mut lone = Lone::keeping(0, TopicConfig::default());
    publish_useful(&mut lone, "poison", 0, 300);
    lone.attach("g", 1, 5, options(Mode::Shared));
    lone.attach("other", 2, 5, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    lone.settle("g", 1, vec![settlement(0, 1, Disposition::Term { why: "no".to_string() })])
        .expect("a member");
    lone.pass(400);
    assert!(matches!(lone.event("poison").state, EventState::Expired { .. }));
    let revive = |discards| {
        let (topic, group, letters) = ("t".to_string(), "g".to_string(), vec![0]);
        if discards {
            Command::Discard { topic, group, letters }
        } else {
            Command::Redrive { topic, group, letters }
        }
    };
    assert_eq!(lone.ask(revive(false)), Ok(EventsAnswer::Revived(0)));
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), [0]);
    assert_eq!(lone.ask(revive(true)), Ok(EventsAnswer::Revived(1)));
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), []);
}

#[test]
fn what_is_kept_is_found_by_place_and_by_time() {
    let lone = first(&TopicConfig::default());
    assert_eq!(kept(&lone, KeptFrom::Seq(1)), [1, 2]);
    let at = |ms: u64| KeptFrom::Time(Timestamp::from_nanos(ms * MS));
    assert_eq!(kept(&lone, at(0)), [0, 1, 2]);
    assert_eq!(kept(&lone, at(1050)), [1, 2]);
    assert_eq!(kept(&lone, at(1150)), [2]);
    assert_eq!(kept(&lone, at(9000)), []);
}

#[test]
fn what_is_too_old_or_too_much_goes_and_what_a_group_has_not_settled_stays() {
    let age = TopicConfig { retain_age: Some(Nanos::from_millis(250)), ..TopicConfig::default() };
    let mut lone = first(&age);
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), [1, 2], "nobody is there whom it waits for");
    assert!(matches!(lone.event("a").state, EventState::Expired { .. }));
    lone.attach("g", 1, 5, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    lone.pass(1000);
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), [1, 2], "a group has them in hand");
    lone.settle("g", 1, vec![settlement(1, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), [2]);
    assert_eq!(lone.event("b").state, EventState::Settled);
    let config = TopicConfig { revision: 1, expires_unsettled: true, ..age };
    lone.ask(Command::Open { topic: "t".to_string(), config, id: 1 }).expect("another configuration");
    assert_eq!((kept(&lone, KeptFrom::Seq(0)), lone.open("g", 1)), (vec![], vec![]));
    assert!(matches!(lone.event("c").state, EventState::Expired { .. }));

    let lone = first(&TopicConfig { retain_bytes: Some(2), ..TopicConfig::default() });
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), [1, 2]);
}

#[test]
fn an_operator_lets_go_of_what_is_below_a_place() {
    let mut lone = first(&TopicConfig::default());
    let retain = Command::Retain { topic: "t".to_string(), age: None, bytes: None, below: Some(2) };
    assert_eq!(lone.ask(retain.clone()), Ok(EventsAnswer::Retained { events: 2, bytes: 2 }));
    assert_eq!(lone.ask(retain), Ok(EventsAnswer::Retained { events: 0, bytes: 0 }));
    assert_eq!(kept(&lone, KeptFrom::Seq(0)), [2]);
    let options = GroupOptions { start: Start::At(1), ..options(Mode::Shared) };
    assert_eq!(lone.attach("g", 1, 5, options).len(), 1, "a group begins with the oldest that is kept");
}

#[test]
fn the_name_of_an_event_that_is_over_is_free_after_its_window_although_the_event_is_kept() {
    let config = TopicConfig { dedup_window: Nanos::from_millis(500), ..TopicConfig::default() };
    let mut lone = Lone::keeping(100, config);
    let (over, open) = ("over", "open");
    lone.attach("g", 1, 10, GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) });
    for id in [over, open] {
        lone.publish(id, "", Due::In(0));
    }
    lone.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert!(matches!(lone.publish(over, "", Due::In(0)), Published::Duplicate { offset: 0 }));
    lone.pass(1000);
    assert!(matches!(lone.publish(open, "", Due::In(0)), Published::Duplicate { offset: 1 }));
    assert!(matches!(lone.publish(over, "", Due::In(0)), Published::Accepted { offset: 2, .. }));
    assert_eq!(lone.event(over).offset, 2);
}
