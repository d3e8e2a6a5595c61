//! A swarm that runs inside a `#[test]`. It installs no signal handler, and never ends the process.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use super::guest::{Guest, shrinkable};
use super::session::{Origin, SEED_TIMEOUT, Selected, Session};
use super::summary::Summary;
use crate::exit::ALL_HELD;
use crate::search::parallel;
use crate::search::shrink::shrink_here;
use crate::search::swarm::{Event, Junit, Schedule, Seeds, run_seeds};
use crate::terminal::jobs;

/// Many seeds of one guest, for a test. [`Testbed::swarm`](crate::process::Testbed::swarm) creates one.
#[must_use = "a swarm does nothing until `assert_holds` or `run` is called"]
pub struct Swarm {
    options: Options,
    start: Start,
}

type Start = Box<dyn FnOnce(Options) -> Result<SwarmReport, String>>;

struct Options {
    seeds: RangeInclusive<u64>,
    jobs: usize,
    seed_timeout: Duration,
    shrink_time: Duration,
    junit: Option<PathBuf>,
}

/// The result of a [`Swarm`]. `Display` gives the failures, the totals and the shrunk scenario.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SwarmReport {
    /// The exit status that the `swarm` command would have: see [`crate::exit`].
    pub exit: u8,
    /// Number of seeds that ran. No seed starts after one has hung.
    pub runs: u64,
    /// The seeds that failed or hung.
    pub failed: BTreeSet<u64>,
    /// Number of seeds that reached each mark. It is 0 for a declared mark that none reached.
    pub marks: BTreeMap<String, u64>,
    /// A small scenario file with the most severe failure, if that can be shrunk.
    pub shrunk: Option<String>,
    text: String,
}

impl Swarm {
    pub(crate) fn new<G: Guest>(guest: G, seeds: RangeInclusive<u64>) -> Self {
        Self {
            options: Options {
                seeds,
                jobs: jobs(None),
                seed_timeout: SEED_TIMEOUT,
                shrink_time: SHRINK_TIME,
                junit: None,
            },
            start: Box::new(|options| run(guest, options)),
        }
    }

    /// Sets the number of threads, from 1 to 1,024. The default is one per core.
    pub fn jobs(mut self, jobs: usize) -> Self {
        self.options.jobs = jobs;
        self
    }

    /// Sets the real time after which a seed counts as hung. The default is 2 minutes. The thread of a
    /// hung seed stays until the process ends.
    pub fn seed_timeout(mut self, timeout: Duration) -> Self {
        self.options.seed_timeout = timeout;
        self
    }

    /// Sets the time for shrinking a failure. The default is 10 seconds, and zero turns shrinking off.
    pub fn shrink_for(mut self, time: Duration) -> Self {
        self.options.shrink_time = time;
        self
    }

    /// Also writes a JUnit XML report, with a test case for each seed.
    pub fn junit(mut self, path: impl Into<PathBuf>) -> Self {
        self.options.junit = Some(path.into());
        self
    }

    /// Runs the seeds.
    ///
    /// # Errors
    /// If a setting is out of range, a seed cannot be drawn, or the JUnit report cannot be written.
    pub fn run(self) -> Result<SwarmReport, String> {
        (self.start)(self.options)
    }

    /// Runs the seeds.
    ///
    /// # Panics
    /// With the report, if a seed fails. Also on the errors of [`Self::run`].
    #[track_caller]
    pub fn assert_holds(self) {
        match self.run() {
            Ok(report) => assert!(report.exit == ALL_HELD, "{report}"),
            Err(error) => panic!("{error}"),
        }
    }
}

impl fmt::Display for SwarmReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&chronon_text::escape_block(&self.text))?;
        let Some(shrunk) = &self.shrunk else { return Ok(()) };
        write!(
            f,
            "\n\nThe first failure, shrunk to a scenario file:\n\n{}",
            chronon_text::escape_block(shrunk)
        )
    }
}

fn run<G: Guest>(guest: G, options: Options) -> Result<SwarmReport, String> {
    let Options { seeds, jobs, seed_timeout, shrink_time, junit: junit_path } = options;
    // The test harness names the thread after its test.
    let session = Arc::new(Session::new(guest, thread::current().name().unwrap_or("swarm"), false));
    if let Some(path) = &junit_path {
        Junit::prepare(path, &session.program, &[] as &[PathBuf])?;
    }
    if !(1..=1024).contains(&jobs) {
        return Err(format!("{jobs} threads: a swarm needs 1 to 1024"));
    }
    let first = *seeds.start();
    let count = seeds.end().checked_sub(first).map_or(0, |span| span.saturating_add(1));
    let seeds = Seeds::new(first, Some(count), None)?;
    let began = Instant::now();
    let (sender, events) = mpsc::sync_channel(jobs);
    let shared = Arc::clone(&session);
    // This thread is left behind if a seed hangs.
    let coordinator = thread::spawn(move || {
        let schedule =
            Schedule { seeds, done: &BTreeSet::new(), time: None, jobs, seed_timeout: Some(seed_timeout) };
        let stop = AtomicBool::new(false);
        let run_seed = |seed| {
            Ok::<_, String>(shared.run_in_swarm(
                &selected(seed, shared.guest.draw(seed)?),
                seed - first,
                false,
            ))
        };
        run_seeds(&schedule, &stop, &run_seed, &mut |event| {
            stop.store(sender.send(event).is_err(), Ordering::Relaxed)
        });
    });
    let mut summary = Summary::default();
    let mut junit = Junit::default();
    let mut failed = BTreeSet::new();
    let mut has_hung = false;
    while !has_hung && let Ok(event) = events.recv() {
        has_hung = matches!(event, Event::Hung(_));
        let records = match event {
            Event::Finished(record) => vec![record?],
            Event::Hung(seeds) => {
                seeds.into_iter().map(|seed| session.hung(&selected(seed, ()), seed, seed_timeout)).collect()
            }
        };
        for record in &records {
            summary.add::<G>(record);
            junit.add(record);
            failed.extend((record.exit != ALL_HELD).then_some(record.seed));
        }
    }
    if !has_hung && let Err(panic) = coordinator.join() {
        std::panic::resume_unwind(panic);
    }
    if let Some(path) = &junit_path {
        junit.write(path, &session.program, None)?;
    }
    let exit = summary.verdicts.exit_code();
    let text = summary.text(&session, exit, Some(began.elapsed()));
    let shrunk = match summary.verdicts.causes().first() {
        Some((_, failures)) if !has_hung && !shrink_time.is_zero() => {
            shrunk(session.guest.clone(), failures.lowest().0, shrink_time, seed_timeout)
        }
        _ => None,
    };
    Ok(SwarmReport {
        exit,
        runs: summary.verdicts.runs(),
        failed,
        marks: summary.marks(&session.guest),
        shrunk,
        text,
    })
}

fn selected<P>(seed: u64, plan: P) -> Selected<P> {
    Selected {
        name: format!("seed {seed}"),
        replay: format!("swarm({seed}..={seed})"),
        plan,
        origin: Origin::Seed,
    }
}

/// Returns `None` if this kind of failure cannot be shrunk, or a smaller run hangs.
fn shrunk<G: Guest>(guest: G, seed: u64, time: Duration, seed_timeout: Duration) -> Option<String> {
    let (sender, result) = mpsc::channel();
    let shrink = move || {
        let began = Instant::now();
        let plan = guest.draw(seed).ok()?;
        let failure = shrinkable(&guest, &plan).ok()?;
        let smallest = shrink_here(&guest, plan, failure, &|| began.elapsed() >= time);
        sender.send(G::to_toml(&smallest.plan)).ok()
    };
    parallel::builder().spawn(shrink).expect("cannot start a thread");
    result.recv_timeout(time.saturating_add(seed_timeout)).ok()
}

const SHRINK_TIME: Duration = Duration::from_secs(10);
