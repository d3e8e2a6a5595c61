//! Builds the commands of consumers: joining a group, claiming, settling and forwarding.

use chronon_core::types::{GroupId, Nanos};
use chronon_db::events::{
    Disposition, Due, EventsCommand, Forwarded, GrantId, GroupOptions, MemberId, Mode, NewEvent, SettleNotes,
    Settlement, Source, Start,
};
use chronon_db::model::PartitionName;

use super::{EventClients, FORWARDS, GROUPS, ONWARD, TOPICS, forwards, group_of, topic_of};
use crate::random::Draw;
use crate::workload::Asking;
use crate::workload::member::{BATCH_MAX, is_chosen};

impl EventClients {
    pub(super) fn settle(&mut self, group: GroupId, member: MemberId, draw: &mut Draw) -> EventsCommand {
        let topic = topic_of(member);
        let consumers = group_of(member);
        let others = self.members.iter().filter(|((of, other), _)| *of == group && *other != member);
        let others = others.filter(|((_, other), _)| {
            (topic_of(*other), group_of(*other)) == (topic.clone(), consumers.clone())
        });
        let of_others = others.filter_map(|(_, known)| known.open.first_key_value());
        let foreign: Vec<Settlement> = of_others
            .filter(|_| draw.below(20) == 0)
            .map(|(grant, (_, attempt))| Settlement {
                seq: grant.seq,
                attempt: *attempt,
                granted: grant.op,
                disposition: Disposition::Ack,
            })
            .collect();
        let known = self.members.entry((group, member)).or_default();
        let settlements = foreign.into_iter().chain(known.answers(self.model.poison_ppm, draw)).collect();
        let after = Some(known.open.last_key_value().map(|(grant, _)| *grant).unwrap_or_default());
        EventsCommand::Settle {
            topic,
            group: consumers,
            member,
            settlements,
            after,
            notes: SettleNotes::default(),
        }
    }

    /// Forwards a member's deliveries to the second topic, and settles those known to have arrived.
    /// A retry uses a new message id, so only its source identifies it as a duplicate.
    pub(super) fn forward(&mut self, group: GroupId, member: MemberId, draw: &mut Draw) -> EventsCommand {
        let topic = topic_of(member);
        let known = self.members.entry((group, member)).or_default();
        let open = known.open.iter().take(BATCH_MAX).map(|(grant, (_, attempt))| (*grant, *attempt));
        let (arrived, waiting): (Vec<_>, Vec<_>) = open.partition(|(grant, _)| known.arrived.contains(grant));
        if waiting.is_empty() || !arrived.is_empty() && draw.coin() {
            let ends = |(GrantId { op: granted, seq }, attempt)| {
                let disposition = Disposition::Ack;
                Settlement { seq, attempt, granted, disposition }
            };
            let settlements = arrived.into_iter().map(ends).collect();
            let after = Some(known.open.last_key_value().map(|(grant, _)| *grant).unwrap_or_default());
            return EventsCommand::Settle {
                topic,
                group: ONWARD.to_owned(),
                member,
                settlements,
                after,
                notes: SettleNotes::default(),
            };
        }
        let id = self.topics.get(&(group, topic.clone())).map_or(1, |(id, ..)| *id);
        let source = Source { partition: id, group: ONWARD.to_owned() };
        let settled = self.in_hand.get(&(group, topic)).copied().filter(|_| draw.below(4) > 0);
        let forwarded = |(grant, _)| {
            let event = NewEvent { allow_duplicate: false, due: Due::In(0), ..self.new_event(group, draw) };
            Forwarded { grant, event }
        };
        let events = waiting.into_iter().map(forwarded).collect();
        let settled = settled.unwrap_or_default();
        EventsCommand::Forward { topic: PartitionName::from(TOPICS[1]), source, settled, events }
    }

    /// Returns a session's member id, which changes with each client id. Some members of the first
    /// topic are forwarders.
    pub(super) fn member_of(&self, asking: Asking) -> MemberId {
        let member = MemberId(u128::from(asking.client) << 32 | u128::from(asking.life));
        let is_chosen = is_chosen(u64::from(asking.client), self.model.forward_ppm);
        if is_chosen && topic_of(member).topic == TOPICS[0] { MemberId(member.0 | FORWARDS) } else { member }
    }

    /// Attaches a member. With zero credits it stays a member but gets no deliveries.
    pub(super) fn attach(
        &self,
        partition: GroupId,
        (member, credits): (MemberId, u32),
        draw: &mut Draw,
    ) -> EventsCommand {
        let group = group_of(member);
        let options = self.options(partition, member, draw);
        // The shortest valid lease is 100 ms.
        let lease_ms =
            if self.is_unusual(draw) { *draw.pick(&[99, 100, 500]) } else { draw.between(1000, 5000) };
        let lease = Nanos::from_millis(lease_ms);
        let topic = topic_of(member);
        let insists = draw.coin();
        EventsCommand::Attach { topic, group, options, insists, member, credits, lease, worker: None }
    }

    pub(super) fn claim(&self, partition: GroupId, member: MemberId, draw: &mut Draw) -> EventsCommand {
        let group = group_of(member);
        let options = self.options(partition, member, draw);
        let count = draw.between(1, u64::from(self.limits.credits)) as u32;
        let lease = Nanos::from_millis(5000);
        let topic = topic_of(member);
        let insists = draw.coin();
        EventsCommand::Claim { topic, group, options, insists, member, count, lease, worker: None }
    }

    fn options(&self, partition: GroupId, member: MemberId, draw: &mut Draw) -> GroupOptions {
        let start = match draw.pick(&[Start::Earliest, Start::Latest]) {
            usual if !self.is_unusual(draw) => *usual,
            Start::Earliest => Start::At(draw.below(100)),
            _ => Start::Since(self.some_time(partition, draw)),
        };
        GroupOptions {
            mode: if group_of(member) == GROUPS[1] { Mode::Ordered } else { Mode::Shared },
            start,
            ack_timeout: Nanos::from_nanos(self.model.ack_timeout_ns),
            attempts_max: if forwards(member) { 0 } else { self.limits.attempts_max },
            rest: Nanos::from_nanos(self.limits.backoff_ns),
            rest_max: Nanos::from_nanos(self.limits.backoff_max_ns),
            filter: Vec::new(),
        }
    }
}
