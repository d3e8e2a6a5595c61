//! Tests of the library.

mod faults;
mod guest;
mod replica;
mod storage;

use crate::RaftConfig;

fn config(node_id: u64, voters: u64) -> RaftConfig {
    let voters = (1..=voters).map(|id| (id, String::new())).collect();
    RaftConfig { node_id, voters, snapshot_threshold: 8, max_entries_per_batch: 3, ..RaftConfig::default() }
}
