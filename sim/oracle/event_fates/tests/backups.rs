//! Tests of restored backups: settled events stay settled, and message ids deduplicate without
//! their events.

use chronon_core::types::Timestamp;
use chronon_db::events::{
    Due, Ending, EventStatus, EventsAnswer, EventsCommand, Mode, NameHash, PastEnd, PastName, Published,
    RestoredEvent,
};

use super::{ANNE, MS, Script, group, name, new_event, topic};

#[test]
fn a_restored_event_is_not_delivered_to_a_group_that_finished_it() {
    let restored = |due, due_ms| {
        let mut script = Script::new(Mode::Shared);
        let restored =
            RestoredEvent { event: new_event("a", due, None), endings: vec![ending(&group()), ending("h")] };
        let events = vec![(restored, Vec::new())];
        let accepted = EventsAnswer::Published(vec![Published::Accepted { offset: 0, due_ms }]);
        assert_eq!(script.does(EventsCommand::Restore { topic: topic(), events }, accepted), None);
        script
    };
    let now = |script: &Script| (script.ms + 1) as i64;
    let due_ms = now(&Script::new(Mode::Shared));
    assert_eq!(restored(Due::In(0), due_ms).grants(ANNE, (0, 0), 1), Some("TerminalStays"));
    // A restored event that is still scheduled is unsettled, even if it is then made due at once.
    let mut script = restored(Due::At(due_ms + 5000), due_ms + 5000);
    let put_off = EventsCommand::RescheduleHolder { topic: topic(), event: name("a"), due: Due::At(due_ms) };
    assert_eq!(script.does(put_off, EventsAnswer::Rescheduled { offset: 0, due_ms }), None);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
}

fn ending(group: &str) -> Ending {
    Ending { group: group.to_owned(), dead: None }
}

#[test]
fn a_restored_message_id_stays_reserved_for_its_window() {
    let remembers = |taken| {
        let mut script = Script::new(Mode::Shared);
        let past = PastName {
            name: NameHash::of(&name("a")),
            accepted_at: Timestamp::from_nanos(script.ms * MS),
            end: PastEnd::Settled,
        };
        let remember =
            EventsCommand::Remember { topic: topic(), names: vec![(past, EventStatus::Processed)] };
        let broken = script.does(remember, EventsAnswer::Remembered(vec![taken]));
        (script, broken)
    };
    assert_eq!(remembers(None).1, Some("DedupHolds"), "no event has the id");
    assert_eq!(remembers(Some(7)).1, Some("FireOnce"), "7 is not the next");
    let (mut script, broken) = remembers(Some(0));
    assert_eq!(broken, None);
    assert_eq!(script.publishes("a", Due::In(0), Published::Duplicate { offset: 0 }), None);
    assert_eq!(script.publishes("a", Due::In(0), Published::Duplicate { offset: 3 }), Some("DedupHolds"));
    let accepted = |due_ms| Published::Accepted { offset: 1, due_ms };
    let now = |script: &Script| (script.ms + 1) as i64;
    let (mut again, _) = remembers(Some(0));
    let due_ms = now(&again);
    assert_eq!(again.publishes("a", Due::In(0), accepted(due_ms)), Some("DedupHolds"));
    script.entry(script.ms + 1000, false);
    let due_ms = now(&script);
    assert_eq!(script.publishes("a", Due::In(0), accepted(due_ms)), None);
}
