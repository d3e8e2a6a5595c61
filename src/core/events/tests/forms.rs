//! Tests that the tagged form means the same as the folded one, and hides nothing in other fields.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, event};
use crate::codec;
use crate::events::format::{Encoding, Family, FamilyAnswer};
use crate::events::{
    Due, Events, EventsAnswer, EventsCommand, EventsError, EventsState, ExtendedAnswer, ExtendedCommand,
    Forwarded, GrantId, KeyHalf, LogAnswer, LogCommand, LogId, Published, Refusal, Source, StagedPart,
    TopicConfig,
};
use crate::format::fields::LOG_KEPT_MAX;
use crate::kernel::{ChrApplication, Cursor, Schema};
use crate::model::{Form, PartitionName};
use crate::types::{Blob, Op};

/// A group under schema 3, and all bytes that it has stored.
struct Run {
    fixture: Fixture,
    form: Form,
    stored: Vec<u8>,
}

impl Run {
    fn apply<A: FamilyAnswer>(&mut self, body: &Blob) -> A {
        let moment = self.fixture.moment();
        let answer = self.fixture.state.apply(body.as_slice(), 0, moment).expect("a valid command");
        self.stored.extend([body.as_slice(), &answer].concat());
        A::from_body(&answer).expect("an answer to this family")
    }
}

fn encoded<F: Family>(form: Form, command: F) -> Blob {
    match form {
        Form::Folded => codec::encode(&(F::PREFIX, command)).into(),
        Form::Tagged => Encoding::default().encode(command),
    }
}

fn name() -> String {
    PartitionName { topic: "t", position: Some(3) }.encode()
}

/// Meets a staged id and a moved key in a Kafka log that shares its group with another partition of its topic.
fn run(form: Form) -> (Run, Vec<Published>) {
    let mut run = Run { fixture: Fixture::new(TopicConfig::default()), form, stored: Vec::new() };
    run.fixture.upgrade();
    let config = TopicConfig { kept_max: LOG_KEPT_MAX, ..TopicConfig::default() };
    run.apply::<EventsAnswer>(&encoded(form, EventsCommand::Open { topic: name(), config, id: 1 }));

    let part = |topic| StagedPart {
        log: LogId { topic, id: 1 },
        events: vec![event("held", "", Due::In(0))],
        acks: Vec::new(),
    };
    let stage = LogCommand::Stage { transaction: Some(1), parts: vec![part("t".to_string()), part(name())] };
    run.apply::<LogAnswer>(&encoded(form, stage));
    let grant = GrantId { op: Op::new(1), seq: 1 };
    let forward = EventsCommand::Forward {
        topic: name(),
        source: Source { partition: 7, group: "g".to_string() },
        settled: GrantId::default(),
        events: vec![Forwarded { grant, event: event("held", "", Due::In(0)) }],
    };
    let EventsAnswer::Forwarded(forwarded) = run.apply(&encoded(form, forward)) else {
        panic!("it forwards")
    };

    let half = KeyHalf { bit: 0, moves_keys: true };
    run.apply::<ExtendedAnswer>(&encoded(form, ExtendedCommand::Fence { topic: name(), id: 1, half }));
    let events = (0..16).map(|number| event(&number.to_string(), "", Due::In(0))).collect();
    let publish = encoded(form, EventsCommand::Publish { topic: name(), events });
    let EventsAnswer::Published(published) = run.apply(&publish) else { panic!("it publishes") };
    (run, forwarded.into_iter().flatten().chain(published).collect())
}

fn snapshot(state: &EventsState) -> Vec<u8> {
    let mut slice = Vec::new();
    assert!(Events.snapshot(state, Cursor::START, &mut slice).is_none());
    slice
}

/// Counts the kinds of folded values in some bytes.
fn folded_kinds(bytes: &[u8]) -> usize {
    let staged_id = codec::encode(&Refusal::ID_IS_STAGED);
    let signs = [&b"\0partition-"[..], b"a split has moved", &LOG_KEPT_MAX.to_le_bytes(), &staged_id];
    signs.into_iter().filter(|sign| bytes.windows(sign.len()).any(|window| window == *sign)).count()
}

#[test]
fn both_forms_give_the_same_answers_and_state() {
    let (folded, folded_results) = run(Form::Folded);
    let (tagged, tagged_results) = run(Form::Tagged);
    assert_eq!(tagged_results[0], Published::Refused(Refusal::ID_IS_STAGED));
    assert!(tagged_results.iter().any(Published::is_moved));
    assert_eq!(tagged_results, folded_results);
    assert_eq!(tagged.fixture.state, folded.fixture.state);
    for Run { form, stored, .. } in [folded, tagged] {
        assert_eq!(folded_kinds(&stored), if form == Form::Folded { 4 } else { 0 });
    }
}

#[test]
fn a_snapshot_of_schema_3_has_the_tagged_form() {
    let mut state = run(Form::Folded).0.fixture.state;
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
    assert_eq!(Form::Tagged.refusal(unknown()), EventsError::UnknownTopic("t".to_string()));
    assert_eq!(Form::Folded.refusal(unknown()), unknown());
}

#[test]
fn a_name_that_only_resembles_a_position_is_kept() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.upgrade();
    let topic = "t\0partition-03".to_string();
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
        let body = encoding.encode(EventsCommand::Publish { topic: "t".to_string(), events });
        let moment = fixture.moment();
        let answer = fixture.state.apply(body.as_slice(), 0, moment)?;
        Ok(EventsAnswer::from_body(&answer).expect("an answer"))
    };
    assert_eq!(publish(7), Err(EventsError::OtherTopic { topic: "t".to_string(), id: 1 }));
    assert!(
        matches!(publish(1), Ok(EventsAnswer::Published(results)) if matches!(results[..], [Published::Accepted { offset: 0, .. }]))
    );
}
