//! `chronon-sim mutants`: mutation testing of the simulator with known bugs or random ones.

mod blind;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::Protocol;
use clap::Args;

use super::interrupt::{self, INTERRUPTED};
use super::progress::Progress;
use crate::config::Search;
use crate::run::ALL_HELD;
use crate::search::consensus_text;
use crate::search::mutants::{
    Budget, Ended, Mutant, MutantsHeader, Outcome, Programs, Score, Shrinking, Tree, Trial, Verdict,
};
use crate::search::results_file::{Results, ResultsError};
use crate::units::{parse_span, show_span};

/// Inject known bugs and verify that the simulator finds each.
///
/// Copies the source tree to target/mutants, applies the mutants of sim/mutants and builds them
/// together. The copy is kept for the next time. Needs cargo.
///
/// Each mutant gets a swarm until a run fails or the budget ends, or runs the scenario that its
/// file names. If the swarm misses it and its file has an `exhaust` key, `exhaust` tries next. The
/// failing run is then repeated without the fault that the mutant names. An equivalent (harmless)
/// mutant must pass its whole budget.
///
/// Afterwards `CHRONON_MUTANT=NAME
/// target/mutants/chronon-sim` is a simulator with that bug, for `replay`, `explain` and `shrink`.
///
/// With --blind, the mutants are mechanical changes that are drawn at random instead.
///
/// Exit status: 0 if every bug was found and no equivalent mutant was flagged, otherwise 10. Ctrl-C
/// prints the verdicts so far, and exits with 130 if they are all correct; --resume continues.
#[derive(Debug, Args)]
pub(super) struct MutantsArgs {
    /// The mutants to test [default: all].
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// The root of the source tree.
    #[arg(long, value_name = "DIR", default_value = ".")]
    root: PathBuf,
    /// Test the named mutants under this protocol [default: as each file says, else vsr].
    ///
    /// Without names, test only the mutants that are written for this protocol.
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Maximum number of seeds per mutant.
    #[arg(long, value_name = "N", default_value = "1500", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Time limit of each mutant's swarm.
    #[arg(long = "for", id = "time", value_name = "SPAN", default_value = "5m", value_parser = parse_span)]
    time: u64,
    /// Test only the mutants that have an `exhaust` key, with `exhaust` instead of a swarm.
    #[arg(long, conflicts_with_all = ["shrink", "seeds"])]
    exhaust: bool,
    /// Only measure the processor time until each bug is found.
    ///
    /// This leaves out the equivalent mutants, those that need a build of their own, and the runs without the named fault.
    #[arg(long, conflicts_with_all = ["exhaust", "shrink"])]
    measure: bool,
    /// Run every seed in this search [default: each seed draws one].
    #[arg(long, value_name = "NAME", conflicts_with_all = ["exhaust", "shrink"])]
    search: Option<Search>,
    /// Shrink each failing run for at most SPAN, and write it to DIR/MUTANT.toml.
    #[arg(long, value_name = "SPAN", requires = "out", value_parser = parse_span)]
    shrink: Option<u64>,
    /// Write each verdict to DIR/mutants.jsonl, or for mechanical mutants to DIR/blind.jsonl.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Skip the mutants that have a verdict in DIR, unless their file has changed.
    #[arg(long, requires = "out")]
    resume: bool,
    #[command(flatten)]
    blind: blind::BlindArgs,
}

/// Tests the mutants and returns the exit status.
pub(super) fn run(args: &MutantsArgs, json: bool) -> Result<u8, String> {
    let began = Instant::now();
    let root =
        args.root.canonicalize().map_err(|error| format!("--root {}: {error}", args.root.display()))?;
    if args.blind.is_selected() {
        if !root.join("src/core/lib.rs").is_file() {
            return Err(format!("--root {}: this is not a checkout of Chronon", root.display()));
        }
        let common = blind::Common { seeds: args.seeds, out: args.out.as_deref(), resume: args.resume };
        return blind::run(&Tree::copy(&root, &root.join(WORK))?, &args.blind, &common, json);
    }
    let mut mutants = Mutant::load_all(&root, &args.names)?;
    // Validate all mutants before the first build.
    mutants.iter().try_for_each(|mutant| mutant.planted(&root).map(drop))?;
    mutants.retain(|mutant| !args.exhaust || mutant.exhaust.is_some());
    mutants.retain(|mutant| !args.measure || mutant.equivalent.is_none());
    if let Some(protocol) = args.consensus {
        mutants.retain(|mutant| !args.names.is_empty() || mutant.consensus.unwrap_or_default() == protocol);
        mutants.iter_mut().for_each(|mutant| mutant.consensus = Some(protocol));
    }
    mutants.order_by_key(|mutant| mutant.equivalent.is_some());
    let tree = Tree::copy(&root, &root.join(WORK))?;
    let (mut results, known) = open(args, &tree)?;
    let stop = interrupt::flag()?;
    let budget = Budget { seeds: args.seeds, time: Duration::from_nanos(args.time) };
    let shrink = args.shrink.zip(args.out.as_deref());
    let shrink = shrink.map(|(ns, dir)| Shrinking { time: Duration::from_nanos(ns), dir });
    let trial = Trial {
        tree: &tree,
        budget,
        exhaust: args.exhaust,
        only_measures: args.measure,
        search: args.search,
        shrink,
        stop: &stop,
    };
    let mut score = Score::default();
    if !json {
        println!("{}", Score::head());
    }
    let ended = judge_all(&trial, &mutants, &known, results.as_mut(), &mut score, json);
    let wall = began.elapsed();
    if json {
        println!("{}", score.to_json(wall));
    } else {
        println!("{score}, in {:.1} s", wall.as_secs_f64());
    }
    match ended {
        Ok(()) => Ok(score.exit_code()),
        Err(Ended::Failed(what)) => Err(what),
        Err(Ended::Stopped | Ended::OutOfTime) => {
            eprintln!(
                "chronon-sim: stopped before the end{}",
                if args.out.is_some() { "; continue with --resume" } else { "" }
            );
            Ok(if score.exit_code() == ALL_HELD { INTERRUPTED } else { score.exit_code() })
        }
    }
}

/// Opens the verdicts file, if `--out` is given, and returns the verdicts that it holds.
fn open(args: &MutantsArgs, tree: &Tree) -> Result<(Option<Results>, Vec<Verdict>), String> {
    let Some(dir) = &args.out else { return Ok((None, Vec::new())) };
    let told = |error: ResultsError| error.to_string();
    let mut header = MutantsHeader::new(tree.hash(), args.seeds, args.time, args.shrink, args.exhaust);
    header.consensus = args.consensus;
    header.measure = args.measure;
    header.search = args.search;
    let (mut results, past) =
        Results::open(&dir.join(VERDICTS), MutantsHeader::read, Verdict::read).map_err(told)?;
    let Some(past) = past else {
        results.begin(&header).map_err(told)?;
        return Ok((Some(results), Vec::new()));
    };
    if !args.resume {
        return Err(told(ResultsError::Exists { path: past.path }));
    }
    if past.header != header {
        return Err(format!(
            "{}: these mutant verdicts are from another source tree or budget (--seeds {}, --for \
             {}{}{}{}{}{}); use another --out directory",
            past.path.display(),
            past.header.seeds,
            show_span(past.header.time_ns),
            past.header.shrink_ns.map_or_else(String::new, |ns| format!(", --shrink {}", show_span(ns))),
            if past.header.exhaust { ", --exhaust" } else { "" },
            if past.header.measure { ", --measure" } else { "" },
            past.header.search.map_or_else(String::new, |search| format!(", --search {search}")),
            consensus_text::option(past.header.consensus),
        ));
    }
    results.go_on(&past).map_err(told)?;
    Ok((Some(results), past.records))
}

fn judge_all(
    trial: &Trial<'_>,
    mutants: &[Mutant],
    known: &[Verdict],
    mut results: Option<&mut Results>,
    score: &mut Score,
    json: bool,
) -> Result<(), Ended> {
    let mut progress = Progress::new("mutants", Some(mutants.len() as u64));
    let known = |mutant: &Mutant| known.iter().rfind(|verdict| verdict.digest == mutant.digest).cloned();
    let mut programs = None;
    let mut equivalents = false;
    for mutant in mutants {
        let verdict = match known(mutant) {
            Some(verdict) => verdict,
            None => {
                let programs = match &programs {
                    Some(programs) => programs,
                    None => programs.insert(build(trial, &progress)?),
                };
                if trial.only_measures && !programs.shares(mutant) {
                    progress.advance(format!("{score}"));
                    continue;
                }
                let verdict = trial.judge(programs, mutant, &|how| progress.set_status(how))?;
                // A failed build or crashed trial may be transient, so its verdict is not stored.
                let lasts = !matches!(verdict.outcome, Outcome::DoesNotBuild(_) | Outcome::Broke(_));
                if let Some(results) = results.as_mut().filter(|_| lasts) {
                    results.add(&verdict).map_err(|error| Ended::Failed(error.to_string()))?;
                }
                verdict
            }
        };
        progress.suspend(|| {
            if !json && !equivalents && verdict.equivalent {
                println!("equivalent mutants (harmless code changes), which must not be found:");
            }
            if json {
                println!("{}", serde_json::to_string(&verdict).expect("plain data is always JSON"));
            } else {
                println!("{}", Score::line(&verdict));
            }
        });
        equivalents |= verdict.equivalent;
        score.add(verdict);
        progress.advance(format!("{score}"));
    }
    progress.finish();
    Ok(())
}

/// Builds all mutants, not only the selected ones, so that the build cache serves every selection.
fn build<'a>(trial: &Trial<'a>, progress: &Progress) -> Result<Programs<'a>, Ended> {
    progress.set_status("building the tree with its mutants".to_owned());
    let all = Mutant::load_all(&trial.tree.copied(), &[]).map_err(Ended::Failed)?;
    let programs = Programs::build(trial.tree, &all, trial.stop)?;
    if let Some(what) = &programs.apart {
        progress.suspend(|| {
            eprintln!("chronon-sim: mutants do not build together, so each is built alone: {what}")
        });
    }
    Ok(programs)
}

/// The location of the copy, relative to the source tree.
const WORK: &str = "target/mutants";
/// The name of the verdicts file in the `--out` directory.
const VERDICTS: &str = "mutants.jsonl";
