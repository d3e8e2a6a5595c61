//! Transfers of snapshots and archive chunks between nodes.

pub(super) mod chunk;
pub(super) mod peer_rotation;
pub(super) mod snapshot;
