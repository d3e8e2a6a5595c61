//! Settlement of deliveries: acknowledgement, retry with backoff, dead-lettering and expiry.
//!
//! Failure reasons and the texts of stale settlements are replicated, so they must not change.

use alloc::format;
use alloc::string::{String, ToString};

use super::repeats::REPEAT_ATTEMPTS;
use super::{Backoff, DeadLetter, Group, GroupKey, Moment, Open, Unsettled};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::trail::AttemptOutcome;
use crate::events::api::values::{Disposition, MemberId, Mode, Settlement};
use crate::events::job_state::Terms;
use crate::events::topic::WHY_BYTES_MAX;
use crate::model::Feature;
use chronon_core::collections::NumberRun;
use chronon_core::kernel::Schema;
use chronon_core::types::{Nanos, u64_of};

/// Proof that a group has finished with an event permanently. Only this module can create one.
#[derive(Debug)]
pub(in crate::events) struct Ended {
    seq: u64,
}

impl Ended {
    /// Returns the event's sequence number.
    pub(in crate::events) fn seq(&self) -> u64 {
        self.seq
    }
}

impl Group {
    /// Applies a settlement. Returns [`Ended`] for an acknowledgement.
    ///
    /// # Errors
    /// The reason, if the member does not hold this attempt and may not acknowledge it late.
    pub(in crate::events) fn settle(
        &mut self,
        place: GroupKey,
        member: MemberId,
        settlement: Settlement,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<Option<Ended>, String> {
        if let Some(ended) = self.settle_late(place, (member, &settlement), moment, agenda) {
            self.set_late(member, false);
            return Ok(Some(ended));
        }
        let Settlement { seq, attempt, granted, disposition } = settlement;
        self.note_told(place, seq, member, agenda);
        if granted < self.head.since {
            return Err(format!(
                "it was granted at op {granted}, and that is over: the consumer group was made, or set to another place, at op {}",
                self.head.since
            ));
        }
        let open = *self.open.get(&seq).ok_or_else(|| format!("event {seq} is not being delivered"))?;
        if open.attempt != attempt {
            return Err(format!("attempt {} is open, and not {attempt}", open.attempt));
        }
        if open.granted != granted {
            return Err(format!("attempt {attempt} was granted again, at op {}", open.granted));
        }
        if open.member != member {
            return Err(format!("attempt {attempt} is open with another member"));
        }
        // A release does not show that the consumer is making progress.
        if disposition != Disposition::Release {
            self.set_late(member, false);
        }
        match disposition {
            Disposition::Ack => {
                self.count_run(seq, true, moment);
                self.close(place, seq, agenda);
                self.pass(seq, open.key);
                return Ok(Some(Ended { seq }));
            }
            Disposition::Nack { rest, why } => self.fail(place, seq, (&why, rest), moment, agenda),
            Disposition::Term { why } => {
                self.note_attempt(seq, (attempt, AttemptOutcome::Failed), &why, moment.now);
                self.note_failure(seq, moment);
                self.close(place, seq, agenda);
                self.make_dead_letter(seq, open, &why, moment);
            }
            Disposition::InProgress => self.prolong(place, seq, moment, agenda),
            Disposition::Release => self.release(place, seq, agenda),
            Disposition::Postpone { wait } => {
                self.close(place, seq, agenda);
                self.rest(place, seq, (attempt.saturating_sub(1), POSTPONED), wait, moment, agenda);
            }
        }
        Ok(None)
    }

    /// Acknowledges deliveries that were granted together with `first`, and records their attempts. Returns
    /// `None`, and changes nothing, if they must be settled one by one.
    pub(in crate::events) fn acknowledge_run(
        &mut self,
        place: GroupKey,
        member: MemberId,
        (first, seqs): (&Settlement, NumberRun),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<impl Iterator<Item = Ended> + use<>> {
        let is_held =
            |open: &Open| (open.member, open.attempt, open.granted) == (member, first.attempt, first.granted);
        let next_job = self.jobs.running.ceiling(&seqs.first());
        let has_job = next_job.is_some_and(|(seq, _)| seqs.numbers().contains(seq));
        // An attempt names its worker even if it was granted before the member had a name.
        if has_job || self.jobs.workers.contains_key(&member) {
            return None;
        }
        let open = self.open.remove_run_if(seqs, is_held)?;
        agenda.clear_all(open.until, unsettled(place, first.seq), seqs);
        self.set_late(open.member, false);
        self.note_successes(seqs, open.attempt, moment.now);
        for each in seqs.numbers() {
            self.take_from_member(member, open.granted, each);
            self.pass(each, open.key);
        }
        Some(seqs.numbers().map(|seq| Ended { seq }))
    }

    /// Fails a delivery whose ack timeout alarm has fired. With `accepts_late_acks`, its member may
    /// still acknowledge it.
    pub(in crate::events) fn time_out(
        &mut self,
        place: GroupKey,
        seq: u64,
        accepts_late_acks: bool,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        self.end_stopping_lease(seq);
        if let Some(open) = self.open.get(&seq).copied() {
            // `fail` clears the alarm, so the one that just fired must be set again.
            agenda.set(open.until, unsettled(place, seq));
            if self.has_reached_timeout(seq, open) {
                return self.fail(place, seq, ("it ran for longer than its timeout", None), moment, agenda);
            }
            self.set_late(open.member, true);
            self.count_lost_lease(seq);
            self.fail(place, seq, ("it was not settled in time", None), moment, agenda);
            if accepts_late_acks {
                self.note_overdue(seq, open);
            }
        }
    }

    pub(in crate::events) fn set_late(&mut self, member: MemberId, is_late: bool) {
        if let Some(known) = self.members.get_mut(&member) {
            known.is_late = is_late;
        }
    }

    /// Fails a delivery. It backs off, or is dead-lettered if it has no attempts left.
    pub(super) fn fail(
        &mut self,
        place: GroupKey,
        seq: u64,
        (why, rest): (&str, Option<Nanos>),
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        let terms = self.note_failure(seq, moment);
        let Some(open) = self.close(place, seq, agenda) else { return };
        self.note_attempt(seq, (open.attempt, AttemptOutcome::Failed), why, moment.now);
        // This attempt is used now, so an earlier one can no longer be acknowledged.
        self.overdue.remove(&seq);
        let attempt = open.attempt;
        if self.is_exhausted(seq, attempt, terms) {
            return self.make_dead_letter(seq, open, why, moment);
        }
        let backoff =
            rest.unwrap_or_else(|| self.jittered(self.backoff_after(attempt, terms), seq, terms, moment));
        self.rest(place, seq, (attempt, why), backoff, moment, agenda);
    }

    /// Lets a closed delivery wait for its next attempt.
    fn rest(
        &mut self,
        place: GroupKey,
        seq: u64,
        (attempts, why): (u32, &str),
        wait: Nanos,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        // The next attempt must be granted by a later op, so that its grant id is higher.
        let until = moment.after(wait).max(moment.now.next());
        agenda.set(until, Alarm::BackoffEnded { topic: place.topic, group: place.group, seq });
        self.resting.insert(seq, Backoff { attempts, until, why: cut(why) });
    }

    /// Buffers an unstarted delivery again, without using an attempt.
    pub(super) fn release(&mut self, place: GroupKey, seq: u64, agenda: &mut Agenda) {
        self.refund(place, seq, agenda);
        if let Some(open) = self.close(place, seq, agenda) {
            self.again.insert(seq, open.attempt.saturating_sub(1));
        }
    }

    /// Buffers a delivery whose backoff alarm has fired.
    pub(in crate::events) fn end_backoff(&mut self, seq: u64, schema: Schema) {
        let Some(backoff) = self.resting.remove(&seq) else { return };
        if backoff.attempts >= REPEAT_ATTEMPTS && schema.has(Feature::FairRetries) {
            self.repeats.push(seq, backoff.attempts, backoff.until);
        } else {
            let replaced = self.again.insert(seq, backoff.attempts);
            assert!(replaced.is_none(), "event {seq} is not buffered during its backoff");
        }
    }

    /// Marks a restored event as finished for this group, or restores its dead letter. Returns
    /// [`Ended`] in the first case.
    pub(in crate::events) fn restore_ending(&mut self, seq: u64, dead: Option<DeadLetter>) -> Option<Ended> {
        // A backup may name a group twice.
        if seq < self.head.floor || self.settled.contains(seq) {
            return None;
        }
        self.settled.insert(seq);
        self.raise_floor();
        if let Some(dead) = dead {
            self.dead.insert(seq, dead);
            return None;
        }
        Some(Ended { seq })
    }

    /// Buffers dead letters again, with their attempt counts reset. Returns how many of `letters`
    /// were dead.
    pub(in crate::events) fn redrive(&mut self, letters: &[u64]) -> u32 {
        let mut count = 0;
        for seq in letters {
            if self.dead.remove(seq).is_some() {
                self.again.insert(*seq, 0);
                self.revived.insert(*seq);
                self.overdue.remove(seq);
                count += 1;
            }
        }
        count
    }

    /// Discards a dead letter, if there is one.
    pub(in crate::events) fn discard(&mut self, seq: u64) -> Option<Ended> {
        self.dead.remove(&seq)?;
        self.overdue.remove(&seq);
        self.unsettled.insert(seq, Unsettled::Discarded);
        Some(Ended { seq })
    }

    /// Drops the oldest dead letter if there are more than `most`, unless it is on disk.
    pub(in crate::events) fn drop_oldest_letter(&mut self, most: u32) -> Option<Ended> {
        if u64_of(self.counts().dead) <= u64::from(most) || self.awaits_oldest_letter(most) {
            return None;
        }
        let (seq, _) = self.dead.pop_first()?;
        self.overdue.remove(&seq);
        self.head.dead_dropped += 1;
        Some(Ended { seq })
    }

    /// Expires an event for this group. Returns `None` if it had already finished or is a dead
    /// letter.
    pub(in crate::events) fn expire(
        &mut self,
        place: GroupKey,
        seq: u64,
        key: u64,
        agenda: &mut Agenda,
    ) -> Option<Ended> {
        let is_fresh = seq >= self.head.next && !self.settled.contains(seq);
        let was_unfinished =
            self.close(place, seq, agenda).is_some() || self.dequeue(place, seq, key, agenda).is_some();
        // A dead letter outlasts its event's expiry, but can no longer be acknowledged.
        self.overdue.remove(&seq);
        if !is_fresh && !was_unfinished {
            return None;
        }
        self.pass_expired(seq, key);
        Some(Ended { seq })
    }

    /// Finishes a cancelled event for this group, and removes its dead letter. Returns `None` if the group had
    /// finished with it and has no letter.
    pub(in crate::events) fn cancel(
        &mut self,
        place: GroupKey,
        seq: u64,
        key: u64,
        agenda: &mut Agenda,
    ) -> Option<Ended> {
        if let Some(ended) = self.discard(seq) {
            return Some(ended);
        }
        let expired_count = self.head.expired;
        let ended = self.expire(place, seq, key, agenda);
        self.head.expired = expired_count;
        ended
    }

    /// Finishes an event that waits for its next attempt or is a dead letter.
    pub(super) fn finish_waiting(
        &mut self,
        place: GroupKey,
        seq: u64,
        key: u64,
        agenda: &mut Agenda,
    ) -> Ended {
        if self.dequeue(place, seq, key, agenda).is_some() {
            self.pass(seq, key);
        } else {
            // The group moved past the event when it made the dead letter.
            self.dead.remove(&seq);
            self.overdue.remove(&seq);
        }
        Ended { seq }
    }

    /// Removes an event that is backing off, buffered again, held behind its ordering key or earlier steps, or in a lane.
    /// Returns its attempts so far, or `None` if it is none of these.
    pub(super) fn dequeue(
        &mut self,
        place: GroupKey,
        seq: u64,
        key: u64,
        agenda: &mut Agenda,
    ) -> Option<u32> {
        if let Some(backoff) = self.resting.remove(&seq) {
            agenda.clear(backoff.until, Alarm::BackoffEnded { topic: place.topic, group: place.group, seq });
            return Some(backoff.attempts);
        }
        (self.again.remove(&seq))
            .or_else(|| self.repeats.remove(seq))
            .or_else(|| self.held.remove(&(key, seq)))
            .or_else(|| self.jobs.flows.remove(seq))
            .or_else(|| self.jobs.steps.stop_waiting(seq))
    }

    /// Records an event as expired and moves past it.
    pub(super) fn pass_expired(&mut self, seq: u64, key: u64) {
        if self.unsettled.insert(seq, Unsettled::Expired).is_none() {
            self.head.expired += 1;
        }
        self.pass(seq, key);
    }

    /// Drops the records of an event that has left the backlog.
    pub(in crate::events) fn forget(&mut self, seq: u64) {
        self.earlier.remove(seq);
        self.forget_outcome(seq);
    }

    #[inline]
    pub(super) fn forget_outcome(&mut self, seq: u64) {
        self.unsettled.remove(&seq);
        self.outcomes.remove(&seq);
        self.successes.remove(&seq);
        self.histories.remove(&seq);
    }

    /// Drops a dead letter because retention is removing its event.
    pub(in crate::events) fn drop_letter(&mut self, seq: u64) -> Option<Ended> {
        self.dead.remove(&seq)?;
        self.overdue.remove(&seq);
        self.head.dead_dropped += 1;
        Some(Ended { seq })
    }

    /// Dead-letters a delivery.
    fn make_dead_letter(&mut self, seq: u64, open: Open, why: &str, moment: Moment) {
        let letter = DeadLetter { attempts: open.attempt, at: moment.now, why: cut(why) };
        self.note_dead_letter(seq, letter.attempts, &letter.why);
        self.dead.insert(seq, letter);
        self.pass(seq, open.key);
    }

    /// Moves past a finished event: frees its key and raises the floor if possible.
    pub(super) fn pass(&mut self, seq: u64, key: u64) {
        if self.head.options.mode == Mode::Ordered {
            self.free_key(seq, key);
        }
        self.end_step(seq);
        self.revived.remove(seq);
        self.overdue.remove(&seq);
        if !self.jobs.lost_leases.is_empty() {
            self.jobs.lost_leases.remove(&seq);
        }
        if seq == self.head.floor {
            self.head.floor += 1;
            self.raise_floor();
        } else if seq > self.head.floor {
            self.settled.insert(seq);
        }
    }

    pub(super) fn raise_floor(&mut self) {
        loop {
            let unsettled = self.settled.remove_from(self.head.floor).unwrap_or(self.head.floor);
            self.head.floor = self.gaps.skip(unsettled);
            if self.head.floor == unsettled {
                break;
            }
        }
        // Expiry can raise the floor past events that were never granted.
        self.head.next = self.gaps.skip(self.head.next.max(self.head.floor));
    }

    /// Returns the backoff after `attempts` failures.
    fn backoff_after(&self, attempts: u32, terms: Terms) -> Nanos {
        let doublings = attempts.saturating_sub(1).min(DOUBLINGS_MAX);
        let rest = terms.backoff.unwrap_or(self.head.options.rest).times(1 << doublings);
        // The group's longest backoff does not shorten the first one that an event asks for.
        rest.min(
            terms.backoff_max.unwrap_or(self.head.options.rest_max.max(terms.backoff.unwrap_or_default())),
        )
    }

    fn prolong(&mut self, place: GroupKey, seq: u64, moment: Moment, agenda: &mut Agenda) {
        if let Some(mut open) = self.open.get(&seq).copied() {
            agenda.clear(open.until, unsettled(place, seq));
            open.until = self.lease_end(seq, moment);
            self.open.insert(seq, open);
            agenda.set(open.until, unsettled(place, seq));
        }
    }

    /// Removes an open delivery and its alarm.
    fn close(&mut self, place: GroupKey, seq: u64, agenda: &mut Agenda) -> Option<Open> {
        let open = self.open.remove(&seq)?;
        agenda.clear(open.until, unsettled(place, seq));
        self.take_from_member(open.member, open.granted, seq);
        self.end_job(seq);
        Some(open)
    }
}

fn unsettled(GroupKey { topic, group }: GroupKey, seq: u64) -> Alarm {
    Alarm::Unsettled { topic, group, seq }
}

/// Truncates a failure reason to [`WHY_BYTES_MAX`], at a character boundary.
fn cut(why: &str) -> String {
    let end = (0..=WHY_BYTES_MAX.min(why.len())).rev().find(|end| why.is_char_boundary(*end));
    why.get(..end.unwrap_or_default()).unwrap_or_default().to_string()
}

const POSTPONED: &str = "its consumer has put it off";
/// The maximum number of times that a backoff doubles.
const DOUBLINGS_MAX: u32 = 32;
