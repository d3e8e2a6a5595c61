//! The receiving side: validates a call, passes its message to the replica, and waits for the answer.
//!
//! Nothing reaches the replica, and no state changes here, until a message has passed every check.
//!
//! | Status | Cause |
//! |---|---|
//! | `INVALID_ARGUMENT` | A missing or wrong field, a wrong hash, or a broken chain |
//! | `FAILED_PRECONDITION` | The call is for another cluster or node. |
//! | `NOT_FOUND` | The group is unknown or runs VSR. |
//! | `PERMISSION_DENIED` | The sender is not a member, or was not asked for a snapshot. |
//! | `OUT_OF_RANGE` | The request is too large. |
//! | `INTERNAL` | The request is not valid protobuf. |
//! | `RESOURCE_EXHAUSTED` | A queue or a memory budget is full. |
//! | `UNIMPLEMENTED` | `Step` brought a message to a server. |
//! | `DEADLINE_EXCEEDED` | The replica gave no answer in time, or a stream fell silent. |
//!
//! Only after `DEADLINE_EXCEEDED` can the request have taken effect. A refused chunk ends its stream, and the valid
//! chunks before it are kept.

use std::sync::Arc;
use std::time::{Duration, Instant};

use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::{PeerMessage, decode_single};
use chronon_core::types::{GroupId, NodeId};
use chronon_server::metrics::Direction;
use chronon_wire::proto::raft::raft_service_server::RaftService;
use chronon_wire::proto::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    RequestVoteRequest, RequestVoteResponse, StepRequest, StepResponse,
};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::convert;
use super::state::{State, lock};

pub(super) struct Service {
    state: Arc<State>,
    /// The node in the caller's certificate, if certificates name nodes.
    caller: Option<NodeId>,
}

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl RaftService for Service {
    async fn append_entries(&self, request: Request<AppendEntriesRequest>) -> Reply<AppendEntriesResponse> {
        self.reply("AppendEntries", self.append(request.into_inner()).await)
    }

    async fn request_vote(&self, request: Request<RequestVoteRequest>) -> Reply<RequestVoteResponse> {
        self.reply("RequestVote", self.vote(request.into_inner()).await)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<InstallSnapshotRequest>>,
    ) -> Reply<InstallSnapshotResponse> {
        self.reply("InstallSnapshot", self.install(request.into_inner()).await)
    }

    async fn step(&self, request: Request<StepRequest>) -> Reply<StepResponse> {
        self.reply("Step", self.take_other(request.get_ref()).map(|()| StepResponse {}))
    }
}

impl Service {
    pub(super) fn new(state: Arc<State>, caller: Option<NodeId>) -> Self {
        Self { state, caller }
    }

    /// Returns the sender that a request names, unless the certificate is another node's.
    fn sender(&self, id: u64) -> Result<NodeId, Status> {
        match self.caller {
            Some(caller) if caller.get() != id => Err(Status::permission_denied(format!(
                "the call claims to be from node {id}, but its certificate belongs to node {caller}; check the \
                 caller's id and certificate"
            ))),
            _ => Ok(NodeId::new(id)),
        }
    }

    fn reply<T>(&self, method: &'static str, result: Result<T, Status>) -> Reply<T> {
        self.state.count(Direction::Received, method, &result);
        result.map(Response::new)
    }

    async fn append(&self, request: AppendEntriesRequest) -> Result<AppendEntriesResponse, Status> {
        let from = self.sender(request.leader_id)?;
        let sequence = request.sequence;
        let pipelined = request.pipelined;
        let group = lock(&self.state.roster).find(request.recipient.as_ref(), request.group)?;
        let append = convert::read_append(group, &request)?;
        drop(request);
        lock(&self.state.roster).check_member(group, from, append.term())?;
        // HTTP/2 interleaves calls, so a short append overtakes a long one.
        let latest = lock(&self.state.sequences).entry((from, group)).or_default().clone();
        let is_next = |latest: &u64| *latest >= sequence.saturating_sub(1);
        if pipelined && timeout(REORDER_TIMEOUT, latest.subscribe().wait_for(is_next)).await.is_err() {
            tracing::debug!(%from, %group, sequence, "the append before this one has not arrived");
        }
        // The next append cannot run before this one is delivered: all calls share one thread.
        latest.send_modify(|latest| *latest = if pipelined { sequence.max(*latest) } else { sequence });
        self.ask(from, group, append, convert::append_response).await
    }

    async fn vote(&self, request: RequestVoteRequest) -> Result<RequestVoteResponse, Status> {
        let from = self.sender(request.candidate_id)?;
        let group = lock(&self.state.roster).find(request.recipient.as_ref(), request.group)?;
        let vote = convert::read_vote(&request)?;
        lock(&self.state.roster).check_member(group, from, vote.term())?;
        self.ask(from, group, vote, convert::vote_response).await
    }

    async fn ask<T>(
        &self,
        from: NodeId,
        group: GroupId,
        request: RaftMessage,
        response: fn(&RaftMessage) -> Option<T>,
    ) -> Result<T, Status> {
        let answer = lock(&self.state.calls).entry((from, group)).or_default().open(&request)?;
        self.state.deliver(from, PeerMessage::Group { group, body: GroupMessage::Raft(request) })?;
        let Ok(Ok(answer)) = timeout(ANSWER_TIMEOUT, answer).await else {
            return Err(Status::deadline_exceeded(format!(
                "the replica gave no answer within {ANSWER_TIMEOUT:?}: it is starting, its disk is slow, or the \
                 request does not fit its membership; the request may still take effect"
            )));
        };
        Ok(response(&answer).expect("a call gets only answers of its own kind"))
    }

    async fn install(
        &self,
        mut chunks: Streaming<InstallSnapshotRequest>,
    ) -> Result<InstallSnapshotResponse, Status> {
        let silent =
            |_| Status::deadline_exceeded(format!("no chunk came for {CHUNK_TIMEOUT:?}; open a new stream"));
        let mut term = None;
        while let Some(request) = timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(silent)?? {
            let from = self.sender(request.leader_id)?;
            let group = lock(&self.state.roster).find(request.recipient.as_ref(), request.group)?;
            let chunk = convert::read_chunk(group, &request)?;
            lock(&self.state.roster).check_snapshot(group, from, Instant::now())?;
            self.state.deliver(from, PeerMessage::SnapshotChunk(chunk))?;
            term = Some(lock(&self.state.roster).term(group).get());
        }
        let term =
            term.ok_or_else(|| Status::invalid_argument("the stream is empty; send at least one chunk"))?;
        Ok(InstallSnapshotResponse { term, success: true })
    }

    fn take_other(&self, request: &StepRequest) -> Result<(), Status> {
        let from = self.sender(request.sender_id)?;
        let recipient = request.recipient.as_ref();
        lock(&self.state.roster).check_recipient(recipient)?;
        if request.message.is_empty() {
            return Ok(());
        }
        if !self.state.carries_all {
            return Err(Status::unimplemented(
                "this node takes no messages by Step; send them over its peer links",
            ));
        }
        lock(&self.state.roster).check_known(from)?;
        let message = decode_single(&request.message).map_err(|error| {
            Status::invalid_argument(format!("`message` is not a Chronon message: {error}"))
        })?;
        let has_own_call = match &message {
            PeerMessage::Group { group, body } => {
                lock(&self.state.roster).find(recipient, group.get().into())?;
                matches!(body, GroupMessage::Raft(raft) if convert::is_request(raft))
            }
            other => matches!(other, PeerMessage::SnapshotChunk(_)),
        };
        if has_own_call {
            return Err(Status::invalid_argument(
                "`message` has a call of its own; use AppendEntries, RequestVote or InstallSnapshot",
            ));
        }
        self.state.deliver(from, message)
    }
}

/// Time for which an append waits for the one before it.
const REORDER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a call waits for the replica. A later answer travels like any other message.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a snapshot stream may be silent.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
