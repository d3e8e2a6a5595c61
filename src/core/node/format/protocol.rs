//! The versions of the peer protocol, and the version that introduced each feature of a link.
//!
//! | Version | Adds |
//! |---|---|
//! | 2 | Heartbeats carry the newest supported schema. |
//! | 3 | Nodes exchange the addresses on which they serve clients. |
//! | 4 | Replicas compare digests. |
//! | 5 | Nodes compare their groups' protocols in the handshake. Messages are as in 4, in frames of kind 2. |
//! | 6 | Messages are as in `tagged.rs`. A frame of kind 22 has the sender's node token. |
//!
//! The frame header and the hello are the same in all versions. The dialler sends its newest version, and the
//! answer uses the newest that both support.

use crate::codec::frame::ProtocolVersion;

/// The protocol of one peer link, on which the two hellos agree.
///
/// The released [`ProtocolVersion`] ends at 4 and cannot grow. A later number stands only in the header
/// of a hello, and a later layout has a frame kind of its own.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PeerProtocol(u16);

/// An ability that a link has only if both of its nodes have it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum LinkFeature {
    /// Each node announces its address for client requests.
    RequestAddresses,
    /// The nodes compare their groups' consensus protocols in the handshake.
    Profiles,
    /// Raft's messages have their own kind, and every message has optional fields.
    TaggedMessages,
    /// Each node announces its node token, and its broker presents tokens at the requests port.
    NodeTokens,
}

impl PeerProtocol {
    /// The newest protocol of this build.
    pub const NEWEST: Self = Self(6);

    /// Returns the newest protocol shared with a peer that supports the versions from 1 to `number`.
    pub fn shared(number: u16) -> Option<Self> {
        (number > 0).then_some(Self(number.min(Self::NEWEST.0)))
    }

    /// Returns true if a link of this protocol has `feature`.
    #[inline]
    pub fn has(self, feature: LinkFeature) -> bool {
        let first_version = match feature {
            LinkFeature::RequestAddresses => 3,
            LinkFeature::Profiles => 5,
            LinkFeature::TaggedMessages | LinkFeature::NodeTokens => 6,
        };
        self.0 >= first_version
    }

    /// Returns the number in the header of a hello.
    pub fn number(self) -> u16 {
        self.0
    }

    /// Returns the version in the header of every frame after the hello.
    #[inline]
    pub fn frame_version(self) -> ProtocolVersion {
        ProtocolVersion::shared(self.0).expect("a protocol's number is at least 1")
    }

    /// Returns the version of the link's messages, which the log shows. Version 5 has those of 4.
    pub fn message_version(self) -> u16 {
        if self.has(LinkFeature::TaggedMessages) { self.0 } else { self.frame_version().number() }
    }
}

impl From<ProtocolVersion> for PeerProtocol {
    #[inline]
    fn from(version: ProtocolVersion) -> Self {
        Self(version.number())
    }
}
