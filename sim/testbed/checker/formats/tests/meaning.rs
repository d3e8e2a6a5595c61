//! Tests of the members of events, of `[key, value]` pairs, and of inconsistent files.

use super::{is_linearizable, operations, refused, told};
use crate::checker::formats::{ReadOptions, Values, read};
use crate::checker::{End, History, Value};

/// Builds a text log in which process 1 makes each call, given as its name, argument and result.
fn calls(calls: &[(&str, &str, &str)]) -> String {
    calls
        .iter()
        .map(|(f, argument, result)| format!("1 :invoke :{f} {argument}\n1 :ok :{f} {result}\n"))
        .collect()
}

fn read_by_1(invoke: &str, ok: &str) -> String {
    let line = |kind, rest| format!("{{\"process\":1,\"type\":\"{kind}\",\"f\":\"read\"{rest}}}\n");
    line("invoke", invoke) + &line("ok", ok)
}

#[test]
fn operations_are_put_together_from_their_events() {
    let text = r#"
{"process":1,"type":"invoke","f":"read","key":"r"}
{"process":"web","type":"invoke","f":"write","key":"r","value":4,"time":17}

{"process":1,"type":"ok","f":"read","value":4,"time":17.25}
{"process":"web","type":"info","f":"write","key":"r","value":4,"error":["timeout",0.5]}
{"process":"nemesis","type":"info","f":"start","value":"cuts n1 off"}
{"process":3,"type":"invoke","f":"cas","key":"r","value":[1,2],"time":18}
{"process":3,"type":"fail","f":"cas","key":"r","value":[1,2],"error":"mismatch"}
"#;
    let history = History::read(text).expect("a history");
    let ends: Vec<&End> = history.operations().iter().map(|operation| &operation.end).collect();
    let fail = End::Fail { at: 5, error: Some("mismatch".to_owned()) };
    assert_eq!(ends, [&End::Ok { at: 2, value: Value::Int(4) }, &End::Unknown, &fail]);
    assert_eq!(operations(&history)[1], "web \"r\" write 4: no answer");
}

#[test]
fn an_inconsistent_history_is_reported_with_line_and_cause() {
    let cases = [
        (r#"{"process":1,"type":"invoke"}"#.to_owned(), "line 1, column 1: the member `f` is missing"),
        ("\n{\"process\":-1}".to_owned(), "line 2, column 12: `process` is -1; expected a non-negative"),
        (
            r#"{"process":1,"type":"maybe"}"#.to_owned(),
            "line 1, column 21: `type` is \"maybe\"; expected one",
        ),
        (r#"{"proces":1}"#.to_owned(), "line 1, column 11: unknown member `proces`; did you mean `process`?"),
        (read_by_1(r#","Key":1"#, ""), "line 1, column 47: unknown member `Key`; did you mean `key`?"),
        (read_by_1("", r#","vaule":1"#), "line 2, column 45: unknown member `vaule`; did you mean `value`?"),
        (read_by_1("", r#","result":1"#), "line 2, column 46: this event has `result` but no `value`"),
        (
            read_by_1(r#","time":7"#, r#","time":6.5"#),
            "line 2, column 44: `time` is 6.5, and line 1 has 7; events must be in real-time order",
        ),
        (
            read_by_1(r#","time":"2031-01-01T01:00:00Z""#, r#","time":"2031-01-01T02:00:00+02:00""#),
            "line 2, column 44: `time` is \"2031-01-01T02",
        ),
        (read_by_1(r#","index":1"#, r#","index":0"#), "line 2, column 45: `index` is 0, and line 1 has 1"),
        (
            read_by_1(r#","key":"a""#, r#","key":"b""#),
            "line 2, column 1: process 1 completes `read` on key \"b\", but line 1 invoked `read` on key \"a\"",
        ),
        ("web :ok :read 1".to_owned(), "line 1, column 1: process web completes `read` without invoking it"),
        (
            "1 :invoke :read nil\n".repeat(2),
            "line 2, column 1: process 1 invokes `read` while its `read` is in",
        ),
        (
            "1 :invoke :read nil\n1 :ok :write 1".to_owned(),
            "line 2, column 1: process 1 completes `write`, but line 1 invoked `read`",
        ),
        (
            calls(&[("write", "1", "2")]),
            "line 2, column 14: process 1 completes write 2, but line 1 invoked write 1",
        ),
        (
            calls(&[("read", "[0 nil]", "[1 5]")]),
            "line 2, column 1: process 1 completes `read` on key 1, but",
        ),
        (calls(&[("read", "[0 nil]", "5")]), "line 2, column 13: `value` is 5; expected a [key, value] pair"),
        (
            calls(&[("write", "5", "5"), ("read", "[0 nil]", "[0 5]")]),
            "line 1, column 18: `value` is 5; expected a [key, value] pair, because line 3 has one",
        ),
    ];
    for (file, expected) in cases {
        let error = refused(&file);
        assert!(error.starts_with(expected), "{file}: {error}");
    }
}

#[test]
fn a_read_may_omit_a_null_result_beside_the_extra_members_of_its_invocation() {
    assert_eq!(told(read_by_1(r#","node":"a""#, r#","node":"a""#)), ["1 null read -> null"]);
}

#[test]
fn a_json_write_may_have_a_result_of_its_own() {
    let text = read_by_1(r#","value":1"#, r#","value":20"#).replace("read", "write");
    let reading = read(text.as_bytes(), ReadOptions::for_model("cas-register")).expect("a history");
    assert_eq!(operations(&reading.history), ["1 null write 1 -> 20"]);
    assert!(reading.notes[0].ends_with("line 1 invoked write 1; the argument counts"), "{:?}", reading.notes);
}

#[test]
fn pairs_are_recognized_for_every_model_that_shows_them() {
    let cases: [(&str, &[_]); 6] = [
        (
            "cas-register",
            &[("write", "[0 1]", "[0 1]"), ("write", "[1 5]", "nil"), ("read", "[0 nil]", "[0 1]")],
        ),
        ("cas-register", &[("write", "[0 1]", "[0 1]"), ("cas", "[0 [1 2]]", "[0 [1 2]]")]),
        ("kv-append", &[("put", "[0 \"a\"]", "nil"), ("get", "[1 \"\"]", "[1 \"\"]")]),
        ("mutex", &[("acquire", "[:a nil]", "nil"), ("acquire", "[:b nil]", "nil")]),
        ("queue", &[("enqueue", "[0 1]", "nil"), ("dequeue", "[1 nil]", "[1 nil]")]),
        (
            "bank",
            &[("read", "[0 nil]", "[0 {:a 2 :b 0}]"), ("transfer", "[0 {:from :a :to :b :amount 2}]", "nil")],
        ),
    ];
    for (model, history) in cases {
        assert!(is_linearizable(&calls(history), ReadOptions::for_model(model)), "{model}: {history:?}");
    }
    let stale = calls(&[("write", "[0 1]", "[0 1]"), ("read", "[0 nil]", "[0 nil]")]);
    assert!(!is_linearizable(&stale, ReadOptions::for_model("cas-register")));
}

#[test]
fn lists_stay_plain_values_if_a_read_has_no_key() {
    let text = calls(&[("write", "[0 1]", "[0 1]"), ("write", "[1 5]", "[1 5]"), ("read", "nil", "[0 1]")]);
    assert!(!is_linearizable(&text, ReadOptions::for_model("cas-register")));
    let log = calls(&[("append", "4", "[0 4]"), ("read", "[0 nil]", "[0 4]")]);
    assert!(is_linearizable(&log, ReadOptions::for_model("log")));
}

#[test]
fn an_ambiguous_history_needs_an_option() {
    let text = calls(&[("write", "[0 1]", "[0 1]"), ("write", "[1 5]", "[1 5]"), ("read", "[0 1]", "[0 1]")]);
    assert!(refused(&text).starts_with("line 5, column 17: every value is a list of two"));
    let with =
        |values| is_linearizable(&text, ReadOptions { values, ..ReadOptions::for_model("cas-register") });
    assert_eq!((with(Values::Pairs), with(Values::Plain)), (true, false));
}

#[test]
fn options_trust_the_order_and_take_a_failed_cas_for_an_observation() {
    let usual = ReadOptions::for_model("cas-register");
    let backwards = read_by_1(r#","time":7"#, r#","time":6"#);
    assert!(is_linearizable(&backwards, ReadOptions { ignore_time: true, ..usual }));
    let failing = |end| calls(&[("write", "1", "1")]) + "1 :invoke :cas [1 2]\n1 :fail :cas " + end;
    let strict = ReadOptions { failed_cas_is_mismatch: true, ..usual };
    assert!(is_linearizable(&failing("[1 2]"), usual));
    assert!(!is_linearizable(&failing("[1 2]"), strict));
    assert!(!is_linearizable(&failing("[1 2] :mismatch"), usual));
    assert!(is_linearizable(&failing("[1 2] connection refused"), strict));
    assert!(is_linearizable(&failing(":timed-out"), strict));
}
