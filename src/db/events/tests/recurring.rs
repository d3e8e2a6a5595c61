//! Tests of recurring schedules: planning, cancelling and replanning.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use proptest::{prop_assert_eq, proptest};

use super::{Fixture, event};
use crate::events::{
    Declaration, Due, Encoding, EventName, EventState, EventsAnswer, EventsCommand, EventsError, EventsQuery,
    EventsView, NameHash, NewEvent, PlanCursor, Published, Rule, ScheduleGuard, Succession, TopicConfig,
    Transfer,
};
use crate::model::{PartitionName, Retention};
use chronon_core::types::{Blob, Nanos, Op, usize_of};

impl Fixture {
    fn recurs(&mut self, every_ms: u64) -> (Op, i64, Vec<u64>) {
        let topic = PartitionName::from("t");
        let schedule = "s".to_string();
        let rule = Rule::Every { ms: every_ms };
        match self.ask(EventsCommand::Recur {
            topic,
            schedule,
            rule,
            event: event("", "", Due::In(0)),
            succession: Succession::Resumes,
        }) {
            Ok(EventsAnswer::Recurs { revision, until_ms, withdrawn }) => (revision, until_ms, withdrawn),
            other => panic!("{other:?}"),
        }
    }

    /// Plans the next `count` instants, `every_ms` apart.
    fn plans(
        &mut self,
        (revision, after_ms): (Op, i64),
        every_ms: i64,
        count: i64,
    ) -> Result<i64, EventsError> {
        let new = |nth: i64| {
            let at = after_ms + nth * every_ms;
            let name = occurrence(at);
            NewEvent { name, ..event("", "", Due::At(at)) }
        };
        let topic = PartitionName::from("t");
        let schedule = "s".to_string();
        let events = (1..=count).map(new).collect();
        let until_ms = after_ms + count * every_ms;
        match self.ask(EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events })? {
            EventsAnswer::Occurred { until_ms, published } => {
                assert!(published.iter().all(|result| matches!(result, Published::Accepted { .. })));
                Ok(until_ms)
            }
            other => panic!("{other:?}"),
        }
    }

    fn state_of(&self, name: EventName) -> Option<EventState> {
        match self.state.view(&EventsQuery::Event { topic: "t".into(), event: name }) {
            EventsView::Event(view) => view.map(|view| view.state),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the revision and plan end of the schedule that needs a plan.
    fn wanting(&self) -> (Op, i64) {
        match self.state.view(&EventsQuery::AllUnplanned) {
            EventsView::Recurring(rows) => (rows[0].revision, rows[0].until_ms),
            other => panic!("{other:?}"),
        }
    }

    fn wants_plans(&self) -> usize {
        assert_eq!(self.restored(), self.state);
        match self.state.view(&EventsQuery::AllUnplanned) {
            EventsView::Recurring(rows) => {
                assert_eq!(self.state.is_query_ready(&EventsQuery::AllUnplanned), !rows.is_empty());
                rows.len()
            }
            other => panic!("{other:?}"),
        }
    }
}

fn occurrence(at_ms: i64) -> EventName {
    EventName { partition_key: String::new(), message_id: format!("s@{at_ms}") }
}

fn stale<T>() -> Result<T, EventsError> {
    Err(EventsError::StalePlan("s".to_string()))
}

#[test]
fn a_schedule_requests_its_next_plan_halfway_through_the_last() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let (revision, until, withdrawn) = fixture.recurs(100);
    assert_eq!((fixture.wants_plans(), withdrawn.len()), (1, 0));
    let next = fixture.plans((revision, until), 100, 4).expect("the first plan");
    assert_eq!(fixture.wants_plans(), 0);
    assert_eq!(fixture.plans((revision, until), 100, 4), stale(), "the same plan again");
    assert_eq!(fixture.plans((revision, next), 100, 4), stale(), "no plan is requested");
    fixture.pass(299);
    assert_eq!(fixture.wants_plans(), 0);
    fixture.pass(2);
    assert_eq!(fixture.wants_plans(), 1);
    assert_eq!(fixture.plans((Op::new(9999), next), 100, 4), stale(), "another revision");
    assert_eq!(fixture.plans((revision, next + 5), 100, 4), stale(), "a gap");
    fixture.plans((revision, next), 100, 4).expect("the next plan");
    assert!(matches!(fixture.state_of(occurrence(until + 300)), Some(EventState::Ready { .. })));
    assert_eq!(fixture.state_of(occurrence(until + 400)), Some(EventState::Scheduled));
}

#[test]
fn pausing_or_changing_a_schedule_cancels_its_plan() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let (revision, until, _) = fixture.recurs(100);
    fixture.plans((revision, until), 100, 4).expect("a plan");
    fixture.pass(150);
    let pause = |pauses| EventsCommand::Pause { topic: "t".into(), schedule: "s".to_string(), pauses };
    match fixture.ask(pause(true)) {
        Ok(EventsAnswer::Recurs { withdrawn, .. }) => assert_eq!(withdrawn, [1, 2, 3]),
        other => panic!("{other:?}"),
    }
    assert_eq!(fixture.state_of(occurrence(until + 200)), None, "the instant can be planned again");
    assert!(matches!(fixture.state_of(occurrence(until + 100)), Some(EventState::Ready { .. })));
    fixture.pass(1000);
    assert_eq!(fixture.wants_plans(), 0, "the schedule is paused");
    let Ok(EventsAnswer::Recurs { revision: resumed, until_ms, .. }) = fixture.ask(pause(false)) else {
        panic!("it goes on")
    };
    assert!(resumed > revision && until_ms >= until + 1100, "the schedule resumes from now");
    assert_eq!(fixture.plans((revision, until + 400), 100, 4), stale(), "a plan from before");
    fixture.plans((resumed, until_ms), 100, 2).expect("a plan");
    for pauses in [true, false] {
        fixture.ask(pause(pauses)).expect("a schedule");
    }
    let (revision, after) = fixture.wanting();
    let step = until_ms + 100 - after;
    fixture.plans((revision, after), step, 1).expect("a cancelled instant can be planned again");
    assert_eq!(fixture.state_of(occurrence(until_ms + 100)), Some(EventState::Scheduled));
    let (_, _, withdrawn) = fixture.recurs(200);
    assert_eq!(withdrawn.len(), 1);
    let forget = EventsCommand::Forget { topic: "t".into(), schedule: "s".to_string() };
    assert!(matches!(fixture.ask(forget.clone()), Ok(EventsAnswer::Forgotten { .. })));
    assert_eq!(fixture.ask(forget), Err(EventsError::UnknownSchedule("s".to_string())));
    assert_eq!(fixture.wants_plans(), 0);
}

#[test]
fn an_exhausted_rule_requests_no_more_plans() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let (revision, after_ms, _) = fixture.recurs(100);
    let topic = PartitionName::from("t");
    let schedule = "s".to_string();
    let until_ms = i64::MAX;
    let over = EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events: Vec::new() };
    assert!(matches!(fixture.ask(over), Ok(EventsAnswer::Occurred { .. })));
    fixture.pass(1_000_000);
    assert_eq!(fixture.wants_plans(), 0);
}

#[test]
fn invalid_schedules_are_refused() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let recur = |schedule: &str, rule, payload: usize| EventsCommand::Recur {
        topic: "t".into(),
        schedule: schedule.to_string(),
        rule,
        event: NewEvent { payload: alloc::vec![1; payload].into(), ..event("", "", Due::In(0)) },
        succession: Succession::Resumes,
    };
    let every = |ms| Rule::Every { ms };
    let cron = Rule::Cron { expression: String::new(), zone: "UTC".to_string() };
    let refused = [
        recur("", every(1000), 1),
        recur(&"s".repeat(81), every(1000), 1),
        recur("s", every(99), 1),
        recur("s", cron, 1),
        recur("s", every(1000), (64 << 10) + 1),
    ];
    for command in refused {
        let refused = fixture.ask(command);
        assert!(
            matches!(refused, Err(EventsError::OutOfRange { .. } | EventsError::BadName { .. })),
            "{refused:?}"
        );
    }
    assert_eq!(fixture.wants_plans(), 0);
}

#[test]
fn a_cancelled_occurrence_stays_cancelled_after_replanning() {
    let mut fixture = Fixture::new(TopicConfig::default());
    let (revision, until, _) = fixture.recurs(100);
    fixture.plans((revision, until), 100, 4).expect("a plan");
    let event = occurrence(until + 300);
    fixture
        .ask(EventsCommand::CancelHolder { topic: "t".into(), event: event.clone() })
        .expect("the event is still scheduled");
    let (revision, after, withdrawn) = fixture.recurs(100);
    assert_eq!(withdrawn, [0, 1, 3]);
    let at = |nth| NewEvent { name: occurrence(until + nth), ..event_at(until + nth) };
    let events = [100, 200, 300, 400].map(at).to_vec();
    let topic = PartitionName::from("t");
    let schedule = "s".to_string();
    let until_ms = until + 400;
    match fixture.ask(EventsCommand::Occur { topic, schedule, revision, after_ms: after, until_ms, events }) {
        Ok(EventsAnswer::Occurred { published, .. }) => {
            assert!(matches!(
                published[..],
                [
                    Published::Accepted { .. },
                    Published::Accepted { .. },
                    Published::Duplicate { offset: 2 },
                    Published::Accepted { .. }
                ]
            ));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(fixture.state_of(event), Some(EventState::Cancelled));
}

fn event_at(ms: i64) -> NewEvent {
    event("", "", Due::At(ms))
}

#[test]
fn a_declaration_keeps_due_occurrences_and_unplanned_instants() {
    // The clock moves without a wake-up, as after an outage.
    for (now_ms, until_ms, withdrawn) in [(1250, 1250, alloc::vec![2, 3]), (9000, 1400, Vec::new())] {
        let mut fixture = Fixture::new(TopicConfig::default());
        fixture.upgrade();
        let (revision, start_ms, _) = fixture.recurs(100);
        assert_eq!(fixture.plans((revision, start_ms), 100, 4), Ok(1400));
        fixture.now_ms = now_ms;
        let declare = EventsCommand::Declare(edit_of(revision));
        let moment = fixture.moment();
        let answer = EventsAnswer::Recurs { revision: moment.op, until_ms, withdrawn };
        assert_eq!(fixture.state.execute(declare.clone(), &Default::default(), 0, moment), Ok(answer));
        assert_eq!(fixture.wanting(), (moment.op, until_ms));
        assert_eq!(
            fixture.state.execute(declare, &Default::default(), 1, moment),
            Err(EventsError::StalePlan("s".into()))
        );
    }
}

#[test]
fn a_declaration_does_not_take_the_plan_back_over_an_instant_that_has_fired() {
    for (now_ms, stale_from_ms, is_stored) in [(1199, 1200, true), (1200, 1200, false), (9000, 1500, true)] {
        let mut fixture = Fixture::new(TopicConfig::default());
        fixture.upgrade();
        let (revision, start_ms, _) = fixture.recurs(100);
        assert_eq!(fixture.plans((revision, start_ms), 100, 4), Ok(1400));
        fixture.now_ms = now_ms;
        let declare = EventsCommand::Declare(Declaration {
            after_ms: Some(stale_from_ms - 1),
            stale_from_ms: Some(stale_from_ms),
            ..edit_of(revision)
        });
        let moment = fixture.moment();
        let result = fixture.state.execute(declare, &Default::default(), 0, moment);
        assert_eq!(result.err(), (!is_stored).then(|| EventsError::StalePlan("s".into())), "at {now_ms}");
    }
}

fn edit_of(revision: Op) -> Declaration {
    Declaration {
        topic: "t".into(),
        schedule: "s".to_string(),
        rule: Rule::Every { ms: 100 },
        event: event("", "", Due::In(0)),
        revision: Some(revision),
        after_ms: None,
        stale_from_ms: None,
        kept: Vec::new(),
        transfer: None,
    }
}

#[test]
fn schema_3_refuses_a_plan_that_does_not_fit_and_spares_due_occurrences() {
    let mut fixture = Fixture::new(TopicConfig { pending_max: 2, ..TopicConfig::default() });
    let (revision, after_ms, _) = fixture.recurs(100);
    assert_eq!(fixture.plans((revision, after_ms), 100, 2), Ok(1200));
    fixture.now_ms = 1150;
    let moment = fixture.moment();
    for (due_ms, fits) in [(1150, true), (1300, false)] {
        let events = alloc::vec![event("next", "", Due::At(due_ms))];
        let plan = EventsCommand::Occur {
            topic: "t".into(),
            schedule: "s".into(),
            revision,
            after_ms,
            until_ms: due_ms,
            events,
        };
        assert_eq!(fixture.state.protect_occurrences(&plan, moment).is_ok(), fits);
    }
    let delete = EventsCommand::Forget { topic: "t".into(), schedule: "s".into() };
    assert_eq!(fixture.state.protect_occurrences(&delete, moment), Ok(()));
    assert_eq!(fixture.ask(delete), Ok(EventsAnswer::Forgotten { withdrawn: alloc::vec![1] }));
}

/// Returns a plan of occurrences that are due at once, with the next free names.
fn due_plan(fixture: &Fixture, count: u64) -> Blob {
    let (revision, after_ms) = fixture.wanting();
    let events = (0..count).map(|nth| event(&format!("s@{nth}"), "", Due::At(1))).collect();
    let until_ms = after_ms + 1;
    let plan = EventsCommand::Occur {
        topic: "t".into(),
        schedule: "s".into(),
        revision,
        after_ms,
        until_ms,
        events,
    };
    Encoding::default().encode(plan)
}

/// Returns a partition with a new schedule, and with ids that are old, finished and in use, in this order.
fn with_ids(config: TopicConfig, [old, finished, scheduled]: [u64; 3]) -> Fixture {
    let dedup_window = Nanos::from_secs(10);
    let mut fixture = Fixture::new(TopicConfig { dedup_window, ..TopicConfig::default() });
    for index in 0..old + finished + scheduled {
        let id = format!("e{index}");
        fixture.now_ms = if index < old { 1000 } else { 9000 };
        fixture.publish(&id, "", Due::In(3_600_000));
        if index < old + finished {
            let event = event(&id, "", Due::In(0)).name;
            fixture.ask(EventsCommand::CancelHolder { topic: "t".into(), event }).expect("a scheduled event");
        }
    }
    fixture.now_ms = 12_000;
    let config = TopicConfig { dedup_window, retention: Retention::Queue(0), revision: 1, ..config };
    fixture.ask(EventsCommand::Open { topic: "t".into(), config, id: 1 }).expect("a later revision");
    fixture.recurs(100);
    fixture
}

/// Applies a plan. Returns the number of accepted occurrences, unless it is stale.
fn commit(mut fixture: Fixture, plan: &Blob) -> Option<usize> {
    let moment = fixture.moment();
    match fixture.state.apply(plan.as_slice(), 0, moment).map(|answer| EventsAnswer::from_body(&answer)) {
        Ok(Ok(EventsAnswer::Occurred { published, .. })) => {
            Some(published.iter().filter(|result| matches!(result, Published::Accepted { .. })).count())
        }
        Err(EventsError::StalePlan(_)) => None,
        other => panic!("{other:?}"),
    }
}

proptest! {
    #[test]
    fn a_plan_commits_whole_if_it_fits_the_room_and_otherwise_not_at_all(
        counts in [0..40_u64, 0..8_u64, 0..8_u64],
        dedup_ids_max in 1..50_u64,
        strict: bool,
        count in 1..=16_u64,
    ) {
        let mut fixture = with_ids(TopicConfig { dedup_ids_max, strict, ..TopicConfig::default() }, counts);
        fixture.upgrade();
        let (_, room) = fixture.state.unplanned(PlanCursor::default(), 1, 12_000).rows[0];
        let plan = due_plan(&fixture, count);
        prop_assert_eq!(commit(fixture, &plan), (count <= room.ids).then_some(usize_of(count)));
    }
}

#[test]
fn a_transfer_sets_the_end_of_the_plan_and_a_guard_refuses_a_command_that_has_missed_it() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    let (first_revision, ..) = fixture.recurs(100);
    let declare = EventsCommand::Declare(Declaration {
        transfer: Some(Transfer { until_ms: Some(77_000), is_paused: false }),
        ..edit_of(first_revision)
    });
    let moved = fixture.moment();
    fixture.state.execute(declare, &Default::default(), 0, moved).expect("the current revision");
    assert_eq!(fixture.wanting(), (moved.op, 77_000));

    let mut deletes = |name, revision| {
        let guard = ScheduleGuard { name: NameHash::of_schedule(name), revision };
        let forget = EventsCommand::Forget { topic: "t".into(), schedule: "s".to_string() };
        let body = Encoding { guard: Some(guard), ..Encoding::default() }.encode(forget);
        let moment = fixture.moment();
        fixture.state.apply(body.as_slice(), 0, moment).is_ok()
    };
    assert!(!deletes("s", first_revision));
    assert!(!deletes("another", moved.op));
    assert!(deletes("s", moved.op));
}

#[test]
fn a_partition_holds_more_schedules_than_one_page_lists() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    let names: Vec<String> = (0..1500).map(|tenant| format!("report-{tenant:04}")).collect();
    for schedule in names.iter().rev().cloned() {
        let rule = Rule::Every { ms: 1000 };
        fixture
            .ask(EventsCommand::Recur {
                topic: "t".into(),
                schedule,
                rule,
                event: event("", "", Due::In(0)),
                succession: Succession::Resumes,
            })
            .unwrap();
    }
    let first = fixture.state.schedules_after(&"t".into(), "", u32::MAX).unwrap();
    let second =
        fixture.state.schedules_after(&"t".into(), &first.rows.last().unwrap().name, u32::MAX).unwrap();
    assert!(first.has_more && !second.has_more);
    assert_eq!(Vec::from_iter(first.rows.into_iter().chain(second.rows).map(|row| row.name)), names);
}
