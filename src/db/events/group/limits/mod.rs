//! The limits of concurrency and rate of a consumer group, in total and for each flow.
//!
//! Invariants:
//! * A limit only delays a grant, so waiting uses no attempt.
//! * A flow has state only while it has events, open deliveries or a pace. Each pace has an alarm that ends it.
//! * No command visits all paces, because a group may have millions.
//!
//! A *pace* is the earliest time of the next grant under a rate. A flow keeps it after its last event, and so
//! cannot escape its rate by running empty.

pub(super) mod loans;
pub(super) mod portions;
pub(super) mod tasks;

use alloc::vec::Vec;
use core::ops::Bound;

use super::{Group, GroupKey};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::jobs::{BURST, GroupLimits, Share};
use crate::events::api::portions::Scope;
use crate::events::group::Moment;
use crate::events::job_state::Job;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Nanos, Op, Timestamp, u64_of};
use tasks::OwnLimit;

/// The limits of a consumer group, and this partition's share of them.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Allowance {
    pub limits: GroupLimits,
    pub share: Share,
}

/// The recent grants under one rate.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Pace {
    /// The time at which they are paid off, at one for each interval.
    pub until: Timestamp,
    /// True if no further grant is allowed until then.
    pub is_spent: bool,
    /// The op of the last one.
    granted: Op,
}

/// The paces that an earlier `flow_rate` has set, and that are still to be dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct OutdatedPaces {
    from_flow: u64,
    /// The op that changed the rate.
    changed: Op,
}

impl Pace {
    pub(super) fn until(until: Timestamp, moment: Moment) -> Self {
        Self { until, is_spent: until.since(moment.now) >= BURST, granted: moment.op }
    }
}

impl Allowance {
    /// Returns the slots of a partition without a portion.
    pub(super) fn fixed_slots(&self, total: u32) -> u32 {
        let Share { position, count } = self.share;
        (total / count + u32::from(position < total % count)).max(1)
    }
}

impl Group {
    pub(in crate::events) fn limits(&self) -> Option<&GroupLimits> {
        self.jobs.allowance.as_ref().map(|allowance| &allowance.limits)
    }

    /// Sets limits that the caller has validated. A copy leaves existing ones as they are.
    pub(in crate::events) fn set_limits(
        &mut self,
        place: GroupKey,
        limits: GroupLimits,
        share: Share,
        is_copy: bool,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        let before = self.jobs.allowance.take();
        if before.is_none() {
            self.track_open_deliveries(moment);
        }
        let count = before.as_ref().map_or(1, |before| before.share.count).max(share.count);
        let before = before.map(|before| before.limits);
        let limits = before.clone().filter(|_| is_copy).unwrap_or(limits);
        let before = before.unwrap_or_default();
        self.jobs.allowance =
            Some(Allowance { limits: limits.clone(), share: Share { count, ..share } }.into());
        // A pace of the old rate could hold a group up for the whole of the old period.
        if before.rate != limits.rate {
            self.drop_pace(place, None, agenda);
        }
        if before.flow_rate != limits.flow_rate {
            self.jobs.outdated_paces = Some(OutdatedPaces { from_flow: 0, changed: moment.op });
            self.drop_outdated_paces(place, moment, agenda);
        }
        self.follow_named_limits(place, agenda);
        if before.flow_concurrency != limits.flow_concurrency {
            let busy_flows: Vec<u64> = self.jobs.open_by_flow.iter().map(|(flow, _)| *flow).collect();
            busy_flows.into_iter().for_each(|flow| self.follow_limits(flow));
        }
    }

    /// Drops some of the paces of an earlier `flow_rate`, and defers the rest.
    #[inline]
    pub(super) fn drop_outdated_paces(&mut self, place: GroupKey, moment: Moment, agenda: &mut Agenda) {
        let Some(OutdatedPaces { from_flow, changed }) = self.jobs.outdated_paces else { return };
        let mut paces = self.jobs.flow_paces.range(Bound::Included(&from_flow));
        let visited = paces.by_ref().take(PACES_AT_ONCE);
        let has_own_rate = |flow| self.jobs.named.get(flow).is_some_and(|limit| limit.rate.is_some());
        let outdated = visited.filter(|(flow, pace)| pace.granted <= changed && !has_own_rate(flow));
        let flows: Vec<u64> = outdated.map(|(flow, _)| *flow).collect();
        let rest = paces.next().map(|(flow, _)| OutdatedPaces { from_flow: *flow, changed });
        drop(paces);
        for flow in flows {
            self.drop_pace(place, Some(flow), agenda);
        }
        self.jobs.outdated_paces = rest;
        if rest.is_some() {
            self.defer_work(place, moment, agenda);
        }
    }

    /// Returns the number that the alarms of its paces have, if that is the number of a predecessor.
    pub(in crate::events) fn paced_as(&self) -> Option<u32> {
        self.jobs.paced_as
    }

    /// Ends a pace whose alarm has fired.
    pub(in crate::events) fn end_pace(&mut self, scope: Scope) -> Option<Pace> {
        let Some(flow) = scope else { return self.jobs.pace.take() };
        let pace = self.jobs.flow_paces.remove(&flow);
        self.follow_limits(flow);
        pace
    }

    /// Returns the number of further deliveries that the limits of the whole group allow now.
    #[inline]
    pub(super) fn room_in_limits(&self) -> u64 {
        let Some(allowance) = &self.jobs.allowance else { return u64::MAX };
        if self.jobs.pace.is_some_and(|pace| pace.is_spent) || self.lacks_rate() {
            return 0;
        }
        let Some(total) = allowance.limits.concurrency else { return u64::MAX };
        let slots = self
            .jobs
            .division
            .map_or_else(|| allowance.fixed_slots(total), |division| division.portion.slots);
        u64::from(slots).saturating_sub(self.open_count())
    }

    /// Returns the deliveries that count against the concurrency. A cancelled one does until its worker is told.
    #[inline]
    pub(super) fn open_count(&self) -> u64 {
        u64_of(self.open.len() + self.jobs.stopping.len())
    }

    fn lacks_rate(&self) -> bool {
        self.jobs.division.is_some_and(|division| division.portion.rate_units == 0)
            && self.limits().is_some_and(|limits| limits.rate.is_some())
    }

    #[inline]
    pub(super) fn limits_flows(&self) -> bool {
        self.limits().is_some_and(GroupLimits::has_scoped)
    }

    /// Returns true if the group has a limit of concurrency, and an event below `end` waits for its first attempt.
    pub(in crate::events) fn limits_untried(&self, end: u64) -> bool {
        let is_limited =
            self.limits().is_some_and(|limits| limits.concurrency.or(limits.flow_concurrency).is_some());
        is_limited && (self.count_new(end) > 0 || self.jobs.flows.may_have_untried())
    }

    /// Returns the most grants that one flow can get at once, if flows are limited.
    pub(super) fn flow_burst(&self) -> Option<u64> {
        let limits = self.limits()?;
        let by_rate = limits.flow_rate.map(|rate| BURST.as_nanos() / rate.interval().as_nanos().max(1) + 1);
        by_rate.into_iter().chain(limits.flow_concurrency.map(u64::from)).min()
    }

    /// Returns true if a flow or a task may get no further delivery now.
    pub(super) fn is_at_limit(&self, hash: u64) -> bool {
        if self.jobs.allowance.is_none() {
            return false;
        }
        let limit = self.limit_of(hash);
        let portion = self.portion_of(hash, limit);
        limit.concurrency.is_some_and(|most| self.open_in(hash) >= most.min(portion.slots))
            || (limit.rate.is_some() && portion.rate_units == 0)
            || self.jobs.flow_paces.get(&hash).is_some_and(|pace| pace.is_spent)
    }

    /// Returns the limits of a flow or a task, over all partitions.
    fn limit_of(&self, hash: u64) -> OwnLimit {
        let own = self.jobs.named.get(&hash).copied().unwrap_or_default();
        match self.limits() {
            Some(limits) if !own.is_task => OwnLimit {
                concurrency: own.concurrency.or(limits.flow_concurrency),
                rate: own.rate.or(limits.flow_rate),
                ..own
            },
            _ => own,
        }
    }

    /// Returns the deliveries that count against the concurrency of a flow or a task.
    fn open_in(&self, hash: u64) -> u32 {
        self.jobs.open_by_flow.get(&hash).or_else(|| self.jobs.open_by_task.get(&hash)).copied().unwrap_or(0)
    }

    /// Takes the turns from the lanes of a flow that is at its limit.
    pub(super) fn park(&mut self, flow: u64) {
        self.jobs.flows.park(flow);
        self.ask_for_loan(flow, None);
    }

    /// Parks or wakes the lanes of a flow, after a change of its limits or of its use of them.
    pub(super) fn follow_limits(&mut self, flow: u64) {
        if self.is_at_limit(flow) { self.park(flow) } else { self.jobs.flows.wake(flow) }
    }

    /// Counts a grant against the rates.
    pub(super) fn charge(&mut self, place: GroupKey, job: &Job, moment: Moment, agenda: &mut Agenda) {
        for scope in self.scopes_of(job) {
            let Some(interval) = self.interval(scope) else { continue };
            let start = self.pace(scope).map_or(moment.now, |pace| pace.until.max(moment.now));
            let until = Moment { now: start, ..moment }.after(interval);
            self.put_pace(place, scope, Pace::until(until, moment), agenda);
        }
    }

    /// Reverses [`Self::charge`] for an open delivery that no consumer has seen. After a later grant it does not,
    /// because the next one would then follow that too closely.
    pub(in crate::events) fn refund(&mut self, place: GroupKey, seq: u64, agenda: &mut Agenda) {
        let Some((running, open)) = self.jobs.running.get(&seq).zip(self.open.get(&seq)) else { return };
        let granted = open.granted;
        for scope in self.scopes_of(&running.job) {
            if let Some(pace) = self.pace(scope).filter(|pace| pace.granted == granted)
                && let Some(interval) = self.interval(scope)
            {
                let until = Timestamp::from_nanos(pace.until.as_nanos().saturating_sub(interval.as_nanos()));
                self.put_pace(place, scope, Pace { until, ..pace }, agenda);
            }
        }
    }

    /// Passes the paces on to the group that a seek creates, so that no seek exceeds a rate. Their alarms stay as they are.
    pub(super) fn move_paces(&mut self, place: GroupKey, successor: &mut Self) {
        let paced_as = self.jobs.paced_as.take().unwrap_or(place.group);
        successor.jobs.division = self.jobs.division.take();
        successor.jobs.loans = core::mem::take(&mut self.jobs.loans);
        successor.jobs.pace = self.jobs.pace.take();
        successor.jobs.flow_paces = core::mem::take(&mut self.jobs.flow_paces);
        successor.jobs.outdated_paces = self.jobs.outdated_paces.take();
        if successor.jobs.pace.is_some() || !successor.jobs.flow_paces.is_empty() {
            successor.jobs.paced_as = Some(paced_as);
        }
    }

    /// Ends one pace of a retiring group. Returns false if there is none.
    pub(super) fn drop_any_pace(&mut self, place: GroupKey, agenda: &mut Agenda) -> bool {
        self.drop_pace(place, self.jobs.flow_paces.first().map(|(flow, _)| *flow), agenda)
    }

    pub(super) fn put_pace(&mut self, place: GroupKey, scope: Scope, pace: Pace, agenda: &mut Agenda) {
        let replaced = match scope {
            None => self.jobs.pace.replace(pace),
            Some(flow) => self.jobs.flow_paces.insert(flow, pace),
        };
        if let Some(replaced) = replaced {
            agenda.clear(replaced.until, self.pace_alarm(place, scope));
        }
        agenda.set(pace.until, self.pace_alarm(place, scope));
    }

    /// Returns the scopes whose rates a grant counts against.
    fn scopes_of(&self, job: &Job) -> impl Iterator<Item = Scope> + use<> {
        let has_rate = |task: &u64| self.jobs.named.get(task).is_some_and(|limit| limit.rate.is_some());
        let task = self.limited_task(job).filter(has_rate);
        [None, Some(job.lane.flow)].into_iter().chain(task.map(Some))
    }

    pub(super) fn drop_pace(&mut self, place: GroupKey, scope: Scope, agenda: &mut Agenda) -> bool {
        self.end_pace(scope).inspect(|pace| agenda.clear(pace.until, self.pace_alarm(place, scope))).is_some()
    }

    pub(super) fn pace(&self, scope: Scope) -> Option<Pace> {
        scope.map_or(self.jobs.pace, |flow| self.jobs.flow_paces.get(&flow).copied())
    }

    fn interval(&self, scope: Scope) -> Option<Nanos> {
        let Allowance { limits, share } = self.jobs.allowance.as_deref()?;
        let (rate, portion) = match scope {
            Some(hash) => {
                let limit = self.limit_of(hash);
                (limit.rate?, Some(self.portion_of(hash, limit)))
            }
            None => (limits.rate?, self.jobs.division.map(|division| division.portion)),
        };
        let (own, all) = match portion {
            Some(portion) => (portion.rate_units.clamp(1, rate.units()), rate.units()),
            None => (1, share.count),
        };
        Some(Nanos::from_nanos(rate.interval().as_nanos().saturating_mul(all.into()).div_ceil(own.into())))
    }

    fn pace_alarm(&self, GroupKey { topic, group }: GroupKey, flow: Scope) -> Alarm {
        Alarm::Paced { topic, group: self.jobs.paced_as.unwrap_or(group), flow }
    }
}

/// The paces that a group visits at a time after a change of its `flow_rate`.
const PACES_AT_ONCE: usize = 4096;
