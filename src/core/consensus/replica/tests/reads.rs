//! Single-replica tests of the rounds that confirm a read index.

use super::{Harness, kinds};
use crate::consensus::VsrMessage;
use crate::types::View;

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
