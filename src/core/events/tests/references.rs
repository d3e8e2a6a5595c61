//! Tests of log references and archive compaction.

use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{Lone, event, name, options, settlement};
use crate::events::api::command::EventsCommand as Command;
use crate::events::{
    Carried, Disposition, Due, EventsAnswer, EventsError, EventsQuery, EventsView, Held, Holder, Mode, Rule,
    TopicConfig,
};
use crate::types::{Op, Timestamp};

impl Lone {
    /// Returns the references to entries below `op`.
    fn held(&self, op: u64) -> Vec<Held> {
        match self.state.view(&EventsQuery::Held { below: Op::new(op), after: None }) {
            EventsView::Held { held, next: None } => held,
            other => panic!("{other:?}"),
        }
    }

    fn carry(&mut self, id: u32, held: &[Held]) -> Result<Vec<bool>, EventsError> {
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
        let (events, ended) = (carried.collect(), ended.collect());
        match self.ask(Command::Carry { topic: "t".to_string(), id, events, ended })? {
            EventsAnswer::Carried(moved) => Ok(moved),
            other => panic!("{other:?}"),
        }
    }

    /// Advances the op counter without changing the state.
    fn idle(&mut self, ops: u64) {
        for _ in 0..ops {
            assert!(self.ask(Command::Cancel { topic: "t".to_string(), event: name("nobody") }).is_err());
        }
    }
}

#[test]
fn the_log_is_needed_from_the_oldest_event_that_is_not_over() {
    let mut lone = Lone::new(TopicConfig::default());
    lone.idle(200);
    assert_eq!(lone.state.oldest_referenced_op(), None);
    lone.publish("far", "", Due::In(1_000_000));
    let far = lone.state.oldest_referenced_op().expect("an event waits");
    assert!((128..=202).contains(&far.get()), "{far}");
    lone.idle(200);
    lone.publish("near", "", Due::In(0));
    assert_eq!(lone.state.oldest_referenced_op(), Some(far));
    lone.ask(Command::Cancel { topic: "t".to_string(), event: name("far") }).expect("it waits");
    let near = lone.state.oldest_referenced_op().expect("an event is ready");
    assert!(near > far);
    lone.attach("g", 1, 10, options(Mode::Shared));
    lone.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    assert_eq!(lone.state.oldest_referenced_op(), None, "all is settled, and nothing is kept");
}

#[test]
fn what_is_carried_stays_what_it_is_and_lies_elsewhere() {
    let mut lone = Lone::keeping(100, TopicConfig::default());
    lone.attach("g", 1, 1, options(Mode::Shared));
    for id in ["done", "open"] {
        lone.publish(id, "", Due::In(0));
    }
    lone.settle("g", 1, vec![settlement(0, 1, Disposition::Ack)]).expect("a member");
    lone.publish("far", "", Due::In(1_000_000));
    let (topic, schedule, rule) = ("t".to_string(), "s".to_string(), Rule::Every { ms: 60_000 });
    lone.ask(Command::Recur { topic, schedule, rule, event: event("", "", Due::In(0)) }).expect("a schedule");
    lone.idle(200);
    let before = [lone.event("open"), lone.event("far")];
    let held = lone.held(200);
    assert_eq!(held.iter().map(|held| held.ended).collect::<Vec<_>>(), [false, false, true, false]);
    assert!(matches!(lone.carry(2, &held), Err(EventsError::OtherTopic { id: 1, .. })));
    assert_eq!(lone.carry(1, &held), Ok(vec![true; 3]));
    assert_eq!(lone.held(200), []);
    assert!(lone.state.oldest_referenced_op() > Some(Op::new(128)));
    for (before, id) in before.into_iter().zip(["open", "far"]) {
        let after = lone.event(id);
        assert_ne!(after.open, before.open, "{id} lies elsewhere");
        assert_eq!((after.offset, after.state), (before.offset, before.state));
    }
    assert_eq!(lone.open("g", 1), [(1, 1)], "what is open stays open");
    assert_eq!(lone.carry(1, &held), Ok(vec![true; 3]), "it may be carried again");
    let gone = Held { holder: Holder::Scheduled { due_ms: 7, offset: 2 }, ..held[1].clone() };
    assert_eq!(lone.carry(1, &[gone]), Ok(vec![false]), "nobody waits for that time");
}

#[test]
fn what_is_needed_is_told_in_pages() {
    let mut lone = Lone::new(TopicConfig::default());
    for nth in 0..1500 {
        lone.publish(&format!("e{nth}"), "", Due::In(if nth % 2 == 0 { 0 } else { 1_000_000 }));
    }
    let (mut offsets, mut after) = (Vec::new(), None);
    loop {
        let EventsView::Held { held, next } =
            lone.state.view(&EventsQuery::Held { below: Op::new(1_000_000), after })
        else {
            panic!("it tells what is needed")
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
    assert_eq!(offsets.len(), 1500, "each is told once");
}
