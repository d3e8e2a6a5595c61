//! Tests that recurring schedules are planned in time and without gaps.

use chronon_core::types::Op;
use chronon_db::events::{
    Due, EventsAnswer, EventsCommand, Mode, Published, RecurringView, Rule, Succession,
};

use super::{Script, Seen, new_event, stored, topic};

#[test]
fn a_schedule_is_planned_without_gaps_and_asks_for_more_in_time() {
    let schedule = "s".to_owned();
    let revision = Op::new(5);
    let recurs = |script: &mut Script| {
        let rule = Rule::Every { ms: 100 };
        let event = new_event("", Due::In(0), None);
        let recur = EventsCommand::Recur {
            topic: topic(),
            schedule: schedule.clone(),
            rule,
            event,
            succession: Succession::Resumes,
        };
        script.does(recur, EventsAnswer::Recurs { revision, until_ms: 1000, withdrawn: Vec::new() })
    };
    let occurs = |script: &mut Script, after_ms, until_ms| {
        let occur = EventsCommand::Occur {
            topic: topic(),
            schedule: schedule.clone(),
            revision,
            after_ms,
            until_ms,
            events: Vec::new(),
        };
        script.does(occur, EventsAnswer::Occurred { until_ms, published: Vec::new() })
    };
    let wants = || RecurringView {
        topic: topic(),
        name: schedule.clone(),
        rule: Rule::Every { ms: 100 },
        made: stored(0),
        revision,
        until_ms: 1000,
        is_paused: false,
        planned: Vec::new(),
    };
    let mut script = Script::new(Mode::Shared);
    assert_eq!(recurs(&mut script), None);
    let occur = EventsCommand::Occur {
        topic: topic(),
        schedule: schedule.clone(),
        revision,
        after_ms: 1000,
        until_ms: 5000,
        events: vec![new_event("o", Due::At(5000), None)],
    };
    let published = vec![Published::Accepted { offset: 0, due_ms: 5000 }];
    assert_eq!(script.does(occur, EventsAnswer::Occurred { until_ms: 5000, published }), None);
    let forget = EventsCommand::Forget { topic: topic(), schedule: schedule.clone() };
    let forgotten = EventsAnswer::Forgotten { withdrawn: Vec::new() };
    assert_eq!(script.does(forget, forgotten), Some("PlannedOnce"), "planned occurrences must remain");

    let mut script = Script::new(Mode::Shared);
    assert_eq!(recurs(&mut script), None);
    assert_eq!(occurs(&mut script, 900, 1500), Some("PlannedOnce"), "it was planned up to 1000");
    assert_eq!(occurs(&mut script, 1000, 1500), None);
    assert_eq!(occurs(&mut script, 1000, 1500), Some("PlannedOnce"), "the same again");
    script.entry(1400, true);
    assert_eq!(script.shows(&Seen::of(Vec::new())), None);
    script.entry(1600, true);
    assert_eq!(
        script.shows(&Seen::of(Vec::new())),
        Some("PlannedOnce"),
        "the schedule needs a plan but requests none"
    );
    assert_eq!(script.shows(&Seen::of(Vec::new()).that_wants(wants())), None);
    let pause = EventsCommand::Pause { topic: topic(), schedule: schedule.clone(), pauses: true };
    let paused = EventsAnswer::Recurs { revision: Op::new(9), until_ms: 1600, withdrawn: Vec::new() };
    assert_eq!(script.does(pause, paused), None);
    let wants = Seen::of(Vec::new()).that_wants(wants());
    assert_eq!(script.shows(&wants), Some("PlannedOnce"), "the schedule is paused");
    // A second command in the same entry resumes the schedule.
    let rule = Rule::Every { ms: 100 };
    let event = new_event("", Due::In(0), None);
    let recur = EventsCommand::Recur {
        topic: topic(),
        schedule: schedule.clone(),
        rule,
        event,
        succession: Succession::Resumes,
    };
    let recurs = EventsAnswer::Recurs { revision: Op::new(9), until_ms: 1600, withdrawn: Vec::new() };
    assert_eq!(script.does(recur, recurs), None);
    assert_eq!(script.shows(&wants), None, "the schedule has resumed");
}
