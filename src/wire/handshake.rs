//! The peer handshake since version 5, in which two nodes compare their consensus protocols.
//!
//! ```text
//! dialler  -- HELLO, its newest version --------->  acceptor
//! dialler  <---- HELLO, shared version; PROFILE --  acceptor
//! dialler  -- PROFILE --------------------------->  acceptor
//! ```
//!
//! Only the header of a hello carries a number above 4, so `ProtocolVersion` has no variant for it.
//! An older node reads such a hello as one of its own version and answers in that version. Below
//! version 5, no profiles follow.

use chronon_core::codec::frame::{FRAME_HEADER_BYTES, ProtocolVersion};
use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
use chronon_core::types::{GroupId, NodeId, Protocol};

use crate::protocol::{HELLO, Hello, write_one};

/// Frame kind of [`Profile`].
pub const PROFILE: u16 = 16;
/// Frame kind of a batch of peer messages since version 6.
pub const TAGGED_MESSAGES: u16 = 20;
/// Frame kind of a peer's node token, since version 6.
pub const NODE_TOKEN: u16 = 22;
/// The first version of the handshake that has profiles, and of the nodes that know Raft.
pub const PROFILE_VERSION: u16 = 5;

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
        "node {peer} runs a release without Raft (peer protocol {version}), and group {group} uses Raft; \
         upgrade node {peer} and format it like this node, or format every node with --consensus vsr"
    )]
    NoRaft { peer: NodeId, version: u16, group: GroupId },
    #[error(
        "node {peer} was formatted with {theirs} for group {group}, and this node with {own}; format the \
         newer of the two again, with the --consensus and --consensus-group flags of the cluster"
    )]
    Protocols { peer: NodeId, group: GroupId, own: Protocol, theirs: Protocol },
}

impl Profile {
    /// Checks a peer whose `version` has no profiles.
    pub fn check_older(&self, peer: NodeId, version: ProtocolVersion) -> Result<(), Incompatible> {
        match self.groups.iter().find(|(_, protocol)| *protocol != Protocol::Vsr) {
            Some(&(group, _)) => Err(Incompatible::NoRaft { peer, version: version.number(), group }),
            None => Ok(()),
        }
    }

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

/// Appends a hello that offers to exchange profiles.
pub fn write_hello(hello: &Hello, out: &mut Vec<u8>) {
    write_offer(PROFILE_VERSION, hello, out);
}

/// Returns true if the hello at the start of `stream` offers to exchange profiles.
pub fn offers_profile(stream: &[u8]) -> bool {
    offered_version(stream).is_some_and(|version| version >= PROFILE_VERSION)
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
