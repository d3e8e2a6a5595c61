//! Tests the transactions and the retention of a log at sizes that no entry handles whole.

use alloc::vec;
use alloc::vec::Vec;

use crate::builtin::{Builtin, BuiltinState};
use crate::events::api::log_values::Saving;
use crate::events::tests::cold::backlog::{claim, hot_rows, log, open_deliveries, topic, with_cold_backlog};
use crate::events::tests::options;
use crate::events::tests::runs::{TAGGED, ask};
use crate::events::{
    EventsCommand, EventsQuery, EventsView, KeptFrom, LogRead, Mode, RecordBatch, StablePage, TopicConfig,
    snapshot,
};
use crate::model::Retention;
use chronon_core::testing::Twins;
use chronon_core::types::{Nanos, Timestamp};

const MINUTE_MS: u64 = 60_000;

fn new_log(retain_age: Option<Nanos>, retain_bytes: Option<u64>) -> Twins<Builtin> {
    with_cold_backlog(
        TopicConfig { retention: Retention::Log, retain_age, retain_bytes, ..TopicConfig::default() },
        0,
    )
}

fn run(twins: &mut Twins<Builtin>, command: EventsCommand) {
    twins.execute(&[TAGGED.encode(command).as_slice().to_vec()]);
}

/// Each record has 10 bytes, and takes one in its batch.
fn append(twins: &mut Twins<Builtin>, transaction: Option<u64>, count: usize, timestamp_max: i64) {
    let batch = RecordBatch {
        bytes: vec![0; count].into(),
        producer: None,
        timestamp_max,
        records: vec![(0, 10); count],
        marked: vec![],
    };
    run(twins, EventsCommand::Append { log: log(), transaction, batches: vec![batch], changes: Vec::new() });
}

fn head(twins: &mut Twins<Builtin>) -> StablePage {
    let reads = vec![LogRead { log: log(), from: 0, since_ms: None, bytes_max: 0 }];
    let view = ask(twins, EventsQuery::Logs { reads, bytes_max: 0 });
    let EventsView::Logs(mut pages) = view else { panic!("{view:?}") };
    pages.remove(0)
}

fn freeze_and_restart(twins: &mut Twins<Builtin>) {
    twins.build_all();
    let BuiltinState::Events(state) = twins.tiered.state() else { panic!("another state") };
    assert!(snapshot::resumes_anywhere(state));
    twins.restart();
}

#[test]
fn an_open_transaction_waits_on_disk_and_its_abort_takes_several_entries() {
    let mut twins = new_log(None, None);
    append(&mut twins, Some(1), 20_000, -1);
    append(&mut twins, Some(2), 1, -1);
    run(&mut twins, EventsCommand::Resolve { decisions: vec![(2, true)], floor: 0 });
    freeze_and_restart(&mut twins);
    assert_eq!(hot_rows(&twins), 0);
    assert_eq!(head(&mut twins).stable_end, 0);
    for from in [KeptFrom::Seq(0), KeptFrom::Time(Timestamp::default())] {
        let view = ask(&mut twins, EventsQuery::Kept { topic: topic(), group: "".into(), from });
        assert!(matches!(view, EventsView::Kept { rows, is_end: true, .. } if rows[0].seq == 20_000));
    }
    twins.execute(&[claim("g", options(Mode::Shared), 5)]);
    assert_eq!(open_deliveries(&mut twins, "g"), []);

    run(&mut twins, EventsCommand::Resolve { decisions: vec![(1, false)], floor: 3 });
    freeze_and_restart(&mut twins);
    (0..3).for_each(|_| twins.pass(1));
    let page = head(&mut twins);
    assert_eq!((page.start, page.stable_end, page.kept), (0, 20_001, 1));
    twins.execute(&[claim("g", options(Mode::Shared), 5)]);
    assert_eq!(open_deliveries(&mut twins, "g")[0].grant.seq, 20_000);
}

#[test]
fn the_limit_of_bytes_counts_batches_as_they_are_stored() {
    let mut twins = new_log(None, Some(5000));
    (0..10).for_each(|_| append(&mut twins, None, 500, -1));
    freeze_and_restart(&mut twins);
    assert_eq!(head(&mut twins).start, 0);
    (0..4).for_each(|_| append(&mut twins, None, 500, -1));
    assert_eq!(head(&mut twins).start, 2000);
}

#[test]
fn the_limit_of_bytes_holds_when_the_rest_of_a_restored_saving_goes() {
    let mut twins = new_log(None, Some(500));
    let savings = vec![Saving { page: 0, expanded_bytes: 2000, saved_bytes: 2000 }];
    run(&mut twins, EventsCommand::RestoreSavings { log: log(), savings });
    append(&mut twins, None, 4000, -1);
    assert_eq!(head(&mut twins).start, 3500);
}

#[test]
fn the_age_of_a_record_counts_from_its_timestamp() {
    let mut twins = new_log(Some(Nanos::from_secs(3600)), None);
    twins.pass(120 * MINUTE_MS);
    for timestamp in [0, -1, i64::MAX, 0] {
        append(&mut twins, None, 10, timestamp);
    }
    freeze_and_restart(&mut twins);
    for (minutes, start) in [(4, 0), (2, 10), (53, 10), (2, 20), (1000, 20)] {
        twins.pass(minutes * MINUTE_MS);
        assert_eq!(head(&mut twins).start, start);
    }
    run(&mut twins, EventsCommand::Truncate { log: log(), below: Some(30) });
    assert_eq!(head(&mut twins).start, 40);
}
