//! A small example of each rule.

use super::histories::draw_of;
use super::{LEVELS, check_at};
use crate::checker::History;
use crate::checker::anomalies::Consistency::{
    ReadCommitted, Serializable, SnapshotIsolation, StrictSerializable,
};
use crate::checker::anomalies::{
    Anomaly, Conclusion, Findings, Workload, find_anomalies, find_anomalies_within,
};

/// Builds a history of one operation after another, from their responses: `ok add 1; fail add 2`.
fn sequence(responses: &str) -> String {
    let events = responses.split("; ").enumerate().map(|(process, response)| {
        let (kind, call) = response.split_once(' ').expect("a type and a call");
        format!("{process} :invoke :{call}\n{process} :{kind} :{call}\n")
    });
    events.collect()
}

/// Like [`sequence`], for successful transactions in which `:a` stands for `:append`.
fn transactions(text: &str) -> History {
    let responses = format!("ok txn [{}]", text.replace(":a ", ":append ").replace("; ", "]; ok txn ["));
    History::read(&sequence(&responses)).expect("a history")
}

fn check(model: &str, text: &str) -> Result<Findings, String> {
    let history = History::read_for(model, text.as_bytes()).expect("a history");
    find_anomalies(Workload::named(model).expect("a model"), &history).map_err(|error| error.to_string())
}

fn names(model: &str, text: &str) -> String {
    let anomalies = check(model, text).expect("findings").anomalies;
    anomalies.iter().map(Anomaly::name).collect::<Vec<_>>().join(" ")
}

const WRITE_CONFLICT: &str = "[:r :x []] [:a :y 1] [:a :z 1]; [:r :y []] [:a :x 1] [:a :z 2]";

#[test]
fn each_anomaly_has_its_name_and_its_lowest_level() {
    for (name, lowest, text) in [
        ("unwritten-element", ReadCommitted, "[:r :x [1]]"),
        ("duplicate-elements", ReadCommitted, "[:a :x 1]; [:r :x [1 1]]"),
        ("incompatible-order", ReadCommitted, "[:a :x 1]; [:a :x 2]; [:r :x [1]]; [:r :x [2]]"),
        ("append-order", ReadCommitted, "[:a :x 1] [:a :x 2]; [:r :x [2]]"),
        ("future-read", ReadCommitted, "[:r :x [1]] [:a :x 1]"),
        ("internal", ReadCommitted, "[:a :x 1] [:r :x []]"),
        ("internal", SnapshotIsolation, "[:a :x 1]; [:r :x []] [:r :x [1]]"),
        ("G0", ReadCommitted, "[:a :x 1] [:a :y 1]; [:a :x 2] [:a :y 2]; [:r :x [1 2]] [:r :y [2 1]]"),
        ("G1b", ReadCommitted, "[:a :x 1] [:a :x 2]; [:r :x [1]]"),
        ("G1c", ReadCommitted, "[:a :x 1] [:r :y [1]]; [:a :y 1] [:r :x [1]]"),
        ("lost-update", SnapshotIsolation, "[:r :x []] [:a :x 1]; [:r :x []] [:a :x 2]"),
        ("G-single", SnapshotIsolation, "[:a :x 1] [:a :y 1]; [:r :x []] [:r :y [1]]"),
        (
            "G-nonadjacent",
            SnapshotIsolation,
            "[:a :x 1]; [:a :y 1]; [:r :x [1]] [:r :y []]; [:r :x []] [:r :y [1]]",
        ),
        ("write-conflict", SnapshotIsolation, WRITE_CONFLICT),
        ("G2-item", Serializable, "[:r :x []] [:a :y 1]; [:r :y []] [:a :x 1]"),
        ("G0-realtime", StrictSerializable, "[:a :x 1]; [:a :x 2]; [:r :x [2 1]]"),
        ("G1c-realtime", StrictSerializable, "[:r :x [1]]; [:a :x 1]"),
        ("G-single-realtime", StrictSerializable, "[:a :x 1]; [:r :x nil]"),
    ] {
        let history = transactions(text);
        for level in LEVELS {
            assert_eq!(check_at(level, &history).anomalies.is_empty(), level < lowest, "{name} at {level}");
        }
        assert_eq!(check_at(lowest, &history).anomalies[0].name(), name);
    }
}

#[test]
fn an_unanswered_transaction_counts_once_it_is_seen_and_a_failed_one_never() {
    for (responses, expected) in [
        ("info txn [[:append 0 1]]; ok txn [[:r 0 []]]; ok txn [[:r 0 [1]]]", ""),
        ("info txn [[:append 0 1] [:append 1 1]]; ok txn [[:r 0 [1]] [:r 1 []]]", "G-single"),
        ("fail txn [[:append 0 1]]; ok txn [[:r 0 [1]]]", "G1a"),
        ("fail txn [[:append 0 1]]; ok txn [[:append 0 1]]; ok txn [[:r 0 [1]]]", ""),
    ] {
        assert_eq!(names("list-append", &sequence(responses)), expected, "{responses}");
    }
}

#[test]
fn a_process_that_misses_its_own_append_is_named_so() {
    let text = sequence("ok txn [[:append 0 1]]") + &sequence("ok txn [[:r 0 nil]]");
    assert_eq!(names("list-append", &text), "G-single-process");
    assert!(check("list-append", &text).expect("findings").headline().ends_with(": 1 G-single-process"));
}

#[test]
fn independent_keys_are_checked_alone() {
    assert_eq!(names("list-append", &sequence("ok txn [7 [[:append 0 1]]]; ok txn [8 [[:r 0 nil]]]")), "");
    assert_eq!(names("counter", &sequence("ok add [7 1]; ok add [8 2]; ok read [7 1]")), "");
}

#[test]
fn reaching_the_limit_never_counts_as_a_pass() {
    let text = "[:r 1 []] [:a 2 1] [:a 0 1]; [:r 2 []] [:a 3 1] [:a 0 2]; [:r 3 []] [:a 1 1] [:a 0 3]";
    let conclusion = |steps_max| {
        let findings =
            find_anomalies_within(Workload::ListAppend(SnapshotIsolation), &transactions(text), steps_max);
        findings.expect("findings").conclusion()
    };
    assert_eq!(conclusion(1), Conclusion::GaveUp);
    assert_eq!(conclusion(1_000), Conclusion::Anomalous);
}

#[test]
fn a_set_may_lag_until_its_final_reads() {
    for (responses, expected) in [
        ("ok add 1; ok read nil; ok read #{1}", ""),
        ("ok add 1; ok read [1]; ok read []", "lost"),
        ("ok broadcast 1; ok final-read []; ok final-read [1]", "lost"),
        ("info add 1; info add 2; ok read [2]; ok add 3", ""),
        ("fail add 1; ok add 1; ok read [1]", ""),
        ("fail add 1; ok read [1]", "unwritten-element"),
        ("ok read [1]; ok add 1; ok read [1]", "unwritten-element"),
        ("ok read [1]; ok read [1]", "unwritten-element"),
    ] {
        assert_eq!(names("set", &sequence(responses)), expected, "{responses}");
    }
    let unread = check("set", &sequence("ok add 1; ok read []; info final-read nil")).expect("findings");
    assert_eq!(unread.conclusion(), Conclusion::ComparedNothing);
}

#[test]
fn a_counter_lies_between_its_certain_and_its_possible_adds() {
    for value in 0..20 {
        let text = sequence("ok add 10; ok add -1; info add 3; info add -2; fail add 50")
            + &format!("8 :invoke :read nil\n9 :invoke :add 1\n9 :ok :add 1\n8 :ok :read {value}\n")
            + &sequence("ok add 5");
        assert_eq!(names("counter", &text).is_empty(), (7..=13).contains(&value), "{value}");
    }
}

#[test]
fn a_mark_of_maelstrom_makes_a_read_final() {
    let text = "{:process 0 :type :invoke :f :add :value 5} {:process 0 :type :ok :f :add :value 5}
        {:process 1 :type :invoke :f :read} {:process 1 :type :ok :f :read :value 0}
        {:process 1 :type :invoke :f :read :final? true} {:process 1 :type :ok :f :read :final? true :value 5}";
    assert_eq!(names("counter", text), "");
    let unanswered = check("counter", &text.replace(":ok :f :read :final?", ":info :f :read :final?"));
    assert_eq!(unanswered.expect("findings").conclusion(), Conclusion::ComparedNothing);
    assert_eq!(names("counter", &text.replace("true :value 5", "true :value 0")), "out-of-bounds");
    assert_eq!(names("counter", &text.replace(":final? true", "")), "out-of-bounds");
}

#[test]
fn only_acknowledged_ids_must_differ() {
    assert_eq!(names("unique-ids", &sequence(r#"ok generate 1; ok generate "1"; info generate 1"#)), "");
    assert_eq!(
        names("unique-ids", &sequence("ok generate [1 2]; ok generate 3; ok generate [1 2]")),
        "duplicate-id"
    );
}

#[test]
fn a_malformed_operation_is_refused_with_its_line() {
    for (model, text, line, cause) in [
        ("list-append", sequence("ok txn [[:w 1 2]]"), 1, "found [:w 1 2]; expected"),
        ("list-append", sequence("ok txn 3"), 1, "expected a list"),
        ("list-append", sequence("info txn [[:append 1 2]]; ok txn [[:append 1 2]]"), 3, "already appended"),
        ("list-append", "0 :invoke :txn [[:r 1 nil]]\n0 :ok :txn [[:r 2 []]]".to_owned(), 2, "the invoked"),
        ("set", sequence("ok read 3"), 2, "a list or a set"),
        ("set", sequence("ok remove 3"), 1, "supports only"),
        ("counter", sequence("ok add nil"), 1, "an integer"),
        ("unique-ids", sequence("ok generate nil"), 2, "the generated id"),
    ] {
        let error = check(model, &text).unwrap_err();
        assert!(error.starts_with(&format!("line {line},")) && error.contains(cause), "{error}");
    }
}

#[test]
fn any_operations_get_a_verdict_or_an_error_with_a_line() {
    let values = ["nil", "1", "2", "-9223372036854775808", r#"":\u001b""#, "[]", "[1 1]", "[2 nil]", "{1 2}"];
    let mut verdicts = 0;
    for seed in 0..500 {
        let draw = &mut draw_of(seed);
        let (model, calls) = *draw.pick(&[
            ("list-append", ["txn [[:append 1 ?] [:r 1 ?]]", "txn [[:append ? ?]]", "txn ?"]),
            ("set", ["add ?", "read [?]", "final-read ?"]),
            ("counter", ["add ?", "read ?", "final-read ?"]),
            ("unique-ids", ["generate ?"; 3]),
        ]);
        let mut text = String::new();
        for _ in 0..draw.between(1, 4) {
            let mut response = format!("{} {}", draw.pick(&["ok", "ok", "info", "fail"]), draw.pick(&calls));
            while response.contains('?') {
                response = response.replacen('?', draw.pick::<&str>(&values), 1);
            }
            text += &sequence(&response);
        }
        let history = History::read(&text).expect("a history");
        match find_anomalies(Workload::named(model).expect("a model"), &history) {
            Ok(findings) => {
                assert!(!findings.explain(&history).contains('\u{1b}'), "{text}");
                verdicts += 1;
            }
            Err(error) => assert!(error.to_string().starts_with("line "), "{error}"),
        }
    }
    assert!((100..400).contains(&verdicts), "{verdicts}");
}
