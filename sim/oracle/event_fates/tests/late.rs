//! Tests both sides of the rule for late acknowledgements.

use chronon_core::types::{Op, Timestamp};
use chronon_db::events::{
    Deliveries, DeliveryState, Disposition, EventsAnswer, EventsCommand, GrantId, MemberId, Mode,
    SettleNotes, Settled, Settlement,
};

use super::{ANNE, BERT, Script, Seen, group, ready, topic};

/// Returns a history in which an attempt of Anne's has timed out, and its acknowledgement.
fn overdue(attempt: u32) -> (Script, Settlement) {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    let ack = grant(&mut script, ANNE, attempt);
    script.entry(script.ms + 600, true);
    (script, ack)
}

fn grant(script: &mut Script, member: MemberId, attempt: u32) -> Settlement {
    assert_eq!(script.grants(member, (0, 0), attempt), None);
    Settlement { seq: 0, attempt, granted: Op::new(script.ms), disposition: Disposition::Ack }
}

fn accepts(script: &mut Script, member: MemberId, settlement: Settlement) -> Option<&'static str> {
    script.settles(member, vec![settlement], Vec::new())
}

fn refuses(script: &mut Script, settlement: Settlement) {
    let topic = topic();
    let group = group();
    let settlements = vec![settlement];
    let settle = EventsCommand::Settle {
        topic,
        group,
        member: ANNE,
        settlements,
        after: None,
        notes: SettleNotes::default(),
    };
    let results = vec![Settled::Stale { why: String::new() }];
    let granted = Deliveries::default();
    let answer = EventsAnswer::Settled { results, granted, floor: 0, in_hand: GrantId::default() };
    assert_eq!(script.does(settle, answer), None);
}

#[test]
fn only_an_ack_may_be_late() {
    let (mut script, ack) = overdue(1);
    assert_eq!(accepts(&mut script, ANNE, ack), None);
    let (mut script, ack) = overdue(1);
    let renewal = Settlement { disposition: Disposition::InProgress, ..ack };
    assert_eq!(accepts(&mut script, ANNE, renewal), Some("LateAckHolds"));
}

#[test]
fn a_late_ack_may_follow_only_a_released_later_attempt() {
    let nack = Disposition::Nack { rest: None, why: String::new() };
    let cases = [
        (Disposition::Release, None),
        (Disposition::InProgress, Some("OwnerOnly")),
        (nack, Some("OwnerOnly")),
    ];
    for (disposition, verdict) in cases {
        let (mut script, ack) = overdue(1);
        let second = grant(&mut script, BERT, 2);
        assert_eq!(accepts(&mut script, BERT, Settlement { disposition, ..second }), None);
        assert_eq!(accepts(&mut script, ANNE, ack), verdict);
    }
}

#[test]
fn no_late_ack_follows_a_stale_term_a_redrive_or_a_dead_letter_s_grace() {
    let (mut script, ack) = overdue(1);
    refuses(&mut script, Settlement { disposition: Disposition::Term { why: String::new() }, ..ack.clone() });
    assert_eq!(accepts(&mut script, ANNE, ack), Some("LateAckHolds"));
    let (mut script, ack) = overdue(2);
    let redrive = EventsCommand::Redrive { topic: topic(), group: group(), letters: vec![0] };
    assert_eq!(script.does(redrive, EventsAnswer::Revived(1)), None);
    assert_eq!(accepts(&mut script, ANNE, ack), Some("LateAckHolds"));
    let (mut script, ack) = overdue(2);
    script.entry(script.ms + 5000, true);
    assert_eq!(accepts(&mut script, ANNE, ack), Some("LateAckHolds"));
}

#[test]
fn a_refusal_is_wrong_if_no_later_attempt_had_begun() {
    let (mut script, ack) = overdue(1);
    refuses(&mut script, ack);
    assert_eq!(script.grants(BERT, (0, 0), 2), Some("LateAckHolds"));
    let (mut script, ack) = overdue(1);
    refuses(&mut script, ack);
    let resting =
        DeliveryState::FailedRetryable { attempts: 1, until: Timestamp::default(), why: String::new() };
    assert_eq!(script.shows(&Seen::of(vec![("a", 0, ready(0), Some(resting))])), Some("LateAckHolds"));
}
