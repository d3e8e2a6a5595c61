//! Runs candidates from saved worlds instead of from step 0.
//!
//! Most candidates differ from the previous one only in late faults. The runner saves worlds along
//! each run, and starts the next run from the latest one that the two have in common.

use std::time::Instant;

use chronon_core::kernel::ChrApplication;

use crate::config::Setup;
use crate::run::{Report, Simulation};
use crate::time::WorldTime;
use crate::workload::Workload;
use crate::world::World;

/// The runner of one thread. Worlds cannot be shared, because an application's state need not be
/// `Send`.
pub(super) struct Checkpoints<'a, A: ChrApplication, W> {
    simulation: &'a Simulation<A, W>,
    /// Worlds of the latest run, oldest first.
    saved: Vec<World<A, W>>,
}

impl<'a, A: ChrApplication, W: Workload<A>> Checkpoints<'a, A, W> {
    pub(super) fn new(simulation: &'a Simulation<A, W>) -> Self {
        Self { simulation, saved: Vec::new() }
    }

    /// Runs `setup` until it ends or `is_over` returns true.
    pub(super) fn run(&mut self, setup: &Setup, is_over: &dyn Fn() -> bool) -> Report {
        let mut world = match self.resume(setup) {
            Some(world) => world,
            None => match self.simulation.begin(setup.clone(), Vec::new(), false) {
                Ok(world) => world,
                Err(report) => return *report,
            },
        };
        let last_fault = setup.plan.iter().map(|fault| fault.at).max().unwrap_or(WorldTime::ZERO);
        let spacing = last_fault.as_nanos() / SAVED_MAX + 1;
        let mut due = world.now().after(spacing);
        world.run_while(Instant::now(), &mut None, |world| {
            if (due..last_fault).contains(&world.now()) && world.can_replan() && world.failure().is_none() {
                due = world.now().after(spacing);
                self.saved.push(world.clone());
            }
            !is_over()
        })
    }

    /// Returns the latest saved world from which `setup` can continue, and drops the later ones.
    fn resume(&mut self, setup: &Setup) -> Option<World<A, W>> {
        loop {
            match self.saved.last()?.replan(setup) {
                Some(world) => return Some(world),
                None => self.saved.pop(),
            };
        }
    }
}

/// Number of worlds that one run saves at most.
const SAVED_MAX: u64 = 12;

#[cfg(test)]
mod tests {
    use super::Checkpoints;
    use crate::config::Search;
    use crate::standard;
    use crate::time::SECOND;

    #[test]
    fn a_resumed_run_equals_a_run_from_the_start() {
        for (seed, search) in
            (1..).zip([Search::Consensus, Search::Consensus, Search::Cluster, Search::Cluster])
        {
            let simulation = standard::searching(search);
            let mut whole = simulation.setup_of_seed(seed);
            whole.faults_ns = 12 * SECOND;
            whole.operations_min = 0;
            whole.changes.clear();
            whole.plan.retain(|fault| fault.at.as_nanos() < 11 * SECOND);
            let late = whole
                .plan
                .iter()
                .position(|fault| !fault.what.is_staged() && fault.at.as_nanos() > 5 * SECOND);
            let without = whole.with_faults(|place| Some(place) != late);
            let mut runner = Checkpoints::new(&simulation);
            runner.run(&whole, &|| false);
            // The first removes a fault, and the second brings it back.
            for setup in [without, whole] {
                assert!(runner.resume(&setup).is_some(), "seed {seed}");
                let resumed = runner.run(&setup, &|| false);
                let fresh = simulation.run(setup, None);
                assert_eq!((resumed.hash, resumed.counts), (fresh.hash, fresh.counts), "seed {seed}");
            }
        }
    }
}
