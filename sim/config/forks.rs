//! Runs that go on as another branch of their seed.

use super::{Fork, WorldConfig};
use crate::faults::plan::{Fault, PlanShape, draw_plan};
use crate::random::Randomness;

/// What goes wrong from outside after a fork.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Ahead {
    /// What the branch draws.
    Drawn,
    /// What was planned: somebody wrote it down.
    Planned,
    /// Nothing more than what is at work.
    Nothing,
}

impl WorldConfig {
    /// The faults that a branch of the seed draws for this cluster.
    pub fn plan_of_branch(&self, branch: u64) -> Vec<Fault> {
        let (nodes, clients) = (self.nodes.len() as u32, self.client_ids().len() as u32);
        let shape = PlanShape { nodes, clients, until_ns: self.faults_ns };
        let mut plan = draw_plan(&Randomness::new(self.seed, branch), shape);
        if self.groups.iter().any(|init| self.changes_members_of(init.group)) {
            // Who can tell that a disk was lost is known while the members stay.
            plan.retain(|fault| !fault.what.loses_a_disk());
        }
        plan
    }

    /// From now on the run is one that goes on as `fork` says.
    pub fn fork(&mut self, fork: Fork, ahead: Ahead) {
        self.forks.retain(|known| known.at < fork.at);
        self.forks.push(fork);
        let mut later = match ahead {
            Ahead::Drawn => self.plan_of_branch(fork.branch),
            Ahead::Planned => return,
            Ahead::Nothing => Vec::new(),
        };
        if self.groups.iter().any(|init| self.changes_members_of(init.group)) {
            // A loss that the operator answers by a change of members comes in every branch.
            later.extend(self.plan.iter().filter(|fault| fault.what.loses_a_disk()).cloned());
            later.sort_by_key(|fault| fault.at);
        }
        later.retain(|fault| fault.at > fork.at);
        // What has begun is known by its place.
        self.plan.retain(|fault| fault.at <= fork.at);
        self.plan.extend(later);
    }
}
