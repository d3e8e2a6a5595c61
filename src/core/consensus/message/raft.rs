//! Raft's messages.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Entry, Hash, Op, View};

/// A message of Raft's elections and replication. Reads and repair use the same messages as VSR.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum RaftMessage {
    /// Leader to a follower: append these entries after the one at `prev_op`.
    AppendEntries {
        /// The sender's term.
        term: View,
        /// The op before the first entry.
        prev_op: Op,
        /// The term of that entry, or 0 if the sender has dropped its header.
        prev_term: View,
        /// The hash of that entry.
        prev_hash: Hash,
        /// The sender's commit index.
        commit: Op,
        /// Consecutive entries. Without any, the message asks for the follower's position.
        entries: Vec<Entry>,
    },
    /// Follower to the leader: the leader's log is durable here up to `op`. One message may answer
    /// several appends.
    AppendAccepted {
        /// The sender's term, which is durable.
        term: View,
        /// The match index.
        op: Op,
        /// The hash of the entry at `op`.
        hash: Hash,
    },
    /// Follower to the leader: the previous entry is not in this log, or the leader's term is over.
    AppendRejected {
        /// The sender's term, which is durable.
        term: View,
        /// The `prev_op` of the rejected append, or 0 if its term is over.
        prev_op: Op,
        /// The highest op at which the two logs may agree.
        hint_op: Op,
        /// The term of the sender's entry at `hint_op`.
        hint_term: View,
    },
    /// Voter to the other voters: would you vote for me? Nobody writes anything for it.
    PreVote {
        /// The term in which the sender would stand: one more than its own.
        term: View,
        /// The op of the sender's last entry.
        last_op: Op,
        /// The term of that entry.
        last_term: View,
    },
    /// The answer to `PreVote`.
    PreVoteReply {
        /// The requested term if granted, and otherwise the sender's durable term.
        term: View,
        /// True if the sender would vote for the requester.
        granted: bool,
    },
    /// Candidate to the other voters: a request for a vote.
    RequestVote {
        /// The sender's term. It is durable, with the sender's vote for itself.
        term: View,
        /// The op of the sender's last entry.
        last_op: Op,
        /// The term of that entry.
        last_term: View,
        /// True after `TimeoutNow`. Voters then answer although they hear a leader.
        transfer: bool,
    },
    /// The answer to `RequestVote`.
    VoteReply {
        /// The sender's term, which is durable.
        term: View,
        /// True if the sender's durable vote in `term` is for the requester.
        granted: bool,
    },
    /// Leader to the target of a leadership transfer: stand for election now.
    TimeoutNow {
        /// The sender's term.
        term: View,
    },
    /// Leader to a follower: the leader cannot send the entries up to `to`, which are committed.
    /// The follower fetches them, or a snapshot, from any member.
    CatchUp {
        /// The sender's term.
        term: View,
        /// The last op to fetch.
        to: Op,
    },
    /// Election winner to the other voters: this entry is corrupt here; is it in your log?
    QueryEntry {
        /// The sender's term.
        term: View,
        /// The entry's op.
        op: Op,
        /// The entry's hash.
        hash: Hash,
    },
    /// The answer to `QueryEntry` from a voter whose log lacks the entry, header included.
    EntryAbsent {
        /// The sender's term, which is durable.
        term: View,
        /// The entry's op.
        op: Op,
        /// The entry's hash.
        hash: Hash,
    },
}

notation_enum!(RaftMessage {
    "append-entries" => AppendEntries { term, prev_op, prev_term, prev_hash, commit, entries },
    "append-accepted" => AppendAccepted { term, op, hash },
    "append-rejected" => AppendRejected { term, prev_op, hint_op, hint_term },
    "pre-vote" => PreVote { term, last_op, last_term },
    "pre-vote-reply" => PreVoteReply { term, granted },
    "request-vote" => RequestVote { term, last_op, last_term, transfer },
    "vote-reply" => VoteReply { term, granted },
    "timeout-now" => TimeoutNow { term },
    "catch-up" => CatchUp { term, to },
    "query-entry" => QueryEntry { term, op, hash },
    "entry-absent" => EntryAbsent { term, op, hash },
});

impl RaftMessage {
    /// Returns the term that the message names.
    pub fn term(&self) -> View {
        match self {
            Self::AppendEntries { term, .. }
            | Self::AppendAccepted { term, .. }
            | Self::AppendRejected { term, .. }
            | Self::PreVote { term, .. }
            | Self::PreVoteReply { term, .. }
            | Self::RequestVote { term, .. }
            | Self::VoteReply { term, .. }
            | Self::TimeoutNow { term }
            | Self::CatchUp { term, .. }
            | Self::QueryEntry { term, .. }
            | Self::EntryAbsent { term, .. } => *term,
        }
    }
}
