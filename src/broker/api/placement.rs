//! Calls about the placement of consensus groups on nodes.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::placement::Change;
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
