//! Continues a saved world with other future faults, exactly as a run from the start would.

use std::sync::Arc;

use chronon_core::kernel::ChrApplication;

use super::fork::FAULT_PLACES;
use super::{Item, World};
use crate::config::Setup;
use crate::time::WorldTime;
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns true if the next event is in the fault phase, and later than all past ones.
    pub(crate) fn can_replan(&self) -> bool {
        let is_ahead = |at: WorldTime| at > self.now && at.as_nanos() < self.config.faults_ns;
        self.config.forks.is_empty() && self.agenda.next_at().is_some_and(is_ahead)
    }

    /// Returns the world that a run of `setup` has at this moment. Returns `None` unless `setup`
    /// differs only in faults that have not begun.
    pub(crate) fn replan(&self, setup: &Setup) -> Option<Self> {
        let now = self.now;
        let past = |setup: &Setup| {
            let mut past = setup.clone();
            // A fault that has begun is known by its index, so it must keep that too.
            let begun = past.plan.iter().rposition(|fault| fault.at <= now);
            past.plan.truncate(begun.map_or(0, |last| last + 1));
            past
        };
        if !self.can_replan() || setup.plan.len() as u64 > FAULT_PLACES || past(setup) != past(&self.config) {
            return None;
        }
        let mut world = self.clone();
        if !world.echoes.replan(setup.plan.iter().filter(|fault| fault.at > now)) {
            return None;
        }
        world.config = Arc::new(setup.clone());
        world.agenda.retain(0, |item| !matches!(item, Item::Fault(_)));
        world.put_faults(|at| at > now);
        Some(world)
    }
}
