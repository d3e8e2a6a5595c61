//! The workload for event partitions: each client publishes events, consumes deliveries, and
//! sometimes sends admin commands.
//!
//! The commands are random and often invalid, stale or repeated. This module chooses the kind of
//! each command, and its submodules build it.

mod administration;
mod consuming;
mod extremes;
mod publishing;
mod replies;

use std::collections::VecDeque;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, Op};
use chronon_db::events::{EventsCommand, EventsQuery, GrantId, KeptFrom, MemberId};
use chronon_db::model::PartitionName;

use super::Asking;
use super::member::Known;
use crate::config::{EventsModel, Setup, TopicModel};
use crate::random::Draw;

/// The shared knowledge of the clients of all partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct EventClients {
    model: EventsModel,
    limits: TopicModel,
    unusual_ppm: u32,
    members: SortedMap<(GroupId, MemberId), Known>,
    /// Number of events generated per group, so that most message ids are new.
    published: SortedMap<GroupId, u64>,
    /// The latest due time of an immediate event in each group, in milliseconds. It estimates the
    /// group's time.
    heard_ms: SortedMap<GroupId, i64>,
    /// The revision of each topic's recurring schedule, and the end of its plan.
    recurring: SortedMap<(GroupId, PartitionName), (Op, i64)>,
    /// The last known id, revision and pause state of each topic. A deleted topic has revision 0.
    topics: SortedMap<(GroupId, PartitionName), (u32, u64, bool)>,
    /// The consumer groups known to be paused.
    paused: SortedSet<(GroupId, PartitionName, String)>,
    /// The last reported progress of each topic's forwarding group.
    in_hand: SortedMap<(GroupId, PartitionName), GrantId>,
    /// The due times and offsets of each topic's latest accepted events.
    accepted: SortedMap<(GroupId, PartitionName), VecDeque<(i64, u64)>>,
    /// The ready sequence positions of each consumer group's dead letters.
    dead: SortedMap<(GroupId, PartitionName, String), SortedSet<u64>>,
}

impl EventClients {
    pub(super) fn command(&mut self, group: GroupId, asking: Asking, draw: &mut Draw) -> EventsCommand {
        let mut command = self.choose(group, asking, draw);
        if self.is_unusual(draw) {
            extremes::stretch(&mut command, draw);
        }
        command
    }

    fn choose(&mut self, group: GroupId, asking: Asking, draw: &mut Draw) -> EventsCommand {
        let topic = PartitionName::from(*draw.pick(&TOPICS));
        if asking.number <= 2 {
            let topic = PartitionName::from(TOPICS[(asking.number % 2) as usize]);
            return EventsCommand::Open { config: self.config(&topic), topic, id: 1 };
        }
        let member = self.member_of(asking);
        let is_attached = self.members.get(&(group, member)).is_some_and(|known| known.is_attached);
        let model = self.model;
        if let Some(topic) = self.wants_opening(group, draw) {
            return self.open(group, topic, false, draw);
        }
        let mut choice = draw.below(1_000_000) as u32;
        let mut falls_on = |share: u32| {
            let falls = choice < share;
            choice = choice.saturating_sub(share);
            falls
        };
        if falls_on(model.publish_ppm) {
            self.publish(group, topic, draw)
        } else if falls_on(model.change_ppm) {
            self.change(group, topic, draw)
        } else if asking.number <= model.attach_after {
            self.publish(group, topic, draw)
        } else if asking.number <= model.credits_after && (!is_attached || falls_on(ATTACH_PPM)) {
            self.attach(group, (member, 0), draw)
        } else if pulls(asking) && (!is_attached || falls_on(CLAIM_PPM)) {
            self.claim(group, member, draw)
        } else if !is_attached || falls_on(ATTACH_PPM) && !pulls(asking) {
            let credits = if draw.below(10) == 0 { 0 } else { self.limits.credits };
            self.attach(group, (member, credits), draw)
        } else if falls_on(model.administer_ppm) {
            self.administer(group, draw)
        } else if falls_on(model.leave_ppm) {
            let begun = self.members.get(&(group, member)).and_then(|known| known.begun(draw));
            let topic = topic_of(member);
            let consumers = group_of(member);
            EventsCommand::Detach { topic, group: consumers, member, begun: begun.unwrap_or_default() }
        } else if falls_on(RECUR_PPM) {
            self.recur(group, topic, draw)
        } else if falls_on(RETAIN_PPM + self.unusual_ppm / 20) {
            self.retain(topic, draw)
        } else if falls_on(CARRY_PPM) {
            self.carry(group, topic, draw)
        } else if falls_on(REVIVE_PPM) {
            self.revive(group, topic, draw)
        } else if forwards(member) {
            self.forward(group, member, draw)
        } else {
            self.settle(group, member, draw)
        }
    }

    pub(super) fn question(&self, group: GroupId, draw: &mut Draw) -> EventsQuery {
        let topic = PartitionName::from(*draw.pick(&TOPICS));
        match draw.below(10) {
            _ if self.is_unusual(draw) => match draw.below(4) {
                0 => EventsQuery::Past { topic, after: None },
                1 => EventsQuery::Recurring { topic },
                _ => EventsQuery::Watch { topic, event: self.some_event(group, draw), known: None },
            },
            9 => EventsQuery::AllUnplanned,
            7 => EventsQuery::Buffered { topic, group: (*draw.pick(&GROUPS)).to_owned() },
            5 => EventsQuery::Kept {
                topic,
                group: String::new(),
                from: KeptFrom::Time(self.some_time(group, draw)),
            },
            6 => EventsQuery::Kept {
                topic,
                group: (*draw.pick(&GROUPS)).to_owned(),
                from: KeptFrom::Seq(draw.below(40)),
            },
            8 => EventsQuery::Endings { topic, from: draw.below(40) },
            0 => EventsQuery::Partition { topic },
            1 => EventsQuery::Scheduled { topic, after: None },
            2 => EventsQuery::Dead { topic, group: (*draw.pick(&GROUPS)).to_owned(), from: 0 },
            3 => EventsQuery::Event { topic, event: self.some_event(group, draw) },
            _ => {
                let known: Vec<MemberId> =
                    self.members.keys().filter(|(of, _)| *of == group).map(|(_, member)| *member).collect();
                if known.is_empty() {
                    return EventsQuery::Topics;
                }
                let member = *draw.pick(&known);
                let topic = topic_of(member);
                let group = group_of(member);
                EventsQuery::Deliveries { topic, group, member, after: GrantId::default() }
            }
        }
    }

    /// Sets the mix of commands for the run.
    pub(super) fn begin(&mut self, setup: &Setup) {
        (self.model, self.limits, self.unusual_ppm) = (setup.events, setup.topics, setup.habits.unusual_ppm);
    }

    /// Returns true if the next choice is to be a rare option or a value at a limit.
    fn is_unusual(&self, draw: &mut Draw) -> bool {
        draw.sometimes(self.unusual_ppm)
    }
}

fn forwards(member: MemberId) -> bool {
    member.0 & FORWARDS > 0
}

/// Returns true if the client claims its deliveries instead of using credits.
fn pulls(asking: Asking) -> bool {
    (u64::from(asking.client) / 4 + u64::from(asking.life)).is_multiple_of(3)
}

fn topic_of(member: MemberId) -> PartitionName {
    PartitionName::from(TOPICS[(member.0 >> 33) as usize % TOPICS.len()])
}

fn group_of(member: MemberId) -> String {
    let group = if forwards(member) { ONWARD } else { GROUPS[(member.0 >> 32) as usize % GROUPS.len()] };
    group.to_owned()
}

const TOPICS: [&str; 2] = ["orders", "mails"];
const GROUPS: [&str; 2] = ["shared", "ordered"];
/// The consumer group that forwards events from the first topic to the second.
const ONWARD: &str = "onward";
const FORWARDS: u128 = 1 << 100;
/// The share of an attached member's requests that attach again.
const ATTACH_PPM: u32 = 30_000;
/// The share of a claiming member's requests that are claims.
const CLAIM_PPM: u32 = 250_000;
const REVIVE_PPM: u32 = 30_000;
const RETAIN_PPM: u32 = 5_000;
const CARRY_PPM: u32 = 10_000;
const RECUR_PPM: u32 = 40_000;
