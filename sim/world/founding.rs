//! Adds the groups that placement founds to the world and its oracles.

use std::sync::Arc;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::View;

use super::World;
use super::brokers::Brokers;
use super::execution::Execution;
use super::members::Memberships;
use crate::oracle::Observed;
use crate::record::chronicle::Founded;
use crate::record::trace::Entity;
use crate::words::Words;
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Starts to check the groups that the catalog has just founded.
    pub(super) fn note_founded_groups(&mut self) {
        let founded = self.brokers.as_mut().map(Brokers::take_founded).unwrap_or_default();
        if founded.is_empty() {
            return;
        }
        let first = self.groups.len();
        for (init, protocol) in founded {
            self.trace.note(
                self.now,
                Entity::World,
                "found",
                [init.group.get().into(), 0],
                format_args!("group {}", init.group),
            );
            let words = Words::new(W::describe, std::slice::from_ref(&init));
            self.executions.push(Execution::new(
                self.application.clone(),
                self.workload.invariant(&init),
                words,
                &init,
                &self.config,
            ));
            self.memberships.push(Memberships::new(&init));
            self.operators.push(false);
            self.views.push(View::new(0));
            self.protocols.set(init.group, protocol);
            if let Some(chronicle) = &mut self.chronicle {
                chronicle.founded.push(Founded { at: self.now, init: init.clone(), protocol });
            }
            Arc::make_mut(&mut self.groups).push(init);
        }
        let limits = &self.config.limits;
        let timeouts = &self.config.timeouts;
        self.oracles.see_protocols(&self.protocols);
        self.oracles.see(
            self.now,
            &Observed::Begin { nodes: &self.nodes, groups: &self.groups[first..], limits, timeouts },
        );
    }
}
