//! Log entries. Each has a payload and a fixed-size header that is hash-chained to the previous
//! entry.
//!
//! Header layout, with little-endian integers:
//!
//! ```text
//! 0    own hash        32  blake3 of bytes 32..176
//! 32   parent hash     32  own hash of the previous entry
//! 64   payload hash    32  blake3 of the payload
//! 96   zero            32
//! 128  view            u64 in which the entry was first prepared; it never changes
//! 136  op              u64
//! 144  timestamp       u64 consensus time, ns
//! 152  group           u32
//! 156  payload length  u32
//! 160  kind            u8; 9 for a change of a run
//! 161  zero            15
//! ```

use bytes::Bytes;

use crate::codec::wire::{self, de, enc, error};
use crate::codec::{ByteReader, Truncated};
use crate::types::numbers::COUNT_MAX;
use crate::types::{Blob, GroupId, Hash, Op, Timestamp, View};

/// Size of an entry header in bytes.
pub const ENTRY_HEADER_BYTES: usize = 176;
const UNUSED: [u8; 32] = [0; 32];

/// The type of an entry's payload.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EntryKind {
    /// Op 0, derived from the group's bootstrap parameters.
    Genesis,
    /// A batch of client commands.
    Commands,
    /// A wake-up that the application asked for.
    Wakeup,
    /// The results of side effect attempts.
    SideEffects,
    /// An operator's request to skip an event that the application cannot execute.
    Skip,
    /// The activation of a later application schema.
    Activation,
    /// A new membership. This is the last entry of its epoch.
    Membership,
    /// An operator's request to retry a dead-lettered side effect.
    Redrive,
    /// An operator's request to delete a dead-lettered side effect.
    Discard,
}

impl EntryKind {
    const fn code(self) -> u8 {
        match self {
            Self::Genesis => 0,
            Self::Commands => 1,
            Self::Wakeup => 2,
            Self::SideEffects => 3,
            Self::Skip => 4,
            Self::Activation => 5,
            Self::Membership => 6,
            Self::Redrive => 7,
            Self::Discard => 8,
        }
    }

    fn from_code(code: u8) -> Result<Self, EntryError> {
        match code {
            0 => Ok(Self::Genesis),
            1 => Ok(Self::Commands),
            2 => Ok(Self::Wakeup),
            3 => Ok(Self::SideEffects),
            4 => Ok(Self::Skip),
            5 => Ok(Self::Activation),
            6 => Ok(Self::Membership),
            7 => Ok(Self::Redrive),
            8 => Ok(Self::Discard),
            code => Err(EntryError::Kind { code }),
        }
    }
}

notation_enum!(EntryKind {
    "genesis" => Genesis,
    "commands" => Commands,
    "wakeup" => Wakeup,
    "side-effects" => SideEffects,
    "skip" => Skip,
    "activation" => Activation,
    "membership" => Membership,
    "redrive" => Redrive,
    "discard" => Discard,
});

/// The kinds that a header can have. [`EntryKind`] is released, and cannot grow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum StoredKind {
    Released(EntryKind),
    /// A change of a sorted run, which changes no reply.
    Run,
}

impl From<EntryKind> for StoredKind {
    fn from(kind: EntryKind) -> Self {
        Self::Released(kind)
    }
}

impl StoredKind {
    const RUN_CODE: u8 = 9;

    const fn code(self) -> u8 {
        match self {
            Self::Released(kind) => kind.code(),
            Self::Run => Self::RUN_CODE,
        }
    }

    fn from_code(code: u8) -> Result<Self, EntryError> {
        if code == Self::RUN_CODE { Ok(Self::Run) } else { EntryKind::from_code(code).map(Self::Released) }
    }
}

/// The reason bytes could not be decoded as an entry.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum EntryError {
    /// The input is shorter than a header.
    #[error("entry ends early")]
    Truncated,
    /// The header does not match its own hash.
    #[error("entry header checksum is wrong")]
    HeaderHash,
    /// The payload does not match the hash or length in the header.
    #[error("entry payload checksum is wrong")]
    PayloadHash,
    /// The view, op or timestamp exceeds 2^62, which no running system reaches.
    #[error("a view, op or timestamp beyond 2^62")]
    OutOfRange,
    /// The reserved header bytes are not zero.
    #[error("bytes 96 to 127 of an entry header are not zero")]
    Unused,
    /// This build does not know the entry's kind.
    #[error("unknown entry kind {code}")]
    Kind {
        /// The code found.
        code: u8,
    },
}

impl From<Truncated> for EntryError {
    fn from(_: Truncated) -> Self {
        Self::Truncated
    }
}

/// The header of a log entry. Its hash is always valid, because a header can only be created by
/// computing or verifying that hash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EntryHeader {
    hash: Hash,
    parent: Hash,
    payload_hash: Hash,
    view: View,
    op: Op,
    timestamp: Timestamp,
    group: GroupId,
    payload_bytes: u32,
    kind: StoredKind,
}

impl EntryHeader {
    /// Returns the header's hash. It identifies this entry and, through the chain, all earlier
    /// ones.
    pub fn hash(&self) -> Hash {
        self.hash
    }

    /// Returns the hash of the previous entry.
    pub fn parent(&self) -> Hash {
        self.parent
    }

    /// Returns the hash of the payload.
    pub fn payload_hash(&self) -> Hash {
        self.payload_hash
    }

    /// Returns the view in which the entry was first prepared.
    pub fn view(&self) -> View {
        self.view
    }

    /// Returns the entry's position in the log.
    pub fn op(&self) -> Op {
        self.op
    }

    /// Returns the entry's consensus time.
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// Returns the group that the entry belongs to.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the type of the payload. An entry that [changes a run](Self::changes_run) is the primary's own, like a
    /// wake-up, and counts as one.
    pub fn kind(&self) -> EntryKind {
        match self.kind {
            StoredKind::Released(kind) => kind,
            StoredKind::Run => EntryKind::Wakeup,
        }
    }

    /// Returns true if the entry moves rows of the state to disk, or merges them there. It fires no timer, and changes
    /// no reply.
    pub fn changes_run(&self) -> bool {
        self.kind == StoredKind::Run
    }

    /// Returns the payload's length in bytes.
    pub fn payload_bytes(&self) -> u32 {
        self.payload_bytes
    }

    /// Returns true for an empty batch of commands, with which a Raft leader begins its term.
    pub fn is_noop(&self) -> bool {
        self.kind() == EntryKind::Commands && self.payload_bytes == 0
    }

    /// Returns true for a wake-up that sets the log's time back. Its payload is the earlier timestamp.
    pub fn resets_time(&self) -> bool {
        self.kind == StoredKind::Released(EntryKind::Wakeup) && self.payload_bytes > 0
    }

    /// Returns true if this entry's timestamp may follow `previous`.
    pub(crate) fn may_follow_time(&self, previous: Timestamp) -> bool {
        self.timestamp > previous || self.resets_time()
    }

    /// Encodes the header in its fixed binary layout.
    pub fn to_layout(&self) -> [u8; ENTRY_HEADER_BYTES] {
        let fields: [&[u8]; 10] = [
            self.hash.as_bytes(),
            self.parent.as_bytes(),
            self.payload_hash.as_bytes(),
            &UNUSED,
            &self.view.get().to_le_bytes(),
            &self.op.get().to_le_bytes(),
            &self.timestamp.as_nanos().to_le_bytes(),
            &self.group.get().to_le_bytes(),
            &self.payload_bytes.to_le_bytes(),
            &[self.kind.code()],
        ];
        let mut layout = [0; ENTRY_HEADER_BYTES];
        let mut at = 0;
        for field in fields {
            layout[at..at + field.len()].copy_from_slice(field);
            at += field.len();
        }
        layout
    }

    /// Decodes a header and verifies its hash.
    ///
    /// # Errors
    /// [`EntryError`] if the bytes are truncated, corrupt, or of an unknown kind.
    pub fn from_layout(bytes: &[u8]) -> Result<Self, EntryError> {
        let layout = bytes.get(..ENTRY_HEADER_BYTES).ok_or(EntryError::Truncated)?;
        let mut reader = ByteReader::new(layout);
        let hash = Hash::from_bytes(reader.array()?);
        if Hash::of(reader.rest()) != hash {
            return Err(EntryError::HeaderHash);
        }
        let parent = Hash::from_bytes(reader.array()?);
        let payload_hash = Hash::from_bytes(reader.array()?);
        if reader.array()? != UNUSED {
            return Err(EntryError::Unused);
        }
        let header = Self {
            hash,
            parent,
            payload_hash,
            view: View::new(reader.u64()?),
            op: Op::new(reader.u64()?),
            timestamp: Timestamp::from_nanos(reader.u64()?),
            group: GroupId::new(reader.u32()?),
            payload_bytes: reader.u32()?,
            kind: StoredKind::from_code(reader.u8()?)?,
        };
        let counts = [header.view.get(), header.op.get(), header.timestamp.as_nanos()];
        if counts.into_iter().all(|count| count <= COUNT_MAX) {
            Ok(header)
        } else {
            Err(EntryError::OutOfRange)
        }
    }

    /// Creates a header and computes its hash.
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument per field of the layout; only `types` calls it"
    )]
    pub(in crate::types) fn seal(
        group: GroupId,
        kind: impl Into<StoredKind>,
        view: View,
        op: Op,
        timestamp: Timestamp,
        payload_hash: Hash,
        parent: Hash,
        payload_bytes: u32,
    ) -> Self {
        let hash = Hash::ZERO;
        let kind = kind.into();
        let mut header = Self { hash, parent, payload_hash, view, op, timestamp, group, payload_bytes, kind };
        header.hash = Hash::of(&header.to_layout()[hash.as_bytes().len()..]);
        header
    }
}

/// A log entry: a header and the payload that matches it. Only [`Entry::next`] and verified
/// decoding create one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    header: EntryHeader,
    payload: Bytes,
}

impl Entry {
    /// Creates the entry that follows `parent` in its group's log.
    ///
    /// # Panics
    /// Panics if the payload's length exceeds `u32::MAX`. Callers enforce a much lower limit.
    pub fn next(
        parent: &EntryHeader,
        kind: EntryKind,
        view: View,
        timestamp: Timestamp,
        payload: Bytes,
    ) -> Self {
        Self::next_of_kind(parent, kind.into(), view, timestamp, payload)
    }

    pub(crate) fn next_of_kind(
        parent: &EntryHeader,
        kind: StoredKind,
        view: View,
        timestamp: Timestamp,
        payload: Bytes,
    ) -> Self {
        let payload_bytes = length_field(&payload);
        let group = parent.group;
        let op = parent.op.next();
        let hash = Hash::of(&payload);
        let header = EntryHeader::seal(group, kind, view, op, timestamp, hash, parent.hash, payload_bytes);
        Self { header, payload }
    }

    /// Creates an entry of commands without a parent. A journal can store it, but no replica
    /// accepts it.
    ///
    /// # Panics
    /// Panics if the payload's length exceeds `u32::MAX`.
    pub fn unchained(group: GroupId, view: View, op: Op, payload: Bytes) -> Self {
        Self::without_parent(EntryKind::Commands, (group, view, op), payload)
    }

    pub(crate) fn without_parent(
        kind: EntryKind,
        (group, view, op): (GroupId, View, Op),
        payload: Bytes,
    ) -> Self {
        let hash = Hash::of(&payload);
        let bytes = length_field(&payload);
        let header = EntryHeader::seal(group, kind, view, op, Timestamp::default(), hash, Hash::ZERO, bytes);
        Self { header, payload }
    }

    /// Combines a header with its payload, after verifying the payload.
    ///
    /// # Errors
    /// [`EntryError::PayloadHash`] if `payload` does not match the header.
    pub fn verified(header: EntryHeader, payload: Bytes) -> Result<Self, EntryError> {
        if Hash::of(&payload) != header.payload_hash || payload.len() != payload_length(&header) {
            return Err(EntryError::PayloadHash);
        }
        Ok(Self { header, payload })
    }

    /// Combines a header with a payload that is already known to match it.
    pub(crate) fn trusted(header: EntryHeader, payload: Bytes) -> Self {
        Self { header, payload }
    }

    /// Decodes an entry in its journal layout: the header, then the payload, with no trailing
    /// bytes.
    ///
    /// # Errors
    /// [`EntryError`] if the bytes are truncated, corrupt, or of an unknown kind.
    pub fn from_layout(bytes: &Bytes) -> Result<Self, EntryError> {
        let header = EntryHeader::from_layout(bytes)?;
        Self::verified(header, bytes.slice(ENTRY_HEADER_BYTES..))
    }

    /// Returns the header.
    pub fn header(&self) -> &EntryHeader {
        &self.header
    }

    /// Returns the payload.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Consumes the entry and returns its payload.
    pub fn into_payload(self) -> Bytes {
        self.payload
    }

    /// Returns the entry's position in the log.
    pub fn op(&self) -> Op {
        self.header.op
    }

    /// Returns the header's hash, which identifies the entry.
    pub fn hash(&self) -> Hash {
        self.header.hash
    }
}

fn length_field(payload: &Bytes) -> u32 {
    match u32::try_from(payload.len()) {
        Ok(bytes) => bytes,
        Err(_) => panic!("an entry payload must be under 4 GiB, not {} bytes", payload.len()),
    }
}

fn payload_length(header: &EntryHeader) -> usize {
    crate::types::usize_of(u64::from(header.payload_bytes))
}

fn refused(_: EntryError) -> error::DecodeError {
    error::DecodeError::Other("entry header or payload does not match its hash")
}

impl wire::Encode for EntryHeader {
    fn encode<E: enc::Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        wire::Encode::encode(&self.to_layout(), encoder)
    }
}

impl<C> wire::Decode<C> for EntryHeader {
    fn decode<D: de::Decoder<Context = C>>(decoder: &mut D) -> Result<Self, error::DecodeError> {
        let layout: [u8; ENTRY_HEADER_BYTES] = wire::Decode::decode(decoder)?;
        Self::from_layout(&layout).map_err(refused)
    }
}

wire::impl_borrow_decode!(EntryHeader);

impl wire::Encode for Entry {
    fn encode<E: enc::Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        wire::Encode::encode(&self.header, encoder)?;
        wire::Encode::encode(&Blob(self.payload.clone()), encoder)
    }
}

impl<C> wire::Decode<C> for Entry {
    fn decode<D: de::Decoder<Context = C>>(decoder: &mut D) -> Result<Self, error::DecodeError> {
        let header = wire::Decode::decode(decoder)?;
        let Blob(payload) = wire::Decode::decode(decoder)?;
        Self::verified(header, payload).map_err(refused)
    }
}

wire::impl_borrow_decode!(Entry);

/// Text notation of entries. It omits the header's own hash, which parsing recomputes.
mod text {
    use core::fmt;

    use super::{Blob, Entry, EntryHeader, EntryKind, Hash, StoredKind};
    use crate::types::notation::{Notation, NotationError, Scanner};

    impl Notation for StoredKind {
        fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            match self {
                Self::Released(kind) => kind.show(f),
                Self::Run => f.write_str("run"),
            }
        }
        fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
            if scanner.clone().expect("run").is_ok() {
                return scanner.expect("run").map(|()| Self::Run);
            }
            EntryKind::scan(scanner).map(Self::Released)
        }
    }

    impl Notation for EntryHeader {
        fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let Self { parent, payload_hash, view, op, timestamp, group, payload_bytes, kind, .. } = self;
            f.write_str("header")?;
            notation_fields!(f, group, kind, view, op, timestamp, payload_hash, payload_bytes, parent);
            Ok(())
        }
        fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
            scanner.expect("header{")?;
            let group = scanner.field("group")?;
            let kind: StoredKind = scanner.field("kind")?;
            let view = scanner.field("view")?;
            let op = scanner.field("op")?;
            let timestamp = scanner.field("timestamp")?;
            let payload_hash: Hash = scanner.field("payload_hash")?;
            let payload_bytes = scanner.field("payload_bytes")?;
            let parent = scanner.field("parent")?;
            scanner.expect("}")?;
            Ok(Self::seal(group, kind, view, op, timestamp, payload_hash, parent, payload_bytes))
        }
    }

    impl Notation for Entry {
        fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let header = &self.header;
            let payload = &Blob(self.payload.clone());
            f.write_str("entry")?;
            notation_fields!(f, header, payload);
            Ok(())
        }
        fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
            scanner.expect("entry{")?;
            let header = scanner.field("header")?;
            let here = scanner.clone();
            let Blob(payload) = scanner.field("payload")?;
            scanner.expect("}")?;
            Self::verified(header, payload).map_err(|_| here.error("the payload that the header names"))
        }
    }

    notation_text!(EntryHeader);
    notation_text!(Entry);
}
