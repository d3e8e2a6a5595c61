//! An async connection to a node's request port, multiplexed between many tasks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::BytesMut;
use chronon_core::codec;
use chronon_core::codec::frame::{Frame, read_frame};
use chronon_core::engine::LookupResult;
use chronon_core::node::{Query, QueryAnswer, Reply, Request};
use chronon_core::types::{ClientId, RequestNumber};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};

use super::tls::Stream;
use chronon_wire::protocol::{
    ANSWERS, Answered, CLIENTS, FOUND, LOOK_UP, LookUp, Packer, QUERIES, REFUSAL, REPLIES, REQUESTS,
    read_refusal, write_one,
};
use chronon_wire::tls;

/// A multiplexed connection. If it closes, all outstanding calls fail with [`Ended`].
#[derive(Debug)]
pub struct Link {
    outgoing: mpsc::Sender<Outgoing>,
    waiting: Arc<Mutex<Waiting>>,
}

/// The error that the node has disconnected or stopped responding.
#[derive(Debug, thiserror::Error)]
#[error("the connection to the node has ended{}", .0.as_ref().map(|why| format!(": {why}")).unwrap_or_default())]
pub struct Ended(Option<String>);

#[derive(Debug)]
enum Outgoing {
    Request(Request),
    Query(Query),
    LookUp(LookUp),
}

#[derive(Debug, Default)]
struct Waiting {
    requests: BTreeMap<(ClientId, RequestNumber), oneshot::Sender<Reply>>,
    queries: BTreeMap<u64, oneshot::Sender<QueryAnswer>>,
    look_ups: VecDeque<oneshot::Sender<LookupResult>>,
    last_query: u64,
    has_ended: bool,
    /// The reason why the node did not admit this one.
    refusal: Option<String>,
}

impl Link {
    /// Takes over a connection, which lives until the node closes it or the link is dropped.
    pub(crate) fn over(stream: Box<dyn Stream>) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        let (outgoing, queue) = mpsc::channel(QUEUE_MAX);
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        tokio::spawn(write(writer, queue));
        tokio::spawn(read(reader, Arc::clone(&waiting)));
        Self { outgoing, waiting }
    }

    pub fn has_ended(&self) -> bool {
        lock(&self.waiting).has_ended
    }

    /// Sends a request, and waits for its reply.
    pub async fn request(&self, request: Request) -> Result<Reply, Ended> {
        let name = (request.command.client, request.command.number);
        let answer = self.expect(|waiting, sender| {
            prune(&mut waiting.requests);
            waiting.requests.insert(name, sender);
        })?;
        self.outgoing.send(Outgoing::Request(request)).await.map_err(|_| self.ended())?;
        answer.await.map_err(|_| self.ended())
    }

    /// Sends a query and waits for its answer. The link assigns the query's number.
    pub async fn query(&self, mut query: Query) -> Result<QueryAnswer, Ended> {
        let answer = self.expect(|waiting, sender| {
            prune(&mut waiting.queries);
            waiting.last_query += 1;
            query.number = waiting.last_query;
            waiting.queries.insert(query.number, sender);
        })?;
        self.outgoing.send(Outgoing::Query(query)).await.map_err(|_| self.ended())?;
        answer.await.map_err(|_| self.ended())
    }

    /// Looks up a log entry. The protocol allows one lookup at a time.
    pub async fn look_up(&self, look_up: LookUp) -> Result<LookupResult, Ended> {
        let answer = self.expect(|waiting, sender| waiting.look_ups.push_back(sender))?;
        self.outgoing.send(Outgoing::LookUp(look_up)).await.map_err(|_| self.ended())?;
        answer.await.map_err(|_| self.ended())
    }

    fn ended(&self) -> Ended {
        Ended(lock(&self.waiting).refusal.clone())
    }

    fn expect<T>(
        &self,
        note: impl FnOnce(&mut Waiting, oneshot::Sender<T>),
    ) -> Result<oneshot::Receiver<T>, Ended> {
        let mut waiting = lock(&self.waiting);
        if waiting.has_ended {
            return Err(Ended(waiting.refusal.clone()));
        }
        let (sender, answer) = oneshot::channel();
        note(&mut waiting, sender);
        Ok(answer)
    }
}

/// Removes the entries of callers that have timed out, once the map is large.
fn prune<K: Ord, T>(waiting: &mut BTreeMap<K, oneshot::Sender<T>>) {
    if waiting.len() >= WAITING_MANY && waiting.len().is_power_of_two() {
        waiting.retain(|_, sender| !sender.is_closed());
    }
}

fn lock(waiting: &Mutex<Waiting>) -> MutexGuard<'_, Waiting> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes queued items in batches, with one write per batch.
async fn write(mut writer: WriteHalf<Box<dyn Stream>>, mut queue: mpsc::Receiver<Outgoing>) {
    let mut requests = Packer::new(CLIENTS, REQUESTS);
    let mut queries = Packer::new(CLIENTS, QUERIES);
    let mut gathered = Vec::new();
    let mut bytes = Vec::new();
    while queue.recv_many(&mut gathered, GATHERED_MAX).await > 0 {
        for item in gathered.drain(..) {
            // Every item fits into a frame, because the cluster's much lower limits were checked
            // earlier.
            let _fits = match item {
                Outgoing::Request(request) => requests.push(&request, &mut bytes),
                Outgoing::Query(query) => queries.push(&query, &mut bytes),
                Outgoing::LookUp(look_up) => {
                    write_one(CLIENTS, LOOK_UP, &look_up, &mut bytes);
                    true
                }
            };
        }
        requests.finish(&mut bytes);
        queries.finish(&mut bytes);
        let written = async {
            writer.write_all(&bytes).await?;
            writer.flush().await
        };
        if let Err(error) = written.await {
            tracing::debug!(%error, "the connection to a node has ended");
            return;
        }
        bytes.clear();
    }
    // The node then closes its side, which ends the reading task.
    if let Err(error) = writer.shutdown().await {
        tracing::debug!(%error, "the connection to a node has ended");
    }
}

/// Passes each response to its caller, until the connection closes.
async fn read(mut reader: ReadHalf<Box<dyn Stream>>, waiting: Arc<Mutex<Waiting>>) {
    let mut incoming = BytesMut::with_capacity(READ_BYTES);
    loop {
        match reader.read_buf(&mut incoming).await {
            Err(error) => {
                if let Some(cause) = tls::cause_of(&error) {
                    lock(&waiting).refusal = Some(tls::explain(cause));
                }
                break;
            }
            Ok(0) => break,
            Ok(_) => {}
        }
        let taken = loop {
            match read_frame(&mut incoming) {
                Ok(Some(frame)) => match take(&frame, &waiting) {
                    Ok(()) => {}
                    Err(error) => break Err(error.to_string()),
                },
                Ok(None) => break Ok(()),
                Err(error) => break Err(error.to_string()),
            }
        };
        if let Err(error) = taken {
            tracing::warn!(error, "closing the connection to a node that sent a malformed frame");
            break;
        }
    }
    let mut waiting = lock(&waiting);
    *waiting = Waiting { has_ended: true, refusal: waiting.refusal.take(), ..Waiting::default() };
}

fn take(frame: &Frame, waiting: &Mutex<Waiting>) -> Result<(), codec::CodecError> {
    let mut waiting = lock(waiting);
    match frame.kind {
        REPLIES => {
            for reply in codec::decode::<Vec<Reply>>(&frame.body)? {
                if let Some(sender) = waiting.requests.remove(&(reply.client, reply.number)) {
                    let _nobody_waits = sender.send(reply);
                }
            }
        }
        ANSWERS => {
            for Answered { number, answer } in codec::decode::<Vec<Answered>>(&frame.body)? {
                if let Some(sender) = waiting.queries.remove(&number) {
                    let _nobody_waits = sender.send(answer);
                }
            }
        }
        FOUND => {
            let found = codec::decode(&frame.body)?;
            if let Some(sender) = waiting.look_ups.pop_front() {
                let _nobody_waits = sender.send(found);
            }
        }
        REFUSAL => waiting.refusal = Some(read_refusal(&frame.body)),
        // The greeting is ignored.
        _ => {}
    }
    Ok(())
}

/// Capacity of the outgoing queue. Senders wait while it is full.
const QUEUE_MAX: usize = 1024;
/// The number of outstanding calls at which pruning starts.
const WAITING_MANY: usize = 4096;
/// Maximum number of items in one write.
const GATHERED_MAX: usize = 256;
const READ_BYTES: usize = 64 << 10;
