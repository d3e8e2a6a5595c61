//! A replicated register on the library, with an operator and the transport's list of peers.

use std::collections::BTreeSet;
use std::time::Duration;

use chronon_core::node::PeerMessage;
use chronon_core::types::NodeId;
use chronon_testbed::process::{Boot, Call, Draw, Effects, Value, buggify, sometimes};

use super::storage::RecordingStorage;
use crate::driver::{Driver, Turn};
use crate::tests::config;
use crate::{PartitionInfo, PartitionReplica, RaftError};

pub(super) struct Application {
    driver: Driver<RecordingStorage>,
    last_tick: Duration,
    /// The nodes whose address is known. The transport neither reaches nor admits any other.
    pub(super) peers: BTreeSet<u64>,
    nodes: Vec<u64>,
    entropy: Draw,
    /// The replica's state after the last turn that has returned.
    pub(super) info: Option<PartitionInfo>,
    /// The applied writes, in order. Each writes the id of its request.
    pub(super) writes: Vec<u64>,
    proposals: BTreeSet<u64>,
    pub(super) reads: BTreeSet<u64>,
}

impl Application {
    pub(super) fn open(boot: &Boot<'_>, storage: RecordingStorage) -> Result<Self, RaftError> {
        let mut entropy = boot.entropy.clone();
        let config = config(boot.id, FIRST_VOTERS);
        let mut peers: BTreeSet<u64> = config.voters.keys().copied().collect();
        if boot.id > FIRST_VOTERS {
            peers.extend(&boot.nodes);
        }
        let mut driver =
            Driver::new(PartitionReplica::with_entropy("orders", 0, config, storage, entropy.bytes32())?);
        peers.extend(driver.take_addresses().iter().map(|(node, _)| node.get()));
        Ok(Self {
            driver,
            last_tick: boot.now.monotonic,
            peers,
            nodes: boot.nodes.clone(),
            entropy,
            info: None,
            writes: Vec::new(),
            proposals: BTreeSet::new(),
            reads: BTreeSet::new(),
        })
    }

    pub(super) fn deadline(&self) -> Duration {
        self.last_tick + self.driver.replica.next_tick()
    }

    pub(super) fn request(&mut self, id: u64, call: &Call, effects: &mut Effects<PeerMessage>) {
        self.operate();
        let replica = &mut self.driver.replica;
        let (result, waiting) = match call.name.as_str() {
            "read" => (replica.read_index(id), &mut self.reads),
            _ => (replica.propose(id.to_le_bytes().to_vec()).map(drop), &mut self.proposals),
        };
        match result {
            Ok(()) => assert!(waiting.insert(id), "a request arrives once"),
            Err(error @ (RaftError::NotLeader { .. } | RaftError::Busy(_))) => {
                effects.refuse(id, &error.to_string())
            }
            Err(error) => panic!("request {id} failed: {error}"),
        }
    }

    /// Sometimes tries to change the members or the leader.
    fn operate(&mut self) {
        let replica = &mut self.driver.replica;
        let node = *self.entropy.pick(&self.nodes);
        let (result, mark) = if buggify("membership") {
            match replica.info() {
                info if info.voters.contains(&node) => (replica.remove(node), "removes a voter"),
                info if info.learners.contains(&node) => (replica.promote(node), "promotes a learner"),
                _ => (replica.add_learner(node, format!("node{node}:5001")), "adds a learner"),
            }
        } else if buggify("transfer") {
            (replica.transfer_leadership(node), "transfers leadership")
        } else {
            return;
        };
        match result {
            Ok(()) => sometimes(mark),
            Err(RaftError::NotLeader { .. } | RaftError::Busy(_) | RaftError::Invalid(_)) => {}
            Err(error) => panic!("the operator's call failed: {error}"),
        }
    }

    pub(super) fn begin_turn(
        &mut self,
        now: Duration,
        messages: impl Iterator<Item = (NodeId, PeerMessage)>,
    ) -> Result<Turn, RaftError> {
        let elapsed = now - std::mem::replace(&mut self.last_tick, now);
        let turn = self.driver.turn(elapsed, messages)?;
        if turn.ready.snapshot.is_some() && self.info.is_some() {
            sometimes("installs a snapshot");
        }
        Ok(turn)
    }

    pub(super) fn finish_turn(
        &mut self,
        turn: Turn,
        effects: &mut Effects<PeerMessage>,
    ) -> Result<(), RaftError> {
        let Turn { addresses, outgoing, dropped, ready } = turn;
        assert!(dropped.is_empty(), "a replica sent an invalid message: {dropped:?}");
        self.info = Some(self.driver.replica.info());
        self.peers.extend(addresses.iter().map(|(node, _)| node.get()));
        for (to, message) in outgoing.into_iter().filter(|(to, _)| self.peers.contains(&to.get())) {
            effects.send(to.get(), message);
        }
        if let Some(snapshot) = ready.snapshot {
            self.writes = snapshot.data().chunks(8).map(decode).collect();
        }
        for id in ready.committed.iter().map(|entry| decode(&entry.data)) {
            self.writes.push(id);
            if self.proposals.remove(&id) {
                effects.reply(id, id as i64);
            }
        }
        for id in ready.reads {
            assert!(self.reads.remove(&id), "read {id} is not waiting");
            effects.reply(id, self.writes.last().map_or(Value::Null, |value| Value::Int(*value as i64)));
        }
        if ready.wants_snapshot {
            sometimes("compacts");
            let state: Vec<u8> = self.writes.iter().flat_map(|id| id.to_le_bytes()).collect();
            self.driver.replica.compact(&state)?;
        }
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("a write has 8 bytes"))
}

const FIRST_VOTERS: u64 = 3;
