//! Tenants, who make random calls with random credentials: none, a wrong one, or a token that is
//! new, expired, revoked or without the right.

use std::time::Duration;

use chronon_broker::api::{
    Administer, AlterTopic, Authorize, Claim, ConnectionId, Credential, Delivered, GroupRequest, LetterOrder,
    ListDead, ListScheduled, ListTokens, ListTopics, Publish, PublishBatch, Request, SetEndpoint, Subscribe,
    WhenFull,
};
use chronon_db::events::{Disposition, EventData};

use super::super::fields::settle;
use super::super::names::{self, TENANT_GROUPS, TENANT_TOPICS};
use super::calls::{Caller, Turn};
use super::setup::event;
use crate::config::BrokerSetup;
use crate::time::SECOND;

#[derive(Clone)]
pub(super) struct Tenants {
    is_active: bool,
    events: u64,
}

impl Tenants {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { is_active: setup.access, events: 0 }
    }

    /// Makes one call, and probes every node. The officer has begun to create `tokens` tokens.
    pub(super) fn tick(&mut self, tokens: u64, turn: &mut Turn<'_>) {
        if !self.is_active || turn.is_healed {
            return;
        }
        // Even a node that is cut off or has just started answers this call.
        for machine in 0..turn.machines {
            let probe =
                Authorize { method: String::new(), connection: ConnectionId(0), shows_cluster: false };
            let credential = credential(tokens, turn);
            turn.call_with(machine, (Caller::Tenant, credential), probe.into(), PATIENCE_NS);
        }
        let topic = (*turn.draw.pick(&TENANT_TOPICS)).to_owned();
        let group = (*turn.draw.pick(&TENANT_GROUPS)).to_owned();
        // The administrator keeps events coming, so that a stream that should have ended shows it.
        if turn.draw.below(5) == 0 {
            let publish = Publish { topic, event: self.next_event(turn), when_full: WhenFull::Refuse };
            return call(Credential::Token(names::admin_token()), publish.into(), turn);
        }
        let options = GroupRequest::default();
        let request = match turn.draw.below(13) {
            0 => Publish { topic, event: self.next_event(turn), when_full: WhenFull::Refuse }.into(),
            1 | 12 => {
                let mut events = TENANT_TOPICS.map(|topic| (topic.to_owned(), self.next_event(turn)));
                events.rotate_left(usize::from(topic != TENANT_TOPICS[0]));
                PublishBatch { events: events.into_iter().collect() }.into()
            }
            2..=4 => {
                let subscription_id = String::new();
                let credits = 100;
                let deliveries_max = u64::MAX;
                Subscribe {
                    topic,
                    group,
                    partition_id: -1,
                    options,
                    subscription_id,
                    credits,
                    deliveries_max,
                    worker: String::new(),
                }
                .into()
            }
            5 => Claim { topic, group, options, worker: "tenant".to_owned(), count: 1, wait: Duration::ZERO }
                .into(),
            6 => ListScheduled { topic, limit: 1, page: String::new() }.into(),
            7 => {
                ListDead { topic, group, limit: 1, page: String::new(), order: LetterOrder::Position }.into()
            }
            8 => AlterTopic { topic, dead_max: Some(100), ..AlterTopic::default() }.into(),
            9 => {
                let (topic, target) = (TENANT_TOPICS[0].to_owned(), format!("topic:{}", TENANT_TOPICS[1]));
                SetEndpoint { topic, name: "forward".to_owned(), target, ..SetEndpoint::default() }.into()
            }
            10 => ListTopics.into(),
            _ if turn.draw.coin() => Administer { client: String::new(), is_certified: false }.into(),
            _ => ListTokens.into(),
        };
        call(credential(tokens, turn), request, turn);
    }

    /// Acknowledges deliveries, each with any credential.
    pub(super) fn receive(&self, deliveries: &[Delivered], tokens: u64, turn: &mut Turn<'_>) {
        for delivered in deliveries {
            call(credential(tokens, turn), settle(delivered, Disposition::Ack), turn);
        }
    }

    fn next_event(&mut self, turn: &Turn<'_>) -> EventData {
        self.events += 1;
        event(&format!("private-{}", self.events), turn.wall_ms)
    }
}

fn credential(tokens: u64, turn: &mut Turn<'_>) -> Credential {
    let number = match turn.draw.below(8) {
        0 => return Credential::None,
        // It may be the token that does not exist yet.
        1 | 2 => turn.draw.below(tokens + 1),
        3 => tokens.saturating_sub(1),
        _ => tokens.saturating_sub(turn.draw.between(1, 6)),
    };
    Credential::Token(names::tenant_token(number))
}

fn call(credential: Credential, request: Request, turn: &mut Turn<'_>) {
    let machine = turn.some_machine();
    turn.call_with(machine, (Caller::Tenant, credential), request, PATIENCE_NS);
}

/// Longer than a token lasts together with the time in which its streams must end.
const PATIENCE_NS: u64 = 8 * SECOND;
