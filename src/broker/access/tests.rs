//! Tests of the guard's parts that need no cluster. The simulator and `tests/processes/auth` test the
//! rest.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::{ClusterId, GroupId, GroupInit, Hash, NodeId, Timestamp};
use chronon_db::catalog::access::{AccessCommand, AccessState, Action, Identity, Pattern, Right};

use super::Guard;
use super::check::{Principal, authorize};
use crate::api::{Administer, CallId, Credential, ListTopics, Need, Refused, Target, WatchCredential};
use crate::config::{Config, TopicPolicy};
use crate::io::Effect;
use crate::shared::{Bucket, Shared};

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
    let mut guard = Guard::new();
    let shared = &mut shared(TopicPolicy::default());
    assert!([7, 3, 5].into_iter().all(|call| !admits(&mut guard, shared, call)));
    guard.cancel(shared, CallId(5));
    shared.access.note_read(Duration::ZERO, &Arc::default(), false);
    let released: Vec<CallId> = guard.release(shared).into_iter().map(|(call, ..)| call).collect();
    assert_eq!(released, [CallId(7), CallId(3)]);
}

#[test]
fn a_copy_ages_only_from_the_first_access_command_in_the_local_replica() {
    let mut guard = Guard::new();
    let shared = &mut shared(TopicPolicy::default());
    let at = Duration::from_secs;
    let timeouts = shared.config.timeouts;
    shared.access.note_read(at(0), &Arc::default(), false);
    shared.access.note_local_read(at(1), 7, 0);
    shared.access.note_replica(at(2), 3, 7);
    shared.scheduler.now = at(1000);
    assert!(admits(&mut guard, shared, 1), "an unchanged replica needs no further read");

    shared.access.note_replica(at(1000), 3, 7);
    shared.access.note_replica(at(1005), 3, 8);
    shared.access.note_local_read(at(1005), 8, 1);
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
    let mut bucket = Bucket::default();
    let mut passed = 0;
    for now in (0..10_000).map(Duration::from_millis) {
        if bucket.wait(now).is_none() {
            bucket.charge(now, 1, 100);
            passed += 1;
        }
    }
    assert_eq!(passed, 100 + 10 * 100);
}

#[test]
fn without_a_current_copy_only_a_certificate_opens_the_requests_port() {
    let mut guard = Guard::new();
    let shared = &mut shared(TopicPolicy::default());
    let admin = Hash::of(b"admin");
    let mut calls = (0..).map(CallId);
    let mut opens = |shared: &mut Shared, is_certified, hash| {
        let request = Administer { client: String::new(), is_certified }.into();
        guard.admit(shared, calls.next().unwrap(), Credential::Token(hash), request).is_some()
    };
    assert!(opens(shared, true, Hash::of(b"any")) && !opens(shared, false, admin), "before the first read");
    shared.access.note_read(Duration::ZERO, &Arc::default(), false);
    assert!(opens(shared, true, Hash::of(b"any")) && !opens(shared, false, admin), "checking is off");

    shared.access.note_read(Duration::ZERO, &state_after([AccessCommand::Enable { hash: admin }]), true);
    assert!(opens(shared, false, admin) && !opens(shared, true, Hash::of(b"any")));
    shared.scheduler.now += shared.config.timeouts.access_age_max;
    assert!(opens(shared, true, admin), "the old copy knows this token");
    assert!(!opens(shared, false, admin) && !opens(shared, true, Hash::of(b"any")));
}

#[test]
fn an_identity_holds_at_most_a_quarter_of_the_open_calls() {
    let mut guard = Guard::new();
    let shared = &mut shared(TopicPolicy::default());
    let admin = Hash::of(b"admin");
    let hash = Hash::of(b"idle");
    let identity = Some(Identity::default());
    let add = AccessCommand::AddToken { hash, name: "idle".to_owned(), identity, lifetime: None };
    shared.access.note_read(Duration::ZERO, &state_after([AccessCommand::Enable { hash: admin }, add]), true);
    Arc::make_mut(&mut shared.config).limits.calls = 100;
    let mut calls = (0..).map(CallId);
    let mut accepted = |guard: &mut Guard, shared: &mut Shared, hash| {
        let mut watch = |call| guard.admit(shared, call, Credential::Token(hash), WatchCredential.into());
        calls.by_ref().take(40).filter_map(&mut watch).count()
    };
    assert_eq!((accepted(&mut guard, shared, hash), accepted(&mut guard, shared, admin)), (25, 40));
    assert!(guard.review(shared).is_empty());
    assert_eq!(accepted(&mut guard, shared, hash), 25, "the earlier calls have ended");
}

fn state_after(commands: impl IntoIterator<Item = AccessCommand>) -> Arc<AccessState> {
    let mut state = AccessState::default();
    commands.into_iter().for_each(|command| drop(state.execute(command, Timestamp::from_nanos(1)).unwrap()));
    Arc::new(state)
}
