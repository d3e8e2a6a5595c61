//! Message framing for byte streams: a length, a kind and two checksums in front of each body.
//!
//! ```text
//! 0   magic "CHRN"        4 bytes
//! 4   protocol version    u16
//! 6   kind                u16, the type of the body
//! 8   body length         u32, at most BODY_BYTES_MAX
//! 12  body checksum       u32, CRC32C
//! 16  header checksum     u32, CRC32C of bytes 0..16
//! 20  body
//! ```
//!
//! The header is the same in all protocol versions. A reader verifies its checksum before it trusts
//! the length, so that a flipped bit cannot make it wait for bytes that never arrive.

use alloc::vec::Vec;

use bytes::{Buf, Bytes, BytesMut};

use super::BODY_BYTES_MAX;

/// Size of a frame's header, in bytes.
pub const FRAME_HEADER_BYTES: usize = 20;

/// The versions that a frame's header may state. Clients write 1, and peers 4. Only a hello states a higher number,
/// which is a `PeerProtocol`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ProtocolVersion {
    /// The version of the requests protocol.
    V1,
    /// No node writes it.
    V2,
    /// No node writes it.
    V3,
    /// The version of the frames on a peer link.
    V4,
}

impl ProtocolVersion {
    /// All versions, oldest first.
    pub const ALL: [Self; 4] = [Self::V1, Self::V2, Self::V3, Self::V4];
    /// The newest version that this build supports.
    pub const LATEST: Self = Self::V4;

    /// Returns the version with this number, if this build supports it.
    pub fn of(number: u16) -> Option<Self> {
        Self::ALL.into_iter().find(|version| version.number() == number)
    }

    /// Returns the newest version shared with a peer that supports versions up to `number`.
    pub fn shared(number: u16) -> Option<Self> {
        Self::ALL.into_iter().rfind(|version| version.number() <= number)
    }

    /// Returns the number used in frame headers.
    pub const fn number(self) -> u16 {
        match self {
            Self::V1 => 1,
            Self::V2 => 2,
            Self::V3 => 3,
            Self::V4 => 4,
        }
    }
}

const MAGIC: [u8; 4] = *b"CHRN";

/// A framing error. The rest of the stream cannot be trusted, so close it.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FrameError {
    /// The stream does not use Chronon's protocol.
    #[error("not a chronon frame: it begins with {found:02x?}, not with \"CHRN\"")]
    Magic {
        /// The four bytes found.
        found: [u8; 4],
    },
    /// The peer uses an unsupported protocol version.
    #[error("frame of protocol version {found}; this build speaks {} to {}", ProtocolVersion::ALL[0].number(), ProtocolVersion::LATEST.number())]
    Version {
        /// The version found.
        found: u16,
    },
    /// The header was corrupted in transit.
    #[error("frame header checksum is wrong")]
    HeaderChecksum,
    /// The body was corrupted in transit.
    #[error("frame body checksum is wrong")]
    BodyChecksum,
    /// The body length exceeds the limit.
    #[error("frame body of {bytes} bytes; at most {BODY_BYTES_MAX} are allowed")]
    TooLong {
        /// The length the header claims.
        bytes: u32,
    },
}

/// A frame read from a stream.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Frame {
    /// The protocol version of the body.
    pub version: ProtocolVersion,
    /// The type of the body, as defined by the layer above.
    pub kind: u16,
    /// The body, its checksum verified.
    pub body: Bytes,
}

/// Appends a frame that contains `body` to `out`.
///
/// # Panics
/// If `body` is longer than [`BODY_BYTES_MAX`]. Senders must enforce that limit.
pub fn write_frame(version: ProtocolVersion, kind: u16, body: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    out.extend_from_slice(body);
    seal_frame(version, kind, &mut out[start..]);
}

/// Fills in a frame's header in place. `frame` must be [`FRAME_HEADER_BYTES`] reserved bytes
/// followed by the body.
///
/// # Panics
/// If the body is longer than [`BODY_BYTES_MAX`], or `frame` is shorter than a header.
pub fn seal_frame(version: ProtocolVersion, kind: u16, frame: &mut [u8]) {
    let (header, body) = frame.split_at_mut(FRAME_HEADER_BYTES);
    assert!(body.len() <= BODY_BYTES_MAX, "a frame body must not exceed {BODY_BYTES_MAX} bytes");
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    header[..4].copy_from_slice(&MAGIC);
    header[4..6].copy_from_slice(&version.number().to_le_bytes());
    header[6..8].copy_from_slice(&kind.to_le_bytes());
    header[8..12].copy_from_slice(&length.to_le_bytes());
    header[12..16].copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
    let checksum = crc32c::crc32c(&header[..16]);
    header[16..].copy_from_slice(&checksum.to_le_bytes());
}

/// Removes the next frame from the front of `stream`. Returns `None` if the frame is incomplete.
///
/// # Errors
/// [`FrameError`]. The stream is left unchanged.
pub fn read_frame(stream: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    cut_frame(stream, ProtocolVersion::of)
}

/// Reads a frame like [`read_frame`], but also accepts newer protocol versions.
///
/// Use it for bodies that have the same encoding in all versions, such as the handshake. The
/// returned version is the newest that both sides support, and the one to reply in.
///
/// # Errors
/// [`FrameError`]. The stream is left unchanged.
pub fn read_timeless_frame(stream: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    cut_frame(stream, ProtocolVersion::shared)
}

/// Returns the size of the frame that `stream` begins with, if its header is there and valid.
pub fn frame_bytes(stream: &[u8]) -> Option<usize> {
    let (_, _, length, _) = parse_header(stream.first_chunk()?).ok()?;
    Some(FRAME_HEADER_BYTES + usize::try_from(length).ok().filter(|length| *length <= BODY_BYTES_MAX)?)
}

fn cut_frame(
    stream: &mut BytesMut,
    spoken: fn(u16) -> Option<ProtocolVersion>,
) -> Result<Option<Frame>, FrameError> {
    let Some((header, _)) = stream.split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return Ok(None);
    };
    let (version, kind, length, body_checksum) = parse_header(header)?;
    let version = spoken(version).ok_or(FrameError::Version { found: version })?;
    let length_usize = usize::try_from(length).unwrap_or(usize::MAX);
    if length_usize > BODY_BYTES_MAX {
        return Err(FrameError::TooLong { bytes: length });
    }
    if stream.len() < FRAME_HEADER_BYTES + length_usize {
        return Ok(None);
    }
    let body = &stream[FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + length_usize];
    if crc32c::crc32c(body) != body_checksum {
        return Err(FrameError::BodyChecksum);
    }
    stream.advance(FRAME_HEADER_BYTES);
    Ok(Some(Frame { version, kind, body: stream.split_to(length_usize).freeze() }))
}

/// Verifies a header and returns its version, kind, body length and body checksum.
fn parse_header(header: &[u8; FRAME_HEADER_BYTES]) -> Result<(u16, u16, u32, u32), FrameError> {
    let [m0, m1, m2, m3, v0, v1, k0, k1, l0, l1, l2, l3, b0, b1, b2, b3, h0, h1, h2, h3] = *header;
    let found = [m0, m1, m2, m3];
    if found != MAGIC {
        return Err(FrameError::Magic { found });
    }
    if crc32c::crc32c(&header[..16]) != u32::from_le_bytes([h0, h1, h2, h3]) {
        return Err(FrameError::HeaderChecksum);
    }
    let version = u16::from_le_bytes([v0, v1]);
    let kind = u16::from_le_bytes([k0, k1]);
    let length = u32::from_le_bytes([l0, l1, l2, l3]);
    Ok((version, kind, length, u32::from_le_bytes([b0, b1, b2, b3])))
}
