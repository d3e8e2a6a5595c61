//! Protocol messages between the replicas of one consensus group.

mod raft;

use alloc::vec::Vec;

pub use raft::RaftMessage;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{CommitIndex, Entry, EntryHeader, Hash, Notation, NotationError, Op, Scanner, View};

/// A message between two replicas of a group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum GroupMessage {
    /// A message of VSR, or one for reads or repair under either protocol.
    Vsr(VsrMessage),
    /// A message of Raft's elections and replication.
    Raft(RaftMessage),
}

/// A protocol message of one group. The names follow Viewstamped Replication Revisited (VRR).
/// Raft shares the messages for reads and repair.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum VsrMessage {
    /// Primary to backups: append this entry (VRR 4.1).
    Prepare {
        /// The sender's view.
        view: View,
        /// The sender's commit index.
        commit: CommitIndex,
        /// The entry. It keeps the view in which it was first prepared.
        entry: Entry,
    },
    /// Backup to primary: ops `from..=to` of the log that ends in `hash` are durable here.
    PrepareOk {
        /// The sender's view. Both it and the sender's log view are durable.
        view: View,
        /// First op acknowledged.
        from: Op,
        /// Last op acknowledged.
        to: Op,
        /// Hash of the entry at `to`. Through the hash chain it identifies all earlier entries too.
        hash: Hash,
    },
    /// Any replica to all: a request to move to `view`. It is not binding, and nothing is written
    /// to disk for it.
    StartViewChange {
        /// The requested view.
        view: View,
    },
    /// Replica to the new primary: the sender has left all earlier views, and this is its log (VRR
    /// 4.2).
    DoViewChange(DoViewChange),
    /// New primary to all: the log with which the view starts.
    StartView {
        /// The view that starts.
        view: View,
        /// The sender's commit index.
        commit: Op,
        /// The headers from `commit` to the head, ascending.
        headers: Vec<EntryHeader>,
    },
    /// Replica to any other: a request for the entries `from..=to`.
    RequestEntries {
        /// First op requested.
        from: Op,
        /// Last op requested.
        to: Op,
    },
    /// Response to `RequestEntries`: the sender has some of the entries only in its snapshot.
    Covered {
        /// The op up to which the sender offers only its snapshot. All ops up to it are committed.
        to: Op,
    },
    /// Response to `RequestEntries`: as many of the entries as the limits allow, ascending.
    Entries {
        /// The sender's log view. The entries belong to the log of that view's primary.
        log_view: View,
        /// The sender's commit index.
        commit: CommitIndex,
        /// The entries.
        entries: Vec<Entry>,
    },
    /// Any replica to the primary: a request for the op that a linearizable read must wait for.
    RequestReadIndex {
        /// Random value that matches the response to this request.
        token: u64,
    },
    /// Primary to all: a request to confirm that the view is still current.
    ConfirmView {
        /// The sender's view.
        view: View,
        /// Number of the confirmation round within the view.
        round: u64,
    },
    /// Replica to the primary: the view is still current.
    ViewConfirmed {
        /// The sender's view, which is durable.
        view: View,
        /// The round being confirmed.
        round: u64,
    },
    /// Primary to the requester: the read index. A quorum has confirmed the view since the request
    /// arrived.
    ReadIndex {
        /// The request's token.
        token: u64,
        /// An op at or above everything that was committed when the request was made.
        index: Op,
    },
    /// Primary to all voters: leadership transfer. Move to `view`, whose primary holds the sender's
    /// entire log.
    HandOver {
        /// The view to enter.
        view: View,
    },
}

impl VsrMessage {
    /// Returns true for the messages of reads and repair, which Raft uses too.
    pub(super) fn is_shared(&self) -> bool {
        match self {
            Self::RequestEntries { .. }
            | Self::Covered { .. }
            | Self::Entries { .. }
            | Self::RequestReadIndex { .. }
            | Self::ConfirmView { .. }
            | Self::ViewConfirmed { .. }
            | Self::ReadIndex { .. } => true,
            Self::Prepare { .. }
            | Self::PrepareOk { .. }
            | Self::StartViewChange { .. }
            | Self::DoViewChange(_)
            | Self::StartView { .. }
            | Self::HandOver { .. } => false,
        }
    }
}

/// A replica's description of its log in a view change.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DoViewChange {
    /// The new view. It is durable on the sender.
    pub view: View,
    /// The view that this log belongs to. It is durable on the sender.
    pub log_view: View,
    /// The sender's commit index.
    pub commit: Op,
    /// The op at `commit` and all later ops, ascending.
    pub suffix: Vec<SuffixEntry>,
}

notation_struct!("dvc" => DoViewChange { view, log_view, commit, suffix });

/// One op in a [`DoViewChange`] message (`docs/internals/consensus.md`, rule 5).
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct SuffixEntry {
    /// The entry's header.
    pub header: EntryHeader,
    /// True if the sender holds the entry durably. It may turn true during the view change.
    pub present: bool,
    /// True if the sender is certain that it never acknowledged the entry, and never will in an
    /// earlier view. A nack is never withdrawn.
    pub nack: bool,
}

notation_struct!("slot" => SuffixEntry { header, present, nack });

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
});

/// The two protocols name their messages differently, so the text needs no tag.
impl Notation for GroupMessage {
    fn show(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Vsr(message) => message.show(f),
            Self::Raft(message) => message.show(f),
        }
    }

    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        let start = scanner.clone();
        if let Ok(message) = RaftMessage::scan(scanner) {
            return Ok(Self::Raft(message));
        }
        *scanner = start;
        VsrMessage::scan(scanner).map(Self::Vsr)
    }
}
