//! Tests that a consumer gets no more deliveries than it claims.

use chronon_core::types::{Nanos, Op, Timestamp};
use chronon_db::events::{
    Deliveries, Delivery, DeliveryState, EventsAnswer, EventsCommand, GrantId, MemberId, Mode,
};

use super::{MS, Script, Seen, group, options, processing, ready, stored, topic};

#[test]
fn nobody_is_granted_more_than_it_claimed() {
    let mut script = Script::new(Mode::Shared);
    (0..3).for_each(|offset| script.accepts(["a", "b", "c"][offset as usize], offset));
    let carl = MemberId(3);
    let claims = |script: &mut Script, seqs: &[u64]| {
        let op = Op::new(script.ms + 1);
        let until = Timestamp::from_nanos(3000 * MS);
        let delivery = |seq| Delivery {
            grant: GrantId { op, seq },
            attempt: 1,
            until,
            offset: seq,
            due_ms: 0,
            stored: stored(0),
        };
        let granted = Deliveries { deliveries: seqs.iter().copied().map(delivery).collect(), more: false };
        let options = options(Mode::Shared);
        let lease = Nanos::from_secs(10);
        let topic = topic();
        let group = group();
        let insists = true;
        let count = 1;
        let claim = EventsCommand::Claim {
            topic,
            group,
            options: options.clone(),
            insists,
            member: carl,
            count,
            lease,
            worker: None,
        };
        script.does(claim, EventsAnswer::Claimed { options, granted })
    };
    assert_eq!(claims(&mut script, &[0]), None);
    let seen = |second| {
        let open = |id, seq| (id, seq, ready(seq), processing(carl, 1, 3000));
        let third = ("c", 2, ready(2), Some(DeliveryState::Buffered));
        Seen { members: 3, ..Seen::of(vec![open("a", 0), ("b", 1, ready(1), second), third]) }
    };
    assert_eq!(script.shows(&seen(Some(DeliveryState::Buffered))), None);
    assert_eq!(
        script.shows(&seen(processing(carl, 1, 3000))),
        Some("CreditRespected"),
        "the member claimed nothing"
    );
    assert_eq!(claims(&mut script, &[1, 2]), Some("CreditRespected"), "the member claimed only one");
}
