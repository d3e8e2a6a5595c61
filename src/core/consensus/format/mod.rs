//! The envelope in which `RaftService`'s `Step` call and the Raft library carry Raft's messages.
//!
//! They know only [`VsrMessage`]. A Raft message is a [`VsrMessage::Entries`] there, whose first entry
//! is an envelope: an entry of kind `Genesis` that holds the message's fields. Log entries follow it
//! without being copied. A malformed envelope stays an `Entries` message. The replica drops that,
//! because no log accepts the kind.

use alloc::vec::Vec;

use bytes::Bytes;

use super::message::{GroupMessage, RaftMessage, VsrMessage};
use crate::codec;
use crate::codec::wire::{Decode, Decoder, Encode, Encoder, error, impl_borrow_decode};
use crate::types::{CommitIndex, Entry, EntryKind, View};

impl Encode for GroupMessage {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        match self {
            Self::Vsr(message) => message.encode(encoder),
            Self::Raft(message) => VsrMessage::from(message.clone()).encode(encoder),
        }
    }
}

impl<C> Decode<C> for GroupMessage {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, error::DecodeError> {
        VsrMessage::decode(decoder).map(Self::from)
    }
}

impl_borrow_decode!(GroupMessage);

impl From<VsrMessage> for GroupMessage {
    #[inline]
    fn from(message: VsrMessage) -> Self {
        RaftMessage::open(&message).map_or(Self::Vsr(message), Self::Raft)
    }
}

impl From<GroupMessage> for VsrMessage {
    #[inline]
    fn from(message: GroupMessage) -> Self {
        match message {
            GroupMessage::Vsr(message) => message,
            GroupMessage::Raft(message) => message.into(),
        }
    }
}

impl RaftMessage {
    /// Returns the Raft message that `message` carries, if it carries a well-formed one.
    pub(super) fn open(message: &VsrMessage) -> Option<Self> {
        let VsrMessage::Entries { entries, .. } = message else { return None };
        let (envelope, carried) = entries.split_first()?;
        if envelope.header().kind() != EntryKind::Genesis {
            return None;
        }
        let mut opened = codec::decode(envelope.payload()).ok()?;
        match &mut opened {
            Self::AppendEntries { entries, .. } => entries.extend_from_slice(carried),
            _ if !carried.is_empty() => return None,
            _ => {}
        }
        Some(opened)
    }
}

impl From<RaftMessage> for VsrMessage {
    fn from(mut message: RaftMessage) -> Self {
        let carried = match &mut message {
            RaftMessage::AppendEntries { entries, .. } => core::mem::take(entries),
            _ => Vec::new(),
        };
        let envelope = Entry::envelope(codec::encode(&message).into());
        let entries = core::iter::once(envelope).chain(carried).collect();
        Self::Entries { log_view: View::default(), commit: CommitIndex::None, entries }
    }
}

impl Entry {
    /// Creates an entry that belongs to no log and only carries `payload` in a message.
    pub(super) fn envelope(payload: Bytes) -> Self {
        Self::without_parent(EntryKind::Genesis, Default::default(), payload)
    }
}
