//! The `swarm` command: runs many seeds in parallel, and groups their failures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;

use super::subject::{Overrides, Session, Subject, say};
use crate::exit::{
    ALL_HELD, GAVE_UP, INVARIANT_BROKE, NO_PROGRESS, NOT_DETERMINISTIC, NOTHING_COMPARED, STOPPED,
    WRONG_USAGE,
};
use crate::process::trace::Detail;
use crate::process::verdict::Report;
use crate::terminal::{interrupt, print};
use crate::units::{parse_seed, parse_span, plural};

#[derive(Debug, Args)]
pub(super) struct SwarmArgs {
    /// Number of seeds [default: 100, or no limit with --for].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// Start no seed after this time.
    #[arg(long = "for", value_name = "SPAN", value_parser = parse_span)]
    time: Option<u64>,
    /// The first seed.
    #[arg(long, value_name = "S", value_parser = parse_seed, default_value = "1")]
    start: u64,
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Run every seed twice, instead of one in 16.
    #[arg(long)]
    check_determinism: bool,
    #[command(flatten)]
    overrides: Overrides,
}

#[derive(Default)]
struct Summary {
    seeds: u64,
    steps: u64,
    answered: u64,
    /// The failures by exit status, kind and site.
    failures: BTreeMap<(u8, &'static str, String), Group>,
}

/// The failures of one kind.
struct Group {
    count: u64,
    /// The lowest seed, and its verdict.
    first: (u64, String),
}

pub(super) fn run(session: Session<'_>, args: &SwarmArgs) -> Result<u8, String> {
    let session = session.with(&args.overrides)?;
    let seeds = args.seeds.unwrap_or(if args.time.is_some() { u64::MAX } else { 100 });
    if args.seeds.is_some() && args.start.checked_add(seeds - 1).is_none() {
        return Err(format!("{seeds} seeds from {} exceed 64 bits; lower --start or --seeds", args.start));
    }
    let (stop, began) = (interrupt::flag()?, Instant::now());
    let is_late = || args.time.is_some_and(|ns| began.elapsed() >= Duration::from_nanos(ns));
    let (next, summary) = (AtomicU64::new(0), Mutex::new(Summary::default()));
    let work = || {
        while !stop.load(Ordering::Relaxed) && !is_late() {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(seed) = args.start.checked_add(index).filter(|_| index < seeds) else { break };
            let subject = session.seed(seed).inspect_err(|_| stop.store(true, Ordering::Relaxed))?;
            let twice = args.check_determinism || index.is_multiple_of(RUN_TWICE_EVERY);
            let report = session.testbed.run_with(&subject.scenario, Detail::Steps, twice);
            if session.json {
                say(subject.to_json(&report));
            }
            summary.lock().unwrap_or_else(PoisonError::into_inner).add(&subject, &report);
        }
        Ok::<(), String>(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..crate::terminal::jobs(args.jobs)).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .try_for_each(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    let summary = summary.into_inner().unwrap_or_else(PoisonError::into_inner);
    let exit = summary.exit_code(stop.load(Ordering::Relaxed));
    summary.print(exit, began.elapsed(), session.json);
    Ok(exit)
}

impl Summary {
    fn add(&mut self, subject: &Subject, report: &Report) {
        self.seeds += 1;
        self.steps += report.steps.len() as u64;
        self.answered += report.answered;
        let Some(failure) = &report.failure else { return };
        let first = (subject.scenario.seed, subject.verdict(report));
        let key = (failure.exit, failure.kind, failure.site.clone());
        let group = self.failures.entry(key).or_insert_with(|| Group { count: 0, first: first.clone() });
        group.count += 1;
        if first < group.first {
            group.first = first;
        }
    }

    fn exit_code(&self, is_interrupted: bool) -> u8 {
        let worst =
            PRECEDENCE.into_iter().find(|status| self.failures.keys().any(|(exit, ..)| exit == status));
        worst.unwrap_or(match self.seeds {
            _ if is_interrupted => interrupt::INTERRUPTED,
            0 => NOTHING_COMPARED,
            _ => ALL_HELD,
        })
    }

    fn print(&self, exit: u8, took: Duration, json: bool) {
        let Self { seeds, steps, answered, failures } = self;
        let (failed, secs) = (failures.values().map(|group| group.count).sum::<u64>(), took.as_secs_f64());
        if json {
            let kinds = failures.iter().map(|((exit, kind, site), Group { count, first })| {
                json!({ "exit": exit, "kind": kind, "site": site, "count": count, "seed": first.0.to_string() })
            });
            return say(json!({
                "type": "summary",
                "exit": exit,
                "seeds": seeds,
                "failed": failed,
                "steps": steps,
                "answered": answered,
                "wall_secs": secs,
                "failures": kinds.collect::<Vec<_>>(),
            }));
        }
        for ((_, kind, _), Group { count, first }) in failures {
            print::verdicts(&format!("{}\n  {} failed with {kind}\n", first.1, plural(count, "seed")));
        }
        let verdict = match exit {
            ALL_HELD => "all held",
            _ if failed > 0 => "FAILED",
            _ => "INCOMPLETE",
        };
        let (seeds, steps) = (plural(seeds, "seed"), plural(steps, "step"));
        print::verdicts(&format!(
            "{seeds}, {failed} failed: {verdict}, in {secs:.1} s; {steps}, {answered} answered"
        ));
    }
}

const RUN_TWICE_EVERY: u64 = 16;
/// The exit statuses of failures, the most severe first.
const PRECEDENCE: [u8; 7] =
    [INVARIANT_BROKE, STOPPED, NO_PROGRESS, NOT_DETERMINISTIC, NOTHING_COMPARED, WRONG_USAGE, GAVE_UP];
