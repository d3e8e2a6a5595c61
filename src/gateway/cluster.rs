//! The gateway's client for its cluster. It sends commands to each group's primary and queries to
//! the local replica, with retries.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::engine::{At, LogLookup, LookupResult};
use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::{About, Answer, Freshness, Query, QueryAnswer, Reply, Request};
use chronon_core::types::{
    Archiving, Blob, ClientId, Entry, GroupId, GroupInit, Nanos, NodeId, Op, RequestNumber, SessionId,
};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep, timeout};

use chronon_server::net::address_book::AddressBook;
use chronon_server::net::link::{Ended, Link};
use chronon_wire::protocol::{CLOCKS_DISAGREE, LookUp};

/// The layout of a cluster, as a gateway needs it.
#[derive(Clone, Debug)]
pub struct ClusterMap {
    /// The node that the gateway runs on.
    pub local: NodeId,
    /// The request addresses of the nodes, including the local one.
    pub nodes: AddressBook,
    /// The groups of the cluster.
    pub groups: Vec<GroupInit>,
}

/// The reason why a request to the cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The application rejected it. Holds an encoded `BuiltinError`.
    #[error("refused")]
    Refused(Blob),
    /// The cluster is unavailable. The request may or may not have been executed.
    #[error("{0}")]
    Unavailable(String),
    /// The request or its answer exceeds a size limit.
    #[error("{0}")]
    TooLong(String),
    /// The cluster is overloaded or out of disk space. The request was not executed.
    #[error("{0}")]
    Overloaded(String),
}

/// A client for all groups of a cluster.
#[derive(Debug)]
pub struct Cluster {
    map: ClusterMap,
    links: std::sync::Mutex<BTreeMap<(NodeId, Use), Slot>>,
    /// Serializes log lookups.
    looking_up: Mutex<LastSource>,
    pool: BTreeMap<GroupId, SessionPool>,
}

/// The link to a node, once connected. Connecting blocks only the tasks that need this link.
type Slot = Arc<Mutex<Option<Arc<Link>>>>;

/// The purpose of a link. Lookups run one at a time, so they get their own connections.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
enum Use {
    Requests,
    LookUps,
}

/// The remote node that served the last lookup. An unresponsive node stalls all lookups, so the one
/// that worked is tried first.
#[derive(Debug, Default)]
struct LastSource(Option<NodeId>);

/// The client sessions of one group. Each has at most one command in flight.
#[derive(Debug)]
struct SessionPool {
    free: Semaphore,
    idle: std::sync::Mutex<Vec<Session>>,
    /// The last known primary.
    primary: std::sync::Mutex<NodeId>,
}

#[derive(Debug)]
struct Session {
    client: ClientId,
    id: Option<SessionId>,
    number: RequestNumber,
}

impl Cluster {
    pub fn new(map: ClusterMap) -> Self {
        let pool = map.groups.iter().map(|init| (init.group, SessionPool::new(map.local))).collect();
        let (links, looking_up) = Default::default();
        Self { map, links, looking_up, pool }
    }

    /// Returns the node that the gateway runs on.
    pub fn local(&self) -> NodeId {
        self.map.local
    }

    /// Returns a node's request address, if known.
    pub fn address(&self, node: NodeId) -> Option<SocketAddr> {
        self.map.nodes.find(node)
    }

    /// Returns the known request addresses of all nodes.
    pub fn nodes(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.map.nodes.all()
    }

    /// Returns every group with its kind.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, &str)> {
        self.map.groups.iter().map(|init| (init.group, init.kind.as_str()))
    }

    /// Returns the archive settings of a group, if it has an archive.
    pub fn archiving(&self, group: GroupId) -> Option<Archiving> {
        self.map.groups.iter().find(|init| init.group == group)?.archive
    }

    /// Returns the groups of one kind in ascending order.
    pub fn groups_of(&self, kind: &str) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> =
            self.map.groups.iter().filter(|init| init.kind == kind).map(|init| init.group).collect();
        groups.sort_unstable();
        groups
    }

    /// Waits until a session of the group is free.
    pub async fn await_session(&self, group: GroupId) {
        if let Some(pool) = self.pool.get(&group) {
            // The semaphore is never closed.
            let _permit = pool.free.acquire().await;
        }
    }

    /// Executes a command. Returns its op and the application's answer.
    pub async fn command(&self, group: GroupId, body: Blob) -> Result<(Op, Blob), Failure> {
        let unknown = || {
            Failure::Unavailable(format!(
                "group {group} does not exist in this cluster; `chronon status` lists the consensus groups"
            ))
        };
        let pool = self.pool.get(&group).ok_or_else(unknown)?;
        let permit = timeout(REQUEST_TIMEOUT, pool.free.acquire()).await;
        let crowded = |_| {
            Failure::Overloaded(format!(
                "group {group} is overloaded: the command timed out in the queue; try again later"
            ))
        };
        let _permit = permit.map_err(crowded)?.map_err(|_| unknown())?;
        let mut session = pool.take()?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            if session.id.is_none() {
                let register = Command::register(session.client);
                match self.ask(group, pool, register, deadline).await? {
                    (_, Outcome::Registered { session: id }) => session.id = Some(id),
                    (_, other) => {
                        return Err(Failure::Unavailable(format!(
                            "cannot register a client session: {other:?}"
                        )));
                    }
                }
            }
            let (client, number) = (session.client, session.number.next());
            let id = session.id.unwrap_or_default();
            let command = Command { client, session: id, number, body: body.clone() };
            // On failure the session is dropped, because its last command may or may not have
            // executed.
            let (op, outcome) = self.ask(group, pool, command, deadline).await?;
            session.number = number;
            return match outcome {
                Outcome::Done(answer) => {
                    pool.give_back(session);
                    Ok((op, answer))
                }
                Outcome::Refused(error) => {
                    pool.give_back(session);
                    Err(Failure::Refused(error))
                }
                Outcome::Evicted => {
                    session = Session::new()?;
                    continue;
                }
                Outcome::Registered { .. } | Outcome::OutOfOrder { .. } | Outcome::Skipped => {
                    Err(Failure::Unavailable(format!("group {group} answered {outcome:?}")))
                }
            };
        }
    }

    /// Sends a command to the primary, following redirects and retrying until `deadline`.
    async fn ask(
        &self,
        group: GroupId,
        pool: &SessionPool,
        command: Command,
        deadline: Instant,
    ) -> Result<(Op, Outcome), Failure> {
        let (began, mut why) = (Instant::now(), String::from("no node responded"));
        while Instant::now() < deadline {
            let node = pool.primary();
            let request = Request { group, command: command.clone() };
            let reply = timeout(ATTEMPT_TIMEOUT, self.send(node, request)).await;
            match reply.map(|sent| sent.map(|reply| reply.answer)) {
                Ok(Ok(Answer::Committed { op, outcome })) => return Ok((op, outcome)),
                Ok(Ok(Answer::TooLong { max })) => {
                    return Err(Failure::TooLong(format!(
                        "the command exceeds the limit of {max} bytes; send less in one request"
                    )));
                }
                Ok(Ok(Answer::NotPrimary { primary, .. })) if primary != node => {
                    why = format!("node {primary} leads group {group}");
                    pool.set_primary(primary);
                    if self.map.nodes.find(primary).is_none() {
                        why = format!(
                            "node {primary} leads group {group}, but node {} does not know its request address yet",
                            self.map.local
                        );
                        self.try_next_node(pool, node);
                        sleep(PAUSE).await;
                    }
                }
                // These conditions tend to last, so fail before the client's own timeout hides the
                // cause.
                Ok(Ok(Answer::Full)) if began.elapsed() > PERSISTENT_ERROR_WAIT => {
                    return Err(Failure::Overloaded(NO_SPACE.to_owned()));
                }
                Ok(Ok(Answer::NoTime)) if began.elapsed() > PERSISTENT_ERROR_WAIT => {
                    return Err(Failure::Unavailable(CLOCKS_DISAGREE.to_owned()));
                }
                Ok(Ok(answer)) => {
                    why = match &answer {
                        Answer::NotPrimary { .. } => {
                            format!(
                                "group {group} has no primary; electing one needs a majority of its voters to be running"
                            )
                        }
                        Answer::Busy => format!("node {node} is busy, or has just started"),
                        other => format!("node {node} answered {other:?}"),
                    };
                    if matches!(answer, Answer::NotPrimary { .. }) {
                        self.try_next_node(pool, node);
                    }
                    sleep(PAUSE).await;
                }
                Ok(Err(error)) => {
                    why = format!("node {node}: {error}");
                    self.try_next_node(pool, node);
                    sleep(PAUSE).await;
                }
                Err(_) => {
                    why = format!("node {node} did not answer in time");
                    self.try_next_node(pool, node);
                }
            }
        }
        Err(Failure::Unavailable(why))
    }

    async fn send(&self, node: NodeId, request: Request) -> Result<Reply, Ended> {
        self.link(node, Use::Requests).await?.request(request).await
    }

    fn try_next_node(&self, pool: &SessionPool, from: NodeId) {
        let nodes: Vec<NodeId> = self.nodes().into_keys().collect();
        let place = nodes.iter().position(|node| *node == from).map_or(0, |place| place + 1);
        if let Some(next) = nodes.get(place % nodes.len().max(1)) {
            pool.set_primary(*next);
        }
    }

    /// Sends an encoded query to the local replica. Returns the op that the answer reflects, and
    /// the answer.
    pub async fn query(
        &self,
        group: GroupId,
        body: Blob,
        freshness: Freshness,
    ) -> Result<(Op, Blob), Failure> {
        let patience = match freshness {
            Freshness::Awaited { patience } => Duration::from_nanos(patience.as_nanos()),
            Freshness::Linearizable | Freshness::Stale => Duration::ZERO,
        };
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let query = Query { number: 0, group, about: About::State, body: body.clone(), freshness };
            let asked = async { self.link(self.map.local, Use::Requests).await?.query(query).await };
            let why = match timeout(patience + ATTEMPT_TIMEOUT, asked).await {
                Ok(Ok(QueryAnswer::State { op, body })) => return Ok((op, body)),
                Ok(Ok(QueryAnswer::TooLong { max })) => {
                    return Err(Failure::TooLong(format!(
                        "the answer is longer than {max} bytes; ask for less at a time"
                    )));
                }
                Ok(Ok(answer)) => format!("the node answered {answer:?}"),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the node did not answer in time".to_owned(),
            };
            if Instant::now() >= deadline {
                return Err(Failure::Unavailable(why));
            }
            sleep(PAUSE).await;
        }
    }

    /// Runs a query as a long poll; see [`Freshness::Awaited`].
    pub async fn long_poll(&self, group: GroupId, body: Blob) -> Result<(Op, Blob), Failure> {
        let patience = Nanos::from_millis(LONG_POLL_MS);
        self.query(group, body, Freshness::Awaited { patience }).await
    }

    /// Reads the log entry at `op` and up to `room` bytes of following entries, from this node or
    /// another.
    pub async fn look_up(&self, group: GroupId, op: Op, room: u32) -> Result<Vec<Entry>, Failure> {
        let mut source = self.looking_up.lock().await;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let nodes = source.in_turn(self.map.local, self.nodes().into_keys().collect());
        let mut why = String::new();
        while Instant::now() < deadline {
            for node in &nodes {
                let look_up = LookUp { group, sought: LogLookup { at: At::Op(op), room } };
                let asked = async { self.link(*node, Use::LookUps).await?.look_up(look_up).await };
                why = match timeout(ATTEMPT_TIMEOUT, asked).await {
                    Ok(Ok(LookupResult::Entries(entries))) => {
                        source.note(self.map.local, *node);
                        return Ok(entries);
                    }
                    Ok(Ok(found)) => format!("node {node} says {found:?}"),
                    Ok(Err(error)) => format!("node {node}: {error}"),
                    Err(_) => {
                        // Drop the link, or the late response would be matched with the next
                        // lookup.
                        self.links().remove(&(*node, Use::LookUps));
                        format!("node {node} did not answer in time")
                    }
                };
            }
            sleep(PAUSE).await;
        }
        Err(Failure::Unavailable(format!("op {op} of group {group} cannot be read: {why}")))
    }

    async fn link(&self, node: NodeId, of: Use) -> Result<Arc<Link>, Ended> {
        let slot = Arc::clone(self.links().entry((node, of)).or_default());
        let mut slot = slot.lock().await;
        if let Some(link) = slot.as_ref().filter(|link| !link.has_ended()) {
            return Ok(Arc::clone(link));
        }
        let address = self.map.nodes.find(node).ok_or(Ended)?;
        let link = timeout(ATTEMPT_TIMEOUT, Link::connect(address)).await;
        let link = Arc::new(link.map_err(|_| Ended)?.map_err(|_| Ended)?);
        *slot = Some(Arc::clone(&link));
        Ok(link)
    }

    fn links(&self) -> std::sync::MutexGuard<'_, BTreeMap<(NodeId, Use), Slot>> {
        self.links.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl LastSource {
    /// Orders nodes for a lookup: the local one, the one that served the last lookup, then the
    /// rest.
    fn in_turn(&self, local: NodeId, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        nodes.sort_by_key(|node| (*node != local, Some(*node) != self.0));
        nodes
    }

    fn note(&mut self, local: NodeId, helped: NodeId) {
        if helped != local {
            self.0 = Some(helped);
        }
    }
}

impl SessionPool {
    fn new(primary: NodeId) -> Self {
        let primary = std::sync::Mutex::new(primary);
        Self { free: Semaphore::new(SESSIONS_MAX), idle: std::sync::Mutex::default(), primary }
    }

    fn take(&self) -> Result<Session, Failure> {
        let idle = self.idle.lock().unwrap_or_else(std::sync::PoisonError::into_inner).pop();
        idle.map_or_else(Session::new, Ok)
    }

    fn give_back(&self, session: Session) {
        self.idle.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push(session);
    }

    fn primary(&self) -> NodeId {
        *self.primary.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn set_primary(&self, node: NodeId) {
        *self.primary.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = node;
    }
}

impl Session {
    fn new() -> Result<Self, Failure> {
        let mut drawn = [0; 16];
        getrandom::fill(&mut drawn).map_err(|error| {
            Failure::Unavailable(format!("cannot get random bytes from the operating system: {error}"))
        })?;
        let client = ClientId::new(u128::from_le_bytes(drawn));
        Ok(Self { client, id: None, number: RequestNumber::default() })
    }
}

/// Encodes a command or query for an application.
pub fn encoded(question: &impl codec::wire::Encode) -> Blob {
    Blob::from(codec::encode(question))
}

/// Maximum number of commands in flight per group.
const SESSIONS_MAX: usize = 16;
/// Shorter than typical client timeouts, so that clients receive the cause of a failure.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const PERSISTENT_ERROR_WAIT: Duration = Duration::from_secs(1);
const NO_SPACE: &str = "no space is left on the nodes' disks; requests are rejected until space is freed";
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
/// The timeout of a long poll.
const LONG_POLL_MS: u64 = 5000;

#[cfg(test)]
mod tests {
    use super::{LastSource, NodeId};

    #[test]
    fn the_last_successful_node_is_tried_right_after_the_local_one() {
        let nodes @ [first, local, third] = [1, 2, 3].map(NodeId::new);
        let mut source = LastSource::default();
        assert_eq!(source.in_turn(local, nodes.to_vec()), [local, first, third]);
        source.note(local, third);
        source.note(local, local);
        assert_eq!(source.in_turn(local, nodes.to_vec()), [local, third, first]);
    }
}
