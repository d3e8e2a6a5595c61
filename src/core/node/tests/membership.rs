//! Tests of membership changes on fault-free disks and links.

use alloc::string::String;
use alloc::vec::Vec;

use super::{Cluster, GROUP};
use crate::codec;
use crate::demos::register::{RegisterCommand, Registers};
use crate::kernel::Command;
use crate::node::{AdminOp, AdminRequest, Answer, NodeInput, Role, Route};
use crate::types::{Blob, ClientId, Epoch, MembershipChange, NodeId, RequestNumber, SessionId};

impl Cluster<Registers> {
    /// Sends a membership change to the primary and returns the answer.
    fn order(&mut self, change: MembershipChange) -> Answer {
        let primary = self.primary().expect("there is a primary");
        self.order_of(primary, change)
    }

    fn order_of(&mut self, node: usize, change: MembershipChange) -> Answer {
        let order = AdminRequest { group: GROUP, deed: AdminOp::Change(change) };
        self.replies.clear();
        self.step(node, NodeInput::Order { route: Route(5), order });
        self.run(50);
        assert_eq!(self.replies.len(), 1, "one answer per admin request");
        self.replies[0].answer.clone()
    }

    fn put(&mut self, session: SessionId, number: u64) {
        let body = RegisterCommand::Write {
            key: Blob::from(b"k".to_vec()),
            value: Blob::from(number.to_le_bytes().to_vec()),
        };
        let command = Command {
            client: ClientId::new(9),
            session,
            number: RequestNumber::new(number),
            body: Blob::from(codec::encode(&body)),
        };
        let answer = self.ask(command);
        assert!(matches!(answer, Answer::Committed { .. }), "{answer}");
    }

    fn role(&self, index: usize) -> Option<Role> {
        self.nodes[index].as_ref()?.group_status(GROUP).map(|status| status.role)
    }

    /// Returns the epoch, the voters and the learners as one node knows them.
    fn members(&self, index: usize) -> (Epoch, Vec<u64>, Vec<u64>) {
        let node = self.nodes[index].as_ref().expect("it runs");
        let membership = node.membership(GROUP).expect("it has the group");
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
        (membership.epoch, ids(&membership.voters), ids(&membership.learners))
    }

    fn applied_alike(&self, indexes: &[usize]) -> bool {
        let state = |index: &usize| {
            let status = self.nodes[*index].as_ref()?.group_status(GROUP)?;
            Some((status.applied, status.applied_digest))
        };
        let first = state(&indexes[0]);
        first.is_some() && indexes.iter().all(|index| state(index) == first)
    }
}

fn add(node: u64) -> MembershipChange {
    MembershipChange::AddLearner { node: NodeId::new(node), address: String::new() }
}

fn promote(node: u64) -> MembershipChange {
    MembershipChange::Promote { node: NodeId::new(node) }
}

fn remove(node: u64) -> MembershipChange {
    MembershipChange::Remove { node: NodeId::new(node) }
}

fn outlive(node: u64) -> MembershipChange {
    MembershipChange::Outlive { node: NodeId::new(node) }
}

fn why_not(answer: Answer) -> String {
    match answer {
        Answer::Declined { why } | Answer::NotYet { why } => why,
        other => panic!("not declined: {other}"),
    }
}

fn is_done(answer: &Answer) -> bool {
    matches!(answer, Answer::Committed { .. })
}

#[test]
fn nodes_join_as_learners_and_replace_departing_voters() {
    let mut cluster = Cluster::with_joining(Registers, "register", 1, 2);
    cluster.run(1_000);
    let session = cluster.register(9);
    (1..=20).for_each(|number| cluster.put(session, number));
    assert_eq!(cluster.role(1), Some(Role::Outside));

    assert!(is_done(&cluster.order(add(2))));
    cluster.run(1_000);
    assert_eq!(cluster.role(1), Some(Role::Learner));
    assert!(cluster.applied_alike(&[0, 1]), "it has caught up");
    assert!(is_done(&cluster.order(promote(2))));
    cluster.put(session, 21);
    assert_eq!(cluster.members(1), (Epoch::new(2), [1, 2].into(), [].into()));

    assert!(is_done(&cluster.order(add(3))));
    cluster.run(1_000);
    let replace = MembershipChange::Replace { node: NodeId::new(2), by: NodeId::new(3) };
    assert!(is_done(&cluster.order(replace)));
    cluster.run(1_000);
    assert_eq!(cluster.role(1), Some(Role::Outside));
    cluster.put(session, 22);

    // The primary removes itself.
    assert_eq!(cluster.primary(), Some(0));
    assert!(is_done(&cluster.order(remove(1))));
    cluster.run(3_000);
    assert_eq!(cluster.role(0), Some(Role::Outside));
    assert_eq!(cluster.primary(), Some(2));
    cluster.stop(0);
    cluster.stop(1);
    cluster.put(session, 23);
    assert_eq!(cluster.members(2), (Epoch::new(5), [3].into(), [].into()));

    // Everything survives a restart.
    cluster.stop(2);
    cluster.start(2);
    cluster.run(3_000);
    assert_eq!(cluster.primary(), Some(2));
    cluster.put(session, 24);
}

#[test]
fn a_node_removed_while_down_learns_of_it_and_starts_no_view_change() {
    let mut cluster = Cluster::with_joining(Registers, "register", 3, 0);
    cluster.run(1_000);
    let session = cluster.register(9);
    cluster.put(session, 1);
    let primary = cluster.primary().expect("there is a primary");
    let other = (primary + 1) % 3;
    cluster.stop(other);
    let id = crate::types::u64_of(other) + 1;
    assert!(is_done(&cluster.order(remove(id))));
    cluster.put(session, 2);
    cluster.start(other);
    cluster.run(5_000);
    assert_eq!(cluster.role(other), Some(Role::Outside));
    assert_eq!(cluster.primary(), Some(primary), "the primary did not change");
    cluster.put(session, 3);
}

#[test]
fn invalid_membership_changes_are_declined() {
    let mut cluster = Cluster::with_joining(Registers, "register", 1, 1);
    cluster.run(1_000);
    assert!(why_not(cluster.order(promote(2))).contains("node 2 is no learner"));
    assert!(why_not(cluster.order(remove(1))).contains("0 voters would be left"));
    cluster.stop(1);
    assert!(is_done(&cluster.order(add(2))));
    let session = cluster.register(9);
    (1..=20).for_each(|number| cluster.put(session, number));
    assert!(why_not(cluster.order(promote(2))).contains("lacks 22 entries"));
}

#[test]
fn a_change_that_would_leave_no_majority_alive_is_not_made() {
    let mut cluster = Cluster::with_joining(Registers, "register", 3, 0);
    cluster.run(1_000);
    let session = cluster.register(9);
    let primary = cluster.primary().expect("there is a primary");
    let [leads, alive, dead] = [0, 1, 2].map(|later| crate::types::u64_of((primary + later) % 3) + 1);
    cluster.stop((primary + 2) % 3);
    cluster.run(1_000);
    for node in [leads, alive] {
        let why = why_not(cluster.order(remove(node)));
        assert!(
            why.contains("lose its quorum") && why.contains(&alloc::format!("node {dead} is not")),
            "{why}"
        );
    }
    cluster.put(session, 1);
    assert!(is_done(&cluster.order(remove(dead))));
    assert!(is_done(&cluster.order(remove(alive))));
    cluster.put(session, 2);
}

#[test]
fn the_survivor_of_two_continues_alone_and_the_other_returns_as_a_non_member() {
    let mut cluster = Cluster::with_joining(Registers, "register", 2, 1);
    cluster.run(1_000);
    let session = cluster.register(9);
    (1..=5).for_each(|number| cluster.put(session, number));
    cluster.stop(0);
    // The survivor restarts with no peer to record its boot.
    cluster.stop(1);
    cluster.start(1);
    cluster.run(3_000);
    assert_eq!(cluster.primary(), None);
    assert!(why_not(cluster.order_of(1, outlive(2))).contains("node 2 is not the other voter"));
    assert!(why_not(cluster.order_of(1, outlive(3))).contains("node 3 is not one that could leave"));

    assert!(why_not(cluster.order_of(1, outlive(1))).contains("goes on without node 1"));
    cluster.put(session, 6);
    assert_eq!(cluster.members(1), (Epoch::new(1), [2].into(), [].into()));
    assert!(is_done(&cluster.order(add(3))));
    cluster.run(1_000);
    assert!(is_done(&cluster.order(promote(3))));

    cluster.start(0);
    cluster.run(3_000);
    assert_eq!(cluster.role(0), Some(Role::Outside));
    cluster.put(session, 7);
    cluster.run(1_000);
    assert!(cluster.applied_alike(&[1, 2]));
}

#[test]
fn none_of_three_voters_continues_alone() {
    let mut cluster = Cluster::with_joining(Registers, "register", 3, 0);
    cluster.run(1_000);
    let why = why_not(cluster.order_of(1, outlive(1)));
    assert!(why.contains("only the other one of two voters"), "{why}");
    assert!(cluster.primary().is_some());
}

/// Returns a group that was bootstrapped on one node and has a snapshot there, and a client
/// session.
fn bootstrapped_alone() -> (Cluster<Registers>, SessionId) {
    let mut cluster = Cluster::with_joining(Registers, "register", 1, 1);
    cluster.run(1_000);
    let session = cluster.register(9);
    (1..=400).for_each(|number| cluster.put(session, number));
    (cluster, session)
}

#[test]
fn the_bootstrap_node_repairs_its_snapshot_from_a_later_member() {
    let (mut cluster, session) = bootstrapped_alone();
    for change in [add(2), promote(2)] {
        assert!(is_done(&cluster.order(change)));
        cluster.run(1_000);
    }
    cluster.stop(0);
    cluster.corrupt_snapshot(0);
    cluster.start(0);
    cluster.run(10_000);
    cluster.put(session, 401);
    cluster.run(1_000);
    assert!(cluster.applied_alike(&[0, 1]));
}

#[test]
#[should_panic(expected = "is not as it was written, and no other node is a member that could have one")]
fn a_sole_member_halts_on_a_corrupt_snapshot() {
    let (mut cluster, _) = bootstrapped_alone();
    cluster.stop(0);
    cluster.corrupt_snapshot(0);
    cluster.start(0);
    cluster.run(1_000);
}
