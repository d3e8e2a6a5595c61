//! Tests that an event is forwarded between topics exactly once.

use chronon_core::types::Op;
use chronon_db::events::{
    Deliveries, Disposition, Due, EventsAnswer, EventsCommand, Forwarded, GrantId, Mode, Published,
    SettleNotes, Settled, Settlement, Source,
};

use super::{ANNE, Script, group, new_event, topic};

fn place(op: u64, seq: u64) -> GrantId {
    GrantId { op: Op::new(op), seq }
}

/// Forwards the delivery `grant` from a source whose progress is `said`. `result` is the offset
/// that it gets, or `None` if it is treated as a duplicate.
fn comes(script: &mut Script, said: GrantId, grant: GrantId, result: Option<u64>) -> Option<&'static str> {
    let event = new_event(&format!("from {}, {}", grant.seq, grant.op), Due::In(0), None);
    let source = Source { partition: 9, group: group() };
    let events = vec![Forwarded { grant, event }];
    let forward = EventsCommand::Forward { topic: topic(), source, settled: said, events };
    let due_ms = (script.ms + 1) as i64;
    let accepted = result.map(|offset| Published::Accepted { offset, due_ms });
    script.does(forward, EventsAnswer::Forwarded(vec![accepted]))
}

#[test]
fn a_forwarded_event_is_accepted_once_and_known_only_after_it_arrives() {
    let mut script = Script::new(Mode::Shared);
    let nothing = GrantId::default();
    assert_eq!(comes(&mut script, nothing, place(5, 0), Some(0)), None);
    assert_eq!(comes(&mut script, nothing, place(6, 0), None), None);
    assert_eq!(
        comes(&mut script, nothing, place(5, 1), None),
        Some("ForwardedOnce"),
        "the event never arrived"
    );
    assert_eq!(
        comes(&mut script, place(7, 2), place(5, 1), None),
        None,
        "the event had already finished on arrival"
    );
    assert_eq!(comes(&mut script, nothing, place(8, 0), Some(1)), Some("ForwardedOnce"));
}

#[test]
fn a_restored_source_repeats_an_event_only_across_a_rewind() {
    const BASE: u64 = 1 << 50;
    let repeats = |rewound_at, topic_number| {
        let mut script = Script::new(Mode::Shared);
        script.model.rewinds.ops.insert((group(), Op::new(rewound_at)));
        script.model.rewinds.token_bases.0.insert((topic_number, BASE));
        assert_eq!(comes(&mut script, GrantId::default(), place(BASE + 5, 0), Some(0)), None);
        comes(&mut script, GrantId::default(), place(BASE + 8, 0), Some(1))
    };
    assert_eq!(repeats(6, 0), None);
    assert_eq!(repeats(4, 0), Some("ForwardedOnce"), "the rewind came before both grants");
    assert_eq!(repeats(6, 1), Some("ForwardedOnce"), "the base is another topic's");
}

#[test]
fn a_delivery_reported_as_not_in_flight_cannot_be_settled() {
    let settles = |script: &mut Script, seq, in_hand| {
        let granted = Op::new(script.ms);
        let settlement = Settlement { seq, attempt: 1, granted, disposition: Disposition::Ack };
        let topic = topic();
        let group = group();
        let member = ANNE;
        let settle = EventsCommand::Settle {
            topic,
            group,
            member,
            settlements: vec![settlement],
            after: None,
            notes: SettleNotes::default(),
        };
        let results = vec![Settled::Done];
        let granted = Deliveries::default();
        script.does(settle, EventsAnswer::Settled { results, granted, floor: 0, in_hand })
    };
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    script.accepts("b", 1);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
    assert_eq!(script.grants(ANNE, (1, 1), 1), None);
    let op = script.ms + 1;
    assert_eq!(settles(&mut script, 0, place(op, 2)), None);
    assert_eq!(settles(&mut script, 1, place(op, 2)), Some("ForwardedOnce"));
}
