//! Tests of the journal: a task does each thing once, however often its function runs.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::{Blob, ClusterId, GroupId, GroupInit, NodeId};

use super::{Catch, Context, Next, Patience, Step, Tasks};
use crate::api::Refused;
use crate::config::{Config, TopicPolicy};
use crate::scheduler::Owner;
use crate::shared::Shared;

type Machine = (Shared, Tasks<Result<Vec<u64>, Refused>>);

/// Returns the state of a broker on a single node.
pub(crate) fn shared() -> Shared {
    let node = NodeId::new(1);
    let group = |(group, kind): (u32, &str)| GroupInit {
        cluster: ClusterId::new(1),
        group: GroupId::new(group),
        kind: kind.to_owned(),
        voters: vec![node],
        sessions_max: 1,
        archive: None,
    };
    let config = Config::new(node, [(0, "catalog"), (1, "events")].map(group).into(), TopicPolicy::default());
    Shared::new(config, [0; 32]).unwrap()
}

fn start(function: fn(&mut Context<'_>) -> Step<Vec<u64>>) -> Machine {
    let mut shared = shared();
    let mut tasks = Tasks::new(Owner::Calls);
    tasks.spawn(&mut shared, function, |result| result);
    (shared, tasks)
}

/// Runs the task until it waits again or ends.
fn step((shared, tasks): &mut Machine) -> Option<Result<Vec<u64>, Refused>> {
    shared.scheduler.now = shared.scheduler.deadline().unwrap();
    shared.scheduler.fire_timers();
    let (waiter, outcome) = shared.scheduler.ready.pop_front().unwrap();
    tasks.resume(shared, waiter, outcome)
}

fn finish(mut machine: Machine) -> Result<Vec<u64>, Refused> {
    std::iter::repeat_with(|| step(&mut machine)).flatten().next().unwrap()
}

/// Takes a new number before and after each of three waits, in nested loops.
fn numbers(cx: &mut Context<'_>) -> Step<Vec<u64>> {
    let (_, numbers) = cx.collect(0, |cx, rounds, numbers| {
        *rounds += 1;
        numbers.push(cx.once(|shared| shared.scheduler.number())?);
        cx.each(&[1, 2], |cx, seconds| cx.sleep(Duration::from_secs(*seconds)))?;
        numbers.push(cx.once(|shared| shared.scheduler.number())?);
        Ok(Next::again_if(*rounds < 3))
    })?;
    Ok(numbers.to_vec())
}

#[test]
fn each_action_runs_once_and_a_waiting_round_leaves_no_trace() {
    assert_eq!(finish(start(numbers)), Ok(vec![2, 3, 4, 5, 6, 7]));
}

#[test]
fn a_clone_at_any_wait_continues_like_the_original() {
    let mut machine = start(numbers);
    for _ in 0..6 {
        assert_eq!(step(&mut machine), None);
        assert_eq!(finish(machine.clone()), Ok(vec![2, 3, 4, 5, 6, 7]));
    }
}

#[test]
fn a_caught_failure_of_a_loop_is_replayed_without_running_the_loop_again() {
    let machine = start(|cx| {
        let failed = cx.scope::<()>(|cx| {
            cx.once(|shared| shared.scheduler.number())?;
            Err(Refused::NotAMember.into())
        });
        assert_eq!(failed.catch()?, Err(Refused::NotAMember));
        cx.sleep(Duration::ZERO)?;
        Ok(vec![cx.once(|shared| shared.scheduler.number())?])
    });
    assert_eq!(finish(machine), Ok(vec![3]));
}

#[test]
#[should_panic(expected = "must pass `Stop::Waiting` on")]
fn swallowing_a_wait_is_caught() {
    step(&mut start(|cx| Ok(cx.sleep(Duration::ZERO).map_or_else(|_| Vec::new(), |()| vec![1]))));
}

#[test]
#[should_panic(expected = "took another path")]
fn another_path_is_caught_even_if_its_results_have_the_same_type() {
    let mut machine = start(|cx| {
        let number = if cx.config().clock_ahead.is_none() { cx.once(|_| 1)? } else { cx.once(|_| 2)? };
        cx.sleep(Duration::ZERO)?;
        Ok(vec![number])
    });
    step(&mut machine);
    Arc::make_mut(&mut machine.0.config).clock_ahead = Some(Duration::ZERO);
    step(&mut machine);
}

#[test]
fn short_patience_reaches_nested_commands_and_ends_with_its_part() {
    let mut machine = start(|cx| {
        let command = |cx: &mut Context<'_>| cx.execute(GroupId::new(1), Blob::default);
        assert!(cx.with_patience(Patience::Short, |cx| cx.scope(command))?.is_err());
        command(cx).map(|_| Vec::new())
    });
    assert_eq!(step(&mut machine), None);
    assert_eq!(machine.0.scheduler.deadline(), Some(machine.0.router.stalls.threshold()));
    assert_eq!(step(&mut machine), None);
    assert_eq!(machine.0.scheduler.deadline(), None, "only the router ends the second command");
}
