//! A user whose events wait for an endpoint's rate. Each batch has one key, so its backlog is in one partition.

use chronon_broker::api::{PublishBatch, Request, SetEndpoint};
use chronon_db::events::EventData;

use super::super::names::{CAMPAIGN, CAMPAIGN_URL};
use super::super::tuning;
use super::calls::{Caller, Turn};
use super::setup::{create, event};
use crate::config::BrokerSetup;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Campaign {
    /// The calls that remain of its set-up, last first. Each is repeated until it succeeds.
    preparations: Vec<Request>,
    rate: u32,
    batches: u32,
    /// `None` while a call is open, and in a run without this user.
    calls_at: Option<WorldTime>,
}

impl Campaign {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let rate = tuning::campaign_rate(setup);
        let endpoint = SetEndpoint {
            topic: CAMPAIGN.to_owned(),
            name: "gateway".to_owned(),
            target: CAMPAIGN_URL.to_owned(),
            attempts_max: Some(0),
            rate_per_s: rate,
            ..SetEndpoint::default()
        };
        Self {
            preparations: vec![endpoint.into(), create(CAMPAIGN, setup.spread_partitions(), 0)],
            rate: rate.unwrap_or_default(),
            batches: 0,
            calls_at: rate.map(|_| WorldTime::ZERO),
        }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let is_finished = turn.is_healed && turn.history.rates.has_reached_rate();
        if is_finished || self.calls_at.take_if(|at| *at <= turn.now).is_none() {
            return;
        }
        if let Some(request) = self.preparations.last() {
            return turn.call(Caller::Campaign, request.clone());
        }
        self.batches += 1;
        let most = u64::from(self.rate) * BATCH_SECONDS;
        let count = if turn.is_healed { most } else { *turn.draw.pick(&[1, 3, most / 2, most]) };
        let key = if turn.is_healed { 0 } else { turn.draw.below(6) };
        let keyed = |number| EventData {
            ordering_key: format!("list-{key}"),
            ..event(&format!("offer-{}-{number}", self.batches), 1)
        };
        let events = (0..count).map(|number| (CAMPAIGN.to_owned(), keyed(number))).collect();
        turn.call(Caller::Campaign, PublishBatch { events });
    }

    pub(super) fn ended(&mut self, is_ok: bool, turn: &mut Turn<'_>) {
        let was_preparing = !self.preparations.is_empty();
        self.preparations.pop_if(|_| is_ok);
        self.calls_at = Some(if was_preparing || !is_ok {
            turn.in_about(SECOND / 4)
        } else if turn.is_healed {
            turn.now.after(BATCH_SECONDS * SECOND)
        } else {
            turn.in_about(2 * SECOND)
        });
    }
}

/// The time that the largest batch takes at the rate.
const BATCH_SECONDS: u64 = 4;
