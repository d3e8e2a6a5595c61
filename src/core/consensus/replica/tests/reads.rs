//! Single-replica tests of the rounds that confirm a read index.

use super::{Harness, founding, init, kinds, prepare};
use crate::codec;
use crate::consensus::{DoViewChange, SuffixEntry, VsrMessage};
use crate::types::{Entry, EntryKind, MembershipChange, NodeId, Op, View};

#[test]
fn a_request_during_a_round_is_answered_by_the_next_round() {
    let mut primary = Harness::begun(1);
    let mut hear = |from, message| kinds(&primary.hear(from, message).1);
    let confirmed = |round| VsrMessage::ViewConfirmed { view: View::new(1), round };
    assert_eq!(
        hear(2, VsrMessage::RequestReadIndex { token: 7 }),
        [(2, "confirm-view"), (3, "confirm-view")]
    );
    assert_eq!(hear(3, VsrMessage::RequestReadIndex { token: 8 }), []);
    assert_eq!(hear(2, confirmed(1)), [(2, "read-index"), (2, "confirm-view"), (3, "confirm-view")]);
    assert_eq!(hear(3, confirmed(1)), [], "the round began before the request");
    assert_eq!(hear(2, confirmed(2)), [(3, "read-index")]);
}

/// The old primary may have committed the membership, and the next epoch further entries, without
/// the voters that would confirm this view.
#[test]
fn a_primary_that_inherits_a_membership_confirms_no_read() {
    let change = MembershipChange::Remove { node: NodeId::new(3) };
    let next = founding().changed(&change, Op::new(1), NodeId::new(1)).unwrap();
    let genesis = init(3).genesis();
    let view = View::new(2);
    let entry = Entry::next(
        &genesis,
        EntryKind::Membership,
        View::new(1),
        genesis.timestamp().next(),
        codec::encode(&next).into(),
    );
    let mut primary = Harness::begun(2);
    primary.hear(1, prepare(1, &entry)).0.unwrap();
    primary.sync();
    let suffix = [SuffixEntry { header: genesis, present: true, nack: false }].into();
    let log = DoViewChange { view, log_view: View::new(1), commit: Op::GENESIS, suffix };
    primary.hear(3, VsrMessage::DoViewChange(log)).0.unwrap();
    primary.sync();
    primary.sync();
    assert!(primary.replica.leads());
    assert_eq!(kinds(&primary.hear(3, VsrMessage::RequestReadIndex { token: 7 }).1), []);
}
