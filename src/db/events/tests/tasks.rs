//! Tests of steps, of limits by name, and of the counts of tasks.

use alloc::string::ToString;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::jobs::{TAGGED, fields};
use super::{Fixture, event, nack, options};
use crate::events::{
    AttemptReport, DeclaredTask, Disposition, Due, EventsCommand, EventsQuery, EventsView, GroupLimits,
    JobOptions, MemberId, Mode, NamedLimit, NewEvent, RESULT_BYTES_MAX, Rate, SettleNotes, Settlement, Step,
    TASK_KEY,
};
use chronon_core::codec;
use chronon_core::types::Nanos;

/// Publishes calls, each with its task and its options. All have one key.
pub(super) fn with_calls(calls: impl IntoIterator<Item = (&'static str, JobOptions)>) -> Fixture {
    with_calls_in(Fixture::for_jobs(options(Mode::Shared)), calls)
}

fn with_calls_in(
    mut fixture: Fixture,
    calls: impl IntoIterator<Item = (&'static str, JobOptions)>,
) -> Fixture {
    for (index, (task, job)) in calls.into_iter().enumerate() {
        let meta = vec![(TASK_KEY.to_string(), task.to_string())];
        let events = vec![NewEvent { meta, ..event(&format!("e{index}"), "k", Due::In(0)) }];
        let publish = EventsCommand::Publish { topic: "t".into(), events };
        fixture.run_body(&TAGGED.encode_with(publish, fields(job)));
    }
    fixture
}

fn step(step: Step) -> (&'static str, JobOptions) {
    ("any", JobOptions { step: Some(step), ..JobOptions::default() })
}

pub(super) fn call(task: &'static str, flow: &str) -> (&'static str, JobOptions) {
    (task, JobOptions { flow: flow.to_string(), ..JobOptions::default() })
}

pub(super) fn own_limit(name: &str, concurrency: Option<u32>, rate: Option<Rate>) -> Vec<NamedLimit> {
    vec![NamedLimit { name: name.to_string(), concurrency, rate }]
}

#[test]
fn a_final_step_waits_for_a_part_that_is_retried_and_not_for_a_dead_one() {
    let mut fixture = with_calls([Step::Part, Step::Part, Step::Final, Step::Final].map(step));
    assert_eq!(fixture.claim_seqs(9), [0, 1]);
    fixture.assert_survives_a_snapshot();
    fixture.end_attempt(0, 1, Disposition::Term { why: "never".to_string() });
    fixture.end_attempt(1, 1, Disposition::Postpone { wait: Nanos::from_millis(50) });
    assert_eq!(fixture.claim_seqs(9), []);
    fixture.pass(51);
    assert_eq!(fixture.work(9), [1, 2, 3]);
}

#[test]
fn the_results_of_parts_outlast_their_events_while_the_final_step_waits() {
    // The fixture retains 100 events, and a journal has room for 256 of these results.
    let others = vec![call("other", ""); 300];
    let mut fixture = with_calls([Step::Part, Step::Part, Step::Final].map(step).into_iter().chain(others));
    for seq in [0, 1].into_iter().chain(3..303) {
        assert_eq!(fixture.claim_seqs(1), [seq]);
        if seq == 1 {
            fixture.end_attempt(seq, 1, Disposition::Postpone { wait: Nanos::from_secs(3600) });
            continue;
        }
        let granted = fixture.deliveries("g", 1)[0].grant.op;
        let report =
            AttemptReport { result: Some(vec![7; RESULT_BYTES_MAX].into()), ..AttemptReport::default() };
        let settle = EventsCommand::Settle {
            topic: "t".into(),
            group: "g".to_string(),
            member: MemberId(1),
            settlements: vec![Settlement { seq, attempt: 1, granted, disposition: Disposition::Ack }],
            after: None,
            notes: SettleNotes { reports: vec![report], ..SettleNotes::default() },
        };
        fixture.run_body(&TAGGED.encode(settle));
    }
    let EventsView::Outcome(outcome) =
        fixture.job_view(EventsQuery::Outcome { topic: "t".into(), offset: 0 })
    else {
        panic!("another answer")
    };
    assert_eq!(outcome.results.len(), 1);
    assert!(!outcome.may_lack_results);
}

#[test]
fn a_task_at_its_limit_holds_up_no_other_and_its_flows_take_turns() {
    let calls = [("slow", "a"), ("slow", "a"), ("slow", "a"), ("slow", "b"), ("slow", "b"), ("quick", "a")];
    let mut fixture = with_calls(calls.map(|(task, flow)| call(task, flow)));
    fixture.limit(GroupLimits { tasks: own_limit("slow", Some(1), None), ..GroupLimits::default() });
    assert_eq!(fixture.claim_seqs(9), [0, 5]);
    fixture.assert_survives_a_snapshot();
    fixture.end_attempt(5, 1, Disposition::Ack);
    fixture.end_attempt(0, 1, Disposition::Ack);
    let order = fixture.work(9);
    assert!(order == [3, 1, 4, 2] || order == [1, 3, 2, 4], "{order:?}");
}

#[test]
fn the_rate_of_a_task_spaces_all_its_flows_until_it_is_removed() {
    let mut fixture = with_calls([call("slow", "a"), call("slow", "b"), call("slow", "c")]);
    let rate = Some(Rate { count: 1, period: Nanos::from_secs(2) });
    fixture.limit(GroupLimits { tasks: own_limit("slow", None, rate), ..GroupLimits::default() });
    assert_eq!(fixture.work(9).len(), 1);
    fixture.assert_survives_a_snapshot();
    fixture.pass(2001);
    assert_eq!(fixture.work(9).len(), 1);
    fixture.limit(GroupLimits::default());
    assert_eq!(fixture.work(9).len(), 1);
}

#[test]
fn a_flow_has_its_own_limit_in_place_of_that_of_all() {
    let mut fixture = with_calls(["a", "a", "a", "b", "b"].map(|flow| call("any", flow)));
    let flows = own_limit("a", Some(2), None);
    fixture.limit(GroupLimits { flow_concurrency: Some(1), flows, ..GroupLimits::default() });
    assert_eq!(fixture.claim_seqs(9), [0, 3, 1]);
}

#[test]
fn a_declared_priority_and_flow_hold_for_calls_without_their_own() {
    let mut fixture = Fixture::for_jobs(options(Mode::Shared));
    let tasks =
        vec![DeclaredTask { name: "urgent".to_string(), priority: Some(1), flow: "shared".to_string() }];
    fixture.job_command(EventsCommand::DeclareTasks { topic: "t".into(), group: "g".to_string(), tasks });
    fixture.limit(GroupLimits { flow_concurrency: Some(1), ..GroupLimits::default() });
    fixture.assert_survives_a_snapshot();
    let own = JobOptions { priority: Some(3), flow: "own".to_string(), ..JobOptions::default() };
    let calls =
        [call("other", ""), ("urgent", own), call("urgent", ""), call("urgent", ""), call("other", "shared")];
    assert_eq!(with_calls_in(fixture, calls).claim_seqs(9), [2, 0, 1]);
}

#[test]
fn a_declaration_frees_a_call_that_waits_behind_another_flow() {
    let mut fixture = with_calls([call("other", ""), call("late", ""), call("other", "")]);
    fixture.limit(GroupLimits { flow_concurrency: Some(1), ..GroupLimits::default() });
    assert_eq!(fixture.claim_seqs(9), [0]);
    let tasks = vec![DeclaredTask { name: "late".to_string(), priority: None, flow: "own".to_string() }];
    fixture.job_command(EventsCommand::DeclareTasks { topic: "t".into(), group: "g".to_string(), tasks });
    assert_eq!(fixture.claim_seqs(9), [1]);
}

#[test]
fn a_group_counts_the_runs_of_each_task() {
    let mut fixture = with_calls([call("mail", "a"), call("mail", "a"), call("later", "a")]);
    assert_eq!(fixture.claim_seqs(2), [0, 1]);
    fixture.pass(50);
    fixture.end_attempt(0, 1, Disposition::Ack);
    fixture.end_attempt(1, 1, nack());
    let EventsView::Workloads(workloads) = fixture.job_view(EventsQuery::Workloads(vec!["t".into()])) else {
        panic!("another answer")
    };
    let [(name, runs)] = &workloads[0].tasks[..] else { panic!("{workloads:?}") };
    assert_eq!((name.as_str(), runs.succeeded, runs.failed), ("mail", 1, 1));
    assert_eq!(runs.within_bounds[..2], [0, 2]);
    assert!(workloads[0].waiting_since.is_some());
}

#[test]
fn options_and_limits_without_the_new_fields_keep_their_bytes() {
    let job = JobOptions { priority: Some(2), ..JobOptions::default() };
    let bytes = [&[1, 2][..], &[0; 8], &[0; 6], &[0; 8]].concat();
    assert_eq!(codec::encode(&job), bytes);
    let with_step = JobOptions { step: Some(Step::Final), ..job };
    assert_eq!(codec::decode(&codec::encode(&with_step)), Ok(with_step));
    assert_eq!(codec::encode(&GroupLimits::default()), [0; 7 + 8]);
    let named =
        GroupLimits { concurrency: Some(3), tasks: own_limit("a", Some(1), None), ..GroupLimits::default() };
    assert_eq!(codec::decode(&codec::encode(&named)), Ok(named));
}
