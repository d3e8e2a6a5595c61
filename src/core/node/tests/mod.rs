//! Tests of small clusters of complete nodes on fault-free disks and links, including clean
//! restarts. The simulator tests faults.

mod chunk_fetch;
mod divergence;
mod invalid_messages;
mod membership;
mod notation;
mod queries;
mod side_effects;
mod slow_disk;

use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::{self, ByteWriter};
use crate::demos::register::{RegisterAnswer, RegisterCommand, Registers};
use crate::engine::FileId;
use crate::kernel::{
    ApplyContext, ChrApplication, Chunk, Command, Cursor, Event, Outcome, QueryContext, Schema,
};
use crate::node::{Answer, Lifecycle, Node, NodeConfig, NodeEffect, NodeInput, Request, Route};
use crate::testing::{CLUSTER, Cluster, GROUP, config, formatted_disks};
use crate::types::{
    Blob, ClientId, GroupInit, Monotonic, NodeId, Now, RequestNumber, SessionId, Timestamp, Wall, usize_of,
};

impl Cluster<Registers> {
    fn new(count: u64) -> Self {
        Self::of(Registers, "register", count)
    }
}

pub(super) fn command(client: u128, session: SessionId, number: u64, body: &RegisterCommand) -> Command {
    let client = ClientId::new(client);
    let number = RequestNumber::new(number);
    Command { client, session, number, body: Blob::from(codec::encode(body)) }
}

pub(super) fn write(value: &str) -> RegisterCommand {
    RegisterCommand::Write { key: text("k"), value: text(value) }
}

pub(super) fn read() -> RegisterCommand {
    RegisterCommand::Read { key: text("k") }
}

fn text(text: &str) -> Blob {
    Blob(Bytes::copy_from_slice(text.as_bytes()))
}

fn done(answer: &Answer) -> RegisterAnswer {
    match answer {
        Answer::Committed { outcome: Outcome::Done(body), .. } => {
            codec::decode(body.as_slice()).expect("an answer")
        }
        other => panic!("not done: {other}"),
    }
}

#[test]
fn one_node_serves_and_remembers_over_a_restart() {
    let mut cluster = Cluster::new(1);
    cluster.run(20);
    let session = cluster.register(9);
    assert_eq!(done(&cluster.ask(command(9, session, 1, &write("a")))), RegisterAnswer::Written);
    let (before, _) =
        cluster.nodes[0].as_ref().unwrap().group_status(GROUP).map(|s| (s.view, s.head)).unwrap();
    cluster.stop(0);
    cluster.start(0);
    cluster.run(2000);
    let status = cluster.nodes[0].as_ref().unwrap().group_status(GROUP).unwrap();
    assert!(status.view > before, "a restarted primary never resumes its view");
    assert_eq!(done(&cluster.ask(command(9, session, 2, &read()))), RegisterAnswer::Value(Some(text("a"))));
}

#[test]
fn a_group_at_its_journal_limit_rejects_new_commands() {
    let mut cluster = Cluster::new(1);
    cluster.run(20);
    let session = cluster.register(9);
    let first = cluster.ask(command(9, session, 1, &write("a")));
    let Some(Lifecycle::Running(running)) = cluster.nodes[0].as_mut().map(|node| &mut node.lifecycle) else {
        panic!("the node runs");
    };
    running.groups[0].keeps_too_much = true;
    let refused = cluster.nodes[0].as_ref().and_then(|node| node.group_status(GROUP));
    assert!(refused.is_some_and(|status| status.keeps_too_much), "the status reports the journal limit");
    let request = Request { group: GROUP, command: command(9, session, 2, &write("b")) };
    cluster.replies.clear();
    cluster.step(0, NodeInput::Client { route: Route(1), request });
    assert_eq!(cluster.replies.pop().map(|reply| reply.answer), Some(Answer::Busy));
    let request = Request { group: GROUP, command: command(9, session, 1, &write("a")) };
    cluster.step(0, NodeInput::Client { route: Route(1), request });
    assert_eq!(
        cluster.replies.pop().map(|reply| reply.answer),
        Some(first),
        "a retry still gets its first answer"
    );
    cluster.run(2000);
    assert_eq!(done(&cluster.ask(command(9, session, 2, &write("b")))), RegisterAnswer::Written);
}

#[test]
fn a_retried_request_gets_the_first_answer_and_is_not_executed_again() {
    let mut cluster = Cluster::new(1);
    cluster.run(20);
    let session = cluster.register(9);
    let swap = RegisterCommand::CompareAndSet { key: text("k"), expected: None, value: text("a") };
    let first = cluster.ask(command(9, session, 1, &swap));
    assert_eq!(done(&first), RegisterAnswer::Swapped);
    assert_eq!(cluster.ask(command(9, session, 1, &swap)), first);
}

#[test]
fn the_session_used_least_recently_makes_room() {
    let mut cluster = Cluster::new(1);
    cluster.run(20);
    let first = cluster.register(1);
    let second = cluster.register(2);
    cluster.ask(command(1, first, 1, &read()));
    cluster.register(3);
    let answer = cluster.ask(command(2, second, 1, &read()));
    assert!(matches!(answer, Answer::Committed { outcome: Outcome::Evicted, .. }), "{answer}");
    assert_eq!(done(&cluster.ask(command(1, first, 2, &read()))), RegisterAnswer::Value(None));
    // The evicted client registers again. Commands from its old session are still rejected.
    let again = cluster.register(2);
    let late = cluster.ask(command(2, second, 1, &write("late")));
    assert!(matches!(late, Answer::Committed { outcome: Outcome::Evicted, .. }), "{late}");
    assert_eq!(done(&cluster.ask(command(2, again, 1, &read()))), RegisterAnswer::Value(None));
}

#[test]
fn three_nodes_survive_the_loss_of_their_primary() {
    let mut cluster = Cluster::new(3);
    cluster.run(300);
    let session = cluster.register(9);
    cluster.ask(command(9, session, 1, &write("a")));
    let old = cluster.primary().expect("there is a primary");
    cluster.stop(old);
    cluster.run(5000);
    assert_ne!(cluster.primary(), Some(old));
    assert_eq!(done(&cluster.ask(command(9, session, 2, &read()))), RegisterAnswer::Value(Some(text("a"))));
    cluster.ask(command(9, session, 3, &write("b")));
    cluster.start(old);
    cluster.run(3000);
    let statuses = cluster.nodes.iter().map(|n| n.as_ref().unwrap().group_status(GROUP).unwrap());
    let states: Vec<_> = statuses.map(|s| (s.view, s.applied, s.applied_digest)).collect();
    assert_eq!(states[0], states[1]);
    assert_eq!(states[1], states[2]);
}

#[test]
fn a_cluster_that_lost_power_everywhere_serves_again() {
    let mut cluster = Cluster::new(3);
    cluster.run(300);
    let session = cluster.register(9);
    for (number, value) in (1..).zip(["a", "b", "c"]) {
        cluster.ask(command(9, session, number, &write(value)));
        for node in 0..3 {
            cluster.stop(node);
        }
        for node in 0..3 {
            cluster.start(node);
        }
        cluster.run(5000);
    }
    assert_eq!(done(&cluster.ask(command(9, session, 4, &read()))), RegisterAnswer::Value(Some(text("c"))));
}

#[test]
fn the_journal_rolls_over_its_segments() {
    let mut cluster = Cluster::new(1);
    cluster.run(20);
    let session = cluster.register(9);
    for number in 1..=60 {
        cluster.ask(command(9, session, number, &write(&number.to_string())));
    }
    assert!(cluster.disks[0].0.len() > 3, "manifest and several segments");
    cluster.stop(0);
    cluster.start(0);
    cluster.run(3000);
    assert_eq!(done(&cluster.ask(command(9, session, 61, &read()))), RegisterAnswer::Value(Some(text("60"))));
}

#[test]
fn old_segments_are_freed_behind_snapshots_and_the_state_survives() {
    let mut cluster = Cluster::new(3);
    cluster.run(300);
    let session = cluster.register(9);
    // These keep step with the heartbeats, at which the last backup has applied more than it has stored.
    for number in 1..=400 {
        cluster.ask(command(9, session, number, &write(&number.to_string())));
    }
    // The sealed segments, the one that has just exceeded their limit, the open one and the spare.
    let segments_max = usize_of(u64::from(config(1).engine.sealed_segments_max)) + 3;
    for disk in &cluster.disks {
        let segments = disk.0.keys().filter(|file| matches!(file, FileId::Segment(_))).count();
        assert!(segments <= segments_max, "{segments} segment files; about 60 were written");
        assert!(disk.0.keys().any(|file| matches!(file, FileId::Snapshot(_))), "no snapshot was saved");
    }
    for node in 0..3 {
        cluster.stop(node);
        cluster.start(node);
    }
    cluster.run(5000);
    assert_eq!(
        done(&cluster.ask(command(9, session, 401, &read()))),
        RegisterAnswer::Value(Some(text("400")))
    );
}

#[test]
fn a_request_in_flight_is_not_queued_again() {
    let mut cluster = Cluster::new(1);
    cluster.run(20);
    let request = Request { group: GROUP, command: Command::register(ClientId::new(1)) };
    cluster.step(0, NodeInput::Client { route: Route(1), request: request.clone() });
    cluster.step(0, NodeInput::Client { route: Route(2), request });
    cluster.run(50);
    assert_eq!(cluster.replies.len(), 1, "one execution and one answer, on the latest route");
    assert_eq!(cluster.nodes[0].as_ref().unwrap().group_status(GROUP).unwrap().head.get(), 1);
}

#[test]
fn a_configuration_that_cannot_work_stops_the_node_by_name() {
    let halted = |change: fn(&mut NodeConfig)| {
        let mut config = config(1);
        change(&mut config);
        let mut effects = Vec::new();
        Node::new(config, Registers, [0; 32]).handle(Now::default(), NodeInput::Timeout, &mut effects);
        effects[0].to_string()
    };
    assert!(
        halted(|c| c.limits.pipeline_entries_max = 0)
            .contains("pipeline_entries_max is 0; at least 1 is needed")
    );
    assert!(
        halted(|c| c.limits.batch_bytes_max = 1 << 30)
            .contains("flush_bytes_max is 16384; with these limits")
    );
    assert!(halted(|_| {}).starts_with("disk("), "it reads its disk");
}

#[test]
fn a_backup_sends_clients_to_the_primary() {
    let mut cluster = Cluster::new(3);
    cluster.run(300);
    let primary = cluster.primary().expect("there is a primary");
    let request = Request { group: GROUP, command: Command::register(ClientId::new(1)) };
    cluster.step((primary + 1) % 3, NodeInput::Client { route: Route(4), request });
    let answer = &cluster.replies[0].answer;
    let expected = NodeId::new(crate::types::u64_of(primary) + 1);
    assert!(matches!(answer, Answer::NotPrimary { primary, .. } if *primary == expected), "{answer}");
}

/// An application that requests a wake-up every 100 ms of consensus time and records each one.
#[derive(Clone)]
struct Alarm;

#[derive(Clone, Default)]
struct AlarmState {
    rung: Vec<Timestamp>,
    next: Timestamp,
}

const ALARM_EVERY_NS: u64 = 100_000_000;

impl ChrApplication for Alarm {
    const SCHEMA: Schema = Schema(1);
    type State = AlarmState;
    type QueryRequest = ();
    type QueryResponse = usize;
    type Error = u8;

    fn genesis(&self, _group: &GroupInit) -> AlarmState {
        AlarmState { rung: Vec::new(), next: Timestamp::from_nanos(1_500_000_000) }
    }

    fn apply(
        &self,
        state: &mut AlarmState,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, u8> {
        let Event::Wakeup = event else { return Err(1) };
        state.rung.push(ctx.timestamp());
        state.next = Timestamp::from_nanos(ctx.timestamp().as_nanos() + ALARM_EVERY_NS);
        Ok(Bytes::new())
    }

    fn query(&self, state: &AlarmState, _request: (), _ctx: &mut QueryContext) -> usize {
        state.rung.len()
    }

    fn snapshot(&self, _state: &AlarmState, _from: Cursor, _out: &mut Chunk) -> Option<Cursor> {
        None
    }

    fn restore(&self, _state: &mut AlarmState, _from: Schema, _chunk: &[u8]) -> Result<(), u8> {
        Ok(())
    }

    fn next_wakeup(&self, state: &AlarmState) -> Option<Timestamp> {
        Some(state.next)
    }
}

#[test]
fn an_application_is_woken_at_the_consensus_time_it_asked_for_and_never_early() {
    let mut disk = formatted_disks(&[NodeId::new(1)], "register", &[], None).remove(0);
    let mut node = Node::new(config(1), Alarm, [1; 32]);
    let mut inputs = VecDeque::new();
    for ms in 0..2_000_u64 {
        let ns = ms * 1_000_000;
        let now = Now { monotonic: Monotonic::from_nanos(ns), wall: Wall::from_nanos(1_000_000_000 + ns) };
        while node.deadline().is_some_and(|at| at <= now.monotonic) || !inputs.is_empty() {
            let mut effects = Vec::new();
            node.handle(now, inputs.pop_front().unwrap_or(NodeInput::Timeout), &mut effects);
            inputs.extend(effects.into_iter().filter_map(|effect| match effect {
                NodeEffect::Disk(op) => Some(NodeInput::Disk(disk.run(op))),
                NodeEffect::Send { .. }
                | NodeEffect::Reply { .. }
                | NodeEffect::AdminReply { .. }
                | NodeEffect::Answer { .. }
                | NodeEffect::Execute { .. }
                | NodeEffect::Worked { .. }
                | NodeEffect::Found { .. }
                | NodeEffect::Meet { .. }
                | NodeEffect::Halt(_) => None,
            }));
        }
    }
    let state = node.state(GROUP).expect("the node runs");
    assert_eq!(state.rung.len(), 15, "from 0.5 s to 1.9 s, every 0.1 s");
    let due = (0_u64..).map(|n| 1_500_000_000 + n * ALARM_EVERY_NS);
    assert!(state.rung.iter().zip(due).all(|(rung, due)| rung.as_nanos() >= due));
    assert_eq!(node.group_status(GROUP).map(|status| status.applied.get()), Some(15));
}

#[test]
fn an_idle_groups_floor_rises_with_snapshots_and_after_a_full_restart() {
    let mut cluster = Cluster::new(3);
    cluster.run(500);
    let session = cluster.register(9);
    for n in 1..6 {
        cluster.ask(command(9, session, n, &write("a")));
    }
    cluster.run(1000);
    let floors = |cluster: &Cluster<Registers>| -> Vec<(u64, u64)> {
        let group = |node: &Option<Node<Registers>>| {
            let group = node.as_ref().expect("it runs").group(GROUP).expect("it is there");
            (group.replica.floor().get(), group.replica.applied().get())
        };
        cluster.nodes.iter().map(group).collect()
    };
    cluster.nodes[0].as_mut().expect("it runs").save_snapshot(GROUP);
    cluster.run(5_000);
    assert!(floors(&cluster).iter().all(|(floor, _)| *floor == 0), "the others have no snapshot yet");
    // The others' journals are short. They take snapshots only because they hold back the first
    // node's floor.
    cluster.run(10_000);
    assert!(floors(&cluster).iter().all(|(floor, applied)| floor == applied), "{:?}", floors(&cluster));
    for place in 0..3 {
        cluster.stop(place);
    }
    for place in 0..3 {
        cluster.start(place);
    }
    cluster.run(20_000);
    // The new view may have added an entry or two.
    assert!(
        floors(&cluster).iter().all(|(floor, _)| *floor >= 6),
        "an idle group pins its segments for ever: {:?}",
        floors(&cluster)
    );
}

#[test]
fn a_due_wakeup_behind_a_flush_does_not_spin() {
    let mut disk = formatted_disks(&[NodeId::new(1)], "register", &[], None).remove(0);
    let mut node = Node::new(config(1), Alarm, [1; 32]);
    let mut inputs = VecDeque::new();
    let mut idle_steps = 0;
    for ms in 0..1_000_u64 {
        let ns = ms * 1_000_000;
        let now = Now { monotonic: Monotonic::from_nanos(ns), wall: Wall::from_nanos(1_000_000_000 + ns) };
        // The disk stalls at 520 ms, and a second alarm becomes due during the stall.
        let stalled = ms >= 520;
        let mut rounds = 0;
        while rounds < 100
            && (node.deadline().is_some_and(|at| at <= now.monotonic) || (!stalled && !inputs.is_empty()))
        {
            rounds += 1;
            let mut effects = Vec::new();
            let input =
                if stalled { NodeInput::Timeout } else { inputs.pop_front().unwrap_or(NodeInput::Timeout) };
            node.handle(now, input, &mut effects);
            idle_steps += usize::from(effects.is_empty());
            inputs.extend(effects.into_iter().filter_map(|effect| match effect {
                NodeEffect::Disk(op) => Some(NodeInput::Disk(disk.run(op))),
                NodeEffect::Send { .. }
                | NodeEffect::Reply { .. }
                | NodeEffect::AdminReply { .. }
                | NodeEffect::Answer { .. }
                | NodeEffect::Execute { .. }
                | NodeEffect::Worked { .. }
                | NodeEffect::Found { .. }
                | NodeEffect::Meet { .. }
                | NodeEffect::Halt(_) => None,
            }));
        }
        assert!(
            rounds < 100,
            "at {ms} ms the deadline stands at the present and no step changes that ({idle_steps} steps without effect)"
        );
    }
}

#[test]
fn sessions_longer_than_a_body_are_restored() {
    // 300 sessions whose last answers are 60 KiB each, a size that register values can reach.
    let init = GroupInit {
        cluster: CLUSTER,
        group: GROUP,
        kind: "register".to_string(),
        voters: vec![NodeId::new(1)],
        sessions_max: 1000,
        archive: None,
    };
    let mut executor = crate::kernel::Executor::new(Registers, init.clone());
    let mut last = init.genesis();
    let mut executed = Vec::new();
    let mut push = |executor: &mut crate::kernel::Executor<Registers>, command: &Command| {
        let mut batch = crate::kernel::Batch::default();
        batch.push(command);
        let entry = crate::types::Entry::next(
            &last,
            crate::types::EntryKind::Commands,
            crate::types::View::new(1),
            last.timestamp().next(),
            batch.finish(),
        );
        last = *entry.header();
        executor.apply(&entry, &mut executed, &mut crate::types::NoMarks).expect("the entry applies");
        match executed.pop().unwrap().outcome {
            Outcome::Registered { session } => session,
            Outcome::Done(_) => SessionId::new(0),
            other => panic!("{other}"),
        }
    };
    let big = "v".repeat(60 << 10);
    for client in 1..=300 {
        let session = push(&mut executor, &Command::register(ClientId::new(client)));
        push(&mut executor, &command(client, session, 1, &write(&big)));
        push(&mut executor, &command(client, session, 2, &read()));
    }
    let mut snapshot = ByteWriter::default();
    let mut writer = executor.snapshot(last);
    while writer.go_on(1, &mut snapshot) {}
    let snapshot = snapshot.as_slice();
    let error = crate::kernel::Executor::restore(Registers, init, snapshot).err().map(|e| e.to_string());
    assert_eq!(error, None);
}
