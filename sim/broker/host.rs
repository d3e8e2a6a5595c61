//! One broker process. It tracks the broker's calls and posts as a driver does, and checks the
//! promises that concern a single process.

use std::collections::BTreeMap;

use chronon_broker::api::{CallId, Item, Response};
use chronon_broker::config::Config;
use chronon_broker::io::{Effect, Input, PostOutcome};
use chronon_broker::{Broker, NoEventGroups};
use chronon_core::types::{Monotonic, Now};

use super::history::Findings;
use crate::time::{SECOND, WorldTime};

/// A running broker.
#[derive(Clone)]
pub(crate) struct Host {
    broker: Broker,
    /// The inputs that arrived while the process was paused.
    pub held: Vec<Input>,
    /// The time of the earliest timeout on the agenda.
    pub timer: Option<WorldTime>,
    /// The bytes of each call that the driver has not returned.
    unwritten: BTreeMap<CallId, usize>,
    responses_max: usize,
    posts: usize,
    posts_max: usize,
    /// The groups that the node leads.
    led: Vec<u32>,
    /// The last time at which `led` or the serving state changed. Either may restart an endpoint.
    changed_at: u64,
    /// The end of the rest that the receiver has asked for, on the monotonic clock.
    rests_until: Option<u64>,
}

impl Host {
    pub(crate) fn new(config: Config, entropy: [u8; 32]) -> Result<Self, NoEventGroups> {
        Ok(Self {
            responses_max: config.buffers.responses,
            posts_max: config.limits.posts,
            broker: Broker::new(config, entropy)?,
            held: Vec::new(),
            timer: None,
            unwritten: BTreeMap::new(),
            posts: 0,
            led: Vec::new(),
            changed_at: 0,
            rests_until: None,
        })
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.broker.deadline()
    }

    /// Feeds one input, and returns the effects.
    pub(crate) fn step(&mut self, now: Now, input: Input, findings: &mut Findings) -> Vec<Effect> {
        let at = now.monotonic.as_nanos();
        self.see_input(at, &input);
        let mut effects = Vec::new();
        self.broker.step(now, input, &mut effects);
        effects.iter().for_each(|effect| self.see_effect(at, effect, findings));
        effects
    }

    fn see_input(&mut self, at: u64, input: &Input) {
        match input {
            Input::Consumed { call, bytes } => {
                self.unwritten.entry(*call).and_modify(|unwritten| *unwritten -= bytes);
                self.unwritten.retain(|_, unwritten| *unwritten > 0);
            }
            Input::Posted { outcome, .. } => {
                self.posts -= 1;
                if let PostOutcome::Failed { retry_after, .. } = outcome
                    && !retry_after.is_zero()
                    && !self.led.is_empty()
                    && at > self.changed_at + RESTART_NS
                {
                    self.rests_until = self.rests_until.max(Some(at + retry_after.as_nanos() as u64));
                }
            }
            Input::Status(status) => {
                let led = status.report.groups.iter().filter(|group| group.role == "primary");
                let led: Vec<u32> = led.map(|group| group.group).collect();
                if led != self.led {
                    (self.led, self.changed_at, self.rests_until) = (led, at, None);
                }
            }
            _ => {}
        }
    }

    fn see_effect(&mut self, at: u64, effect: &Effect, findings: &mut Findings) {
        match effect {
            Effect::Item { call, item: Item::Deliveries(deliveries), bytes }
            | Effect::Respond { call, result: Ok(Response::Claim(deliveries)), bytes } => {
                let payloads: usize = deliveries.iter().map(|of| of.event.payload.as_slice().len()).sum();
                findings.check("BuffersBounded", payloads <= *bytes, || {
                    format!(
                        "expected {payloads} bytes of payloads to count against the budget, but {bytes} do"
                    )
                });
                self.buffer(*call, *bytes, deliveries.len() > 1, findings);
            }
            Effect::Item { call, bytes, .. } | Effect::Respond { call, bytes, .. } => {
                self.buffer(*call, *bytes, false, findings);
            }
            Effect::Post { .. } => {
                self.posts += 1;
                let (posts, max) = (self.posts, self.posts_max);
                findings.check("BuffersBounded", posts <= max, || {
                    format!("expected at most {max} posts in flight, but there are {posts}")
                });
                if let Some(until) = self.rests_until.take() {
                    findings.check("RetryAfterRests", at >= until, || {
                        format!(
                            "expected no post during `Retry-After`, but one was sent {} ns early",
                            until - at
                        )
                    });
                }
            }
            Effect::Serving(_) => (self.changed_at, self.rests_until) = (at, None),
            _ => {}
        }
    }

    /// Adds unwritten bytes. One event may exceed the budget if nothing else is buffered.
    fn buffer(&mut self, call: CallId, bytes: usize, has_several: bool, findings: &mut Findings) {
        if bytes == 0 {
            return;
        }
        *self.unwritten.entry(call).or_default() += bytes;
        let (total, max) = (self.unwritten.values().sum::<usize>(), self.responses_max);
        findings.check("BuffersBounded", total <= max || total == bytes && !has_several, || {
            format!("expected at most {max} unwritten bytes of responses, but there are {total}")
        });
    }
}

/// An upper bound on the time that a broker takes to restart its endpoints after a change.
const RESTART_NS: u64 = 2 * SECOND;
