//! A replicated register on openraft. Any node takes a request, and forwards it to the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronon_testbed::process::{Call, Invariant, Role, Settings, Value, buggify, sometimes};
use chronon_testbed::runtime::{
    Host, ServeError, Service, TcpListener, TcpStream, note, random, sleep, spawn,
};
use openraft::{Config, EmptyNode, ServerState, SnapshotPolicy};

use crate::codec::{self, Command};
use crate::invariants::{self, Observed};
use crate::rpc::{self, Client, Message, Network, Outcome};
use crate::store::Store;
use crate::traits::{self, Raft, with_metrics};

#[derive(Clone)]
pub struct Node {
    host: Arc<Host>,
    raft: Raft,
    store: Store,
}

impl Service for Node {
    fn configure(settings: &mut Settings) {
        settings.nodes = vec![3, 5];
        settings.options = vec!["change-voters", "read-index", "small-batches", "snapshots"];
        settings.marks = vec![CHANGED_VOTERS, RECEIVED_SNAPSHOT];
        settings.length = Duration::from_secs(5);
        settings.requests = vec![40, 150];
    }

    async fn start(host: Host) -> io::Result<Self> {
        let mut config = Config::default();
        if host.has("small-batches") {
            // With much smaller batches, a slow network cannot keep up with the clients.
            config.max_payload_entries = 8;
        }
        if host.has("snapshots") {
            config.snapshot_policy = SnapshotPolicy::LogsSinceLast(10);
            config.max_in_snapshot_log_to_keep = 2;
        }
        let config = Arc::new(config.validate().map_err(io::Error::other)?);
        // openraft allows reads from a volatile state machine only if the commit index is saved.
        let store = Store::open(&host, host.has("read-index")).await?;
        let raft = Raft::new(host.id, config, Network, store.clone(), store.clone()).await;
        let node = Self { host: Arc::new(host), raft: raft.map_err(io::Error::other)?, store };
        spawn(node.clone().listen(TcpListener::bind(rpc::PORT).await?));
        spawn(node.clone().administer());
        Ok(node)
    }

    async fn serve(&self, call: Call) -> Result<Value, ServeError> {
        let command = Command { write: call.value.as_u64() };
        let outcome = match self.leader() {
            Some(leader) if leader != self.host.id => {
                match Client::new(leader).call(Message::Forward(command)).await? {
                    Message::Executed(outcome) => outcome,
                    other => unreachable!("a command got the response {other}"),
                }
            }
            _ => self.execute(command).await,
        };
        match outcome {
            Outcome::Done(value) => Ok(value.map_or(Value::Null, |value| Value::Int(value as i64))),
            Outcome::NotLeader => Err(ServeError::Refused("no leader".to_owned())),
            Outcome::Unknown => Err(ServeError::Unknown("the leader has changed".to_owned())),
        }
    }

    fn describe(data: &[u8]) -> String {
        codec::decode::<Message>(data)
            .map_or_else(|| "Fragment".to_owned(), |(message, _)| message.to_string())
    }

    fn invariants() -> Vec<Invariant<Self>> {
        invariants::all(|node: &Self| Observed { id: node.host.id, raft: &node.raft, store: &node.store })
    }

    /// Requests keep coming, so a slow node need never be level with the others.
    fn settled(nodes: &[&Self]) -> Result<(), String> {
        match nodes.iter().find(|node| node.store.state().machine.value < Some(FIRST_ID_AFTER_FAULTS)) {
            Some(node) => Err(format!("node {} has applied no new write", node.host.id)),
            None => Ok(()),
        }
    }

    fn role(&self) -> Option<Role> {
        with_metrics(&self.raft, |metrics| match metrics.state {
            ServerState::Leader => Some(Role::Leader(metrics.current_term)),
            ServerState::Candidate => Some(Role::Candidate(metrics.current_term)),
            ServerState::Follower | ServerState::Learner => Some(Role::Follower(metrics.current_term)),
            ServerState::Shutdown => None,
        })
    }

    fn state(&self) -> String {
        with_metrics(&self.raft, |metrics| {
            let entries = metrics.last_log_index.map_or(0, |index| index + 1);
            let applied = metrics.last_applied.map_or(0, |id| id.index + 1);
            let voters = metrics.membership_config.membership().get_joint_config();
            format!(
                "{:?}, vote {}, {entries} entries, {applied} applied, voters {voters:?}",
                metrics.state, metrics.vote
            )
        })
    }
}

impl Node {
    fn leader(&self) -> Option<u64> {
        with_metrics(&self.raft, |metrics| metrics.current_leader)
    }

    fn is_leader(&self) -> bool {
        matches!(self.role(), Some(Role::Leader(_)))
    }

    async fn execute(&self, command: Command) -> Outcome {
        if !self.is_leader() {
            return Outcome::NotLeader;
        }
        if command.write.is_none() && self.host.has("read-index") {
            let may_read = traits::wait_for_read_index(&self.raft).await;
            return if may_read {
                Outcome::Done(self.store.state().machine.value)
            } else {
                Outcome::NotLeader
            };
        }
        // A deposed leader reports an error, but another node may still commit the entry.
        self.raft
            .client_write(command)
            .await
            .map_or(Outcome::Unknown, |response| Outcome::Done(response.data))
    }

    async fn listen(self, listener: TcpListener) {
        loop {
            spawn(self.clone().answer(listener.accept().await));
        }
    }

    /// Serves a connection until it breaks. If openraft has stopped, an invariant reports that.
    async fn answer(self, mut stream: TcpStream) -> Result<(), Box<dyn std::error::Error>> {
        loop {
            let response = match rpc::receive(&mut stream).await? {
                #[allow(clippy::useless_conversion, reason = "only 0.10 needs a wire form of its own")]
                Message::Append(request) => {
                    Message::Appended(self.raft.append_entries(request).await?.into())
                }
                Message::Vote(request) => Message::Voted(self.raft.vote(request).await?),
                Message::Snapshot(vote, machine) => {
                    sometimes(RECEIVED_SNAPSHOT);
                    Message::Installed(self.raft.install_full_snapshot(vote, machine.into()).await?.vote)
                }
                Message::Forward(command) => Message::Executed(self.execute(command).await),
                other => unreachable!("{other} is not a request"),
            };
            rpc::send(&mut stream, &response).await?;
        }
    }

    /// Forms the cluster. With `change-voters`, a leader then turns voters into learners and back.
    async fn administer(self) {
        let members: BTreeMap<u64, EmptyNode> =
            self.host.nodes.iter().map(|id| (*id, EmptyNode {})).collect();
        // Every node may do this. It fails on a node that has a vote or an entry.
        if let Err(error) = self.raft.initialize(members).await {
            note(format!("does not initialize: {error}"));
        }
        while self.host.has("change-voters") {
            sleep(CHANGE_INTERVAL).await;
            if !self.is_leader() || !buggify("change-voters") {
                continue;
            }
            // The leader stays a voter, because the metrics of 0.9.24 name no leader that is a learner.
            let mut voters = BTreeSet::from([self.host.id]);
            for id in &self.host.nodes {
                if !random().is_multiple_of(4) {
                    voters.insert(*id);
                }
            }
            note(format!("changes the voters to {voters:?}"));
            match self.raft.change_membership(voters, true).await {
                Ok(_) => sometimes(CHANGED_VOTERS),
                Err(error) => note(format!("fails to change the voters: {error}")),
            }
        }
    }
}

/// The testbed numbers its own requests from here, and a write stores the id of its request.
const FIRST_ID_AFTER_FAULTS: u64 = 10_001;
const CHANGE_INTERVAL: Duration = Duration::from_millis(100);
const CHANGED_VOTERS: &str = "changed-voters";
const RECEIVED_SNAPSHOT: &str = "received-snapshot";
