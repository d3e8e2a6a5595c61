//! The fence of a split partition, and the consumer groups of its child.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, event, name, options};
use crate::events::{
    Due, EventsAnswer, EventsCommand, EventsQuery, EventsView, Forwarded, GrantId, InheritedGroup, KeyHalf,
    LogId, Mode, Published, Refusal, Source, SplitKey, StagedPart, TopicConfig, snapshot,
};
use crate::model::PartitionName;
use chronon_core::types::{Nanos, Op};

const HALF: KeyHalf = KeyHalf { bit: 0, moves_keys: false };
const LATER: Due = Due::In(1_000_000);

fn partition() -> Fixture {
    let mut fixture =
        Fixture::new(TopicConfig { dedup_window: Nanos::from_secs(1), ..TopicConfig::default() });
    fixture.upgrade();
    fixture
}

/// Returns some ids in [`HALF`], or outside it.
fn ids<const N: usize>(are_moved: bool) -> [String; N] {
    let all = (0..).map(|number: u32| format!("e{number}"));
    let mut chosen = all.filter(|id| HALF.contains(SplitKey::new("", "", None, id)) == are_moved);
    core::array::from_fn(|_| chosen.next().expect("the ids do not end"))
}

fn fence(parent: &mut Fixture, half: KeyHalf) {
    assert_eq!(
        parent.extended(EventsCommand::Fence { topic: "t".into(), id: 1, half }),
        Ok(EventsAnswer::Fenced)
    );
    assert!(snapshot::resumes_anywhere(&parent.state));
    assert_eq!(parent.restored(), parent.state);
}

#[test]
fn a_parent_recognizes_duplicates_of_moved_keys_and_takes_no_new_event_of_them() {
    let mut parent = partition();
    let [old, new] = ids(true);
    let [staying] = ids(false);
    parent.publish(&old, "", LATER);
    fence(&mut parent, HALF);
    assert_eq!(parent.publish(&old, "", LATER), Published::Duplicate { offset: 0 });
    assert_eq!(parent.publish(&new, "", LATER), Published::KeyMoved);
    assert!(matches!(parent.publish(&staying, "", LATER), Published::Accepted { offset: 1, .. }));
}

#[test]
fn a_replacement_of_a_moved_key_does_not_pass_its_staged_id() {
    let mut parent = partition();
    let [id] = ids(true);
    let log = LogId { topic: "t".into(), id: 1 };
    let parts = vec![StagedPart { log, events: vec![event(&id, "", LATER)], acks: Vec::new() }];
    let moment = parent.moment();
    let stage = EventsCommand::Stage { transaction: Some(7), parts };
    parent.state.execute(stage, &Default::default(), 0, moment).unwrap();
    fence(&mut parent, HALF);
    let replace = EventsCommand::Replace { topic: "t".into(), event: event(&id, "", LATER), rearms: false };
    let Ok(EventsAnswer::Replaced { published, .. }) = parent.extended(replace) else {
        panic!("another answer")
    };
    assert_eq!(published, Published::Refused(Refusal::IdInTransaction));
}

#[test]
fn an_event_with_a_key_moves_only_on_request() {
    for moves_keys in [false, true] {
        let mut parent = partition();
        let [key] = ids(true);
        fence(&mut parent, KeyHalf { moves_keys, ..HALF });
        assert_eq!(parent.publish("a", &key, LATER) == Published::KeyMoved, moves_keys);
    }
}

#[test]
fn a_parent_holds_moved_ids_until_its_last_old_event_is_forgotten() {
    let mut parent = partition();
    let [old] = ids(true);
    let staying = ids::<3>(false);
    parent.publish(&old, "", LATER);
    fence(&mut parent, HALF);
    let holds_after = |parent: &mut Fixture, id| {
        parent.pass(2000);
        parent.publish(id, "", LATER);
        let query = EventsQuery::MayKnow { topic: "t".into(), source: None, events: Vec::new() };
        matches!(parent.state.view(&query), EventsView::MayKnow { holds_moved_ids: true, .. })
    };
    assert!(holds_after(&mut parent, &staying[0]), "the event is still scheduled");
    parent
        .ask(EventsCommand::CancelHolder { topic: "t".into(), event: name(&old) })
        .expect("it is scheduled");
    assert!(holds_after(&mut parent, &staying[1]), "this publish forgets the id");
    assert!(!holds_after(&mut parent, &staying[2]));
}

#[test]
fn a_replacement_stays_with_the_event_that_it_replaces() {
    let mut parent = partition();
    let [old, new] = ids(true);
    parent.publish(&old, "", LATER);
    fence(&mut parent, HALF);
    let mut replace = |id| {
        let command =
            EventsCommand::Replace { topic: "t".into(), event: event(id, "", LATER), rearms: false };
        match parent.extended(command) {
            Ok(EventsAnswer::Replaced { published, cancelled }) => {
                (published == Published::KeyMoved, cancelled)
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!([replace(&old), replace(&new)], [(false, vec![0]), (true, vec![])]);
}

#[test]
fn a_forward_that_arrived_before_the_fence_does_not_move() {
    let mut parent = partition();
    let [old, new] = ids(true);
    let forward = |id: &str, seq| EventsCommand::Forward {
        topic: "t".into(),
        source: Source { partition: 2000, group: "g".to_string() },
        settled: GrantId::default(),
        events: vec![Forwarded { grant: GrantId { op: Op::new(5), seq }, event: event(id, "", LATER) }],
    };
    parent.ask(forward(&old, 0)).expect("a valid command");
    fence(&mut parent, HALF);
    assert_eq!(parent.ask(forward(&old, 0)), Ok(EventsAnswer::Forwarded(vec![None])));
    assert_eq!(parent.ask(forward(&new, 1)), Ok(EventsAnswer::Forwarded(vec![Some(Published::KeyMoved)])));
}

#[test]
fn a_delayed_inheritance_does_not_pause_a_resumed_group() {
    let mut child = partition();
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let groups =
        vec![InheritedGroup { name: group.clone(), options: options(Mode::Shared), is_paused: true }];
    let inherit = EventsCommand::Inherit { topic: topic.clone(), id: 1, groups };
    assert_eq!(child.extended(inherit.clone()), Ok(EventsAnswer::Inherited(true)));
    child.publish("a", "", Due::In(0));
    assert_eq!(child.claim("g", 1, 1), []);
    child.ask(EventsCommand::PauseGroup { topic, group, pauses: false }).expect("the group exists");
    assert_eq!(child.extended(inherit), Ok(EventsAnswer::Inherited(false)));
    assert_eq!(child.claim("g", 1, 1), [(0, 1)]);
}
