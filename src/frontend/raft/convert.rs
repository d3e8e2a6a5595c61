//! Converts between a replica's messages and their protobuf forms.
//!
//! Reading checks all that can be checked without the log: ranges, hashes, the chain, and that the
//! fields agree with the entries.

use bytes::Bytes;
use chronon_core::codec::{self, wire::Decode};
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::engine::{BLOCK_BYTES, SnapshotChunk, SnapshotName};
use chronon_core::types::{Blob, ClusterId, Entry, EntryKind, GroupId, Hash, NodeId, Op, View};
use chronon_wire::proto::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, LogEntry, Recipient,
    RequestVoteRequest, RequestVoteResponse, StepRequest,
};
use tonic::Status;

/// The two ends of a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub cluster: ClusterId,
    pub from: NodeId,
    pub to: NodeId,
}

impl Route {
    /// Returns the request for `message`, if it is an append.
    pub(super) fn append(self, group: GroupId, message: &RaftMessage) -> Option<AppendEntriesRequest> {
        let RaftMessage::AppendEntries { term, prev_op, prev_term, prev_hash, commit, entries } = message
        else {
            return None;
        };
        let log_entry = |entry: &Entry| LogEntry {
            term: entry.header().view().get(),
            index: entry.op().get(),
            data: [&entry.header().to_layout()[..], entry.payload()].concat().into(),
        };
        Some(AppendEntriesRequest {
            term: term.get(),
            leader_id: self.from.get(),
            prev_log_index: prev_op.get(),
            prev_log_term: prev_term.get(),
            entries: entries.iter().map(log_entry).collect(),
            leader_commit: commit.get(),
            recipient: Some(self.recipient()),
            group: group.get().into(),
            prev_log_hash: Bytes::copy_from_slice(prev_hash.as_bytes()),
            ..AppendEntriesRequest::default()
        })
    }

    /// Returns the request for `message`, if it asks for a vote or a pre-vote.
    pub(super) fn vote(self, group: GroupId, message: &RaftMessage) -> Option<RequestVoteRequest> {
        let (last_op, last_term, pre_vote, transfer) = match *message {
            RaftMessage::PreVote { last_op, last_term, .. } => (last_op, last_term, true, false),
            RaftMessage::RequestVote { last_op, last_term, transfer, .. } => {
                (last_op, last_term, false, transfer)
            }
            _ => return None,
        };
        Some(RequestVoteRequest {
            term: message.term().get(),
            candidate_id: self.from.get(),
            last_log_index: last_op.get(),
            last_log_term: last_term.get(),
            recipient: Some(self.recipient()),
            group: group.get().into(),
            pre_vote,
            transfer,
        })
    }

    pub(super) fn chunk(self, term: View, chunk: SnapshotChunk) -> InstallSnapshotRequest {
        let SnapshotChunk { group, name, index, bytes } = chunk;
        InstallSnapshotRequest {
            term: term.get(),
            leader_id: self.from.get(),
            last_included_index: name.op.get(),
            last_included_term: 0,
            offset: u64::from(index) * u64::from(name.chunk_bytes),
            data: bytes.0,
            done: index == name.chunks() - 1,
            recipient: Some(self.recipient()),
            group: group.get().into(),
            snapshot_hash: Bytes::copy_from_slice(name.hash.as_bytes()),
            snapshot_bytes: name.bytes,
            chunk_bytes: name.chunk_bytes.into(),
        }
    }

    pub(super) fn step(self, message: Bytes) -> StepRequest {
        StepRequest { recipient: Some(self.recipient()), sender_id: self.from.get(), message }
    }

    fn recipient(self) -> Recipient {
        Recipient {
            cluster: Bytes::copy_from_slice(&self.cluster.get().to_be_bytes()),
            node_id: self.to.get(),
        }
    }
}

/// Returns true for the requests of `AppendEntries` and `RequestVote`.
pub(super) fn is_request(message: &RaftMessage) -> bool {
    matches!(
        message,
        RaftMessage::AppendEntries { .. } | RaftMessage::PreVote { .. } | RaftMessage::RequestVote { .. }
    )
}

pub(super) fn read_append(group: GroupId, request: &AppendEntriesRequest) -> Result<RaftMessage, Status> {
    let term = number("term", request.term)?;
    let prev_op = number("prev_log_index", request.prev_log_index)?;
    let prev_term = term_up_to("prev_log_term", request.prev_log_term, term)?;
    let prev_hash = hash("prev_log_hash", &request.prev_log_hash)?;
    let commit = number("leader_commit", request.leader_commit)?;
    let mut entries = Vec::new();
    let mut prev = (prev_op, prev_term, prev_hash);
    for (position, entry) in request.entries.iter().enumerate() {
        let entry = read_entry(group, term, prev, entry)
            .map_err(|cause| Status::invalid_argument(format!("entries[{position}]: {cause}")))?;
        prev = (entry.op(), entry.header().view(), entry.hash());
        entries.push(entry);
    }
    if !entries.is_sorted_by(|a, b| a.header().timestamp() < b.header().timestamp()) {
        return Err(Status::invalid_argument("the timestamps of the entries must increase"));
    }
    Ok(RaftMessage::AppendEntries { term, prev_op, prev_term, prev_hash, commit, entries })
}

fn read_entry(
    group: GroupId,
    leader_term: View,
    (prev_op, prev_term, prev_hash): (Op, View, Hash),
    given: &LogEntry,
) -> Result<Entry, String> {
    // The copy keeps an entry in the log from pinning the call's whole receive buffer.
    let entry = Entry::from_layout(&Bytes::copy_from_slice(&given.data))
        .map_err(|error| format!("{error}; `data` must be a Chronon entry's header and payload"))?;
    let header = entry.header();
    let op = entry.op();
    let term = entry.header().view();
    if (given.index, given.term) != (op.get(), term.get()) {
        Err(format!(
            "index {} and term {} contradict the header, which has {op} and {term}",
            given.index, given.term
        ))
    } else if header.group() != group {
        Err(format!("the entry belongs to group {}, and the request to group {group}", header.group()))
    } else if header.kind() == EntryKind::Genesis {
        Err("a genesis entry cannot be appended".to_owned())
    } else if op != prev_op.next() {
        Err(format!("index {op} does not follow index {prev_op}"))
    } else if header.parent() != prev_hash {
        Err(format!("the hash chain is broken: the parent hash is not that of index {prev_op}"))
    } else if !(prev_term..=leader_term).contains(&term) {
        Err(format!(
            "term {term} is not between the previous entry's {prev_term} and the leader's {leader_term}"
        ))
    } else {
        Ok(entry)
    }
}

pub(super) fn read_vote(request: &RequestVoteRequest) -> Result<RaftMessage, Status> {
    let term = number("term", request.term)?;
    let last_op = number("last_log_index", request.last_log_index)?;
    let last_term = term_up_to("last_log_term", request.last_log_term, term)?;
    match (request.pre_vote, request.transfer) {
        (true, true) => Err(Status::invalid_argument("`pre_vote` and `transfer` exclude each other")),
        (true, false) => Ok(RaftMessage::PreVote { term, last_op, last_term }),
        (false, transfer) => Ok(RaftMessage::RequestVote { term, last_op, last_term, transfer }),
    }
}

pub(super) fn read_chunk(group: GroupId, request: &InstallSnapshotRequest) -> Result<SnapshotChunk, Status> {
    number::<View>("term", request.term)?;
    number::<View>("last_included_term", request.last_included_term)?;
    let InstallSnapshotRequest { offset, done, chunk_bytes: size, snapshot_bytes: bytes, .. } = *request;
    let is_size =
        |size: &u32| (1..=CHUNK_BYTES_MAX).contains(size) && (*size as usize).is_multiple_of(BLOCK_BYTES);
    let Some(chunk_bytes) = u32::try_from(size).ok().filter(is_size) else {
        return Err(Status::invalid_argument(format!(
            "`chunk_bytes` is {size}; it must be a multiple of {BLOCK_BYTES}, up to {CHUNK_BYTES_MAX}"
        )));
    };
    let op = number("last_included_index", request.last_included_index)?;
    let name = SnapshotName { op, bytes, chunk_bytes, hash: hash("snapshot_hash", &request.snapshot_hash)? };
    let chunks = name.chunks();
    if chunks > CHUNKS_MAX {
        return Err(Status::invalid_argument(format!(
            "`snapshot_bytes` is {bytes}; the limit is {CHUNKS_MAX} chunks"
        )));
    }
    let is_chunk =
        |index: &u32| offset.is_multiple_of(size) && *index < chunks && done == (*index == chunks - 1);
    let Some(index) = u32::try_from(offset / size).ok().filter(is_chunk) else {
        return Err(Status::invalid_argument(format!(
            "`offset` {offset} with `done` {done} names none of the {chunks} chunks of {size} bytes"
        )));
    };
    if request.data.len() > chunk_bytes as usize || name.open(group, index, &request.data).is_none() {
        return Err(Status::invalid_argument(format!(
            "`data` is not chunk {index} of this snapshot: its length, header or checksum is wrong"
        )));
    }
    Ok(SnapshotChunk { group, name, index, bytes: Blob(request.data.clone()) })
}

/// Returns the response for `answer`, if it answers an append.
pub(super) fn append_response(answer: &RaftMessage) -> Option<AppendEntriesResponse> {
    let response = AppendEntriesResponse { term: answer.term().get(), ..AppendEntriesResponse::default() };
    match answer {
        RaftMessage::AppendAccepted { op, hash, .. } => Some(AppendEntriesResponse {
            success: true,
            match_index: op.get(),
            match_hash: Bytes::copy_from_slice(hash.as_bytes()),
            ..response
        }),
        RaftMessage::AppendRejected { prev_op, hint_op, hint_term, .. } => Some(AppendEntriesResponse {
            conflict_index: hint_op.get(),
            conflict_term: hint_term.get(),
            rejected_index: prev_op.get(),
            ..response
        }),
        _ => None,
    }
}

pub(super) fn read_append_response(response: &AppendEntriesResponse) -> Result<RaftMessage, Status> {
    let term = number("term", response.term)?;
    if response.success {
        let op = number("match_index", response.match_index)?;
        return Ok(RaftMessage::AppendAccepted { term, op, hash: hash("match_hash", &response.match_hash)? });
    }
    Ok(RaftMessage::AppendRejected {
        term,
        prev_op: number("rejected_index", response.rejected_index)?,
        hint_op: number("conflict_index", response.conflict_index)?,
        hint_term: number("conflict_term", response.conflict_term)?,
    })
}

/// Returns the response for `answer`, if it answers a request for a vote or a pre-vote.
pub(super) fn vote_response(answer: &RaftMessage) -> Option<RequestVoteResponse> {
    match *answer {
        RaftMessage::PreVoteReply { term, granted } | RaftMessage::VoteReply { term, granted } => {
            Some(RequestVoteResponse { term: term.get(), vote_granted: granted })
        }
        _ => None,
    }
}

pub(super) fn read_vote_response(
    pre_vote: bool,
    response: RequestVoteResponse,
) -> Result<RaftMessage, Status> {
    let term = number("term", response.term)?;
    let granted = response.vote_granted;
    Ok(if pre_vote {
        RaftMessage::PreVoteReply { term, granted }
    } else {
        RaftMessage::VoteReply { term, granted }
    })
}

/// Reads a term or an index through the core's decoder, which knows their ranges.
fn number<T: Decode<()>>(field: &str, value: u64) -> Result<T, Status> {
    codec::decode(&codec::encode(&value)).map_err(|_| {
        Status::invalid_argument(format!(
            "`{field}` is {value}, which is out of range: no cluster counts that far"
        ))
    })
}

fn term_up_to(field: &str, value: u64, term: View) -> Result<View, Status> {
    if value > term.get() {
        return Err(Status::invalid_argument(format!(
            "`{field}` is {value}; it cannot exceed `term`, {term}"
        )));
    }
    number(field, value)
}

fn hash(field: &str, bytes: &[u8]) -> Result<Hash, Status> {
    let wrong = |_| Status::invalid_argument(format!("`{field}` has {} bytes; a hash has 32", bytes.len()));
    bytes.try_into().map(Hash::from_bytes).map_err(wrong)
}

/// The limits of the snapshot file format.
const CHUNK_BYTES_MAX: u32 = 1 << 20;
const CHUNKS_MAX: u32 = 1 << 20;
