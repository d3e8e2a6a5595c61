//! A seeded simulation of five replicas under lost, late and repeated messages, partitions, crashes
//! between any two writes, and membership changes.
//!
//! The application's state is the list of applied proposals. The oracle keeps the longest list seen.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use chronon_core::types::Prng;

use super::config;
use crate::{
    HardState, MemoryLogStorage, Message, PartitionReplica, RaftEntry, RaftError, RaftLogStorage, RaftRole,
    RaftSnapshot,
};

const NODES: u64 = 5;
const FAULTY_TICKS: u64 = 1500;
const HEALED_TICKS: u64 = 600;

/// A storage that fails after a number of writes, if one is set.
#[derive(Default)]
struct Failing(MemoryLogStorage, Cell<Option<u64>>);

impl Failing {
    fn write(&mut self) -> io::Result<&mut MemoryLogStorage> {
        if let Some(left) = self.1.get_mut() {
            *left = left.checked_sub(1).ok_or_else(|| io::Error::other("power failure"))?;
        }
        Ok(&mut self.0)
    }
}

impl RaftLogStorage for Failing {
    fn append(&mut self, entries: Vec<RaftEntry>) -> io::Result<()> {
        self.write()?.append(entries)
    }
    fn range(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.0.range(start, end)
    }
    fn first_index(&self) -> u64 {
        self.0.first_index()
    }
    fn last_index(&self) -> u64 {
        self.0.last_index()
    }
    fn truncate_after(&mut self, index: u64) -> io::Result<()> {
        self.write()?.truncate_after(index)
    }
    fn hard_state(&self) -> io::Result<Option<HardState>> {
        self.0.hard_state()
    }
    fn set_hard_state(&mut self, state: HardState) -> io::Result<()> {
        self.write()?.set_hard_state(state)
    }
    fn snapshot(&self) -> io::Result<Option<RaftSnapshot>> {
        self.0.snapshot()
    }
    fn save_snapshot(&mut self, snapshot: RaftSnapshot) -> io::Result<()> {
        self.write()?.save_snapshot(snapshot)
    }
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct World {
    prng: Prng,
    tick: u64,
    nodes: BTreeMap<u64, (PartitionReplica<Failing>, Vec<u8>)>,
    /// Messages by arrival tick, each with its sender and receiver.
    network: BTreeMap<u64, Vec<(u64, u64, Message)>>,
    /// A bit for each node, which gives its side of the partition.
    sides: u64,
    history: Vec<u8>,
    leaders: BTreeMap<u64, u64>,
    reads: usize,
}

impl World {
    fn start(&mut self, id: u64, storage: MemoryLogStorage) {
        let entropy = std::array::from_fn(|_| self.prng.next_u64() as u8);
        let replica = PartitionReplica::with_entropy(
            "orders",
            0,
            config(id, 3),
            Failing(storage, None.into()),
            entropy,
        );
        self.nodes.insert(id, (replica.unwrap(), Vec::new()));
    }

    fn act(&mut self, id: u64) {
        let replica = &mut self.nodes.get_mut(&id).unwrap().0;
        let other = self.prng.between(1, NODES);
        let result = match self.prng.below(400) {
            _ if self.tick > FAULTY_TICKS + HEALED_TICKS - 50 => Ok(()),
            0..60 => replica.propose(self.prng.next_u64().to_le_bytes().to_vec()).map(drop),
            // The id of a read is the length that its state must have at least.
            60..90 => replica.read_index(self.history.len() as u64),
            _ if self.tick >= FAULTY_TICKS => Ok(()),
            90..98 => replica.add_learner(other, ""),
            98..110 => replica.promote(other),
            110..113 => replica.remove(other),
            113..117 => replica.transfer_leadership(other),
            117..119 => return replica.storage().1.set(Some(self.prng.below(6))),
            119 => return self.sides = self.prng.next_u64() & self.prng.next_u64(),
            _ => Ok(()),
        };
        assert!(!matches!(result, Err(RaftError::Io(_) | RaftError::Stopped)), "{result:?}");
    }

    fn advance(&mut self, id: u64) -> Result<(), RaftError> {
        let (replica, state) = self.nodes.get_mut(&id).unwrap();
        replica.tick(Duration::from_millis(10));
        let ready = replica.ready()?;
        for (to, message) in ready.messages {
            let mut send =
                |delay| self.network.entry(self.tick + delay).or_default().push((id, to, message.clone()));
            if self.tick >= FAULTY_TICKS {
                send(1);
            } else if (self.sides >> id ^ self.sides >> to) & 1 == 0 && self.prng.chance(9, 10) {
                send(self.prng.between(1, 3));
                if self.prng.chance(1, 30) {
                    send(self.prng.between(1, 150));
                }
            }
        }
        if let Some(snapshot) = ready.snapshot {
            *state = snapshot.data().to_vec();
        }
        ready.committed.iter().for_each(|entry| state.extend(&entry.data));
        assert!(state.starts_with(&self.history) || self.history.starts_with(state), "node {id} diverged");
        self.history.extend(state.get(self.history.len()..).unwrap_or_default());
        assert!(ready.reads.iter().all(|least| state.len() as u64 >= *least), "node {id} read stale state");
        self.reads += ready.reads.len();
        let info = replica.info();
        assert!(
            info.role != RaftRole::Leader || *self.leaders.entry(info.term).or_insert(id) == id,
            "two leaders"
        );
        if ready.wants_snapshot { replica.compact(state) } else { Ok(()) }
    }

    fn run(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.tick += 1;
            for (from, to, message) in self.network.remove(&self.tick).unwrap_or_default() {
                self.nodes.get_mut(&to).unwrap().0.step(from, message).unwrap();
            }
            for id in 1..=NODES {
                self.act(id);
                if let Err(error) = self.advance(id) {
                    assert_eq!(error.to_string(), "power failure");
                    let (mut replica, _) = self.nodes.remove(&id).unwrap();
                    assert!(matches!(replica.ready(), Err(RaftError::Stopped)));
                    self.start(id, replica.into_storage().0);
                }
            }
        }
    }
}

#[test]
fn replicas_agree_under_faults_and_converge_after_them() {
    let seeds: u16 = if std::env::var_os("CHRONON_FULL").is_some() { 1000 } else { 20 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let prng = Prng::from_key(std::array::from_fn(|at| seed.to_le_bytes()[at % 2]));
        let (nodes, network, history, leaders) = Default::default();
        let mut world = World { prng, tick: 0, nodes, network, sides: 0, history, leaders, reads: 0 };
        (1..=NODES).for_each(|id| world.start(id, MemoryLogStorage::new()));
        world.run(FAULTY_TICKS);
        world.nodes.values().for_each(|(replica, _)| replica.storage().1.set(None));
        let written = world.history.len();
        let reads = world.reads;
        world.run(HEALED_TICKS);
        let infos: Vec<_> = world.nodes.values().map(|(replica, _)| replica.info()).collect();
        assert!(world.history.len() > written && world.reads > reads, "no progress: {infos:#?}");
        let leader =
            infos.iter().filter(|info| info.role == RaftRole::Leader).max_by_key(|info| info.term).unwrap();
        for (member, lag) in &leader.lag {
            assert!(*lag == 0 && world.nodes[member].1 == world.history, "node {member} lags: {infos:#?}");
        }
    }
}
