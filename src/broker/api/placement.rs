//! Calls about the placement of consensus groups on nodes.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_db::placement::Change;
pub use chronon_status::placement::{PlacedGroup, PlacedNode, PlacementReport, PlannedMove};

/// Reports the nodes, the holders of each group, and the running and planned moves.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribePlacement;

/// Records an operator's change in the catalog. It does not wait for the moves that follow.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ChangePlacement {
    pub change: Change,
}

/// The partitions that a call may leave out while their consensus groups are down.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub enum Coverage {
    /// None. The call fails instead.
    Whole,
    /// The caller has stated no wish, and may know nothing of outages. The call leaves out partitions only if
    /// such a caller would neither miss an event nor get one twice.
    #[default]
    Safe,
    /// All that are down. The caller reads their ids in the answer.
    Partial,
}
