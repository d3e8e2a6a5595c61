//! Shrinks a failing run to a minimal one that fails in the same way, by delta debugging (Zeller
//! and Hildebrandt, 2002).
//!
//! ```text
//! cut the end -> drop faults -> drop groups, clients, nodes -> drop faults -> reset settings
//!   -> weaken faults -> fewer requests -> start earlier -> repeat until nothing changes
//! ```
//!
//! A candidate is accepted if it fails like the original. Random draws are keyed, so the remaining
//! parts behave as before, and most candidates that drop something irrelevant fail at the same
//! step. Candidates run in parallel, and the first failing one in list order wins. Without a time
//! limit the result therefore does not depend on the machine.

mod candidates;
mod weaken;

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::config::{Setup, WorldConfig};
use crate::run::{Cause, Report};
use crate::time::WorldTime;

/// The resources that shrinking may use.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// Number of threads.
    pub jobs: usize,
    /// The time limit, if any.
    pub time: Option<Duration>,
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk<C = WorldConfig> {
    /// The smallest failing run that was found.
    pub config: C,
    /// Its failure.
    pub cause: Cause,
    /// The simulated time of the failure.
    pub at: WorldTime,
    /// Number of candidates run.
    pub tried: u64,
    /// True if no further reduction works; false if the search timed out or was stopped.
    pub finished: bool,
}

/// The size of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Size {
    /// Number of planned faults.
    pub faults: usize,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of groups.
    pub groups: usize,
    /// Number of clients.
    pub clients: usize,
}

impl Size {
    /// Like [`Self::of_setup`], for a configuration without later settings.
    pub fn of(config: &WorldConfig) -> Self {
        Self::of_setup(config)
    }

    /// Returns the size of `config`.
    pub fn of_setup(config: impl Into<Setup>) -> Self {
        let config: Setup = config.into();
        Self {
            faults: config.fault_count(),
            nodes: config.nodes.len(),
            groups: config.groups.len(),
            clients: config.client_ids().len(),
        }
    }
}

/// The progress of shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// The size of the smallest failing run so far.
    pub size: Size,
    /// Number of candidates run.
    pub tried: u64,
}

/// Returns true if a run with this failure can be shrunk. Unmet expectations and nondeterminism
/// cannot.
pub fn is_shrinkable(cause: &Cause) -> bool {
    matches!(cause, Cause::World(_) | Cause::Panic { .. })
}

/// Like [`shrink_setup`], for a [`WorldConfig`] alone.
pub fn shrink(
    run: &(dyn Fn(WorldConfig) -> Report + Sync),
    config: WorldConfig,
    first: (Cause, WorldTime),
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk {
    let Shrunk { config, cause, at, tried, finished } =
        shrink_setup(&|setup| run(setup.world), config.into(), first, effort, stop, tell);
    Shrunk { config: config.world, cause, at, tried, finished }
}

/// Shrinks `config`, whose failure and failure time are `first`.
///
/// `run` runs a candidate. `tell` is called after each successful reduction. Setting `stop` ends
/// the search.
pub fn shrink_setup(
    run: &(dyn Fn(Setup) -> Report + Sync),
    config: Setup,
    first: (Cause, WorldTime),
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk<Setup> {
    let (cause, at) = first;
    let deadline = effort.time.map(|time| Instant::now() + time);
    let trials = Trials { run, stop, deadline, jobs: effort.jobs.max(1) };
    let mut search = Search { trials, tell, config, cause, at, tried: 0 };
    while search.round() && !trials.are_over() {}
    let finished = !trials.are_over();
    let Search { config, cause, at, tried, .. } = search;
    Shrunk { config, cause, at, tried, finished }
}

struct Search<'a> {
    trials: Trials<'a>,
    tell: &'a mut dyn FnMut(Standing),
    /// The smallest failing run so far. `cause` and `at` describe its failure.
    config: Setup,
    cause: Cause,
    at: WorldTime,
    tried: u64,
}

/// The runner of candidates, and its limits.
#[derive(Clone, Copy)]
struct Trials<'a> {
    run: &'a (dyn Fn(Setup) -> Report + Sync),
    stop: &'a AtomicBool,
    deadline: Option<Instant>,
    jobs: usize,
}

impl Search<'_> {
    /// Tries every kind of reduction once. Returns true if any succeeded.
    fn round(&mut self) -> bool {
        let mut smaller = self.adopt_first_failing(candidates::ends_at(&self.config, self.at));
        smaller |= self.drop_faults();
        smaller |= self.repeat(candidates::fewer_groups);
        smaller |= self.repeat(candidates::fewer_clients);
        smaller |= self.repeat(candidates::fewer_changes);
        smaller |= self.repeat(candidates::fewer_nodes);
        smaller |= self.adopt_first_failing(candidates::ends_at(&self.config, self.at));
        smaller |= self.drop_faults();
        for usual in candidates::resets(&self.config) {
            smaller |= self.adopt_first_failing(vec![usual(&self.config)]);
        }
        smaller |= self.weaken_faults();
        smaller |= self.adopt_first_failing(candidates::fewer_requests(&self.config));
        smaller |= self.repeat(candidates::earlier);
        smaller
    }

    /// Removes ever smaller slices of the plan. This is ddmin with complements only, because a
    /// failure that needs several faults rarely survives in a single slice.
    fn drop_faults(&mut self) -> bool {
        let before = self.config.fault_count();
        let mut parts = 1;
        while self.config.fault_count() > 0 {
            let faults = self.config.fault_count();
            let part = faults.div_ceil(parts);
            let without =
                |first: usize| self.config.with_faults(|place| place < first || place >= first + part);
            let tries = (0..faults).step_by(part).map(without).collect();
            if !self.adopt_first_failing(tries) {
                if part == 1 {
                    break;
                }
                parts = (parts * 2).min(faults);
            }
        }
        self.config.fault_count() < before
    }

    fn weaken_faults(&mut self) -> bool {
        let mut smaller = false;
        let mut place = 0;
        while place < self.config.fault_count() {
            // A weaker fault may be weakened again.
            while self.adopt_first_failing(weaken::weaker(&self.config, place)) {
                smaller = true;
            }
            place += 1;
        }
        smaller
    }

    fn repeat(&mut self, candidates: impl Fn(&Setup) -> Vec<Setup>) -> bool {
        let mut smaller = false;
        while self.adopt_first_failing(candidates(&self.config)) {
            smaller = true;
        }
        smaller
    }

    /// Adopts the first of `candidates` that fails in the same way. Returns false if none does.
    fn adopt_first_failing(&mut self, candidates: Vec<Setup>) -> bool {
        // Skip invalid membership changes: they never complete, which looks like any other stall.
        let is_one = |other: &Setup| *other != self.config && other.check_changes().is_ok();
        let candidates: Vec<Setup> = candidates.into_iter().filter(is_one).collect();
        let (tried, found) = self.trials.first_that_fails(&candidates, &self.cause);
        self.tried += tried;
        let Some((index, report)) = found else { return false };
        let Some(cause) = report.cause else { return false };
        self.config = candidates[index].clone();
        (self.cause, self.at) = (cause, report.simulated);
        (self.tell)(Standing { size: Size::of_setup(&self.config), tried: self.tried });
        true
    }
}

impl Trials<'_> {
    /// Runs candidates in parallel until the first one that fails like `cause` is known. Returns
    /// the number of runs, and that candidate's index and report.
    fn first_that_fails(self, candidates: &[Setup], cause: &Cause) -> (u64, Option<(usize, Report)>) {
        let next = AtomicUsize::new(0);
        let lowest = AtomicUsize::new(usize::MAX);
        let work = || {
            let mut tried = 0;
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                let Some(candidate) = candidates.get(index) else { return (tried, None) };
                if lowest.load(Ordering::Relaxed) < index || self.are_over() {
                    return (tried, None);
                }
                tried += 1;
                let report = (self.run)(candidate.clone());
                if report.cause.as_ref().is_some_and(|other| other.is_like(cause)) {
                    lowest.fetch_min(index, Ordering::Relaxed);
                    // Indexes only increase, so this thread cannot find an earlier candidate.
                    return (tried, Some((index, report)));
                }
            }
        };
        let jobs = self.jobs.min(candidates.len());
        let ran: Vec<_> = thread::scope(|scope| {
            let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
            workers
                .into_iter()
                .map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        let tried = ran.iter().map(|(tried, _)| tried).sum();
        (tried, ran.into_iter().filter_map(|(_, found)| found).min_by_key(|(index, _)| *index))
    }

    fn are_over(self) -> bool {
        self.stop.load(Ordering::Relaxed) || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

#[cfg(test)]
mod tests;
