//! One broker process. It tracks the broker's calls and posts as a driver does, and checks the
//! promises that concern a single process.

use chronon_broker::api::{CallId, Claimed, Item, Publish, Request, Response, WhenFull, event_bytes};
use chronon_broker::config::Config;
use chronon_broker::io::{Effect, Input, PostOutcome};
use chronon_broker::report::{EndpointChange, Report};
use chronon_broker::{Broker, NoEventGroups};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Role;
use chronon_core::types::{Monotonic, Now};

use super::history::Findings;
use super::posting::Posting;
use super::reports::Reports;
use super::silences::Silences;
use crate::config::BrokerSetup;
use crate::time::WorldTime;

/// A running broker.
#[derive(Clone)]
pub(crate) struct Host {
    pub broker: Broker,
    /// The inputs that arrived while the process was paused.
    pub held: Vec<Input>,
    /// The time of the earliest timeout on the agenda.
    pub timer: Option<WorldTime>,
    /// The bytes of each call that the driver has not returned.
    unwritten: SortedMap<CallId, usize>,
    responses_max: usize,
    window: usize,
    page_bytes: usize,
    /// The bytes of each publish that the broker has neither refused nor answered.
    publishes: SortedMap<CallId, usize>,
    publish_bytes_max: usize,
    pub posting: Posting,
    /// True once the process has been told to shut down.
    pub is_draining: bool,
    /// The groups that the node leads.
    led: Vec<u32>,
    silences: Option<Silences>,
    reports: Reports,
}

impl Host {
    pub(crate) fn new(setup: &BrokerSetup, config: Config, entropy: [u8; 32]) -> Result<Self, NoEventGroups> {
        Ok(Self {
            responses_max: config.buffers.responses,
            window: config.limits.stream_window_bytes,
            page_bytes: config.limits.page_bytes,
            posting: Posting::new(&config),
            publish_bytes_max: config.buffers.publishes,
            publishes: SortedMap::new(),
            broker: Broker::new(config, entropy)?,
            held: Vec::new(),
            timer: None,
            unwritten: SortedMap::new(),
            is_draining: false,
            led: Vec::new(),
            reports: Reports::default(),
            silences: setup.placement.as_ref().map(|placement| Silences::new(placement.replace_after_ns)),
        })
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.broker.deadline()
    }

    pub(crate) fn led(&self) -> &[u32] {
        &self.led
    }

    /// Returns the name and the amount of each resource that the broker holds.
    pub(super) fn holdings(&self) -> Vec<(&'static str, usize)> {
        let mut holdings = self.broker.holdings();
        holdings.push(("members in the metric", self.reports.members.unsigned_abs() as usize));
        holdings
    }

    /// Feeds one input, and returns the effects.
    pub(crate) fn step(&mut self, now: Now, input: Input, findings: &mut Findings) -> Vec<Effect> {
        let at = now.monotonic.as_nanos();
        self.posting.now = at;
        self.see_input(at, &input);
        self.reports.see_input(&input);
        let mut effects = Vec::new();
        let is_rejection =
            matches!(input, Input::Posted { outcome: PostOutcome::Rejected { status: 422, .. }, .. });
        self.broker.step(now, input, &mut effects);
        if is_rejection {
            findings.check("EndpointLimits", !effects.iter().any(opens_breaker), || {
                "expected a 422 to concern only its event, but it opened the circuit breaker".to_owned()
            });
        }
        effects.iter().for_each(|effect| self.see_effect(at, effect, findings));
        self.reports.see_effects(&effects, findings);
        if self.publishes.len() > 1 {
            let bytes = self.publishes.values().sum::<usize>();
            let max = self.publish_bytes_max;
            findings.check("BuffersBounded", bytes <= max, || {
                format!("expected at most {max} bytes of unanswered publishes, but there are {bytes}")
            });
        }
        effects
    }

    fn see_input(&mut self, at: u64, input: &Input) {
        self.silences.iter_mut().for_each(|silences| silences.see_input(at, input));
        match input {
            Input::Consumed { call, bytes } => {
                self.unwritten.entry(*call).and_modify(|unwritten| *unwritten -= bytes);
                self.unwritten.retain(|_, unwritten| *unwritten > 0);
            }
            Input::Posted { id, outcome } => self.posting.answered(*id, outcome, !self.led.is_empty()),
            // A publish that may wait for the budget is not known to be within it.
            Input::Call {
                call,
                request: Request::Publish(Publish { event, when_full: WhenFull::Refuse, .. }),
                ..
            } => {
                self.publishes.insert(*call, event_bytes(event));
            }
            Input::Cancel { call } => drop(self.publishes.remove(call)),
            Input::Drain => self.is_draining = true,
            Input::Status(status) => {
                let led = status.report.groups.iter().filter(|group| group.is(Role::Primary));
                let led: Vec<u32> = led.map(|group| group.group).collect();
                if led != self.led {
                    self.led = led;
                    self.posting.note_restart();
                }
            }
            _ => {}
        }
    }

    fn see_effect(&mut self, at: u64, effect: &Effect, findings: &mut Findings) {
        self.silences.iter_mut().for_each(|silences| silences.see_effect(at, effect, findings));
        if let Effect::Respond { call, .. } = effect {
            self.publishes.remove(call);
        }
        if let Effect::Respond { result: Ok(response), bytes, .. } = effect
            && row_count(response) > 1
        {
            findings.check("BuffersBounded", *bytes <= self.page_bytes, || {
                format!(
                    "expected at most {} bytes in a page of several rows, but it has {bytes}",
                    self.page_bytes
                )
            });
        }
        if self.is_draining {
            let is_work =
                matches!(effect, Effect::Post { .. } | Effect::Item { item: Item::Deliveries(_), .. });
            findings.check("DrainEnds", !is_work, || {
                "expected a draining broker to start no delivery or post, but it did".to_owned()
            });
        }
        if let Effect::Item { call, item: Item::Deliveries(_), .. } = effect {
            let unwritten = self.unwritten.get(call).copied().unwrap_or_default();
            let window = self.window;
            findings.check("BuffersBounded", unwritten < window, || {
                format!("expected no delivery to a stream whose {window} bytes are full, but {unwritten} are unwritten")
            });
        }
        match effect {
            Effect::Item { call, item: Item::Deliveries(deliveries), bytes }
            | Effect::Respond { call, result: Ok(Response::Claim(Claimed { deliveries, .. })), bytes } => {
                let payloads: usize = deliveries.iter().map(|of| of.event.payload.as_slice().len()).sum();
                findings.check("BuffersBounded", payloads <= *bytes, || {
                    format!(
                        "expected {payloads} bytes of payloads to count against the budget, but {bytes} do"
                    )
                });
                self.buffer(*call, *bytes, deliveries.len() > 1, findings);
            }
            Effect::Item { call, bytes, .. }
            | Effect::Respond { call, bytes, .. }
            | Effect::RespondInPart { call, bytes, .. } => {
                self.buffer(*call, *bytes, false, findings);
            }
            Effect::Serving(_) => self.posting.note_restart(),
            _ => {}
        }
    }

    /// Adds unwritten bytes. One event may exceed the budget if nothing else is buffered.
    fn buffer(&mut self, call: CallId, bytes: usize, has_several: bool, findings: &mut Findings) {
        if bytes == 0 {
            return;
        }
        *self.unwritten.entry(call).or_default() += bytes;
        let total = self.unwritten.values().sum::<usize>();
        let max = self.responses_max;
        findings.check("BuffersBounded", total <= max || total == bytes && !has_several, || {
            format!("expected at most {max} unwritten bytes of responses, but there are {total}")
        });
    }
}

/// Returns the number of events in a page of a listing.
fn row_count(response: &Response) -> usize {
    match response {
        Response::ListScheduled(page) | Response::ListDue(page) => page.rows.len(),
        Response::ListEvents(page) | Response::SearchEvents(page) => page.rows.len(),
        Response::ListDead(page) => page.rows.len(),
        _ => 0,
    }
}

fn opens_breaker(effect: &Effect) -> bool {
    matches!(effect, Effect::Report(Report::Endpoint { change: EndpointChange::BreakerOpened(_), .. }))
}
