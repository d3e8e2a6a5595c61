//! Tests that a message which claims more than its sender has made durable is reported.

use chronon_core::consensus::{DoViewChange, SuffixEntry, VsrMessage};
use chronon_core::types::{EntryHeader, Hash, Op, View};

use super::fixtures::{chain, init, name};
use crate::oracle::consensus::replication_claims::{SentMessages, judge};
use crate::oracle::decode::journal::HardState;
use crate::oracle::storage::shadow::DurableLog;

#[test]
fn a_message_that_claims_more_than_is_durable_is_reported() {
    let init = init(3);
    let entries = chain(&init, 1, 1);
    let view = View::new(1);
    let op = Op::new(1);
    let hash = entries[0].hash();
    let nothing: Option<&DurableLog> = None;
    let say = |message: &VsrMessage| name(judge(message, nothing, &mut SentMessages::default()));
    let commit = chronon_core::types::CommitIndex::None;
    assert_eq!(say(&VsrMessage::PrepareOk { view, from: op, to: op, hash }), "SendImpliesDurable");
    assert_eq!(say(&VsrMessage::Prepare { view, commit, entry: entries[0].clone() }), "SendImpliesDurable");
    assert_eq!(say(&VsrMessage::StartView { view, commit: op, headers: Vec::new() }), "SendImpliesDurable");
    assert_eq!(say(&VsrMessage::StartViewChange { view: View::new(2) }), "SendImpliesDurable");
    assert_eq!(say(&VsrMessage::RequestEntries { from: op, to: op }), "held");
    let log_view = View::new(1);
    assert_eq!(say(&VsrMessage::Entries { log_view, commit, entries: Vec::new() }), "SendImpliesDurable");
    assert_eq!(say(&VsrMessage::Entries { log_view: View::new(0), commit, entries: Vec::new() }), "held");
}

#[test]
fn an_ack_for_an_abandoned_view_and_two_logs_for_one_view_are_reported() {
    let init = init(3);
    let suffix = |header: EntryHeader, present| vec![SuffixEntry { header, present, nack: false }];
    let message = |view, header, present| {
        let view = View::new(view);
        let log_view = View::new(0);
        VsrMessage::DoViewChange(DoViewChange {
            view,
            log_view,
            commit: Op::GENESIS,
            suffix: suffix(header, present),
        })
    };
    // A log without a hard state is in view 0.
    let log = DurableLog::default();
    let genesis = init.genesis();
    let mut sent = SentMessages::default();
    let mut say = |message: &VsrMessage| name(judge(message, Some(&log), &mut sent));
    assert_eq!(say(&message(0, genesis, true)), "held");
    assert_eq!(say(&message(0, genesis, true)), "held", "the same again");
    assert_eq!(
        say(&message(0, genesis, false)),
        "ViewChangeStable",
        "an entry reported as present is now missing"
    );
    let other = *chain(&init, 1, 0)[0].header();
    assert_eq!(say(&message(0, other, false)), "ViewChangeStable", "another head");
    assert_eq!(say(&message(3, genesis, true)), "SendImpliesDurable", "the view is not durable");
}

#[test]
fn losing_acknowledged_entries_across_a_restart_is_reported() {
    let durable_state = |view| HardState { view, log_view: view };
    let mut log = DurableLog::default();
    log.hard_state = Some(durable_state(1));
    let mut sent = SentMessages::default();
    let view = View::new(1);
    let op = Op::new(3);
    let acknowledge = VsrMessage::PrepareOk { view, from: op, to: op, hash: Hash::ZERO };
    assert_eq!(
        name(judge(&acknowledge, Some(&log), &mut sent)),
        "SendImpliesDurable",
        "the acknowledgement was sent"
    );
    assert_eq!(name(sent.check_boot(durable_state(1), 3)), "held");
    assert_eq!(name(sent.check_boot(durable_state(1), 2)), "RotNotTruncated");
    assert_eq!(name(sent.check_boot(durable_state(2), 2)), "held", "another view may have truncated the log");
}
