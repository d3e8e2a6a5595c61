//! Tests of the deduplication window, which begins when an event ends.

use alloc::format;
use alloc::string::ToString;
use alloc::vec;

use super::{Fixture, event, name, options, settlement};
use crate::events::{
    Disposition, Due, EventsAnswer, EventsCommand, EventsQuery, EventsView, Mode, Published, Rule,
    Succession, TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::types::Nanos;

const WINDOW_MS: u64 = 60_000;

fn fixture(kept_max: u64) -> Fixture {
    let config = TopicConfig { dedup_window: Nanos::from_millis(WINDOW_MS), ..TopicConfig::default() };
    let mut fixture = Fixture::keeping(kept_max, config);
    fixture.upgrade();
    fixture
}

impl Fixture {
    fn is_taken(&mut self, id: &str) -> bool {
        matches!(self.publish(id, "", Due::At(1 << 50)), Published::Duplicate { .. })
    }

    fn cancel_id(&mut self, id: &str) {
        self.ask(EventsCommand::CancelHolder { topic: "t".into(), event: name(id) }).unwrap();
    }

    fn id_count(&self) -> u64 {
        match self.state.view(&EventsQuery::Partition { topic: "t".into() }) {
            EventsView::Partition(view) => view.ids,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn the_window_begins_at_the_acknowledgement_whether_or_not_the_event_is_retained() {
    for kept_max in [0, 10] {
        let mut fixture = fixture(kept_max);
        fixture.publish("far", "", Due::In(2 * WINDOW_MS));
        fixture.pass(4 * WINDOW_MS);
        fixture.attach("g", 1, 10, options(Mode::Shared));
        fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).unwrap();
        fixture.pass(WINDOW_MS - 1);
        assert!(fixture.is_taken("far"));
        fixture.pass(1);
        assert!(!fixture.is_taken("far"));
    }
}

#[test]
fn the_window_begins_at_the_cancel() {
    let mut fixture = fixture(0);
    fixture.publish("far", "", Due::In(9 * WINDOW_MS));
    fixture.pass(2 * WINDOW_MS);
    fixture.cancel_id("far");
    fixture.pass(WINDOW_MS - 1);
    assert!(fixture.is_taken("far"));
    fixture.pass(1);
    assert!(!fixture.is_taken("far"));
}

#[test]
fn a_cancelled_occurrence_keeps_its_id_and_holds_back_no_other() {
    let mut fixture = fixture(0);
    let topic = PartitionName::from("t");
    let schedule = "s".to_string();
    let rule = Rule::Every { ms: 100 * WINDOW_MS };
    let recur = EventsCommand::Recur {
        topic: topic.clone(),
        schedule: schedule.clone(),
        rule,
        event: event("", "", Due::In(0)),
        succession: Succession::Resumes,
    };
    let Ok(EventsAnswer::Recurs { revision, until_ms: after_ms, .. }) = fixture.ask(recur) else {
        panic!("another answer")
    };
    let until_ms = after_ms + 100 * WINDOW_MS.cast_signed();
    let events = vec![event("s@far", "", Due::At(until_ms))];
    fixture.ask(EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events }).unwrap();
    fixture.cancel_id("s@far");

    for index in 0..1000 {
        let id = format!("near-{index}");
        assert!(!fixture.is_taken(&id));
        fixture.cancel_id(&id);
        fixture.pass(WINDOW_MS / 20);
    }
    assert!(fixture.id_count() <= 2 * 20, "{} ids outlast two windows", fixture.id_count());
    assert!(fixture.is_taken("s@far"));
}
