//! Coverage-guided forking: spends a share of a swarm's steps on forks of rare moments.
//!
//! During a run, the world is cloned when it reaches a mark that few earlier runs reached. If the
//! run passes, forks of that clone run while forks have used less than their share of all steps.
//! The result of a seed then depends on the seeds before it, but each failure still replays on its
//! own.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use chronon_core::kernel::ChrApplication;

use crate::config::Ahead;
use crate::record::marks::{AnyMark, MarkCounts};
use crate::run::{Report, Simulation};
use crate::workload::Workload;
use crate::world::World;

/// The forking state that all threads of a swarm share.
pub(crate) struct Forking {
    percent: u64,
    so_far: Mutex<SoFar>,
}

#[derive(Default)]
struct SoFar {
    /// Number of runs that reached each mark.
    runs: MarkCounts,
    /// Number of steps that forks may still take.
    credit: i64,
}

impl Forking {
    /// Creates the state for forks that take `percent` of all steps.
    pub(crate) fn new(percent: u8) -> Self {
        Self { percent: u64::from(percent), so_far: Mutex::default() }
    }

    /// Runs a seed and, while there is credit, forks of its rarest moment. Returns the report of
    /// the first failing fork, or else of the run itself.
    pub(crate) fn run<A, W>(&self, simulation: &Simulation<A, W>, seed: u64) -> Report
    where
        A: ChrApplication,
        W: Workload<A>,
    {
        let began = Instant::now();
        let mut world = match simulation.begin(simulation.setup_of_seed(seed), Vec::new(), false) {
            Ok(world) => world,
            Err(report) => return *report,
        };
        let known = self.lock().runs.clone();
        let mut watch = Watch { known, passed: MarkCounts::default(), next: LOOK_STEPS, rarest: None };
        let mut report = world.run_while(began, &mut None, |world| {
            watch.look(world);
            true
        });
        drop(world);
        {
            let mut so_far = self.lock();
            so_far.runs.count_run(&report.marks);
            so_far.credit += signed(report.steps * self.percent / (100 - self.percent));
        }
        let Some((_, moment)) = watch.rarest.filter(|_| report.cause.is_none()) else { return report };
        for branch in 1.. {
            if self.lock().credit <= 0 {
                break;
            }
            let future = simulation.future(&moment, branch, Ahead::Drawn);
            self.lock().credit -= signed(future.steps - moment.steps());
            if future.cause.is_some() {
                return Report { wall: began.elapsed(), ..future };
            }
            report.marks.merge(&future.marks);
        }
        Report { wall: began.elapsed(), ..report }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, SoFar> {
        self.so_far.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tracker of the rarest mark that a run reaches.
struct Watch<A: ChrApplication, W> {
    /// Number of earlier runs that reached each mark.
    known: MarkCounts,
    passed: MarkCounts,
    /// The step of the next check.
    next: u64,
    /// The number of earlier runs that reached the rarest mark, and the world just after this run
    /// did.
    rarest: Option<(u64, World<A, W>)>,
}

impl<A: ChrApplication, W: Workload<A>> Watch<A, W> {
    fn look(&mut self, world: &World<A, W>) {
        // Clone only at the end of the first instant with this step count, so that a replay finds
        // the same point.
        if world.steps() < self.next || !world.is_between_moments() {
            return;
        }
        self.next = world.steps() + LOOK_STEPS;
        let now = world.marks();
        let is_new = |mark: &AnyMark| now.of_any(*mark) > 0 && self.passed.of_any(*mark) == 0;
        let rarest = AnyMark::all().filter(is_new).map(|mark| self.known.of_any(mark)).min();
        self.passed = now;
        if let Some(runs) = rarest
            && self.rarest.as_ref().is_none_or(|(known, _)| runs < *known)
        {
            self.rarest = Some((runs, world.clone()));
        }
    }
}

fn signed(steps: u64) -> i64 {
    i64::try_from(steps).unwrap_or(i64::MAX)
}

/// Number of steps between two checks of the marks.
const LOOK_STEPS: u64 = 64;

#[cfg(test)]
mod tests {
    use super::Forking;
    use crate::config::Ahead;
    use crate::forgetful::failing;

    #[test]
    fn a_failing_fork_is_reported_for_its_seed_and_reproduces() {
        let (simulation, _) = failing();
        let forking = Forking::new(50);
        let reports = (1..=100).map(|seed| forking.run(&simulation, seed));
        let report = reports.into_iter().find(|report| report.cause.is_some() && report.future.is_some());
        let report = report.expect("some seed fails only in a fork");
        let config = simulation.setup_of_seed(report.seed);
        let future = report.future.expect("the run is a fork");
        let config =
            simulation.run_of_fork(config, future, Ahead::Drawn).expect("the run reaches the fork step");
        let again = simulation.run(config, None);
        assert_eq!((again.hash, again.cause), (report.hash, report.cause));
    }
}
