//! Tests that the tagged form means the same as the folded one, and hides nothing in other fields.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, event};
use crate::events::format::Encoding;
use crate::events::{
    Due, Events, EventsAnswer, EventsCommand, EventsError, EventsState, Forwarded, GrantId, KeyHalf, LogId,
    Published, Refusal, Source, StagedPart, TopicConfig,
};
use crate::format::fields::LOG_KEPT_MAX;
use crate::model::{Form, PartitionName, Retention};
use chronon_core::codec;
use chronon_core::kernel::{ChrApplication, Cursor, Schema};
use chronon_core::types::Op;

fn name() -> PartitionName {
    PartitionName { topic: "t".into(), position: Some(3) }
}

/// Meets a staged id and a moved key in a Kafka log that shares its group with another partition of its topic.
/// Returns the state, and the bytes of all commands and answers.
fn run() -> (EventsState, Vec<u8>) {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    let mut stored = Vec::new();
    let mut apply = |command: EventsCommand| {
        let body = command.body();
        assert_eq!(EventsCommand::decode(body.as_slice()), Ok(command));
        let moment = fixture.moment();
        let answer = fixture.state.apply(body.as_slice(), 0, moment).expect("a valid command");
        stored.extend([body.as_slice(), &answer].concat());
        EventsAnswer::from_body(&answer).expect("an answer")
    };
    let config = TopicConfig { retention: Retention::Log, ..TopicConfig::default() };
    apply(EventsCommand::Open { topic: name(), config, id: 1 });

    let part = |topic| StagedPart {
        log: LogId { topic, id: 1 },
        events: vec![event("held", "", Due::In(0))],
        acks: Vec::new(),
    };
    apply(EventsCommand::Stage { transaction: Some(1), parts: vec![part("t".into()), part(name())] });
    let grant = GrantId { op: Op::new(1), seq: 1 };
    let forwarded = apply(EventsCommand::Forward {
        topic: name(),
        source: Source { partition: 7, group: "g".to_string() },
        settled: GrantId::default(),
        events: vec![Forwarded { grant, event: event("held", "", Due::In(0)) }],
    });
    assert_eq!(forwarded, EventsAnswer::Forwarded(vec![Some(Published::Refused(Refusal::IdInTransaction))]));

    apply(EventsCommand::Fence { topic: name(), id: 1, half: KeyHalf { bit: 0, moves_keys: true } });
    let events = (0..16).map(|number| event(&number.to_string(), "", Due::In(0))).collect();
    let published = apply(EventsCommand::Publish { topic: name(), events });
    assert!(matches!(published, EventsAnswer::Published(results) if results.contains(&Published::KeyMoved)));
    (fixture.state, stored)
}

fn snapshot(state: &EventsState) -> Vec<u8> {
    let mut slice = Vec::new();
    assert!(Events.snapshot(state, Cursor::START, &mut slice).is_none());
    slice
}

/// Counts the kinds of folded values in some bytes.
fn folded_kinds(bytes: &[u8]) -> usize {
    let staged_id = codec::encode(&Refusal::IdInTransaction.folded());
    let signs = [&b"\0partition-"[..], b"a split has moved", &LOG_KEPT_MAX.to_le_bytes(), &staged_id];
    signs.into_iter().filter(|sign| bytes.windows(sign.len()).any(|window| window == *sign)).count()
}

#[test]
fn commands_and_answers_hide_nothing() {
    assert_eq!(folded_kinds(&run().1), 0);
}

#[test]
fn a_folded_command_gets_a_folded_answer() {
    let (mut state, _) = run();
    let moment = Fixture::new(TopicConfig::default()).moment();
    let publish = (1_u32, "t\0partition-3", vec![event("held", "", Due::In(0))]);
    let answer = state.apply(&codec::encode(&publish), 0, moment).expect("the partition at position 3");
    let refusal = Refusal::TooManyIds { max: u64::MAX };
    assert_eq!(answer, codec::encode(&(1_u32, vec![(2_u32, refusal)])));
}

#[test]
fn a_snapshot_of_schema_3_has_the_tagged_form() {
    let (mut state, _) = run();
    for (schema, expected) in [(Schema(3), 0), (Schema(2), 3)] {
        state.activate(schema);
        let slice = snapshot(&state);
        assert_eq!(folded_kinds(&slice), expected);
        let mut restored = EventsState::default();
        Events.restore(&mut restored, schema, &slice).expect("the group restores its own slice");
        assert_eq!(restored, state);
    }
}

#[test]
fn an_error_of_the_tagged_form_names_only_the_topic() {
    let unknown = || EventsError::UnknownTopic(name());
    assert_eq!(Form::Tagged.refusal(unknown()), EventsError::UnknownTopic("t".into()));
    assert_eq!(Form::Folded.refusal(unknown()), unknown());
}

#[test]
fn a_name_that_only_resembles_a_position_is_kept() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    let topic = PartitionName::from("t\0partition-03");
    let open = EventsCommand::Open { topic: topic.clone(), config: TopicConfig::default(), id: 2 };
    let moment = fixture.moment();
    fixture.state.apply(Encoding::default().encode(open).as_slice(), 0, moment).expect("a new topic");
    assert!(fixture.state.number_of(&topic).is_some());
}

#[test]
fn a_command_for_an_earlier_topic_of_the_same_name_is_refused() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    let mut publish = |topic_id| {
        let events = vec![event("a", "", Due::In(0))];
        let encoding = Encoding { topic_id: Some(topic_id), ..Encoding::default() };
        let body = encoding.encode(EventsCommand::Publish { topic: "t".into(), events });
        let moment = fixture.moment();
        let answer = fixture.state.apply(body.as_slice(), 0, moment)?;
        Ok(EventsAnswer::from_body(&answer).expect("an answer"))
    };
    assert_eq!(publish(7), Err(EventsError::OtherTopic { topic: "t".into(), id: 1 }));
    assert!(
        matches!(publish(1), Ok(EventsAnswer::Published(results)) if matches!(results[..], [Published::Accepted { offset: 0, .. }]))
    );
}
