//! Plans the founding of a self-managed cluster, and the enrolment of a machine with an empty disk.
//!
//! One command adds the new node, and marks a stopped one that has its address as leaving. Neither step could go
//! first on three nodes: the address is taken, and the old node is needed. A repeated command changes nothing, so a
//! late one cannot dismiss a running node.
//!
//! The catalog refuses an id that is in the map with another address, or that is not above the highest that has
//! left. The machine then proposes another.

use chronon_core::types::{Hash, Nanos, NodeId};
use chronon_db::catalog::access::{AccessCommand, Identity};
use chronon_db::placement::{Change, Map, NodeState, PlacementCommand};

use super::PlanError;

/// A machine that asks to join.
#[derive(Clone, Debug)]
pub struct Applicant {
    /// Its peer address.
    pub address: String,
    pub zone: Option<String>,
    /// The highest id that the catalog has named as used.
    pub last_used: Option<NodeId>,
}

impl Applicant {
    /// Returns the machine's id, and the change that enrols it. A node that has had its address is replaced.
    pub fn plan(&self, map: &Map, is_up: impl Fn(NodeId) -> bool) -> Result<(NodeId, Change), PlanError> {
        let mut staying = map.nodes.iter().filter(|(_, entry)| entry.state != NodeState::Leaving);
        let holder = staying.rfind(|(_, entry)| entry.address == self.address);
        let last = map.nodes.keys().copied().chain(self.last_used).max();
        let next = NodeId::new(last.map_or(1, |last| last.get().saturating_add(1)));
        let (node, replaces) = match holder {
            Some((holder, _)) if is_up(*holder) => return Err(PlanError::HolderIsUp(*holder)),
            // An earlier attempt was interrupted. A node gets no replica before it has confirmed an assignment.
            Some((holder, entry)) if entry.confirmed == 0 && map.held_by(*holder).next().is_none() => {
                (*holder, None)
            }
            Some((holder, _)) => (next, Some(*holder)),
            None => (next, None),
        };
        Ok((node, Change::Enrol { node, address: self.address.clone(), zone: self.zone.clone(), replaces }))
    }
}

/// Returns the commands that turn access control on in a cluster that has served no client yet.
pub fn founding_access(admin_token: Hash) -> [AccessCommand; 2] {
    // Brokers rely on another access command before `Enable`. This one changes only the revision.
    [AccessCommand::DeleteIdentity { name: String::new() }, AccessCommand::Enable { hash: admin_token }]
}

/// Returns the commands that turn placement on in such a cluster, which has one node and `groups` groups.
pub fn founding_placement(node: NodeId, groups: u64) -> [PlacementCommand; 2] {
    let change = Change::Configure {
        replicas: Some(1),
        replicas_per_node: None,
        replace_after: None,
        move_rate: None,
        zones: Vec::new(),
    };
    [PlacementCommand::GuardAccess, PlacementCommand::Change { change, nodes: vec![node], groups }]
}

/// Returns the command that stores a join token. It is an administrator's, because a node may do everything.
pub fn join_token_command(hash: Hash, lifetime: Nanos) -> AccessCommand {
    let name = JOIN_IDENTITY.to_owned();
    AccessCommand::AddToken { hash, name, identity: Some(Identity::admin()), lifetime: Some(lifetime) }
}

pub(crate) const JOIN_IDENTITY: &str = "join";
