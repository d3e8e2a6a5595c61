//! Shows that the oracles report anomalies in small histories.

use chronon_broker::api::Refused;

use super::super::super::names::{OUTPUT, TABLE};
use super::super::findings::Findings;
use super::compaction::check_removal;
use super::connections::LaneHistory;
use super::records::{Outcome, Receipt, Records, Sent};

/// Two transactions write to two partitions: the first has records 0 and 1, and the second 2 and 3.
/// Returns the first violation after some records have appeared at these offsets.
fn verdict(outcome: Outcome, appeared: &[(usize, u64)]) -> Option<String> {
    let mut records = Records::default();
    let mut findings = Findings::default();
    for _ in 0..2 {
        let write = records.begin(true);
        for position in [Some(0), Some(1)] {
            records.add(Sent { write, topic: OUTPUT.to_owned(), position, ..Sent::default() });
        }
        records.conclude(write, outcome, &mut findings);
    }
    for &(number, offset) in appeared {
        records.locate(number, &(OUTPUT.to_owned(), number as u32 % 2), offset, &mut findings);
    }
    records.owed(&mut findings);
    findings.violations.first().map(|violation| violation.invariant.to_string())
}

#[test]
fn transactions_must_appear_whole_once_and_in_one_order() {
    use Outcome::{Committed, Failed, Open, Unknown};
    assert_eq!(verdict(Committed, &[(0, 1), (1, 1), (2, 0), (3, 0)]), None);
    assert_eq!(verdict(Unknown, &[(0, 0), (1, 0)]), None);
    assert_eq!(verdict(Committed, &[(0, 0), (1, 0)]).unwrap(), "TransactionWhole");
    assert_eq!(verdict(Unknown, &[(0, 0)]).unwrap(), "TransactionWhole");
    assert_eq!(verdict(Committed, &[(0, 0), (1, 1), (2, 1), (3, 0)]).unwrap(), "NoWriteCycle");
    assert_eq!(verdict(Committed, &[(0, 0), (0, 1)]).unwrap(), "RecordOnce");
    assert_eq!(verdict(Open, &[(0, 0)]).unwrap(), "OnlyCommittedRead");
    assert_eq!(verdict(Failed, &[(0, 0)]).unwrap(), "OnlyCommittedRead");
}

#[test]
fn only_superseded_records_and_old_tombstones_may_be_removed() {
    let mut records = Records::default();
    let write = records.begin(false);
    for (offset, key, value) in [(0, 1, Some(vec![7])), (1, 1, None), (2, 2, Some(vec![7]))] {
        let topic = TABLE.to_owned();
        let key = Some(vec![key]);
        let offset = Some(offset);
        records.add(Sent { write, topic, key, value, offset, ..Sent::default() });
    }
    for (number, now_ms, may_go) in [(0, 0, true), (1, 99, false), (1, 100, true), (2, 100, false)] {
        let mut findings = Findings::default();
        check_removal(number, &records, (now_ms, 100), &mut findings);
        assert_eq!(findings.violations.is_empty(), may_go, "record {number} at {now_ms} ms");
    }
}

#[test]
fn a_refused_batch_needs_the_right_code_and_is_not_overtaken() {
    for (refused, code, is_overtaken, expected) in [
        (Refused::Overloaded(String::new()), 19, false, None),
        (Refused::Overloaded(String::new()), 19, true, Some("ConnectionOrder")),
        (Refused::Unavailable(String::new()), 7, false, None),
        (Refused::Unavailable(String::new()), 19, false, Some("ErrorCodeTrue")),
    ] {
        let mut findings = Findings::default();
        let mut lane = LaneHistory::new(true);
        lane.arrived(None);
        lane.called(&[None], &mut findings);
        lane.arrived(None);
        lane.replied(&Err(refused));
        lane.answered(0, Err(code), &mut findings);
        if is_overtaken {
            lane.called(&[None], &mut findings);
        } else {
            lane.answered(1, Err(code), &mut findings);
        }
        let invariant = findings.violations.first().map(|violation| violation.invariant.to_string());
        assert_eq!(invariant.as_deref(), expected);
    }
}

#[test]
fn a_transaction_explains_a_stable_offset_only_at_its_records_and_until_its_commit() {
    let mut records = Records::default();
    let write = records.begin(true);
    records.add(Sent {
        write,
        topic: OUTPUT.to_owned(),
        position: Some(0),
        producer: Some(Default::default()),
        receipt: Receipt::Offset(5),
        ..Sent::default()
    });
    records.committed(write, 10);
    let explains =
        |position, offset, since| records.may_be_open(&(OUTPUT.to_owned(), position), offset..=offset, since);
    assert!(explains(0, 5, 10));
    assert!(!explains(0, 5, 11) && !explains(0, 4, 10) && !explains(1, 5, 10));
}
