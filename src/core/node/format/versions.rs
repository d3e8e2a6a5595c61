//! Encodes and decodes messages between nodes for the protocol versions up to 4.
//!
//! Two nodes use the older of their versions, so that a cluster can be upgraded one node at a time.
//! A released version's encoding never changes. When a message changes, its old layout stays in
//! this module. `versions/` holds the expected bytes of each kind of message.

use alloc::vec::Vec;

use crate::codec::frame::ProtocolVersion;
use crate::codec::wire::{DecodeDerive, Encode, EncodeDerive, Encoder, error};
use crate::codec::{self, CodecError};
use crate::consensus::GroupMessage;
use crate::engine::{ChunkPiece, SnapshotChunk, Witnessed};
use crate::node::{ChunkGone, ClockBeat, GroupBeat, Heartbeat, PeerMessage, RequestChunk, RequestSnapshot};
use crate::types::{BootId, GroupId};

impl PeerMessage {
    /// Returns true if `version` can encode this message. Other messages are not sent to a peer of
    /// that version.
    pub fn is_known_to(&self, version: ProtocolVersion) -> bool {
        version >= ProtocolVersion::V4 || !matches!(self, Self::Digests(_))
    }
}

/// A message paired with the protocol version in which to encode it. The version must support the
/// message.
#[derive(Clone, Copy, Debug)]
pub struct Worded<'a>(pub ProtocolVersion, pub &'a PeerMessage);

impl Encode for Worded<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        let Self(version, message) = *self;
        match version {
            ProtocolVersion::V1 => MessageV1::try_from(message.clone())?.encode(encoder),
            ProtocolVersion::V2 | ProtocolVersion::V3 | ProtocolVersion::V4 => message.encode(encoder),
        }
    }
}

/// Decodes one message in the given version. It must span all of `bytes`.
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid message.
pub fn read_message(version: ProtocolVersion, bytes: &[u8]) -> Result<PeerMessage, CodecError> {
    match version {
        ProtocolVersion::V1 => codec::decode::<MessageV1>(bytes).map(PeerMessage::from),
        ProtocolVersion::V2 | ProtocolVersion::V3 | ProtocolVersion::V4 => codec::decode(bytes),
    }
}

/// Decodes a list of messages in the given version. It must span all of `bytes`.
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid list.
pub fn read_messages(version: ProtocolVersion, bytes: &[u8]) -> Result<Vec<PeerMessage>, CodecError> {
    match version {
        ProtocolVersion::V1 => codec::decode::<Vec<MessageV1>>(bytes)
            .map(|messages| messages.into_iter().map(PeerMessage::from).collect()),
        ProtocolVersion::V2 | ProtocolVersion::V3 | ProtocolVersion::V4 => codec::decode(bytes),
    }
}

#[derive(EncodeDerive, DecodeDerive)]
#[bincode(crate = "crate::codec::wire")]
enum MessageV1 {
    Heartbeat(HeartbeatV1),
    Group { group: GroupId, body: GroupMessage },
    RequestSnapshot(RequestSnapshot),
    SnapshotChunk(SnapshotChunk),
    RequestChunk(RequestChunk),
    ChunkPiece(ChunkPiece),
    ChunkGone(ChunkGone),
}

/// A version 1 heartbeat, which has no `schema` field.
#[derive(EncodeDerive, DecodeDerive)]
#[bincode(crate = "crate::codec::wire")]
struct HeartbeatV1 {
    boot: BootId,
    sequence: u64,
    heard_boot: BootId,
    heard_sequence: u64,
    witnessed: Witnessed,
    flush: u64,
    full: bool,
    clock: ClockBeat,
    groups: Vec<GroupBeat>,
}

impl TryFrom<PeerMessage> for MessageV1 {
    type Error = error::EncodeError;

    fn try_from(message: PeerMessage) -> Result<Self, Self::Error> {
        Ok(match message {
            PeerMessage::Heartbeat(beat) => Self::Heartbeat(beat.into()),
            PeerMessage::Group { group, body } => Self::Group { group, body },
            PeerMessage::RequestSnapshot(request) => Self::RequestSnapshot(request),
            PeerMessage::SnapshotChunk(chunk) => Self::SnapshotChunk(chunk),
            PeerMessage::RequestChunk(request) => Self::RequestChunk(request),
            PeerMessage::ChunkPiece(piece) => Self::ChunkPiece(piece),
            PeerMessage::ChunkGone(gone) => Self::ChunkGone(gone),
            PeerMessage::Digests(_) => {
                return Err(error::EncodeError::Other("protocol version 1 has no digests"));
            }
        })
    }
}

impl From<MessageV1> for PeerMessage {
    fn from(message: MessageV1) -> Self {
        match message {
            MessageV1::Heartbeat(beat) => Self::Heartbeat(beat.into()),
            MessageV1::Group { group, body } => Self::Group { group, body },
            MessageV1::RequestSnapshot(request) => Self::RequestSnapshot(request),
            MessageV1::SnapshotChunk(chunk) => Self::SnapshotChunk(chunk),
            MessageV1::RequestChunk(request) => Self::RequestChunk(request),
            MessageV1::ChunkPiece(piece) => Self::ChunkPiece(piece),
            MessageV1::ChunkGone(gone) => Self::ChunkGone(gone),
        }
    }
}

impl From<Heartbeat> for HeartbeatV1 {
    fn from(beat: Heartbeat) -> Self {
        let Heartbeat {
            boot,
            sequence,
            heard_boot,
            heard_sequence,
            witnessed,
            flush,
            full,
            schema: _,
            clock,
            groups,
        } = beat;
        Self { boot, sequence, heard_boot, heard_sequence, witnessed, flush, full, clock, groups }
    }
}

impl From<HeartbeatV1> for Heartbeat {
    fn from(beat: HeartbeatV1) -> Self {
        let HeartbeatV1 { boot, sequence, heard_boot, heard_sequence, witnessed, flush, full, clock, groups } =
            beat;
        let schema = None;
        Self { boot, sequence, heard_boot, heard_sequence, witnessed, flush, full, schema, clock, groups }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use super::{Worded, read_message, read_messages};
    use crate::codec::encode;
    use crate::codec::frame::ProtocolVersion;
    use crate::node::PeerMessage;

    /// For each version, lines that hold a message in the text notation and its encoding in hex.
    const GOLDEN: [(ProtocolVersion, &str); 4] = [
        (ProtocolVersion::V1, include_str!("versions/1.txt")),
        (ProtocolVersion::V2, include_str!("versions/2.txt")),
        // Version 3 adds no message between nodes.
        (ProtocolVersion::V3, include_str!("versions/2.txt")),
        (ProtocolVersion::V4, concat!(include_str!("versions/2.txt"), include_str!("versions/4.txt"))),
    ];

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn released_message_encodings_never_change() {
        for (version, lines) in GOLDEN {
            for line in lines.lines() {
                let (words, bytes) = line.rsplit_once(' ').expect("each line has a message and its encoding");
                let message: PeerMessage = words.parse().expect("a message");
                let said = encode(&Worded(version, &message));
                assert_eq!(hex(&said), bytes, "{version:?} {words}");
                assert_eq!(read_message(version, &said), Ok(message.clone()));
                let twice = encode(&[Worded(version, &message), Worded(version, &message)].to_vec());
                assert_eq!(read_messages(version, &twice), Ok([message.clone(), message].to_vec()));
            }
        }
    }
}
