//! Subscribers and workers. Each has one call at a time, and calls again when it ends.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_broker::api::{Claim, Delivered, GroupRequest, Refused, Response, Settle, Subscribe};
use chronon_core::events::{Disposition, Settlement};

use super::super::names::{self, ORDERS, SHARED, SLOW, WORKERS};
use super::calls::{Caller, Turn};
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
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Habit {
    Fast,
    /// Buffers all that it is sent, works on one event at a time, and never renews a lease.
    Slow,
    Stuck,
    Vanishing,
    Worker,
}

impl Consumer {
    pub(super) fn all(setup: &BrokerSetup) -> Vec<Self> {
        let served = names::served_groups(setup).map(|(topic, group)| match (topic, group) {
            (ORDERS, SHARED) => (topic, group, Habit::Fast, setup.fast),
            (_, SLOW) => (topic, group, Habit::Slow, setup.slow),
            (_, WORKERS) => (topic, group, Habit::Worker, setup.workers),
            _ => (topic, group, Habit::Fast, 1),
        });
        let broken = [
            (ORDERS, SHARED, Habit::Stuck, setup.stuck),
            (ORDERS, SHARED, Habit::Vanishing, setup.vanishing),
        ];
        let of_kind = |(topic, group, habit, count): (_, _, _, u32)| {
            let (calls_at, busy_until) = (Some(WorldTime::ZERO), WorldTime::ZERO);
            vec![Self { topic, group, habit, calls_at, inbox: VecDeque::new(), busy_until }; count as usize]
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

    pub(super) fn receive(&mut self, deliveries: Vec<Delivered>, turn: &mut Turn<'_>) {
        let works = !matches!(self.habit, Habit::Stuck | Habit::Vanishing);
        deliveries.iter().for_each(|delivered| turn.history.delivered(delivered, works));
        if works {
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
        if let Ok(Response::Claim(deliveries)) = result {
            self.receive(deliveries, turn);
        }
    }

    fn call(&self, caller: Caller, turn: &mut Turn<'_>) {
        let (topic, group, options) = (self.topic.to_owned(), self.group.to_owned(), GroupRequest::default());
        let name = format!("{caller:?}");
        if self.habit == Habit::Worker {
            let (count, wait) = (*turn.draw.pick(&[1, 4, 16]), Duration::from_millis(turn.draw.below(3000)));
            return turn.call(caller, Claim { topic, group, options, worker: name, count, wait });
        }
        let subscribe = Subscribe {
            topic,
            group,
            partition_id: -1,
            options,
            subscription_id: if turn.draw.coin() { name } else { String::new() },
            credits: *turn.draw.pick(&[4, 16, 100]),
            deliveries_max: u64::MAX,
        };
        let patience_ns = if self.habit == Habit::Vanishing { turn.draw.below(3 * SECOND) } else { u64::MAX };
        turn.call_for(caller, subscribe.into(), patience_ns);
    }

    fn settle(&self, Delivered { membership, delivery, .. }: &Delivered, turn: &mut Turn<'_>) {
        let why = "simulated failure".to_owned();
        let disposition = match turn.draw.below(20) {
            _ if turn.is_healed || self.topic != ORDERS => Disposition::Ack,
            0 => Disposition::Nack { rest: None, why },
            1 => Disposition::Release,
            2 | 3 if self.habit == Habit::Worker => Disposition::Term { why },
            _ => Disposition::Ack,
        };
        let settlement = Settlement {
            seq: delivery.grant.seq,
            attempt: delivery.attempt,
            granted: delivery.grant.op,
            disposition,
        };
        turn.call(
            Caller::Settler,
            Settle { membership: (**membership).clone(), settlements: vec![settlement] },
        );
    }
}

/// The time that a slow subscriber needs for an event.
const SLOW_NS: u64 = 150 * MILLISECOND;
