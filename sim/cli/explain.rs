//! `chronon-sim explain`: prints the timeline and the causes of a failure.

use std::sync::{Mutex, PoisonError};

use chronon_core::kernel::ChrApplication;

use super::progress::Progress;
use super::subject::Subject;
use crate::report::explain::{Explanation, Need, NoReturn, explain_run};
use crate::run::Simulation;
use crate::workload::Workload;

/// Prints the explanation and returns the exit status of the run.
pub(super) fn run<A, W>(simulation: &Simulation<A, W>, subject: &Subject, jobs: usize, json: bool) -> u8
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let judge = |report| subject.judge(report);
    let progress = Progress::new("runs", None);
    progress.set_status("the original run".to_owned());
    let progress = Mutex::new(progress);
    let tell = |what: &'static str| {
        progress.lock().unwrap_or_else(PoisonError::into_inner).advance(format!("finished {what}"));
    };
    let explanation = explain_run(simulation, &subject.config, &judge, jobs, &tell);
    progress.into_inner().unwrap_or_else(PoisonError::into_inner).finish();
    let name = &subject.name;
    if json {
        println!("{}", to_json(name, &explanation));
    } else {
        super::print::verdicts(&format!("{name}: {explanation}"));
    }
    explanation.report.exit_code()
}

fn to_json(name: &str, explanation: &Explanation) -> serde_json::Value {
    let Explanation { setup, story, report, promise, last_step, no_return, parts } = explanation;
    let story: Vec<_> = story
        .iter()
        .map(|told| serde_json::json!({ "at_ns": told.at.as_nanos(), "what": told.what }))
        .collect();
    let parts: Vec<_> = parts
        .iter()
        .map(|part| {
            serde_json::json!({ "part": part.what, "needed": part.need != Need::Not, "without": part.need.word() })
        })
        .collect();
    serde_json::json!({
        "type": "explanation",
        "name": name,
        "exit": report.exit_code(),
        "kind": report.cause.as_ref().map(crate::run::Cause::word),
        "cause": report.cause.as_ref().map(ToString::to_string),
        "promise": promise,
        "setup": setup,
        "story": story,
        "last_step": last_step,
        "no_return": no_return.as_ref().map(no_return_to_json),
        "parts": parts,
    })
}

/// Returns the steps around the point of no return and, if known, the event between them.
fn no_return_to_json(no_return: &NoReturn) -> serde_json::Value {
    let (open, closed, event) = match no_return {
        NoReturn::Always => (None, Some(0), None),
        NoReturn::After { step, event, .. } => (Some(*step), Some(step + 1), Some(event)),
        NoReturn::Between(open, closed) => (Some(*open), Some(*closed), None),
    };
    serde_json::json!({ "open_at_step": open, "closed_at_step": closed, "event": event })
}
