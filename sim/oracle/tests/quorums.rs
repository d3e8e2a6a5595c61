//! Tests that view changes and commits without a quorum of the right view are reported.

use chronon_core::types::NodeId;

use super::fixtures::{init, name};
use crate::oracle::consensus::acks::Acks;
use crate::oracle::consensus::view_change_quorum::ViewChangeRequests;

#[test]
fn a_view_that_too_few_requested_is_reported() {
    let mut requests = ViewChangeRequests::new(&init(5));
    let [one, two, three] = [1, 2, 3].map(NodeId::new);
    assert_eq!(name(requests.show(one, 1)), "held", "the first view needs no quorum");
    requests.request(two, 2);
    requests.request(two, 2);
    requests.request(one, 2);
    assert_eq!(name(requests.clone().show(one, 2)), "Undisturbed", "one of the others, and itself");
    assert_eq!(name(requests.clone().show(three, 2)), "held", "a node counts itself without a message");
    requests.request(three, 3);
    assert_eq!(
        name(requests.show(one, 2)),
        "held",
        "StartViewChange for a later view counts for this one too"
    );
    assert_eq!(name(requests.show(two, 2)), "held", "the others follow");
    assert_eq!(name(requests.show(one, 3)), "Undisturbed");
}

#[test]
fn a_commit_that_rests_on_acknowledgements_of_another_view_is_reported() {
    let mut acks = Acks::new(&init(3), &init(3).voters);
    let [one, two, four] = [1, 2, 4].map(NodeId::new);
    assert_eq!(name(acks.commit(one, (2, 5), None, false)), "OwnAcks", "the primary alone");
    acks.hear(two, 1, 5);
    acks.hear(one, 2, 5);
    acks.hear(four, 2, 5);
    assert_eq!(
        name(acks.commit(one, (2, 5), None, false)),
        "OwnAcks",
        "an older view, the primary itself and a non-voter do not count"
    );
    acks.hear(two, 2, 4);
    assert_eq!(
        name(acks.commit(one, (2, 5), None, false)),
        "OwnAcks",
        "the acknowledgement is for an earlier op"
    );
    acks.hear(two, 2, 7);
    assert_eq!(name(acks.commit(one, (2, 5), None, false)), "held");
    assert_eq!(
        name(Acks::new(&init(1), &[one]).commit(one, (1, 9), None, false)),
        "held",
        "one voter needs no other"
    );
    let alone = |lone| name(Acks::new(&init(2), &[one, two]).commit(one, (1, 9), None, lone));
    assert_eq!(
        [alone(false), alone(true)],
        ["OwnAcks", "held"],
        "one of two voters commits only in a forced reconfiguration"
    );
    (3..40).for_each(|view| acks.hear(two, view, 1));
    assert_eq!(
        name(acks.commit(one, (2, 9), None, false)),
        "held",
        "old acknowledgements are no longer tracked"
    );
    assert_eq!(name(acks.commit(one, (39, 9), None, false)), "OwnAcks");
}
