//! Checks the posts of the whole cluster against the rates of their endpoints, from above and from below.

use std::collections::VecDeque;

use chronon_broker::io::Post;
use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::super::names::{CAMPAIGN_URL, RECEIVER};
use super::super::tuning;
use super::findings::Findings;
use crate::config::BrokerSetup;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(crate) struct Rates {
    /// The endpoints that have a rate, by their URLs.
    endpoints: SortedMap<&'static str, Limited>,
    /// The groups that each machine's broker takes its node to lead.
    led: Vec<Vec<u32>>,
    /// The time by which the brokers have divided the rates among the present leaders.
    divided_at: WorldTime,
    healed_at: Option<WorldTime>,
    /// The most posts of the campaign within [`SAMPLE_SECONDS`], after the faults.
    best_count: u64,
}

#[derive(Clone)]
struct Limited {
    rate: u64,
    /// The times of the posts of the last [`WINDOW_SECONDS`].
    posted_at: VecDeque<WorldTime>,
}

impl Rates {
    pub(super) fn new(setup: &BrokerSetup, machines: usize) -> Self {
        let (_, hook_rate) = tuning::hook(setup);
        let rates = [(RECEIVER, hook_rate), (CAMPAIGN_URL, tuning::campaign_rate(setup).unwrap_or_default())];
        let limited = |(url, rate)| (url, Limited { rate: u64::from(rate), posted_at: VecDeque::new() });
        Self {
            endpoints: rates.into_iter().filter(|(_, rate)| *rate > 0).map(limited).collect(),
            led: vec![Vec::new(); machines],
            divided_at: WorldTime::ZERO,
            healed_at: None,
            best_count: 0,
        }
    }

    pub(super) fn healed(&mut self, now: WorldTime) {
        self.healed_at = Some(now);
    }

    /// Records the groups that a broker has been told its node leads.
    pub(crate) fn leads(&mut self, now: WorldTime, machine: usize, groups: &[u32]) {
        if self.led[machine] != groups {
            self.led[machine] = groups.to_vec();
            self.divided_at = now.after(SECOND);
        }
    }

    pub(crate) fn posted(&mut self, now: WorldTime, post: &Post, findings: &mut Findings) {
        let Some(Limited { rate, posted_at }) = self.endpoints.get_mut(post.target.as_str()) else { return };
        while posted_at.pop_front_if(|at| now.since(*at) >= WINDOW_SECONDS * SECOND).is_some() {}
        posted_at.push_back(now);
        if let Some(healed_at) = self.healed_at.filter(|_| post.target == CAMPAIGN_URL) {
            let is_recent = |at: &&WorldTime| **at >= healed_at && now.since(**at) < SAMPLE_SECONDS * SECOND;
            self.best_count = self.best_count.max(posted_at.iter().filter(is_recent).count() as u64);
        }
        let claims: Vec<u32> = self.led.concat();
        // A deposed primary keeps its share until it learns of its successor.
        if claims.iter().collect::<SortedSet<_>>().len() < claims.len() {
            return;
        }
        let count = posted_at.iter().filter(|at| **at >= self.divided_at).count() as u64;
        let leaders = self.led.iter().filter(|groups| !groups.is_empty()).count() as u64;
        let most = *rate * (WINDOW_SECONDS + BURST_SECONDS) + leaders;
        findings.check("EndpointRate", count <= most, || {
            format!(
                "expected at most {most} posts of all nodes in {WINDOW_SECONDS} s at a rate of {rate}, but there \
                 were {count}"
            )
        });
    }

    /// Returns true once the campaign's backlog has been served near its rate, or if the run has none.
    pub(crate) fn has_reached_rate(&self) -> bool {
        let campaign = self.endpoints.get(CAMPAIGN_URL);
        campaign.is_none_or(|campaign| self.best_count * 100 >= campaign.rate * SAMPLE_SECONDS * NEAR_PERCENT)
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        let Some(Limited { rate, .. }) = self.endpoints.get(CAMPAIGN_URL) else { return };
        findings.check("EndpointRate", self.has_reached_rate(), || {
            format!(
                "expected a backlog to be posted at about {rate} a second after the faults, but no \
                 {SAMPLE_SECONDS} s had more than {} posts",
                self.best_count
            )
        });
    }
}

const WINDOW_SECONDS: u64 = 6;
/// The burst that the manual allows, as a time at the rate. Each leader may add one post.
const BURST_SECONDS: u64 = 1;
const SAMPLE_SECONDS: u64 = 3;
const NEAR_PERCENT: u64 = 90;
