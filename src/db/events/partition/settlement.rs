//! Execution of a member's settlements, and the progress that the answer reports.

use alloc::vec::Vec;

use crate::events::agenda::Agenda;
use crate::events::api::answer::{EventsAnswer, Settled};
use crate::events::api::error::EventsError;
use crate::events::api::trail::AttemptOutcome;
use crate::events::api::values::{Disposition, GrantId, MemberId, Settlement};
use crate::events::group::Moment;
use crate::events::group::Open;
use crate::events::partition::Partition;
use crate::events::status::EventStatus;
use crate::model::Feature;
use chronon_core::collections::NumberRun;

impl Partition {
    /// Applies settlements and renews the member's lease. Each settlement has a flag that is true
    /// if the group's filter left the event out. `statuses` is empty, or has the HTTP status of each.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`]; [`EventsError::NotAMember`], unless a former member settles
    /// one of its overdue attempts. That does not make it a member again.
    pub(in crate::events) fn settle(
        &mut self,
        (group, member): (&str, MemberId),
        (settlements, statuses): (Vec<(Settlement, bool)>, &[Option<u16>]),
        after: Option<GrantId>,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let number = self.group_named(group)?;
        let place = self.place(number);
        if let Some(group) = self.groups.get_mut(&number)
            && let Err(not_a_member) = group.renew(place, member, moment, agenda)
            && !settlements.iter().any(|(settlement, _)| group.overdue_in(member, settlement).is_some())
        {
            return Err(not_a_member);
        }
        let mut results = Vec::with_capacity(settlements.len());
        let takes_runs = statuses.is_empty() && self.schema.has(Feature::GrantRuns);
        // The settlements before this index belong to a run that could not be settled at once.
        let mut singly_until = 0;
        while let Some((settlement, is_filtered)) = settlements.get(results.len()).cloned() {
            let Some(group) = self.groups.get_mut(&number) else { break };
            if takes_runs
                && results.len() >= singly_until
                && let Some(seqs) = leading_acks(&settlements[results.len()..])
            {
                singly_until = results.len() + seqs.len();
                if let Some(run) = group.acknowledge_run(place, member, (&settlement, seqs), moment, agenda) {
                    run.for_each(|event| self.settled(&event, moment.now));
                    results.resize(singly_until, Settled::Done);
                    continue;
                }
            }
            let seq = settlement.seq;
            let attempt = settlement.attempt;
            let status = statuses.get(results.len()).copied().flatten();
            // The group records failures itself, because timeouts cause them too.
            let (is_recorded, outcome) = match settlement.disposition {
                Disposition::Ack if !is_filtered => (true, Some(AttemptOutcome::Succeeded)),
                Disposition::Release if status.is_some() => (true, Some(AttemptOutcome::Released)),
                Disposition::Nack { .. } | Disposition::Term { .. } => (true, None),
                Disposition::Ack
                | Disposition::Release
                | Disposition::Postpone { .. }
                | Disposition::InProgress => (false, None),
            };
            // Brokers release deliveries that no consumer has seen.
            let is_from_consumer = settlement.disposition != Disposition::Release && !is_filtered;
            let is_success = outcome == Some(AttemptOutcome::Succeeded);
            let detail = group.detail_of(seq, member, moment.now).filter(|_| is_success);
            let is_held = |open: &Open| (open.member, open.granted) == (member, settlement.granted);
            if is_filtered && group.open(seq).is_some_and(is_held) {
                group.refund(place, seq, agenda);
            }
            results.push(match group.settle(place, member, settlement, moment, agenda) {
                Ok(ended) => {
                    if let Some(outcome) = outcome {
                        group.note_attempt(seq, (attempt, outcome), "", moment.now);
                    }
                    if let Some(status) = status.filter(|_| is_recorded) {
                        group.note_status(seq, status);
                    }
                    if let Some(detail) = detail {
                        self.record_attempt(seq, &detail);
                    }
                    if let Some(ended) = ended {
                        if is_filtered {
                            self.note_outcome(number, ended.seq(), EventStatus::Filtered);
                        }
                        self.settled(&ended, moment.now);
                    }
                    Settled::Done
                }
                Err(why) => {
                    if is_from_consumer
                        && self.schema.has(Feature::StaleSettlements)
                        && !self.jobs.is_revoked(seq)
                    {
                        group.stale_at = Some(moment.now);
                    }
                    Settled::Stale { why }
                }
            });
        }
        assert_eq!(results.len(), settlements.len(), "each settlement has one result");
        self.grant(Some(number), moment, agenda);
        let granted = after.map(|after| self.deliveries(number, member, after)).unwrap_or_default();
        let group = self.groups.get_mut(&number);
        let (floor, in_hand) =
            group.map_or((0, 0), |group| (group.head.floor, group.advance_watermark(moment.now)));
        // A grant that this op has both made and cancelled may be in an answer, and the watermark does not cover its op.
        let revoked = self.jobs.head.last_revoked.filter(|grant| grant.op == moment.op);
        let in_hand = revoked.map_or(in_hand, |grant| in_hand.min(grant.seq));
        // A later command in this op may grant an event again, so the watermark names the previous
        // op.
        let in_hand = GrantId { op: moment.op.previous().unwrap_or_default(), seq: in_hand };
        Ok(EventsAnswer::Settled { results, granted, floor, in_hand })
    }
}

/// Returns the events of the first settlements, if several acknowledge neighbours of one grant.
fn leading_acks(settlements: &[(Settlement, bool)]) -> Option<NumberRun> {
    let mut acks = settlements.iter().map_while(|(settlement, is_filtered)| {
        (matches!(settlement.disposition, Disposition::Ack) && !is_filtered).then_some(settlement)
    });
    let first = acks.next()?;
    let mut seqs = NumberRun::of(first.seq);
    for ack in acks {
        if (ack.attempt, ack.granted) != (first.attempt, first.granted) || !seqs.extend(ack.seq) {
            break;
        }
    }
    (seqs.len() > 1).then_some(seqs)
}
