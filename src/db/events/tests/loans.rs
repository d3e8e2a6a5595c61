//! Tests of the limits of flows and tasks in one partition among several.

use alloc::string::ToString;
use alloc::vec;

use super::Fixture;
use super::tasks::{call, own_limit, with_calls};
use crate::events::job_state::task_hash;
use crate::events::{
    Amount, Direction, Disposition, EventsAnswer, EventsCommand, EventsQuery, EventsView, GroupLimits,
    Holdings, Moved, PortionChange, Share, flow_hash,
};
use chronon_core::types::Nanos;

const LOWER: Direction = Direction::Lower { count: 2, original_count: 2 };

impl Fixture {
    /// Sets limits in the home of `hash`, or in the other of two partitions, and tells it the homes.
    fn divide(&mut self, limits: GroupLimits, hash: u64, is_home: bool) {
        let position = u32::from(hash.is_multiple_of(2) != is_home);
        let share = Share { position, count: 2 };
        self.job_command(EventsCommand::Limit {
            topic: "t".into(),
            group: "g".to_string(),
            limits,
            share,
            is_copy: false,
        });
        let change =
            PortionChange { round: self.holdings(hash).round + 1, direction: LOWER, amounts: vec![] };
        self.job_command(EventsCommand::MovePortions { topic: "t".into(), group: "g".to_string(), change });
    }

    /// Runs a whole round that leaves the partition with these slots.
    fn lend(&mut self, hash: u64, slots: u32) {
        let round = self.holdings(hash).round + 1;
        let amount = Amount { scope: Some(hash), slots, rate_units: 0, paced_for: Nanos::default() };
        for direction in [LOWER, Direction::Raise] {
            let change = PortionChange { round, direction, amounts: vec![amount] };
            let answer = self.job_command(EventsCommand::MovePortions {
                topic: "t".into(),
                group: "g".to_string(),
                change,
            });
            assert!(matches!(answer, EventsAnswer::Moved(Moved::Done(_))), "{answer:?}");
        }
    }

    fn holdings(&self, hash: u64) -> Holdings {
        let scopes = vec![Some(hash)];
        let query =
            EventsQuery::Holdings { topic: "t".into(), group: "g".to_string(), scopes, loans_from: 0 };
        let EventsView::Holdings(holdings) = self.job_view(query) else { panic!("another answer") };
        holdings
    }
}

fn flow_concurrency(most: u32) -> GroupLimits {
    GroupLimits { flow_concurrency: Some(most), ..GroupLimits::default() }
}

#[test]
fn a_flow_away_from_its_home_asks_for_a_loan_and_keeps_to_it() {
    let flow = flow_hash("a");
    let mut fixture = with_calls(vec![call("any", "a"); 3]);
    fixture.divide(flow_concurrency(3), flow, false);
    assert_eq!(fixture.claim_seqs(9), []);
    assert_eq!(fixture.holdings(flow).loans, [flow]);
    assert_eq!(fixture.holdings(flow).scopes[0].waiting, 3);
    fixture.lend(flow, 2);
    fixture.assert_survives_a_snapshot();
    assert_eq!(fixture.claim_seqs(9), [0, 1]);

    // The other partitions may be using all of a new limit.
    fixture.divide(flow_concurrency(4), flow, false);
    fixture.end_attempt(0, 1, Disposition::Ack);
    fixture.end_attempt(1, 1, Disposition::Ack);
    assert_eq!(fixture.claim_seqs(9), []);
    fixture.lend(flow, 1);
    assert_eq!(fixture.work(9), [2]);
    fixture.lend(flow, 0);
    assert!(!fixture.holdings(flow).is_divided);
}

#[test]
fn a_claim_joins_a_group_without_members_whose_events_wait_for_a_loan() {
    let flow = flow_hash("a");
    let is_worth_a_claim = |fixture: &Fixture| {
        fixture.job_view(EventsQuery::Buffered { topic: "t".into(), group: "g".to_string() })
            == EventsView::Buffered(true)
    };
    let mut fixture = with_calls(vec![call("any", "a")]);
    fixture.divide(flow_concurrency(1), flow, false);
    assert_eq!(fixture.claim_seqs(1), []);
    assert!(!is_worth_a_claim(&fixture));
    fixture.pass(60_000);
    assert!(!fixture.holdings(flow).has_members);
    assert!(is_worth_a_claim(&fixture));
    assert_eq!(fixture.claim_seqs(1), []);
    assert!(fixture.holdings(flow).has_members);
}

#[test]
fn a_home_does_without_what_it_has_lent() {
    let flow = flow_hash("a");
    let mut fixture = with_calls(vec![call("any", "a"); 3]);
    fixture.divide(flow_concurrency(2), flow, true);
    fixture.lend(flow, 1);
    assert_eq!(fixture.claim_seqs(9), [0]);
    fixture.lend(flow, 2);
    assert_eq!(fixture.claim_seqs(9), [1]);
    fixture.end_attempt(0, 1, Disposition::Ack);
    fixture.end_attempt(1, 1, Disposition::Ack);
    assert!(!fixture.holdings(flow).scopes[0].is_obsolete);
    assert_eq!(fixture.work(9), [2]);
    fixture.lend(flow, 2);
    assert_eq!(fixture.holdings(flow).loans, []);
}

#[test]
fn a_task_keeps_its_claim_on_a_loan_until_a_worker_has_room() {
    let task = task_hash("slow").get();
    let mut fixture = with_calls(vec![call("slow", "a"); 2]);
    fixture.divide(
        GroupLimits { tasks: own_limit("slow", Some(1), None), ..GroupLimits::default() },
        task,
        false,
    );
    assert_eq!(fixture.claim_seqs(9), []);
    fixture.lend(task, 1);
    assert!(fixture.holdings(task).scopes[0].waiting > 0);
    assert_eq!(fixture.claim_seqs(9), [0]);
}
