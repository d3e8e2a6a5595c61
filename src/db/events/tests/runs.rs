//! Tests that events on disk behave as those in memory do.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{LEASE, event, options};
use crate::builtin::{Builtin, BuiltinQuery, BuiltinState};
use crate::events::{
    Carried, Disposition, Due, Encoding, EventName, EventPlace, EventsCommand, EventsQuery, EventsView,
    Expires, FieldTable, GrantId, Held, Holder, JobOptions, MemberId, Mode, NewEvent, OptionalFields,
    SettleNotes, Settlement, TopicConfig, snapshot,
};
use crate::model::{PartitionName, Retention};
use chronon_core::kernel::runs::Tuning;
use chronon_core::testing::Twins;
use chronon_core::types::{Nanos, Op, Prng, Timestamp};

struct Users {
    twins: Twins<Builtin>,
    draw: Prng,
    revision: u64,
}

impl Users {
    fn name(&mut self) -> EventName {
        let partition_key = ["", "", "a", "b"][usize::try_from(self.draw.below(4)).unwrap()].to_string();
        EventName { partition_key, message_id: format!("e{}", self.draw.below(40)) }
    }

    fn due(&mut self) -> Due {
        Due::In([0, 5, 50, 50, 400][usize::try_from(self.draw.below(5)).unwrap()] * self.draw.below(3))
    }

    fn new_event(&mut self) -> NewEvent {
        NewEvent {
            name: self.name(),
            expires: self.draw.chance(1, 5).then_some(Expires::After(10)),
            allow_duplicate: self.draw.chance(1, 10),
            ..event("", "", self.due())
        }
    }

    fn open(&mut self, topic: &str) -> Vec<u8> {
        self.revision += 1;
        let config = TopicConfig {
            revision: self.revision,
            dedup_window: Nanos::from_millis(self.draw.between(20, 1500)),
            dedup_ids_max: self.draw.between(10, 150),
            strict: self.draw.chance(1, 4),
            retention: Retention::Queue(self.draw.below(3)),
            ..TopicConfig::default()
        };
        body(EventsCommand::Open { topic: topic.into(), config, id: u32::from(topic.as_bytes()[0]) })
    }

    fn command(&mut self) -> Vec<u8> {
        let topic = PartitionName::from(["t", "t", "u"][usize::try_from(self.draw.below(3)).unwrap()]);
        let extended = |command: EventsCommand| TAGGED.encode(command).as_slice().to_vec();
        match self.draw.below(20) {
            0 => self.open(&topic.topic),
            1 => body(EventsCommand::CancelHolder { topic, event: self.name() }),
            2 => body(EventsCommand::RescheduleHolder { topic, event: self.name(), due: self.due() }),
            3 => extended(EventsCommand::Cancel { topic, event: self.name() }),
            4 => extended(EventsCommand::Replace {
                topic,
                event: self.new_event(),
                rearms: self.draw.chance(1, 2),
            }),
            5 => extended(EventsCommand::CancelUnfinished { topic, event: self.name() }),
            6 => {
                let places =
                    self.some_slots(&topic).map(|(due_ms, offset)| EventPlace::Scheduled { due_ms, offset });
                extended(EventsCommand::CancelAt { topic, places: places.collect() })
            }
            7 => {
                let carried = self.some_slots(&topic).map(|(due_ms, offset)| Carried {
                    holder: Holder::Scheduled { due_ms, offset },
                    accepted_at: Timestamp::default(),
                    event: event("carried", "", Due::In(0)),
                });
                let id = u32::from(topic.topic.as_bytes()[0]);
                body(EventsCommand::Carry { events: carried.collect(), topic, id, ended: Vec::new() })
            }
            8..=11 => self.settle_all(topic),
            _ => {
                let events = (0..self.draw.between(1, 5)).map(|_| self.new_event()).collect();
                let mut fields = FieldTable::default();
                if self.draw.chance(1, 3) {
                    let job = JobOptions {
                        priority: Some(2),
                        singleton: "one".to_string(),
                        ..JobOptions::default()
                    };
                    fields.push(0, Box::new(OptionalFields { job: Some(job), ..OptionalFields::default() }));
                }
                TAGGED.encode_with(EventsCommand::Publish { topic, events }, fields).as_slice().to_vec()
            }
        }
    }

    fn some_slots(&mut self, topic: &PartitionName) -> impl Iterator<Item = (i64, u64)> + use<> {
        let query = EventsQuery::Scheduled { topic: topic.clone(), after: None };
        let EventsView::Scheduled(rows) = ask(&mut self.twins, query) else { panic!("another answer") };
        let skipped = usize::try_from(self.draw.below(4)).unwrap();
        rows.into_iter().skip(skipped).step_by(3).take(2).map(|row| (row.due_ms, row.offset))
    }

    fn settle_all(&mut self, topic: PartitionName) -> Vec<u8> {
        let group = "g".to_string();
        let member = MemberId(1);
        let query = EventsQuery::Deliveries {
            topic: topic.clone(),
            group: group.clone(),
            member,
            after: GrantId::default(),
        };
        let EventsView::Deliveries(open) = ask(&mut self.twins, query) else {
            let options = options(Mode::Shared);
            return body(EventsCommand::Attach {
                topic,
                group,
                options,
                insists: false,
                member,
                credits: 100,
                lease: LEASE,
                worker: None,
            });
        };
        let settlements = open.deliveries.iter().map(|delivery| Settlement {
            seq: delivery.grant.seq,
            attempt: delivery.attempt,
            granted: delivery.grant.op,
            disposition: Disposition::Ack,
        });
        body(EventsCommand::Settle {
            topic,
            group,
            member,
            settlements: settlements.collect(),
            after: None,
            notes: SettleNotes::default(),
        })
    }

    fn query(&mut self) {
        let topic = PartitionName::from("t");
        let offset = self.draw.below(300);
        let query = match self.draw.below(7) {
            0 => BuiltinQuery::events(EventsQuery::Event { topic, event: self.name() }),
            1 => BuiltinQuery::events(EventsQuery::Partition { topic }),
            2 => BuiltinQuery::events(EventsQuery::Held { below: Op::new(offset * 10), after: None }),
            3 => BuiltinQuery::events(EventsQuery::Past { topic, after: Some(offset / 4) }),
            4 => BuiltinQuery::events(EventsQuery::Cancelled {
                topic,
                offsets: (offset..offset + 30).collect(),
            }),
            5 => BuiltinQuery::events(EventsQuery::Endings { topic, from: 0 }),
            _ => BuiltinQuery::events(EventsQuery::Named { topic, event: self.name() }),
        };
        self.twins.query(&query);
    }
}

pub(super) const TAGGED: Encoding = Encoding { topic_id: None, guard: None, revision_max: None };

pub(super) fn body(command: EventsCommand) -> Vec<u8> {
    TAGGED.encode(command).as_slice().to_vec()
}

pub(super) fn ask(twins: &mut Twins<Builtin>, query: EventsQuery) -> EventsView {
    twins.query(&BuiltinQuery::events(query)).events().unwrap()
}

/// Returns a group in which each of these topics has `count` events on disk. They are due in 100 to 102 ms.
fn with_cold_events(topics: u32, count: u64) -> Twins<Builtin> {
    let tuning = Tuning { hot_rows_max: Some(0), ..Tuning::default() };
    let mut twins = Twins::with_tuning(Builtin, "events", 0, tuning);
    for id in 1..=topics {
        let topic = PartitionName::from(format!("t{id}").as_str());
        twins.execute(&[body(EventsCommand::Open {
            topic: topic.clone(),
            config: TopicConfig::default(),
            id,
        })]);
        let events: Vec<_> =
            (0..count).map(|index| event(&format!("e{index}"), "", Due::In(99 + index % 3))).collect();
        for events in events.chunks(1000) {
            twins.execute(&[body(EventsCommand::Publish { topic: topic.clone(), events: events.to_vec() })]);
        }
    }
    twins.build_all();
    assert!(twins.tiered.tiered().unwrap().tables().iter().all(|(_, hot_rows)| *hot_rows == 0));
    twins
}

#[test]
fn commands_and_queries_get_the_same_answers_with_events_on_disk() {
    for seed in 0..40 {
        let twins = Twins::new(Builtin, "events", seed);
        let mut users = Users { twins, draw: Prng::from_key([seed; 32]), revision: 0 };
        let openings = [users.open("t"), users.open("u")];
        users.twins.execute(&openings);
        for step in 0..250 {
            let bodies: Vec<_> = (0..users.draw.between(1, 3)).map(|_| users.command()).collect();
            users.twins.execute(&bodies);
            users.twins.disturb();
            users.twins.pass(users.draw.below(12));
            users.query();
            if step % 100 == 70 {
                users.twins.set_time_back(40);
            }
        }
        users.twins.assert_equal_states();
        let BuiltinState::Events(state) = users.twins.tiered.state() else { panic!("another state") };
        assert!(snapshot::resumes_anywhere(state));
        assert!(users.twins.change_count > 20 && users.twins.read_count > 0, "seed {seed} used no runs");
    }
}

#[test]
fn more_due_events_than_one_wake_up_takes_fire_in_their_order() {
    let mut twins = with_cold_events(2, 5000);
    twins.pass(200);
    twins.assert_equal_states();
}

#[test]
fn the_pages_of_references_list_each_event_on_disk_once() {
    let mut twins = with_cold_events(4, 2100);
    // With a low op, pages end at their limits of work, and not when they are full. The events then become ready in
    // two steps.
    for (below, pause_ms) in [(7, 0), (1000, 0), (1000, 100), (7, 10), (1000, 0)] {
        let below = Op::new(below);
        twins.pass(pause_ms);
        twins.build_all();
        let mut pages = |has_runs: bool| {
            let mut all: Vec<Held> = Vec::new();
            let mut after = None;
            loop {
                let query = BuiltinQuery::events(EventsQuery::Held { below, after });
                let view =
                    if has_runs { twins.query_tiered(&query) } else { twins.plain.query(query).unwrap() };
                let Some(EventsView::Held { held, next }) = view.events() else { panic!("another answer") };
                all.extend(held);
                assert!(next.is_none() || next > after, "each page goes further");
                after = next;
                if next.is_none() {
                    return all;
                }
            }
        };
        let expected = pages(false);
        assert!(!expected.is_empty() && pages(true) == expected);
    }
}

#[test]
fn a_topic_that_is_created_again_has_none_of_the_old_events_on_disk() {
    let mut twins = with_cold_events(1, 10);
    let topic = || PartitionName::from("t1");
    twins.execute(&[body(EventsCommand::Close { topic: topic(), id: 1 })]);
    twins.pass(1);
    twins.execute(&[body(EventsCommand::Open { topic: topic(), config: TopicConfig::default(), id: 2 })]);

    assert_eq!(twins.tiered.oldest_piece(), None);
    assert_eq!(
        ask(&mut twins, EventsQuery::Scheduled { topic: topic(), after: None }),
        EventsView::Scheduled(vec![])
    );
}

#[test]
fn the_wait_of_a_debounced_event_on_disk_follows_a_time_reset() {
    let mut twins = with_cold_events(1, 1);
    twins.pass(50);
    let job = JobOptions { wait_max: Some(LEASE), ..JobOptions::default() };
    let mut fields = FieldTable::default();
    fields.push(0, Box::new(OptionalFields { job: Some(job), ..OptionalFields::default() }));
    let event = event("debounced", "", Due::In(1000));
    let replace = EventsCommand::Replace { topic: "t1".into(), event, rearms: true };
    twins.execute(&[TAGGED.encode_with(replace, fields).as_slice().to_vec()]);
    twins.build_all();
    assert!(twins.tiered.tiered().unwrap().tables().iter().all(|(_, hot_rows)| *hot_rows == 0));
    twins.set_time_back(40);
    twins.assert_equal_states();
}
