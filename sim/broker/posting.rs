//! Checks the posts of one broker process against its own limits, and against those of each endpoint.

use std::collections::VecDeque;

use chronon_broker::config::Config;
use chronon_broker::io::{Post, PostId, PostOutcome};
use chronon_core::collections::sorted::SortedMap;

use super::history::Findings;
use super::names::RECEIVER;
use crate::time::{MILLISECOND, SECOND};

/// All times are on the process's monotonic clock.
#[derive(Clone)]
pub(crate) struct Posting {
    /// The time of the broker's current step.
    pub(super) now: u64,
    in_flight: SortedMap<PostId, InFlight>,
    posts_max: usize,
    /// One endpoint's part of the budget for posts.
    bytes_max: usize,
    /// The endpoints with known limits, by their URLs.
    endpoints: SortedMap<String, Pace>,
    /// The last time at which the node's leadership or serving state changed. Either may restart an endpoint.
    changed_at: u64,
}

/// The settings of an endpoint that have never changed.
#[derive(Clone, Copy)]
pub(crate) struct EndpointLimits {
    pub concurrency: u32,
    /// Zero for no limit.
    pub rate: u32,
}

#[derive(Clone)]
struct InFlight {
    url: String,
    /// A lower bound on its size.
    bytes: usize,
}

#[derive(Clone, Default)]
struct Pace {
    /// The times of the last second's posts.
    posted_at: VecDeque<u64>,
    /// The end of the rest that the receiver has asked for, and the invariant that requires it.
    rests_until: Option<(u64, &'static str)>,
}

impl Posting {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            now: 0,
            in_flight: SortedMap::new(),
            posts_max: config.limits.posts,
            bytes_max: config.buffers.posts / 8,
            endpoints: SortedMap::new(),
            changed_at: 0,
        }
    }

    pub(super) fn note_restart(&mut self) {
        self.changed_at = self.now;
        self.endpoints.clear();
    }

    pub(super) fn answered(&mut self, id: PostId, outcome: &PostOutcome, is_leader: bool) {
        let Some(InFlight { url, .. }) = self.in_flight.remove(&id) else { return };
        let rest = match outcome {
            PostOutcome::Failed { retry_after, .. } if !retry_after.is_zero() => {
                Some((self.now + retry_after.as_nanos() as u64, "RetryAfterRests"))
            }
            // The generator may resume its endpoints at any time.
            PostOutcome::Rejected { status: 410, .. } if url == RECEIVER => {
                Some((self.now + GONE_NS, "GonePauses"))
            }
            _ => None,
        };
        if is_leader && self.now > self.changed_at + RESTART_NS {
            let pace = self.endpoints.entry(url).or_default();
            pace.rests_until = pace.rests_until.max(rest);
        }
    }

    pub(crate) fn sent(
        &mut self,
        id: PostId,
        post: &Post,
        limits: Option<EndpointLimits>,
        findings: &mut Findings,
    ) {
        let bytes = post.body.len() + EVENT_BYTES_MIN;
        self.in_flight.insert(id, InFlight { url: post.target.clone(), bytes });
        let count = self.in_flight.len();
        findings.check("BuffersBounded", count <= self.posts_max, || {
            format!("expected at most {} posts in flight, but there are {count}", self.posts_max)
        });
        if let Some(limits) = limits {
            self.check_pace(&post.target, limits.rate, findings);
            self.check_load(id, limits.concurrency, findings);
        }
    }

    fn is_settled(&self) -> bool {
        self.now > self.changed_at + RESTART_NS + SECOND
    }

    fn check_pace(&mut self, url: &str, rate: u32, findings: &mut Findings) {
        let now = self.now;
        let is_judged = self.is_settled();
        let pace = self.endpoints.entry(url.to_owned()).or_default();
        if let Some((until, invariant)) = pace.rests_until.take() {
            findings.check(invariant, now >= until, || {
                format!("expected no post while {url} rests, but one was sent {} ns early", until - now)
            });
        }
        while pace.posted_at.pop_front_if(|earlier| *earlier + SECOND <= now).is_some() {}
        pace.posted_at.push_back(now);
        if is_judged && rate > 0 {
            let count = pace.posted_at.len() as u32;
            // The token bucket holds a tenth of a second. `Rates` judges the sum over all nodes.
            findings.check("EndpointLimits", count <= rate + rate / 10 + 1, || {
                format!("expected at most {rate} posts a second to {url}, but there were {count}")
            });
        }
    }

    fn check_load(&self, id: PostId, concurrency: u32, findings: &mut Findings) {
        if !self.is_settled() {
            return;
        }
        let InFlight { url, .. } = &self.in_flight[&id];
        let posts: Vec<&InFlight> = self.in_flight.values().filter(|post| post.url == *url).collect();
        let bytes: usize = posts.iter().map(|post| post.bytes).sum();
        findings.check("BuffersBounded", posts.len() == 1 || bytes <= self.bytes_max, || {
            format!("expected at most {} bytes in the posts to {url}, but there are {bytes}", self.bytes_max)
        });
        let count = posts.len() as u32;
        findings.check("EndpointLimits", count <= concurrency, || {
            format!("expected at most {concurrency} posts to {url} at once, but there are {count}")
        });
    }
}

/// The size of an event without its texts.
const EVENT_BYTES_MIN: usize = 54;
/// An upper bound on the time that a broker takes to restart its endpoints after a change.
const RESTART_NS: u64 = 2 * SECOND;
/// A lower bound on the time for which a broker posts nothing after a 410.
const GONE_NS: u64 = 250 * MILLISECOND;
