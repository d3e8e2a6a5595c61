//! Tests of the limits on a member's commands, and of the commands that a full disk allows.

use alloc::string::ToString;
use alloc::vec::Vec;

use super::{Fixture, LEASE, options};
use crate::events::{
    CLAIM_MAX, Events, EventsCommand, EventsError, EventsState, MemberId, Mode, SettleNotes, TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::Nanos;

fn is_out_of_range(command: EventsCommand) -> bool {
    match Fixture::new(TopicConfig::default()).ask(command) {
        Ok(_) => false,
        Err(EventsError::OutOfRange { .. }) => true,
        Err(other) => panic!("{other:?}"),
    }
}

#[test]
fn a_claim_asks_for_at_least_one_event_and_at_most_the_limit() {
    let claim = |count| {
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let options = options(Mode::Shared);
        EventsCommand::Claim {
            topic,
            group,
            options,
            insists: true,
            member: MemberId(1),
            count,
            lease: LEASE,
            worker: None,
        }
    };
    assert_eq!([0, 1, CLAIM_MAX, CLAIM_MAX + 1].map(claim).map(is_out_of_range), [true, false, false, true]);
}

#[test]
fn a_member_attaches_with_a_lease_of_100_ms_to_an_hour() {
    let attach = |ms| {
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let options = options(Mode::Shared);
        let lease = Nanos::from_millis(ms);
        EventsCommand::Attach {
            topic,
            group,
            options,
            insists: true,
            member: MemberId(1),
            credits: 1,
            lease,
            worker: None,
        }
    };
    assert_eq!([99, 100, 3_600_000, 3_600_001].map(attach).map(is_out_of_range), [true, false, false, true]);
}

#[test]
fn a_full_disk_allows_the_settlements_of_a_filtered_group() {
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let settle = EventsCommand::Settle {
        topic,
        group,
        member: MemberId(1),
        settlements: Vec::new(),
        after: None,
        notes: SettleNotes::default(),
    };
    let body = settle.body().0;
    assert!(Events.allowed_when_disk_full(&EventsState::default(), &body));
    assert!(!Events.allowed_when_disk_full(&EventsState::default(), &body[..body.len() - 1]));
}
