//! The versions of the peer protocol, and the choice of one for a link.
//!
//! The frame header and the hello are the same in all versions. The dialler sends its newest version, and the
//! answer uses the newest that both support. That number stands only in the header of a hello, so a later layout
//! of messages needs a frame kind of its own.

use crate::codec::frame::ProtocolVersion;

/// The protocol of one peer link, on which the two hellos agree.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PeerProtocol(u16);

impl PeerProtocol {
    /// The oldest protocol of this build, which is the newest of release 0.3.0.
    pub const OLDEST: Self = Self(6);
    /// The newest protocol of this build.
    pub const NEWEST: Self = Self(6);
    /// The version in the header of every frame after the hello.
    pub const FRAME_VERSION: ProtocolVersion = ProtocolVersion::V4;

    /// Returns the protocol for a peer whose newest version is `offer`, or `None` if that peer is too old.
    pub fn shared(offer: u16) -> Option<Self> {
        (offer >= Self::OLDEST.0).then_some(Self(offer.min(Self::NEWEST.0)))
    }

    /// Returns the number in the header of a hello.
    pub fn number(self) -> u16 {
        self.0
    }
}
