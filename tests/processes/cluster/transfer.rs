//! Snapshot transfer. A node is down until its peers have freed the log that it lacks, and catches
//! up from their snapshot. Its own snapshots are then corrupted, and it fetches theirs again.

use std::net::SocketAddr;
use std::thread;

use chronon_core::demos::register::RegisterCommand;
use chronon_core::engine::EngineConfig;
use chronon_core::types::Blob;
use chronon_lab::local_cluster::LocalCluster;
use rustix::process::Signal;

use crate::common::demos::Demos as _;
use crate::common::folder::Folder;
use crate::common::launch::cluster_of_three;
use crate::common::wait::WAIT_MAX;
use crate::support::load;
use crate::support::nemesis::signal;
use crate::support::{assert_logged, assert_replicas_converge, flip_snapshots};

const VALUE_BYTES: u64 = 60 << 10;
const WRITERS: u64 = 16;

#[test]
fn a_node_catches_up_by_snapshot_transfer() {
    let folder = Folder::new("transfer");
    let mut cluster = cluster_of_three(&folder);
    load::open_accounts(&mut load::client(cluster.addresses()));
    cluster.kill(2);
    write_more_than_a_journal_holds(&cluster.addresses()[..2]);
    assert_catches_up(&mut cluster);
    assert_logged(
        &cluster,
        0,
        "the journal reached its size limit and dropped entries that this voter lacks",
    );

    cluster.kill(2);
    let corrupted = flip_snapshots(&cluster.data_dir(2));
    assert!(corrupted > 0, "it had fetched a snapshot");
    // Pause the peers, because the node does not log a state that lasts only a moment.
    (0..2).for_each(|peer| signal(&mut cluster, peer, Signal::STOP));
    cluster.start(2).unwrap();
    assert_logged(&cluster, 2, "the group's local snapshot is lost; fetching one from a peer");
    (0..2).for_each(|peer| signal(&mut cluster, peer, Signal::CONT));
    assert_catches_up(&mut cluster);
    assert_logged(&cluster, 2, "the group has a snapshot again");
}

/// Writes until the oldest segments are freed, although one voter lacks their entries.
fn write_more_than_a_journal_holds(addresses: &[SocketAddr]) {
    let EngineConfig { segment_bytes, sealed_segments_max, .. } = EngineConfig::default();
    let writes = (u64::from(sealed_segments_max) + 3) * segment_bytes / VALUE_BYTES;
    let write = |writer| {
        let mut client = load::client(addresses.to_vec());
        for _ in 0..writes / WRITERS {
            let key = Blob::from(format!("key-{writer}").into_bytes());
            let value = Blob::from(vec![7; usize::try_from(VALUE_BYTES).unwrap()]);
            client.register(load::REGISTERS, &RegisterCommand::Write { key, value }).unwrap();
        }
    };
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            scope.spawn(move || write(writer));
        }
    });
}

/// Restarts the killed node and checks that it applies the same log as the others.
fn assert_catches_up(cluster: &mut LocalCluster) {
    cluster.start_all().unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    assert_replicas_converge(cluster);
}
