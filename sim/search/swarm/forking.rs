//! A share of a swarm's time for other futures of its runs.
//!
//! A run that reaches a mark which few runs of the swarm have passed is kept as it is at that moment. When it has held to its end,
//! futures of that moment are run, as long as the swarm's forks have taken less than their share of all steps. What a seed is
//! found by then hangs on the seeds before it; its failure replays by itself.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::{Mark, Marks};

use crate::config::Ahead;
use crate::record::marks::MarkCounts;
use crate::run::{Report, Simulation};
use crate::workload::Workload;
use crate::world::World;

/// What the threads of a swarm share.
pub(super) struct Forking {
    percent: u64,
    so_far: Mutex<SoFar>,
}

#[derive(Default)]
struct SoFar {
    /// How many runs passed each mark.
    runs: MarkCounts,
    /// Steps that futures may still take.
    credit: i64,
}

impl Forking {
    /// Forks that take so much of all steps.
    pub(super) fn new(percent: u8) -> Self {
        Self { percent: u64::from(percent), so_far: Mutex::default() }
    }

    /// Runs a seed, and futures of its rarest moment if there is credit; the report of the first that fails, or of the run itself.
    pub(super) fn run<A, W>(&self, simulation: &Simulation<A, W>, seed: u64) -> Report
    where
        A: ChrApplication,
        W: Workload<A>,
    {
        let began = Instant::now();
        let mut world = match simulation.begin(simulation.config_of_seed(seed), Vec::new(), false) {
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
            report.marks.reached().for_each(|(mark, _)| so_far.runs.hit(mark));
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

/// Watches a run for marks that few have passed.
struct Watch<A: ChrApplication, W> {
    /// How many runs passed each mark before this one.
    known: MarkCounts,
    passed: MarkCounts,
    /// The step to look at next.
    next: u64,
    /// The moment that reached the rarest one, and by how many runs that was passed.
    rarest: Option<(u64, World<A, W>)>,
}

impl<A: ChrApplication, W: Workload<A>> Watch<A, W> {
    fn look(&mut self, world: &World<A, W>) {
        // The end of the first moment with so many steps: by these it is found again.
        if world.steps() < self.next || !world.is_between_moments() {
            return;
        }
        self.next = world.steps() + LOOK_STEPS;
        let now = world.marks();
        let is_new = |mark: &Mark| now.of(*mark) > 0 && self.passed.of(*mark) == 0;
        let rarest = Mark::ALL.iter().filter(|mark| is_new(mark)).map(|mark| self.known.of(*mark)).min();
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

/// Steps between two looks at the marks.
const LOOK_STEPS: u64 = 64;

#[cfg(test)]
mod tests {
    use super::Forking;
    use crate::config::Ahead;
    use crate::forgetful::failing;

    #[test]
    fn a_future_that_fails_is_what_its_seed_is_reported_by_and_runs_again() {
        let (simulation, _) = failing();
        let forking = Forking::new(50);
        let reports = (1..=100).map(|seed| forking.run(&simulation, seed));
        let report = reports.into_iter().find(|report| report.cause.is_some() && report.future.is_some());
        let report = report.expect("of some seed only a future fails");
        let config = simulation.config_of_seed(report.seed);
        let future = report.future.expect("a future");
        let config = simulation.config_of_future(config, future, Ahead::Drawn).expect("a run that goes on");
        let again = simulation.run(config, None);
        assert_eq!((again.hash, again.cause), (report.hash, report.cause));
    }
}
