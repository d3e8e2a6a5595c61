//! Tests of the groups that placement assigns to a directory.

use super::*;
use crate::engine::manifest::Manifest;
use crate::types::{Archiving, NODE_REPLICAS_MAX, PLACED_NODES_MAX};

#[test]
fn a_group_that_is_dropped_and_taken_up_again_recovers_only_its_new_records() {
    let (mut harness, _) = Harness::open(formatted()).unwrap();
    harness.write_entries(5);
    for (version, groups) in [(1, Vec::new()), (2, harness.engine.held())] {
        assert!(harness.engine.can_assign());
        harness.engine.assign(version, groups.clone());
        for _ in 0..3 {
            let mut ops = Vec::new();
            harness.engine.maintain(&mut DiskOut { ops: &mut ops, marks: &mut NoMarks }).unwrap();
            harness.drain(ops).unwrap();
        }
        assert_eq!((harness.engine.assignment_version(), harness.engine.held()), (version, groups));
    }
    harness.write_entries(2);
    let (_, opened) = Harness::open(harness.disk).unwrap();
    assert_eq!(opened.logs[&GROUP].entries.len(), 2);
}

#[test]
fn the_manifest_holds_the_most_replicas_and_peers() {
    let group = |id| GroupInit {
        group: GroupId::new(id),
        kind: "events".to_string(),
        voters: (1..=7).map(NodeId::new).collect(),
        archive: Some(Archiving { chunk_bytes: 4096, chunks_max: 8 }),
        ..identity().groups[0].clone()
    };
    let groups = (0..).take(NODE_REPLICAS_MAX).map(group).collect();
    let mut manifest = Manifest::fullest(Identity { groups, ..identity() });
    let body = &mut manifest.body;
    body.holdings.groups = body.formatted().into_iter().map(|held| (held, Ordinal::default())).collect();
    body.holdings.version = 1;
    body.identity.groups.truncate(7);
    body.witnessed.resize(PLACED_NODES_MAX - 1, body.witnessed[0]);
    assert_eq!(manifest.to_area().map(drop), Ok(()));
}
