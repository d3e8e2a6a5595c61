//! The sending side: one task per peer, which makes the calls and delivers their responses.
//!
//! A peer counts as reachable from a successful test call until a connection fails. The queue and
//! the open calls share one memory budget.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use chronon_core::consensus::GroupMessage;
use chronon_core::engine::SnapshotChunk;
use chronon_core::node::{PeerMessage, encode_single};
use chronon_core::types::GroupId;
use chronon_server::metrics::Direction;
use chronon_server::net::listening::is_warning_due;
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::raft_carrier::carried_bytes;
use chronon_wire::causes::in_words;
use chronon_wire::proto::raft::{AppendEntriesRequest, InstallSnapshotRequest, RequestVoteRequest};
use futures_util::stream;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit as Permit, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tonic::{Code, Response, Status};

use super::convert::{self, Route};
use super::dial::{self, Client};
use super::state::{State, lock};

/// The handle of a peer's task. Dropping it ends the task and its calls.
#[derive(Debug)]
pub(super) struct Peer {
    pub place: Place,
    queue: mpsc::UnboundedSender<(PeerMessage, Permit)>,
    budget: Arc<Semaphore>,
    is_reachable: Arc<AtomicBool>,
    task: AbortHandle,
}

type Queue = mpsc::UnboundedReceiver<(PeerMessage, Permit)>;

/// The calls over one client.
struct Session {
    state: Arc<State>,
    route: Route,
    client: Client,
    calls: JoinSet<Result<(), Status>>,
    /// The sequence number and the call of each group's latest append.
    appends: BTreeMap<GroupId, (u64, AbortHandle)>,
    /// The open snapshot stream of each group.
    snapshots: BTreeMap<GroupId, mpsc::UnboundedSender<(InstallSnapshotRequest, Permit)>>,
}

impl Peer {
    pub(super) fn start(runtime: &Handle, state: Arc<State>, route: Route, place: Place) -> Self {
        let (queue, queued) = mpsc::unbounded_channel();
        // Without another path, the first messages wait for the connection.
        let is_reachable = Arc::new(AtomicBool::new(state.carries_all));
        let task = runtime.spawn(run(state, route, place.clone(), queued, Arc::clone(&is_reachable)));
        let budget = Arc::new(Semaphore::new(BUDGET_BYTES));
        Self { place, queue, budget, is_reachable, task: task.abort_handle() }
    }

    /// Queues a message, or returns it if the peer is unreachable or congested.
    pub(super) fn send(&self, message: PeerMessage) -> Option<PeerMessage> {
        let bytes = u32::try_from(CALL_BYTES + carried_bytes(&message)).unwrap_or(u32::MAX);
        match Arc::clone(&self.budget).try_acquire_many_owned(bytes) {
            Ok(permit) if self.is_reachable.load(Relaxed) => {
                self.queue.send((message, permit)).err().map(|unsent| unsent.0.0)
            }
            _ => Some(message),
        }
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(
    state: Arc<State>,
    route: Route,
    address: Place,
    mut queue: Queue,
    is_reachable: Arc<AtomicBool>,
) {
    let peer = route.to;
    let mut pause = PAUSE_MIN;
    let mut warned = None;
    loop {
        let failure = match Session::open(Arc::clone(&state), route, &address).await {
            Ok(session) => {
                is_reachable.store(true, Relaxed);
                tracing::info!(%peer, %address, "connected to the peer's RaftService");
                pause = PAUSE_MIN;
                session.serve(&mut queue).await
            }
            Err(failure) => failure,
        };
        is_reachable.store(false, Relaxed);
        // The replica sends again whatever still matters.
        while queue.try_recv().is_ok() {}
        if is_warning_due(&mut warned) {
            let reason = failure.source().map_or_else(|| failure.message().to_owned(), in_words);
            tracing::warn!(
                %peer, %address, reason,
                "cannot reach the peer's RaftService; check its address and both nodes' TLS settings"
            );
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

impl Session {
    /// Connects, and tests that the right node answers and accepts this node's certificate.
    async fn open(state: Arc<State>, route: Route, place: &Place) -> Result<Self, Status> {
        let mut client = dial::client(route.to, place, &state.security)?;
        let tested = bounded(client.step(route.step(Bytes::new()))).await;
        state.count(Direction::Sent, "Step", &tested);
        let (calls, appends, snapshots) = Default::default();
        tested.map(|_| Self { state, route, client, calls, appends, snapshots })
    }

    /// Makes calls until one shows that the connection is unusable.
    async fn serve(mut self, queue: &mut Queue) -> Status {
        let mut warned = None;
        loop {
            tokio::select! {
                Some((message, permit)) = queue.recv() => self.send(message, permit),
                Some(ended) = self.calls.join_next() => match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(status)) if !concerns_one_call(&status) => return status,
                    Ok(Err(status)) => {
                        if status.code() != Code::DeadlineExceeded && is_warning_due(&mut warned) {
                            let peer = self.route.to;
                            let reason = status.message();
                            tracing::warn!(%peer, reason, "a RaftService call was refused");
                        }
                    }
                    Err(panic) => return Status::internal(panic.to_string()),
                },
                // The handle is gone, and has aborted this task.
                else => std::future::pending().await,
            }
        }
    }

    fn send(&mut self, message: PeerMessage, permit: Permit) {
        if let PeerMessage::Group { group, body: GroupMessage::Raft(raft) } = &message {
            if let Some(request) = self.route.append(*group, raft) {
                return self.append(*group, request, permit);
            }
            if let Some(request) = self.route.vote(*group, raft) {
                return self.vote(*group, request, permit);
            }
        }
        if let PeerMessage::SnapshotChunk(chunk) = message {
            return self.stream(chunk, permit);
        }
        let mut client = self.client.clone();
        let request = self.route.step(encode_single(&message).into());
        self.spawn("Step", Some(permit), async move { bounded(client.step(request)).await.map(|_| None) });
    }

    fn append(&mut self, group: GroupId, request: AppendEntriesRequest, permit: Permit) {
        let previous = self.appends.get(&group);
        let (sequence, pipelined) =
            previous.map_or((1, false), |(last, call)| (last + 1, !call.is_finished()));
        let mut client = self.client.clone();
        let request = AppendEntriesRequest { sequence, pipelined, ..request };
        let call = self.spawn("AppendEntries", Some(permit), async move {
            let answer = convert::read_append_response(&bounded(client.append_entries(request)).await?)?;
            Ok(Some(PeerMessage::Group { group, body: GroupMessage::Raft(answer) }))
        });
        self.appends.insert(group, (sequence, call));
    }

    fn vote(&mut self, group: GroupId, request: RequestVoteRequest, permit: Permit) {
        let mut client = self.client.clone();
        let pre_vote = request.pre_vote;
        self.spawn("RequestVote", Some(permit), async move {
            let answer = convert::read_vote_response(pre_vote, bounded(client.request_vote(request)).await?)?;
            Ok(Some(PeerMessage::Group { group, body: GroupMessage::Raft(answer) }))
        });
    }

    /// Adds a chunk to its group's stream. The stream ends with the last chunk, or once the peer
    /// stops asking.
    fn stream(&mut self, chunk: SnapshotChunk, permit: Permit) {
        let group = chunk.group;
        let request = self.route.chunk(lock(&self.state.roster).term(group), chunk);
        let open = self.snapshots.remove(&group).filter(|stream| !stream.is_closed());
        let stream = open.unwrap_or_else(|| {
            let (stream, chunks) = mpsc::unbounded_channel();
            let chunks = stream::unfold(chunks, |mut chunks| async move {
                let (request, _permit) = timeout(STREAM_IDLE_TIMEOUT, chunks.recv()).await.ok()??;
                Some((request, chunks))
            });
            let mut client = self.client.clone();
            let chunks = futures_util::StreamExt::fuse(chunks);
            self.spawn("InstallSnapshot", None, async move {
                client.install_snapshot(chunks).await.map(|_| None)
            });
            stream
        });
        let is_last = request.done;
        if stream.send((request, permit)).is_ok() && !is_last {
            self.snapshots.insert(group, stream);
        }
    }

    /// Runs a call, and delivers the answer that it returns.
    fn spawn(
        &mut self,
        method: &'static str,
        permit: Option<Permit>,
        call: impl Future<Output = Result<Option<PeerMessage>, Status>> + Send + 'static,
    ) -> AbortHandle {
        let state = Arc::clone(&self.state);
        let peer = self.route.to;
        self.calls.spawn(async move {
            let result = call.await;
            drop(permit);
            state.count(Direction::Sent, method, &result);
            result?.map_or(Ok(()), |answer| state.deliver(peer, answer))
        })
    }
}

async fn bounded<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    let silent = |_| Status::unavailable(format!("no response within {CALL_TIMEOUT:?}"));
    timeout(CALL_TIMEOUT, call).await.map_err(silent)?.map(Response::into_inner)
}

/// Returns true for the statuses with which the right node refuses a single call.
fn concerns_one_call(status: &Status) -> bool {
    use Code::{
        DeadlineExceeded, InvalidArgument, NotFound, OutOfRange, PermissionDenied, ResourceExhausted,
        Unimplemented,
    };
    [
        DeadlineExceeded,
        InvalidArgument,
        NotFound,
        OutOfRange,
        PermissionDenied,
        ResourceExhausted,
        Unimplemented,
    ]
    .contains(&status.code())
}

/// The payload of the queued and open calls to one peer.
const BUDGET_BYTES: usize = 64 << 20;
/// The charge for a call beside its payload, which allows 2,048 calls.
const CALL_BYTES: usize = 32 << 10;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const STREAM_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The first delay before reconnecting. It doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
