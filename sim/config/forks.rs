//! Forks in a configuration: points after which a run follows another branch of its seed.

use super::kafka::suits_kafka;
use super::staged::draw_staged;
use super::{Fork, Setup};
use crate::faults::plan::PlanShape;
use crate::faults::plan::draw::draw_plan;
use crate::faults::plan::kind::{Fault, sort_plan};
use crate::random::Randomness;

/// The source of the faults after a fork.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Ahead {
    /// The branch draws new faults.
    Drawn,
    /// The planned faults remain, as in a scenario.
    Planned,
    /// No new faults start. Active ones run their course.
    Nothing,
}

impl Setup {
    /// Returns the timed faults that `branch` of the seed draws for this cluster.
    pub(crate) fn plan_of_branch(&self, branch: u64) -> Vec<Fault> {
        let nodes = self.nodes.len() as u32;
        let clients = self.client_ids().len() as u32;
        let shape = PlanShape { nodes, clients, until_ns: self.faults_ns };
        let mut plan = draw_plan(&Randomness::new(self.seed, branch), shape);
        if self.groups.iter().any(|init| self.changes_members_of(init.group)) {
            // The set of nodes that can detect a lost disk is known only while the membership is
            // fixed.
            plan.retain(|fault| !fault.what.loses_a_disk());
        }
        plan
    }

    /// Adds `fork`, drops any fork that is not earlier, and chooses the later faults according to
    /// `ahead`.
    pub(crate) fn fork(&mut self, fork: Fork, ahead: Ahead) {
        self.forks.retain(|known| known.at < fork.at);
        self.forks.push(fork);
        let mut later = match ahead {
            Ahead::Drawn => self.draw_after_fork(fork.branch),
            Ahead::Planned => return,
            Ahead::Nothing => Vec::new(),
        };
        if self.groups.iter().any(|init| self.changes_members_of(init.group)) {
            // A disk loss that the operator answers with a membership change happens in every
            // branch.
            later.extend(self.plan.iter().filter(|fault| fault.what.loses_a_disk()).cloned());
        }
        if self.broker.is_some() {
            // So does an upgrade, because users wait for its end.
            later.extend(self.plan.iter().filter(|fault| fault.what.installs()).cloned());
        }
        later.retain(|fault| fault.at > fork.at);
        sort_plan(&mut later);
        // Faults that have begun are identified by their index, so they stay in place.
        self.plan.retain(|fault| fault.at <= fork.at);
        self.plan.extend(later);
    }

    fn draw_after_fork(&self, branch: u64) -> Vec<Fault> {
        let mut plan = self.plan_of_branch(branch);
        if let Some(broker) = &self.broker {
            // The only intact copy of an entry must not be on a node that leaves.
            let keeps_copies = match &broker.placement {
                Some(placement) => placement.keeps_copies(),
                None => !broker.remove_node && broker.node_changes.is_empty(),
            };
            plan.retain(|fault| !fault.what.installs() && (keeps_copies || fault.what.keeps_data()));
            plan.retain(|fault| broker.kafka.is_empty() || suits_kafka(fault));
        }
        plan.extend(draw_staged(&Randomness::new(self.seed, branch), self));
        plan
    }
}
