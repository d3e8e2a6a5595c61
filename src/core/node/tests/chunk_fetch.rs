//! Tests of a replica that fetches the chunks which it has missed.

use alloc::vec::Vec;

use super::{Cluster, GROUP, command, formatted_disks, write};
use crate::demos::register::Registers;
use crate::engine::{DiskDone, DiskOutcome, FileId};
use crate::node::transfer::chunk::ChunkGone;
use crate::node::{NodeInput, PeerMessage};
use crate::types::{Archiving, NodeId, u64_of};

fn chunk_files(cluster: &Cluster<Registers>, node: usize) -> Vec<FileId> {
    cluster.disks[node].0.keys().copied().filter(|file| matches!(file, FileId::Archive { .. })).collect()
}

#[test]
fn no_chunk_is_skipped_if_one_of_several_writes_finds_no_space() {
    for failing_write in [0, 1] {
        let archive = Some(Archiving { chunk_bytes: 16 << 10, chunks_max: 1000 });
        let mut cluster = Cluster::on_disks(
            Registers,
            formatted_disks(&[1, 2, 3].map(NodeId::new), "register", &[], archive),
        );
        cluster.run(300);
        let primary = cluster.primary().unwrap();
        let absent = (primary + 1) % 3;
        let session = cluster.register(9);
        cluster.stop(absent);
        for number in 1..=150 {
            cluster.ask(command(9, session, number, &write(&"v".repeat(3000))));
        }

        cluster.held_chunks = Some((absent, Vec::new()));
        cluster.start(absent);
        cluster.run(3000);
        let (_, writes) = cluster.held_chunks.take().unwrap();
        assert!(writes.len() > 1, "only {} writes overlap", writes.len());
        // Only a peer that has dropped chunks can make the fetch skip any.
        let message = PeerMessage::ChunkGone(ChunkGone { group: GROUP, first: 10 });
        cluster.step(absent, NodeInput::Message { from: NodeId::new(u64_of(primary) + 1), message });
        for (index, write) in writes.into_iter().enumerate() {
            let done = if index == failing_write {
                DiskDone { id: write.id(), outcome: DiskOutcome::Full }
            } else {
                cluster.disks[absent].run(write)
            };
            cluster.step(absent, NodeInput::Disk(done));
        }
        cluster.run(10_000);

        let archived =
            |node: usize| cluster.nodes[node].as_ref().unwrap().group_status(GROUP).unwrap().archived;
        assert_eq!(archived(absent), archived(primary));
        assert_eq!(chunk_files(&cluster, absent), chunk_files(&cluster, primary));
    }
}
