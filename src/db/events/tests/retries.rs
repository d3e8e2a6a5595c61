//! The turns of events that keep failing, and the record of late settlements.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, nack, options, settlement};
use crate::events::{
    Disposition, Due, EventsQuery, EventsView, GroupOptions, Mode, Settlement, TopicConfig, snapshot,
};
use chronon_core::types::{Nanos, Op};

/// Publishes 13 events. One consumer needs 100 ms for each, and always fails those at offsets 0 to 2.
/// Returns the offsets of its first 16 deliveries.
fn deliveries_beside_bad_events(mut fixture: Fixture) -> Vec<u64> {
    (0..13).for_each(|id| drop(fixture.publish(&id.to_string(), "", Due::In(0))));
    let rest = Nanos::from_millis(50);
    fixture.attach(
        "g",
        1,
        1,
        GroupOptions { attempts_max: 0, rest, rest_max: rest, ..options(Mode::Shared) },
    );
    let work = |_| {
        let (offset, attempt) = fixture.open("g", 1)[0];
        fixture.pass(100);
        assert!(snapshot::resumes_anywhere(&fixture.state));
        assert_eq!(fixture.restored(), fixture.state);
        let disposition = if offset < 3 { nack() } else { Disposition::Ack };
        fixture.settle("g", 1, vec![settlement(offset, attempt, disposition)]).expect("a member");
        offset
    };
    (0..16).map(work).collect()
}

#[test]
fn events_that_keep_failing_take_turns_with_new_events_and_with_each_other() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    assert_eq!(deliveries_beside_bad_events(fixture), [0, 1, 0, 1, 0, 2, 1, 2, 3, 0, 4, 1, 5, 2, 6, 0]);
}

#[test]
fn entries_of_earlier_schemas_replay_with_retries_first() {
    assert_eq!(deliveries_beside_bad_events(Fixture::new(TopicConfig::default())), [0, 1].repeat(8));
}

#[test]
fn the_backlog_of_one_ordering_key_does_not_hold_up_the_repeats_of_others() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    for id in 0..9 {
        fixture.publish(&id.to_string(), &(id % 3).to_string(), Due::In(0));
    }
    let options = options(Mode::Ordered);
    for attempt in 1..=2 {
        fixture.attach("g", 1, 3, options.clone());
        fixture.attach("g", 1, 0, options.clone());
        fixture
            .settle("g", 1, (0..3).map(|seq| settlement(seq, attempt, nack())).collect())
            .expect("a member");
        fixture.pass(300);
    }
    fixture.attach("g", 1, 1, options);
    let work = |_| {
        let (offset, attempt) = fixture.open("g", 1)[0];
        fixture.settle("g", 1, vec![settlement(offset, attempt, Disposition::Ack)]).expect("a member");
        offset
    };
    assert_eq!((0..9).map(work).collect::<Vec<_>>(), [0, 3, 1, 4, 2, 5, 6, 7, 8]);
}

#[test]
fn a_group_records_when_a_consumer_settled_too_late() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    fixture.publish("a", "", Due::In(0));
    let first_grant: Op = fixture.attach("g", 1, 1, options(Mode::Shared))[0].grant.op;
    fixture.pass(700);
    assert_eq!(fixture.open("g", 1), [(0, 2)]);
    let mut stale_ms_after = |disposition| {
        let late = Settlement { granted: first_grant, ..settlement(0, 1, disposition) };
        fixture.settle("g", 1, vec![late]).expect("a member");
        assert!(snapshot::resumes_anywhere(&fixture.state));
        assert_eq!(fixture.restored(), fixture.state);
        match fixture.state.view(&EventsQuery::StaleSettlement { topic: "t".into(), group: "g".to_string() })
        {
            EventsView::StaleSettlement(at) => at.map(|at| at.as_nanos() / super::MS),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(stale_ms_after(Disposition::Release), None);
    assert_eq!(stale_ms_after(Disposition::Ack), Some(1700));
}

#[test]
fn a_repeat_waits_for_a_busy_member_instead_of_returning_to_a_hung_one() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    fixture.attach("g", 1, 1, options(Mode::Shared));
    fixture.publish("first", "", Due::In(0));
    fixture.attach("g", 2, 1, options(Mode::Shared));
    fixture.publish("second", "", Due::In(0));
    for _ in 0..20 {
        fixture.pass(100);
        fixture.settle("g", 1, vec![settlement(0, 1, Disposition::InProgress)]).expect("a member");
        fixture.settle("g", 2, Vec::new()).expect("a member");
    }
    assert_eq!(fixture.open("g", 2), []);
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.open("g", 1), [(1, 3)]);
}
