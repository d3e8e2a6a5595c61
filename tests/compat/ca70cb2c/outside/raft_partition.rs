//! Runs three replicas of one partition, each with a journal and a gRPC port on loopback. The leader
//! stops, the others go on, and it catches up from a snapshot after its restart.
//!
//! ```sh
//! cargo run --example raft_partition
//! ```

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chronon::raft::{PartitionReplica, RaftConfig, RaftError, RaftNode, WalLogStorage};

const TOPIC: &str = "orders";
const PARTITION: u32 = 0;

/// A replica and its application, whose state is the number of the last order.
struct Member {
    node: RaftNode<WalLogStorage>,
    last_order: u64,
    has_loaded_snapshot: bool,
}

impl Member {
    fn start(folder: &Path, node_id: u64, ports: &BTreeMap<u64, TcpListener>) -> Result<Self> {
        let mut config = RaftConfig { node_id, snapshot_threshold: 10, ..RaftConfig::default() };
        for (id, port) in ports {
            config.voters.insert(*id, port.local_addr()?.to_string());
        }
        let storage = WalLogStorage::open(folder.join(node_id.to_string()), TOPIC, PARTITION, &config)?;
        let replica = PartitionReplica::with_storage(TOPIC, PARTITION, config, storage)?;
        // With fixed ports, set `listen_addr` and call `RaftNode::start`.
        Ok(Self {
            node: RaftNode::with_listener(replica, ports[&node_id].try_clone()?, None)?,
            last_order: 0,
            has_loaded_snapshot: false,
        })
    }

    /// Does one round of work. A real program calls this in a loop, on one thread per replica.
    fn poll(&mut self) -> Result<()> {
        let ready = self.node.poll(Duration::from_millis(1))?;
        if let Some(snapshot) = ready.snapshot {
            self.last_order = number(snapshot.data())?;
            self.has_loaded_snapshot = true;
            println!(
                "node {} loaded a snapshot at order {}",
                self.node.replica().info().node_id,
                self.last_order
            );
        }
        for entry in ready.committed {
            // An order that was proposed again after a leader change may commit twice.
            let order = number(&entry.data)?;
            ensure!(order <= self.last_order + 1, "order {} is missing", self.last_order + 1);
            self.last_order = self.last_order.max(order);
        }
        if ready.wants_snapshot {
            self.node.replica().compact(&self.last_order.to_le_bytes())?;
        }
        Ok(())
    }

    /// Proposes the next order if this replica leads and has none in flight.
    fn propose_next(&mut self) -> Result<()> {
        let info = self.node.replica().info();
        if info.commit_index < info.last_index {
            return Ok(());
        }
        match self.node.replica().propose((self.last_order + 1).to_le_bytes().to_vec()) {
            Ok(_) | Err(RaftError::NotLeader { .. } | RaftError::Busy(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn number(bytes: &[u8]) -> Result<u64> {
    Ok(u64::from_le_bytes(bytes.try_into()?))
}

/// Runs until every member has applied `orders` orders, and returns the leader.
fn run_to(orders: u64, members: &mut BTreeMap<u64, Member>) -> Result<u64> {
    let began = Instant::now();
    loop {
        ensure!(began.elapsed() < Duration::from_secs(60), "the replicas did not reach order {orders}");
        for member in members.values_mut() {
            member.poll()?;
            if member.last_order < orders {
                member.propose_next()?;
            }
        }
        let info = members.values_mut().next().context("no member runs")?.node.replica().info();
        if let Some(leader) = info.leader
            && members.values().all(|member| member.last_order == orders)
        {
            println!(
                "nodes {:?} have {orders} orders; node {leader} leads term {}",
                members.keys(),
                info.term
            );
            return Ok(leader);
        }
    }
}

fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut ports, mut members) = (BTreeMap::new(), BTreeMap::new());
    for id in 1..=3 {
        ports.insert(id, TcpListener::bind("127.0.0.1:0")?);
    }
    for id in 1..=3 {
        members.insert(id, Member::start(folder.path(), id, &ports)?);
    }
    let leader = run_to(5, &mut members)?;

    println!("node {leader} stops");
    members.remove(&leader);
    // More orders than the leader keeps in flight to one follower.
    run_to(195, &mut members)?;

    println!("node {leader} restarts");
    members.insert(leader, Member::start(folder.path(), leader, &ports)?);
    run_to(200, &mut members)?;
    ensure!(members[&leader].has_loaded_snapshot, "node {leader} caught up without a snapshot");
    Ok(())
}

#[test]
fn every_replica_gets_every_order() {
    main().unwrap();
}
