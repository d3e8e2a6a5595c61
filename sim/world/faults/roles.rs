//! Replaces the roles in a fault with the nodes that hold them when the fault begins.

use chronon_core::collections::sorted::Order as _;
use chronon_core::kernel::ChrApplication;
use chronon_core::node;
use chronon_core::types::NodeId;

use crate::env::net::Endpoint;
use crate::faults::plan::kind::FaultKind;
use crate::faults::roles::{Part, Role};
use crate::workload::Workload;
use crate::world::World;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns `planned` with nodes in place of its roles, or the reason to skip it.
    pub(super) fn resolve_fault(&mut self, planned: &FaultKind) -> Result<FaultKind, String> {
        let mut what = planned.clone();
        let roles: Vec<Role> = what.nodes_mut().into_iter().filter_map(|node| Role::of(*node)).collect();
        if roles.is_empty() {
            return Ok(what);
        }
        // The other side of `from = ["primary"]` lists all nodes. A holder counts only as its role.
        let holders: Vec<Endpoint> =
            roles.iter().filter_map(|role| self.holder(*role)).map(Endpoint::Node).collect();
        if let Some(links) = what.links_mut() {
            links.retain(|(from, to)| !holders.contains(from) && !holders.contains(to));
        }
        self.resolve_roles(what.nodes_mut())?;
        if let Some(links) = what.links_mut() {
            links.retain(|(from, to)| from != to);
            links.order();
            links.dedup();
            if links.is_empty() {
                return Err("both ends of its links are the same node".to_owned());
            }
        }
        Ok(what)
    }

    /// Records in the chronicle which nodes hold the roles of the fault at `index` of the plan.
    pub(super) fn record_holders(&mut self, index: usize) {
        if self.chronicle.is_none() {
            return;
        }
        let mut what = self.config.plan[index].what.clone();
        let mut holders = Vec::new();
        for role in what.nodes_mut().into_iter().filter_map(|node| Role::of(*node)) {
            let text = self.holder(role).map(|node| format!("node {node} is {}", role.phrase()));
            let text = text.filter(|text| !holders.contains(text));
            holders.extend(text);
        }
        if let Some(chronicle) = self.chronicle.as_mut().filter(|_| !holders.is_empty()) {
            chronicle.holders.insert(index, holders.join(", "));
        }
    }

    /// Replaces each role among `nodes` with its holder. Fails if a role has none.
    fn resolve_roles(&mut self, nodes: Vec<&mut NodeId>) -> Result<(), String> {
        let mut told = Vec::new();
        for node in nodes {
            let Some(role) = Role::of(*node) else { continue };
            *node = self
                .holder(role)
                .ok_or_else(|| format!("no running node is {} at that time", role.phrase()))?;
            if !told.contains(&role) {
                told.push(role);
                self.trace.remark(self.now, format_args!("hits node {node} as {}", role.phrase()));
            }
        }
        Ok(())
    }

    fn holder(&self, role: Role) -> Option<NodeId> {
        let group = role.group.or(self.config.groups.first().map(|init| init.group))?;
        let replicas = self.machines.iter().filter_map(|machine| {
            let status =
                machine.process.as_ref()?.status.groups.iter().find(|status| status.group == group)?;
            Some((machine.node, status))
        });
        let with = |role| replicas.filter(move |(_, status)| status.role == role);
        let found = match role.part {
            // A primary that is cut off or paused may not know of its successor.
            Part::Primary => with(node::Role::Primary).max_by_key(|(_, status)| status.view),
            Part::Backup => with(node::Role::Backup).min_by_key(|(node, _)| *node),
        };
        found.map(|(node, _)| node)
    }
}
