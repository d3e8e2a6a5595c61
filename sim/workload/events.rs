//! The workload for event partitions: each client publishes events, consumes deliveries, and
//! sometimes sends admin commands.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use chronon_core::events::{
    Carried, DeadLetter, Disposition, Due, Ending, EventName, EventsAnswer, EventsCommand, EventsQuery,
    Expires, Forwarded, GrantId, GroupChange, GroupOptions, Holder, KeptFrom, MemberId, Mode, NameHash,
    NewEvent, PastEnd, PastName, Published, RestoredEvent, Rule, Settled, Settlement, Source, Start,
    TopicConfig,
};
use chronon_core::types::{Blob, GroupId, Nanos, Op, Timestamp};

use super::Asking;
use super::member::{Known, is_chosen};
use crate::config::EventsModel;
use crate::random::Draw;
use crate::workload::variant_name;

/// The shared knowledge of the clients of all partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct EventClients {
    model: EventsModel,
    members: BTreeMap<(GroupId, MemberId), Known>,
    /// Number of events generated per group, so that most message ids are new.
    published: BTreeMap<GroupId, u64>,
    /// The latest due time of an immediate event in each group, in milliseconds. It estimates the
    /// group's time.
    heard_ms: BTreeMap<GroupId, i64>,
    /// The revision of each topic's recurring schedule, and the end of its plan.
    recurring: BTreeMap<(GroupId, String), (Op, i64)>,
    /// The last known id, revision and pause state of each topic. A deleted topic has revision 0.
    topics: BTreeMap<(GroupId, String), (u32, u64, bool)>,
    /// The consumer groups known to be paused.
    paused: BTreeSet<(GroupId, String, String)>,
    /// The last reported progress of each topic's forwarding group.
    in_hand: BTreeMap<(GroupId, String), GrantId>,
    /// The due times and offsets of each topic's latest accepted events.
    accepted: BTreeMap<(GroupId, String), VecDeque<(i64, u64)>>,
    /// The ready sequence positions of each consumer group's dead letters.
    dead: BTreeMap<(GroupId, String, String), BTreeSet<u64>>,
}

impl EventClients {
    pub(super) fn command(&mut self, group: GroupId, asking: Asking, draw: &mut Draw) -> EventsCommand {
        let topic = (*draw.pick(&TOPICS)).to_owned();
        if asking.number <= 2 {
            let topic = TOPICS[(asking.number % 2) as usize].to_owned();
            return EventsCommand::Open { config: config(&topic), topic, id: 1 };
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
            self.attach((member, 0), draw)
        } else if pulls(asking) && (!is_attached || falls_on(CLAIM_PPM)) {
            self.claim(member, draw)
        } else if !is_attached || falls_on(ATTACH_PPM) && !pulls(asking) {
            let credits = if draw.below(10) == 0 { 0 } else { CREDITS };
            self.attach((member, credits), draw)
        } else if falls_on(model.administer_ppm) {
            self.administer(group, draw)
        } else if falls_on(model.leave_ppm) {
            let begun = self.members.get(&(group, member)).and_then(|known| known.begun(draw));
            let (topic, consumers) = (topic_of(member), group_of(member));
            EventsCommand::Detach { topic, group: consumers, member, begun: begun.unwrap_or_default() }
        } else if falls_on(RECUR_PPM) {
            self.recur(group, topic, draw)
        } else if falls_on(RETAIN_PPM) {
            let below = Some(draw.below(200));
            EventsCommand::Retain { topic, age: None, bytes: None, below }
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
        let topic = (*draw.pick(&TOPICS)).to_owned();
        match draw.below(10) {
            9 => EventsQuery::Unplanned,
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
                let (topic, group) = (topic_of(member), group_of(member));
                EventsQuery::Deliveries { topic, group, member, after: GrantId::default() }
            }
        }
    }

    /// Sets the mix of commands for the run.
    pub(super) fn begin(&mut self, model: EventsModel) {
        self.model = model;
    }

    /// Handles a reply.
    ///
    /// # Errors
    /// If the reply does not match the command.
    pub(super) fn answered(
        &mut self,
        group: GroupId,
        command: EventsCommand,
        answer: EventsAnswer,
    ) -> Result<(), String> {
        match (command, answer) {
            (EventsCommand::Attach { member, .. }, EventsAnswer::Attached { open, .. }) => {
                let known = self.members.entry((group, member)).or_default();
                known.is_attached = true;
                for grant in known.open.keys().copied().collect::<Vec<_>>() {
                    known.end(grant);
                }
                known.hear(&open);
                Ok(())
            }
            (EventsCommand::Claim { member, .. }, EventsAnswer::Claimed { granted, .. }) => {
                let known = self.members.entry((group, member)).or_default();
                known.is_attached = true;
                known.hear(&granted);
                Ok(())
            }
            (
                EventsCommand::Settle { topic, group: consumers, member, settlements, .. },
                EventsAnswer::Settled { results, granted, in_hand, .. },
            ) => {
                if consumers == ONWARD {
                    self.in_hand.insert((group, topic.clone()), in_hand);
                }
                if settlements.len() != results.len() {
                    return Err(format!(
                        "expected one result per ack or nack, {} in all, but got {}",
                        settlements.len(),
                        results.len()
                    ));
                }
                let known = self.members.entry((group, member)).or_default();
                for (settlement, result) in settlements.iter().zip(&results) {
                    let goes_on =
                        settlement.disposition == Disposition::InProgress && *result == Settled::Done;
                    if !goes_on {
                        known.end(GrantId { op: settlement.granted, seq: settlement.seq });
                    }
                    let is_given_up = match settlement.disposition {
                        Disposition::Term { .. } => true,
                        Disposition::Nack { .. } => settlement.attempt >= ATTEMPTS_MAX,
                        Disposition::Ack | Disposition::InProgress | Disposition::Release => false,
                    };
                    if is_given_up && *result == Settled::Done {
                        let dead = self.dead.entry((group, topic.clone(), consumers.clone())).or_default();
                        dead.insert(settlement.seq);
                    }
                }
                known.hear(&granted);
                Ok(())
            }
            (EventsCommand::Detach { member, .. }, EventsAnswer::Detached) => {
                self.members.remove(&(group, member));
                Ok(())
            }
            (EventsCommand::Forward { events, .. }, EventsAnswer::Forwarded(results))
                if events.len() == results.len() =>
            {
                // Tell the forwarding members, if they still exist.
                let is_theirs = |(of, member): &(GroupId, MemberId)| *of == group && forwards(*member);
                let came = events.iter().zip(&results);
                let came = came.filter(|(_, result)| !matches!(result, Some(Published::Refused(_))));
                let came: Vec<GrantId> = came.map(|(forwarded, _)| forwarded.grant).collect();
                for (_, known) in self.members.iter_mut().filter(|(whose, _)| is_theirs(whose)) {
                    known.arrived.extend(came.iter().filter(|grant| known.open.contains_key(grant)));
                }
                Ok(())
            }
            (EventsCommand::Restore { events, .. }, EventsAnswer::Published(results))
                if events.len() == results.len() =>
            {
                Ok(())
            }
            (EventsCommand::Remember { names, .. }, EventsAnswer::Remembered(taken))
                if names.len() == taken.len() =>
            {
                Ok(())
            }
            (EventsCommand::Publish { topic, events }, EventsAnswer::Published(results))
                if events.len() == results.len() =>
            {
                let accepted = self.accepted.entry((group, topic)).or_default();
                accepted.extend(results.iter().filter_map(|result| match result {
                    Published::Accepted { offset, due_ms } => Some((*due_ms, *offset)),
                    _ => None,
                }));
                accepted.drain(..accepted.len().saturating_sub(ACCEPTED_KNOWN));
                for (event, result) in events.iter().zip(&results) {
                    if let (Due::In(0), Published::Accepted { due_ms, .. }) = (event.due, result) {
                        self.heard_ms.insert(group, *due_ms);
                    }
                }
                Ok(())
            }
            (
                EventsCommand::Recur { topic, .. } | EventsCommand::Pause { topic, .. },
                EventsAnswer::Recurs { revision, until_ms, .. },
            ) => {
                self.recurring.insert((group, topic), (revision, until_ms));
                Ok(())
            }
            (
                EventsCommand::Occur { topic, revision, events, .. },
                EventsAnswer::Occurred { until_ms, published },
            ) if events.len() == published.len() => {
                self.recurring.insert((group, topic), (revision, until_ms));
                Ok(())
            }
            (EventsCommand::Forget { topic, .. }, EventsAnswer::Forgotten { .. }) => {
                self.recurring.remove(&(group, topic));
                Ok(())
            }
            (
                EventsCommand::PauseGroup { topic, group: consumers, .. },
                EventsAnswer::GroupChanged { is_paused, .. },
            ) => {
                let paused = (group, topic, consumers);
                if is_paused {
                    self.paused.insert(paused)
                } else {
                    self.paused.remove(&paused)
                };
                Ok(())
            }
            (
                EventsCommand::DeleteGroup { topic, group: consumers, .. },
                EventsAnswer::GroupDeleted { .. },
            ) => {
                self.paused.remove(&(group, topic, consumers));
                Ok(())
            }
            (EventsCommand::Open { topic, config, id }, EventsAnswer::Opened) => {
                let known = self.topics.entry((group, topic)).or_default();
                *known = (*known).max((id, config.revision, config.is_paused));
                Ok(())
            }
            (EventsCommand::Close { topic, id }, EventsAnswer::Closed { .. }) => {
                let known = self.topics.entry((group, topic.clone())).or_default();
                *known = (*known).max((id + 1, 0, false));
                self.members.retain(|(of, member), _| *of != group || topic_of(*member) != topic);
                self.recurring.remove(&(group, topic));
                Ok(())
            }
            (EventsCommand::Carry { events, .. }, EventsAnswer::Carried(moved))
                if events.len() == moved.len() =>
            {
                Ok(())
            }
            (EventsCommand::AlterGroup { .. }, EventsAnswer::GroupChanged { .. })
            | (EventsCommand::Seek { .. }, EventsAnswer::Sought { .. })
            | (EventsCommand::Cancel { .. }, EventsAnswer::Cancelled { .. })
            | (EventsCommand::Reschedule { .. }, EventsAnswer::Rescheduled { .. })
            | (EventsCommand::Redrive { .. } | EventsCommand::Discard { .. }, EventsAnswer::Revived(_))
            | (EventsCommand::Retain { .. }, EventsAnswer::Retained { .. }) => Ok(()),
            (command, answer) => Err(format!(
                "expected a matching reply to {}, but got {}",
                variant_name(&command),
                variant_name(&answer)
            )),
        }
    }

    /// Handles a rejection. A member whose settle or detach was rejected must attach again.
    pub(super) fn refused(&mut self, group: GroupId, command: &EventsCommand) {
        if let EventsCommand::Settle { member, .. } | EventsCommand::Detach { member, .. } = command {
            self.members.remove(&(group, *member));
        }
    }

    fn publish(&mut self, group: GroupId, topic: String, draw: &mut Draw) -> EventsCommand {
        if draw.below(REMEMBERS_ONE_IN) == 0 {
            return self.remember(group, topic, draw);
        }
        let count = draw.between(1, u64::from(self.model.batch));
        let mut events: Vec<NewEvent> = (0..count).map(|_| self.new_event(group, draw)).collect();
        // A command has room for one long payload.
        if draw.below(4) == 0 {
            let mut payload = events[0].payload.as_slice().to_vec();
            payload.resize(draw.between(8, PAYLOAD_BYTES_MAX + 10) as usize, 0x5a);
            events[0].payload = Blob::from(payload);
        }
        if draw.below(RESTORES_ONE_IN) > 0 {
            return EventsCommand::Publish { topic, events };
        }
        let events =
            events.into_iter().map(|event| RestoredEvent { event, endings: endings(draw) }).collect();
        EventsCommand::Restore { topic, events }
    }

    /// Restores message ids from a backup: some that exist, and some that may be published soon.
    fn remember(&self, group: GroupId, topic: String, draw: &mut Draw) -> EventsCommand {
        let published = self.published.get(&group).copied().unwrap_or_default();
        let count = draw.between(1, 4);
        let mut past = |_| PastName {
            name: NameHash::of(&name(published.saturating_sub(5) + draw.below(20))),
            accepted_at: self.some_time(group, draw),
            end: *draw.pick(&[PastEnd::Settled, PastEnd::Cancelled, PastEnd::Expired]),
        };
        EventsCommand::Remember { topic, names: (0..count).map(&mut past).collect() }
    }

    fn new_event(&mut self, group: GroupId, draw: &mut Draw) -> NewEvent {
        let model = self.model;
        let published = self.published.entry(group).or_default();
        *published += 1;
        let number = if falls(model.again_ppm, draw) { draw.below(*published + 1) } else { *published };
        let due = match draw.below(10) {
            _ if falls(model.past_ppm, draw) => over(draw),
            0..=2 => Due::In(0),
            _ if model.together_ns > 0 => self.together(group),
            3 => Due::At(draw.below(1 << 42) as i64),
            _ => self.later(draw),
        };
        let payload = number.to_le_bytes().to_vec();
        NewEvent {
            name: name(number),
            ordering_key: format!("k{}", draw.below(4)),
            due,
            expires: falls(model.expires_ppm, draw).then(|| self.until(draw)),
            payload: Blob::from(payload),
            meta: vec![("of".to_owned(), "sim".to_owned())],
            allow_duplicate: draw.below(20) == 0,
        }
    }

    fn change(&self, group: GroupId, topic: String, draw: &mut Draw) -> EventsCommand {
        let event = self.some_event(group, draw);
        match draw.below(3) {
            0 => EventsCommand::Cancel { topic, event },
            _ if falls(self.model.past_ppm, draw) => {
                EventsCommand::Reschedule { topic, event, due: over(draw) }
            }
            _ => EventsCommand::Reschedule { topic, event, due: self.later(draw) },
        }
    }

    /// Returns the next instant at which many events are due together, by the estimated time.
    fn together(&self, group: GroupId) -> Due {
        let apart = i64::try_from(self.model.together_ns / NANOS_PER_MS).unwrap_or(i64::MAX).max(1);
        let heard = self.heard_ms.get(&group).copied().unwrap_or_default();
        Due::At((heard / apart + 1).saturating_mul(apart))
    }

    fn later(&self, draw: &mut Draw) -> Due {
        Due::In(draw.below(self.model.delay_ns / NANOS_PER_MS + 1))
    }

    fn until(&self, draw: &mut Draw) -> Expires {
        match draw.below(8) {
            0 => Expires::At(draw.below(1 << 42) as i64),
            _ => Expires::After(draw.below(4 * self.model.ack_timeout_ns / NANOS_PER_MS + 1)),
        }
    }

    /// Draws a time within about the last 30 seconds.
    fn some_time(&self, group: GroupId, draw: &mut Draw) -> Timestamp {
        let heard = self.heard_ms.get(&group).copied().unwrap_or_default();
        let ms = u64::try_from(heard).unwrap_or_default().saturating_sub(draw.below(30_000));
        Timestamp::from_nanos(ms.saturating_mul(NANOS_PER_MS))
    }

    fn some_event(&self, group: GroupId, draw: &mut Draw) -> EventName {
        let published = self.published.get(&group).copied().unwrap_or_default();
        // The latest events are the most likely to be still scheduled.
        name(published.saturating_sub(draw.below(20)))
    }

    /// Creates, extends, pauses or deletes a recurring schedule.
    fn recur(&mut self, group: GroupId, topic: String, draw: &mut Draw) -> EventsCommand {
        let (schedule, known) = (RECURRING.to_owned(), self.recurring.get(&(group, topic.clone())).copied());
        let Some((revision, after_ms)) = known.filter(|_| draw.below(10) > 0) else {
            let event = self.new_event(group, draw);
            return EventsCommand::Recur { topic, schedule, rule: Rule::Every { ms: RECURRING_MS }, event };
        };
        match draw.below(10) {
            0 | 1 => EventsCommand::Pause { topic, schedule, pauses: draw.coin() },
            2 => EventsCommand::Forget { topic, schedule },
            _ => {
                let count = draw.below(6) as i64;
                let step = RECURRING_MS as i64;
                let occurrence = |nth: i64| {
                    let at = after_ms + nth * step;
                    NewEvent {
                        name: EventName { partition_key: String::new(), message_id: format!("every@{at}") },
                        ordering_key: RECURRING.to_owned(),
                        due: Due::At(at),
                        expires: None,
                        payload: Blob::from(b"again".to_vec()),
                        meta: Vec::new(),
                        allow_duplicate: false,
                    }
                };
                let (events, until_ms) =
                    ((1..=count).map(occurrence).collect(), after_ms + count.max(1) * step);
                EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events }
            }
        }
    }

    /// Recreates a deleted topic, or pauses or resumes an existing one.
    fn open(&self, group: GroupId, topic: String, is_paused: bool, draw: &mut Draw) -> EventsCommand {
        let known = self.topics.get(&(group, topic.clone())).copied();
        let (id, revision, _) = known.unwrap_or((1, 0, false));
        // Sometimes use the id of the deleted topic, like a client that has not heard of the
        // deletion.
        let id = if draw.below(4) == 0 { id.max(2) - 1 } else { id };
        let config = TopicConfig { revision: revision + 1, is_paused, ..config(&topic) };
        EventsCommand::Open { topic, config, id }
    }

    /// Sometimes returns a deleted or paused topic, so that it is reopened.
    fn wants_opening(&self, group: GroupId, draw: &mut Draw) -> Option<String> {
        let mut known = self.topics.iter().filter(|((of, _), _)| *of == group);
        let ((_, topic), _) = known.find(|(_, (_, revision, pauses))| *revision == 0 || *pauses)?;
        (draw.below(4) == 0).then(|| topic.clone())
    }

    /// Pauses, resumes, seeks, alters or deletes a consumer group, or pauses or deletes a topic.
    /// Pauses are kept short.
    fn administer(&self, group: GroupId, draw: &mut Draw) -> EventsCommand {
        let paused = self.paused.iter().find(|(of, ..)| *of == group).filter(|_| draw.below(3) > 0);
        if let Some((_, topic, consumers)) = paused {
            return EventsCommand::PauseGroup {
                topic: topic.clone(),
                group: consumers.clone(),
                pauses: false,
            };
        }
        let (topic, consumers) = ((*draw.pick(&TOPICS)).to_owned(), (*draw.pick(&GROUPS)).to_owned());
        match draw.below(12) {
            10 => {
                let is_paused = draw.below(4) > 0;
                self.open(group, topic, is_paused, draw)
            }
            11 if draw.coin() => {
                let id = self.topics.get(&(group, topic.clone())).map_or(1, |(id, ..)| *id);
                EventsCommand::Close { topic, id }
            }
            0 | 1 => EventsCommand::PauseGroup { topic, group: consumers, pauses: draw.below(4) > 0 },
            2..=6 => {
                let to = match draw.below(5) {
                    0 => Start::Earliest,
                    1 => Start::Latest,
                    2 => Start::Since(self.some_time(group, draw)),
                    _ => Start::At(draw.below(400)),
                };
                EventsCommand::Seek { topic, group: consumers, to }
            }
            7 => {
                let attempts_max = Some(draw.between(2, u64::from(ATTEMPTS_MAX) + 1) as u32);
                let rest = Some(Nanos::from_millis(draw.between(50, 300)));
                let change = GroupChange { attempts_max, rest, ..GroupChange::default() };
                EventsCommand::AlterGroup { topic, group: consumers, change }
            }
            _ => EventsCommand::DeleteGroup { topic, group: consumers, force: draw.below(4) > 0 },
        }
    }

    /// Builds a compaction command. It relocates some scheduled or ready events and a schedule, and
    /// frees a finished event.
    fn carry(&mut self, group: GroupId, topic: String, draw: &mut Draw) -> EventsCommand {
        let place = (group, topic.clone());
        let accepted = self.accepted.get(&place).into_iter().flatten().filter(|_| draw.coin());
        let scheduled =
            accepted.map(|(due_ms, offset)| Holder::Scheduled { due_ms: *due_ms, offset: *offset });
        let mut holders: Vec<Holder> = scheduled.collect();
        holders.push(Holder::Ready { seq: draw.below(60) });
        let recurring = self.recurring.get(&place);
        holders.extend(recurring.map(|(revision, _)| Holder::Recurring { schedule: 1, revision: *revision }));
        let id = self.topics.get(&place).map_or(1, |(id, ..)| *id);
        let carried = |holder| {
            let event = self.new_event(group, draw);
            Carried { holder, accepted_at: Timestamp::default(), event }
        };
        let events = holders.into_iter().map(carried).collect();
        EventsCommand::Carry { topic, id, events, ended: vec![draw.below(60)] }
    }

    /// Redrives or discards some dead letters, plus one position that may not be a dead letter.
    fn revive(&mut self, group: GroupId, topic: String, draw: &mut Draw) -> EventsCommand {
        let consumers = (*draw.pick(&GROUPS)).to_owned();
        let dead = self.dead.entry((group, topic.clone(), consumers.clone())).or_default();
        let mut letters: Vec<u64> = (0..LETTERS).filter_map(|_| dead.pop_first()).collect();
        letters.push(draw.below(60));
        if draw.below(4) > 0 {
            EventsCommand::Redrive { topic, group: consumers, letters }
        } else {
            EventsCommand::Discard { topic, group: consumers, letters }
        }
    }

    fn settle(&mut self, group: GroupId, member: MemberId, draw: &mut Draw) -> EventsCommand {
        let (topic, consumers) = (topic_of(member), group_of(member));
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
        EventsCommand::Settle { topic, group: consumers, member, settlements, after }
    }

    /// Forwards a member's deliveries to the second topic, and settles those known to have arrived.
    /// A retry uses a new message id, so only its source identifies it as a duplicate.
    fn forward(&mut self, group: GroupId, member: MemberId, draw: &mut Draw) -> EventsCommand {
        let topic = topic_of(member);
        let known = self.members.entry((group, member)).or_default();
        let open = known.open.iter().map(|(grant, (_, attempt))| (*grant, *attempt));
        let (arrived, waiting): (Vec<_>, Vec<_>) = open.partition(|(grant, _)| known.arrived.contains(grant));
        if waiting.is_empty() || !arrived.is_empty() && draw.coin() {
            let ends = |(GrantId { op: granted, seq }, attempt)| {
                let disposition = Disposition::Ack;
                Settlement { seq, attempt, granted, disposition }
            };
            let settlements = arrived.into_iter().map(ends).collect();
            let after = Some(known.open.last_key_value().map(|(grant, _)| *grant).unwrap_or_default());
            return EventsCommand::Settle { topic, group: ONWARD.to_owned(), member, settlements, after };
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
        EventsCommand::Forward { topic: TOPICS[1].to_owned(), source, settled, events }
    }

    /// Returns a session's member id, which changes with each client id. Some members of the first
    /// topic are forwarders.
    fn member_of(&self, asking: Asking) -> MemberId {
        let member = MemberId(u128::from(asking.client) << 32 | u128::from(asking.life));
        let is_chosen = is_chosen(u64::from(asking.client), self.model.forward_ppm);
        if is_chosen && topic_of(member) == TOPICS[0] { MemberId(member.0 | FORWARDS) } else { member }
    }

    /// Attaches a member. With zero credits it stays a member but gets no deliveries.
    fn attach(&self, (member, credits): (MemberId, u32), draw: &mut Draw) -> EventsCommand {
        let (group, options) = (group_of(member), self.options(member, draw));
        let lease = Nanos::from_millis(draw.between(1000, 5000));
        let (topic, insists) = (topic_of(member), draw.coin());
        EventsCommand::Attach { topic, group, options, insists, member, credits, lease }
    }

    fn claim(&self, member: MemberId, draw: &mut Draw) -> EventsCommand {
        let (group, options) = (group_of(member), self.options(member, draw));
        let (count, lease) = (draw.between(1, u64::from(CREDITS)) as u32, Nanos::from_millis(5000));
        let (topic, insists) = (topic_of(member), draw.coin());
        EventsCommand::Claim { topic, group, options, insists, member, count, lease }
    }

    fn options(&self, member: MemberId, draw: &mut Draw) -> GroupOptions {
        GroupOptions {
            mode: if group_of(member) == GROUPS[1] { Mode::Ordered } else { Mode::Shared },
            start: *draw.pick(&[Start::Earliest, Start::Latest]),
            ack_timeout: Nanos::from_nanos(self.model.ack_timeout_ns),
            attempts_max: if forwards(member) { 0 } else { ATTEMPTS_MAX },
            rest: Nanos::from_millis(100),
            rest_max: Nanos::from_millis(1000),
            filter: Vec::new(),
        }
    }
}

/// Draws the consumer groups that had finished an event before its backup.
fn endings(draw: &mut Draw) -> Vec<Ending> {
    let mut ending = |group: &&str| {
        let letter =
            DeadLetter { attempts: 1, at: Timestamp::default(), why: "before the backup".to_owned() };
        let dead = (draw.below(4) == 0).then_some(letter);
        draw.coin().then(|| Ending { group: (*group).to_owned(), dead })
    };
    GROUPS.iter().filter_map(&mut ending).collect()
}

fn falls(ppm: u32, draw: &mut Draw) -> bool {
    draw.below(1_000_000) < u64::from(ppm)
}

/// Draws a time in the past.
fn over(draw: &mut Draw) -> Due {
    Due::At(draw.below(1 << 40) as i64 - (1 << 40))
}

/// The first topic retains every unsettled event. The second deletes them by age and size.
fn config(topic: &str) -> TopicConfig {
    let expires = topic == TOPICS[1];
    TopicConfig {
        retain_age: expires.then_some(RETAIN_AGE),
        retain_bytes: expires.then_some(RETAIN_BYTES),
        expires_unsettled: expires,
        revision: 1,
        payload_bytes_max: PAYLOAD_BYTES_MAX as u32,
        dedup_window: Nanos::from_secs(5),
        kept_max: 10,
        dead_max: 20,
        ..TopicConfig::default()
    }
}

fn forwards(member: MemberId) -> bool {
    member.0 & FORWARDS > 0
}

/// Returns true if the client claims its deliveries instead of using credits.
fn pulls(asking: Asking) -> bool {
    (u64::from(asking.client) / 4 + u64::from(asking.life)).is_multiple_of(3)
}

fn topic_of(member: MemberId) -> String {
    TOPICS[(member.0 >> 33) as usize % TOPICS.len()].to_owned()
}

fn group_of(member: MemberId) -> String {
    let group = if forwards(member) { ONWARD } else { GROUPS[(member.0 >> 32) as usize % GROUPS.len()] };
    group.to_owned()
}

fn name(number: u64) -> EventName {
    EventName { partition_key: format!("p{}", number % 3), message_id: format!("m{number}") }
}

const TOPICS: [&str; 2] = ["orders", "mails"];
const GROUPS: [&str; 2] = ["shared", "ordered"];
/// The consumer group that forwards events from the first topic to the second.
const ONWARD: &str = "onward";
const FORWARDS: u128 = 1 << 100;
/// One publish in this many restores events from a backup.
const RESTORES_ONE_IN: u64 = 16;
/// One publish in this many restores message ids without their events.
const REMEMBERS_ONE_IN: u64 = 16;
/// The share of an attached member's requests that attach again.
const ATTACH_PPM: u32 = 30_000;
/// The share of a claiming member's requests that are claims.
const CLAIM_PPM: u32 = 250_000;
const REVIVE_PPM: u32 = 30_000;
const RETAIN_PPM: u32 = 5_000;
const CARRY_PPM: u32 = 10_000;
/// Number of accepted events per topic that are remembered for compaction.
const ACCEPTED_KNOWN: usize = 8;
const RECUR_PPM: u32 = 40_000;
const RECURRING: &str = "every-half-second";
const RECURRING_MS: u64 = 500;
/// Number of known dead letters per redrive or discard.
const LETTERS: usize = 4;
const ATTEMPTS_MAX: u32 = 4;
const NANOS_PER_MS: u64 = 1_000_000;
const PAYLOAD_BYTES_MAX: u64 = 600;
const RETAIN_AGE: Nanos = Nanos::from_secs(20);
const RETAIN_BYTES: u64 = 20_000;
/// The credits of each member.
pub(super) const CREDITS: u32 = 3;
