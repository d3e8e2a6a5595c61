//! Late acknowledgements. The ack timeout is 500 ms, and the first backoff 100 ms.

use alloc::string::ToString;
use alloc::vec;

use super::{Fixture, event, nack, options};
use crate::events::{
    Delivery, DeliveryState, Disposition, Due, EventsAnswer, EventsCommand, EventsError, Expires, GrantId,
    GroupOptions, MemberId, Mode, NewEvent, SettleNotes, Settled, Settlement, Start, TopicConfig, snapshot,
};
use crate::model::PartitionName;
use chronon_core::types::Nanos;

/// Returns a partition of schema 2 in which member 1 holds event `a` and has no free credit.
fn holding(options: GroupOptions) -> (Fixture, Delivery) {
    let mut fixture = Fixture::keeping(10, TopicConfig::default());
    fixture.upgrade();
    fixture.publish("a", "k", Due::In(0));
    let held = fixture.grant_one(1, &options);
    (fixture, held)
}

fn one_attempt() -> GroupOptions {
    GroupOptions { attempts_max: 1, ..options(Mode::Shared) }
}

impl Fixture {
    /// Grants one delivery to a member, and leaves it without credits.
    fn grant_one(&mut self, member: u128, options: &GroupOptions) -> Delivery {
        let held = self.attach("g", member, 1, options.clone()).remove(0);
        self.attach("g", member, 0, options.clone());
        held
    }

    /// Settles a delivery. Returns true if that was applied, and the watermark.
    fn send_late(
        &mut self,
        member: u128,
        held: &Delivery,
        disposition: Disposition,
    ) -> Result<(bool, u64), EventsError> {
        assert!(snapshot::resumes_anywhere(&self.state));
        assert_eq!(self.restored(), self.state);
        let GrantId { op: granted, seq } = held.grant;
        let settlements = vec![Settlement { seq, attempt: held.attempt, granted, disposition }];
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let member = MemberId(member);
        let answer = self.ask(EventsCommand::Settle {
            topic,
            group,
            member,
            settlements,
            after: None,
            notes: SettleNotes::default(),
        })?;
        assert_eq!(self.restored(), self.state, "no alarm outlasts its delivery");
        match answer {
            EventsAnswer::Settled { results, in_hand, .. } => Ok((results == [Settled::Done], in_hand.seq)),
            other => panic!("{other:?}"),
        }
    }

    fn applies(&mut self, member: u128, held: &Delivery, disposition: Disposition) -> bool {
        self.send_late(member, held, disposition).expect("a member").0
    }

    fn acks(&mut self, held: &Delivery) -> bool {
        self.applies(1, held, Disposition::Ack)
    }

    fn state_of_a(&self) -> DeliveryState {
        self.event("a").deliveries.remove(0).1
    }
}

#[test]
fn a_late_ack_settles_an_event_that_backs_off_or_is_buffered_again() {
    for ms in [550, 700] {
        let (mut fixture, held) = holding(options(Mode::Shared));
        fixture.pass(ms);
        assert_eq!(fixture.state_of_a() == DeliveryState::Buffered, ms == 700);
        assert_eq!(fixture.send_late(1, &held, Disposition::Ack), Ok((true, 1)));
        assert_eq!(fixture.state_of_a(), DeliveryState::Processed);
        assert!(!fixture.acks(&held), "an attempt is settled once");
        fixture.pass(1000);
        assert_eq!(fixture.attach("g", 1, 1, options(Mode::Shared)), []);
    }
}

#[test]
fn schema_1_refuses_a_late_ack() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.publish("a", "", Due::In(0));
    let held = fixture.grant_one(1, &options(Mode::Shared));
    fixture.pass(550);
    assert!(!fixture.acks(&held));
    fixture.upgrade();
    assert!(!fixture.acks(&held), "schema 1 kept no record of the attempt");
}

#[test]
fn a_late_ack_frees_the_ordering_key() {
    let (mut fixture, held) = holding(options(Mode::Ordered));
    fixture.publish("b", "k", Due::In(0));
    fixture.pass(550);
    assert_eq!(fixture.attach("g", 2, 1, options(Mode::Ordered)), []);
    assert!(fixture.acks(&held));
    assert_eq!(fixture.open("g", 2), [(1, 1)]);
}

#[test]
fn a_later_attempt_blocks_a_late_ack_unless_it_is_released() {
    for (disposition, is_accepted) in
        [(Some(Disposition::Release), true), (Some(nack()), false), (None, false)]
    {
        let (mut fixture, held) = holding(options(Mode::Shared));
        fixture.pass(700);
        let second = fixture.grant_one(2, &options(Mode::Shared));
        assert!(!fixture.acks(&held), "the second attempt is open");
        match disposition {
            Some(disposition) => assert!(fixture.applies(2, &second, disposition)),
            None => fixture.pass(550),
        }
        assert_eq!(fixture.acks(&held), is_accepted);
    }
}

#[test]
fn only_an_ack_of_the_very_grant_is_accepted_late() {
    let (mut fixture, held) = holding(options(Mode::Shared));
    fixture.attach("g", 2, 0, options(Mode::Shared));
    fixture.pass(550);
    assert!(!fixture.applies(2, &held, Disposition::Ack));
    assert!(!fixture.acks(&Delivery { attempt: 2, ..held }));
    assert!(!fixture.acks(&Delivery { grant: GrantId { op: held.grant.op.next(), seq: 0 }, ..held }));
    assert!(!fixture.applies(1, &held, Disposition::InProgress));
    assert!(!fixture.applies(1, &held, Disposition::Release));
    assert!(fixture.acks(&held));
}

#[test]
fn no_ack_follows_a_nack_or_term_even_a_stale_one() {
    for disposition in [nack(), Disposition::Term { why: "no".to_string() }] {
        for is_in_time in [true, false] {
            let (mut fixture, held) = holding(options(Mode::Shared));
            fixture.pass(if is_in_time { 0 } else { 550 });
            assert_eq!(fixture.applies(1, &held, disposition.clone()), is_in_time);
            fixture.pass(550);
            assert!(!fixture.acks(&held));
        }
    }
}

#[test]
fn a_member_whose_lease_has_ended_may_ack_and_stays_out_of_the_group() {
    let patient = GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) };
    for options in [options(Mode::Shared), patient] {
        let (mut fixture, held) = holding(options);
        fixture.pass(11_000);
        assert_eq!(fixture.send_late(1, &held, Disposition::InProgress), Err(EventsError::NotAMember));
        assert!(fixture.acks(&held));
        assert_eq!(fixture.state_of_a(), DeliveryState::Processed);
        assert_eq!(fixture.send_late(1, &held, Disposition::Ack), Err(EventsError::NotAMember));
    }
}

#[test]
fn a_dead_letter_holds_the_watermark_while_a_late_ack_may_remove_it() {
    for (ms, is_accepted) in [(5400, true), (5600, false)] {
        let (mut fixture, held) = holding(one_attempt());
        fixture.pass(ms);
        assert!(matches!(fixture.state_of_a(), DeliveryState::FailedTerminal(_)));
        let watermark = u64::from(!is_accepted);
        assert_eq!(fixture.send_late(1, &held, Disposition::InProgress), Ok((false, watermark)));
        assert_eq!(fixture.send_late(1, &held, Disposition::Ack), Ok((is_accepted, 1)));
        assert_eq!(fixture.state_of_a() == DeliveryState::Processed, is_accepted);
    }
}

#[test]
fn an_operator_s_command_voids_an_overdue_attempt() {
    let topic = || PartitionName::from("t");
    let group = || "g".to_string();
    let commands = [
        EventsCommand::Redrive { topic: topic(), group: group(), letters: vec![0] },
        EventsCommand::Discard { topic: topic(), group: group(), letters: vec![0] },
        EventsCommand::Seek { topic: topic(), group: group(), to: Start::Earliest },
        EventsCommand::DeleteGroup { topic: topic(), group: group(), force: true },
    ];
    for command in commands {
        let (mut fixture, held) = holding(one_attempt());
        fixture.pass(550);
        fixture.ask(command).expect("a group");
        fixture.attach("g", 1, 0, one_attempt());
        assert!(!fixture.acks(&held));
    }
}

#[test]
fn an_expired_event_or_dropped_dead_letter_takes_no_late_ack() {
    for (options, dead_max) in [(options(Mode::Shared), 9), (one_attempt(), 9), (one_attempt(), 0)] {
        let mut fixture = Fixture::keeping(10, TopicConfig { dead_max, ..TopicConfig::default() });
        fixture.upgrade();
        let expires = (dead_max > 0).then_some(Expires::After(800));
        let events = vec![NewEvent { expires, ..event("a", "", Due::In(0)) }];
        fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).expect("a topic");
        let held = fixture.grant_one(1, &options);
        fixture.pass(900);
        assert!(!fixture.acks(&held));
    }
}
