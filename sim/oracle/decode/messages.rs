//! An account of consensus messages that is the same for VSR and Raft.

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::types::{Entry, Op, View};

/// The act of a message's sender. A Raft term is a view.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Act<'a> {
    /// Sent entries as the primary of `view`. A Raft leader may send none.
    Proposed {
        view: View,
        commit: Op,
        entries: &'a [Entry],
    },
    /// Reported the primary's log as durable up to `op`.
    Acknowledged {
        view: View,
        op: Op,
    },
    /// Asked for `view`, without binding itself.
    Suspected {
        view: View,
    },
    /// Left all earlier views in favour of the receiver.
    Voted {
        view: View,
    },
    /// Transferred its leadership.
    Transferred,
    /// Answered a repair request.
    Supplied {
        entries: &'a [Entry],
    },
    Other,
}

impl<'a> Act<'a> {
    pub(crate) fn of(message: &'a GroupMessage) -> Self {
        match message {
            GroupMessage::Vsr(message) => Self::of_vsr(message),
            GroupMessage::Raft(message) => match *message {
                RaftMessage::AppendEntries { term, commit, ref entries, .. } => {
                    Self::Proposed { view: term, commit, entries }
                }
                RaftMessage::AppendAccepted { term, op, .. } => Self::Acknowledged { view: term, op },
                RaftMessage::PreVote { term, .. } => Self::Suspected { view: term },
                RaftMessage::VoteReply { term, granted: true } => Self::Voted { view: term },
                RaftMessage::TimeoutNow { .. } => Self::Transferred,
                _ => Self::Other,
            },
        }
    }

    fn of_vsr(message: &'a VsrMessage) -> Self {
        match message {
            VsrMessage::Prepare { view, commit, entry } => Self::Proposed {
                view: *view,
                commit: commit.op_or_genesis(),
                entries: std::slice::from_ref(entry),
            },
            VsrMessage::PrepareOk { view, to, .. } => Self::Acknowledged { view: *view, op: *to },
            VsrMessage::StartViewChange { view } => Self::Suspected { view: *view },
            VsrMessage::DoViewChange(message) => Self::Voted { view: message.view },
            VsrMessage::HandOver { .. } => Self::Transferred,
            VsrMessage::Entries { entries, .. } => Self::Supplied { entries },
            _ => Self::Other,
        }
    }
}
