//! Subscribers and workers. Each has one call at a time, and calls again when it ends.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_broker::api::{
    Claim, Claimed, Delivered, GroupRequest, Refused, Response, Subscribe, WatchEvent,
};
use chronon_db::events::Disposition;

use super::super::fields::settle;
use super::super::names::{self, FILTERED, ORDERS, SHARED, SLOW, WORKERS};
use super::calls::{Caller, TIMEOUT_NS, Turn};
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Consumer {
    topic: &'static str,
    group: &'static str,
    habit: Habit,
    /// The time of the next call, or `None` while one is open.
    calls_at: Option<WorldTime>,
    inbox: VecDeque<Delivered>,
    busy_until: WorldTime,
    /// The machine that it settles at, unless it uses a load balancer. It need not be that of its stream.
    settles_at: Option<usize>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Habit {
    Fast,
    /// Buffers all that it is sent, works on one event at a time, and never renews a lease.
    Slow,
    Stuck,
    Vanishing,
    Worker,
    /// Claims at some times, and subscribes for a while at others.
    Mixed,
}

impl Consumer {
    pub(super) fn all(setup: &BrokerSetup) -> Vec<Self> {
        let served = names::served_groups(setup).map(|(topic, group)| match (topic, group) {
            (ORDERS, SHARED) => (topic, group, Habit::Fast, setup.fast),
            (_, SLOW) => (topic, group, Habit::Slow, setup.slow),
            (_, WORKERS) => (topic, group, Habit::Worker, setup.workers),
            (_, FILTERED) if setup.tuning.is_multiple_of(2) => (topic, group, Habit::Mixed, 1),
            _ => (topic, group, Habit::Fast, 1),
        });
        let broken = [
            (ORDERS, SHARED, Habit::Stuck, setup.stuck),
            (ORDERS, SHARED, Habit::Vanishing, setup.vanishing),
        ];
        let of_kind = |(topic, group, habit, count): (_, _, _, u32)| {
            let calls_at = Some(WorldTime::ZERO);
            let busy_until = WorldTime::ZERO;
            let inbox = VecDeque::new();
            vec![Self { topic, group, habit, calls_at, inbox, busy_until, settles_at: None }; count as usize]
        };
        served.chain(broken).flat_map(of_kind).collect()
    }

    pub(super) fn reads(&self) -> bool {
        self.habit != Habit::Stuck
    }

    pub(super) fn tick(&mut self, caller: Caller, turn: &mut Turn<'_>) {
        while turn.now >= self.busy_until
            && let Some(delivered) = self.inbox.pop_front()
        {
            self.settle(&delivered, turn);
            if self.habit == Habit::Slow {
                self.busy_until = turn.now.after(SLOW_NS);
            }
        }
        if self.calls_at.take_if(|at| *at <= turn.now).is_some() {
            self.call(caller, turn);
        }
    }

    pub(super) fn receive(&mut self, deliveries: Vec<Delivered>) {
        if !matches!(self.habit, Habit::Stuck | Habit::Vanishing) {
            self.inbox.extend(deliveries);
        }
    }

    pub(super) fn ended(&mut self, result: Result<Response, Refused>, turn: &mut Turn<'_>) {
        let pause_ns = match (self.habit, &result) {
            (Habit::Stuck | Habit::Vanishing, _) => 3 * SECOND,
            (_, Ok(_)) => 0,
            (_, Err(_)) => 300 * MILLISECOND,
        };
        self.calls_at = Some(turn.in_about(pause_ns));
        if let Ok(Response::Claim(Claimed { deliveries, .. })) = result {
            self.receive(deliveries);
        }
    }

    fn call(&mut self, caller: Caller, turn: &mut Turn<'_>) {
        let topic = self.topic.to_owned();
        let group = self.group.to_owned();
        let options = GroupRequest::default();
        let name = format!("{caller:?}");
        if self.habit == Habit::Worker || self.habit == Habit::Mixed && turn.draw.below(4) > 0 {
            let count = *turn.draw.pick(&[1, 4, 16]);
            let wait = Duration::from_millis(turn.draw.below(3000));
            let claim = Claim { topic, group, options, worker: name, count, wait };
            if !turn.is_healed && turn.draw.below(8) == 0 {
                let patience_ns = turn.draw.below(200 * MILLISECOND);
                return turn.call_for(caller, claim.into(), patience_ns);
            }
            return turn.call(caller, claim);
        }
        // Each new stream brings a whole window, which would pile up beyond the length of a run.
        self.inbox.truncate(LEFT_OVER_MAX);
        let is_brief = matches!(self.habit, Habit::Vanishing | Habit::Mixed);
        let credits = *turn.draw.pick(&[1, 4, 16, 100, 100]);
        let deliveries_max = if is_brief { *turn.draw.pick(&[2, u64::MAX]) } else { u64::MAX };
        let subscribe = Subscribe {
            topic,
            group,
            partition_id: -1,
            options,
            subscription_id: if turn.draw.coin() { name } else { String::new() },
            credits,
            deliveries_max,
            worker: String::new(),
        };
        let patience_ns = if is_brief { turn.draw.below(3 * SECOND) } else { u64::MAX };
        let machine = turn.some_machine();
        let home = turn.serving_machine(machine);
        self.settles_at = *turn.draw.pick(&[None, Some(home), Some((home + 1) % turn.machines)]);
        turn.call_at(machine, caller, subscribe.into(), patience_ns);
    }

    fn settle(&mut self, delivered: &Delivered, turn: &mut Turn<'_>) {
        let why = "simulated failure".to_owned();
        let disposition = match turn.draw.below(20) {
            _ if turn.is_healed || self.topic != ORDERS => Disposition::Ack,
            0 => Disposition::Nack { rest: None, why },
            1 => Disposition::Release,
            // A dead letter that has expired cannot be redriven.
            2 | 3 if self.habit == Habit::Worker && delivered.event.expires.is_none() => {
                Disposition::Term { why }
            }
            4 if self.habit != Habit::Slow => Disposition::InProgress,
            _ => Disposition::Ack,
        };
        if disposition == Disposition::InProgress {
            self.inbox.push_back(delivered.clone());
        }
        let machine = self.settles_at.unwrap_or_else(|| turn.some_machine());
        turn.call_at(machine, Caller::Nobody, settle(delivered, disposition), TIMEOUT_NS);
        // A broker may combine this settlement with those of the events that the filter drops.
        if self.group == FILTERED && turn.draw.coin() {
            turn.call(
                Caller::Nobody,
                WatchEvent { topic: ORDERS.to_owned(), event: delivered.event.name.clone() },
            );
        }
    }
}

/// The deliveries of earlier streams that a subscriber keeps when it subscribes again.
const LEFT_OVER_MAX: usize = 100;
/// The time that a slow subscriber needs for an event.
const SLOW_NS: u64 = 150 * MILLISECOND;
