//! A reference model of one consumer group: its members, their deliveries and their settlements.

mod jobs;
mod keys;
mod staged;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{Nanos, Op};
use chronon_db::events::{
    Deliveries, Delivery, DeliveryState, Disposition, GrantId, GroupOptions, GroupView, MemberId, Mode,
    Settled, Settlement,
};

use super::Compared;
use super::attempts::Attempts;
use super::broken::Broken;
use super::claims::Claims;
use super::fate::EventFate;
use super::job_state::Timing;
use super::pauses::Pauses;
use super::times::Times;
use crate::oracle::time_step::StepBack;
pub(super) use jobs::Worker;
pub(super) use keys::check_keys;

/// The model of one consumer group.
#[derive(Clone, Debug, Default)]
pub(super) struct Consumers {
    pub is_ordered: bool,
    /// True if a Kafka client has made this group, or an earlier one of its name.
    pub was_share_group: bool,
    attempts_max: Option<u32>,
    members: SortedMap<MemberId, Member>,
    /// The latest grant of each event that a member received, with the member and the attempt
    /// number.
    granted: SortedMap<u64, (GrantId, MemberId, u32)>,
    /// Attempts that a member has settled.
    ended: SortedSet<(u64, u32)>,
    /// Attempts that were released before they began. The next delivery reuses the attempt number.
    unbegun: SortedSet<(u64, u32)>,
    /// The latest attempt of each event that a member released explicitly, with the op of the
    /// release.
    released: SortedMap<u64, (Op, u32)>,
    /// The same for attempts that a detach released.
    left: SortedMap<u64, (Op, u32)>,
    /// The holders and deadlines of renewed attempts. Under a lowered ack timeout, a renewal makes the deadline earlier.
    renewed: SortedMap<(u64, u32), (MemberId, u64)>,
    acked: SortedSet<u64>,
    /// The acknowledgements that wait for a decision, each with its transaction.
    held: SortedMap<u64, (u64, Settlement)>,
    /// Events that the group had finished before they were backed up.
    had: SortedSet<u64>,
    /// The events with a singleton key that were finished when they were first seen. `SingletonHolds` checks those skips.
    pub(super) overlapping: SortedSet<u64>,
    /// Dead letters that an operator redrove or discarded. The model does not follow them further.
    revived: SortedSet<u64>,
    /// Events that are finished without an acknowledgement: dead letters dropped because there were
    /// too many.
    dropped: SortedSet<u64>,
    /// Number of such events from before the last seek.
    dropped_before: u64,
    pauses: Pauses,
    /// The op of the last seek or deletion. Earlier grants are void.
    since: Op,
    /// The ready sequence position of that seek. An event before it is delivered only if redriven.
    start: u64,
    is_deleted: bool,
    /// The progress that the group has reported to the forwarder of its events.
    said: Claims,
    pub attempts: Attempts,
    /// The timeout of each version of its limits, with the op that set it.
    timeouts: Vec<(Op, u64)>,
    /// The most leases that an event may have lost without using an attempt.
    lost_leases_max: u32,
    /// The positions of the events that were cancelled after they had become ready.
    cancelled: SortedSet<u64>,
    /// The grants that a restore has made for its transactions.
    reservations: SortedSet<GrantId>,
}

#[derive(Clone, Debug)]
struct Member {
    credits: u32,
    /// Limit on the member's open deliveries. Includes those that it claimed, or received while it
    /// had more credits.
    open_max: u32,
    /// Time at which the member's lease expires, unless renewed.
    until: u64,
    /// Time at which the member joined.
    since: u64,
    lease: u64,
    /// The name of its worker, with the op that gave it.
    name: Option<(String, Op)>,
}

impl Consumers {
    pub(super) fn attached(
        &mut self,
        options: &GroupOptions,
        (member, credits, lease): (MemberId, u32, Nanos),
        open: u32,
        times: Times,
        compared: &mut Compared,
    ) {
        let known = self.comes(options, (member, lease), times, compared);
        // A member keeps the deliveries that it received while it had more credits.
        known.credits = credits;
        known.open_max = open.max(credits);
        if credits == 0 {
            compared.fate(EventFate::HeldOff);
        }
    }

    /// Records and checks a claim for `count` deliveries. A claiming member has no credits.
    pub(super) fn claimed(
        &mut self,
        options: &GroupOptions,
        (member, count, lease): (MemberId, u32, Nanos),
        granted: u32,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let known = self.comes(options, (member, lease), times, compared);
        known.credits = 0;
        known.open_max = known.open_max.saturating_add(granted);
        compared.credit += 1;
        if granted > count {
            let what = format!(
                "expected consumer {member:?} to get no more deliveries than the {count} that it asked \
                 for, but it got {granted}"
            );
            return Err(Broken::new("CreditRespected", what));
        }
        (0..granted).for_each(|_| compared.fate(EventFate::Claimed));
        Ok(())
    }

    /// Records that the group exists with these options.
    pub(super) fn exists(&mut self, options: &GroupOptions) {
        self.is_ordered = options.mode == Mode::Ordered;
        self.was_share_group |= options.mode == Mode::Kafka;
        self.attempts_max = Some(self.attempts_of(options));
        self.is_deleted = false;
        self.attempts.configured(options);
    }

    /// Adds a member or renews its lease.
    fn comes(
        &mut self,
        options: &GroupOptions,
        (member, lease): (MemberId, Nanos),
        times: Times,
        compared: &mut Compared,
    ) -> &mut Member {
        self.exists(options);
        self.renew(member, lease, times, compared)
    }

    fn renew(
        &mut self,
        member: MemberId,
        lease: Nanos,
        times: Times,
        compared: &mut Compared,
    ) -> &mut Member {
        self.lose(times.woken, compared);
        let fresh = Member { credits: 0, open_max: 0, lease: 0, until: 0, since: times.now, name: None };
        let known = self.members.entry(member).or_insert(fresh);
        known.lease = lease.as_nanos();
        known.until = times.now.saturating_add(known.lease);
        known
    }

    /// Returns the attempt limit after a change of options. Zero means unlimited.
    ///
    /// The limit never falls. A delivery granted under earlier options, even one that no member
    /// received, is retried once more whatever its attempt count.
    fn attempts_of(&self, options: &GroupOptions) -> u32 {
        match (self.attempts_max, options.attempts_max) {
            (None, most) => most,
            (Some(0), _) | (_, 0) => 0,
            (Some(before), most) => before.max(most),
        }
    }

    /// Records the group's new options and pause state.
    pub(super) fn changed(&mut self, op: Op, options: &GroupOptions, pauses: bool, compared: &mut Compared) {
        self.attempts_max = Some(self.attempts_of(options));
        self.attempts.configured(options);
        if self.pauses.set_paused(op, pauses) {
            compared.fate(EventFate::Paused);
        }
    }

    /// Restarts the group at position `start` after a seek. Its members remain.
    pub(super) fn sought(&mut self, op: Op, start: u64) {
        self.dropped_before += self.dropped.len() as u64;
        self.since = op;
        self.start = start;
        self.attempts.clear();
        self.granted.clear();
        self.ended.clear();
        self.unbegun.clear();
        self.released.clear();
        self.left.clear();
        self.renewed.clear();
        self.acked.clear();
        self.held.clear();
        self.had.clear();
        self.overlapping.clear();
        self.revived.clear();
        self.dropped.clear();
    }

    /// Records that the group had finished an event before it was backed up.
    pub(super) fn had(&mut self, seq: u64, compared: &mut Compared) {
        self.had.insert(seq);
        compared.fate(EventFate::Restored);
    }

    /// Returns true if no group of this name was ever deleted or moved by a seek.
    pub(super) fn is_the_first(&self) -> bool {
        self.since == Op::default() && !self.is_deleted
    }

    /// Returns the model of a deleted group. Its grants are void for any later group of the same
    /// name.
    pub(super) fn deleted(op: Op) -> Self {
        Self { since: op, is_deleted: true, ..Self::default() }
    }

    /// Removes a member. Its deliveries after `begun` had not started.
    pub(super) fn detached(
        &mut self,
        member: MemberId,
        begun: GrantId,
        times: Times,
        compared: &mut Compared,
    ) {
        self.attempts.detached(member, begun, times);
        self.members.remove(&member);
        // An attempt that it hands back keeps its number, but gets a new deadline.
        self.renewed.retain(|_, (holder, _)| *holder != member);
        let of_it = self.granted.iter().filter(|(_, (grant, of, _))| *of == member && *grant > begun);
        for (seq, (.., attempt)) in of_it {
            self.unbegun.insert((*seq, *attempt));
            self.left.insert(*seq, (times.op, *attempt));
        }
        compared.fate(EventFate::Left);
    }

    /// Removes the members whose leases expired by `woken`.
    pub(super) fn lose(&mut self, woken: u64, compared: &mut Compared) {
        let lost = self.members.iter().filter(|(_, known)| known.until <= woken);
        for (member, until) in lost.map(|(member, known)| (*member, known.until)).collect::<Vec<_>>() {
            self.members.remove(&member);
            self.attempts.lost(member, until);
            compared.fate(EventFate::Lost);
        }
    }

    /// Records that `count` of these dead letters were redriven or discarded.
    pub(super) fn revived(&mut self, letters: &[u64], count: u32, times: Times, compared: &mut Compared) {
        if count > 0 {
            self.lose(times.woken, compared);
            self.attempts.revived(letters, times);
            self.revived.extend(letters);
        }
        (0..count).for_each(|_| compared.fate(EventFate::Revived));
    }

    pub(super) fn is_revived(&self, seq: u64) -> bool {
        self.revived.contains(&seq)
    }

    /// Returns the limit on a member's open deliveries.
    pub(super) fn open_max(&self, member: MemberId) -> u32 {
        self.members.get(&member).map_or(0, |known| known.open_max)
    }

    /// Records and checks a delivery to a member.
    pub(super) fn told(
        &mut self,
        member: MemberId,
        (delivery, timing): (&Delivery, Timing),
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let Delivery { grant, attempt, .. } = *delivery;
        compared.terminal_stays += 1;
        let seq = grant.seq;
        compared.paused += 1;
        if self.pauses.hold(grant.op) && !self.is_reserved(grant) {
            let what = format!(
                "expected no delivery while the consumer group is paused, but event {seq} was \
                 delivered at op {}, during a pause",
                grant.op
            );
            return Err(Broken::new("PauseHolds", what));
        }
        compared.generation += 1;
        if grant.op > self.since && seq < self.start && !self.is_revived(seq) {
            let what = format!(
                "expected no delivery from before a seek's position, but event {seq} was delivered at \
                 op {} after a seek to position {} at op {}",
                grant.op, self.start, self.since
            );
            return Err(Broken::new("GenerationHolds", what));
        }
        if self.had.contains(&seq) && !self.is_revived(seq) {
            let what = format!(
                "expected event {seq} not to be delivered, because the consumer group had finished it \
                 before the backup, but it was delivered after the restore"
            );
            return Err(Broken::new("TerminalStays", what));
        }
        if let Some(most) = self.last_attempt(timing).filter(|most| attempt > *most) {
            let what = format!(
                "expected deliveries of event {seq} to stop at attempt {most}, but attempt {attempt} \
                 was delivered"
            );
            return Err(Broken::new("TerminalStays", what));
        }
        compared.unbegun += 1;
        if let Some((op, before)) = self.released.get(&seq)
            && *op == grant.op
            && *before != attempt
            && !self.is_revived(seq)
        {
            let what = format!(
                "expected delivery attempt {before} of event {seq} to be repeated, because the \
                 consumer handed it back unprocessed at op {op}, but attempt {attempt} was delivered"
            );
            return Err(Broken::new("UnbegunIsFree", what));
        }
        let known = self.granted.entry(seq).or_insert((grant, member, attempt));
        if grant > known.0 {
            *known = (grant, member, attempt);
            if attempt > 1 {
                compared.fate(EventFate::Retried);
            }
        }
        self.attempts.granted(member, (delivery, timing), times)
    }

    /// Records and checks a member's settlements and their results. Returns the worker of each.
    pub(super) fn settled(
        &mut self,
        member: MemberId,
        (settlements, results): (&[Settlement], &[Settled]),
        timings: &[Timing],
        times: Times,
        compared: &mut Compared,
    ) -> Result<Vec<Option<Worker>>, Broken> {
        // A former member may settle late, which does not renew its lease.
        self.lose(times.woken, compared);
        if let Some(known) = self.members.get_mut(&member) {
            known.until = times.now.saturating_add(known.lease);
        }
        let mut workers = Vec::new();
        for ((settlement, result), timing) in settlements.iter().zip(results).zip(timings) {
            if *result != Settled::Done {
                workers.push(None);
                self.attempts.refused(member, settlement, times, compared);
                compared.fate(EventFate::Stale);
                continue;
            }
            let Settlement { seq, attempt, disposition, .. } = settlement;
            self.check_not_void(settlement, compared)?;
            let is_late =
                self.attempts.allows_late(member, settlement, times) || self.precedes_release(settlement);
            if !is_late {
                self.check_open(member, settlement, compared)?;
            }
            workers.push(self.worker(member, settlement, is_late));
            self.attempts.accepted(member, settlement, times, compared)?;
            if *disposition == Disposition::InProgress {
                self.renewed
                    .insert((*seq, *attempt), (member, self.attempts.deadline_from(times.now, *timing)));
                continue;
            }
            if disposition.gives_back() {
                self.unbegun.insert((*seq, *attempt));
                self.released.insert(*seq, (times.op, *attempt));
                compared.fate(EventFate::GivenBack);
            } else {
                self.ended.insert((*seq, *attempt));
            }
            if !is_late {
                self.free_credit(member, settlement);
            }
            if *disposition == Disposition::Ack {
                self.acked.insert(*seq);
                compared.fate(EventFate::Acknowledged);
            }
        }
        Ok(workers)
    }

    /// Records that a member no longer holds an open delivery.
    fn free_credit(&mut self, member: MemberId, settlement: &Settlement) {
        // Replies list every delivery beyond a member's credits. Any other may have timed out
        // unseen, and then its acknowledgement frees nothing.
        let is_listed =
            self.granted.get(&settlement.seq).is_some_and(|(grant, ..)| grant.op == settlement.granted);
        if let Some(known) = self.members.get_mut(&member).filter(|_| is_listed) {
            known.open_max = known.open_max.saturating_sub(1).max(known.credits);
        }
    }

    /// Returns true for the acknowledgement of an attempt that no reply has listed, if the attempt
    /// after it was released and not granted again. Such a late acknowledgement is valid.
    fn precedes_release(&self, settlement: &Settlement) -> bool {
        let Settlement { seq, attempt, granted, .. } = *settlement;
        let last = self.released.get(&seq).max(self.left.get(&seq));
        let Some(&(released_at, next)) = last else { return false };
        settlement.disposition == Disposition::Ack
            && released_at > granted
            && attempt.checked_add(1) == Some(next)
            && !self.attempts.has_seen(seq, granted)
            && self.granted.get(&seq).is_none_or(|(grant, ..)| {
                grant.op < released_at || grant.op == released_at && self.attempts.may_be_released(seq)
            })
            // A redrive numbers the attempts anew.
            && (self.is_revived(seq) || [attempt, next].iter().all(|number| !self.ended.contains(&(seq, *number))))
    }

    /// Records settlements that were rejected because their sender is not a member.
    pub(super) fn rejected(
        &mut self,
        member: MemberId,
        settlements: &[Settlement],
        times: Times,
        compared: &mut Compared,
    ) {
        self.lose(times.woken, compared);
        settlements.iter().for_each(|settlement| self.attempts.refused(member, settlement, times, compared));
    }

    /// Records the progress that the group reports to the forwarder of its events.
    pub(super) fn says(&mut self, in_hand: GrantId) {
        self.said.hear(in_hand);
    }

    /// Checks that an accepted settlement's grant is not from before a seek, reported as finished, or
    /// held by a transaction.
    fn check_not_void(&self, settlement: &Settlement, compared: &mut Compared) -> Result<(), Broken> {
        let Settlement { seq, attempt, granted, .. } = *settlement;
        compared.generation += 1;
        if granted < self.since {
            let what = format!(
                "expected the consumer group's seek or deletion at op {} to invalidate attempt \
                 {attempt} of event {seq}, delivered at op {granted}, but the consumer's ack or nack \
                 of that delivery was accepted",
                self.since
            );
            return Err(Broken::new("GenerationHolds", what));
        }
        if self.cancelled.contains(&seq) {
            let what = format!(
                "expected a settlement of the cancelled event {seq} to be stale, but it was accepted"
            );
            return Err(Broken::new("CancelWins", what));
        }
        if let Some((transaction, _)) = self.held.get(&seq) {
            let what = format!(
                "expected only the decision of transaction {transaction} to end the delivery of event {seq}, \
                 but an ack or nack of attempt {attempt} was accepted"
            );
            return Err(Broken::new("OwnerOnly", what));
        }
        if self.said.cover(GrantId { op: granted, seq }) {
            let what = format!(
                "expected no ack or nack of event {seq}, delivered at op {granted}, to be accepted \
                 after the consumer group reported the event finished, but one was accepted"
            );
            return Err(Broken::new("ForwardedOnce", what));
        }
        Ok(())
    }

    /// Checks an accepted settlement: its attempt must be open, be the latest, and belong to
    /// `member`.
    fn check_open(
        &self,
        member: MemberId,
        settlement: &Settlement,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let Settlement { seq, attempt, granted, .. } = *settlement;
        compared.owner_only += 1;
        if let Some((op, _)) = self.released.get(&seq).filter(|(op, _)| *op > granted) {
            let what = format!(
                "expected a delivery that was handed back at op {op} to be closed, but the consumer's \
                 later ack or nack of it was accepted (event {seq}, delivered at op {granted})"
            );
            return Err(Broken::new("OwnerOnly", what));
        }
        if let Some((grant, ..)) = self.granted.get(&seq).filter(|(grant, ..)| grant.op > granted) {
            let what = format!(
                "expected the redelivery of event {seq} at op {} to invalidate the delivery from op \
                 {granted}, but an ack or nack of the old delivery was accepted",
                grant.op
            );
            return Err(Broken::new("OwnerOnly", what));
        }
        if self.is_revived(seq) {
            return Ok(());
        }
        if self.ended.contains(&(seq, attempt)) {
            let what = format!(
                "expected delivery attempt {attempt} of event {seq} to be acked or nacked once, but a \
                 second ack or nack was accepted"
            );
            return Err(Broken::new("TerminalStays", what));
        }
        match self.granted.get(&seq) {
            Some((_, owner, open))
                if *open > attempt
                    || *open == attempt && *owner != member && !self.unbegun.contains(&(seq, attempt)) =>
            {
                let what = format!(
                    "expected only consumer {owner:?} to ack or nack event {seq}, as the holder of \
                     delivery attempt {open}, but {member:?} did so for attempt {attempt}"
                );
                Err(Broken::new("OwnerOnly", what))
            }
            _ => Ok(()),
        }
    }

    /// Returns true if a consumer has given the open attempt back, and the event rests without having used it.
    fn is_put_off(&self, seq: u64, before: &DeliveryState, state: &DeliveryState) -> bool {
        let DeliveryState::Processing { attempt, .. } = *before else { return false };
        matches!(state, DeliveryState::FailedRetryable { attempts, .. } if attempts + 1 == attempt)
            && self.unbegun.contains(&(seq, attempt))
    }

    /// Checks the transition of the delivery at position `seq` from `before` to `state`.
    pub(super) fn judge(
        &mut self,
        seq: u64,
        before: Option<&DeliveryState>,
        state: &DeliveryState,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        self.check_held(seq, state)?;
        if self.is_revived(seq) {
            return Ok(());
        }
        compared.terminal_stays += 1;
        if let Some(before) = before
            && !may_follow(before, state)
            && !self.is_put_off(seq, before, state)
        {
            let what = format!(
                "expected the delivery of event {seq} never to return to an earlier state, but it went \
                 from state {before:?} to state {state:?}"
            );
            return Err(Broken::new("TerminalStays", what));
        }
        if matches!(state, DeliveryState::FailedTerminal(_)) && before != Some(state) {
            compared.fate(EventFate::Dead);
        }
        if *state == DeliveryState::Processed {
            self.is_done_with(seq);
        }
        let Some(DeliveryState::Processing { member, attempt, until }) = before else { return Ok(()) };
        let goes_on = matches!(state, DeliveryState::Processing { attempt: open, .. } if open == attempt);
        let has_left = self.members.get(member).is_none_or(|known| known.since > times.audited);
        let has_ended = [&self.ended, &self.unbegun].iter().any(|over| over.contains(&(seq, *attempt)));
        let deadline = self.renewed.get(&(seq, *attempt)).map_or(until.as_nanos(), |(_, deadline)| *deadline);
        let is_over = has_ended || deadline <= times.woken || has_left;
        let has_expired = *state == DeliveryState::Expired;
        if !goes_on && !is_over && !has_expired {
            let what = format!(
                "expected unacknowledged delivery attempt {attempt} of event {seq} to stay with its \
                 consumer until its deadline {deadline}, but it ended early and is now in state {state:?}"
            );
            return Err(Broken::new("OwnerOnly", what));
        }
        Ok(())
    }

    /// Records that the group has finished with an event.
    pub(super) fn is_done_with(&mut self, seq: u64) {
        let has_cause =
            self.acked.contains(&seq) || self.had.contains(&seq) || self.overlapping.contains(&seq);
        if !has_cause && !self.is_revived(seq) {
            self.dropped.insert(seq);
        }
    }

    /// Checks that the reported group reflects the deletions, pauses and seeks in the log.
    pub(super) fn check_view(&self, view: &GroupView, compared: &mut Compared) -> Result<(), Broken> {
        compared.paused += 1;
        compared.generation += 1;
        if self.is_deleted {
            let what = format!(
                "expected consumer group {} to be gone since its deletion at op {}, but it still exists",
                view.name, self.since
            );
            return Err(Broken::new("GenerationHolds", what));
        }
        if view.is_paused != self.pauses.pauses() {
            let what = format!(
                "expected consumer group {} to report paused = {}, as the logged pause and \
                 resume commands imply, but it reports paused = {}",
                view.name,
                self.pauses.pauses(),
                view.is_paused
            );
            return Err(Broken::new("PauseHolds", what));
        }
        if view.floor < self.start {
            let what = format!(
                "expected a seek to move the floor (oldest unfinished position), but consumer group {} \
                 has its floor at position {} after a seek to position {}",
                view.name, view.floor, self.start
            );
            return Err(Broken::new("GenerationHolds", what));
        }
        Ok(())
    }

    /// Compares the group's reported counts with the model.
    pub(super) fn check_counts(&self, view: &GroupView, compared: &mut Compared) -> Result<(), Broken> {
        compared.never_silent += 1;
        if self.dropped_before + self.dropped.len() as u64 > view.dead_dropped {
            let what = format!(
                "expected each finished event to be acknowledged or counted as a dropped dead letter, \
                 but consumer group {} finished the events {:?} without an acknowledgement and \
                 counts only {} dropped dead letters",
                view.name, self.dropped, view.dead_dropped
            );
            return Err(Broken::new("NeverSilent", what));
        }
        if self.members.len() as u64 != u64::from(view.members) {
            let what = format!(
                "expected only consumers with an unexpired lease to be counted, but consumer group {} \
                 reports a member count of {} instead of {}",
                view.name,
                view.members,
                self.members.len()
            );
            return Err(Broken::new("NeverSilent", what));
        }
        if view.lag >= FAR_BEHIND {
            compared.fate(EventFate::Behind);
        }
        Ok(())
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for member in self.members.values_mut() {
            step.shift(&mut member.until);
            step.shift(&mut member.since);
        }
        self.renewed.values_mut().for_each(|(_, deadline)| step.shift(deadline));
        self.attempts.step_back(step);
    }
}

/// Returns the number of listed deliveries. A member with more open deliveries than one reply lists
/// also has more credits than that.
pub(super) fn count(deliveries: &Deliveries) -> u32 {
    u32::try_from(deliveries.deliveries.len()).unwrap_or(u32::MAX)
}

/// Returns true for a delivery that a transaction holds. Only such a one has no deadline.
pub(super) fn is_held(state: &DeliveryState) -> bool {
    matches!(state, DeliveryState::Processing { until, .. } if until.as_nanos() == u64::MAX)
}

pub(super) fn is_in_progress(state: &DeliveryState) -> bool {
    matches!(state, DeliveryState::Processing { .. } | DeliveryState::FailedRetryable { .. })
}

/// Returns true if a delivery may go from `before` to `after` without a redrive.
fn may_follow(before: &DeliveryState, after: &DeliveryState) -> bool {
    let attempts = |state: &DeliveryState| match state {
        DeliveryState::Processing { attempt, .. } => Some(*attempt),
        DeliveryState::FailedRetryable { attempts, .. } => Some(*attempts),
        DeliveryState::FailedTerminal(dead) => Some(dead.attempts),
        DeliveryState::Skipped
        | DeliveryState::Buffered
        | DeliveryState::Processed
        | DeliveryState::Expired
        | DeliveryState::Discarded => None,
    };
    let rises = match (attempts(before), attempts(after)) {
        (Some(before), Some(after)) => before <= after,
        _ => true,
    };
    match before {
        DeliveryState::Processed
        | DeliveryState::Skipped
        | DeliveryState::Expired
        | DeliveryState::Discarded => after == before,
        DeliveryState::FailedTerminal(_) => after == before || *after == DeliveryState::Processed,
        DeliveryState::Buffered
        | DeliveryState::Processing { .. }
        | DeliveryState::FailedRetryable { .. } => rises && *after != DeliveryState::Skipped,
    }
}

/// The lag, in events, at which a group counts as far behind.
const FAR_BEHIND: u64 = 50;
