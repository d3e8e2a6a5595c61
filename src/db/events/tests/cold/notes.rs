//! Tests results and stack traces on disk.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::backlog::{MEMBER, claim, hot_rows, open_deliveries, topic, with_cold_backlog};
use crate::builtin::{Builtin, BuiltinQuery};
use crate::events::api::job_values::EventOutcome;
use crate::events::api::jobs::AttemptReport;
use crate::events::tests::options;
use crate::events::tests::runs::TAGGED;
use crate::events::{
    Disposition, EventsCommand, EventsQuery, EventsView, Mode, SettleNotes, Settlement, TopicConfig,
};
use crate::model::Retention;
use chronon_core::kernel::runs::bytes_in_runs;
use chronon_core::testing::Twins;

const RESULT_BYTES: usize = 60_000;

fn result_of(offset: u64) -> Vec<u8> {
    offset.to_le_bytes().repeat(RESULT_BYTES / 8)
}

fn finish_next(twins: &mut Twins<Builtin>) {
    twins.execute(&[claim("g", options(Mode::Shared), 1)]);
    let grant = open_deliveries(twins, "g")[0].grant;
    let settlement =
        Settlement { seq: grant.seq, attempt: 1, granted: grant.op, disposition: Disposition::Ack };
    let report =
        AttemptReport { index: 0, trace: grant.seq.to_string(), result: Some(result_of(grant.seq).into()) };
    let command = EventsCommand::Settle {
        topic: topic(),
        group: "g".to_string(),
        member: MEMBER,
        settlements: vec![settlement],
        after: None,
        notes: SettleNotes { reports: vec![report], ..SettleNotes::default() },
    };
    twins.execute(&[TAGGED.encode(command).as_slice().to_vec()]);
}

fn outcome(twins: &mut Twins<Builtin>, offset: u64) -> EventOutcome {
    let query = EventsQuery::Outcome { topic: topic(), offset };
    match twins.query(&BuiltinQuery::events(query)).events() {
        Some(EventsView::Outcome(outcome)) => outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_result_stays_as_long_as_its_event() {
    let mut twins =
        with_cold_backlog(TopicConfig { retention: Retention::Queue(350), ..TopicConfig::default() }, 1);
    for _ in 0..4 {
        (0..100).for_each(|_| finish_next(&mut twins));
        twins.build_all();
        twins.restart();
    }
    assert!(outcome(&mut twins, 40).may_lack_results);
    for offset in [50, 399] {
        assert!(outcome(&mut twins, offset).results == [("g".to_string(), result_of(offset).into())]);
    }
    twins.assert_equal_states();
}

#[test]
fn the_newest_results_outlast_their_events_on_disk_and_the_others_leave_it() {
    let mut twins =
        with_cold_backlog(TopicConfig { retention: Retention::Queue(0), ..TopicConfig::default() }, 1);
    for _ in 0..5 {
        (0..100).for_each(|_| finish_next(&mut twins));
        twins.build_all();
        assert!(hot_rows(&twins) < 10, "only the window of the group stays");
        assert!(twins.snapshot_bytes() < RESULT_BYTES);
        twins.restart();
    }
    assert!(bytes_in_runs(twins.tiered.tiered().unwrap()) < 20 << 20);

    // 16 MiB hold 278 of these results.
    for offset in [0, 221, 222, 499] {
        let outcome = outcome(&mut twins, offset);
        let expected = (offset >= 222).then(|| ("g".to_string(), result_of(offset).into()));
        assert_eq!(outcome.may_lack_results, expected.is_none());
        assert!(outcome.results == Vec::from_iter(expected), "the result of {offset} differs");
        assert_eq!(outcome.attempts[0].trace, offset.to_string());
    }
    twins.assert_equal_states();
}
