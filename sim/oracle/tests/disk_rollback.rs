//! Tests of the oracle for wiped and rolled-back disks.

use chronon_core::engine::Amnesia;
use chronon_core::node::{GroupBeat, Heartbeat, NodeEffect, NodeStatus, PeerMessage, Phase};
use chronon_core::types::{CommitIndex, GroupId, NodeId, Op, View};

use crate::oracle::{AmnesiacMute, Observed, Oracle};
use crate::time::WorldTime;

const NODE: NodeId = NodeId::new(2);

fn beat(groups: Vec<GroupBeat>) -> NodeEffect {
    let beat = Heartbeat {
        boot: Default::default(),
        sequence: 1,
        heard_boot: Default::default(),
        heard_sequence: 0,
        witnessed: Default::default(),
        flush: 0,
        full: false,
        schema: Some(chronon_core::kernel::Schema::FIRST),
        clock: Default::default(),
        groups,
    };
    NodeEffect::Send { to: NodeId::new(1), message: PeerMessage::Heartbeat(beat) }
}

fn says_something() -> NodeEffect {
    let group = GroupId::new(0);
    let view = View::new(1);
    beat(vec![GroupBeat {
        group,
        view,
        leads: true,
        commit: CommitIndex::None,
        head: Op::GENESIS,
        released: Op::GENESIS,
        complete_to: Op::GENESIS,
    }])
}

/// Returns true if a node whose disk was lost violates the invariant with these effects, one per
/// step.
fn breaks(steps: &[(NodeEffect, bool)]) -> bool {
    let mut oracle = AmnesiacMute::default();
    let mut found = Vec::new();
    let mut see = |seen: &Observed<'_>| oracle.observe(WorldTime::ZERO, seen, &mut found);
    see(&Observed::DiskLost { node: NODE });
    see(&Observed::Start { node: NODE, boot: 2 });
    for (effect, has_learned) in steps {
        let amnesia = Amnesia { by: NodeId::new(1), what: "start 2 was heard".to_owned() };
        let amnesia = has_learned.then_some(amnesia);
        let status = NodeStatus { phase: Phase::Running, amnesia, ..NodeStatus::default() };
        let effects = std::slice::from_ref(effect);
        see(&Observed::Step { node: NODE, effects, status: &status, changed: &[] });
    }
    !found.is_empty()
}

#[test]
fn a_node_that_lost_its_disk_may_send_only_the_boot_handshake() {
    assert!(!breaks(&[(beat(Vec::new()), false), (beat(Vec::new()), false)]));
    assert!(breaks(&[(says_something(), false)]));
}

#[test]
fn a_node_is_silent_once_its_rollback_is_detected() {
    assert!(!breaks(&[(beat(Vec::new()), true)]), "the rollback was detected in the same step");
    assert!(breaks(&[(beat(Vec::new()), true), (beat(Vec::new()), true)]));
}

#[test]
fn durable_knowledge_survives_a_restart() {
    let forgets = |knows: &[bool]| {
        let mut oracle = AmnesiacMute::default();
        let mut found = Vec::new();
        oracle.observe(WorldTime::ZERO, &Observed::DiskLost { node: NODE }, &mut found);
        for (boot, knows) in (2..).zip(knows) {
            let amnesia = Amnesia { by: NodeId::new(1), what: "start 2 was heard".to_owned() };
            let amnesia = knows.then_some(amnesia);
            let status = NodeStatus { phase: Phase::Running, amnesia, ..NodeStatus::default() };
            oracle.observe(WorldTime::ZERO, &Observed::Start { node: NODE, boot }, &mut found);
            let seen = Observed::Step { node: NODE, effects: &[], status: &status, changed: &[] };
            oracle.observe(WorldTime::ZERO, &seen, &mut found);
        }
        !found.is_empty()
    };
    assert!(!forgets(&[false, true, true]));
    assert!(forgets(&[true, false]));
}

#[test]
fn the_violation_names_the_kind_sender_and_receiver_of_the_message() {
    let mut found = Vec::new();
    let effects = &[says_something()];
    let status = &NodeStatus::default();
    let step = Observed::Step { node: NODE, effects, status, changed: &[] };
    AmnesiacMute::default().observe(WorldTime::ZERO, &step, &mut found);
    assert_eq!(
        found[0].what,
        "expected the node to stay silent after its disk was wiped or rolled back, but it emitted a \
         heartbeat message from node 2 to node 1 that reports the status of its replicas"
    );
}
