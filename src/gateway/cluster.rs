//! The cluster as the gateway of one of its nodes sees it: commands go to whoever leads a group, questions to the own replica.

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

/// Where a gateway finds what.
#[derive(Clone, Debug)]
pub struct ClusterMap {
    /// The node that it belongs to.
    pub local: NodeId,
    /// Where nodes listen for requests, the own one among them.
    pub nodes: AddressBook,
    /// The groups of the cluster.
    pub groups: Vec<GroupInit>,
}

/// Why nothing came of a request.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The application refuses: its error, encoded as the applications that the binary ships do.
    #[error("refused")]
    Refused(Blob),
    /// Whether it was done is not known, or it was not.
    #[error("{0}")]
    Unavailable(String),
    /// It is too long.
    #[error("{0}")]
    TooLong(String),
    /// It waited too long for others before it: it was not done.
    #[error("{0}")]
    Overloaded(String),
}

/// The cluster.
#[derive(Debug)]
pub struct Cluster {
    map: ClusterMap,
    links: std::sync::Mutex<BTreeMap<(NodeId, Use), Slot>>,
    /// Whose turn it is to look something up.
    looking_up: Mutex<Helper>,
    lanes: BTreeMap<GroupId, Lanes>,
}

/// The link to a node, once there is one. Who connects holds up those alone who want this one.
type Slot = Arc<Mutex<Option<Arc<Link>>>>;

/// Look-ups come one at a time, so they have connections of their own.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
enum Use {
    Requests,
    LookUps,
}

/// The other node that last had what was looked up. One that is silent holds up all look-ups, so it is not to be waited for each time.
#[derive(Debug, Default)]
struct Helper(Option<NodeId>);

/// Sessions of a group, each of which has one command on its way.
#[derive(Debug)]
struct Lanes {
    free: Semaphore,
    idle: std::sync::Mutex<Vec<Session>>,
    /// Who led it when last heard of.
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
        let lanes = map.groups.iter().map(|init| (init.group, Lanes::new(map.local))).collect();
        let (links, looking_up) = Default::default();
        Self { map, links, looking_up, lanes }
    }

    /// The node that the gateway belongs to.
    pub fn local(&self) -> NodeId {
        self.map.local
    }

    /// Where a node listens for requests, if that is known.
    pub fn address(&self, node: NodeId) -> Option<SocketAddr> {
        self.map.nodes.find(node)
    }

    /// Where nodes listen for requests, as far as that is known.
    pub fn nodes(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.map.nodes.all()
    }

    /// All groups, each with its kind.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, &str)> {
        self.map.groups.iter().map(|init| (init.group, init.kind.as_str()))
    }

    /// How the archive of a group is to be, if it has one.
    pub fn archiving(&self, group: GroupId) -> Option<Archiving> {
        self.map.groups.iter().find(|init| init.group == group)?.archive
    }

    /// The groups of one kind, ascending.
    pub fn groups_of(&self, kind: &str) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> =
            self.map.groups.iter().filter(|init| init.kind == kind).map(|init| init.group).collect();
        groups.sort_unstable();
        groups
    }

    /// Waits until one more command to the group may be on its way.
    pub async fn await_lane(&self, group: GroupId) {
        if let Some(lanes) = self.lanes.get(&group) {
            // Nobody closes it.
            let _permit = lanes.free.acquire().await;
        }
    }

    /// Has a command executed: the op that holds it, and the application's answer.
    pub async fn command(&self, group: GroupId, body: Blob) -> Result<(Op, Blob), Failure> {
        let unknown = || Failure::Unavailable(format!("group {group} is not one of this cluster"));
        let lanes = self.lanes.get(&group).ok_or_else(unknown)?;
        let permit = timeout(REQUEST_TIMEOUT, lanes.free.acquire()).await;
        let crowded =
            |_| Failure::Overloaded(format!("commands to group {group} wait for too long; try again later"));
        let _permit = permit.map_err(crowded)?.map_err(|_| unknown())?;
        let mut session = lanes.take()?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            if session.id.is_none() {
                let register = Command::register(session.client);
                match self.ask(group, lanes, register, deadline).await? {
                    (_, Outcome::Registered { session: id }) => session.id = Some(id),
                    (_, other) => return Err(Failure::Unavailable(format!("no session: {other:?}"))),
                }
            }
            let (client, number) = (session.client, session.number.next());
            let id = session.id.unwrap_or_default();
            let command = Command { client, session: id, number, body: body.clone() };
            // A session whose command has no answer is not used again: whether that is executed is not known.
            let (op, outcome) = self.ask(group, lanes, command, deadline).await?;
            session.number = number;
            return match outcome {
                Outcome::Done(answer) => {
                    lanes.give_back(session);
                    Ok((op, answer))
                }
                Outcome::Refused(error) => {
                    lanes.give_back(session);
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

    /// Asks until it is answered, at whoever leads.
    async fn ask(
        &self,
        group: GroupId,
        lanes: &Lanes,
        command: Command,
        deadline: Instant,
    ) -> Result<(Op, Outcome), Failure> {
        let (began, mut why) = (Instant::now(), String::from("nothing was heard"));
        while Instant::now() < deadline {
            let node = lanes.primary();
            let request = Request { group, command: command.clone() };
            let reply = timeout(ATTEMPT_TIMEOUT, self.send(node, request)).await;
            match reply.map(|sent| sent.map(|reply| reply.answer)) {
                Ok(Ok(Answer::Committed { op, outcome })) => return Ok((op, outcome)),
                Ok(Ok(Answer::TooLong { max })) => {
                    return Err(Failure::TooLong(format!("a command has {max} bytes at most")));
                }
                Ok(Ok(Answer::NotPrimary { primary, .. })) if primary != node => {
                    why = format!("node {primary} leads group {group}");
                    lanes.turn_to(primary);
                    if self.map.nodes.find(primary).is_none() {
                        why = format!(
                            "node {primary} leads group {group}, and has not told node {} yet where it listens",
                            self.map.local
                        );
                        self.turn_elsewhere(lanes, node);
                        sleep(PAUSE).await;
                    }
                }
                // These do not pass soon, and who asks may have less patience than this.
                Ok(Ok(Answer::Full)) if began.elapsed() > STANDING_WAIT => {
                    return Err(Failure::Overloaded(NO_SPACE.to_owned()));
                }
                Ok(Ok(Answer::NoTime)) if began.elapsed() > STANDING_WAIT => {
                    return Err(Failure::Unavailable(CLOCKS_DISAGREE.to_owned()));
                }
                Ok(Ok(answer)) => {
                    why = match &answer {
                        Answer::NotPrimary { .. } => {
                            format!(
                                "no node leads group {group}: a majority of its voters must be there for that"
                            )
                        }
                        Answer::Busy => format!("node {node} is busy, or has just started"),
                        other => format!("node {node} answered {other:?}"),
                    };
                    if matches!(answer, Answer::NotPrimary { .. }) {
                        self.turn_elsewhere(lanes, node);
                    }
                    sleep(PAUSE).await;
                }
                Ok(Err(error)) => {
                    why = format!("node {node}: {error}");
                    self.turn_elsewhere(lanes, node);
                    sleep(PAUSE).await;
                }
                Err(_) => {
                    why = format!("node {node} did not answer in time");
                    self.turn_elsewhere(lanes, node);
                }
            }
        }
        Err(Failure::Unavailable(why))
    }

    async fn send(&self, node: NodeId, request: Request) -> Result<Reply, Ended> {
        self.link(node, Use::Requests).await?.request(request).await
    }

    fn turn_elsewhere(&self, lanes: &Lanes, from: NodeId) {
        let nodes: Vec<NodeId> = self.nodes().into_keys().collect();
        let place = nodes.iter().position(|node| *node == from).map_or(0, |place| place + 1);
        if let Some(next) = nodes.get(place % nodes.len().max(1)) {
            lanes.turn_to(*next);
        }
    }

    /// Asks the own replica about a group's state, which is encoded as its application does; as of which op it answers.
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
                    return Err(Failure::TooLong(format!("the answer is longer than {max} bytes")));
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

    /// Waits for news, as [`Freshness::Awaited`].
    pub async fn await_news(&self, group: GroupId, body: Blob) -> Result<(Op, Blob), Failure> {
        let patience = Nanos::from_millis(PATIENCE_MS);
        self.query(group, body, Freshness::Awaited { patience }).await
    }

    /// Reads an entry of a group's log, and with it what follows and has no more than `room` bytes, here or at other nodes.
    pub async fn look_up(&self, group: GroupId, op: Op, room: u32) -> Result<Vec<Entry>, Failure> {
        let mut helper = self.looking_up.lock().await;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let nodes = helper.in_turn(self.map.local, self.nodes().into_keys().collect());
        let mut why = String::new();
        while Instant::now() < deadline {
            for node in &nodes {
                let look_up = LookUp { group, sought: LogLookup { at: At::Op(op), room } };
                let asked = async { self.link(*node, Use::LookUps).await?.look_up(look_up).await };
                why = match timeout(ATTEMPT_TIMEOUT, asked).await {
                    Ok(Ok(LookupResult::Entries(entries))) => {
                        helper.note(self.map.local, *node);
                        return Ok(entries);
                    }
                    Ok(Ok(found)) => format!("node {node} says {found:?}"),
                    Ok(Err(error)) => format!("node {node}: {error}"),
                    Err(_) => {
                        // The next answer would be taken for that of the next question.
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

impl Helper {
    /// Whom to ask: the own node, who helped last, and the rest.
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

impl Lanes {
    fn new(primary: NodeId) -> Self {
        let primary = std::sync::Mutex::new(primary);
        Self { free: Semaphore::new(LANES), idle: std::sync::Mutex::default(), primary }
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

    fn turn_to(&self, node: NodeId) {
        *self.primary.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = node;
    }
}

impl Session {
    fn new() -> Result<Self, Failure> {
        let mut drawn = [0; 16];
        getrandom::fill(&mut drawn)
            .map_err(|error| Failure::Unavailable(format!("no random bytes: {error}")))?;
        let client = ClientId::new(u128::from_le_bytes(drawn));
        Ok(Self { client, id: None, number: RequestNumber::default() })
    }
}

/// Encodes what an application is asked.
pub fn encoded(question: &impl codec::wire::Encode) -> Blob {
    Blob::from(codec::encode(question))
}

/// Commands to one group that are on their way at once.
const LANES: usize = 16;
/// Less than clients wait as a rule: they are to hear why.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const STANDING_WAIT: Duration = Duration::from_secs(1);
const NO_SPACE: &str = "no space is left on the nodes' disks: nothing is accepted until there is some";
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
/// Who waits for news hears from its replica at least so often.
const PATIENCE_MS: u64 = 5000;

#[cfg(test)]
mod tests {
    use super::{Helper, NodeId};

    #[test]
    fn who_helped_last_is_asked_right_after_the_own_node() {
        let nodes @ [first, local, third] = [1, 2, 3].map(NodeId::new);
        let mut helper = Helper::default();
        assert_eq!(helper.in_turn(local, nodes.to_vec()), [local, first, third]);
        helper.note(local, third);
        helper.note(local, local);
        assert_eq!(helper.in_turn(local, nodes.to_vec()), [local, third, first]);
    }
}
