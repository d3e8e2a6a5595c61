//! `chronon-sim check`: checks a history recorded from any system against a model.

mod output;
mod page;

use std::fmt::Display;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use chronon_text::escape_line;
use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::checker::anomalies::{Conclusion, Consistency, Findings, Workload, find_anomalies_within};
use crate::checker::formats::{self, Disorder, FILE_BYTES_MAX, ReadOptions, Reading, Values};
use crate::checker::{CheckError, History, Limits, MODELS, Value, Verdict, check, check_register};
use crate::exit::{ALL_HELD, GAVE_UP, INVARIANT_BROKE, NOTHING_COMPARED};
use crate::input::Limit;
use crate::terminal::print;
use page::Page;

/// Arguments of `check`.
#[derive(Debug, Args)]
#[command(after_long_help = FORMAT)]
pub struct CheckArgs {
    /// The history, as JSON, EDN or a Jepsen log; - reads standard input.
    #[arg(value_name = "HISTORY")]
    history: PathBuf,
    /// The data type that the history is checked against.
    #[arg(long, value_name = "NAME", value_parser = model_names())]
    model: String,
    /// The level that list-append transactions must meet [default: strict-serializable].
    #[arg(long, value_name = "LEVEL", value_enum)]
    consistency: Option<Consistency>,
    /// Also draw the verdict as one self-contained page.
    #[arg(long, value_name = "OUT.html")]
    html: Option<PathBuf>,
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
    /// Give up on a key after N steps of the model, or of the search for snapshot isolation.
    #[arg(long, value_name = "N", default_value_t = Limits::default().steps_max,
        value_parser = clap::value_parser!(u64).range(1..))]
    steps_max: u64,
}

/// The result of either kind of checker.
enum Judgement {
    Linearizability(Verdict),
    Anomalies(Findings),
}

/// Checks the history, prints the verdict and returns the exit status. Notes start with `program`.
pub fn run(args: &CheckArgs, program: &str, json: bool) -> Result<u8, String> {
    args.validate()?;
    let CheckArgs { history: ref path, ref model, values, ignore_time, failed_cas_is_mismatch, .. } = *args;
    let file = bytes_of(path).map_err(|error| args.in_file(&error))?;
    let options = ReadOptions { model, values, ignore_time, failed_cas_is_mismatch };
    let Reading { history, format, notes, disorder } =
        formats::read(&file, options).map_err(|error| args.in_file(&error))?;
    drop(file);
    let note = |text: String| eprintln!("{program}: {}", args.in_file(&text));
    notes.into_iter().for_each(note);
    let mut judgement = args.judge(&history)?;
    if let Some(Disorder { error, by_time }) = disorder {
        let passes = if args.workload().is_some() { "passes" } else { "is linearizable" };
        judgement = reconcile(judgement, args.judge(&by_time)?).map_err(|order| {
            args.in_file(&format!("{error}; the history {passes} only in the order of {order}"))
        })?;
        note(format!(
            "`time` decreases on line {}, so the order of the file and that of `time` were both checked",
            error.line
        ));
    }
    if model == "cas-register"
        && args.initial.is_none()
        && let Judgement::Linearizability(Verdict::Violation(violation)) = &judgement
        && violation.evidence.states.iter().any(|state| state.to_string() == Value::Null.to_string())
    {
        note("registers start as null; if yours start with a value, give it as in --initial 0".to_owned());
    }
    if json {
        let mut record = match &judgement {
            Judgement::Linearizability(verdict) => output::to_json(model, &history, verdict),
            Judgement::Anomalies(findings) => output::findings_to_json(&history, findings),
        };
        record["format"] = format.word().into();
        println!("{record}");
    } else {
        let text = match &judgement {
            Judgement::Linearizability(verdict) => {
                output::to_text(model, &history, verdict, args.limits(), print::has_colour())
            }
            Judgement::Anomalies(findings) => findings.explain(&history),
        };
        print::exit_on_error(io::stdout().write_all(text.as_bytes()));
    }
    if let Some(page_path) = &args.html {
        let page = Page::new(&history, path);
        let html = match &judgement {
            Judgement::Linearizability(verdict) => page.of_verdict(model, verdict, args.limits()),
            Judgement::Anomalies(findings) => page.of_findings(findings),
        };
        fs::write(page_path, html).map_err(|error| format!("--html {}: {error}", page_path.display()))?;
        if !json {
            println!("HTML report: {}", page_path.display());
        }
    }
    Ok(judgement.status())
}

impl CheckArgs {
    /// Returns `None` for a model of linearizability.
    fn workload(&self) -> Option<Workload> {
        match Workload::named(&self.model)? {
            Workload::ListAppend(default) => Some(Workload::ListAppend(self.consistency.unwrap_or(default))),
            other => Some(other),
        }
    }

    fn limits(&self) -> Limits {
        Limits { configurations_max: self.configurations_max, steps_max: self.steps_max }
    }

    /// Refuses a flag that would have no effect, and a page that would replace the history.
    fn validate(&self) -> Result<(), String> {
        let model = &self.model;
        if self.failed_cas_is_mismatch && model != "cas-register" {
            return Err(format!(
                "--failed-cas-is-mismatch only applies to cas-register, and {model} has no cas"
            ));
        }
        if self.initial.is_some() && model != "cas-register" {
            return Err(format!("--initial only applies to cas-register; leave it out for {model}"));
        }
        if self.consistency.is_some() && !matches!(self.workload(), Some(Workload::ListAppend(_))) {
            return Err(format!("--consistency only applies to list-append; leave it out for {model}"));
        }
        if let Some(workload) = self.workload() {
            if self.configurations_max != Limits::default().configurations_max {
                return Err(format!(
                    "--configurations-max only applies to linearizability; leave it out for {model}"
                ));
            }
            let has_search = workload == Workload::ListAppend(Consistency::SnapshotIsolation);
            if self.steps_max != Limits::default().steps_max && !has_search {
                return Err(format!("--steps-max only applies to a search; leave it out for {workload}"));
            }
        }
        if let Some(page) = &self.html
            && let Ok(target) = fs::canonicalize(page)
            && fs::canonicalize(&self.history).is_ok_and(|source| source == target)
        {
            return Err(format!("--html {} would overwrite the history; name another file", page.display()));
        }
        Ok(())
    }

    fn judge(&self, history: &History) -> Result<Judgement, String> {
        let judgement = match (self.workload(), &self.initial) {
            (Some(workload), _) => {
                find_anomalies_within(workload, history, self.steps_max).map(Judgement::Anomalies)
            }
            (None, Some(initial)) => {
                check_register(initial, history, self.limits()).map(Judgement::Linearizability)
            }
            (None, None) => check(&self.model, history, self.limits()).map(Judgement::Linearizability),
        };
        judgement.map_err(|error| match error {
            CheckError::Operation { process, .. } => self.in_file(&history.naming(process, &error)),
            CheckError::Model { .. } => error.to_string(),
        })
    }

    /// Prefixes a message with the name of the history's file.
    fn in_file(&self, message: &dyn Display) -> String {
        escape_line(&format!("{}: {message}", self.history.display())).into_owned()
    }
}

impl Judgement {
    fn status(&self) -> u8 {
        match self {
            Self::Linearizability(Verdict::Linearizable { operations: 0, .. }) => NOTHING_COMPARED,
            Self::Linearizability(Verdict::Linearizable { .. }) => ALL_HELD,
            Self::Linearizability(Verdict::Violation(_)) => INVARIANT_BROKE,
            Self::Linearizability(Verdict::GaveUp { .. }) => GAVE_UP,
            Self::Anomalies(findings) => match findings.conclusion() {
                Conclusion::ComparedNothing => NOTHING_COMPARED,
                Conclusion::NoAnomaly => ALL_HELD,
                Conclusion::Anomalous => INVARIANT_BROKE,
                Conclusion::GaveUp => GAVE_UP,
            },
        }
    }
}

/// Combines the judgements of the two orders of a file. If they contradict each other, returns the
/// name of the order that passes.
fn reconcile(by_file: Judgement, by_time: Judgement) -> Result<Judgement, &'static str> {
    match (by_file.status(), by_time.status()) {
        (ALL_HELD | NOTHING_COMPARED, INVARIANT_BROKE) => Err("the file"),
        (INVARIANT_BROKE, ALL_HELD | NOTHING_COMPARED) => Err("`time`"),
        (_, GAVE_UP) => Ok(by_time),
        _ => Ok(by_file),
    }
}

fn model_names() -> PossibleValuesParser {
    PossibleValuesParser::new(MODELS.into_iter().chain(Workload::ALL.iter().map(|workload| workload.name())))
}

fn bytes_of(path: &Path) -> io::Result<Vec<u8>> {
    let bytes_max = FILE_BYTES_MAX as u64;
    let limit = Limit { bytes_max, memory_per_byte: 16, memory_per_line: 1024, remedy: "split it by key" };
    if path.as_os_str() == "-" { limit.read(io::stdin()) } else { limit.read_file(path) }
}

fn positive(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(format!("`{text}` is not a positive integer")),
    }
}

/// The description of the history format in `--help`.
const FORMAT: &str = r#"A history lists events in real-time order. Its format is detected:

  JSON Lines or an array  {"process":3,"type":"invoke","f":"cas","key":"r","value":[1,4]}
  EDN (Jepsen, Maelstrom) {:process 3, :type :ok, :f :cas, :value ["r" [1 4]]}
  Jepsen text or log      3  :invoke  :cas  [1 4]

  process  the client, a number or a name; it has at most one operation in progress
  type     invoke, followed by ok (took effect), fail (did not), or info or nothing (unknown)
  f        the operation; optional for list-append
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
  bank          any        transfer [from, to, amount]; read -> {"account": balance}

Those models check linearizability. These look for anomalies:

  list-append   empty      txn [["append", key, element], ["r", key, null]] -> the same,
                           with the list that each read saw
  set           empty      add or broadcast element; read or final-read -> [element, ...]
  counter       0          add integer; read or final-read -> integer
  unique-ids               generate -> id"#;

#[cfg(test)]
mod tests;
