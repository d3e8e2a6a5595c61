//! Forks a world: continues it from one moment with different randomness.
//!
//! ```text
//! seed, branch 0 ----------*---------------> the original run
//!                          |- branch 1 ----> other delays, losses, torn writes, requests and faults
//!                          '- branch 2 ----> others again
//! ```
//!
//! A fork keeps the past: disks, logs, messages in flight, active faults, and the entropy that
//! nodes drew at boot. It also keeps the fault budget. The seed alone decides which copies of an
//! entry may be corrupted, or two branches together could destroy them all.

use std::sync::Arc;

use chronon_core::kernel::ChrApplication;

use super::{Item, World};
use crate::config::{Ahead, Fork};
use crate::random::Randomness;
use crate::record::trace::Entity;
use crate::time::WorldTime;
use crate::workload::Workload;

/// The places that the agenda reserves for faults. [`World::replan`] may need more than the plan has.
pub(super) const FAULT_PLACES: u64 = 1 << 16;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Continues as `branch` after the current moment. Records the fork in the configuration, so
    /// that running that from the start reproduces it.
    pub fn fork(&mut self, branch: u64, ahead: Ahead) {
        let config = Arc::make_mut(&mut self.config);
        config.fork(Fork { at: self.now, branch }, ahead);
        self.forked = config.forks.len() - 1;
    }

    /// Takes each fork whose moment has passed.
    pub(super) fn fork_when_due(&mut self) {
        while let Some(Fork { at, branch }) = self.config.forks.get(self.forked).copied()
            && self.agenda.next_at().is_some_and(|next| next > at)
        {
            self.forked += 1;
            self.trace.note(self.now, Entity::World, "fork", [branch, 0], format_args!("branch {branch}"));
            self.draw_from(Randomness::new(self.config.seed, branch));
            self.agenda.retain(0, |item| !matches!(item, Item::Fault(_)));
            self.expect_faults();
        }
    }

    /// Makes every part of the world draw from `randomness`.
    fn draw_from(&mut self, randomness: Randomness) {
        self.randomness = randomness;
        self.net.branch(randomness);
        self.sinks.branch(randomness);
        self.machines.iter_mut().for_each(|machine| machine.disk.branch(randomness));
        self.sessions.iter_mut().for_each(|session| session.branch(randomness));
    }

    /// Schedules the faults that begin after the last fork and no later than the next one.
    pub(super) fn expect_faults(&mut self) {
        let config = Arc::clone(&self.config);
        let (before, from) = config.forks.split_at(self.forked);
        let after = before.last().map(|fork| fork.at);
        let until = from.first().map(|fork| fork.at);
        let is_ahead = |at| after.is_none_or(|after| at > after) && until.is_none_or(|until| at <= until);
        self.echoes.prepare(config.plan.iter().filter(|fault| is_ahead(fault.at)), self.randomness);
        self.fault_order = self.agenda.reserve(FAULT_PLACES.max(config.plan.len() as u64));
        self.put_faults(is_ahead);
    }

    /// Schedules the faults whose start time `is_ahead` accepts, at their reserved places.
    pub(super) fn put_faults(&mut self, is_ahead: impl Fn(WorldTime) -> bool) {
        let faults = self.config.listed_faults().filter(|(_, fault)| is_ahead(fault.at));
        for (sequence, (index, fault)) in (self.fault_order..).zip(faults) {
            self.agenda.put_as(sequence, fault.at, Item::Fault(index));
        }
    }
}

#[cfg(test)]
mod tests {

    use chronon_core::collections::sorted::Order as _;

    use crate::config::{Ahead, Setup};
    use crate::oracle;
    use crate::random::Randomness;
    use crate::standard::{Standard, StandardWorkload};
    use crate::time::{SECOND, WorldTime};
    use crate::world::World;

    fn world(config: Setup) -> World<Standard, StandardWorkload> {
        World::of_run(config, Standard, StandardWorkload::default(), oracle::all(), false)
            .expect("the cluster configuration is valid")
    }

    /// Returns the world of a seed after 20 seconds.
    fn moment(seed: u64) -> World<Standard, StandardWorkload> {
        let mut world = world(Setup::of_seed(seed, &["bank", "register"]));
        world.run_until(WorldTime::from_nanos(20 * SECOND));
        world
    }

    #[test]
    fn a_fork_equals_a_full_run_of_its_configuration() {
        for (seed, ahead) in [(3, Ahead::Drawn), (4, Ahead::Planned), (5, Ahead::Nothing), (6, Ahead::Drawn)]
        {
            let moment = moment(seed);
            let mut hashes: Vec<_> = [1, 2]
                .into_iter()
                .map(|branch| {
                    let mut fork = moment.clone();
                    fork.fork(branch, ahead);
                    // Fork the fork too.
                    fork.run_until(WorldTime::from_nanos(30 * SECOND));
                    fork.fork(branch + 2, ahead);
                    let mut whole = world(fork.run_config().clone());
                    fork.run();
                    whole.run();
                    assert_eq!(
                        (fork.failure(), whole.failure()),
                        (None, None),
                        "seed {seed}, branch {branch}"
                    );
                    assert_eq!(fork.trace_hash(), whole.trace_hash(), "seed {seed}, branch {branch}");
                    fork.trace_hash()
                })
                .collect();
            let mut unforked = moment;
            unforked.run();
            hashes.push(unforked.trace_hash());
            hashes.order();
            hashes.dedup();
            assert_eq!(hashes.len(), 3, "seed {seed}: the forks must differ");
        }
    }

    #[test]
    fn no_part_keeps_the_randomness_of_another_branch() {
        let mut world = moment(3);
        let parts = |world: &World<Standard, StandardWorkload>| {
            let disks: Vec<_> = world.machines.iter().map(|machine| &machine.disk).collect();
            format!("{:?} {:?} {:?} {:?} {disks:?}", world.randomness, world.net, world.sinks, world.sessions)
        };
        let root = |branch| format!("{:?}", Randomness::new(3, branch));
        let count = |world: &_, branch| parts(world).matches(&root(branch)).count();
        let copies = count(&world, 0);
        assert_eq!(copies, 3 + world.machines.len() + world.sessions.len());
        world.fork(1, Ahead::Nothing);
        world.step();
        assert_eq!((count(&world, 0), count(&world, 1)), (0, copies));
    }
}
