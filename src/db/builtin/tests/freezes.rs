//! Tests of frozen states.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::builtin::{Builtin, BuiltinQuery, BuiltinView};
use crate::events::{EventsCommand, EventsQuery, EventsView, TopicConfig};
use chronon_core::codec;
use chronon_core::kernel::{Command, FREEZES_MAX, FreezeAnswer, FreezeId, FreezeRequest};
use chronon_core::node::{About, Freshness, NodeInput, Query, QueryAnswer, Request, Route};
use chronon_core::testing::{Cluster, GROUP};
use chronon_core::types::{Blob, ClientId, Nanos, RequestNumber, SessionId};

const ID: FreezeId = FreezeId(1);
const PAUSE: Nanos = Nanos::from_millis(200);

struct Bench {
    cluster: Cluster<Builtin>,
    primary: usize,
    session: SessionId,
}

impl Bench {
    fn new(nodes: u64) -> Self {
        let mut cluster = Cluster::of(Builtin, "events", nodes);
        cluster.run(1000);
        let session = cluster.register(7);
        let primary = cluster.primary().expect("there is a primary");
        Self { cluster, primary, session }
    }

    /// Sends the command that opens the `number`th topic, and does not wait for its reply.
    fn open(&mut self, number: u32) {
        let open = EventsCommand::Open {
            topic: number.to_string().as_str().into(),
            config: TopicConfig::default(),
            id: number,
        };
        let command = Command {
            client: ClientId::new(7),
            session: self.session,
            number: RequestNumber::new(number.into()),
            body: open.body(),
        };
        self.cluster.replies.clear();
        let request = Request { group: GROUP, command };
        self.cluster.step(self.primary, NodeInput::Client { route: Route(1), request });
    }

    fn ask(&mut self, node: usize, request: &FreezeRequest, freshness: Freshness) -> FreezeAnswer {
        let body = Blob::from(codec::encode(&BuiltinQuery::freeze(request)));
        let query = Query { number: 0, group: GROUP, about: About::State, body, freshness };
        self.cluster.step(node, NodeInput::Query { route: Route(9), query });
        self.cluster.run(10);
        match self.cluster.answers.pop() {
            Some((_, QueryAnswer::State { body, .. })) => {
                FreezeAnswer::from_body(body.as_slice()).expect("the node answers")
            }
            other => panic!("no answer: {other:?}"),
        }
    }

    fn take(&mut self, node: usize, id: FreezeId) -> FreezeAnswer {
        self.ask(node, &FreezeRequest::Take { id, pause: PAUSE }, Freshness::Awaited { patience: PAUSE })
    }

    fn confirm(&mut self) -> FreezeAnswer {
        self.ask(self.primary, &FreezeRequest::Confirm(ID), Freshness::Linearizable)
    }

    fn frozen_topics(&mut self) -> Option<Vec<String>> {
        let query = Blob::from(codec::encode(&BuiltinQuery::events(EventsQuery::Topics)));
        let answer = self.ask(self.primary, &FreezeRequest::Read(ID, query), Freshness::Stale);
        let FreezeAnswer::View(body) = answer else { return None };
        match codec::decode(body.as_slice()).map(BuiltinView::events) {
            Ok(Some(EventsView::Topics(names))) => Some(names.into_iter().map(|name| name.topic).collect()),
            other => panic!("no topics: {other:?}"),
        }
    }
}

#[test]
fn a_frozen_state_has_the_prepared_entries_and_commands_wait_only_for_its_confirmation() {
    let mut bench = Bench::new(3);
    bench.open(1);
    bench.cluster.step(bench.primary, NodeInput::Timeout);
    assert!(matches!(bench.take(bench.primary, ID), FreezeAnswer::Frozen(Some(_))));
    bench.open(2);
    bench.cluster.run(50);
    assert!(bench.cluster.replies.is_empty());
    assert_eq!(bench.confirm(), FreezeAnswer::Done);
    assert_eq!(bench.cluster.replies.len(), 1);
    assert_eq!(bench.frozen_topics(), Some(Vec::from(["1".to_string()])));
}

#[test]
fn a_pause_ends_by_itself_and_a_later_confirmation_fails() {
    let mut bench = Bench::new(3);
    assert_eq!(bench.take((bench.primary + 1) % 3, ID), FreezeAnswer::Lost);
    bench.take(bench.primary, ID);
    bench.open(1);
    bench.cluster.run(200);
    assert_eq!(bench.cluster.replies.len(), 1);
    assert_eq!(bench.confirm(), FreezeAnswer::Lost);
    assert_eq!(bench.frozen_topics(), None);
}

#[test]
fn a_frozen_state_lasts_for_one_lease_after_its_last_renewal() {
    let mut bench = Bench::new(1);
    bench.take(0, ID);
    bench.confirm();
    bench.cluster.run(20_000);
    assert_eq!(bench.ask(0, &FreezeRequest::Renew(ID), Freshness::Stale), FreezeAnswer::Done);
    bench.cluster.run(29_000);
    assert_eq!(bench.frozen_topics(), Some(Vec::new()));
    bench.cluster.run(2000);
    assert_eq!(bench.frozen_topics(), None);
}

#[test]
fn a_replica_holds_a_limited_number_of_frozen_states() {
    let mut bench = Bench::new(1);
    for id in (1..).take(FREEZES_MAX) {
        assert!(matches!(bench.take(0, FreezeId(id)), FreezeAnswer::Frozen(_)));
    }
    assert_eq!(bench.take(0, FreezeId(0)), FreezeAnswer::TooMany);
    bench.ask(0, &FreezeRequest::Release(ID), Freshness::Stale);
    assert!(matches!(bench.take(0, FreezeId(0)), FreezeAnswer::Frozen(_)));
}
