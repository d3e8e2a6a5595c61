use std::time::Duration;

use super::config;
use crate::{ENTRY_BYTES_MAX, PartitionReplica, RaftConfig, RaftError, RaftRole};

#[test]
fn a_default_replica_leads_and_commits_at_once() {
    let mut replica = PartitionReplica::new("orders", 7, RaftConfig::default()).unwrap();
    let info = replica.info();
    assert_eq!((info.topic.as_str(), info.partition, info.role), ("orders", 7, RaftRole::Leader));
    let at = replica.propose("a").unwrap();
    let committed = replica.ready().unwrap().committed;
    assert_eq!((committed.len(), committed[0].at, &committed[0].data[..]), (1, at, &b"a"[..]));
}

#[test]
fn an_invalid_setting_is_named_with_its_range() {
    let error = |config| PartitionReplica::new("orders", 0, config).err().unwrap().to_string();
    assert!(error(config(0, 3)).ends_with("node_id is 0; use at least 1"));
    assert!(error(config(1, 8)).ends_with("the number of voters is 8; use 1 to 7"));
    let slow = RaftConfig { heartbeat_interval_ms: 300, ..RaftConfig::default() };
    assert!(error(slow).ends_with("heartbeat_interval_ms is 300; use 1 to 150"));
}

#[test]
fn proposals_are_refused_by_a_follower_by_size_and_by_a_full_pipeline() {
    let mut follower = PartitionReplica::new("orders", 0, config(2, 3)).unwrap();
    assert!(matches!(follower.propose("a"), Err(RaftError::NotLeader { leader: Some(1) })));
    let mut leader = PartitionReplica::new("orders", 0, config(1, 3)).unwrap();
    for bytes in [0, ENTRY_BYTES_MAX + 1] {
        assert!(matches!(leader.propose(vec![0; bytes]), Err(RaftError::Invalid(_))));
    }
    assert_eq!((0..100).take_while(|_| leader.propose("a").is_ok()).count(), 64);
    assert!(matches!(leader.propose("a"), Err(RaftError::Busy(_))));
}

#[test]
fn another_partitions_messages_and_storage_are_refused() {
    let mut leader = PartitionReplica::new("orders", 0, config(1, 3)).unwrap();
    leader.propose("a").unwrap();
    leader.tick(Duration::ZERO);
    let mut other = PartitionReplica::new("orders", 3, config(2, 3)).unwrap();
    let before = other.info();
    let messages = leader.ready().unwrap().messages;
    assert_eq!(messages.len(), 4);
    for (_, message) in messages {
        assert!(matches!(other.step(1, message), Err(RaftError::Invalid(_))));
    }
    assert_eq!(other.info(), before);
    let reopened = PartitionReplica::with_storage("refunds", 0, config(1, 3), leader.into_storage());
    assert!(matches!(reopened, Err(RaftError::Config(_))));
}

#[test]
fn a_lagging_replica_fetches_a_snapshot_of_several_chunks_under_load() {
    let mut replicas: Vec<_> =
        (1..=3).map(|id| PartitionReplica::new("orders", 0, config(id, 3)).unwrap()).collect();
    let state: Vec<u8> = (0..2_500_000_u32).map(|at| (at % 251) as u8).collect();
    let mut fetched = None;
    for round in 0..200 {
        let up = if round < 30 { 2 } else { 3 };
        // The others compact more often than one transfer takes.
        for _ in (0..8).filter(|_| round < 60) {
            replicas[0].propose("a").unwrap();
        }
        for from in 0..up {
            replicas[from].tick(Duration::from_millis(10));
            let ready = replicas[from].ready().unwrap();
            if ready.wants_snapshot {
                replicas[from].compact(&state).unwrap();
            }
            fetched = fetched.or(ready.snapshot.filter(|_| round < 60));
            for (to, message) in ready.messages.into_iter().filter(|(to, _)| *to <= up as u64) {
                let message = crate::decode_message(&crate::encode_message(&message)).unwrap();
                replicas[to as usize - 1].step(from as u64 + 1, message).unwrap();
            }
        }
    }
    assert!(fetched.unwrap().data()[..] == state);
    assert_eq!((replicas[2].info().commit_index, replicas[0].info().lag[&3]), (480, 0));
}
