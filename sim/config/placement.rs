//! The description of a run with placement: its settings, and the operator's changes of nodes.

use chronon_core::types::NodeId;

use super::Setup;
use crate::time::WorldTime;

/// The placement of the brokers' groups. A node that is not their voter starts outside the cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PlacementSetup {
    /// The time at which the operator turns placement on.
    pub at: WorldTime,
    /// The time at which the other users start. Topics use only the groups that exist then.
    pub users_at: WorldTime,
    /// The first replication factor.
    pub replicas: u32,
    /// The mean number of replicas on a node, up to which groups are founded.
    pub replicas_per_node: u32,
    /// The time after which a silent node is replaced.
    pub replace_after_ns: u64,
    /// The bytes a second at which a move copies an archive, or 0 for any rate.
    pub move_rate: u64,
    /// The number of zones. A node's zone is its id modulo this number.
    pub zones: u32,
    /// True to add a user who creates, writes and deletes topics with groups of their own.
    pub dedicated: bool,
    /// The number of publishers that send large events to a topic of their own without a pause.
    pub writers: u32,
    /// The changes, ordered by time.
    pub steps: Vec<(WorldTime, PlacementStep)>,
}

/// A change to a cluster with placement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum PlacementStep {
    /// The operator adds a node.
    Add(NodeId),
    /// The operator drains a node.
    Drain(NodeId),
    /// The operator cancels a drain.
    Resume(NodeId),
    /// The operator decommissions a node.
    Decommission(NodeId),
    /// A machine is lost for good, as soon as every group keeps a quorum without it.
    Destroy(NodeId),
    /// The operator changes the replication factor.
    Replicas(u32),
    /// A node joins as a self-managed one does. It takes the address of a node that is decommissioned at the same time.
    Enrol(NodeId),
    /// A node gets another address.
    Readdress(NodeId),
}

impl PlacementStep {
    /// Returns the node that the step concerns.
    pub fn node(self) -> Option<NodeId> {
        match self {
            Self::Add(node)
            | Self::Enrol(node)
            | Self::Readdress(node)
            | Self::Drain(node)
            | Self::Resume(node)
            | Self::Decommission(node)
            | Self::Destroy(node) => Some(node),
            Self::Replicas(_) => None,
        }
    }
}

impl PlacementSetup {
    pub(crate) fn zone_of(&self, node: NodeId) -> u64 {
        node.get() % u64::from(self.zones)
    }

    /// Returns the node whose place `node` takes when it first enrols.
    pub(crate) fn replaced_by(&self, node: NodeId) -> Option<NodeId> {
        let (enrolled_at, _) = self.steps.iter().find(|(_, step)| *step == PlacementStep::Enrol(node))?;
        self.steps.iter().find_map(|(at, step)| match step {
            PlacementStep::Decommission(former) if at == enrolled_at && *former != node => Some(*former),
            _ => None,
        })
    }

    /// Returns the highest replication factor of the run.
    pub(super) fn replicas_max(&self) -> u32 {
        let factors = self.steps.iter().filter_map(|(_, step)| match step {
            PlacementStep::Replicas(count) => Some(*count),
            _ => None,
        });
        factors.fold(self.replicas, u32::max)
    }

    /// Returns true if every group keeps three voters and their disks, so that corruption is survivable.
    pub(crate) fn keeps_copies(&self) -> bool {
        let spends = |step| matches!(step, PlacementStep::Destroy(_) | PlacementStep::Replicas(..3));
        self.replicas >= 3 && !self.steps.iter().any(|(_, step)| spends(*step))
    }

    /// Returns the placement for a `world` with fewer nodes.
    pub(super) fn within(&self, world: &Setup) -> Self {
        let mut smaller = self.clone();
        smaller.steps.retain(|(_, step)| step.node().is_none_or(|node| world.nodes.contains(&node)));
        smaller
    }
}
