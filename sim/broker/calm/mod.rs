//! The calm phase: trials on the healed cluster, for the promises that faults would excuse.
//!
//! No fault strikes here, so every delay, refusal and write needs a cause among the users' own acts.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | Draws the tenants of a trial, and the brokers' limits |
//! | `round`, `tenant` | Run those tenants |
//! | `janitor` | Removes the work that earlier users have left |
//! | `line`, `label` | The open calls, and the payloads by which events are recognized |
//! | `isolation`, `posts`, `quota`, `rest`, `cost`, `leaks` | The oracles |

mod cost;
mod isolation;
mod janitor;
mod label;
mod leaks;
mod line;
mod plan;
mod posts;
mod quota;
mod rest;
mod round;
mod tenant;

use std::collections::VecDeque;

use chronon_broker::api::{CallId, ChangePlacement, Item, Refused, Request, Response};
use chronon_broker::config::Config;
use chronon_broker::io::{Input, NodeRequest, Post};
use chronon_broker::report::Report;
use chronon_core::types::{Entry, GroupId, GroupInit, NodeId};
use chronon_db::placement::Change;

use super::history::Findings;
use super::host::Host;
use super::posting::EndpointLimits;
use super::receiver::Handling;
use crate::config::{BrokerSetup, CalmTrial};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{SECOND, WorldTime};
pub(crate) use cost::Traffic;
use janitor::Janitor;
use leaks::Leaks;
use line::{Line, Turn};
use plan::Plan;
use rest::Rest;
use round::Round;

/// The users and the oracles of the calm phase.
#[derive(Clone)]
pub(crate) struct Calm {
    /// True if the brokers must restart with [`Self::configure`]. The world resets it.
    pub wants_restart: bool,
    /// The trials that have not begun. A rest has no plan.
    plans: VecDeque<Option<Plan>>,
    stage: Stage,
    stage_began_at: WorldTime,
    catalog: GroupId,
    line: Line,
    draw: Draw,
}

#[derive(Clone)]
enum Stage {
    Clearing(Janitor),
    Emptying(Leaks),
    Resting(Rest),
    Playing(Box<Round>),
    Over,
}

impl Calm {
    /// Begins the phase. Its calls go to `machines`, and have ids above `last_call`.
    pub(crate) fn new(
        now: WorldTime,
        (seed, setup): (u64, &BrokerSetup),
        (catalog, uses_access_control): (GroupId, bool),
        machines: Vec<usize>,
        last_call: CallId,
    ) -> Self {
        let draw = |part| Randomness::new(seed, 0).draw(Purpose::Workload, TENANTS, &[part]);
        let checks_access =
            uses_access_control || setup.placement.is_some() || setup.calm.contains(&CalmTrial::Neighbours);
        let plan = |trial: &CalmTrial| Plan::draw(*trial, checks_access, &mut draw(*trial as u64 + 1));
        let mut calm = Self {
            wants_restart: false,
            plans: setup.calm.iter().map(plan).collect(),
            stage: Stage::Over,
            stage_began_at: now,
            catalog,
            line: Line::new(machines, last_call),
            draw: draw(0),
        };
        calm.clear();
        calm
    }

    /// Has the first janitor remove a dead node, which would keep access control from being enabled.
    pub(crate) fn decommission(&mut self, node: NodeId) {
        if let Stage::Clearing(janitor) = &mut self.stage {
            janitor.chores.push(ChangePlacement { change: Change::Decommission(node) }.into());
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Over)
    }

    /// Gives a broker that starts the limits of the current trial.
    pub(crate) fn configure(&self, config: &mut Config) {
        if let Stage::Playing(round) = &self.stage {
            round.plan.configure(config);
        }
    }

    pub(crate) fn request_of(&self, call: CallId) -> Option<&Request> {
        self.line.open.get(&call).map(|open| &open.request)
    }

    /// Returns the inputs for the brokers, each with its machine's index.
    pub(crate) fn take_inputs(&mut self) -> Vec<(usize, Input)> {
        std::mem::take(&mut self.line.outbox)
    }

    pub(crate) fn tick(&mut self, now: WorldTime, hosts: &[Option<Host>], findings: &mut Findings) {
        let turn = &mut Turn { now, line: &mut self.line, draw: &mut self.draw, findings };
        let is_done = match &mut self.stage {
            Stage::Clearing(janitor) => janitor.tick(turn),
            Stage::Emptying(leaks) => leaks.tick(now, hosts, &turn.line.machines, turn.findings),
            Stage::Resting(rest) => rest.tick(now, turn.findings),
            Stage::Playing(round) => round.tick(turn),
            Stage::Over => return,
        };
        if !is_done {
            if now.since(self.stage_began_at) > STAGE_NS_MAX {
                findings.check("UsersServed", false, || {
                    format!("expected a calm cluster to serve every call, but {}", self.line.last_refusal)
                });
            }
            return;
        }
        self.stage_began_at = now;
        self.line.cancel_all();
        match &self.stage {
            Stage::Clearing(janitor) if !janitor.keeps_topics => {
                self.stage = Stage::Emptying(Leaks::new(now))
            }
            Stage::Clearing(_) | Stage::Emptying(_) => self.begin_trial(now, findings),
            Stage::Resting(_) | Stage::Playing(_) | Stage::Over => self.clear(),
        }
    }

    fn begin_trial(&mut self, now: WorldTime, findings: &mut Findings) {
        self.stage = match self.plans.pop_front() {
            None => Stage::Over,
            Some(Some(plan)) => {
                self.wants_restart = true;
                let turn = &mut Turn { now, line: &mut self.line, draw: &mut self.draw, findings };
                Stage::Playing(Box::new(Round::new(plan, self.catalog, turn)))
            }
            Some(None) => Stage::Resting(Rest::new(now)),
        };
    }

    pub(crate) fn item(
        &mut self,
        now: WorldTime,
        call: CallId,
        item: Item,
        bytes: usize,
        findings: &mut Findings,
    ) {
        let tenant = self.line.consume(call, bytes).tenant;
        if let Stage::Playing(round) = &mut self.stage
            && let Item::Deliveries(deliveries) = item
        {
            let turn = &mut Turn { now, line: &mut self.line, draw: &mut self.draw, findings };
            round.tenants[tenant].receive(deliveries, turn);
        }
    }

    pub(crate) fn ended(
        &mut self,
        now: WorldTime,
        call: CallId,
        result: Result<Response, Refused>,
        bytes: usize,
        findings: &mut Findings,
    ) {
        let open = self.line.end(call, &result, bytes);
        let turn = &mut Turn { now, line: &mut self.line, draw: &mut self.draw, findings };
        match &mut self.stage {
            Stage::Clearing(janitor) => janitor.ended(open.request, result),
            Stage::Playing(round) => round.tenants[open.tenant].ended(&open, result, turn),
            Stage::Emptying(_) | Stage::Resting(_) | Stage::Over => {
                unreachable!("a stage ends with all of its calls")
            }
        }
    }

    /// Returns the limits that the endpoints of all tenants have.
    pub(crate) fn endpoint_limits(&self, post: &Post) -> Option<EndpointLimits> {
        let Stage::Playing(round) = &self.stage else { return None };
        let is_for_tenant = round.tenants.iter().any(|tenant| tenant.receives(post));
        is_for_tenant.then_some(EndpointLimits { concurrency: plan::CONCURRENCY, rate: 0 })
    }

    /// Returns the handling of a post, if it is for a tenant's receiver.
    pub(crate) fn posted(
        &mut self,
        now: WorldTime,
        machine: usize,
        post: &Post,
        findings: &mut Findings,
    ) -> Option<Handling> {
        let Stage::Playing(round) = &mut self.stage else { return None };
        let tenant = round.tenants.iter_mut().find(|tenant| tenant.receives(post))?;
        Some(tenant.posted(now, machine, post, findings))
    }

    pub(crate) fn reported(&mut self, report: &Report, findings: &mut Findings) {
        if let Stage::Playing(round) = &mut self.stage {
            round.reported(report, findings);
        }
    }

    /// Returns true if a broker's request is lost, because its group is silent.
    pub(crate) fn drops(&self, now: WorldTime, request: &NodeRequest) -> bool {
        matches!(&self.stage, Stage::Playing(round) if round.drops(now, request))
    }

    /// Records a committed entry of any group.
    pub(crate) fn logged(&mut self, now: WorldTime, init: &GroupInit, entry: &Entry) {
        if let Stage::Resting(rest) = &mut self.stage {
            rest.logged(now, init, entry);
        }
        let bytes = entry.payload().len() as u64;
        let has_brokers = ["catalog", "events"].contains(&init.kind.as_str());
        self.count(now, if has_brokers { Traffic::Logged(bytes) } else { Traffic::Unrelated(bytes) });
        if init.kind == "events" && matches!(self.stage, Stage::Playing(_)) {
            self.count(now, Traffic::Carried(cost::carried_bytes(entry)));
        }
    }

    pub(crate) fn count(&mut self, now: WorldTime, traffic: Traffic) {
        match (&mut self.stage, traffic) {
            (Stage::Resting(rest), Traffic::Written(node, _)) => rest.written(now, node),
            (Stage::Playing(round), _) => round.meter.add(traffic),
            _ => {}
        }
    }

    fn clear(&mut self) {
        self.stage = match self.plans.front() {
            Some(Some(_)) | None => Stage::Clearing(Janitor::of_topics()),
            Some(None) => Stage::Clearing(Janitor::of_schedules()),
        };
    }
}

/// The entity of the draws, which no client or group has.
const TENANTS: u64 = 1 << 49;
/// Longer than any deadline of the oracles, so only a set-up that keeps failing reaches it.
const STAGE_NS_MAX: u64 = 150 * SECOND;
