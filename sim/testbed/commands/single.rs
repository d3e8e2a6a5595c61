//! The commands for one run: `replay`, `shrink` and `explain`.

use std::fs::{self, OpenOptions};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;

use super::explanation::Explanation;
use super::guest::{Guest, RunOptions, shrinkable};
use super::record::Record;
use super::session::{RunArgs, Selected, Session};
use crate::exit::NOT_DETERMINISTIC;
use crate::search::forks::{print_forks, run_branches};
use crate::search::shrink::{self, Smallest};
use crate::terminal::{interrupt, jobs, print};
use crate::units::{parse_span, plural};

#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    #[command(flatten)]
    pub(super) what: RunArgs,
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
    /// Run branches 1 to K from the fork point, and count their failures by cause.
    #[arg(long, value_name = "K", requires = "fork_at", group = "ways")]
    #[arg(conflicts_with_all = ["trace", "check_determinism", "save", "html"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100_000))]
    forks: Option<u64>,
    /// Number of threads for --forks [default: one per core].
    #[arg(long, value_name = "J", requires = "forks", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

#[derive(Debug, Args)]
pub(crate) struct ShrinkArgs {
    #[command(flatten)]
    pub(super) what: RunArgs,
    /// The scenario file to write.
    #[arg(long, value_name = "OUT.toml")]
    out: PathBuf,
    /// Stop after this time and write the smallest run found so far.
    #[arg(long = "for", value_name = "SPAN", value_parser = parse_span, default_value = "1m")]
    time: u64,
    /// Number of threads. The result of a finished search does not depend on it.
    #[arg(long, value_name = "J", default_value = "1", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: u16,
}

pub(super) fn replay<G: Guest>(session: Session<G>, args: &ReplayArgs) -> Result<u8, String> {
    if args.check_determinism {
        session.require_repeatable("--check-determinism")?;
    }
    let (session, selected) = session.select(&args.what)?;
    if let Some((step, count)) = args.what.fork_at.zip(args.forks) {
        let records = forks(&session, &selected, step, count, jobs(args.jobs))?;
        return Ok(print_forks(&selected.name, step, &records, session.json));
    }
    args.what.check_outputs(&[("--save", args.save.as_deref()), ("--html", args.html.as_deref())])?;
    if let Some(path) = &args.save {
        write("--save", path, &G::to_toml(&selected.plan))?;
    }
    let options =
        RunOptions { is_detailed: args.trace || args.html.is_some(), twice: args.check_determinism };
    let report = session.guest.run(&selected.plan, options);
    if let Some(path) = &args.html {
        let title = selected.name.clone() + &session.labels().mode_text();
        write("--html", path, &G::page(&title, &selected.replay, &selected.plan, &report))?;
    }
    if args.trace {
        let mut out = BufWriter::new(std::io::stdout().lock());
        for line in G::trace(&report) {
            let line = if session.json { json!({ "type": "step", "text": line }).to_string() } else { line };
            print::line(&mut out, format_args!("{line}"));
        }
        print::exit_on_error(out.flush());
    }
    let record = session.record(&selected, &report);
    session.print(&record);
    if !session.json && args.check_determinism && record.exit != NOT_DETERMINISTIC {
        println!("  deterministic: two runs produced identical traces");
    }
    if !session.json
        && let Some(path) = &args.html
    {
        println!("  HTML report: {}", path.display());
    }
    Ok(record.exit)
}

/// A guest's state cannot be copied, so each branch replays the steps before the fork.
fn forks<G: Guest>(
    session: &Session<G>,
    base: &Selected<G::Plan>,
    step: u64,
    count: u64,
    jobs: usize,
) -> Result<Vec<Record>, String> {
    let run_branch = |(): &(), branch| {
        let fork = session.forked(base, step, branch)?;
        Ok(session.record(&fork, &session.guest.run(&fork.plan, RunOptions::default())))
    };
    run_branches(count, jobs, &|| Ok::<_, String>(()), &run_branch, &Result::is_err)?.into_iter().collect()
}

pub(super) fn shrink<G: Guest>(session: Session<G>, args: &ShrinkArgs) -> Result<u8, String> {
    let (session, Selected { name, plan, .. }) = session.select(&args.what)?;
    args.what.check_outputs(&[("--out", Some(&args.out))])?;
    let file = args.out.to_string_lossy();
    // Check the run and then the path, so that neither fails after the search.
    let failure = shrinkable(&session.guest, &plan).map_err(|error| format!("{name}: {error}"))?;
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(&args.out)
        .map_err(|error| format!("--out {file}: {error}"))?;
    let stop = interrupt::flag()?;
    let began = Instant::now();
    let is_over = || stop.load(Ordering::Relaxed) || began.elapsed() >= Duration::from_nanos(args.time);
    let before = G::size(&plan);
    let Smallest { plan, failure, tried, finished } =
        shrink::shrink(&session.guest, plan, failure, args.jobs.into(), &is_over, &mut |_, _| {});
    let after = G::size(&plan);
    let failure = G::describe(&failure);
    let head =
        [format!("Failed at {}", failure.headline), format!("Shrunk from {name}, which has {before}.")];
    let head = head.map(|line| format!("# {}\n", chronon_text::escape_line(&line))).concat();
    write("--out", &args.out, &(head + &G::to_toml(&plan)))?;
    let secs = began.elapsed().as_secs_f64();
    if session.json {
        let mut line = json!({
            "type": "shrink",
            "name": name,
            "exit": failure.exit,
            "kind": failure.kind,
            "cause": failure.what,
            "runs": tried,
            "wall_secs": secs,
            "finished": finished,
            "file": file,
        });
        for ((before, noun), (after, _)) in before.counts.iter().zip(&after.counts) {
            line[format!("{noun}s")] = json!({ "before": before, "after": after });
        }
        if let Some(mode) = session.mode {
            line["mode"] = json!(mode);
            line["replayable"] = json!(session.guest.is_repeatable());
        }
        println!("{line}");
        return Ok(failure.exit);
    }
    println!("{name}: {before}{}", session.labels().mode_text());
    println!("{file}: {after}, in {secs:.1} s and {}\n  {}", plural(tried, "run"), failure.headline);
    if !finished {
        println!("  stopped before all reductions were tried; shrink {file} again to continue");
    }
    println!("  explain: {}", session.command("explain", &file));
    Ok(failure.exit)
}

pub(super) fn explain<G: Guest>(session: Session<G>, args: &RunArgs) -> Result<u8, String> {
    let (session, selected) = session.select(args)?;
    let explanation = Explanation::of(&session.guest, &selected.plan);
    let record = session.record(&selected, &explanation.report);
    if session.json {
        println!("{}", explanation.into_json(json!(record)));
    } else {
        session.print(&record);
        println!("{}", explanation.text());
    }
    Ok(record.exit)
}

fn write(flag: &str, path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{flag} {}: {error}", path.display()))
}
