//! Tests the list of objects, and its effect on the references to the log.

use alloc::vec;
use alloc::vec::Vec;

use crate::events::event::FieldTable;
use crate::events::group::Moment;
use crate::events::tests::{event, name};
use crate::events::{Due, EventsCommand, EventsState, Holder, TopicConfig, snapshot};
use crate::events::{HistoryCommand, HistoryObject};
use crate::model::{Feature, Retention};
use chronon_core::types::{Hash, Op, Timestamp};

fn execute(state: &mut EventsState, op: u64, command: EventsCommand) {
    let moment = Moment { now: Timestamp::from_nanos(op), op: Op::new(op) };
    state.execute(command, &FieldTable::default(), 0, moment).unwrap();
}

/// Returns a log with a record at op 16, a scheduled event at op 48, and another record at op 80.
fn log() -> EventsState {
    let mut state = EventsState::default();
    state.activate(Feature::History.first_schema());
    let config = TopicConfig { retention: Retention::Log, ..TopicConfig::default() };
    execute(&mut state, 1, EventsCommand::Open { topic: "t".into(), config, id: 1 });
    for (op, id, delay_ms) in [(16, "first", 0), (48, "timer", 1000), (80, "last", 0)] {
        let events = vec![event(id, "", Due::In(delay_ms))];
        execute(&mut state, op, EventsCommand::Publish { topic: "t".into(), events });
    }
    state
}

fn object(first: u64, end: u64) -> HistoryObject {
    HistoryObject { first: Op::new(first), end: Op::new(end), index_bytes: 0, index_hash: Hash::ZERO }
}

fn change(state: &mut EventsState, command: HistoryCommand) -> bool {
    state.change_history(command, Op::new(100))
}

fn release(state: &mut EventsState, below: u64, revision: u64) -> Option<u64> {
    change(state, HistoryCommand::Release { below: Op::new(below), revision });
    state.oldest_referenced_op().map(Op::get)
}

#[test]
fn an_object_must_leave_out_no_entry_that_an_event_refers_to() {
    let mut state = log();
    let objects = [(24, 40), (16, 40), (16, 40), (56, 60), (40, 101), (40, 60)];
    let recorded = objects.map(|(first, end)| change(&mut state, HistoryCommand::Record(object(first, end))));

    assert_eq!(recorded, [false, true, false, false, false, true]);
    let found =
        [15, 16, 39, 40, 60].map(|op| state.history.object_of(Op::new(op)).map(|object| object.end.get()));
    assert_eq!(found, [None, Some(40), Some(40), Some(60), None]);
    assert!(snapshot::resumes_anywhere(&state));
}

#[test]
fn entries_without_events_are_neither_uploaded_nor_kept() {
    let mut state = log();
    change(&mut state, HistoryCommand::Record(object(16, 60)));
    assert_eq!(state.history_view().next_to_upload, Some(Op::new(80)));
    assert_eq!(release(&mut state, 60, 0), Some(80));

    assert!(change(&mut state, HistoryCommand::Record(object(80, 90))));
    assert_eq!(state.history_view().next_to_upload, None);
    assert_eq!(release(&mut state, 90, 1), None);
}

#[test]
fn compaction_sees_only_the_events_that_need_a_local_copy() {
    let mut state = log();
    change(&mut state, HistoryCommand::Record(object(16, 60)));
    let holders =
        |below| Vec::from_iter(state.held_below(Op::new(below), None).0.iter().map(|held| held.holder));

    assert!(matches!(holders(60)[..], [Holder::Scheduled { offset: 1, .. }]));
    assert!(matches!(holders(90)[..], [Holder::Scheduled { offset: 1, .. }, Holder::Ready { seq: 1 }]));
}

#[test]
fn a_release_stops_at_the_uploads_and_at_an_event_that_has_moved_during_its_scan() {
    let mut state = log();
    assert_eq!(release(&mut state, 90, 0), Some(16));
    change(&mut state, HistoryCommand::Record(object(16, 60)));
    execute(
        &mut state,
        90,
        EventsCommand::RescheduleHolder { topic: "t".into(), event: name("timer"), due: Due::In(500) },
    );

    assert_eq!(release(&mut state, 60, 1), Some(48));
    assert_eq!(release(&mut state, 60, 1), Some(48), "a late release has no effect");
}

#[test]
fn an_object_stays_listed_while_an_event_refers_to_it() {
    let mut state = log();
    change(&mut state, HistoryCommand::Record(object(16, 40)));
    change(&mut state, HistoryCommand::Record(object(40, 60)));
    assert_eq!(state.unused_objects(Op::GENESIS).objects, []);

    execute(
        &mut state,
        90,
        EventsCommand::Retain { topic: "t".into(), age: None, bytes: None, below: Some(1) },
    );
    assert_eq!(state.unused_objects(Op::GENESIS).objects, [object(16, 40)]);
    change(&mut state, HistoryCommand::Forget(vec![Op::new(40), Op::new(60)]));
    assert_eq!(state.history_view().objects, 1);
}

#[test]
fn an_old_event_keeps_only_its_own_object() {
    let mut state = log();
    for end in 17..=200 {
        assert!(state.change_history(HistoryCommand::Record(object(end - 1, end)), Op::new(end)));
    }
    let pages = core::iter::successors(Some(state.unused_objects(Op::GENESIS)), |page| {
        page.next.map(|after| state.unused_objects(after))
    });
    let unused = Vec::from_iter(pages.flat_map(|page| page.objects).map(|object| object.first.get()));
    assert_eq!(unused, Vec::from_iter((24..48).chain(56..80).chain(88..200)));
}
