//! Checks the staging, the sealing and the resolution of transactions.

use std::mem::discriminant;

use chronon_db::events::{
    EventsAnswer, JobOptions, LogId, NewEvent, Published, Refusal, STAGED_MAX, Settled, StagedAck,
    StagedPart, Stored,
};

use super::{Execution, Target, misfit};
use crate::oracle::event_fates::arrivals::{Arrival, IdUse, due_ms};
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::fences;
use crate::oracle::event_fates::steps::{Act, Effect, event_bytes, refusal};
use crate::oracle::event_fates::topic::nanos;

impl Execution<'_> {
    pub(super) fn stage(
        &mut self,
        transaction: Option<u64>,
        parts: &[StagedPart],
        answer: &EventsAnswer,
    ) -> Result<(), Broken> {
        let logs = || parts.iter().map(|part| &part.log);
        let is_open = transaction.is_none_or(|number| self.logs.transactions.enrol(number, logs()));
        if is_open == (*answer == EventsAnswer::TransactionOver) {
            let what = format!(
                "expected the transaction {transaction:?} to stage work exactly until it is sealed or resolved (it is open: {is_open}), but the answer is {answer:?}"
            );
            return Err(Broken::new("TerminalStays", what));
        }
        let results = match answer {
            EventsAnswer::TransactionOver => return Ok(()),
            EventsAnswer::Staged(results)
                if results.iter().map(counts).eq(parts.iter().map(wanted_counts)) =>
            {
                results
            }
            _ => return Err(misfit(self.logged.command, answer)),
        };
        let is_refusal = |result: &Published| match result {
            Published::Accepted { .. } | Published::Duplicate { .. } => false,
            Published::KeyMoved => transaction.is_none(),
            Published::Refused(_) => true,
        };
        let has_refusal = results.iter().any(|(events, acks)| {
            events.iter().any(is_refusal) || acks.iter().any(|ack| *ack != Settled::Done)
        });
        // A transaction of one command has no effect if anything is refused, whatever its other results say.
        let is_void = transaction.is_none() && has_refusal;
        let number = transaction.unwrap_or(AT_ONCE);
        let field_sizes = self.logged.field_sizes;
        let job_fields = self.fields;
        let mut stored = self.first_item();
        for (index, (part, (published, settled))) in parts.iter().zip(results).enumerate() {
            let follows_retention = logs().take(index).any(|log| *log == part.log);
            self.act_on(&part.log, |target| {
                for (event, result) in part.events.iter().zip(published) {
                    let fields = field_sizes.iter().find(|(item, _)| *item == stored.item as usize);
                    let bytes = event_bytes(event) + fields.map_or(0, |(_, bytes)| *bytes);
                    target.stage_event(
                        number,
                        (event, result),
                        (stored, job_fields.get(stored.item)),
                        bytes,
                    )?;
                    stored.item += 1;
                }
                for (ack, result) in part.acks.iter().zip(settled) {
                    if *result != Settled::Done {
                        // Retention after an earlier part may have expired the event, which the rollback hides.
                        let is_hidden = is_void && follows_retention && target.topic.config.expires_unsettled;
                        target.effects.extend((!is_hidden).then(|| Effect::AckRefused(ack.clone())));
                    } else if !is_void {
                        target.stage_ack(number, ack)?;
                    }
                }
                target.effects.extend((!is_void).then_some(Effect::Retained));
                Ok(())
            })?;
        }
        if let Some(known) = transaction.and_then(|number| self.logs.transactions.join(number)) {
            known.has_refusal |= has_refusal;
            return Ok(());
        }
        logs().try_for_each(|log| {
            self.act_on(log, |target| {
                if is_void {
                    target.roll_back();
                } else {
                    target.resolve(AT_ONCE, true);
                }
                Ok(())
            })
        })
    }

    pub(super) fn seal(&mut self, transaction: u64, answer: &EventsAnswer) -> Result<(), Broken> {
        self.compared.refusals += 1;
        let mut expected = EventsAnswer::TransactionOver;
        if let Some(known) = self.logs.transactions.join(transaction) {
            known.is_sealed = true;
            expected = EventsAnswer::Sealed(!known.has_refusal);
        }
        if *answer != expected {
            let what = format!(
                "expected the answer {expected:?} to the seal of transaction {transaction}, but it is {answer:?}"
            );
            return Err(Broken::new("RefusalJustified", what));
        }
        Ok(())
    }

    pub(super) fn resolve(&mut self, decisions: &[(u64, bool)], floor: u64) -> Result<(), Broken> {
        for &(transaction, commits) in decisions {
            for log in self.logs.transactions.resolve(transaction) {
                self.resolve_in(&log, transaction, commits)?;
            }
        }
        self.logs.transactions.raise_floor(floor);
        self.compared.never_silent += 1;
        for (name, log) in &self.logs.logs {
            let groups = self.topics.get(name).into_iter().flat_map(|topic| topic.groups.values());
            let stagers = log.staged.keys().map(|(transaction, _)| *transaction);
            let records = self.topics.get(name).into_iter().flat_map(|topic| topic.uncommitted.values());
            let mut stagers = stagers
                .chain(records.map(|(owner, _)| *owner))
                .chain(groups.flat_map(|group| group.holders()));
            if let Some(stager) = stagers.find(|stager| *stager < floor) {
                let what = format!(
                    "expected a decision for the work that transaction {stager} has staged in topic {name}, but all transactions below {floor} count as complete without it"
                );
                return Err(Broken::new("NeverSilent", what));
            }
        }
        Ok(())
    }

    fn resolve_in(&mut self, log: &LogId, transaction: u64, commits: bool) -> Result<(), Broken> {
        if !self.has(log) {
            // A later topic may have the place of the deleted one, and then grants what is buffered.
            self.acts.extend(self.topics.keys().map(|name| (name.clone(), Act::Log(Vec::new()))));
            return Ok(());
        }
        self.act_on(log, |target| {
            target.resolve(transaction, commits);
            Ok(())
        })
    }
}

impl Target<'_> {
    fn stage_event(
        &mut self,
        transaction: u64,
        (event, result): (&NewEvent, &Published),
        (stored, job): (Stored, Option<&JobOptions>),
        bytes: u64,
    ) -> Result<(), Broken> {
        let now = self.times.now;
        self.compared.dedup += 1;
        self.compared.refusals += 1;
        let is_fenced = fences::is_behind_fence(self.topic, event, job);
        fences::check_event(self.topic, (event, result), (is_fenced, false), now, self.compared)?;
        if !self.is_justified(transaction, event, result) {
            let what = format!(
                "expected event {:?} to be staged exactly if it breaks no limit of {:?}, with {} events scheduled and {} staged, but the result is {result:?}",
                event.name,
                self.topic.config,
                self.topic.order.scheduled(),
                self.log.staged.len()
            );
            return Err(Broken::new("RefusalJustified", what));
        }
        let staged = self.log.staged_as(&event.name);
        match *result {
            Published::Accepted { offset, due_ms } => {
                self.topic.take_offset(offset)?;
                self.topic.check_new(event, now)?;
                // Only an id that an admitted event holds may be shared with another transaction.
                let may_share = |stager| {
                    event.allow_duplicate
                        && (stager == transaction || self.topic.id_use(&event.name, now) != IdUse::Free)
                };
                if let Some((stager, _)) = staged.filter(|(stager, _)| !may_share(*stager)) {
                    let what = format!(
                        "expected the message id {:?} to be staged once, but transaction {transaction} staged it after transaction {stager}",
                        event.name
                    );
                    return Err(Broken::new("DedupHolds", what));
                }
                self.topic.keep_options(offset, &event.name, job);
                self.hold(transaction, Arrival::of(event, (offset, due_ms), stored, now)?, bytes);
                Ok(())
            }
            Published::Duplicate { offset } if staged != Some((transaction, offset)) => {
                self.topic.check_duplicate(&event.name, offset, self.compared)
            }
            Published::Duplicate { .. } | Published::KeyMoved | Published::Refused(_) => Ok(()),
        }
    }

    /// Returns true if the result of staging an event agrees with the topic's limits.
    fn is_justified(&self, transaction: u64, event: &NewEvent, result: &Published) -> bool {
        let now = self.times.now;
        let expected_ms = due_ms(event.due, now);
        let is_full = self.exceeds_pending(u64::from(nanos(expected_ms) > now));
        let flaw = refusal(event, &self.topic.config, nanos(expected_ms).max(now));
        match result {
            Published::Accepted { due_ms, .. } => flaw.is_none() && !is_full && *due_ms == expected_ms,
            Published::Duplicate { .. } => !event.allow_duplicate,
            Published::KeyMoved => true,
            Published::Refused(Refusal::TooManyPending { .. }) => is_full,
            Published::Refused(Refusal::TooManyIds { .. }) => self.may_exceed_ids(1),
            Published::Refused(Refusal::TooManyStaged) => self.log.staged.len() >= STAGED_MAX,
            Published::Refused(Refusal::IdInTransaction) => {
                self.log.staged_as(&event.name).is_some_and(|(stager, _)| stager != transaction)
            }
            Published::Refused(told) => flaw.is_some_and(|flaw| discriminant(&flaw) == discriminant(told)),
        }
    }

    fn stage_ack(&mut self, transaction: u64, ack: &StagedAck) -> Result<(), Broken> {
        let Some(group) = self.topic.groups.get_mut(&ack.group) else {
            let what = format!("expected {ack:?} to be refused, because its consumer group does not exist");
            return Err(Broken::new("OwnerOnly", what));
        };
        group.staged(transaction, ack, self.times, self.compared)?;
        self.effects.push(Effect::AckStaged { group: ack.group.clone(), seq: ack.grant.seq });
        Ok(())
    }

    /// Commits or aborts the work that a transaction has staged.
    fn resolve(&mut self, transaction: u64, commits: bool) {
        self.resolve_records(transaction, commits);
        let staged = self.log.staged.remove_where(|(stager, _), _| *stager == transaction);
        for (_, (arrival, bytes)) in staged.filter(|_| commits) {
            self.topic.unadmitted -= 1;
            self.admit(arrival, bytes);
        }
        let topic = &mut *self.topic;
        for (name, group) in &mut topic.groups {
            for seq in group.resolved(transaction) {
                // An event may expire while a transaction holds its delivery.
                let expires = topic.ready.get(&seq).and_then(|offset| topic.expires.get(offset));
                if commits && expires.is_none_or(|expires| *expires > self.times.woken) {
                    group.committed(seq, self.compared);
                    self.history.acknowledge(seq, name);
                }
                self.effects.push(Effect::AckResolved { group: name.clone(), seq, commits });
            }
        }
        self.effects.push(Effect::Retained);
    }

    /// Takes back the events of a refused transaction of one command, with their offsets.
    fn roll_back(&mut self) {
        let count = self.log.staged.remove_where(|(stager, _), _| *stager == AT_ONCE).len() as u64;
        self.topic.accepted -= count;
        self.topic.unadmitted -= count;
        self.topic.roll_back_options();
    }
}

fn counts((events, acks): &(Vec<Published>, Vec<Settled>)) -> (usize, usize) {
    (events.len(), acks.len())
}

fn wanted_counts(part: &StagedPart) -> (usize, usize) {
    (part.events.len(), part.acks.len())
}

/// The number of a transaction of one command. The coordinator counts from 1.
const AT_ONCE: u64 = 0;
