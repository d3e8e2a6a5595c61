//! `chronon-sim shrink`: writes a minimal scenario file for a failing run.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;
use clap::Args;

use super::interrupt;
use super::progress::Progress;
use super::subject::SubjectArgs;
use crate::oracle::promise_of;
use crate::run::{Cause, Simulation};
use crate::scenario;
use crate::search::shrink::{Effort, Goal, Scope, Shrunk, Size, Standing, is_shrinkable};
use crate::search::swarm::record::program;
use crate::units::{as_file, parse_span, plural, quoted};
use crate::workload::Workload;

/// Arguments of `shrink`.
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
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

/// Shrinks the run, writes the scenario, and returns the exit status of its failure.
pub(super) fn run<A, W>(simulation: &Simulation<A, W>, args: &ShrinkArgs, json: bool) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let out = args.out.as_path();
    args.what.check_distinct_files(&[("--out", Some(out))])?;
    let stop = interrupt::flag()?;
    let is_stopped = || stop.load(Ordering::Relaxed);
    let subject = args.what.find(simulation)?;
    // The name goes into a one-line TOML comment.
    let name = subject.name.replace(char::is_control, " ");
    let config = subject.config.clone();
    let first = simulation.execute_unless(config.clone(), is_stopped);
    if is_stopped() {
        eprintln!("interrupted before {name} failed; no file was written");
        return Ok(interrupt::INTERRUPTED);
    }
    let first = subject.judge(simulation.confirm_failure(first, config.clone()));
    let Some(cause) = first.cause.clone() else {
        let hint = if program() == super::PROGRAM {
            "; `chronon-sim example` prints a scenario that fails"
        } else {
            ""
        };
        return Err(format!("{name} does not fail: there is nothing to shrink{hint}"));
    };
    let is_unexpected = matches!(cause, Cause::Unexpected { .. });
    if !is_shrinkable(&cause) && !is_unexpected {
        return Err(format!("{name}: {cause}; this kind of failure cannot be shrunk"));
    }
    let judge = |report| subject.judge(report);
    let scope = if subject.misses_a_minimum(&cause) { Scope::Faults } else { Scope::Everything };
    let goal = if is_unexpected { Goal { judge: &judge, scope } } else { Goal::OWN_FAILURE };
    let unwritable = |error: std::io::Error| format!("{}: {error}", out.display());
    // Open the file first, so that a bad path fails before the search.
    OpenOptions::new().create(true).append(true).open(out).map_err(unwritable)?;
    let before = Size::of_run(&config);
    let began = Instant::now();
    let mut progress = Progress::new("smaller runs", None);
    let effort = Effort { jobs: super::jobs(args.jobs), time: Some(Duration::from_nanos(args.time)) };
    // Ctrl-C abandons the runs in progress. The smallest run so far is still written.
    let tell = &mut |standing: Standing| {
        progress.advance(format!("{}, {} runs tried", size_text(standing.size), standing.tried));
    };
    let shrunk = simulation.shrink_run(config, (cause, first.simulated), goal, effort, &stop, tell);
    progress.finish();
    let mut text = text_of(&name, before, &shrunk);
    if is_unexpected {
        text += &subject.expectations();
    }
    fs::write(out, text).map_err(unwritable)?;
    print_shrunk(out, &name, before, &shrunk, began.elapsed(), json);
    if scope == Scope::Faults && !json {
        println!("  only the faults were reduced, because any shorter run would miss a minimum too");
    }
    Ok(shrunk.cause.exit_code())
}

fn print_shrunk(out: &Path, name: &str, before: Size, shrunk: &Shrunk, took: Duration, json: bool) {
    let Shrunk { config, cause, at, tried, finished } = shrunk;
    let after = Size::of_run(config);
    let file = out.display();
    if json {
        println!(
            "{}",
            serde_json::json!({
                "type": "shrink",
                "name": name,
                "exit": cause.exit_code(),
                "kind": cause.word(),
                "cause": cause.to_string(),
                "faults": { "before": before.faults, "after": after.faults },
                "nodes": { "before": before.nodes, "after": after.nodes },
                "groups": { "before": before.groups, "after": after.groups },
                "clients": { "before": before.clients, "after": after.clients },
                "simulated_secs": at.as_secs_f64(),
                "runs": tried,
                "wall_secs": took.as_secs_f64(),
                "finished": finished,
                "file": file.to_string(),
            })
        );
        return;
    }
    println!("{name}: {}", size_text(before));
    println!("{file}: {}, in {:.1} s and {}", size_text(after), took.as_secs_f64(), plural(tried, "run"));
    println!("  {at}: {cause}");
    if !finished {
        println!("  stopped before all reductions were tried; shrink {file} again to continue");
    }
    let file = file.to_string();
    let file = as_file(&file);
    let quoted = quoted(&file);
    println!("  replay: {} replay {quoted} --trace", program());
    println!("  explain: {} explain {quoted}", program());
}

fn size_text(size: Size) -> String {
    let Size { faults, nodes, groups, clients } = size;
    let counts = [(faults, "fault"), (nodes, "node"), (groups, "group"), (clients, "client")];
    counts.map(|(count, noun)| plural(count, noun)).join(", ")
}

/// Returns the scenario file, headed by a comment that describes the failure.
fn text_of(name: &str, before: Size, shrunk: &Shrunk) -> String {
    let Shrunk { config, cause, at, .. } = shrunk;
    let promise =
        promise_of(cause.word()).map_or_else(String::new, |promise| format!("\n# The invariant: {promise}."));
    let cause = cause.to_string().replace('\n', "\n# ");
    let title = match &shrunk.cause {
        Cause::Unexpected { .. } => format!("{name} misses {}", shrunk.cause.site()),
        other => format!("{name} breaks {}", other.word()),
    };
    format!(
        "# Failed at {at}: {cause}{promise}\n#\n# Shrunk from {name}, which has {}.\n{}",
        size_text(before),
        scenario::text_of_run(&title, config)
    )
}
