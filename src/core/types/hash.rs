//! BLAKE3 hashes, used for payloads, headers, flushes and state digests.

use core::fmt;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::notation::{Notation, NotationError, Scanner, from_hex};

/// A 32-byte BLAKE3 hash.
#[derive(Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Hash([u8; 32]);

impl Hash {
    /// The placeholder for an absent hash.
    pub const ZERO: Self = Self([0; 32]);

    /// Wraps the bytes of an existing hash.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self(*blake3::hash(bytes).as_bytes())
    }

    /// Hashes the concatenation of `pieces`.
    pub fn of_pieces(pieces: &[&[u8]]) -> Self {
        // Setting up a hasher takes about as long as hashing one block.
        if pieces.iter().map(|piece| piece.len()).sum::<usize>() <= JOINED_BYTES_MAX {
            let mut joined = [0; JOINED_BYTES_MAX];
            let mut end = 0;
            for piece in pieces {
                joined[end..end + piece.len()].copy_from_slice(piece);
                end += piece.len();
            }
            return Self::of(&joined[..end]);
        }
        let mut hasher = blake3::Hasher::new();
        for piece in pieces {
            hasher.update(piece);
        }
        Self(*hasher.finalize().as_bytes())
    }

    /// Returns the hash's bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// An incremental hasher.
#[derive(Clone, Debug, Default)]
pub struct Hasher(blake3::Hasher);

impl Hasher {
    /// Appends `piece` to the input.
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// Returns the hash of the input so far.
    pub fn finish(&self) -> Hash {
        Hash(*self.0.finalize().as_bytes())
    }
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, ..] = self.0;
        write!(f, "{a:02x}{b:02x}{c:02x}{d:02x}")
    }
}

impl Notation for Hash {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in self.0 {
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        let here = scanner.clone();
        let bytes = from_hex(scanner.run(|c| c.is_ascii_hexdigit()));
        bytes.and_then(|b| b.try_into().ok()).map(Self).ok_or_else(|| here.error("64 hex digits"))
    }
}

notation_text!(Hash);

/// Pieces up to this total size are concatenated and hashed in one call.
const JOINED_BYTES_MAX: usize = 2 * blake3::BLOCK_LEN;
