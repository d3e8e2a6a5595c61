//! Tests of the checks on client histories and queries.

use chronon_core::codec;
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, ClientId, Op, RequestNumber, SessionId};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};

use super::fixtures::{command, init};
use crate::oracle::linearizability::History;

fn asked(client: u128, number: u64, body: &RegisterCommand) -> Command {
    let client = ClientId::new(client);
    let session = SessionId::new(1);
    Command { client, session, number: RequestNumber::new(number), body: Blob::from(codec::encode(body)) }
}

#[test]
fn a_stale_read_is_reported_whatever_the_log_says() {
    let key = Blob::from(b"r".to_vec());
    let value = Blob::from(b"v".to_vec());
    let write = asked(1, 1, &RegisterCommand::Write { key: key.clone(), value: value.clone() });
    let read = asked(2, 1, &RegisterCommand::Read { key });
    let judged = |seen: Option<Blob>, order: [u128; 2]| {
        let mut history = History::new(&init(3)).expect("registers are known");
        let answer = |answer: &RegisterAnswer| Outcome::Done(Blob::from(codec::encode(answer)));
        history.invoke(1, &write);
        history.answer(1, &answer(&RegisterAnswer::Written));
        history.invoke(2, &read);
        history.answer(2, &answer(&RegisterAnswer::Value(seen)));
        for (op, client) in (1..).zip(order) {
            history.commit(op, command(client, 1, 1));
        }
        let broken = history.judge();
        broken.iter().map(|broken| broken.invariant).collect::<Vec<_>>()
    };
    assert_eq!(judged(Some(value.clone()), [1, 2]), Vec::<&str>::new());
    assert_eq!(
        judged(Some(value), [2, 1]),
        Vec::<&str>::new(),
        "the search finds the order that the log does not show"
    );
    assert_eq!(judged(None, [1, 2]), ["Linearizable"]);
    assert_eq!(judged(None, [2, 1]), ["Linearizable"], "an order that real time forbids proves nothing");
}

#[test]
fn a_stale_read_that_bypasses_the_log_is_reported() {
    let key = Blob::from(b"r".to_vec());
    let value = Blob::from(b"v".to_vec());
    let write = asked(1, 1, &RegisterCommand::Write { key: key.clone(), value: value.clone() });
    let question = Blob::from(codec::encode(&BuiltinQuery::Value { key: key.clone() }));
    let judged = |seen: Option<Blob>| {
        let mut history = History::new(&init(3)).expect("registers are known");
        history.invoke(1, &write);
        history.answer(1, &Outcome::Done(Blob::from(codec::encode(&RegisterAnswer::Written))));
        history.ask(1, &question, Freshness::Linearizable);
        history.tell(1, Op::new(1), &Blob::from(codec::encode(&BuiltinView::Value(seen))));
        // This query gets no reply.
        history.ask(2, &question, Freshness::Linearizable);
        history.commit(1, command(1, 1, 1));
        let broken = history.judge();
        (broken.iter().map(|broken| broken.invariant).collect::<Vec<_>>(), history.compared)
    };
    assert_eq!(judged(Some(value)), (Vec::new(), 2));
    assert_eq!(judged(None).0, ["Linearizable", "ReadAsOf"]);
}

#[test]
fn a_read_that_differs_from_the_state_at_its_op_is_reported() {
    let key = Blob::from(b"r".to_vec());
    let value = |text: &str| Blob::from(text.as_bytes().to_vec());
    let question = Blob::from(codec::encode(&BuiltinQuery::Value { key: key.clone() }));
    let judged = |freshness: Freshness, op: u64, seen: Option<&str>| {
        let mut history = History::new(&init(3)).expect("registers are known");
        for (number, text) in [(1, "v"), (2, "w")] {
            let command = asked(1, number, &RegisterCommand::Write { key: key.clone(), value: value(text) });
            history.invoke(number, &command);
            history.answer(number, &Outcome::Done(Blob::from(codec::encode(&RegisterAnswer::Written))));
        }
        // A third command gets no reply. Its compare-and-set finds another value than it expects.
        let swap = RegisterCommand::CompareAndSet {
            key: key.clone(),
            expected: Some(value("v")),
            value: value("x"),
        };
        history.invoke(3, &asked(1, 3, &swap));
        history.ask(1, &question, freshness);
        history.tell(1, Op::new(op), &Blob::from(codec::encode(&BuiltinView::Value(seen.map(value)))));
        (1..=3).for_each(|number| history.commit(number, command(1, 1, number)));
        let broken = history.judge();
        (broken.iter().map(|broken| broken.invariant).collect::<Vec<_>>(), history.read_as_of)
    };
    for (op, seen) in [(0, None), (1, Some("v")), (2, Some("w")), (3, Some("w"))] {
        assert_eq!(judged(Freshness::Stale, op, seen), (Vec::new(), 1), "as of op {op}");
    }
    for (op, seen) in [(0, Some("v")), (1, Some("w")), (2, Some("v")), (3, Some("x"))] {
        assert_eq!(judged(Freshness::Stale, op, seen).0, ["ReadAsOf"], "as of op {op}");
    }
    assert_eq!(judged(Freshness::Linearizable, 1, Some("w")).0, ["ReadAsOf"], "the state is new enough");
    assert_eq!(judged(Freshness::Linearizable, 1, Some("v")).0, ["Linearizable"], "the label is right");
}
