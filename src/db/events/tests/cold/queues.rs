//! Tests that events which wait on disk in the queues of a consumer group behave as those in memory do.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ops::Range;

use super::backlog::{MEMBER, claim, hot_rows, open_deliveries, partition, settle, topic, with_cold_backlog};
use crate::builtin::{Builtin, BuiltinQuery, BuiltinState};
use crate::events::api::jobs::{GroupLimits, Rate, Share};
use crate::events::tests::runs::{TAGGED, ask, body};
use crate::events::tests::{LEASE, event, nack, name, options};
use crate::events::{
    DeclaredTask, Delivery, Disposition, Due, EventPlace, EventsCommand, EventsQuery, EventsState,
    EventsView, Expires, FieldTable, GrantId, GroupOptions, JobOptions, Mode, NewEvent, OptionalFields,
    Start, TASK_KEY, TopicConfig, snapshot,
};
use crate::model::Retention;
use chronon_core::testing::Twins;
use chronon_core::types::{Nanos, Prng};

struct Workers {
    twins: Twins<Builtin>,
    draw: Prng,
    has_flows: bool,
    published: u64,
    /// Deliveries that a worker keeps beyond their deadline.
    kept: Vec<Delivery>,
}

impl Workers {
    fn few(&mut self, least: u64, most: u64) -> u32 {
        u32::try_from(self.draw.between(least, most)).unwrap()
    }

    fn seq(&mut self) -> u64 {
        self.draw.below(self.published + 1)
    }

    fn command(&mut self) -> Vec<u8> {
        let (group, mode) = if self.draw.chance(1, 2) { ("g", Mode::Shared) } else { ("o", Mode::Ordered) };
        let options = GroupOptions {
            ack_timeout: Nanos::from_millis(150),
            rest: Nanos::from_millis(30),
            ..options(mode)
        };
        match self.draw.below(40) {
            0..=2 => self.rare_command(group.to_string(), options),
            3..=13 => claim(group, options, self.few(1, 6)),
            14..=32 => {
                let mut open = open_deliveries(&mut self.twins, group);
                open.retain(|delivery| !self.kept.contains(delivery) && self.draw.chance(2, 3));
                let disposition = match self.draw.below(10) {
                    0 => term(),
                    1 => Disposition::Release,
                    2..=6 => nack(),
                    _ => Disposition::Ack,
                };
                settle(group, &open, &disposition)
            }
            _ => {
                let first = self.published;
                self.published += self.draw.between(1, 6);
                publish(first..self.published, |number| {
                    let expires = self.draw.chance(1, 20).then(|| Expires::After(self.draw.between(50, 900)));
                    let job = JobOptions {
                        priority: self.draw.chance(1, 4).then_some(1),
                        ..flow(self.draw.below(4))
                    };
                    (NewEvent { expires, ..keyed(number, number % 7) }, self.has_flows.then_some(job))
                })
            }
        }
    }

    fn rare_command(&mut self, group: String, options: GroupOptions) -> Vec<u8> {
        let topic = topic();
        match self.draw.below(14) {
            0 => body(EventsCommand::Seek { topic, group, to: Start::At(self.seq()) }),
            1 => body(EventsCommand::DeleteGroup { topic, group, force: true }),
            2 => body(EventsCommand::PauseGroup { topic, group, pauses: self.draw.chance(1, 4) }),
            3 => body(EventsCommand::Redrive {
                topic,
                group,
                letters: (self.seq()..=self.published).collect(),
            }),
            4 => body(EventsCommand::Discard { topic, group, letters: (0..=self.seq() / 2).collect() }),
            5 => body(EventsCommand::Detach { topic, group, member: MEMBER, begun: GrantId::default() }),
            6 => job(EventsCommand::CancelUnfinished {
                topic: "t".into(),
                event: name(&format!("e{}", self.seq())),
            }),
            7 | 8 => {
                let late = core::mem::replace(&mut self.kept, open_deliveries(&mut self.twins, "g"));
                settle("g", &late, &Disposition::Ack)
            }
            9 | 10 if self.has_flows => {
                let limits = GroupLimits {
                    flow_concurrency: self.draw.chance(1, 2).then(|| self.few(1, 3)),
                    flow_rate: self
                        .draw
                        .chance(1, 2)
                        .then(|| Rate { count: self.few(1, 3), period: Nanos::from_millis(120) }),
                    lost_leases_max: Some(2),
                    ..GroupLimits::default()
                };
                limit(group, limits)
            }
            _ => attach(&group, options, self.few(1, 5)),
        }
    }

    fn query(&mut self) {
        let topic = topic();
        let query = match self.draw.below(4) {
            0 => BuiltinQuery::events(EventsQuery::Dead {
                topic,
                group: "g".to_string(),
                from: self.seq() / 2,
            }),
            1 => BuiltinQuery::events(EventsQuery::Partition { topic }),
            2 => BuiltinQuery::events(EventsQuery::Activity { ignored: Vec::new() }),
            _ => BuiltinQuery::events(EventsQuery::Named { topic, event: name(&format!("e{}", self.seq())) }),
        };
        self.twins.query(&query);
    }
}

fn keyed(number: u64, key: u64) -> NewEvent {
    event(&format!("e{number}"), &format!("k{key}"), Due::In(0))
}

fn flow(number: u64) -> JobOptions {
    JobOptions { flow: format!("f{number}"), ..JobOptions::default() }
}

fn term() -> Disposition {
    Disposition::Term { why: "never".to_string() }
}

fn publish(numbers: Range<u64>, event_of: impl FnMut(u64) -> (NewEvent, Option<JobOptions>)) -> Vec<u8> {
    let mut events = Vec::new();
    let mut fields = FieldTable::default();
    for (index, (event, job)) in (0..).zip(numbers.map(event_of)) {
        events.push(event);
        if job.is_some() {
            fields.push(index, Box::new(OptionalFields { job, ..OptionalFields::default() }));
        }
    }
    TAGGED.encode_with(EventsCommand::Publish { topic: topic(), events }, fields).as_slice().to_vec()
}

fn job(command: EventsCommand) -> Vec<u8> {
    TAGGED.encode(command).as_slice().to_vec()
}

fn limit(group: String, limits: GroupLimits) -> Vec<u8> {
    let share = Share { position: 0, count: 1 };
    job(EventsCommand::Limit { topic: topic(), group, limits, share, is_copy: false })
}

fn attach(group: &str, options: GroupOptions, credits: u32) -> Vec<u8> {
    let group = group.to_string();
    body(EventsCommand::Attach {
        topic: topic(),
        group,
        options,
        insists: false,
        member: MEMBER,
        credits,
        lease: LEASE,
        worker: None,
    })
}

fn state(twins: &Twins<Builtin>) -> &EventsState {
    let BuiltinState::Events(state) = twins.tiered.state() else { panic!("another state") };
    state
}

/// Returns a topic whose group `g` has these credits while [`MANY`] events are published.
fn with_many(
    mode: Mode,
    credits: u32,
    event_of: impl Fn(u64) -> (NewEvent, Option<JobOptions>),
) -> Twins<Builtin> {
    let mut twins = with_cold_backlog(TopicConfig::default(), 0);
    twins.execute(&[attach("g", options(mode), credits)]);
    for first in (0..MANY).step_by(1000) {
        twins.execute(&[publish(first..first + 1000, &event_of)]);
    }
    twins
}

/// Claims and settles `count` events. Returns their sequence numbers.
fn work(twins: &mut Twins<Builtin>, count: u64, disposition: &Disposition) -> Vec<u64> {
    let mut seqs = Vec::new();
    for _ in 0..count / 500 {
        twins.execute(&[claim("g", options(Mode::Shared), 500)]);
        let open = open_deliveries(twins, "g");
        twins.execute(&[settle("g", &open, disposition)]);
        seqs.extend(open.iter().map(|delivery| delivery.grant.seq));
    }
    seqs
}

/// Moves all that can move, and checks that each event leaves a few bytes. The test goes on from a snapshot.
#[track_caller]
fn assert_on_disk(twins: &mut Twins<Builtin>) {
    twins.build_all();
    assert!(hot_rows(twins) < 50, "{} rows are in memory", hot_rows(twins));
    let bytes = u64::try_from(twins.snapshot_bytes()).unwrap();
    assert!(bytes < 6 * MANY, "the snapshot has {bytes} bytes");
    assert!(snapshot::resumes_anywhere(state(twins)));
    twins.restart();
}

/// More than one entry handles, or admits as a whole.
const MANY: u64 = 5000;

#[test]
fn workers_get_the_same_answers_with_their_queues_on_disk() {
    let mut cold_steps = 0;
    for seed in 0..16 {
        let twins = Twins::new(Builtin, "events", seed);
        let draw = Prng::from_key([seed; 32]);
        let mut workers = Workers { twins, draw, has_flows: seed % 2 == 0, published: 0, kept: Vec::new() };
        let config = TopicConfig {
            dead_max: workers.few(2, 12),
            retention: Retention::Queue(20),
            ..TopicConfig::default()
        };
        workers.twins.execute(&[body(EventsCommand::Open { topic: topic(), config, id: 1 })]);
        for step in 0..200 {
            let bodies: Vec<_> = (0..workers.draw.between(1, 3)).map(|_| workers.command()).collect();
            workers.twins.execute(&bodies);
            workers.twins.disturb();
            if step % 5 == 0 {
                workers.twins.build_all();
            }
            workers.twins.pass(workers.draw.below(12));
            workers.query();
            if step % 60 == 50 {
                workers.twins.set_time_back(40);
                workers.twins.assert_equal_states();
            }
            let mut groups = state(&workers.twins).partition_of(&"t".into()).unwrap().groups.values();
            cold_steps += u32::from(groups.any(|group| group.cold_count() > 0));
        }
        assert!(snapshot::resumes_anywhere(state(&workers.twins)));
        workers.twins.execute(&[body(EventsCommand::Close { topic: topic(), id: 1 })]);
        workers.twins.pass(1);
        assert_eq!(workers.twins.tiered.next_wakeup(), None);
    }
    assert!(cold_steps > 1600, "only {cold_steps} of 3,200 steps had a queue on disk");
}

#[test]
fn flows_take_turns_from_disk() {
    let mut twins = with_many(Mode::Shared, 0, |number| (keyed(number, 0), Some(flow(number / 500))));
    assert_on_disk(&mut twins);

    let mut seqs = work(&mut twins, 500, &Disposition::Ack);
    assert!(seqs.iter().copied().eq((0..MANY).filter(|seq| seq % 500 < 50)));
    assert_on_disk(&mut twins);
    seqs.extend(work(&mut twins, MANY, &Disposition::Ack));
    seqs.sort_unstable();
    assert!(seqs.into_iter().eq(0..MANY));
    assert_on_disk(&mut twins);
    twins.assert_equal_states();
}

#[test]
fn a_declaration_moves_calls_on_disk_to_their_flow() {
    let call = |number| {
        let task = if number % 1000 == 999 { "late" } else { "other" };
        let meta = vec![(TASK_KEY.to_string(), task.to_string())];
        (NewEvent { meta, ..keyed(number, 0) }, Some(JobOptions::default()))
    };
    let mut twins = with_many(Mode::Shared, 0, call);
    twins.execute(&[limit(
        "g".to_string(),
        GroupLimits { flow_concurrency: Some(5), ..GroupLimits::default() },
    )]);
    assert_on_disk(&mut twins);

    twins.may_lag = true;
    let tasks = vec![DeclaredTask { name: "late".to_string(), priority: None, flow: "own".to_string() }];
    twins.execute(&[job(EventsCommand::DeclareTasks { topic: topic(), group: "g".to_string(), tasks })]);
    assert!(snapshot::resumes_anywhere(state(&twins)));
    twins.restart();
    twins.pass(1);

    let mut seqs = work(&mut twins, 500, &Disposition::Ack);
    seqs.sort_unstable();
    assert_eq!(seqs, [0, 1, 2, 3, 4, 999, 1999, 2999, 3999, 4999]);
}

#[test]
fn the_renewals_of_a_full_consumer_move_no_lanes() {
    let mut twins = with_many(Mode::Shared, 10, |number| (keyed(number, 0), Some(flow(number % 3))));
    twins.build_all();
    let change_count = twins.change_count;
    let open = open_deliveries(&mut twins, "g");
    for renewal in [attach("g", options(Mode::Shared), 10), settle("g", &open, &Disposition::InProgress)] {
        twins.execute(&[renewal]);
        twins.build_all();
    }
    assert_eq!(twins.change_count, change_count);
}

#[test]
fn a_key_passes_to_its_next_event_on_disk() {
    let mut twins = with_many(Mode::Ordered, 2, |number| (keyed(number, 0), None));
    assert_on_disk(&mut twins);
    for seq in 0..5 {
        let open = open_deliveries(&mut twins, "g");
        assert_eq!(Vec::from_iter(open.iter().map(|delivery| delivery.grant.seq)), [seq]);
        twins.execute(&[settle("g", &open, &Disposition::Ack)]);
    }

    // A cancel does not name the key, so a wake-up makes the grant.
    twins.may_lag = true;
    twins.execute(&[job(EventsCommand::CancelAt {
        topic: "t".into(),
        places: vec![EventPlace::Ready(5), EventPlace::Ready(6)],
    })]);
    let granted = |twins: &Twins<Builtin>| {
        Vec::from_iter(
            state(twins).partition_of(&"t".into()).unwrap().groups[&1]
                .in_flight_of(MEMBER, GrantId::default()),
        )
    };
    assert_eq!(granted(&twins), [0; 0]);
    twins.pass(0);
    assert_eq!(granted(&twins), [7]);
}

#[test]
fn failing_events_back_off_and_die_on_disk() {
    let mut twins = with_many(Mode::Shared, 0, |number| (keyed(number, 0), None));
    let failure = Disposition::Nack { rest: None, why: "a long reason ".repeat(30) };
    for _ in 0..3 {
        assert!(work(&mut twins, MANY, &failure).into_iter().eq(0..MANY));
        assert_on_disk(&mut twins);
        twins.pass(300);
        assert_on_disk(&mut twins);
    }

    assert_eq!(partition(&mut twins).groups[0].dead, MANY);
    twins.assert_equal_states();
}

#[test]
fn dead_letters_on_disk_outlast_seeks_and_leave_oldest_first() {
    let mut twins = with_many(Mode::Shared, 0, |number| (keyed(number, 0), None));
    work(&mut twins, MANY, &term());
    twins.may_lag = true;
    for to in [Start::Latest, Start::At(4500), Start::Latest] {
        twins.build_all();
        twins.execute(&[body(EventsCommand::Seek { topic: topic(), group: "g".to_string(), to })]);
    }
    twins.pass(1);
    assert_on_disk(&mut twins);
    twins.assert_equal_states();

    let config = TopicConfig { revision: 1, dead_max: 3, ..TopicConfig::default() };
    twins.execute(&[body(EventsCommand::Open { topic: topic(), config, id: 1 })]);
    twins.pass(1);
    let dead = ask(&mut twins, EventsQuery::Dead { topic: topic(), group: "g".to_string(), from: 0 });
    assert!(matches!(dead, EventsView::Dead(rows) if rows.iter().map(|row| row.seq).eq(MANY - 3..MANY)));
    // The letters on disk are dropped by later entries, so the windows of their ids begin later than in the other twin.
    let view = partition(&mut twins);
    assert_eq!((view.ready, view.kept, view.ids), (3, MANY, MANY));
}

#[test]
fn a_new_group_inherits_nothing_from_a_deleted_one() {
    let mut twins = with_many(Mode::Shared, 0, |number| (keyed(number, 0), None));
    work(&mut twins, 500, &Disposition::Ack);
    work(&mut twins, MANY, &nack());
    twins.may_lag = true;
    let group = || "g".to_string();
    let seek = EventsCommand::Seek { topic: topic(), group: group(), to: Start::Latest };
    for command in [seek, EventsCommand::DeleteGroup { topic: topic(), group: group(), force: true }] {
        twins.build_all();
        twins.execute(&[body(command)]);
        twins.pass(1);
    }

    assert!(work(&mut twins, MANY, &Disposition::Ack).into_iter().eq(0..MANY));
    twins.assert_equal_states();
}

#[test]
fn events_expire_on_disk_each_at_its_time() {
    let expiring = |number| NewEvent { expires: Some(Expires::After(100 + number % 50)), ..keyed(number, 0) };
    let mut twins = with_many(Mode::Shared, 0, |number| (expiring(number), None));
    assert_on_disk(&mut twins);

    twins.pass(105);
    assert_eq!(partition(&mut twins).groups[0].expired, MANY / 10);
    twins.pass(100);
    assert_eq!(partition(&mut twins).groups[0].expired, MANY);
    twins.assert_equal_states();
}
