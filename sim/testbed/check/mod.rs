//! `chronon-sim check`: checks a history recorded from any system for linearizability.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use chronon_text::escape_line;
use clap::Args;

use crate::checker::formats::{self, Disorder, FILE_BYTES_MAX, ReadOptions, Reading, Values};
use crate::checker::{
    CheckError, End, History, Limit, Limits, MODELS, Value, Verdict, Violation, check, check_register,
    picture, tell,
};
use crate::exit::{ALL_HELD, GAVE_UP, INVARIANT_BROKE, NOTHING_COMPARED};
use crate::terminal::print;
use crate::units::plural;

/// Arguments of `check`.
#[derive(Debug, Args)]
#[command(after_long_help = FORMAT)]
pub struct CheckArgs {
    /// The history, as JSON, EDN or a Jepsen log; - reads standard input.
    #[arg(value_name = "HISTORY")]
    history: PathBuf,
    /// The data type that the history is checked against.
    #[arg(long, value_name = "NAME", value_parser = MODELS)]
    model: String,
    /// The meaning of the events' values.
    #[arg(long, value_name = "KIND", value_enum, default_value_t = Values::Auto)]
    values: Values,
    /// The value that each cas-register holds at first, in JSON or EDN [default: null].
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true, value_parser = formats::value)]
    initial: Option<Value>,
    /// Trust the order of the file, even where `time` decreases.
    #[arg(long)]
    ignore_time: bool,
    /// Take a cas that fails without an error to have seen another value, as Porcupine's etcd model
    /// does.
    #[arg(long)]
    failed_cas_is_mismatch: bool,
    /// Give up on a key if the search must hold more than N candidate states at once.
    #[arg(long, value_name = "N", default_value_t = Limits::default().configurations_max,
        value_parser = positive)]
    configurations_max: usize,
    /// Give up on a key after N steps of the model.
    #[arg(long, value_name = "N", default_value_t = Limits::default().steps_max,
        value_parser = clap::value_parser!(u64).range(1..))]
    steps_max: u64,
}

/// Checks the history, prints the verdict and returns the exit status.
pub fn run(args: &CheckArgs, program: &str, json: bool) -> Result<u8, String> {
    let CheckArgs { history: ref path, ref model, values, ignore_time, failed_cas_is_mismatch, .. } = *args;
    if failed_cas_is_mismatch && model != "cas-register" {
        return Err(format!("--failed-cas-is-mismatch only applies to cas-register, and {model} has no cas"));
    }
    if args.initial.is_some() && model != "cas-register" {
        return Err(format!("--initial only applies to cas-register; leave it out for {model}"));
    }
    let limits = Limits { configurations_max: args.configurations_max, steps_max: args.steps_max };
    let in_file = |what: String| escape_line(&format!("{}: {what}", path.display())).into_owned();
    let file = bytes_of(path).map_err(|error| in_file(error.to_string()))?;
    let options = ReadOptions { model, values, ignore_time, failed_cas_is_mismatch };
    let Reading { history, format, notes, disorder } =
        formats::read(&file, options).map_err(|error| in_file(error.to_string()))?;
    drop(file);
    let note = |text: String| eprintln!("{program}: {}", in_file(text));
    notes.into_iter().for_each(note);
    let judge = |history: &History| {
        let verdict = match &args.initial {
            Some(initial) => check_register(initial, history, limits),
            None => check(model, history, limits),
        };
        verdict.map_err(|error| match error {
            CheckError::Operation { process, .. } => in_file(history.naming(process, &error)),
            CheckError::Model { .. } => error.to_string(),
        })
    };
    let mut verdict = judge(&history)?;
    if let Some(Disorder { error, by_time }) = disorder {
        verdict = reconcile(verdict, judge(&by_time)?).map_err(|order| {
            in_file(format!("{error}; the history is linearizable only in the order of {order}"))
        })?;
        note(format!(
            "`time` decreases on line {}, so the order of the file and that of `time` were both checked",
            error.line
        ));
    }
    if model == "cas-register"
        && args.initial.is_none()
        && let Verdict::Violation(violation) = &verdict
        && violation.evidence.states.iter().any(|state| state.to_string() == Value::Null.to_string())
    {
        note("registers start as null; if yours start with a value, give it as in --initial 0".to_owned());
    }
    if json {
        let mut told = to_json(model, &history, &verdict);
        told["format"] = format.word().into();
        println!("{told}");
    } else {
        let text = to_text(model, &history, &verdict, limits, print::has_colour());
        print::exit_on_error(std::io::stdout().write_all(text.as_bytes()));
    }
    Ok(match verdict {
        Verdict::Linearizable { operations: 0, .. } => NOTHING_COMPARED,
        Verdict::Linearizable { .. } => ALL_HELD,
        Verdict::Violation(_) => INVARIANT_BROKE,
        Verdict::GaveUp { .. } => GAVE_UP,
    })
}

/// Combines the verdicts on the two orders of a file. If they contradict each other, returns the name
/// of the linearizable order.
fn reconcile(by_file: Verdict, by_time: Verdict) -> Result<Verdict, &'static str> {
    match (&by_file, &by_time) {
        (Verdict::Linearizable { .. }, Verdict::Violation(_)) => Err("the file"),
        (Verdict::Violation(_), Verdict::Linearizable { .. }) => Err("`time`"),
        (_, Verdict::GaveUp { .. }) => Ok(by_time),
        _ => Ok(by_file),
    }
}

/// Reads the file. Stops one byte beyond the size limit, which the parser then reports.
fn bytes_of(path: &Path) -> io::Result<Vec<u8>> {
    let (mut bytes, most) = (Vec::new(), FILE_BYTES_MAX as u64);
    if path.as_os_str() == "-" {
        io::stdin().take(most + 1).read_to_end(&mut bytes)?;
        return Ok(bytes);
    }
    let file = File::open(path)?;
    if file.metadata()?.len() > most {
        return Err(io::Error::other(format!("the file is larger than {} GiB; split it by key", most >> 30)));
    }
    file.take(most + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the line of an operation's response, or else of its invocation.
fn line_of(history: &History, index: usize) -> Option<usize> {
    let operation = &history.operations()[index];
    let place = match operation.end {
        End::Ok { at, .. } | End::Fail { at, .. } => at,
        End::Unknown => operation.invoked,
    };
    history.spot(place).map(|spot| spot.line)
}

fn positive(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(format!("`{text}` is not a positive integer")),
    }
}

fn to_text(model: &str, history: &History, verdict: &Verdict, limits: Limits, colours: bool) -> String {
    match verdict {
        Verdict::Linearizable { operations: 0, .. } => {
            "compared nothing: the history has no operation that can be checked\n".to_owned()
        }
        Verdict::Linearizable { keys, operations } => {
            format!(
                "linearizable: {} on {}, as a {model}\n",
                plural(operations, "operation"),
                plural(keys, "key")
            )
        }
        Verdict::GaveUp { key, limit } => {
            let limit = match limit {
                Limit::Configurations => format!("{} configurations", limits.configurations_max),
                Limit::Steps => format!("{} steps", limits.steps_max),
            };
            format!(
                "gave up: key {} is neither proven nor refuted within {limit}\n",
                escape_line(&key.to_string())
            )
        }
        Verdict::Violation(violation) => violation_text(model, history, violation, colours),
    }
}

fn violation_text(model: &str, history: &History, violation: &Violation, colours: bool) -> String {
    let Violation { key, evidence } = violation;
    let failed = &history.operations()[evidence.failed];
    let key =
        if *key == Value::Null { String::new() } else { format!(", key {}", escape_line(&key.to_string())) };
    let count = evidence.operations.len();
    let mut text = format!(
        "not linearizable as a {model}{key}: nothing explains {} of process {}\n",
        escape_line(&tell(failed)),
        history.process_label(failed.process)
    );
    if let Some(line) = line_of(history, evidence.failed) {
        text += &format!("that response is on line {line}\n");
    }
    text += &match (count, evidence.is_smallest) {
        (1, _) => "this operation alone shows the violation:\n".to_owned(),
        (_, true) => format!("{count} operations show the violation, and all are needed:\n"),
        (_, false) => {
            format!(
                "{count} operations show the violation; the search limit was reached, so fewer may \
                 suffice:\n"
            )
        }
    };
    if evidence.since.is_some() {
        text += "the state before these operations is treated as unknown\n";
    }
    text += "\n";
    text += &picture(history, violation, colours);
    let shown: Vec<String> = evidence.states.iter().take(STATES_SHOWN).map(ToString::to_string).collect();
    let more = evidence.states.len().saturating_sub(STATES_SHOWN);
    let more = if more > 0 { format!(" or {}", plural(more, "other")) } else { String::new() };
    text + &format!(
        "\npossible states just before that response: {}{more}\n",
        escape_line(&shown.join(" or "))
    )
}

fn to_json(model: &str, history: &History, verdict: &Verdict) -> serde_json::Value {
    match verdict {
        Verdict::Linearizable { operations: 0, .. } => {
            serde_json::json!({ "type": "check", "model": model, "verdict": "compared nothing" })
        }
        Verdict::Linearizable { keys, operations } => serde_json::json!({
            "type": "check", "model": model, "verdict": "linearizable", "keys": keys, "operations": operations,
        }),
        Verdict::GaveUp { key, limit } => serde_json::json!({
            "type": "check", "model": model, "verdict": "gave up", "key": key.to_string(),
            "limit": match limit { Limit::Configurations => "configurations", Limit::Steps => "steps" },
        }),
        Verdict::Violation(Violation { key, evidence }) => {
            let operation = |index: &usize| {
                let operation = &history.operations()[*index];
                serde_json::json!({
                    "number": index + 1,
                    "process": history.process_name(operation.process).map_or_else(|| operation.process.into(), serde_json::Value::from),
                    "line": line_of(history, *index),
                    "operation": tell(operation),
                    "failed": *index == evidence.failed,
                })
            };
            serde_json::json!({
                "type": "check",
                "model": model,
                "verdict": "violation",
                "key": key.to_string(),
                "operations": evidence.operations.iter().map(operation).collect::<Vec<_>>(),
                "states": evidence.states.iter().map(ToString::to_string).collect::<Vec<_>>(),
                "state_before_unknown": evidence.since.is_some(),
                "smallest": evidence.is_smallest,
            })
        }
    }
}

/// The description of the history format in `--help`.
const FORMAT: &str = r#"A history lists events in real-time order. Its format is detected:

  JSON Lines or an array  {"process":3,"type":"invoke","f":"cas","key":"r","value":[1,4]}
  EDN (Jepsen, Maelstrom) {:process 3, :type :ok, :f :cas, :value ["r" [1 4]]}
  Jepsen text or log      3  :invoke  :cas  [1 4]

  process  the client, a number or a name; it has at most one operation in progress
  type     invoke, followed by ok (took effect), fail (did not), or info or nothing (unknown)
  f        the operation
  key      the object, any value; each key is checked separately (default: a single object)
  value    the argument in an invoke event, the result in an ok event; or a [key, value] pair
  error    the reason for a fail; a cas with "mismatch" asserts that the value was not `from`
  time     an optional timestamp; if it decreases, both orders must give the same verdict
  index    an optional event number; it must not decrease

Other members, and the events of the process "nemesis", are skipped.

  model         initially  operations (argument -> result)
  cas-register  null       read -> value; write value; cas [from, to]
  kv-append     ""         get -> text; put text; append text
  mutex         free       acquire; release
  queue         empty      enqueue value; dequeue -> value, or null if empty
  log           empty      append value -> [offset, value];
                           read -> [offset, value], with a null value past the end
  bank          any        transfer [from, to, amount]; read -> {"account": balance}"#;

/// Maximum number of possible states that a violation lists.
const STATES_SHOWN: usize = 5;

#[cfg(test)]
mod tests {
    use super::{CheckArgs, Values, run, to_json, to_text};
    use crate::checker::{History, Limits, check};
    use crate::exit::{ALL_HELD, GAVE_UP, INVARIANT_BROKE};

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
    fn a_register_starts_with_the_given_value() {
        let from_zero =
            |history: &[(&str, &str)]| status("--model cas-register --initial 0", &calls(history));
        assert_eq!(
            from_zero(&[("read", "0"), ("cas", "[0,1]"), ("write", "0"), ("read", "0")]),
            Ok(ALL_HELD)
        );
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
        assert!(text.starts_with(
            "not linearizable as a mutex, key \"m\": nothing explains acquire: ok of process 1"
        ));
        assert!(text.contains("2 operations show the violation, and all are needed"), "{text}");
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
            let line = |kind, value| {
                format!("{{\"process\":1,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n")
            };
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
        assert_eq!(
            possible("cas-register", &calls(&[("write", "70"), ("write", "80"), ("read", "70")])),
            "80"
        );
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
        assert!(text.contains("2 operations show the violation, and all are needed"), "{text}");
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
}
