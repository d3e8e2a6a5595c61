//! Runs the tenants of one trial: all prepare, all start together, and the trial ends when all are served.

use chronon_broker::api::Refused;
use chronon_broker::io::NodeRequest;
use chronon_broker::report::Report;
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use super::super::history::Findings;
use super::cost::Meter;
use super::isolation::{Conditions, Silence};
use super::line::Turn;
use super::plan::{Intake, Plan, Trouble};
use super::tenant::Tenant;
use crate::config::CalmTrial;
use crate::oracle::decode::freezes::asks_for_excerpts;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Round {
    pub plan: Plan,
    pub tenants: Vec<Tenant>,
    pub meter: Meter,
    catalog: GroupId,
    /// `None` while the tenants prepare.
    conditions: Option<Conditions>,
}

impl Round {
    pub(super) fn new(plan: Plan, catalog: GroupId, turn: &mut Turn<'_>) -> Self {
        let mut tenants: Vec<Tenant> =
            (0..plan.tenants.len()).map(|index| Tenant::new(index, &plan, turn)).collect();
        // Tenants contend most for the limits of a broker that they share.
        if plan.trial == CalmTrial::SilentGroup && turn.draw.below(4) > 0 {
            let first = tenants[0].clone();
            tenants.iter_mut().for_each(|tenant| tenant.use_machines_of(&first));
        }
        Self { plan, tenants, meter: Meter::default(), catalog, conditions: None }
    }

    /// Returns true once the trial is over.
    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) -> bool {
        // The hanging endpoints get the oldest topic, which any fixed order would prefer.
        let is_first_alone = self.plan.trial == CalmTrial::HangingReceivers && !self.tenants[0].is_prepared();
        let active_count = if is_first_alone { 1 } else { self.tenants.len() };
        self.tenants[..active_count].iter_mut().for_each(|tenant| tenant.tick(turn));
        let Some(conditions) = self.conditions else {
            if self.tenants.iter().all(Tenant::is_prepared) {
                self.start(turn.now.after(SETTLING_NS));
            }
            return false;
        };
        if turn.now < conditions.start {
            self.meter = Meter::default();
        }
        let is_over = turn.now >= conditions.end && self.tenants.iter().all(|tenant| tenant.is_served(turn));
        if is_over && conditions.silence.is_none() {
            let arrivals = self.tenants.iter().map(Tenant::arrival_count).sum();
            self.meter.judge_reads(arrivals, turn.findings);
        }
        if is_over && self.plan.trial == CalmTrial::Cost {
            let (count, bytes) = Trouble::Shuffled.ballast();
            self.meter.judge(count, bytes as u64, turn.findings);
        }
        is_over
    }

    /// Takes a line of the brokers' logs. Only a full topic, or the quota of a schedule's owner, is a cause for
    /// a controller's final refusal.
    pub(super) fn reported(&mut self, report: &Report, findings: &mut Findings) {
        self.tenants.iter_mut().for_each(|tenant| tenant.reported(report));
        if let Report::Retrying { action, error: error @ Refused::Invalid(_) } = report {
            let has_cause = self.plan.tenants.iter().any(|habits| habits.trouble == Trouble::FullOfIds)
                || self.tenants.iter().any(|tenant| tenant.outruns_quota_in(error));
            findings.check("RefusalCaused", has_cause, || {
                format!("expected a broker to {action} in a calm cluster, but it failed: {error}")
            });
        }
    }

    pub(super) fn drops(&self, now: WorldTime, request: &NodeRequest) -> bool {
        let Some(silence) = self.conditions.and_then(|conditions| conditions.silence) else { return false };
        // A replica without a quorum still answers the other queries.
        let group = match request {
            NodeRequest::Command(command) => command.group,
            NodeRequest::Query(query) if query.freshness == Freshness::Linearizable => query.group,
            NodeRequest::LookUp { group, .. } if self.plan.silences_lookups => *group,
            NodeRequest::Query(query) if self.plan.silences_lookups && asks_for_excerpts(query) => {
                query.group
            }
            _ => return false,
        };
        group == silence.group && (silence.start..silence.end).contains(&now)
    }

    fn start(&mut self, start: WorldTime) {
        let silent_group = match self.plan.trial {
            CalmTrial::SilentGroup => Some(self.tenants[0].ballast_lane().group),
            CalmTrial::SilentCatalog => Some(self.catalog),
            _ => None,
        };
        // A declaration needs the catalog and two partitions for a dozen commands, and must end before the silence.
        let has_schedule =
            self.plan.tenants.iter().any(|habits| matches!(habits.intake, Intake::Schedule(_)));
        let lead_ns = if has_schedule { 2 * SECOND } else { SECOND };
        let silence = silent_group.map(|group| Silence {
            group,
            start: start.after(lead_ns),
            end: start.after(lead_ns + self.plan.silence_ns),
        });
        let end = start.after(self.plan.length_ns + if silence.is_some() { lead_ns + 2 * SECOND } else { 0 });
        let hanging_ns = self.plan.tenants[0].trouble.post_timeout_ns();
        let conditions = Conditions {
            trial: self.plan.trial,
            start,
            end,
            silence,
            hanging_ns,
            sending_max: self.plan.sending_max(),
        };
        self.conditions = Some(conditions);
        self.tenants.iter_mut().for_each(|tenant| tenant.start(conditions));
    }
}

/// The time in which all brokers learn of the new topics and endpoints.
const SETTLING_NS: u64 = 3 * SECOND / 2;
