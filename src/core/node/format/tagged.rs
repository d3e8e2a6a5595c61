//! The layout of a message on a peer link. `tagged.txt` has the bytes of each kind.
//!
//! ```text
//! kind            u8
//! body            the encoding of that kind's value
//! fields length   u32
//! fields          tagged optional fields, as in `codec::fields`
//! ```
//!
//! A body never changes, and has no length, so entries go straight into the frame in one pass. New data
//! becomes a field; each kind has its own tags, and none is assigned yet. A field with an odd tag may go
//! to any peer. An even tag or a new kind needs a new `PeerProtocol`, because an older reader refuses it.
//!
//! The kinds are 0 heartbeat, 1 VSR, 2 snapshot request, 3 snapshot chunk, 4 archive request, 5 archive piece, 6
//! archive chunk gone, 7 digests and 8 Raft. For kinds 1 and 8, the body begins with a group as `u32`. Raft groups
//! use kind 1 for reads and repair, which the two protocols share.
//!
//! The frame has kind 20. Its body is a count as `u64`, and then the messages.

use alloc::format;
use alloc::string::ToString;

use crate::codec::fields::Fields;
use crate::codec::wire::error::{DecodeError, EncodeError};
use crate::codec::wire::{Decode, Decoder, Encode, Encoder, Reader};
use crate::consensus::GroupMessage;
use crate::node::io::PeerMessage;

/// A message in this layout.
pub(super) struct Tagged(pub(super) PeerMessage);

impl Encode for Tagged {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match &self.0 {
            PeerMessage::Heartbeat(beat) => (HEARTBEAT, beat).encode(encoder),
            PeerMessage::Group { group, body: GroupMessage::Vsr(body) } => (VSR, group, body).encode(encoder),
            PeerMessage::Group { group, body: GroupMessage::Raft(body) } => {
                (RAFT, group, body).encode(encoder)
            }
            PeerMessage::RequestSnapshot(request) => (REQUEST_SNAPSHOT, request).encode(encoder),
            PeerMessage::SnapshotChunk(chunk) => (SNAPSHOT_CHUNK, chunk).encode(encoder),
            PeerMessage::RequestChunk(request) => (REQUEST_CHUNK, request).encode(encoder),
            PeerMessage::ChunkPiece(piece) => (CHUNK_PIECE, piece).encode(encoder),
            PeerMessage::ChunkGone(gone) => (CHUNK_GONE, gone).encode(encoder),
            PeerMessage::Digests(digests) => (DIGESTS, digests).encode(encoder),
        }?;
        let fields_length = 0_u32;
        fields_length.encode(encoder)
    }
}

impl Decode<()> for Tagged {
    fn decode<D: Decoder<Context = ()>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let message = match u8::decode(decoder)? {
            HEARTBEAT => PeerMessage::Heartbeat(Decode::decode(decoder)?),
            VSR => PeerMessage::Group {
                group: Decode::decode(decoder)?,
                body: GroupMessage::Vsr(Decode::decode(decoder)?),
            },
            RAFT => PeerMessage::Group {
                group: Decode::decode(decoder)?,
                body: GroupMessage::Raft(Decode::decode(decoder)?),
            },
            REQUEST_SNAPSHOT => PeerMessage::RequestSnapshot(Decode::decode(decoder)?),
            SNAPSHOT_CHUNK => PeerMessage::SnapshotChunk(Decode::decode(decoder)?),
            REQUEST_CHUNK => PeerMessage::RequestChunk(Decode::decode(decoder)?),
            CHUNK_PIECE => PeerMessage::ChunkPiece(Decode::decode(decoder)?),
            CHUNK_GONE => PeerMessage::ChunkGone(Decode::decode(decoder)?),
            DIGESTS => PeerMessage::Digests(Decode::decode(decoder)?),
            kind => {
                return Err(DecodeError::OtherString(format!(
                    "message kind {kind} is unknown to this version"
                )));
            }
        };
        let length = usize::try_from(u32::decode(decoder)?).unwrap_or(usize::MAX);
        let reader = decoder.reader();
        let Some(fields) = reader.peek_read(length).map(Fields::new) else {
            return Err(DecodeError::UnexpectedEnd { additional: length });
        };
        fields.finish().map_err(|error| DecodeError::OtherString(error.to_string()))?;
        reader.consume(length);
        Ok(Self(message))
    }
}

const HEARTBEAT: u8 = 0;
pub(super) const VSR: u8 = 1;
const REQUEST_SNAPSHOT: u8 = 2;
const SNAPSHOT_CHUNK: u8 = 3;
const REQUEST_CHUNK: u8 = 4;
const CHUNK_PIECE: u8 = 5;
const CHUNK_GONE: u8 = 6;
const DIGESTS: u8 = 7;
pub(super) const RAFT: u8 = 8;
