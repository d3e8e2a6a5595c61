//! Tests of pausing, seeking and deleting consumer groups and topics.

use chronon_core::types::Op;
use chronon_db::events::{Disposition, EventsAnswer, EventsCommand, Mode, Settlement, Start, TopicConfig};

use super::{ANNE, BERT, Script, Seen, group, options, processing, ready, topic};

fn pauses(script: &mut Script, pauses: bool) -> Option<&'static str> {
    let pause = EventsCommand::PauseGroup { topic: topic(), group: group(), pauses };
    script.does(pause, EventsAnswer::GroupChanged { options: options(Mode::Shared), is_paused: pauses })
}

fn seeks(script: &mut Script, seq: u64) -> Option<&'static str> {
    let seek = EventsCommand::Seek { topic: topic(), group: group(), to: Start::At(seq) };
    script.does(seek, EventsAnswer::Sought { seq, closed: 0 })
}

fn deletes(script: &mut Script) -> Option<&'static str> {
    let delete = EventsCommand::DeleteGroup { topic: topic(), group: group(), force: true };
    script.does(delete, EventsAnswer::GroupDeleted { closed: 1, dead: 0 })
}

fn acks_of(script: &mut Script, granted: Op) -> Option<&'static str> {
    script.settles(
        ANNE,
        vec![Settlement { seq: 0, attempt: 1, granted, disposition: Disposition::Ack }],
        Vec::new(),
    )
}

#[test]
fn nothing_is_granted_while_a_group_pauses() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
    let until = script.ms + 500;
    assert_eq!(pauses(&mut script, true), None);
    let open = || vec![("a", 0, ready(0), processing(ANNE, 1, until))];
    assert_eq!(script.shows(&Seen::of(open()).of_paused()), None);
    assert_eq!(script.shows(&Seen::of(open())), Some("PauseHolds"), "the pause is missing from the state");
    assert_eq!(script.acks(ANNE, 0, 1), None, "an open delivery may be settled");
    script.accepts("b", 1);
    assert_eq!(script.grants(BERT, (1, 1), 1), Some("PauseHolds"));
    assert_eq!(pauses(&mut script, false), None);
    assert_eq!(script.grants(BERT, (1, 1), 1), None);
}

#[test]
fn a_seek_invalidates_earlier_grants_and_skips_earlier_events() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    script.accepts("b", 1);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
    let granted = script.op();
    assert_eq!(seeks(&mut script, 0), None);
    assert_eq!(acks_of(&mut script, granted), Some("GenerationHolds"));
    assert_eq!(script.grants(ANNE, (0, 0), 1), None, "once more");
    let granted = script.op();
    assert_eq!(acks_of(&mut script, granted), None);
    assert_eq!(seeks(&mut script, 1), None);
    assert_eq!(script.grants(ANNE, (0, 0), 1), Some("GenerationHolds"), "the seek skipped the event");
}

#[test]
fn deleting_a_group_invalidates_its_grants() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
    let granted = script.op();
    assert_eq!(deletes(&mut script), None);
    assert_eq!(script.shows(&Seen::of(vec![("a", 0, ready(0), None)])), Some("GenerationHolds"));
    assert_eq!(acks_of(&mut script, granted), Some("GenerationHolds"));
}

#[test]
fn nothing_is_granted_while_a_topic_pauses() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    let opens = |revision, is_paused| EventsCommand::Open {
        topic: topic(),
        config: TopicConfig { revision, is_paused, ..TopicConfig::default() },
        id: 1,
    };
    assert_eq!(script.does(opens(2, true), EventsAnswer::Opened), None);
    assert_eq!(
        script.does(opens(1, false), EventsAnswer::Opened),
        None,
        "an earlier revision changes nothing"
    );
    assert_eq!(script.grants(ANNE, (0, 0), 1), Some("PauseHolds"));
    assert_eq!(script.does(opens(3, false), EventsAnswer::Opened), None);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
}

#[test]
fn a_deleted_topic_is_never_reopened() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    let closes = EventsCommand::Close { topic: topic(), id: 1 };
    assert_eq!(script.does(closes, EventsAnswer::Closed { scheduled: 0, ready: 1, dead: 0 }), None);
    assert_eq!(
        script.shows(&Seen::of(vec![("a", 0, ready(0), None)])),
        Some("GenerationHolds"),
        "it is there"
    );
    let opens = |id| EventsCommand::Open { topic: topic(), config: TopicConfig::default(), id };
    assert_eq!(script.does(opens(1), EventsAnswer::Opened), Some("GenerationHolds"));
    assert_eq!(script.does(opens(2), EventsAnswer::Opened), None);
    script.accepts("b", 0);
}
