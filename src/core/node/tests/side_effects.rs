//! Tests of side effects and workers on complete nodes, with fault-free disks and links.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{Cluster, GROUP};
use crate::codec;
use crate::demos::post::{Letter, Post, PostAnswer, PostCommand};
use crate::engine::Witnessed;
use crate::kernel::{
    Attempt, AttemptDone, AttemptResult, Command, DeadQuery, DeadView, Held, Outcome, Retry, SideEffectId,
};
use crate::node::{
    About, AdminOp, AdminRequest, Answer, Freshness, Heartbeat, NodeInput, PeerMessage, Query, QueryAnswer,
    Route, Work, WorkAnswer, WorkerRequest,
};
use crate::types::{Blob, BootId, ClientId, Incarnation, Nanos, NodeId, RequestNumber};

/// Returns three nodes that have accepted a letter, the primary, and the primary's first attempt.
fn posted() -> (Cluster<Post>, usize, Attempt) {
    let (mut cluster, primary, letter) = accepted("there");
    let (by, attempt) = cluster.attempts.pop().expect("it is tried at once");
    assert_eq!((by, cluster.attempts.len()), (primary, 0), "by the primary alone");
    assert_eq!(attempt.id, letter);
    (cluster, primary, attempt)
}

/// Returns three nodes that have accepted a letter to `target`, the primary, and the letter's id.
fn accepted(target: &str) -> (Cluster<Post>, usize, SideEffectId) {
    let mut cluster = Cluster::of(Post, "post", 3);
    cluster.run(1000);
    let session = cluster.register(1);
    let target = target.to_string();
    let body = Blob::from(b"hello".to_vec());
    let send = PostCommand::Send { target, body, retry: Retry::default() };
    let client = ClientId::new(1);
    let number = RequestNumber::new(1);
    let command = Command { client, session, number, body: Blob::from(codec::encode(&send)) };
    let Answer::Committed { outcome: Outcome::Done(answer), .. } = cluster.ask(command) else {
        panic!("it is accepted")
    };
    let Ok(PostAnswer::Sent { letter }) = codec::decode(answer.as_slice()) else { panic!("it is sent") };
    let primary = cluster.primary().expect("there is a primary");
    (cluster, primary, letter)
}

fn end(cluster: &mut Cluster<Post>, index: usize, attempt: &Attempt, answer: &[u8]) {
    let Attempt { place, number, token, .. } = *attempt;
    let result = AttemptResult::Done(Blob::from(answer.to_vec()));
    let done = AttemptDone { place, number, token, result };
    cluster.step(index, NodeInput::SideEffectDone { group: GROUP, done });
    cluster.run(500);
}

fn refuse(cluster: &mut Cluster<Post>, index: usize, attempt: &Attempt) {
    let Attempt { place, number, token, .. } = *attempt;
    let done =
        AttemptDone { place, number, token, result: AttemptResult::Refused(Blob::from(b"no".to_vec())) };
    cluster.step(index, NodeInput::SideEffectDone { group: GROUP, done });
    cluster.run(500);
}

/// Returns the letter's state on each running node.
fn letters(cluster: &Cluster<Post>, attempt: &Attempt) -> Vec<Letter> {
    let states = cluster.nodes.iter().flatten().filter_map(|node| node.state(GROUP));
    states.filter_map(|state| state.letter(attempt.id).cloned()).collect()
}

#[test]
fn the_primary_attempts_a_side_effect_and_all_nodes_learn_the_outcome() {
    let (mut cluster, primary, attempt) = posted();
    cluster.run(200);
    assert_eq!(letters(&cluster, &attempt), [Letter::UnderWay, Letter::UnderWay, Letter::UnderWay]);
    end(&mut cluster, primary, &attempt, b"thanks");
    let delivered = Letter::Delivered { answer: Blob::from(b"thanks".to_vec()) };
    assert_eq!(letters(&cluster, &attempt), [delivered.clone(), delivered.clone(), delivered]);
    assert_eq!(cluster.attempts, [], "it is not tried again");
}

/// Sends an admin request to the primary `times` times at once, and returns the answers.
fn order(cluster: &mut Cluster<Post>, deed: AdminOp, times: usize) -> Vec<Answer> {
    let primary = cluster.primary().expect("there is a primary");
    cluster.replies.clear();
    for _ in 0..times {
        let order = AdminRequest { group: GROUP, deed: deed.clone() };
        cluster.step(primary, NodeInput::Order { route: Route(7), order });
    }
    cluster.run(500);
    cluster.replies.drain(..).map(|reply| reply.answer).collect()
}

/// Returns the dead-lettered side effects that each node lists.
fn dead(cluster: &mut Cluster<Post>) -> Vec<Vec<SideEffectId>> {
    cluster.answers.clear();
    for (number, index) in (0..).zip(0..cluster.nodes.len()) {
        let body = Blob::from(codec::encode(&DeadQuery::List { after: None }));
        let about = About::Dead;
        let freshness = Freshness::Linearizable;
        let query = Query { number, group: GROUP, about, body, freshness };
        cluster.step(index, NodeInput::Query { route: Route(9), query });
    }
    cluster.run(200);
    let mut answers = core::mem::take(&mut cluster.answers);
    answers.sort_by_key(|(number, _)| *number);
    let ids = |answer: &QueryAnswer| match answer {
        QueryAnswer::State { body, .. } => match codec::decode(body.as_slice()) {
            Ok(DeadView::List(page)) => page.rows.iter().map(|row| row.id).collect(),
            other => panic!("no list: {other:?}"),
        },
        other => panic!("no list: {other}"),
    };
    answers.iter().map(|(_, answer)| ids(answer)).collect()
}

#[test]
fn dead_letters_are_listed_everywhere_and_redrive_is_idempotent() {
    let (mut cluster, primary, attempt) = posted();
    refuse(&mut cluster, primary, &attempt);
    assert_eq!(dead(&mut cluster), [vec![attempt.id], vec![attempt.id], vec![attempt.id]]);
    let told = order(&mut cluster, AdminOp::Redrive(attempt.id), 2);
    assert!(matches!(told[..], [Answer::Committed { .. }, Answer::Committed { .. }]), "{told:?}");
    assert_eq!(dead(&mut cluster), [[]; 3]);
    let (_, again) = cluster.attempts.pop().expect("it is tried again");
    assert_eq!((again.id, again.number, cluster.attempts.len()), (attempt.id, 2, 0));
    let told = order(&mut cluster, AdminOp::Redrive(attempt.id), 1);
    assert!(matches!(told[..], [Answer::Committed { .. }]), "it is under way: {told:?}");
    end(&mut cluster, primary, &again, b"thanks");
    let delivered = Letter::Delivered { answer: Blob::from(b"thanks".to_vec()) };
    assert_eq!(letters(&cluster, &attempt), [delivered.clone(), delivered.clone(), delivered]);
    let told = order(&mut cluster, AdminOp::Redrive(attempt.id), 1);
    assert!(matches!(told[..], [Answer::Declined { .. }]), "it took effect: {told:?}");
}

#[test]
fn a_discarded_side_effect_cannot_be_redriven() {
    let (mut cluster, primary, attempt) = posted();
    let told = order(&mut cluster, AdminOp::Discard(attempt.id), 1);
    assert!(matches!(told[..], [Answer::Declined { .. }]), "the side effect is not a dead letter: {told:?}");
    refuse(&mut cluster, primary, &attempt);
    let told = order(&mut cluster, AdminOp::Discard(attempt.id), 2);
    assert!(matches!(told[..], [Answer::Committed { .. }, Answer::Committed { .. }]), "{told:?}");
    assert_eq!(dead(&mut cluster), [[]; 3]);
    let told = order(&mut cluster, AdminOp::Redrive(attempt.id), 1);
    let [Answer::Declined { why }] = &told[..] else { panic!("there is nothing left: {told:?}") };
    assert!(why.contains(&attempt.id.to_string()) && why.contains("chronon effect list"), "{why}");
    assert_eq!(cluster.attempts, []);
}

#[test]
fn the_next_primary_tries_again_with_the_same_key_and_a_higher_token() {
    let (mut cluster, primary, attempt) = posted();
    cluster.stop(primary);
    cluster.run(3000);
    let (next, again) = cluster.attempts.pop().expect("it is tried again");
    assert!(next != primary && again.token > attempt.token);
    assert_eq!((again.id, again.number, &again.side_effect), (attempt.id, 1, &attempt.side_effect));
    end(&mut cluster, next, &attempt, b"too late");
    assert_eq!(letters(&cluster, &attempt), [Letter::UnderWay, Letter::UnderWay]);
    end(&mut cluster, next, &again, b"thanks");
    let delivered = Letter::Delivered { answer: Blob::from(b"thanks".to_vec()) };
    assert_eq!(letters(&cluster, &attempt), [delivered.clone(), delivered]);
}

#[test]
fn a_primary_with_a_rolled_back_disk_abandons_its_side_effects() {
    let (mut cluster, primary, _) = posted();
    let boot = BootId { incarnation: Incarnation::new(99), nonce: 7 };
    let beat = Heartbeat {
        boot,
        sequence: 1,
        heard_boot: BootId::default(),
        heard_sequence: 0,
        witnessed: Witnessed { boot, flush: 99 },
        flush: 0,
        full: false,
        schema: Some(crate::kernel::Schema::FIRST),
        clock: Default::default(),
        groups: Vec::new(),
    };
    let from = if primary == 0 { NodeId::new(2) } else { NodeId::new(1) };
    cluster.step(primary, NodeInput::Message { from, message: PeerMessage::Heartbeat(beat) });
    assert!(cluster.nodes[primary].as_ref().is_some_and(|node| node.amnesia().is_some()));
    // An attempt without a result would time out after 30 seconds.
    cluster.run(40_000);
    assert!(
        cluster.attempts.iter().all(|(index, _)| *index != primary),
        "the rolled-back primary makes no more attempts"
    );
    assert!(!cluster.attempts.is_empty(), "another node takes over the attempts");
}

/// Sends a worker's request to a node and returns the answer.
fn work(cluster: &mut Cluster<Post>, index: usize, wish: WorkerRequest) -> Option<WorkAnswer> {
    cluster.worked.clear();
    let work = Work { number: 5, group: GROUP, wish };
    cluster.step(index, NodeInput::Work { route: Route(3), work });
    cluster.run(100);
    assert!(cluster.worked.iter().all(|(number, _)| *number == 5));
    assert!(cluster.worked.len() <= 1, "at most one answer per worker request");
    cluster.worked.pop().map(|(_, answer)| answer)
}

fn claim(cluster: &mut Cluster<Post>, index: usize) -> Vec<Attempt> {
    let wish = WorkerRequest::Claim { queue: "press".to_string(), most: 9, lease: Nanos::from_secs(2) };
    match work(cluster, index, wish) {
        Some(WorkAnswer::Granted(attempts)) => attempts,
        other => panic!("nothing is granted: {other:?}"),
    }
}

fn held(attempt: &Attempt) -> Held {
    Held { place: attempt.place, number: attempt.number, token: attempt.token }
}

fn finish(cluster: &mut Cluster<Post>, index: usize, attempt: &Attempt) -> Option<WorkAnswer> {
    let result = AttemptResult::Done(Blob::from(b"printed".to_vec()));
    work(cluster, index, WorkerRequest::End { held: held(attempt), result })
}

#[test]
fn worker_side_effects_wait_for_a_claim_and_results_are_confirmed_once_recorded() {
    let (mut cluster, primary, letter) = accepted("worker:press");
    cluster.run(40_000);
    assert_eq!(cluster.attempts, [], "side effects for workers are never pushed");
    let backup = (primary + 1) % 3;
    let wish = WorkerRequest::Claim { queue: "press".to_string(), most: 1, lease: Nanos::from_secs(2) };
    assert!(matches!(work(&mut cluster, backup, wish), Some(WorkAnswer::NotPrimary { .. })));
    let other = WorkerRequest::Claim { queue: "other".to_string(), most: 1, lease: Nanos::from_secs(2) };
    assert_eq!(work(&mut cluster, primary, other), Some(WorkAnswer::Granted(vec![])));
    let granted = claim(&mut cluster, primary);
    assert_eq!(granted.iter().map(|attempt| (attempt.id, attempt.number)).collect::<Vec<_>>(), [(letter, 1)]);
    assert_eq!(claim(&mut cluster, primary), [], "the attempt is already leased");
    assert_eq!(finish(&mut cluster, primary, &granted[0]), Some(WorkAnswer::Recorded));
    cluster.run(200);
    let delivered = Letter::Delivered { answer: Blob::from(b"printed".to_vec()) };
    assert_eq!(letters(&cluster, &granted[0]), [delivered.clone(), delivered.clone(), delivered]);
    let again = finish(&mut cluster, primary, &granted[0]);
    assert!(matches!(again, Some(WorkAnswer::Stale { .. })), "it has ended: {again:?}");
}

#[test]
fn an_expired_lease_fails_the_attempt_and_a_late_result_is_stale() {
    let (mut cluster, primary, _) = accepted("worker:press");
    let first = claim(&mut cluster, primary).pop().expect("it is granted");
    for _ in 0..3 {
        cluster.run(1500);
        let wish = WorkerRequest::Renew { held: held(&first), lease: Nanos::from_secs(2) };
        assert_eq!(work(&mut cluster, primary, wish), Some(WorkAnswer::Renewed));
    }
    cluster.run(2500);
    let late = finish(&mut cluster, primary, &first);
    assert!(matches!(late, Some(WorkAnswer::Stale { .. })), "{late:?}");
    cluster.run(1000);
    let second = claim(&mut cluster, primary).pop().expect("the backoff has elapsed");
    assert_eq!((second.id, second.number, second.token), (first.id, 2, first.token));
    let Some(WorkAnswer::Stale { why }) = finish(&mut cluster, primary, &first) else {
        panic!("another attempt is under way");
    };
    assert_eq!(why, "attempt 2 is under way, and not 1");
    assert_eq!(finish(&mut cluster, primary, &second), Some(WorkAnswer::Recorded));
}

#[test]
fn the_next_primary_regrants_with_its_own_token_and_rejects_the_old_one() {
    let (mut cluster, primary, _) = accepted("worker:press");
    let first = claim(&mut cluster, primary).pop().expect("it is granted");
    cluster.stop(primary);
    cluster.run(3000);
    let next = cluster.primary().expect("another one leads");
    let Some(WorkAnswer::Stale { why }) = finish(&mut cluster, next, &first) else {
        panic!("the old token is stale");
    };
    assert!(why.starts_with(&alloc::format!("token {} is out of force", first.token)), "{why}");
    let second = claim(&mut cluster, next).pop().expect("it is granted again");
    assert_eq!((second.id, second.number), (first.id, 1));
    assert!(second.token > first.token);
    assert_eq!(finish(&mut cluster, next, &second), Some(WorkAnswer::Recorded));
}
