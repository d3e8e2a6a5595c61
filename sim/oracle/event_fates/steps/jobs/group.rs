//! The deliveries of one consumer group as jobs: their timeouts, retries and lost leases, and the group's limits.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{Nanos, Op};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{
    DeliveryState, Direction, EventsQuery, EventsView, GroupLimits, GroupOptions, JobOptions, Mode,
    PortionChange, Rate, Share,
};
use chronon_db::model::Feature;

use super::lanes::{Grant, Lane, Lanes, check_oldest_first};
use super::loans::Loans;
use super::notices::Owed;
use super::paces::Paces;
use super::stopping::{Lease, Stopping};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::consumers::is_in_progress;
use crate::oracle::event_fates::steps::picture::Change;
use crate::oracle::time_step::StepBack;

#[derive(Clone, Default)]
pub(in super::super) struct GroupJobs {
    is_endpoint: bool,
    /// `None` until limits are set for the first time.
    limits: Option<GroupLimits>,
    share: Share,
    /// The slots and the units of the rate that the partition has in place of its fixed share.
    portion: Option<(u32, u32)>,
    /// True once its flows have had limits. An event that keeps failing may then wait in its lane.
    pub has_limited_flows: bool,
    /// True once an event has had a flow or a priority.
    has_lanes: bool,
    /// The open deliveries that had options or limits at their grant, by position.
    running: SortedMap<u64, Running>,
    pub stopping: Stopping,
    /// The leases that each event has lost without using an attempt. `None` is an unknown number.
    lost_leases: SortedMap<u64, Option<u32>>,
    /// The grant of each event's last attempt that has reached its timeout.
    timed_out: SortedMap<u64, Op>,
    /// The backoffs in a row that their jitter has not shortened.
    unjittered: u32,
    rate: Paces,
    flow_rates: Paces,
    loans: Loans,
    lanes: Lanes,
    /// The events that the model has seen in another state than waiting.
    tried: SortedSet<u64>,
    /// The events without an attempt that no ordering key held back after the previous entry.
    eligible: SortedSet<u64>,
    /// The open deliveries of each flow after the previous entry.
    open_by_flow: SortedMap<String, usize>,
    /// True if the topic had too many events to list them after the previous entry.
    was_blind: bool,
    entry: EntryNotes,
}

/// The facts about the current entry.
#[derive(Clone, Default)]
struct EntryNotes {
    /// True if the model cannot tell how an attempt has ended or was renewed.
    is_unsure: bool,
    /// True if a grant may precede or follow a change of the limits.
    has_two_limits: bool,
    /// True if a restore has granted events, whatever the limits.
    has_reserved: bool,
    /// The deliveries that were released.
    refunds: Vec<u64>,
    /// The time by which its jitter may shorten each new backoff, by position.
    jitters: SortedMap<u64, u64>,
    notices: Vec<Death>,
}

#[derive(Clone)]
struct Running {
    job: JobOptions,
    granted: Option<Op>,
    /// The end of its timeout, or `u64::MAX`. `None` is a time that the model has not seen.
    deadline: Option<u64>,
}

/// A failure that the failure topic must learn of.
#[derive(Clone)]
struct Death {
    target: String,
    letter: Option<(u64, u32)>,
    /// False if the event may have expired first.
    is_certain: bool,
}

/// The cause of a failed attempt.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(in super::super) enum Failure {
    /// Its consumer has failed it, and may have chosen its backoff.
    Nack(Option<Nanos>),
    /// Its transaction was aborted.
    Abort,
    /// Its lease has ended at this time, by the ack timeout or by its timeout.
    Deadline(u64),
    /// Its member has left or fallen silent.
    MemberGone,
}

/// The deliveries of a consumer group after an entry.
pub(in super::super) struct Seen<'a> {
    pub name: &'a str,
    pub options: &'a GroupOptions,
    /// The state of each retained event, with its position and the hash of its ordering key.
    pub rows: Vec<(u64, Option<u64>, &'a DeliveryState)>,
    /// The open deliveries that the entry has granted.
    pub granted: SortedSet<u64>,
    /// True if the entry may have granted a delivery and ended it again.
    pub hides_grants: bool,
}

impl GroupJobs {
    pub(in super::super) fn new(name: &str) -> Self {
        Self { is_endpoint: name.starts_with(ENDPOINT_GROUP_PREFIX), ..Self::default() }
    }

    pub(in super::super) fn is_used(&self, change: &Change<'_>) -> bool {
        self.limits.is_some() || !change.history().jobs.options.is_empty()
    }

    pub(super) fn has_failure_topic(&self) -> bool {
        self.limits.as_ref().is_some_and(|limits| !limits.failure_topic.is_empty())
    }

    /// Applies new limits. A copy leaves existing ones as they are.
    pub(in super::super) fn limit(
        &mut self,
        limits: &GroupLimits,
        share: Share,
        is_copy: bool,
        is_alone: bool,
    ) {
        let before = self.limits.take();
        let limits = before.clone().filter(|_| is_copy).unwrap_or_else(|| limits.clone());
        let before = before.unwrap_or_default();
        self.share = Share { count: share.count.max(self.share.count).max(1), ..share };
        let interval = |rate: Rate| rate.period.as_nanos().div_ceil(rate.count.into());
        self.rate.interval = limits.rate.map(|rate| self.own_interval(rate));
        self.flow_rates.interval = limits.flow_rate.map(interval);
        if before.rate != limits.rate {
            self.rate.restart();
        }
        if before.flow_rate != limits.flow_rate {
            self.flow_rates.restart();
        }
        self.has_limited_flows |= limits.flow_concurrency.is_some() || limits.flow_rate.is_some();
        self.entry.has_two_limits |= !is_alone;
        self.loans.limit(&limits, share.position);
        self.limits = Some(limits);
    }

    /// On several partitions, a new concurrency or rate allows nothing until a broker has moved some of it here.
    pub(in super::super) fn give_up_portion(&mut self, limits: &GroupLimits, share: Share, is_copy: bool) {
        if share.count.max(self.share.count) == 1 {
            return;
        }
        self.loans.divide(self.limits.as_ref().map(|before| (before, self.share)), limits, is_copy);
        let (slots, units) = self.portion_or_share();
        let before = self.limits.as_ref().filter(|_| !is_copy).unwrap_or(limits);
        let slots = if before.concurrency == limits.concurrency { slots } else { 0 };
        let units = if before.rate == limits.rate { units } else { 0 };
        self.portion = Some((slots, units));
    }

    pub(in super::super) fn move_portions(&mut self, change: &PortionChange, is_alone: bool, now: u64) {
        let (mut slots, mut units) = self.portion_or_share();
        if let Direction::Lower { count, original_count } = change.direction {
            self.share.count = count;
            self.loans.begin_round(original_count);
        }
        for amount in &change.amounts {
            match (amount.scope, change.direction) {
                (Some(hash), direction) => self.loans.apply(hash, amount, direction),
                (None, Direction::Lower { .. }) => {
                    slots = slots.min(amount.slots);
                    units = units.min(amount.rate_units);
                }
                (None, Direction::Raise) => {
                    if amount.rate_units > units && amount.paced_for.as_nanos() > 0 {
                        self.rate.hold_all(now + amount.paced_for.as_nanos());
                    }
                    slots = slots.max(amount.slots);
                    units = units.max(amount.rate_units);
                }
            }
        }
        self.portion = Some((slots, units));
        self.rate.interval =
            self.limits.as_ref().and_then(|limits| limits.rate).map(|rate| self.own_interval(rate));
        self.entry.has_two_limits |= !is_alone;
    }

    fn portion_or_share(&self) -> (u32, u32) {
        let rate = self.limits.as_ref().and_then(|limits| limits.rate);
        let units = rate.map_or(0, |rate| rate.units().div_ceil(self.share.count));
        self.portion.unwrap_or((self.concurrency().unwrap_or(0) as u32, units))
    }

    /// Returns the time that one grant of this partition costs.
    fn own_interval(&self, rate: Rate) -> u64 {
        let interval = rate.period.as_nanos().div_ceil(rate.count.into());
        match self.portion {
            Some((_, units)) => {
                (interval * u64::from(rate.units())).div_ceil(units.clamp(1, rate.units()).into())
            }
            None => interval * u64::from(self.share.count),
        }
    }

    fn lacks_rate(&self) -> bool {
        self.rate.interval.is_some() && self.portion.is_some_and(|(_, units)| units == 0)
    }

    pub(in super::super) fn reserve(&mut self, count: usize, now: u64) {
        self.entry.has_reserved = true;
        self.rate.lose_sight(count as u64, now);
        self.flow_rates.lose_sight(count as u64, now);
    }

    /// Forgets the deliveries. The dead `letters`, the limits and their paces stay.
    pub(in super::super) fn seek(&mut self, letters: SortedSet<u64>) {
        self.running.clear();
        self.stopping = Stopping::default();
        self.lost_leases.clear();
        self.tried = letters;
        // A grant of the same entry may precede the new start.
        self.entry.has_two_limits = true;
    }

    /// Records the cancel of a delivery that was open, or with `None` may have been.
    pub(in super::super) fn cancel_open(&mut self, seq: u64, lease: Option<Lease>) {
        if self.limits.as_ref().is_some_and(|limits| limits.concurrency.or(limits.flow_concurrency).is_some())
        {
            self.stopping.add(seq, lease);
        }
    }

    pub(in super::super) fn release(&mut self, seq: u64) {
        self.entry.refunds.push(seq);
    }

    /// Records that the model cannot tell how the attempt of an event has ended.
    pub(in super::super) fn lose_track(&mut self, seq: u64) {
        self.entry.is_unsure = true;
        self.release(seq);
        if self.limits.as_ref().is_some_and(|limits| limits.lost_leases_max.is_some()) {
            self.lost_leases.insert(seq, None);
        }
    }

    pub(in super::super) fn is_unsure(&self) -> bool {
        self.entry.is_unsure
    }

    /// Returns the op that has granted an open delivery, if the model follows that.
    pub(in super::super) fn granted(&self, seq: u64) -> Option<Op> {
        self.running.get(&seq)?.granted
    }

    pub(in super::super) fn has_timed_out(&self, seq: u64, granted: Op) -> bool {
        self.timed_out.get(&seq) == Some(&granted)
    }

    pub(in super::super) fn has_timeout(&self, seq: u64) -> bool {
        self.running.get(&seq).is_some_and(|running| running.deadline != Some(u64::MAX))
    }

    /// Returns the end of a lease that begins or is renewed now.
    pub(in super::super) fn lease_end(&self, options: &GroupOptions, seq: u64, now: u64) -> Option<u64> {
        let until = now.saturating_add(options.ack_timeout.as_nanos());
        let Some(running) = self.running.get(&seq) else { return Some(until) };
        // The lease of an endpoint must outlast the post, which has the event's timeout.
        let post = running.job.timeout.filter(|_| self.is_endpoint).map_or(0, Nanos::as_nanos);
        Some(running.deadline?.min(until + post))
    }

    /// Fails an attempt. Returns the latest end of its backoff, or `None` if it becomes a dead letter.
    pub(in super::super) fn fail(
        &mut self,
        options: &GroupOptions,
        (seq, attempts): (u64, u32),
        failure: Failure,
        now: u64,
    ) -> Option<u64> {
        let untracked = Running { job: JobOptions::default(), granted: None, deadline: Some(u64::MAX) };
        let Running { job, granted, deadline } = self.running.remove(&seq).unwrap_or(untracked);
        let limits = self.limits.clone().unwrap_or_default();
        match (failure, deadline) {
            (Failure::Nack(_) | Failure::Abort, _) => {}
            (Failure::Deadline(_), None) => self.lose_track(seq),
            (Failure::Deadline(until), Some(deadline)) if deadline <= until => {
                self.timed_out.extend(granted.map(|granted| (seq, granted)));
            }
            _ if limits.lost_leases_max.is_some() => {
                let lost = self.lost_leases.entry(seq).or_insert(Some(0));
                *lost = lost.map(|count| count + 1);
            }
            _ => {}
        }
        let lost = self.lost_leases.get(&seq).copied().unwrap_or(Some(0));
        self.entry.is_unsure |= lost.is_none();
        let ignores_event = self.is_endpoint && options.attempts_max == 0;
        let attempts_max = job.attempts_max.filter(|_| !ignores_event).unwrap_or(options.attempts_max);
        if let Some(lost) = lost
            && ((1..=attempts.saturating_sub(lost)).contains(&attempts_max)
                || limits.lost_leases_max.is_some_and(|most| lost > most))
        {
            self.note_death(Some((seq, attempts)), matches!(failure, Failure::Nack(_)));
            return None;
        }
        let backoff = match failure {
            Failure::Nack(Some(backoff)) => backoff.as_nanos(),
            Failure::MemberGone => 0,
            Failure::Nack(None) | Failure::Abort | Failure::Deadline(_) => {
                let first = job.backoff.unwrap_or(options.rest).as_nanos();
                let longest =
                    job.backoff_max.unwrap_or(options.rest_max.max(job.backoff.unwrap_or_default()));
                let backoff =
                    first.saturating_mul(2_u64.saturating_pow(attempts - 1)).min(longest.as_nanos());
                if let Some(percent) = job.jitter_percent.or(limits.jitter_percent) {
                    self.entry.jitters.insert(seq, backoff / 100 * u64::from(percent));
                }
                backoff
            }
        };
        Some(now.saturating_add(backoff.max(1)))
    }

    /// Records a dead letter, or with `None` the pause of an endpoint.
    pub(in super::super) fn note_death(&mut self, letter: Option<(u64, u32)>, is_certain: bool) {
        if let Some((seq, _)) = letter {
            self.lost_leases.remove(&seq);
        }
        if let Some(limits) = self.limits.as_ref().filter(|_| self.has_failure_topic()) {
            self.entry.notices.push(Death { target: limits.failure_topic.clone(), letter, is_certain });
        }
    }

    /// Returns true if a backoff that may last until `latest` may end at `until`. Some of them must be shorter.
    pub(in super::super) fn accepts_jitter(&mut self, seq: u64, latest: u64, until: u64) -> bool {
        let Some(&jitter) = self.entry.jitters.get(&seq) else { return false };
        if jitter >= JITTER_SEEN_NS {
            self.unjittered = if until == latest { self.unjittered + 1 } else { 0 };
        }
        (latest - jitter..=latest).contains(&until) && self.unjittered < 2
    }

    pub(in super::super) fn has_jitter(&self, seq: u64) -> bool {
        self.entry.jitters.contains_key(&seq)
    }

    /// Returns true if a limit of the whole group may hold its events.
    pub(in super::super) fn may_hold_all(&self) -> bool {
        self.rate.may_hold("")
            || self.lacks_rate()
            || self.concurrency().is_some_and(|most| self.open_by_flow.values().sum::<usize>() >= most)
    }

    /// Returns true if a limit of its flow may hold an event.
    pub(in super::super) fn may_hold(&self, seq: u64, change: &Change<'_>) -> bool {
        if !self.has_limited_flows {
            return false;
        }
        let flow = lane_at(seq, change).flow;
        let open_count = self.open_by_flow.get(&flow).copied().unwrap_or(0);
        self.loans.may_hold(&flow)
            || self.flow_rates.may_hold(&flow)
            || self.flow_concurrency().is_some_and(|most| open_count >= most)
    }

    /// Follows an entry before the first job. An event that fails there may still wait when the flows begin.
    pub(in super::super) fn note_attempts<'a>(
        &mut self,
        rows: impl Iterator<Item = (u64, &'a DeliveryState)>,
        is_whole: bool,
    ) {
        let tried_before = std::mem::take(&mut self.tried);
        for (seq, state) in rows {
            let is_waiting = *state == DeliveryState::Buffered;
            if is_in_progress(state) || is_waiting && (self.was_blind || tried_before.contains(&seq)) {
                self.tried.insert(seq);
            }
        }
        self.was_blind = !is_whole;
    }

    /// Follows the grants of an entry, and checks them against the limits and the turns.
    pub(in super::super) fn check(
        &mut self,
        seen: &Seen<'_>,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        self.check_settings(seen.name, change)?;
        let step = change.step;
        if !step.schema.has(Feature::SafeDefaults) {
            self.stopping = Stopping::default();
        }
        if step.wakes {
            self.stopping.wake(step.now);
            self.rate.wake(step.now);
            self.flow_rates.wake(step.now);
        }
        if seen.hides_grants || self.entry.has_two_limits {
            self.rate.lose_sight(0, step.now);
            self.flow_rates.lose_sight(0, step.now);
        }
        self.loans
            .note_flows(seen.rows.iter().map(|(seq, ..)| lane_at(*seq, change).flow), change.after.is_whole);
        let grants = self.follow(seen, change);
        self.check_limits(&grants, seen, change, compared)?;
        self.check_turns(&grants, seen, change, compared)?;
        self.open_by_flow.clear();
        for seq in open_seqs(seen).chain(self.stopping.possible()) {
            *self.open_by_flow.entry(lane_at(seq, change).flow).or_default() += 1;
        }
        self.was_blind = !change.after.is_whole;
        Ok(())
    }

    /// Ends the entry. Returns the notices that it must have queued.
    pub(super) fn take_notices(&mut self, group: &str) -> Vec<Owed> {
        let entry = std::mem::take(&mut self.entry);
        let owed = entry.notices.into_iter().map(|Death { target, letter, is_certain }| Owed::Notice {
            group: group.to_owned(),
            target,
            letter,
            is_certain,
        });
        owed.chain(entry.is_unsure.then_some(Owed::Unknown)).collect()
    }

    pub(in super::super) fn step_back(&mut self, step: StepBack) {
        self.running
            .values_mut()
            .flat_map(|running| &mut running.deadline)
            .for_each(|deadline| step.shift(deadline));
        self.stopping.step_back(step);
        self.rate.step_back(step);
        self.flow_rates.step_back(step);
    }

    fn check_settings(&self, group: &str, change: &Change<'_>) -> Result<(), Broken> {
        let query = EventsQuery::GroupJobs { topic: change.topic.clone(), group: group.to_owned() };
        let expected = self.limits.clone().unwrap_or_default();
        match (change.step.ask)(query) {
            EventsView::GroupJobs(jobs) if jobs.limits == expected => Ok(()),
            other => {
                let what =
                    format!("expected consumer group {group} to have {expected:?}, but it reports {other:?}");
                Err(Broken::new("SettingsHold", what))
            }
        }
    }

    /// Brings the records of the deliveries up to date. Returns the grants of the entry.
    fn follow(&mut self, seen: &Seen<'_>, change: &Change<'_>) -> Vec<Grant> {
        let mut grants = Vec::new();
        let mut running = std::mem::take(&mut self.running);
        let mut lost_leases = std::mem::take(&mut self.lost_leases);
        for &(seq, _, state) in &seen.rows {
            let job = change.history().job_at(seq);
            self.has_lanes |= lane_at(seq, change) != lane_of(None);
            if *state != DeliveryState::Buffered || self.was_blind {
                self.tried.insert(seq);
            }
            if is_in_progress(state) || *state == DeliveryState::Buffered {
                let lost = if self.was_blind && self.limits.is_some() {
                    Some(None)
                } else {
                    lost_leases.remove(&seq)
                };
                self.lost_leases.extend(lost.map(|lost| (seq, lost)));
            }
            if let DeliveryState::FailedTerminal(_) = state {
                let deaths = self
                    .entry
                    .notices
                    .iter_mut()
                    .filter(|death| death.letter.is_some_and(|(dead, _)| dead == seq));
                deaths.for_each(|death| death.is_certain |= change.before.is_some());
            }
            let DeliveryState::Processing { attempt, .. } = *state else { continue };
            let is_tracked = job.is_some() || self.limits.is_some();
            let job = job.cloned().unwrap_or_default();
            let record = if seen.granted.contains(&seq) {
                grants.push(Grant { seq, lane: lane_at(seq, change), attempt });
                let timeout = job.timeout.or(self.limits.as_ref().and_then(|limits| limits.timeout));
                let deadline = timeout
                    .filter(|_| !self.is_endpoint)
                    .map_or(u64::MAX, |span| change.step.now + span.as_nanos());
                let is_sure = !self.entry.has_two_limits || job.timeout.is_some() || self.is_endpoint;
                Some(Running { job, granted: Some(change.step.op), deadline: is_sure.then_some(deadline) })
            } else if self.was_blind {
                Some(Running { job, granted: None, deadline: None })
            } else {
                running.remove(&seq)
            };
            self.running.extend(record.filter(|_| is_tracked).map(|record| (seq, record)));
        }
        grants
    }

    fn check_limits(
        &mut self,
        grants: &[Grant],
        seen: &Seen<'_>,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let group = seen.name;
        let filtered =
            change.history().jobs.filtered.iter().filter(|(name, _)| name == group).map(|(_, seq)| seq);
        for seq in self.entry.refunds.iter().chain(filtered) {
            self.rate.refund("");
            self.flow_rates.refund(&lane_at(*seq, change).flow);
        }
        if self.limits.is_none() || self.entry.has_two_limits || self.entry.has_reserved {
            return Ok(());
        }
        let running: Vec<u64> = open_seqs(seen).chain(self.stopping.certain()).collect();
        let open_count = running.len();
        for Grant { seq, lane, .. } in grants {
            compared.limits += 1;
            let flow_count =
                running.iter().filter(|other| lane_at(**other, change).flow == lane.flow).count();
            let (flow_slots, flow_units) = self.loans.bound(&lane.flow);
            let broken = if self.concurrency().is_some_and(|most| open_count > most) {
                "concurrency"
            } else if self.flow_concurrency().is_some_and(|most| flow_count > most.min(flow_slots as usize)) {
                "concurrency of its flow"
            } else if self.lacks_rate() || !self.rate.charge("", change.step.now) {
                "rate"
            } else if (self.flow_rates.interval.is_some() && flow_units == 0)
                || !self.flow_rates.charge(&lane.flow, change.step.now)
            {
                "rate of its flow"
            } else {
                continue;
            };
            let what = format!(
                "expected event {seq} to wait for the {broken} in consumer group {group}, which has {:?} of {:?}, but op {} has granted it, and {open_count} are open",
                self.share, self.limits, change.step.op
            );
            return Err(Broken::new("GroupLimitsHold", what));
        }
        Ok(())
    }

    fn check_turns(
        &mut self,
        grants: &[Grant],
        seen: &Seen<'_>,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let mut eligible = self.find_eligible(seen);
        eligible.retain(|seq| *seq < change.after.stable_end);
        let were_eligible = std::mem::replace(&mut self.eligible, eligible);
        // An event whose expiry timer is due uses the turn of its lane.
        let expires = &change.history().expires;
        let is_expiring = change
            .after
            .rows
            .iter()
            .any(|row| !row.ended && expires.get(&row.offset).is_some_and(|at| *at <= change.step.now));
        let Some(before) =
            change.before.filter(|_| !seen.hides_grants && !is_expiring && !self.entry.has_reserved)
        else {
            self.lanes = Lanes::default();
            return Ok(());
        };
        let mut witnesses = SortedMap::new();
        for &seq in &self.eligible {
            if were_eligible.contains(&seq) || change.acts.len() <= 1 && seq >= before.view.next_seq {
                witnesses.entry(lane_at(seq, change)).or_insert(seq);
            }
        }
        if self.has_lanes {
            check_oldest_first(seen.name, grants, &witnesses)?;
        }
        witnesses.retain(|lane, _| {
            let granted = grants.iter().filter(|grant| grant.lane.flow == lane.flow).count();
            let open_max = self.open_by_flow.get(&lane.flow).unwrap_or(&0) + granted;
            !self.loans.may_hold(&lane.flow)
                && self.flow_rates.interval.is_none()
                && self.flow_concurrency().is_none_or(|most| open_max < most)
        });
        // New limits may wake a lane, which then goes last.
        if change.acts.iter().any(|act| act.job().is_some()) {
            self.lanes = Lanes::default();
        }
        self.lanes.check(seen.name, grants, &witnesses, compared)
    }

    /// Returns the waiting events that have had no attempt, and that no other event of their key holds back.
    fn find_eligible(&self, seen: &Seen<'_>) -> SortedSet<u64> {
        let unfinished = || {
            seen.rows.iter().filter(|(.., state)| is_in_progress(state) || **state == DeliveryState::Buffered)
        };
        let is_free = |seq: u64, key: Option<u64>| {
            seen.options.mode != Mode::Ordered
                || unfinished().all(|(other, other_key, _)| {
                    *other_key != key || *other >= seq && !self.tried.contains(other)
                })
        };
        let untried = unfinished().filter(|(seq, key, _)| !self.tried.contains(seq) && is_free(*seq, *key));
        untried.map(|(seq, ..)| *seq).collect()
    }

    /// Returns this partition's part of the group's concurrency.
    fn concurrency(&self) -> Option<usize> {
        let total = self.limits.as_ref()?.concurrency?;
        if let Some((slots, _)) = self.portion {
            return Some(slots as usize);
        }
        let Share { position, count } = self.share;
        Some((0..total).filter(|slot| slot % count == position).count().max(1))
    }

    fn flow_concurrency(&self) -> Option<usize> {
        Some(self.limits.as_ref()?.flow_concurrency? as usize)
    }
}

fn lane_at(seq: u64, change: &Change<'_>) -> Lane {
    lane_of(change.history().job_at(seq))
}

fn lane_of(job: Option<&JobOptions>) -> Lane {
    let priority = job.and_then(|job| job.priority).unwrap_or(PRIORITY_DEFAULT);
    Lane { priority, flow: job.map(|job| job.flow.clone()).unwrap_or_default() }
}

fn open_seqs(seen: &Seen<'_>) -> impl Iterator<Item = u64> {
    let open = seen.rows.iter().filter(|(.., state)| matches!(state, DeliveryState::Processing { .. }));
    open.map(|(seq, ..)| *seq)
}

const PRIORITY_DEFAULT: u8 = 3;
/// A jitter of this size leaves two backoffs in a row unshortened once in 10^12 times.
const JITTER_SEEN_NS: u64 = 1_000_000;
