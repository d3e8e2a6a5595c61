//! The kinds of Raft's messages.
//!
//! Each has a counterpart among the [`MessageKind`]s. A fault that names the counterpart hits both,
//! so one fault plan serves both protocols.

use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::PeerMessage;

use super::{MessageKind, Subject};

/// The kinds of messages that only Raft sends, named as in traces.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum RaftKind {
    /// Entries for a follower to store, or a probe without any.
    AppendEntries,
    /// An acknowledgement of entries.
    AppendAccepted,
    /// A rejection of an append.
    AppendRejected,
    /// A request for a pre-vote.
    PreVote,
    /// A pre-vote, granted or refused.
    PreVoteReply,
    /// A request for a vote.
    RequestVote,
    /// A vote, granted or refused.
    VoteReply,
    /// A leader's announcement of a leadership transfer.
    TimeoutNow,
    /// A leader's instruction to fetch entries or a snapshot.
    CatchUp,
    /// An election winner's question about a corrupt entry.
    QueryEntry,
    /// A reply that the log lacks that entry.
    EntryAbsent,
}

impl RaftKind {
    /// Every kind with its name in scenarios, in the order of the variants.
    pub const WORDS: &[(Self, &'static str)] = &[
        (Self::AppendEntries, "append-entries"),
        (Self::AppendAccepted, "append-accepted"),
        (Self::AppendRejected, "append-rejected"),
        (Self::PreVote, "pre-vote"),
        (Self::PreVoteReply, "pre-vote-reply"),
        (Self::RequestVote, "request-vote"),
        (Self::VoteReply, "vote-reply"),
        (Self::TimeoutNow, "timeout-now"),
        (Self::CatchUp, "catch-up"),
        (Self::QueryEntry, "query-entry"),
        (Self::EntryAbsent, "entry-absent"),
    ];

    /// Returns the name used in scenarios.
    pub fn word(self) -> &'static str {
        Self::WORDS[self as usize].1
    }

    /// Returns the kind that has the most similar role under VSR.
    pub fn counterpart(self) -> MessageKind {
        match self {
            Self::AppendEntries => MessageKind::Prepare,
            Self::AppendAccepted => MessageKind::PrepareOk,
            Self::AppendRejected | Self::QueryEntry => MessageKind::RequestEntries,
            Self::PreVote | Self::PreVoteReply => MessageKind::StartViewChange,
            Self::RequestVote => MessageKind::StartView,
            Self::VoteReply => MessageKind::DoViewChange,
            Self::TimeoutNow => MessageKind::HandOver,
            Self::CatchUp => MessageKind::Covered,
            Self::EntryAbsent => MessageKind::Entries,
        }
    }
}

/// The identity of a message of either protocol.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Label {
    /// A Raft message has the kind of its counterpart here.
    pub subject: Subject,
    pub raft: Option<RaftKind>,
}

impl From<Subject> for Label {
    fn from(subject: Subject) -> Self {
        Self { subject, raft: None }
    }
}

impl Label {
    pub(crate) fn of(message: &PeerMessage) -> Self {
        match message {
            PeerMessage::Group { group, body: GroupMessage::Raft(raft) } => Self::of_raft(group.get(), raft),
            _ => Subject::of_message(message).into(),
        }
    }

    /// Returns the name of the message's kind.
    pub(crate) fn word(self) -> &'static str {
        self.raft.map_or_else(|| self.subject.kind.word(), RaftKind::word)
    }

    pub(super) fn of_raft(group: u32, message: &RaftMessage) -> Self {
        let mut bytes = 0;
        let (kind, op) = match message {
            RaftMessage::AppendEntries { prev_op, entries, .. } => {
                bytes = entries.iter().map(|entry| entry.payload().len() as u64).sum();
                (RaftKind::AppendEntries, prev_op.get() + 1)
            }
            RaftMessage::AppendAccepted { op, .. } => (RaftKind::AppendAccepted, op.get()),
            RaftMessage::AppendRejected { prev_op, .. } => (RaftKind::AppendRejected, prev_op.get()),
            RaftMessage::PreVote { last_op, .. } => (RaftKind::PreVote, last_op.get()),
            RaftMessage::PreVoteReply { granted, .. } => (RaftKind::PreVoteReply, u64::from(*granted)),
            RaftMessage::RequestVote { last_op, .. } => (RaftKind::RequestVote, last_op.get()),
            RaftMessage::VoteReply { granted, .. } => (RaftKind::VoteReply, u64::from(*granted)),
            RaftMessage::TimeoutNow { .. } => (RaftKind::TimeoutNow, 0),
            RaftMessage::CatchUp { to, .. } => (RaftKind::CatchUp, to.get()),
            RaftMessage::QueryEntry { op, .. } => (RaftKind::QueryEntry, op.get()),
            RaftMessage::EntryAbsent { op, .. } => (RaftKind::EntryAbsent, op.get()),
        };
        let subject = Subject { kind: kind.counterpart(), group, view: message.term().get(), op, bytes };
        Self { subject, raft: Some(kind) }
    }
}
