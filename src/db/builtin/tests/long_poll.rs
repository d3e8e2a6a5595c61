//! Tests of long polls on a single node, with an events partition and a consumer that polls for
//! deliveries.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use crate::builtin::{Builtin, BuiltinQuery, BuiltinView};
use crate::events::{
    Deliveries, Due, EventName, EventsCommand, EventsQuery, EventsView, GrantId, GroupOptions, MemberId,
    Mode, NewEvent, Start, TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::codec;
use chronon_core::kernel::{Command, EventPlace, Halt};
use chronon_core::node::{About, Answer, Freshness, Limits, NodeInput, Query, QueryAnswer, Route, Timeouts};
use chronon_core::testing::{Cluster, GROUP};
use chronon_core::types::{Blob, ClientId, Nanos, Op, RequestNumber, SessionId, usize_of};

/// A single node, with a client session and its request counter.
struct Fixture {
    cluster: Cluster<Builtin>,
    session: SessionId,
    requests: u64,
}

impl Fixture {
    /// Creates a topic and attaches one member of a consumer group.
    fn new() -> Self {
        let mut cluster = Cluster::of(Builtin, "events", 1);
        cluster.run(100);
        let session = cluster.register(1);
        let mut fixture = Self { cluster, session, requests: 0 };
        fixture.does(&EventsCommand::Open { topic: "t".into(), config: TopicConfig::default(), id: 1 });
        let options = GroupOptions {
            mode: Mode::Shared,
            start: Start::Earliest,
            ack_timeout: Nanos::from_secs(600),
            attempts_max: 0,
            rest: Nanos::default(),
            rest_max: Nanos::default(),
            filter: Vec::new(),
        };
        fixture.does(&EventsCommand::Attach {
            topic: "t".into(),
            group: "g".to_string(),
            options,
            insists: true,
            member: MemberId(1),
            credits: 10,
            lease: Nanos::from_secs(600),
            worker: None,
        });
        fixture
    }

    fn does(&mut self, command: &EventsCommand) {
        self.requests += 1;
        let client = ClientId::new(1);
        let number = RequestNumber::new(self.requests);
        let body = command.body();
        let answer = self.cluster.ask(Command { client, session: self.session, number, body });
        assert!(matches!(answer, Answer::Committed { .. }), "{answer}");
    }

    /// Publishes an event that is due in `in_ms` milliseconds.
    fn publishes(&mut self, id: &str, in_ms: u64) {
        let name = EventName { partition_key: "p".to_string(), message_id: id.to_string() };
        let event = NewEvent {
            name,
            ordering_key: "k".to_string(),
            due: Due::In(in_ms),
            expires: None,
            payload: Blob::default(),
            meta: Vec::new(),
            allow_duplicate: false,
        };
        self.does(&EventsCommand::Publish { topic: "t".into(), events: vec![event] });
    }

    /// Starts a long poll for the member's deliveries granted after `after`.
    fn awaits(&mut self, number: u64, after: GrantId, patience: Nanos) {
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let question = EventsQuery::Deliveries { topic, group, member: MemberId(1), after };
        let body = Blob::from(codec::encode(&BuiltinQuery::events(question)));
        let freshness = Freshness::Awaited { patience };
        let query = Query { number, group: GROUP, about: About::State, body, freshness };
        self.cluster.step(0, NodeInput::Query { route: Route(9), query });
    }

    /// Takes the answers received since the last call, with their query numbers.
    fn answers(&mut self) -> Vec<(u64, Result<Deliveries, QueryAnswer>)> {
        let answers = core::mem::take(&mut self.cluster.answers).into_iter();
        answers.map(|(number, answer)| (number, deliveries(answer))).collect()
    }

    fn halt_group(&mut self) {
        let place = EventPlace { op: Op::new(9), index: 0 };
        let halt = Halt { place, skippable: true, what: "it broke".to_string() };
        self.cluster.halt_group(0, halt);
    }
}

fn deliveries(answer: QueryAnswer) -> Result<Deliveries, QueryAnswer> {
    let QueryAnswer::State { body, .. } = &answer else { return Err(answer) };
    match codec::decode(body.as_slice()).map(BuiltinView::events) {
        Ok(Some(EventsView::Deliveries(deliveries))) => Ok(deliveries),
        other => panic!("no deliveries: {other:?}"),
    }
}

/// Returns the number of deliveries in each answer.
fn counts(answers: &[(u64, Result<Deliveries, QueryAnswer>)]) -> Vec<(u64, usize)> {
    let count = |(number, answer): &(u64, Result<Deliveries, QueryAnswer>)| {
        let answers = answer.as_ref().expect("deliveries");
        (*number, answers.deliveries.len())
    };
    answers.iter().map(count).collect()
}

const LONG: Nanos = Nanos::from_secs(30);

#[test]
fn a_ready_long_poll_is_answered_at_once() {
    let mut fixture = Fixture::new();
    fixture.publishes("a", 0);
    fixture.awaits(1, GrantId::default(), LONG);
    assert_eq!(counts(&fixture.answers()), [(1, 1)], "a ready poll is answered at once");
}

#[test]
fn a_long_poll_is_answered_when_ready_and_not_before() {
    let mut fixture = Fixture::new();
    fixture.awaits(1, GrantId::default(), LONG);
    fixture.publishes("a", 2000);
    fixture.cluster.run(1000);
    assert_eq!(counts(&fixture.answers()), [], "the accepted event is not a delivery yet");
    fixture.cluster.run(1200);
    let answers = fixture.answers();
    assert_eq!(counts(&answers), [(1, 1)]);
    let known = answers[0].1.as_ref().map(|answers| answers.deliveries[0].grant).expect("a delivery");
    fixture.awaits(2, known, LONG);
    assert_eq!(counts(&fixture.answers()), [], "the delivery is already known");
    fixture.publishes("b", 0);
    assert_eq!(counts(&fixture.answers()), [(2, 1)]);
}

#[test]
fn a_long_poll_gets_an_empty_answer_at_its_timeout() {
    let mut fixture = Fixture::new();
    fixture.awaits(1, GrantId::default(), Nanos::from_millis(500));
    fixture.awaits(2, GrantId::default(), LONG);
    fixture.cluster.run(490);
    assert_eq!(counts(&fixture.answers()), []);
    let beat = Timeouts::default().heartbeat.as_nanos() / 1_000_000;
    fixture.cluster.run(20 + beat);
    assert_eq!(counts(&fixture.answers()), [(1, 0)], "polls with a later timeout keep waiting");
}

#[test]
fn a_long_poll_lasts_at_most_a_minute() {
    let mut fixture = Fixture::new();
    fixture.awaits(1, GrantId::default(), Nanos::from_secs(3600));
    fixture.cluster.run(59_900);
    assert_eq!(counts(&fixture.answers()), []);
    fixture.cluster.run(1000);
    assert_eq!(counts(&fixture.answers()), [(1, 0)]);
}

#[test]
fn a_long_poll_reports_a_halted_group() {
    let mut fixture = Fixture::new();
    fixture.awaits(1, GrantId::default(), LONG);
    fixture.halt_group();
    fixture.awaits(2, GrantId::default(), LONG);
    let answers = fixture.answers();
    let halted = |answers: &(u64, Result<Deliveries, QueryAnswer>)| match &answers.1 {
        Err(QueryAnswer::Halted(halt)) => (answers.0, halt.what.clone()),
        other => panic!("unexpected answer {other:?}"),
    };
    let broke = "it broke".to_string();
    assert_eq!(answers.iter().map(halted).collect::<Vec<_>>(), [(1, broke.clone()), (2, broke)]);
}

#[test]
fn a_long_poll_is_rejected_when_too_many_wait() {
    let mut fixture = Fixture::new();
    let most = u64::from(Limits::default().queue_requests_max);
    (1..=most).for_each(|number| fixture.awaits(number, GrantId::default(), LONG));
    assert_eq!(fixture.answers().len(), 0, "all of them wait");
    fixture.awaits(most + 1, GrantId::default(), LONG);
    assert_eq!(fixture.answers(), [(most + 1, Err(QueryAnswer::Busy))]);
    fixture.publishes("a", 0);
    assert_eq!(fixture.answers().len(), usize_of(most), "the other polls are answered at the first event");
}
