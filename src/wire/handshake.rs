//! The peer handshake, in which two nodes agree on a version and compare their consensus protocols.
//!
//! ```text
//! dialler  -- HELLO, its newest version --------->  acceptor
//! dialler  <---- HELLO, shared version; PROFILE --  acceptor
//! dialler  -- PROFILE --------------------------->  acceptor
//! ```
//!
//! Only the header of a hello carries a number above 4, so `ProtocolVersion` has no variant for it.
//! A node that is offered less than `PeerProtocol::OLDEST` sends a `REFUSAL` in place of its profile.

use chronon_core::codec::frame::{FRAME_HEADER_BYTES, ProtocolVersion};
use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
use chronon_core::types::{GroupId, NodeId, Protocol};

use crate::protocol::{HELLO, Hello, write_one};

/// Frame kind of [`Profile`].
pub const PROFILE: u16 = 16;
/// Frame kind of a peer's node token.
pub const NODE_TOKEN: u16 = 22;
/// The version of a hello that only asks who listens at an address. It gets an answer, but never a link.
pub const PROBE_VERSION: u16 = 5;

/// A node's consensus settings.
#[derive(Clone, Debug, Default, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Profile {
    /// The protocol of each of its groups.
    pub groups: Vec<(GroupId, Protocol)>,
    /// The host and port of its `RaftService`. A wildcard host stands for its host as a peer.
    pub raft_address: Option<String>,
}

/// The reason why two nodes of one cluster must exchange no messages.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Incompatible {
    #[error(
        "node {peer} runs a release before 0.3.0 (peer protocol {version}), with which later builds do not link; \
         stop all nodes and start the new build, or first upgrade the cluster to 0.3.0"
    )]
    TooOld { peer: NodeId, version: u16 },
    #[error(
        "node {peer} was formatted with {theirs} for group {group}, and this node with {own}; format the \
         newer of the two again, with the --consensus and --consensus-group flags of the cluster"
    )]
    Protocols { peer: NodeId, group: GroupId, own: Protocol, theirs: Protocol },
}

impl Profile {
    /// Checks that every group that both nodes have runs the same protocol on both.
    pub fn check(&self, peer: NodeId, other: &Self) -> Result<(), Incompatible> {
        self.groups.iter().try_for_each(|&(group, own)| {
            match other.groups.iter().find(|(id, theirs)| *id == group && *theirs != own) {
                Some(&(_, theirs)) => Err(Incompatible::Protocols { peer, group, own, theirs }),
                None => Ok(()),
            }
        })
    }
}

/// Appends a hello that offers the versions up to `version`.
pub fn write_offer(version: u16, hello: &Hello, out: &mut Vec<u8>) {
    let start = out.len();
    write_one(ProtocolVersion::LATEST, HELLO, hello, out);
    let (fields, checksum) = out[start..][..FRAME_HEADER_BYTES].split_at_mut(CHECKSUM_AT);
    fields[VERSION_AT..][..2].copy_from_slice(&version.to_le_bytes());
    checksum.copy_from_slice(&crc32c::crc32c(fields).to_le_bytes());
}

/// Returns the version of the hello at the start of `stream`, without verifying the frame.
pub fn offered_version(stream: &[u8]) -> Option<u16> {
    stream.get(VERSION_AT..)?.first_chunk().copied().map(u16::from_le_bytes)
}

/// Offsets in a frame's header.
const VERSION_AT: usize = 4;
const CHECKSUM_AT: usize = 16;
