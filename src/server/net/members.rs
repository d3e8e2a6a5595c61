//! The nodes that belong to the cluster, as far as this node knows. Only their certificates and node tokens carry rights.
//!
//! A list of members needs no memory of those that have left. A node that lags refuses a new member until it has
//! caught up, which takes only peer links.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};

use chronon_core::types::NodeId;
use chronon_wire::status::StatusReport;

/// Clones share the list. It is empty while the node recovers, and serves only its status.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members(Arc<RwLock<BTreeSet<NodeId>>>);

impl Members {
    /// Takes the members of the node's groups, and the nodes of the placement map.
    pub(crate) fn follow(&self, report: &StatusReport, mapped: impl Iterator<Item = NodeId>) {
        let in_groups = report.groups.iter().flat_map(|group| &group.members);
        let mut nodes: BTreeSet<NodeId> =
            in_groups.map(|member| NodeId::new(member.node)).chain(mapped).collect();
        if !nodes.is_empty() {
            // The holder of this node's key has its disk too.
            nodes.insert(NodeId::new(report.node));
            *self.0.write().unwrap_or_else(PoisonError::into_inner) = nodes;
        }
    }

    pub(crate) fn are_known(&self) -> bool {
        !self.0.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    pub(crate) fn excludes(&self, node: NodeId) -> bool {
        let nodes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        !nodes.is_empty() && !nodes.contains(&node)
    }

    /// Fails with the reason if the certificate of `node` carries no rights.
    pub(crate) fn check(&self, node: NodeId) -> Result<(), String> {
        if self.excludes(node) {
            return Err(format!(
                "node {node} is no member of the cluster, so its certificate has no rights; use that of a member or an \
                 administrator"
            ));
        }
        Ok(())
    }
}
