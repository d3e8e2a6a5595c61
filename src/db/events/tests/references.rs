//! Tests of log references and archive compaction.

use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, event, name, options, settlement};
use crate::events::{
    Carried, Disposition, Due, EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView, Held,
    Holder, Mode, Rule, Succession, TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::types::{Op, Timestamp};

impl Fixture {
    /// Returns the references to entries below `op`.
    pub(super) fn held(&self, op: u64) -> Vec<Held> {
        match self.state.view(&EventsQuery::Held { below: Op::new(op), after: None }) {
            EventsView::Held { held, next: None } => held,
            other => panic!("{other:?}"),
        }
    }

    fn relocate(&mut self, id: u32, held: &[Held]) -> Result<Vec<bool>, EventsError> {
        let (over, waiting): (Vec<_>, Vec<_>) = held.iter().partition(|held| held.ended);
        let ended = over.iter().map(|held| match held.holder {
            Holder::Ready { seq } => seq,
            other => panic!("{other:?} has not ended"),
        });
        let carried = waiting.iter().map(|held| Carried {
            holder: held.holder,
            accepted_at: Timestamp::default(),
            event: event("", "", Due::In(0)),
        });
        let events = carried.collect();
        let ended = ended.collect();
        match self.ask(EventsCommand::Carry { topic: "t".into(), id, events, ended })? {
            EventsAnswer::Carried(moved) => Ok(moved),
            other => panic!("{other:?}"),
        }
    }

    /// Advances the op counter without changing the state.
    fn idle(&mut self, ops: u64) {
        for _ in 0..ops {
            assert!(
                self.ask(EventsCommand::CancelHolder { topic: "t".into(), event: name("nobody") }).is_err()
            );
        }
    }
}

#[test]
fn the_log_is_needed_from_the_oldest_unfinished_event() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.idle(200);
    assert_eq!(fixture.state.oldest_referenced_op(), None);
    fixture.publish("far", "", Due::In(1_000_000));
    let far = fixture.state.oldest_referenced_op().expect("an event waits");
    assert!((128..=202).contains(&far.get()), "{far}");
    fixture.idle(200);
    fixture.publish("near", "", Due::In(0));
    assert_eq!(fixture.state.oldest_referenced_op(), Some(far));
    fixture
        .ask(EventsCommand::CancelHolder { topic: "t".into(), event: name("far") })
        .expect("the event is still scheduled");
    let near = fixture.state.oldest_referenced_op().expect("an event is ready");
    assert!(near > far);
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(fixture.state.oldest_referenced_op(), None, "all is settled, and nothing is kept");
}

#[test]
fn compaction_changes_only_the_log_location() {
    let mut fixture = Fixture::keeping(100, TopicConfig::default());
    fixture.attach("g", 1, 1, options(Mode::Shared));
    for id in ["done", "open"] {
        fixture.publish(id, "", Due::In(0));
    }
    fixture.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    fixture.publish("far", "", Due::In(1_000_000));
    let topic = PartitionName::from("t");
    let schedule = "s".to_string();
    let rule = Rule::Every { ms: 60_000 };
    fixture
        .ask(EventsCommand::Recur {
            topic,
            schedule,
            rule,
            event: event("", "", Due::In(0)),
            succession: Succession::Resumes,
        })
        .expect("a schedule");
    fixture.idle(200);
    let before = [fixture.event("open"), fixture.event("far")];
    let held = fixture.held(200);
    assert_eq!(held.iter().map(|held| held.ended).collect::<Vec<_>>(), [false, false, true, false]);
    assert!(matches!(fixture.relocate(2, &held), Err(EventsError::OtherTopic { id: 1, .. })));
    assert_eq!(fixture.relocate(1, &held), Ok(vec![true; 3]));
    assert_eq!(fixture.held(200), []);
    assert!(fixture.state.oldest_referenced_op() > Some(Op::new(128)));
    for (before, id) in before.into_iter().zip(["open", "far"]) {
        let after = fixture.event(id);
        assert_ne!(after.open, before.open, "{id} has moved");
        assert_eq!((after.offset, after.state), (before.offset, before.state));
    }
    assert_eq!(fixture.open("g", 1), [(1, 1)], "what is open stays open");
    assert_eq!(fixture.relocate(1, &held), Ok(vec![true; 3]), "an event can be relocated again");
    let gone = Held { holder: Holder::Scheduled { due_ms: 7, offset: 2 }, ..held[1].clone() };
    assert_eq!(fixture.relocate(1, &[gone]), Ok(vec![false]), "no event is scheduled for that time");
}

#[test]
fn log_references_are_listed_in_pages() {
    let mut fixture = Fixture::new(TopicConfig::default());
    for nth in 0..1500 {
        fixture.publish(&format!("e{nth}"), "", Due::In(if nth % 2 == 0 { 0 } else { 1_000_000 }));
    }
    let mut offsets = Vec::new();
    let mut after = None;
    loop {
        let EventsView::Held { held, next } =
            fixture.state.view(&EventsQuery::Held { below: Op::new(1_000_000), after })
        else {
            panic!("the query returns the log references")
        };
        offsets.extend(held.iter().map(|held| held.stored.op));
        match next {
            Some(next) => after = Some(next),
            None => break,
        }
    }
    assert_eq!(offsets.len(), 1500);
    offsets.sort_unstable();
    offsets.dedup();
    assert_eq!(offsets.len(), 1500, "each reference is listed once");
}
