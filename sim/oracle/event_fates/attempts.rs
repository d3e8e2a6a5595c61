//! Checks late acknowledgements (`LateAckHolds`).
//!
//! A member may acknowledge an attempt that its ack timeout or its lease has ended,
//! unless a later attempt is open or used. Nothing else is accepted for an attempt that has ended.
//!
//! The log shows a grant only once a reply lists it, so a refusal may have a reason that the model
//! has not seen. The model therefore remembers the refusal, and reports it when the event later
//! proves to have had no other attempt at that time.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Op;
use chronon_db::events::{Delivery, DeliveryState, Disposition, GrantId, GroupOptions, MemberId, Settlement};

use super::Compared;
use super::broken::Broken;
use super::job_state::Timing;
use super::times::Times;
use crate::oracle::time_step::StepBack;

/// The last attempts of each event in one consumer group.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts {
    events: SortedMap<u64, Recent>,
    limits: Option<Limits>,
}

/// A group's options, and their extremes over its history.
#[derive(Clone, Copy, Debug)]
struct Limits {
    ack_timeout: u64,
    ack_timeout_min: u64,
    ack_timeout_max: u64,
    /// An attempt with at least this number was the event's last.
    last_attempt: u32,
}

#[derive(Clone, Copy, Debug)]
struct Recent {
    latest: Attempt,
    /// The attempt with the number before. It counts again if `latest` is released.
    previous: Option<Attempt>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    member: MemberId,
    number: u32,
    granted: Op,
    deadline: u64,
    timing: Timing,
    state: State,
    /// The op and time of a refused acknowledgement that nothing in the log explains so far.
    refused: Option<(Op, u64)>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    Open,
    /// Ended by the ack timeout or by the member's lease.
    Overdue,
    Released,
    /// Ended for good: by a settlement, a detach, a timeout, a redrive or a discard.
    Closed,
    /// Ended, but the log does not show how.
    Unknown,
}

impl Attempts {
    /// Records the group's options.
    pub(super) fn configured(&mut self, options: &GroupOptions) {
        let ack_timeout = options.ack_timeout.as_nanos();
        let last_attempt = if options.attempts_max == 0 { u32::MAX } else { options.attempts_max };
        let known = self.limits;
        self.limits = Some(Limits {
            ack_timeout,
            ack_timeout_min: known.map_or(ack_timeout, |known| known.ack_timeout_min.min(ack_timeout)),
            ack_timeout_max: known.map_or(ack_timeout, |known| known.ack_timeout_max.max(ack_timeout)),
            last_attempt: known.map_or(last_attempt, |known| known.last_attempt.max(last_attempt)),
        });
    }

    /// Returns the deadline of an attempt that is renewed at `now`.
    pub(super) fn deadline_from(&self, now: u64, timing: Timing) -> u64 {
        timing.cutoff.min(now + self.limits.map_or(0, |limits| limits.ack_timeout) + timing.extension)
    }

    /// Records that lost leases use no attempt, so that the number of an attempt does not show if it is the last.
    pub(super) fn lose_count(&mut self) {
        self.limits.iter_mut().for_each(|limits| limits.last_attempt = u32::MAX);
    }

    /// Forgets the attempts of a cancelled event.
    pub(super) fn forget(&mut self, seq: u64) {
        self.events.remove(&seq);
    }

    /// Forgets every attempt, after a seek.
    pub(super) fn clear(&mut self) {
        self.events.clear();
    }

    /// Records a delivery that a reply lists as open. Checks that it does not replace an attempt
    /// whose acknowledgement came in time.
    pub(super) fn granted(
        &mut self,
        member: MemberId,
        (open, timing): (&Delivery, Timing),
        times: Times,
    ) -> Result<(), Broken> {
        let GrantId { op: granted, seq } = open.grant;
        let precedes = |earlier: &Attempt| earlier.number + 1 == open.attempt;
        let previous = self.recent(seq, times).and_then(|Recent { latest, previous }| {
            if precedes(&latest) {
                let state = if latest.state == State::Open { State::Unknown } else { latest.state };
                return Some(Attempt { state, ..latest });
            }
            let is_unused = latest.granted == granted || latest.may_be_released();
            previous.filter(|previous| is_unused && precedes(previous))
        });
        if let Some(previous) = previous
            && let Some((op, _)) = previous.refused.filter(|(op, _)| *op < granted)
        {
            return Err(previous.wrongly_refused(
                seq,
                op,
                &format!("the next was granted only at op {granted}"),
            ));
        }
        let latest = Attempt {
            member,
            number: open.attempt,
            granted,
            deadline: open.until.as_nanos(),
            timing,
            state: if timing.is_sure { State::Open } else { State::Unknown },
            refused: None,
        };
        self.events.insert(seq, Recent { latest, previous });
        Ok(())
    }

    /// Returns true if one of the event's recorded attempts was granted at this op.
    pub(super) fn has_seen(&self, seq: u64, granted: Op) -> bool {
        self.events.get(&seq).is_some_and(|Recent { latest, previous }| {
            latest.granted == granted || previous.is_some_and(|previous| previous.granted == granted)
        })
    }

    /// Like [`Self::has_seen`], for the attempt of one member. One op may grant an event twice, if it also detaches
    /// the first member.
    pub(super) fn has_seen_with(&self, member: MemberId, settlement: &Settlement) -> bool {
        self.events.get(&settlement.seq).is_some_and(|Recent { latest, previous }| {
            latest.is_named(member, settlement)
                || previous.is_some_and(|previous| previous.is_named(member, settlement))
        })
    }

    /// Returns true if the event's last listed attempt may have been handed back since.
    pub(super) fn may_be_released(&self, seq: u64) -> bool {
        self.events.get(&seq).is_some_and(|recent| recent.latest.may_be_released())
    }

    /// Returns true if the settlement is a late acknowledgement that the group may accept.
    pub(super) fn allows_late(&self, member: MemberId, settlement: &Settlement, times: Times) -> bool {
        let Some(Recent { latest, previous }) = self.recent(settlement.seq, times) else { return false };
        let previous = previous.filter(|_| latest.may_be_released());
        let mut attempts = [Some(latest), previous].into_iter().flatten();
        let Some(attempt) = attempts.find(|attempt| attempt.is_named(member, settlement)) else {
            return false;
        };
        let is_past_grace = self.limits.is_some_and(|limits| {
            attempt.is_last(limits.last_attempt) && attempt.grace_until(limits.ack_timeout_max) <= times.now
        });
        settlement.disposition == Disposition::Ack
            && matches!(attempt.state, State::Overdue | State::Unknown)
            && !is_past_grace
    }

    /// Records and checks a settlement that the group accepted.
    pub(super) fn accepted(
        &mut self,
        member: MemberId,
        settlement: &Settlement,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let Settlement { seq, attempt, granted, disposition } = settlement;
        let Some(mut recent) = self.recent(*seq, times) else { return Ok(()) };
        if self.allows_late(member, settlement, times) {
            compared.late_acks_accepted += 1;
            recent.latest.state = State::Closed;
        } else if recent.latest.granted == *granted {
            let latest = &mut recent.latest;
            if !matches!(latest.state, State::Open | State::Unknown) {
                let what = format!(
                    "expected {disposition:?} of attempt {attempt} of event {seq}, delivered at op \
                     {granted}, to be refused because the attempt has ended ({:?}), but it was accepted",
                    latest.state
                );
                return Err(Broken::new("LateAckHolds", what));
            }
            match disposition {
                Disposition::InProgress => latest.deadline = self.deadline_from(times.now, latest.timing),
                Disposition::Release | Disposition::Postpone { .. } => latest.release(times),
                _ => latest.state = State::Closed,
            }
        }
        if disposition.gives_back() {
            recent.excuse();
        }
        self.events.insert(*seq, recent);
        Ok(())
    }

    /// Records and checks an acknowledgement that a transaction has staged. It may not be late.
    pub(super) fn staged(&mut self, ack: &Settlement, times: Times) -> Result<(), Broken> {
        let recent = self.recent(ack.seq, times).filter(|recent| recent.latest.granted == ack.granted);
        let Some(mut recent) = recent else { return Ok(()) };
        if !matches!(recent.latest.state, State::Open | State::Unknown) {
            let what = format!(
                "expected a transaction not to take attempt {} of event {}, because the attempt has ended \
                 ({:?}), but it did",
                ack.attempt, ack.seq, recent.latest.state
            );
            return Err(Broken::new("LateAckHolds", what));
        }
        recent.latest.state = State::Closed;
        self.events.insert(ack.seq, recent);
        Ok(())
    }

    /// Records a settlement that the group refused.
    pub(super) fn refused(
        &mut self,
        member: MemberId,
        late: &Settlement,
        times: Times,
        compared: &mut Compared,
    ) {
        let is_allowed = self.allows_late(member, late, times);
        let Some(mut recent) = self.recent(late.seq, times) else { return };
        if let Some(attempt) = recent.attempts().find(|attempt| attempt.is_named(member, late)) {
            match late.disposition {
                Disposition::Ack if attempt.state == State::Overdue => {
                    compared.late_acks_refused += 1;
                    if is_allowed {
                        attempt.refused.get_or_insert((times.op, times.now));
                    }
                }
                // The attempt stays used, so the one before it does not count again.
                Disposition::Nack { .. } | Disposition::Term { .. } if attempt.state == State::Overdue => {
                    attempt.state = State::Closed;
                }
                _ => {}
            }
        }
        self.events.insert(late.seq, recent);
    }

    /// Checks that an event which is backing off or dead had no acknowledgement of its last attempt
    /// refused. The event must not have expired.
    pub(super) fn check_still_failed(&self, seq: u64, state: &DeliveryState) -> Result<(), Broken> {
        let (Some(Recent { latest, .. }), Some(limits)) = (self.events.get(&seq), self.limits) else {
            return Ok(());
        };
        let Some((op, time)) = latest.refused else { return Ok(()) };
        let is_last = match state {
            DeliveryState::FailedRetryable { attempts, .. } => *attempts == latest.number,
            DeliveryState::FailedTerminal(dead) => {
                dead.attempts == latest.number && time < latest.grace_until(limits.ack_timeout_min)
            }
            _ => false,
        };
        if is_last {
            return Err(latest.wrongly_refused(seq, op, &format!("the event is still in state {state:?}")));
        }
        Ok(())
    }

    /// Records that a member's lease has ended at `until`.
    pub(super) fn lost(&mut self, member: MemberId, until: u64) {
        for Recent { latest, .. } in self.events.values_mut() {
            if latest.member == member && latest.state == State::Open {
                latest.state =
                    if latest.deadline <= until { latest.state_after_deadline() } else { State::Overdue };
            }
        }
    }

    /// Records that a member has left, and released its deliveries after `begun`.
    pub(super) fn detached(&mut self, member: MemberId, begun: GrantId, times: Times) {
        for (seq, recent) in &mut self.events {
            // The member may have released a grant that no reply has listed.
            recent.excuse();
            let latest = &mut recent.latest;
            if latest.member != member || latest.state != State::Open || latest.deadline <= times.woken {
                continue;
            }
            if latest.deadline <= times.now {
                latest.state = State::Unknown;
            } else if (GrantId { op: latest.granted, seq: *seq }) > begun {
                latest.release(times);
            } else {
                latest.state = State::Closed;
            }
        }
    }

    /// Records that some of these events were dead letters, and were redriven or discarded.
    pub(super) fn revived(&mut self, letters: &[u64], times: Times) {
        let last_attempt = self.limits.map_or(u32::MAX, |limits| limits.last_attempt);
        for seq in letters {
            let Some(mut recent) = self.recent(*seq, times) else { continue };
            recent.excuse();
            for attempt in recent.attempts().filter(|attempt| attempt.state == State::Overdue) {
                attempt.state = if attempt.is_last(last_attempt) { State::Closed } else { State::Unknown };
            }
            self.events.insert(*seq, recent);
        }
    }

    /// Returns an event's attempts as of the timers that have fired.
    fn recent(&self, seq: u64, times: Times) -> Option<Recent> {
        let mut recent = *self.events.get(&seq)?;
        if recent.latest.state == State::Open && recent.latest.deadline <= times.woken {
            recent.latest.state = recent.latest.state_after_deadline();
        }
        Some(recent)
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for recent in self.events.values_mut() {
            for attempt in recent.previous.iter_mut().chain([&mut recent.latest]) {
                step.shift(&mut attempt.deadline);
                step.shift(&mut attempt.timing.cutoff);
                attempt.refused.iter_mut().for_each(|(_, at)| step.shift(at));
            }
        }
    }
}

impl Recent {
    fn attempts(&mut self) -> impl Iterator<Item = &mut Attempt> {
        std::iter::once(&mut self.latest).chain(&mut self.previous)
    }

    /// Forgets the refusals, because the event's later attempts can no longer disprove them.
    fn excuse(&mut self) {
        self.attempts().for_each(|attempt| attempt.refused = None);
    }
}

impl Attempt {
    fn is_named(&self, member: MemberId, settlement: &Settlement) -> bool {
        (self.member, self.number, self.granted) == (member, settlement.attempt, settlement.granted)
    }

    /// An attempt that has reached its timeout cannot be acknowledged late.
    fn state_after_deadline(&self) -> State {
        if self.timing.cutoff <= self.deadline { State::Closed } else { State::Overdue }
    }

    /// Returns true if the attempt was the event's last, whether the group's limit applies or the event's.
    fn is_last(&self, group_limit: u32) -> bool {
        let is_at_event_limit =
            self.timing.attempts_max.is_none_or(|limit| (1..=self.number).contains(&limit));
        self.number >= group_limit && is_at_event_limit
    }

    fn may_be_released(&self) -> bool {
        matches!(self.state, State::Released | State::Unknown)
    }

    fn release(&mut self, times: Times) {
        // The entry that made the grant may make it again, with the same id.
        self.state = if times.op == self.granted { State::Unknown } else { State::Released };
    }

    fn grace_until(&self, ack_timeout: u64) -> u64 {
        self.deadline.saturating_add(ack_timeout.saturating_mul(GRACE_ACK_TIMEOUTS))
    }

    #[track_caller]
    fn wrongly_refused(&self, seq: u64, op: Op, evidence: &str) -> Broken {
        let what = format!(
            "expected the late ack of attempt {} of event {seq} at op {op} to be accepted, but it was \
             refused although no later attempt had begun: {evidence}",
            self.number
        );
        Broken::new("LateAckHolds", what)
    }
}

/// The number of ack timeouts after its deadline for which a dead letter can be acknowledged.
const GRACE_ACK_TIMEOUTS: u64 = 10;
