//! Tests of the parts that need no process. `programs/` tests the command.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value as Json, json};

use super::error::NodeError;
use super::protocol::{Message, Output};
use super::services::Services;
use super::workload::{Outcome, Workload, topology};
use crate::checker::formats::value;
use crate::checker::{self, EventKind, History, Limits, NO_SUCH_KEY, Verdict};
use crate::process::{Call, Value};

fn parse(line: &str) -> Message {
    match Output::parse(line.as_bytes()) {
        Ok(Some(Output::Message(message))) => message,
        other => panic!("{line}: {other:?}"),
    }
}

fn outcome(workload: Workload, call: &Call, fields: &str) -> Result<Outcome, NodeError> {
    workload.outcome(
        7,
        call,
        &parse(&format!(r#"{{"src":"n1","dest":"c7","body":{{"in_reply_to":7,{fields}}}}}"#)),
    )
}

#[test]
fn a_body_passes_unchanged_whatever_surrounds_its_line() {
    let line = r#"{"src":"n1","dest":"n2","body":{"z": 1.50,"a":340282366920938463463374607431768211455}}"#;
    assert_eq!(parse(&format!("\u{feff} {line} \r\n")).to_line(None), format!("{line}\n"));
    assert!(matches!(Output::parse(b" \r\n"), Ok(None)));
}

#[test]
fn a_line_that_is_no_message_is_refused_with_its_cause() {
    let deep =
        format!(r#"{{"src":"n1","dest":"sim","body":{{"a":{}{}}}}}"#, "[".repeat(9999), "]".repeat(9999));
    for (line, cause) in [
        (r#"["n1","n2",{}]"#, "does not start with"),
        (r#"{"src":"n1","body":{}}"#, "missing field `dest`"),
        (r#"{"src":"n1","dest":"n2","body":3}"#, "not an object"),
        (r#"{"src":"n1","dest":"sim","body":{"type":"idle","deadline":3}}"#, "unknown field `deadline`"),
        (&deep, "recursion limit"),
    ] {
        let error = Output::parse(line.as_bytes()).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn only_a_definite_error_refuses_a_request() {
    for (name, code, expected) in [
        ("read", 20, Outcome::Done(Value::Null)),
        ("cas", 20, Outcome::Refused(NO_SUCH_KEY)),
        ("cas", 22, Outcome::Refused("mismatch")),
        ("cas", 11, Outcome::Refused("temporarily-unavailable")),
        ("write", 0, Outcome::Unknown(0)),
        ("write", 13, Outcome::Unknown(13)),
        ("write", 1000, Outcome::Unknown(1000)),
    ] {
        let fields = format!(r#""type":"error","code":{code}"#);
        assert_eq!(outcome(Workload::LinKv, &Call::new(name, Value::Null), &fields), Ok(expected));
    }
}

#[test]
fn a_cas_may_miss_its_key_only_before_a_write() {
    for (write, reason, is_valid) in [
        (EventKind::Fail, NO_SUCH_KEY, true),
        (EventKind::Ok, NO_SUCH_KEY, false),
        (EventKind::Ok, "mismatch", true),
    ] {
        let mut history = History::default();
        history.invoke(1, "write", Value::Null, Value::Int(1)).unwrap();
        history.complete(1, write, Value::Int(1)).unwrap();
        history.invoke(2, "cas", Value::Null, value("[2,3]").unwrap()).unwrap();
        history.refuse(2, reason).unwrap();
        let verdict = checker::check("cas-register", &history, Limits::default()).unwrap();
        assert_eq!(matches!(verdict, Verdict::Linearizable { .. }), is_valid, "{history:?}");
    }
}

#[test]
fn ids_keep_every_digit() {
    let call = Call::new("generate", Value::Null);
    let id =
        |text| outcome(Workload::UniqueIds, &call, &format!(r#""type":"generate_ok","id":{text}"#)).unwrap();
    assert_ne!(id("100000000000000000000000001"), id("100000000000000000000000002"));
    assert_ne!(id("0.5"), id(r#""0.5""#));
    assert_eq!(id(r#"{"a":1,"b":2}"#), id(r#"{"b": 2, "a": 1}"#));
}

#[test]
fn a_reply_must_repeat_its_transaction() {
    let call = Call::new("txn", value(r#"[["r",1,null],["append",1,5]]"#).unwrap());
    let reply = |txn| outcome(Workload::TxnListAppend, &call, &format!(r#""type":"txn_ok","txn":{txn}"#));
    assert!(reply(r#"[["r",1,[3]],["append",1,5]]"#).is_ok());
    for txn in [r#"[["r",1,[3]]]"#, r#"[["r",2,[]],["append",1,5]]"#, r#"[["r",1,3],["append",1,5]]"#, "0"] {
        assert!(matches!(reply(txn), Err(NodeError::Protocol(_))), "{txn}");
    }
}

#[test]
fn the_topology_is_a_grid() {
    assert_eq!(json!(topology(1)), json!({ "n0": [] }));
    assert_eq!(json!(topology(3)), json!({ "n0": ["n1", "n2"], "n1": ["n0"], "n2": ["n0"] }));
    assert_eq!(topology(9)["n4"], ["n1", "n3", "n5", "n7"]);
}

#[test]
fn each_service_keeps_its_own_state() {
    let mut services = Services::default();
    let mut ask =
        |dest, body| services.execute(1, &Message::new("n1", dest, &body)).unwrap().decode::<Json>().unwrap();
    let cas =
        |creates| json!({ "type": "cas", "key": 1, "from": 0, "to": 2, "create_if_not_exists": creates });
    assert_eq!(ask("lin-kv", cas(false))["code"], 20);
    assert_eq!(ask("lin-kv", cas(true))["type"], "cas_ok");
    assert_eq!(ask("lin-kv", cas(true))["code"], 22);
    assert_eq!(
        ask("seq-kv", json!({ "type": "write", "key": 1, "value": 3, "msg_id": 9 }))["in_reply_to"],
        9
    );
    assert_eq!(ask("lin-kv", json!({ "type": "read", "key": 1 }))["value"], 2);
    assert_eq!(ask("lin-tso", json!({ "type": "ts" }))["ts"], 1);
    assert_eq!(ask("lin-tso", json!({ "type": "ts" }))["ts"], 2);
}

#[test]
fn only_the_weak_stores_give_stale_reads_and_seq_kv_never_goes_back() {
    for (store, is_stale, goes_back) in
        [("lin-kv", false, false), ("seq-kv", true, false), ("lww-kv", true, true)]
    {
        let mut services = Services::default();
        let mut ask = |node, body| {
            let reply = services.execute(node, &Message::new("n0", store, &body)).unwrap();
            reply.decode::<Json>().unwrap()["value"].as_u64().unwrap_or(0)
        };
        let mut reads = Vec::new();
        for value in 1..=50 {
            ask(1, json!({ "type": "write", "key": "k", "value": value }));
            reads.extend([2, 2].map(|node| (value, ask(node, json!({ "type": "read", "key": "k" })))));
        }
        assert_eq!(reads.iter().any(|(written, read)| read < written), is_stale, "{store}");
        assert_eq!(!reads.is_sorted_by_key(|(_, read)| *read), goes_back, "{store}");
        let settled = (0..30).map(|_| ask(2, json!({ "type": "read", "key": "k" }))).fold(0, |_, read| read);
        assert_eq!(settled, 50, "{store}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_line_is_refused_or_survives_forwarding(position: prop::sample::Index, byte: u8) {
        let mut line = br#"{"src":"n1","dest":"n2","body":{"type":"a","\ud83d\ude00":[1,{"b":null}]}}"#.to_vec();
        *position.get_mut(&mut line) = byte;
        match Output::parse(&line) {
            Ok(Some(Output::Message(message))) => {
                prop_assert_eq!(parse(&message.to_line(None)).describe(), message.describe());
            }
            other => prop_assert!(matches!(other, Err(NodeError::Protocol(_)))),
        }
    }
}
