//! Matches a replica's answers to the calls that wait for them.
//!
//! A response repeats the whole answer, so the caller learns only what the replica said, whichever
//! call carries it. One answer may end several calls, and some calls get none.

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::types::{Entry, Op, View};
use tokio::sync::oneshot;
use tonic::Status;

/// The unanswered calls of one peer for one group, oldest first.
#[derive(Debug, Default)]
pub(super) struct OpenCalls(Vec<Call>);

#[derive(Debug)]
struct Call {
    term: View,
    kind: Kind,
    caller: oneshot::Sender<RaftMessage>,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Append { prev: Op, last: Op },
    PreVote,
    Vote,
}

impl OpenCalls {
    /// Opens a call for `request`. Dropping the receiver ends it.
    pub(super) fn open(&mut self, request: &RaftMessage) -> Result<oneshot::Receiver<RaftMessage>, Status> {
        self.0.retain(|call| !call.caller.is_closed());
        if self.0.len() >= CALLS_MAX {
            return Err(Status::resource_exhausted(format!(
                "{CALLS_MAX} calls of this sender and group are still unanswered; retry later"
            )));
        }
        let kind = match request {
            RaftMessage::AppendEntries { prev_op, entries, .. } => {
                Kind::Append { prev: *prev_op, last: entries.last().map_or(*prev_op, Entry::op) }
            }
            RaftMessage::PreVote { .. } => Kind::PreVote,
            _ => Kind::Vote,
        };
        let (caller, answer) = oneshot::channel();
        self.0.push(Call { term: request.term(), kind, caller });
        Ok(answer)
    }

    /// Ends the calls that `answer` answers. Returns false if no call carries it.
    pub(super) fn answer(&mut self, answer: &RaftMessage) -> bool {
        let mut is_carried = false;
        for call in self.0.extract_if(.., |call| call.is_answered_by(answer)) {
            is_carried |= call.caller.send(answer.clone()).is_ok();
        }
        is_carried
    }
}

impl Call {
    fn is_answered_by(&self, answer: &RaftMessage) -> bool {
        let is_same_term = self.term == answer.term();
        match (self.kind, answer) {
            // An empty append asks for the position, wherever that is.
            (Kind::Append { prev, last }, RaftMessage::AppendAccepted { op, .. }) => {
                is_same_term && (last <= *op || prev == last)
            }
            (Kind::Append { prev, .. }, RaftMessage::AppendRejected { term, prev_op, .. }) => {
                self.term < *term || (is_same_term && prev == *prev_op)
            }
            (Kind::PreVote, RaftMessage::PreVoteReply { granted, .. })
            | (Kind::Vote, RaftMessage::VoteReply { granted, .. }) => is_same_term || !granted,
            _ => false,
        }
    }
}

/// Several times a leader's window of appends.
pub(super) const CALLS_MAX: usize = 256;
