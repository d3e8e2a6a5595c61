//! Tests of linearizable and stale queries.

use alloc::vec;
use alloc::vec::Vec;

use super::{Cluster, GROUP, command, write};
use crate::codec::{self};
use crate::demos::register::RegisterCommand;
use crate::node::{About, Freshness, NodeInput, Query, QueryAnswer, Route};
use crate::types::{Blob, GroupId};

/// Builds a query for the value of a register.
fn query(number: u64, key: &[u8], freshness: Freshness) -> NodeInput {
    let body = Blob::from(codec::encode(&Blob::from(key.to_vec())));
    NodeInput::Query {
        route: Route(9),
        query: Query { number, group: GROUP, about: About::State, body, freshness },
    }
}

/// Returns the op that an answer reflects and the value that it contains.
fn shown(answer: &QueryAnswer) -> Option<(u64, Option<Blob>)> {
    let QueryAnswer::State { op, body } = answer else { return None };
    Some((op.get(), codec::decode(body.as_slice()).ok()?))
}

#[test]
fn every_replica_answers_with_all_commits_that_precede_the_query() {
    let mut cluster = Cluster::new(3);
    cluster.run(1000);
    let session = cluster.register(7);
    let key = Blob::from(b"k".to_vec());
    let value = Blob::from(b"v".to_vec());
    cluster.ask(command(7, session, 1, &RegisterCommand::Write { key, value: value.clone() }));
    for node in 0..3 {
        cluster.step(node, query(10 + crate::types::u64_of(node), b"k", Freshness::Linearizable));
    }
    cluster.run(20);
    let answers = core::mem::take(&mut cluster.answers);
    let mut numbers: Vec<u64> = answers.iter().map(|(number, _)| *number).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, [10, 11, 12]);
    assert!(answers.iter().all(|(_, answer)| shown(answer) == Some((2, Some(value.clone())))), "{answers:?}");
}

#[test]
fn a_lagging_replica_answers_a_query_without_waiting_for_the_index_of_a_later_one() {
    let mut cluster = Cluster::new(3);
    cluster.run(1000);
    let session = cluster.register(7);
    let backup = (cluster.primary().expect("there is a primary") + 1) % 3;
    cluster.lagging = Some((backup, Vec::new()));
    for number in [1, 2] {
        cluster.ask(command(7, session, number, &write("v")));
        cluster.step(backup, query(number, b"k", Freshness::Linearizable));
        cluster.run(5);
    }
    assert_eq!(cluster.answers, []);
    for input in cluster.lagging.take().expect("the backup lags").1 {
        cluster.step(backup, input);
        cluster.run(1);
    }
    cluster.run(300);
    let ops = cluster.answers.iter().map(|(number, answer)| (*number, shown(answer).map(|(op, _)| op)));
    assert_eq!(ops.collect::<Vec<_>>(), [(1, Some(2)), (2, Some(3))]);
}

#[test]
fn without_a_quorum_only_stale_queries_are_answered() {
    let mut cluster = Cluster::new(3);
    cluster.run(1000);
    let primary = cluster.primary().expect("there is a primary");
    (0..3).filter(|node| *node != primary).for_each(|node| cluster.stop(node));
    cluster.step(primary, query(1, b"k", Freshness::Linearizable));
    cluster.step(primary, query(2, b"k", Freshness::Stale));
    assert_eq!(cluster.answers.len(), 1, "a stale query is answered at once");
    assert_eq!((cluster.answers[0].0, shown(&cluster.answers[0].1)), (2, Some((0, None))));
    cluster.run(5000);
    assert_eq!(cluster.answers[1..], [(1, QueryAnswer::Busy)]);
}

#[test]
fn malformed_queries_are_rejected() {
    let mut cluster = Cluster::new(1);
    cluster.step(0, query(1, b"k", Freshness::Linearizable));
    cluster.run(100);
    for (number, group, freshness) in [
        (2, GROUP, Freshness::Stale),
        (3, GROUP, Freshness::Linearizable),
        (4, GroupId::new(5), Freshness::Stale),
    ] {
        let query = Query { number, group, about: About::State, body: Blob::from(vec![1]), freshness };
        cluster.step(0, NodeInput::Query { route: Route(9), query });
    }
    cluster.step(0, query(5, b"k", Freshness::Linearizable));
    cluster.run(1);
    assert_eq!(
        cluster.answers[..4],
        [
            (1, QueryAnswer::Busy),
            (2, QueryAnswer::Malformed),
            (3, QueryAnswer::Malformed),
            (4, QueryAnswer::UnknownGroup)
        ]
    );
    assert_eq!(shown(&cluster.answers[4].1), Some((0, None)), "a quorum of one is enough for one");
}
