//! Tests of the command: its flags, statuses, texts and pages.

use super::output::{findings_to_json, to_json, to_text};
use super::{CheckArgs, Values, run};
use crate::checker::anomalies::{Consistency, Workload, find_anomalies};
use crate::checker::{History, Limits, check};
use crate::exit::{ALL_HELD, GAVE_UP, INVARIANT_BROKE, NOTHING_COMPARED};

/// Runs the command on a history, and returns its exit status.
fn status(flags: &str, lines: &str) -> Result<u8, String> {
    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        args: CheckArgs,
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), lines).expect("a write");
    let words = ["check", file.path().to_str().expect("a path")].into_iter().chain(flags.split(' '));
    let command = <Command as clap::Parser>::try_parse_from(words).map_err(|error| error.to_string())?;
    run(&command.args, "chronon-sim", true)
}

#[test]
fn times_out_of_order_are_refused_only_if_they_change_the_verdict() {
    // The read follows the write in the file, and overlaps it in time.
    let reading = |value: &str| {
        format!(
            "{{:process 0 :type :invoke :f :write :value 1 :time 10}}
                 {{:process 0 :type :ok :f :write :value 1 :time 30}}
                 {{:process 1 :type :invoke :f :read :time 20}}
                 {{:process 1 :type :ok :f :read :value {value} :time 40}}"
        )
    };
    let model = "--model cas-register";
    assert_eq!(status(model, &reading("1")), Ok(ALL_HELD));
    assert_eq!(status(model, &reading("2")), Ok(INVARIANT_BROKE));
    assert!(status(model, &reading("nil")).unwrap_err().ends_with("only in the order of `time`"));
    assert_eq!(status("--model cas-register --ignore-time", &reading("nil")), Ok(INVARIANT_BROKE));
    let early_read = reading("1").replace("20", "2").replace("40", "4");
    assert!(status(model, &early_read).unwrap_err().ends_with("only in the order of the file"));
}

#[test]
fn a_history_in_which_no_response_shows_the_state_is_no_pass() {
    for (model, f, value) in [
        ("cas-register", "write", "1"),
        ("kv-append", "append", r#""a""#),
        ("queue", "enqueue", "1"),
        ("bank", "transfer", "[1, 2, 3]"),
        ("set", "add", "1"),
        ("counter", "add", "1"),
        ("list-append", "txn", r#"[["append", "x", 1]]"#),
    ] {
        assert_eq!(
            status(&format!("--model {model}"), &calls(&[(f, value)])),
            Ok(NOTHING_COMPARED),
            "{model}"
        );
    }
}

#[test]
fn only_an_invoked_read_may_lack_its_list() {
    let history = |answer: &str| format!("1 :invoke :txn [[:r :x]]\n1 :ok :txn [[:r :x{answer}]]");
    assert_eq!(status("--model list-append", &history(" []")), Ok(ALL_HELD));
    assert!(status("--model list-append", &history("")).is_err());
}

#[test]
fn a_register_starts_with_the_given_value() {
    let from_zero = |history: &[(&str, &str)]| status("--model cas-register --initial 0", &calls(history));
    assert_eq!(from_zero(&[("read", "0"), ("cas", "[0,1]"), ("write", "0"), ("read", "0")]), Ok(ALL_HELD));
    assert_eq!(from_zero(&[("read", "null")]), Ok(INVARIANT_BROKE));
    assert_eq!(from_zero(&[("write", "null"), ("read", "0")]), Ok(INVARIANT_BROKE));
    assert!(status("--model bank --initial 0", "").unwrap_err().contains("only applies"));
    assert!(status("--model cas-register --initial 0]", "").unwrap_err().contains("one value"));
}

#[test]
fn a_negative_balance_is_a_violation_even_beyond_the_limit_of_the_search() {
    let overdrawn = r#"{"process":0,"type":"invoke","f":"read","key":"b"}
{"process":0,"type":"ok","f":"read","key":"b","value":{"1":-1,"2":1000001}}"#;
    let lines = hard_history() + overdrawn;
    assert_eq!(status("--model bank --steps-max 1000", &lines), Ok(INVARIANT_BROKE));
}

fn told(model: &str, lines: &str) -> String {
    let history = History::read(lines).expect("a history");
    let verdict = check(model, &history, Limits::default()).expect("a verdict");
    to_text(model, &history, &verdict, Limits::default(), false)
}

#[test]
fn every_verdict_is_printed() {
    let held = r#"{"process":1,"type":"invoke","f":"acquire","key":"m"}
{"process":1,"type":"ok","f":"acquire","key":"m"}
"#;
    assert_eq!(told("mutex", held), "linearizable: 1 operation on 1 key, as a mutex\n");
    assert!(told("mutex", "").starts_with("compared nothing"));
    let text = told("mutex", &held.repeat(2));
    assert!(
        text.starts_with("not linearizable as a mutex, key \"m\": nothing explains acquire: ok of process 1")
    );
    assert!(text.contains("2 operations show the violation:"), "{text}");
    assert!(text.contains("possible states just before that response: held"), "{text}");
}

#[test]
fn a_violation_has_the_name_of_its_process_and_its_line() {
    let lines = "; A comment.\n{:process \"c\\u001b\" :type :invoke :f :release}\n\
                     {:process \"c\\u001b\" :type :ok :f :release}";
    let text = told("mutex", lines);
    assert!(text.contains("of process c\\") && text.contains("response is on line 3\n"), "{text}");
    assert!(text.contains("\n  process c\\") && !text.contains('\u{1b}'), "{text}");
    let history = History::read(lines).expect("a history");
    let verdict = check("mutex", &history, Limits::default()).expect("a verdict");
    let operation = &to_json("mutex", &history, &verdict)["operations"][0];
    assert_eq!((&operation["process"], &operation["line"]), (&"c\u{1b}".into(), &3.into()));
}

/// Builds a history of sequential calls by process 1. A mutation's response repeats its
/// argument.
fn calls(calls: &[(&str, &str)]) -> String {
    let lines = calls.iter().map(|(f, value)| {
        let asked = if *f == "read" { "null" } else { value };
        let line =
            |kind, value| format!("{{\"process\":1,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n");
        line("invoke", asked) + &line("ok", value)
    });
    lines.collect()
}

#[test]
fn states_are_printed_with_the_values_of_the_history() {
    let possible = |model, lines: &str| {
        let text = told(model, lines);
        let (_, states) = text.split_once("possible states just before that response: ").expect(&text);
        states.trim_end().to_owned()
    };
    assert_eq!(possible("cas-register", &calls(&[("write", "70"), ("write", "80"), ("read", "70")])), "80");
    assert_eq!(possible("cas-register", &calls(&[("read", "0")])), "null");
    let read = calls(&[("read", r#"{"anne":10,"ben":5}"#), ("read", r#"{"anne":9,"ben":5}"#)]);
    assert_eq!(possible("bank", &read), r#"{"anne": 10, "ben": 5}"#);
    let appends = calls(&[("append", "[0,70]"), ("append", "[0,80]")]);
    assert_eq!(possible("log", &appends), "{0: [0,70]}, at least 1 long");
}

#[test]
fn an_irrelevant_write_is_left_out_of_the_evidence() {
    let lost =
        |process| format!("{{\"process\":{process},\"type\":\"invoke\",\"f\":\"write\",\"value\":3}}\n");
    let writes = calls(&[("write", "3"); 6]);
    let text = told("cas-register", &(lost(2) + &lost(3) + &writes + &calls(&[("read", "77")])));
    assert!(text.contains("nothing explains read -> 77"), "{text}");
    assert!(text.contains("2 operations show the violation:"), "{text}");
}

/// Builds a history of 16 unanswered transfers and one read. Every even sum has exactly one
/// subset of the transfers, and the read sees an odd sum.
fn hard_history() -> String {
    let read = |balances: &str| {
        format!(
            r#"{{"process":0,"type":"invoke","f":"read","key":"b"}}
{{"process":0,"type":"ok","f":"read","key":"b","value":{balances}}}
"#
        )
    };
    let mut lines = read(r#"{"1":1000000,"2":0}"#);
    for process in 1..=16 {
        let amount = 1 << process;
        lines += &format!(
            r#"{{"process":{process},"type":"invoke","f":"transfer","key":"b","value":[1,2,{amount}]}}"#
        );
        lines.push('\n');
    }
    lines + &read(r#"{"1":999999,"2":1}"#)
}

#[test]
fn giving_up_has_a_status_of_its_own_and_names_the_limit() {
    let lines = hard_history();
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history.jsonl");
    std::fs::write(&path, &lines).expect("a file");
    let history = History::read(&lines).expect("a history");
    let default = Limits::default();
    for (limits, limit, word) in [
        (Limits { configurations_max: 100, ..default }, "100 configurations", "configurations"),
        (Limits { steps_max: 1000, ..default }, "1000 steps", "steps"),
    ] {
        let Limits { configurations_max, steps_max } = limits;
        let args = CheckArgs {
            history: path.clone(),
            model: "bank".to_owned(),
            values: Values::Auto,
            initial: None,
            consistency: None,
            html: None,
            ignore_time: false,
            failed_cas_is_mismatch: false,
            configurations_max,
            steps_max,
        };
        assert_eq!(run(&args, "chronon-sim", false), Ok(GAVE_UP));
        let verdict = check("bank", &history, limits).expect("a verdict");
        assert_eq!(
            to_text("bank", &history, &verdict, limits, false),
            format!("gave up: key \"b\" is neither proven nor refuted within {limit}\n")
        );
        assert_eq!(to_json("bank", &history, &verdict)["limit"], word);
    }
}

/// Write skew, among the other events that Jepsen and Maelstrom record.
const WRITE_SKEW: &str = r#"#jepsen.history.Op{:index 0, :time 10, :type :invoke, :process 0, :f :txn, :value [[:r 1 nil] [:append 2 1]]}
{:index 1, :time 11, :type :invoke, :process 1, :f :txn, :value [[:r 2 nil] [:append 1 1]]}
{:index 2, :time 12, :type :info, :process :nemesis, :f :start-partition, :value [:isolated {"n1" #{"n2"}}]}
{:index 3, :time 13, :type :ok, :process 0, :f :txn, :value [[:r 1 nil] [:append 2 1]]}
{:index 4, :time 14, :type :ok, :process 1, :f :txn, :value ([:r 2 []] [:append 1 1])}
{:index 5, :time 15, :type :invoke, :process 0, :f :txn, :value [[:r 2 nil] [:append 2 2]]}
{:index 6, :time 16, :type :fail, :process 0, :f :txn, :value [[:r 2 nil] [:append 2 2]], :error [:txn-conflict "cas"]}
{:index 7, :time 17, :type :invoke, :process 1, :f :txn, :value [[:r 1 nil] [:append 1 2]]}
{:index 8, :time 18, :type :info, :process 1, :f :txn, :value [[:r 1 nil] [:append 1 2]], :error :net-timeout}"#;

#[test]
fn the_level_decides_the_status() {
    assert_eq!(status("--model list-append", WRITE_SKEW), Ok(INVARIANT_BROKE));
    assert_eq!(status("--model list-append --consistency snapshot-isolation", WRITE_SKEW), Ok(ALL_HELD));
    assert_eq!(status("--model list-append", &WRITE_SKEW.replace(":f :txn,", "")), Ok(INVARIANT_BROKE));
    assert_eq!(status("--model list-append", ""), Ok(NOTHING_COMPARED));
}

#[test]
fn a_flag_without_effect_is_refused() {
    for flags in [
        "--model set --consistency serializable",
        "--model bank --consistency serializable",
        "--model counter --initial 0",
        "--model list-append --steps-max 5",
        "--model unique-ids --configurations-max 5",
    ] {
        assert!(status(flags, "").unwrap_err().contains("only applies"), "{flags}");
    }
}

#[test]
fn a_cycle_is_explained_edge_by_edge() {
    let history = History::read(WRITE_SKEW).expect("a history");
    let findings =
        find_anomalies(Workload::ListAppend(Consistency::Serializable), &history).expect("findings");
    let expected = "\
anomalies found in 2 transactions, as list-append at serializable: 1 G2-item

G2-item: transactions missed one another's appends, as in write skew
  T1 (process 0, line 4): r 1 null, append 2 1
  T2 (process 1, line 5): r 2 [], append 1 1

  T1 -rw-> T2: T1 read key 1 as [], without the 1 that T2 appended
  T2 -rw-> T1: T2 read key 2 as [], without the 1 that T1 appended
  so T1 would precede itself
";
    assert_eq!(findings.explain(&history), expected);
    let json = findings_to_json(&history, &findings);
    assert_eq!(json["counts"]["G2-item"], 1);
    assert_eq!(json["anomalies"][0]["cycles"][0][1]["from"], 2);
    assert_eq!(json["anomalies"][0]["operations"][1]["line"], 5);
}

#[test]
fn every_model_has_a_page_on_which_text_stays_text() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("page.html");
    let tag = r#""<img>""#;
    for (model, valid, invalid) in [
        ("cas-register", ("write", "1"), ("read", tag)),
        ("kv-append", ("put", r#""a""#), ("get", tag)),
        ("mutex", ("acquire", "null"), ("acquire", "null")),
        ("queue", ("enqueue", "1"), ("dequeue", tag)),
        ("log", ("read", "[0,null]"), ("read", r#"[0,"<img>"]"#)),
        ("bank", ("read", r#"{"<img>":1}"#), ("read", r#"{"<img>":2}"#)),
        ("list-append", ("txn", r#"[["append","<img>",1]]"#), ("txn", r#"[["r","<img>",[]]]"#)),
        ("set", ("read", "[]"), ("read", r#"["<img>"]"#)),
        ("counter", ("add", "1"), ("read", "2")),
        ("unique-ids", ("generate", tag), ("generate", tag)),
    ] {
        let is_write = matches!(model, "cas-register" | "kv-append" | "queue" | "list-append" | "counter");
        let alone = if is_write { NOTHING_COMPARED } else { ALL_HELD };
        for (lines, expected) in [(calls(&[valid]), alone), (calls(&[valid, invalid]), INVARIANT_BROKE)] {
            let lines = lines.replace(r#""process":1"#, r#""process":"<img>""#);
            assert_eq!(
                status(&format!("--model {model} --html {}", path.display()), &lines),
                Ok(expected),
                "{model}"
            );
            let page = std::fs::read_to_string(&path).expect("a page");
            assert!(page.contains("process &lt;img&gt;") && !page.contains("<img"), "{page}");
            assert_eq!(page.contains(r#"<h1 class="violation">"#), expected == INVARIANT_BROKE);
            assert_eq!(page.contains("<svg"), model == "list-append" && expected == INVARIANT_BROKE);
        }
    }
}

#[test]
fn two_reads_with_different_totals_are_the_whole_witness() {
    let transfers = calls(&[("transfer", "[1,2,1]"); 30]);
    let read = |balances| calls(&[("read", balances)]);
    let text = told("bank", &(read(r#"{"1":100,"2":0}"#) + &transfers + &read(r#"{"1":75,"2":30}"#)));
    assert!(text.contains("\n2 operations show the violation:\ntheir totals are 100 and 105\n"), "{text}");

    // With equal totals the transfers matter, and only the last ones are drawn.
    let text = told("bank", &(read(r#"{"1":100,"2":0}"#) + &transfers + &read(r#"{"1":75,"2":25}"#)));
    assert!(text.contains("not drawn: 12 earlier operations") && text.contains("<== nothing"), "{text}");
    assert!(text.lines().all(|line| line.len() < 160), "{text}");
}

#[test]
fn the_witness_of_a_contended_mutex_omits_its_earlier_holders() {
    let mut lines = "0 :invoke :acquire nil\n".to_owned();
    lines += &"1 :invoke :acquire nil\n1 :ok :acquire nil\n1 :invoke :release nil\n1 :ok :release nil\n"
        .repeat(200);
    lines += "0 :ok :acquire nil\n1 :invoke :acquire nil\n1 :ok :acquire nil\n";
    let text = told("mutex", &lines);
    assert!(
        text.contains("\n2 operations show the violation:\nearlier acquires and releases cancel"),
        "{text}"
    );
}
