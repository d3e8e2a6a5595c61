//! Shrinks a failing run to a minimal one that fails in the same way, by delta debugging (Zeller
//! and Hildebrandt, 2002).
//!
//! ```text
//! cut the end -> drop groups, clients, changes, nodes -> drop faults -> reset settings
//!   -> weaken faults -> fewer requests -> start earlier -> repeat until nothing changes
//! ```
//!
//! A candidate is accepted if it fails like the original. Random draws are keyed, so the remaining
//! parts behave as before, and most candidates that drop something irrelevant fail at the same
//! step. Candidates run in parallel, and the first failing one in list order wins. Without a time
//! limit the result therefore does not depend on the machine.
//!
//! The reductions that make every later run cheaper come first. Faults are visited from the last to
//! the first, so that each candidate can resume from a world that the previous one saved.

mod candidates;
mod checkpoints;
mod trials;
mod weaken;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chronon_core::collections::sorted::Order as _;
use chronon_core::kernel::ChrApplication;

use crate::config::{RunConfig, WorldConfig};
pub use crate::released::search::{shrink, shrink_setup};
use crate::run::{Cause, Report, Simulation};
use crate::time::WorldTime;
use crate::workload::Workload;
use checkpoints::Checkpoints;
use trials::{Runner, Trials};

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
    /// Returns the size of `config`.
    pub(crate) fn of_run(config: &RunConfig) -> Self {
        Self {
            faults: config.plan.len(),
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

/// The failure that the candidates must keep.
#[derive(Clone, Copy)]
pub(crate) struct Goal<'a> {
    /// May turn the report of a finished run into a failure, as a scenario's expectations do.
    pub judge: &'a (dyn Fn(Report) -> Report + Sync),
    pub scope: Scope,
}

impl Goal<'static> {
    /// The goal for a failure that a run reports by itself.
    pub(crate) const OWN_FAILURE: Self = Self { judge: &|report| report, scope: Scope::Everything };
}

/// The parts of a run that may be reduced.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scope {
    Everything,
    /// For a run that did too little, as a shorter or emptier one would for another reason.
    Faults,
}

/// Returns true if a run with this failure can be shrunk without its scenario. Nondeterminism cannot,
/// and an unmet expectation needs the scenario.
pub fn is_shrinkable(cause: &Cause) -> bool {
    matches!(cause, Cause::World(_) | Cause::Panic { .. })
}

/// Shrinks `config`, whose failure and failure time are `first`.
///
/// `run` runs a candidate. `tell` is called after each successful reduction. Setting `stop` ends
/// the search.
pub(crate) fn shrink_with(
    run: &(dyn Fn(RunConfig) -> Report + Sync),
    config: RunConfig,
    first: (Cause, WorldTime),
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk<RunConfig> {
    search(&|| Box::new(|setup, _| run(setup.clone())), config, first, Goal::OWN_FAILURE, effort, stop, tell)
}

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W>
where
    Self: Sync,
{
    /// Like [`shrink_with`], but faster: candidates resume from saved worlds, and stop as soon as
    /// their result no longer matters.
    pub(crate) fn shrink_run(
        &self,
        config: RunConfig,
        first: (Cause, WorldTime),
        goal: Goal<'_>,
        effort: Effort,
        stop: &AtomicBool,
        tell: &mut dyn FnMut(Standing),
    ) -> Shrunk<RunConfig> {
        let new_runner = || -> Runner<'_> {
            let mut checkpoints = Checkpoints::new(self);
            Box::new(move |setup, is_over| checkpoints.run(setup, is_over))
        };
        let shrunk = search(&new_runner, config.clone(), first.clone(), goal, effort, stop, tell);
        let is_stopped = || stop.load(Ordering::Relaxed);
        let fresh = (goal.judge)(self.execute_unless(shrunk.config.clone(), is_stopped));
        if is_stopped() || fresh.cause.is_some_and(|cause| cause.is_like(&shrunk.cause)) {
            return shrunk;
        }
        // The workload reads the fault plan before the run, so saved worlds do not apply to it.
        let new_runner =
            || -> Runner<'_> { Box::new(|setup, is_over| self.execute_unless(setup.clone(), is_over)) };
        search(&new_runner, config, first, goal, effort, stop, tell)
    }
}

fn search<'a>(
    new_runner: &(dyn Fn() -> Runner<'a> + Sync),
    config: RunConfig,
    (cause, at): (Cause, WorldTime),
    Goal { judge, scope }: Goal<'a>,
    effort: Effort,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Standing),
) -> Shrunk<RunConfig> {
    let deadline = effort.time.map(|time| Instant::now() + time);
    let is_over =
        || stop.load(Ordering::Relaxed) || deadline.is_some_and(|deadline| Instant::now() >= deadline);
    let new_judged_runner = || -> Runner<'a> {
        let mut runner = new_runner();
        Box::new(move |setup, is_abandoned| {
            let report = runner(setup, is_abandoned);
            // A run that was cut short misses minimums that the whole run may meet.
            if is_abandoned() { report } else { judge(report) }
        })
    };
    trials::with_pool(effort.jobs, &new_judged_runner, &is_over, |trials| {
        let mut search = Search { trials, tell, scope, config, cause, at, tried: 0, rejected: Vec::new() };
        while search.round() && !is_over() {}
        let Search { config, cause, at, tried, .. } = search;
        Shrunk { config, cause, at, tried, finished: !is_over() }
    })
}

struct Search<'a> {
    trials: Trials,
    tell: &'a mut dyn FnMut(Standing),
    scope: Scope,
    /// The smallest failing run so far. `cause` and `at` describe its failure.
    config: RunConfig,
    cause: Cause,
    at: WorldTime,
    tried: u64,
    /// The candidates that did not fail alike since `config` was adopted.
    rejected: Vec<RunConfig>,
}

impl Search<'_> {
    /// Tries every kind of reduction once. Returns true if any succeeded.
    fn round(&mut self) -> bool {
        let before = self.config.clone();
        self.cut_the_end();
        self.adopt_first_failing(vec![self.config.with_faults(|_| false)]);
        self.sweep(&candidates::fewer_groups);
        self.sweep(&candidates::fewer_clients);
        self.sweep(&candidates::fewer_changes);
        self.sweep(&candidates::fewer_nodes);
        self.cut_the_end();
        self.drop_faults();
        self.cut_the_end();
        self.sweep(&|config| candidates::resets(config).into_iter().map(|reset| reset(config)).collect());
        // The other reductions multiply the candidates by the number of faults, so they wait until
        // no fault can be dropped.
        if self.config.plan.len() < before.plan.len() {
            return true;
        }
        self.sweep(&|config| latest_first(config).flat_map(|place| weaken::weaker(config, place)).collect());
        self.sweep(&candidates::fewer_calls);
        self.adopt_first_failing(candidates::fewer_requests(&self.config));
        self.sweep(&candidates::earlier);
        self.config != before
    }

    fn cut_the_end(&mut self) {
        self.adopt_first_failing(candidates::ends_at(&self.config, self.at));
    }

    /// Removes ever smaller slices of the faults. This is ddmin with complements only, because a
    /// failure that needs several faults rarely survives in a single slice.
    fn drop_faults(&mut self) {
        let mut part = self.config.plan.len();
        while part > 1 {
            part = part.min(self.config.plan.len()).div_ceil(2).max(1);
            self.sweep(&|config| {
                let places: Vec<usize> = latest_first(config).collect();
                places.chunks(part).map(|slice| config.with_faults(|place| !slice.contains(&place))).collect()
            });
        }
    }

    /// Tries the candidates in order. After a success it lists them anew and continues at the same
    /// index, because those before it have just been rejected and probably would be again.
    fn sweep(&mut self, candidates: &dyn Fn(&RunConfig) -> Vec<RunConfig>) {
        let mut next = 0;
        while let Some(index) = self.adopt_first_failing(candidates(&self.config).into_iter().skip(next)) {
            next += index;
        }
    }

    fn is_in_scope(&self, candidate: &RunConfig) -> bool {
        match self.scope {
            Scope::Everything => true,
            Scope::Faults => candidate.with_faults(|_| false) == self.config.with_faults(|_| false),
        }
    }

    /// Adopts the first of `candidates` that fails in the same way, and returns its index.
    fn adopt_first_failing(&mut self, candidates: impl IntoIterator<Item = RunConfig>) -> Option<usize> {
        // Skip invalid membership changes: they never complete, which looks like any other stall.
        let is_new = |(_, other): &(usize, RunConfig)| {
            *other != self.config
                && self.is_in_scope(other)
                && !self.rejected.contains(other)
                && other.check_changes().is_ok()
        };
        let (indexes, mut candidates): (Vec<usize>, Vec<RunConfig>) =
            candidates.into_iter().enumerate().filter(is_new).unzip();
        let (tried, found) = self.trials.first_that_fails(candidates.clone(), &self.cause);
        self.tried += tried;
        let Some((index, Report { cause: Some(cause), simulated, .. })) = found else {
            self.rejected.append(&mut candidates);
            return None;
        };
        (self.config, self.cause, self.at) = (candidates.swap_remove(index), cause, simulated);
        self.rejected.clear();
        (self.tell)(Standing { size: Size::of_run(&self.config), tried: self.tried });
        Some(indexes[index])
    }
}

/// Returns the indexes of the faults, from the one that starts last to the one that starts first.
fn latest_first(config: &RunConfig) -> impl Iterator<Item = usize> + use<> {
    let mut indexes: Vec<usize> = config.listed_faults().map(|(index, _)| index).collect();
    indexes.order_by_key(|index| config.plan[*index].at);
    indexes.into_iter().rev()
}

#[cfg(test)]
mod tests;
