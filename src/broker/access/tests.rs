//! Tests of the guard's parts that need no cluster. The simulator and `tests/processes/auth` test the
//! rest.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::access::{Action, Identity, Pattern, Right};
use chronon_core::types::{ClusterId, GroupId, GroupInit, NodeId};

use super::Guard;
use super::bucket::Bucket;
use super::check::{Principal, authorize};
use super::needs::{Need, Target};
use crate::api::{CallId, Credential, ListTopics, Refused};
use crate::config::{Config, TopicPolicy};
use crate::io::Effect;
use crate::shared::Shared;

fn shared(policy: TopicPolicy) -> Shared {
    let node = NodeId::new(1);
    let init = |(group, kind): (u32, &str)| GroupInit {
        cluster: ClusterId::new(1),
        group: GroupId::new(group),
        kind: kind.to_owned(),
        voters: vec![node],
        sessions_max: 16,
        archive: None,
    };
    let groups = [(0, "catalog"), (1, "events")].map(init).into();
    Shared::new(Config::new(node, groups, policy), [0; 32]).expect("it has both kinds")
}

/// Returns true if the guard accepts a call at once.
fn admits(guard: &mut Guard, shared: &mut Shared, call: u64) -> bool {
    guard.admit(shared, CallId(call), Credential::None, ListTopics.into()).is_some()
}

#[test]
fn calls_wait_for_the_first_read_and_keep_their_order() {
    let (mut guard, shared) = (Guard::new(), &mut shared(TopicPolicy::default()));
    assert!([7, 3, 5].into_iter().all(|call| !admits(&mut guard, shared, call)));
    guard.cancel(shared, CallId(5));
    shared.access.note_read(Duration::ZERO, &Arc::default(), false);
    let released: Vec<CallId> = guard.release(shared).into_iter().map(|(call, ..)| call).collect();
    assert_eq!(released, [CallId(7), CallId(3)]);
}

#[test]
fn a_copy_ages_from_the_last_status_that_showed_the_old_schema() {
    let (mut guard, shared) = (Guard::new(), &mut shared(TopicPolicy::default()));
    let (at, timeouts) = (Duration::from_secs, shared.config.timeouts);
    shared.access.note_read(at(0), &Arc::default(), false);
    shared.scheduler.now = at(1000);
    assert!(admits(&mut guard, shared, 1), "schema 1 needs no further read");

    shared.access.note_schema(at(1000), 1);
    shared.access.note_schema(at(1005), 2);
    shared.scheduler.now = at(999) + timeouts.access_age_max;
    assert!(admits(&mut guard, shared, 2));
    shared.scheduler.now += at(1);
    assert!(!admits(&mut guard, shared, 3));

    shared.scheduler.now += timeouts.request;
    guard.on_status(shared);
    let last = shared.scheduler.effects.last();
    assert!(matches!(
        last,
        Some(Effect::Respond { call: CallId(3), result: Err(Refused::Unavailable(_)), .. })
    ));
}

#[test]
fn a_partition_id_that_all_topics_share_needs_the_right_on_all_topics() {
    let shared = shared(TopicPolicy { numbers_from_zero: true, ..TopicPolicy::default() });
    let verdict = |topics: &str, partition| {
        let right =
            Right { action: Action::Read, topics: Pattern(topics.to_owned()), groups: Pattern::all() };
        let caller = Principal {
            name: &String::new(),
            identity: &Identity { rights: vec![right], ..Identity::default() },
        };
        authorize(&shared, caller, Need::Right(Action::Read, Target::Partition(partition), None))
    };
    assert_eq!(verdict("*", 0), Ok(()));
    assert!(matches!(verdict("a*", 0), Err(Refused::Denied(_))));
    assert!(matches!(verdict("a*", -1), Err(Refused::NotFound(_))));
}

#[test]
fn a_flood_gets_one_burst_and_then_the_rate() {
    let (mut bucket, mut passed) = (Bucket::default(), 0);
    for now in (0..10_000).map(Duration::from_millis) {
        if bucket.wait(now).is_none() {
            bucket.charge(now, 1, 100);
            passed += 1;
        }
    }
    assert_eq!(passed, 100 + 10 * 100);
}
