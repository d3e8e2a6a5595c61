//! The envelope in which released types and peer protocols up to 5 carry Raft's messages.
//!
//! They know only [`VsrMessage`]. A Raft message is a [`VsrMessage::Entries`] there, whose first entry
//! is an envelope: an entry of kind `Genesis` that holds the message's fields. Log entries follow it
//! without being copied. A malformed envelope stays an `Entries` message. The replica drops that,
//! because no log accepts the kind.

use alloc::vec::Vec;

use bytes::Bytes;

use super::message::{GroupMessage, RaftMessage, VsrMessage};
use crate::codec;
use crate::types::{CommitIndex, Entry, EntryKind, View};

/// A [`GroupMessage`] for an observer that only borrows the released message.
#[derive(Debug)]
pub enum MessageView<'a> {
    /// As [`GroupMessage::Vsr`].
    Vsr(&'a VsrMessage),
    /// As [`GroupMessage::Raft`], with a borrow of the message's log entries that outlives the view.
    Raft(RaftMessage, &'a [Entry]),
}

impl<'a> MessageView<'a> {
    /// Returns the meaning of a released message.
    #[inline]
    pub fn of(message: &'a VsrMessage) -> Self {
        match message {
            VsrMessage::Entries { entries, .. } if let Some(raft) = RaftMessage::open(message) => {
                Self::Raft(raft, &entries[1..])
            }
            _ => Self::Vsr(message),
        }
    }
}

impl From<VsrMessage> for GroupMessage {
    #[inline]
    fn from(message: VsrMessage) -> Self {
        match MessageView::of(&message) {
            MessageView::Vsr(_) => Self::Vsr(message),
            MessageView::Raft(raft, _) => Self::Raft(raft),
        }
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
    pub fn open(message: &VsrMessage) -> Option<Self> {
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

notation_enum!(VsrMessage {
    "prepare" => Prepare { view, commit, entry },
    "prepare-ok" => PrepareOk { view, from, to, hash },
    "start-view-change" => StartViewChange { view },
    "do-view-change" => DoViewChange(message),
    "start-view" => StartView { view, commit, headers },
    "request-entries" => RequestEntries { from, to },
    "covered" => Covered { to },
    "entries" => Entries { log_view, commit, entries },
    "request-read-index" => RequestReadIndex { token },
    "confirm-view" => ConfirmView { view, round },
    "view-confirmed" => ViewConfirmed { view, round },
    "read-index" => ReadIndex { token, index },
    "hand-over" => HandOver { view },
} carries RaftMessage);
