//! The commands for one run: `replay`, `shrink` and `explain`.

use std::fs::{self, OpenOptions};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;

use super::subject::{Session, SubjectArgs, say};
use crate::exit::NOT_DETERMINISTIC;
use crate::process::explain::Explanation;
use crate::process::page::page;
use crate::process::shrink::Shrunk;
use crate::process::trace::Detail;
use crate::terminal::{interrupt, print};
use crate::units::{parse_span, plural};

#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    #[command(flatten)]
    what: SubjectArgs,
    /// Print the trace, one line per step.
    #[arg(long)]
    trace: bool,
    /// Run twice and report the first difference.
    #[arg(long)]
    check_determinism: bool,
    /// Write the run as an editable scenario file first.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Write a self-contained HTML report with the last 200,000 steps.
    #[arg(long, value_name = "OUT.html")]
    html: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(super) struct ShrinkArgs {
    #[command(flatten)]
    what: SubjectArgs,
    /// The scenario file to write.
    #[arg(long, value_name = "OUT.toml")]
    out: PathBuf,
    /// Stop after this time and write the smallest run found so far.
    #[arg(long = "for", value_name = "SPAN", value_parser = parse_span, default_value = "1m")]
    time: u64,
}

pub(super) fn replay(session: Session<'_>, args: &ReplayArgs) -> Result<u8, String> {
    let (session, subject) = session.select(&args.what)?;
    args.what.check_outputs(&[("--save", args.save.as_deref()), ("--html", args.html.as_deref())])?;
    if let Some(path) = &args.save {
        write("--save", path, &subject.scenario.to_toml())?;
    }
    let detail = if args.trace || args.html.is_some() { Detail::States } else { Detail::Steps };
    let report = session.testbed.run_with(&subject.scenario, detail, args.check_determinism);
    if let Some(path) = &args.html {
        write("--html", path, &page(&subject.name, &subject.replay, &subject.scenario, &report))?;
    }
    if args.trace {
        let mut out = BufWriter::new(std::io::stdout().lock());
        for line in report.trace() {
            let line = if session.json { json!({ "type": "step", "text": line }).to_string() } else { line };
            print::line(&mut out, format_args!("{line}"));
        }
        print::exit_on_error(out.flush());
    }
    if session.json {
        say(subject.to_json(&report));
        return Ok(report.exit_code());
    }
    print::verdicts(&subject.verdict(&report));
    if args.check_determinism && report.exit_code() != NOT_DETERMINISTIC {
        say("  deterministic: two runs produced identical traces");
    }
    if let Some(path) = &args.html {
        say(format_args!("  HTML report: {}", path.display()));
    }
    Ok(report.exit_code())
}

pub(super) fn shrink(session: Session<'_>, args: &ShrinkArgs) -> Result<u8, String> {
    let (session, subject) = session.select(&args.what)?;
    args.what.check_outputs(&[("--out", Some(&args.out))])?;
    let (name, before, file) = (&subject.name, &subject.scenario, args.out.to_string_lossy());
    let refused = |error| format!("{name}: {error}");
    // Check the run and then the path, so that neither fails after the search.
    session.testbed.shrink(before, &|| true).map_err(refused)?;
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(&args.out)
        .map_err(|error| format!("--out {file}: {error}"))?;
    let (stop, began) = (interrupt::flag()?, Instant::now());
    let is_stopped = || stop.load(Ordering::Relaxed) || began.elapsed() >= Duration::from_nanos(args.time);
    let Shrunk { scenario, failure, tried, finished } =
        session.testbed.shrink(before, &is_stopped).map_err(refused)?;
    let head = [format!("Failed at {failure}"), format!("Shrunk from {name}, which has {}.", before.size())];
    let head = head.map(|line| format!("# {}\n", chronon_text::escape_line(&line))).concat();
    write("--out", &args.out, &(head + &scenario.to_toml()))?;
    let secs = began.elapsed().as_secs_f64();
    if session.json {
        say(json!({
            "type": "shrink",
            "name": name,
            "exit": failure.exit,
            "kind": failure.kind,
            "cause": failure.what,
            "nodes": { "before": before.nodes, "after": scenario.nodes },
            "faults": { "before": before.faults(), "after": scenario.faults() },
            "requests": { "before": before.requests(), "after": scenario.requests() },
            "runs": tried,
            "wall_secs": secs,
            "finished": finished,
            "file": file,
        }));
        return Ok(failure.exit);
    }
    say(format_args!("{name}: {}", before.size()));
    say(format_args!(
        "{file}: {}, in {secs:.1} s and {}\n  {failure}",
        scenario.size(),
        plural(tried, "run")
    ));
    if !finished {
        say(format_args!("  stopped before all reductions were tried; shrink {file} again to continue"));
    }
    say(format_args!("  explain: {}", session.command("explain", &file)));
    Ok(failure.exit)
}

pub(super) fn explain(session: Session<'_>, args: &SubjectArgs) -> Result<u8, String> {
    let (session, subject) = session.select(args)?;
    let explanation = Explanation::of(&session.testbed, &subject.scenario);
    let Explanation { report, timeline, causes, states, parts, untried } = &explanation;
    if session.json {
        let mut line = subject.to_json(report);
        line["type"] = json!("explanation");
        line["story"] =
            timeline.iter().map(|(at_ns, what)| json!({ "at_ns": at_ns, "what": what })).collect();
        line["parts"] =
            parts.iter().map(|(part, needed)| json!({ "part": part, "needed": needed })).collect();
        (line["causes"], line["states"], line["untried"]) = (json!(causes), json!(states), json!(untried));
        say(line);
    } else {
        print::verdicts(&subject.verdict(report));
        say(explanation.text());
    }
    Ok(report.exit_code())
}

fn write(flag: &str, path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{flag} {}: {error}", path.display()))
}
