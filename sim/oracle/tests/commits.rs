//! Tests of the checks on committed entries: quorums, truncation and later views.

use bytes::Bytes;
use chronon_core::types::{Entry, EntryHeader, NodeId, Protocol};

use super::fixtures::{chain, init, name};
use crate::oracle::consensus::replication_commits::Group;
use crate::oracle::decode::journal::Payload;

/// Returns a group of three in which op 1 was committed in view 1 and is held by nodes 1 and 2.
fn committed() -> (Group, Vec<Entry>) {
    let init = init(3);
    let entries = chain(&init, 2, 1);
    let mut group = Group::new(&init, &init.voters, Protocol::Vsr);
    for entry in &entries {
        let op = entry.op().get();
        let hash = entry.hash();
        let parent = entry.header().parent();
        group.see_entry(op, hash, parent, || Payload { is_commands: false, bytes: Bytes::new() });
        assert_eq!(name(group.lead(1, op, hash)), "held");
    }
    for node in [1, 2] {
        group.hold(NodeId::new(node), 1, entries[0].hash());
    }
    assert_eq!(name(group.raise((1, 1), None, |_| None, |_| true, |_| ())), "held");
    (group, entries)
}

#[test]
fn truncating_a_committed_copy_is_reported() {
    let (mut group, _) = committed();
    let [one, two, three] = [1, 2, 3].map(NodeId::new);
    assert_eq!(name(group.cut(one, 1)), "held", "op 2 is not committed");
    assert_eq!(name(group.cut(three, 0)), "held", "it has no copy");
    assert_eq!(name(group.cut(two, 0)), "NoCommittedTruncate");
}

#[test]
fn a_truncated_copy_backs_no_commit_and_an_uncounted_one_may_be_truncated() {
    let (mut group, entries) = committed();
    let [one, two, three] = [1, 2, 3].map(NodeId::new);
    let hold = |group: &mut Group, node| group.hold(node, 2, entries[1].hash());
    hold(&mut group, one);
    hold(&mut group, three);
    assert_eq!(name(group.cut(three, 1)), "held", "op 2 is not committed");
    let all = |_| true;
    assert_eq!(
        name(group.clone().raise((1, 2), None, |_| None, all, |_| ())),
        "CommittedOnQuorum",
        "one copy is gone"
    );
    hold(&mut group, two);
    // Node 3's copy is from an earlier view, and its truncation is in flight.
    hold(&mut group, three);
    assert_eq!(name(group.raise((1, 2), None, |_| None, |voter| voter != three, |_| ())), "held");
    assert_eq!(name(group.cut(three, 1)), "held", "the commit does not depend on this copy");
    assert_eq!(name(group.cut(two, 1)), "NoCommittedTruncate");
}

#[test]
fn a_commit_without_a_quorum_of_durable_copies_is_reported() {
    let (mut group, entries) = committed();
    assert_eq!(group.commit(), 1);
    group.hold(NodeId::new(1), 2, entries[1].hash());
    group.hold(NodeId::new(1), 2, entries[1].hash());
    assert_eq!(
        name(group.clone().raise((1, 2), None, |_| None, |_| true, |_| ())),
        "CommittedOnQuorum",
        "one voter, twice"
    );
    group.hold(NodeId::new(3), 2, entries[1].hash());
    assert_eq!(name(group.raise((1, 2), None, |_| None, |_| true, |_| ())), "held");
    assert_eq!(name(group.known(3)), "CommittedOnQuorum", "nobody has committed op 3");
    assert_eq!(
        name(group.raise((1, 3), None, |_| None, |_| true, |_| ())),
        "CommittedOnQuorum",
        "nobody has sent op 3"
    );
}

#[test]
fn committed_entries_survive_in_every_later_view() {
    let (mut group, entries) = committed();
    let other = chain(&init(3), 2, 2);
    let headers =
        |entries: &[Entry]| -> Vec<EntryHeader> { entries.iter().map(|entry| *entry.header()).collect() };
    let node = NodeId::new(2);
    assert_eq!(name(group.lead(2, 1, other[0].hash())), "CommittedImmutable");
    assert_eq!(name(group.told(1, other[0].hash())), "CommittedImmutable");
    assert_eq!(name(group.told(1, entries[0].hash())), "held");
    assert_eq!(
        name(group.clone().start(node, 2, &[init(3).genesis()])),
        "LeaderComplete",
        "the log ends below the commit"
    );
    assert_eq!(
        name(group.clone().start(node, 2, &headers(&other))),
        "LeaderComplete",
        "the log has a conflicting entry"
    );
    assert_eq!(
        name(group.clone().start(node, 2, &headers(&entries))),
        "Intersect",
        "no replica left the earlier views"
    );
    group.leave(NodeId::new(3), 2);
    assert_eq!(name(group.start(node, 2, &headers(&entries))), "held");
}

#[test]
fn an_entry_that_does_not_follow_the_one_below_is_reported() {
    let (mut group, _) = committed();
    let stray = chain(&init(3), 2, 9).remove(1);
    let hash = stray.hash();
    let parent = stray.header().parent();
    group.see_entry(2, hash, parent, || Payload { is_commands: false, bytes: Bytes::new() });
    for node in [1, 2] {
        group.hold(NodeId::new(node), 2, hash);
    }
    assert_eq!(name(group.lead(1, 2, hash)), "held");
    assert_eq!(name(group.raise((1, 2), None, |_| None, |_| true, |_| ())), "ChainMatch");
}
