//! The subscribers that stay for long, while the generator's other calls change their topics and consumer groups.
//!
//! After the faults, nobody else consumes for a resident's group, so a stalled subscription leaves events unfinished.

use std::collections::VecDeque;

use chronon_broker::api::{CallId, Delivered, GroupRequest, Request, Settle, Subscribe};
use chronon_db::events::Disposition;

use super::super::fields::settlement;
use super::super::names::MIX_TOPICS;
use super::scene::Scene;
use super::{Generator, Moment, PATIENCE_NS, Planned, consumers};
use crate::config::GeneratorSetup;
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Resident {
    topic: &'static str,
    group: String,
    habit: Habit,
    presence: Presence,
    inbox: VecDeque<Delivered>,
    busy_until: WorldTime,
    /// The machine that it settles at, unless it uses a load balancer. It need not be that of its stream.
    settles_at: Option<usize>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Habit {
    Prompt,
    /// Buffers all that it is sent, works on one event at a time, and never renews a lease.
    Slow,
    /// Never reads its stream.
    Stuck,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Presence {
    /// It subscribes again at this time.
    Away(WorldTime),
    Subscribed(CallId),
}

impl Resident {
    fn new(topic: &'static str) -> Self {
        Self {
            topic,
            group: String::new(),
            habit: Habit::Prompt,
            presence: Presence::Away(WorldTime::ZERO),
            inbox: VecDeque::new(),
            busy_until: WorldTime::ZERO,
            settles_at: None,
        }
    }

    fn is_due(&self, now: WorldTime) -> bool {
        matches!(self.presence, Presence::Away(until) if until <= now)
    }

    pub(super) fn holds(&self, call: CallId) -> bool {
        self.presence == Presence::Subscribed(call)
    }

    pub(super) fn reads(&self) -> bool {
        self.habit != Habit::Stuck
    }

    /// Returns true if the resident makes this call of the sweep needless.
    pub(super) fn replaces(&self, chore: &Request) -> bool {
        self.reads()
            && matches!(chore, Request::Claim(claim) if claim.topic == self.topic && claim.group == self.group)
    }

    /// Draws a habit and a subscription under faults. Returns it with the time after which it is cancelled.
    fn move_in(&mut self, scene: &mut Scene<'_>) -> Option<(Subscribe, u64)> {
        let drawn = consumers::subscribe(scene)?;
        // In the steady period, the model excuses the whole group of a subscriber that lags.
        let habits: &[Habit] = if scene.is_steady { &HABITS[..1] } else { &HABITS };
        self.habit = *scene.draw.pick(habits);
        self.group.clone_from(&drawn.group);
        let machine = scene.draw.below(scene.nodes.len() as u64) as usize;
        self.settles_at = (!scene.one_in(3)).then_some(machine);
        let stay_ns = if self.reads() { STAY_NS_MAX } else { STAY_NS_MAX / 4 };
        Some((self.subscription(drawn.options, scene.draw), scene.draw.below(stay_ns)))
    }

    /// Draws a subscription to its last group after the faults, which is never cancelled.
    fn come_back(&mut self, draw: &mut Draw) -> Option<(Subscribe, u64)> {
        let has_work = self.reads() && !self.group.is_empty();
        has_work.then(|| (self.subscription(GroupRequest::default(), draw), u64::MAX))
    }

    pub(super) fn subscribed(&mut self, call: CallId) {
        self.presence = Presence::Subscribed(call);
    }

    pub(super) fn leave(&mut self, now: WorldTime) {
        self.presence = Presence::Away(now.after(ABSENCE_NS));
    }

    pub(super) fn receive(&mut self, deliveries: &[Delivered]) {
        if self.reads() {
            self.inbox.extend(deliveries.iter().cloned());
        }
    }

    /// Returns the settlement of the next deliveries that it has finished by `now`, and its machine if that is fixed.
    fn settle(
        &mut self,
        now: WorldTime,
        is_healed: bool,
        draw: &mut Draw,
    ) -> Option<(Settle, Option<usize>)> {
        let first = self.inbox.pop_front_if(|_| now >= self.busy_until)?;
        let mut settlements = vec![settlement(&first, disposition(is_healed, draw))];
        if self.habit == Habit::Slow {
            self.busy_until = now.after(SLOW_NS);
        } else {
            while let Some(next) = self.inbox.pop_front_if(|next| next.membership == first.membership) {
                settlements.push(settlement(&next, disposition(is_healed, draw)));
            }
        }
        let membership = (*first.membership).clone();
        Some((Settle { membership, settlements, reports: Vec::new() }, self.settles_at))
    }

    fn subscription(&mut self, options: GroupRequest, draw: &mut Draw) -> Subscribe {
        // Each new stream brings a whole window, which would pile up beyond the length of a run.
        self.inbox.truncate(LEFT_OVER_MAX);
        Subscribe {
            topic: self.topic.to_owned(),
            group: self.group.clone(),
            partition_id: -1,
            options,
            subscription_id: if draw.coin() { "resident".to_owned() } else { String::new() },
            credits: *draw.pick(&[1, 4, 16, 100, 100]),
            deliveries_max: u64::MAX,
            worker: String::new(),
        }
    }
}

impl Generator {
    /// Lets each resident settle what it has finished, and subscribe if it is away.
    pub(super) fn call_for_residents(&mut self, moment: &mut Moment<'_>) -> Vec<Planned> {
        let Some(randomness) = self.randomness else { return Vec::new() };
        let mut calls = Vec::new();
        let is_awaited = |topic: &&str| self.memory.seeks_restore() && self.is_restoring(topic);
        let awaited: Vec<&str> = MIX_TOPICS.into_iter().filter(is_awaited).collect();
        for (index, resident) in self.residents.iter_mut().enumerate() {
            let mut draw = randomness.draw(Purpose::Workload, moment.now.as_nanos(), &[3, index as u64]);
            let topic = resident.topic;
            let mut plan = |request, patience_ns, machine: Option<usize>, draw: &mut Draw| {
                let machine = machine.unwrap_or_else(|| draw.below(self.nodes.len() as u64) as usize);
                let planned = Planned::by_admin(request, machine, topic, draw.clone());
                calls.push(Planned { patience_ns, resident: Some(index), ..planned });
            };
            while let Some((settle, machine)) = resident.settle(moment.now, moment.is_healed, &mut draw) {
                plan(settle.into(), PATIENCE_NS, machine, &mut draw);
            }
            if !resident.is_due(moment.now) || moment.logs.catalog().topic(topic).is_none() {
                continue;
            }
            // A resident that comes back at once would create its group first, and stop nearly every restore.
            if awaited.contains(&topic) {
                continue;
            }
            let subscription = if moment.is_healed {
                resident.come_back(&mut draw)
            } else {
                resident.move_in(&mut Scene {
                    draw: &mut draw,
                    wall_ms: moment.wall_ms,
                    logs: moment.logs,
                    memory: &mut self.memory,
                    focus: topic,
                    nodes: &self.nodes,
                    has_officer: self.has_officer,
                    is_steady: moment.is_steady,
                })
            };
            if let Some((subscribe, patience_ns)) = subscription {
                plan(subscribe.into(), patience_ns, None, &mut draw);
            }
        }
        calls
    }
}

/// Returns two or three residents, who may share a topic.
pub(super) fn residents_of(setup: &GeneratorSetup) -> Vec<Resident> {
    if !setup.habits || setup.without.iter().any(|name| name == "Subscribe") {
        return Vec::new();
    }
    let mut draw = Randomness::new(setup.mix.into(), 0).draw(Purpose::Config, 0, &[1]);
    (0..draw.between(2, 3)).map(|_| Resident::new(draw.pick::<&str>(&MIX_TOPICS))).collect()
}

fn disposition(is_healed: bool, draw: &mut Draw) -> Disposition {
    let why = "no ink".to_owned();
    match draw.below(20) {
        _ if is_healed => Disposition::Ack,
        0 => Disposition::Nack { rest: None, why },
        1 => Disposition::Release,
        2 => Disposition::Term { why },
        _ => Disposition::Ack,
    }
}

const HABITS: [Habit; 5] = [Habit::Prompt, Habit::Prompt, Habit::Slow, Habit::Slow, Habit::Stuck];
const STAY_NS_MAX: u64 = 20 * SECOND;
const ABSENCE_NS: u64 = 500 * MILLISECOND;
/// The deliveries of earlier streams that a resident keeps when it subscribes again.
const LEFT_OVER_MAX: usize = 100;
/// The time that a slow resident needs for an event.
const SLOW_NS: u64 = 150 * MILLISECOND;
