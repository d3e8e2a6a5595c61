//! An exact model of one consumer group: its options, leases, ack deadlines, backoffs and attempts.

mod credits;
mod jobs;

use chronon_core::collections::sorted::{SortedMap, SortedSet};

use chronon_core::types::{Nanos, Op};
use chronon_db::events::{
    DeliveryState, Disposition, EventsAnswer, EventsCommand, EventsError, GrantId, GroupChange, GroupOptions,
    GroupView, MemberId, Mode, Settled, Settlement, Start,
};
use chronon_db::model::{Feature, Retention};

use super::acts::{Act, Effect, Said};
use super::jobs::{Failure, GroupJobs};
use super::picture::{Change, Picture, Step};
use super::turns::{Grants, Turns};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::consumers::is_held;
use crate::oracle::time_step::StepBack;

#[derive(Clone)]
pub(super) struct Group {
    options: GroupOptions,
    is_paused: bool,
    members: SortedMap<MemberId, Member>,
    /// The events that the group has not finished, and its dead letters, by sequence number.
    stages: SortedMap<u64, Stage>,
    /// The events from this sequence number on are new to the model. `None` if the model must
    /// adopt the reported states.
    fresh_from: Option<u64>,
    /// True while the current entry creates or moves the group.
    is_placed: bool,
    /// The settlements of the current entry that were refused although they named an open attempt.
    refused: Vec<u64>,
    /// True if the current entry is a claim that got fewer deliveries than it asked for.
    claim_has_room: bool,
    /// The members that have missed a deadline, or may have while the model did not know the group.
    ever_late: SortedSet<MemberId>,
    /// The reported number of expired events.
    expired: u64,
    /// True if that number has risen in the current entry.
    has_expired: bool,
    /// True from a gap in the model's knowledge until the next grant.
    may_idle: bool,
    turns: Turns,
    pub jobs: GroupJobs,
    /// An event whose attempt the current entry has acknowledged after its timeout.
    acked_too_late: Option<u64>,
}

#[derive(Clone, Copy)]
struct Member {
    credits: u32,
    lease: u64,
    until: u64,
}

/// The expected state of a delivery. `None` is a value that the model has not seen.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    Waiting {
        attempts: Option<u32>,
    },
    Open {
        member: MemberId,
        attempt: u32,
        granted: Option<Op>,
        until: u64,
    },
    /// A transaction holds the delivery.
    Held {
        attempt: u32,
    },
    Resting {
        attempts: u32,
        until: u64,
    },
    Dead {
        attempts: u32,
    },
}

/// Applies a command to the consumer group that it names. `before` is the state in which it ran, if
/// that is known.
pub(super) fn command(
    groups: &mut SortedMap<String, Group>,
    said: &Said,
    before: Option<&Picture>,
    step: &Step<'_>,
    compared: &mut Compared,
) -> Result<(), Broken> {
    use EventsCommand as C;
    let (C::MakeGroup { group: name, .. }
    | C::Attach { group: name, .. }
    | C::Claim { group: name, .. }
    | C::Settle { group: name, .. }
    | C::Detach { group: name, .. }
    | C::Redrive { group: name, .. }
    | C::Discard { group: name, .. }
    | C::PauseGroup { group: name, .. }
    | C::Seek { group: name, .. }
    | C::AlterGroup { group: name, .. }
    | C::DeleteGroup { group: name, .. }) = &said.0
    else {
        return Ok(());
    };
    if let (C::MakeGroup { options, .. } | C::Attach { options, .. } | C::Claim { options, .. }, Ok(_)) = said
    {
        groups.entry(name.clone()).or_insert_with(|| Group::new(name, options, before));
    }
    let Some(group) = groups.get_mut(name) else { return Ok(()) };
    compared.refusals += 1;
    if let Some(expected) = group.wrong_verdict(said, step.now) {
        let what = format!("expected {expected}, but {:?} got {:?}", said.0, said.1);
        return Err(Broken::new("RefusalJustified", what));
    }
    match said {
        (C::DeleteGroup { .. }, Ok(_)) => drop(groups.remove(name)),
        (command, Ok(answer)) => group.apply((command, answer), before, step.now),
        (_, Err(_)) => {}
    }
    Ok(())
}

/// Applies a transaction's effect on a delivery.
pub(super) fn effect(groups: &mut SortedMap<String, Group>, effect: &Effect, now: u64) {
    let (name, seq) = match effect {
        Effect::AckStaged { group, seq } | Effect::AckResolved { group, seq, .. } => (group, *seq),
        Effect::AckRefused(ack) => (&ack.group, ack.grant.seq),
        _ => return,
    };
    let Some(group) = groups.get_mut(name) else { return };
    match (effect, group.stages.get(&seq).copied()) {
        (Effect::AckStaged { .. }, Some(Stage::Open { attempt, .. })) => {
            group.stages.insert(seq, Stage::Held { attempt });
        }
        (Effect::AckRefused(ack), Some(Stage::Open { member, attempt, granted, .. }))
            if (member, attempt, granted) == (ack.member, ack.attempt, Some(ack.grant.op)) =>
        {
            group.refused.push(seq);
        }
        (Effect::AckResolved { commits: true, .. }, Some(Stage::Held { .. })) => {
            group.stages.remove(&seq);
        }
        // An abort uses the attempt.
        (Effect::AckResolved { commits: false, .. }, Some(Stage::Held { attempt })) => {
            group
                .stages
                .insert(seq, failed((&mut group.jobs, &group.options), (seq, attempt), Failure::Abort, now));
        }
        _ => {}
    }
}

impl Group {
    fn new(name: &str, options: &GroupOptions, before: Option<&Picture>) -> Self {
        Self {
            options: options.clone(),
            is_paused: false,
            members: SortedMap::new(),
            stages: SortedMap::new(),
            fresh_from: before.map(|before| before.first_from(options.start)),
            is_placed: true,
            refused: Vec::new(),
            claim_has_room: false,
            ever_late: SortedSet::new(),
            expired: 0,
            has_expired: false,
            may_idle: false,
            turns: Turns::default(),
            jobs: GroupJobs::new(name),
            acked_too_late: None,
        }
    }

    /// Returns the broken rule if a command was wrongly accepted or refused.
    fn wrong_verdict(&self, (command, result): &Said, now: u64) -> Option<&'static str> {
        use EventsCommand as C;
        let refusal = result.as_ref().err();
        match command {
            C::Attach { options, insists, .. } | C::Claim { options, insists, .. } => {
                let differs = GroupOptions { start: self.options.start, ..options.clone() } != self.options;
                match refusal {
                    None if *insists && differs => {
                        Some("a member that insists on other options to be refused")
                    }
                    Some(EventsError::OtherOptions { .. }) if !(*insists && differs) => {
                        Some("a member that accepts the group's options to be admitted")
                    }
                    _ => None,
                }
            }
            C::Settle { member, .. } | C::Detach { member, .. } => {
                let is_member = self.members.get(member).is_some_and(|known| known.until > now);
                (is_member && refusal == Some(&EventsError::NotAMember))
                    .then_some("a member to stay in its group until its lease ends")
            }
            C::DeleteGroup { force, .. } => {
                let is_refused = matches!(refusal, Some(EventsError::HasMembers { .. }));
                (is_refused == (*force || self.members.is_empty())).then_some(
                    "a deletion to be refused exactly if it is not forced and the group has members",
                )
            }
            _ => None,
        }
    }

    fn apply(&mut self, said: (&EventsCommand, &EventsAnswer), before: Option<&Picture>, now: u64) {
        use EventsCommand as C;
        let member_of = |credits, lease: &Nanos| Member {
            credits,
            lease: lease.as_nanos(),
            until: now.saturating_add(lease.as_nanos()),
        };
        match said {
            (C::Attach { member, credits, lease, .. }, _) => {
                self.members.insert(*member, member_of(*credits, lease));
            }
            (C::Claim { member, count, lease, .. }, EventsAnswer::Claimed { granted, .. }) => {
                self.members.insert(*member, member_of(0, lease));
                self.claim_has_room = before.is_some() && granted.deliveries.len() < *count as usize;
            }
            (C::Settle { member, settlements, .. }, EventsAnswer::Settled { results, .. }) => {
                if let Some(known) = self.members.get_mut(member) {
                    known.until = now.saturating_add(known.lease);
                }
                for (settlement, result) in settlements.iter().zip(results) {
                    self.settle(*member, settlement, *result == Settled::Done, now);
                }
            }
            (C::Detach { member, begun, .. }, _) => self.detach(*member, *begun, now),
            (C::Redrive { letters, .. } | C::Discard { letters, .. }, _) => {
                for seq in letters {
                    if !matches!(self.stages.get(seq), Some(Stage::Dead { .. })) {
                        continue;
                    }
                    if matches!(said.0, C::Discard { .. }) {
                        self.stages.remove(seq);
                    } else {
                        // The letter of an expired event stays, and no query shows that expiry.
                        self.fresh_from = None;
                    }
                }
            }
            (C::PauseGroup { pauses, .. }, _) => self.is_paused = *pauses,
            (C::Seek { to, .. }, _) => self.seek(*to, before),
            (C::AlterGroup { change, .. }, _) => {
                let GroupChange { ack_timeout, attempts_max, rest, rest_max } = *change;
                let options = &mut self.options;
                options.ack_timeout = ack_timeout.unwrap_or(options.ack_timeout);
                options.attempts_max = attempts_max.unwrap_or(options.attempts_max);
                options.rest = rest.unwrap_or(options.rest);
                options.rest_max = rest_max.unwrap_or(options.rest_max);
            }
            _ => {}
        }
    }

    fn seek(&mut self, to: Start, before: Option<&Picture>) {
        self.stages.retain(|_, stage| matches!(stage, Stage::Dead { .. }));
        self.jobs.seek(self.stages.keys().copied().collect());
        self.fresh_from = before.map(|before| before.first_from(to));
        self.is_placed = true;
    }

    fn settle(&mut self, by: MemberId, settlement: &Settlement, is_done: bool, now: u64) {
        let seq = settlement.seq;
        self.jobs.stopping.tell(seq, by);
        let Some(Stage::Open { member, attempt, granted, .. }) = self.stages.get(&seq).copied() else {
            // `LateAckHolds` checks that a late acknowledgement may be accepted.
            if is_done {
                self.stages.remove(&seq);
                if self.jobs.has_timed_out(seq, settlement.granted) {
                    self.acked_too_late = Some(seq);
                }
            }
            return;
        };
        if !is_done {
            if (member, attempt, granted) == (by, settlement.attempt, Some(settlement.granted)) {
                self.refused.push(seq);
            }
            return;
        }
        let next = match &settlement.disposition {
            Disposition::Ack => {
                self.stages.remove(&seq);
                return;
            }
            Disposition::Nack { rest, .. } => {
                failed((&mut self.jobs, &self.options), (seq, attempt), Failure::Nack(*rest), now)
            }
            Disposition::Term { .. } => {
                self.jobs.note_death(Some((seq, attempt)), true);
                Stage::Dead { attempts: attempt }
            }
            Disposition::InProgress => {
                let Some(until) = self.jobs.lease_end(&self.options, seq, now) else {
                    self.fresh_from = None;
                    return;
                };
                Stage::Open { member, attempt, granted, until }
            }
            Disposition::Postpone { wait } => {
                Stage::Resting { attempts: attempt - 1, until: now + wait.as_nanos().max(1) }
            }
            Disposition::Release => {
                self.jobs.release(seq);
                Stage::Waiting { attempts: Some(attempt - 1) }
            }
        };
        self.stages.insert(seq, next);
    }

    fn detach(&mut self, leaves: MemberId, begun: GrantId, now: u64) {
        self.members.remove(&leaves);
        for (seq, stage) in &mut self.stages {
            match *stage {
                Stage::Open { member, .. } if member != leaves => {}
                Stage::Open { granted: None, .. } => {
                    self.jobs.lose_track(*seq);
                    self.fresh_from = None;
                }
                Stage::Open { attempt, granted: Some(op), .. } if (GrantId { op, seq: *seq }) > begun => {
                    self.jobs.release(*seq);
                    *stage = Stage::Waiting { attempts: Some(attempt - 1) };
                }
                Stage::Open { attempt, .. } => {
                    *stage =
                        failed((&mut self.jobs, &self.options), (*seq, attempt), Failure::MemberGone, now)
                }
                _ => {}
            }
        }
    }

    /// Ends every attempt, backoff and lease that is due. Returns the events whose attempts have ended.
    fn wake(&mut self, &Step { now, .. }: &Step<'_>) -> Vec<u64> {
        let mut ended = Vec::new();
        for (seq, stage) in &mut self.stages {
            match *stage {
                Stage::Open { member, attempt, until, .. } => {
                    let lease = self.members.get(&member).map_or(u64::MAX, |known| known.until);
                    if until.min(lease) <= now {
                        let failure =
                            if lease < until { Failure::MemberGone } else { Failure::Deadline(until) };
                        *stage = failed((&mut self.jobs, &self.options), (*seq, attempt), failure, now);
                        ended.push(*seq);
                        self.ever_late.insert(member);
                    }
                }
                Stage::Resting { attempts, until } if until <= now => {
                    self.turns.note_backoff_end(*seq, attempts, until);
                    *stage = Stage::Waiting { attempts: Some(attempts) };
                }
                _ => {}
            }
        }
        self.members.retain(|_, known| known.until > now);
        ended
    }

    /// Compares the model with the group at position `index` of the topic's view. `key` returns the
    /// hash of the ordering key of the event at an offset.
    pub(super) fn check(
        &mut self,
        index: usize,
        change: &Change<'_>,
        key: impl Fn(u64) -> Option<u64>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let after = change.after;
        let step = change.step;
        let view = &after.view.groups[index];
        // An event may expire before the timeout of its last attempt, in the same wake-up. It is then
        // no dead letter.
        let may_expire = if step.wakes { self.wake(step) } else { Vec::new() };
        self.check_view(view, change, compared)?;
        let states = after.states.get(index).map_or(&[][..], Vec::as_slice);
        let restores = change.said().any(|said| matches!(said.0, EventsCommand::Restore { .. }));
        let fresh_from =
            self.fresh_from.filter(|_| change.before.is_some() && !restores && !self.jobs.is_unsure());
        if self.jobs.is_used(change) {
            self.check_jobs((view, states), change, &key, compared)?;
        } else {
            let sequence_numbers = after.rows.iter().map(|row| row.seq);
            self.jobs.note_attempts(sequence_numbers.zip(states), after.is_whole);
        }
        let mut expected = std::mem::take(&mut self.stages);
        let letters = expected.values().filter(|stage| matches!(stage, Stage::Dead { .. })).count();
        let mut dropped = None;
        let mut grants = Grants::default();
        for (row, state) in after.rows.iter().zip(states) {
            let is_fresh = fresh_from.is_some_and(|from| row.seq >= from);
            // `SingletonHolds` checks the events that a group skips.
            let is_skipped = *state == DeliveryState::Processed
                && step.schema.has(Feature::SafeDefaults)
                && change.history().job_at(row.seq).is_some_and(|job| !job.singleton.is_empty());
            let is_new = is_fresh && !is_skipped;
            let stage = expected.remove(&row.seq).or(is_new.then_some(Stage::Waiting { attempts: Some(0) }));
            let mut seen = stage_of(state);
            if let Some(Stage::Open { granted, .. }) = &mut seen {
                *granted = self.jobs.granted(row.seq);
            }
            if fresh_from.is_some() {
                compared.timeouts += u64::from(self.jobs.has_timeout(row.seq));
                compared.leases += u64::from(matches!(stage, Some(Stage::Open { .. })));
                compared.backoffs += u64::from(matches!(stage, Some(Stage::Resting { .. })));
                seen = self.compare((&view.name, row.seq), stage, state, step)?;
                let has_expired = may_expire.contains(&row.seq) && *state == DeliveryState::Expired;
                if matches!((stage, seen), (Some(Stage::Dead { .. }), None)) && !has_expired {
                    dropped = Some(row.seq);
                }
            }
            match (stage, seen) {
                (Some(Stage::Waiting { .. }), Some(Stage::Open { attempt, .. })) => {
                    grants.granted.push((row.seq, attempt))
                }
                (_, Some(Stage::Waiting { attempts })) if row.seq < after.stable_end => {
                    grants.waiting.push((row.seq, attempts))
                }
                _ => {}
            }
            self.stages.extend(seen.map(|seen| (row.seq, seen)));
        }
        if fresh_from.is_some() {
            expected.retain(|seq, _| !may_expire.contains(seq));
            self.check_losses((&view.name, letters), (dropped, &expected), change)?;
        }
        if fresh_from.is_some()
            && !self.is_placed
            && self.options.mode != Mode::Ordered
            && !self.jobs.has_limited_flows
        {
            compared.turns += self.turns.check(&view.name, &grants)? as u64;
        } else {
            self.turns = Turns::default();
        }
        self.has_expired = std::mem::replace(&mut self.expired, view.expired) != view.expired;
        self.check_expiries(&view.name, change)?;
        self.may_idle |= !after.is_whole;
        if !after.is_whole {
            self.ever_late.extend(self.members.keys().copied());
        }
        if after.is_whole {
            self.check_credits_used(&view.name, change, key, compared)?;
            self.check_polls(&view.name, change, compared)?;
        }
        self.fresh_from = after.is_whole.then_some(after.view.next_seq);
        self.is_placed = false;
        self.claim_has_room = false;
        self.refused.clear();
        Ok(())
    }

    /// Returns true if retention may remove the events that the group has not settled.
    fn is_unprotected(&self, change: &Change<'_>) -> bool {
        let is_log = change.config.retention == Retention::Log;
        change.config.expires_unsettled || is_log && self.options.mode == Mode::Kafka
    }

    /// Checks that a command about jobs, such as a cancel, counts no event as expired.
    fn check_expiries(&self, name: &str, change: &Change<'_>) -> Result<(), Broken> {
        let is_about_jobs =
            !change.acts.is_empty() && change.acts.iter().all(|act| matches!(act, Act::Job(_)));
        // A group counts an event that has expired earlier when its grants reach it.
        let has_earlier = change.before.is_none_or(|before| {
            !before.is_whole || before.states.iter().flatten().any(|state| *state == DeliveryState::Expired)
        });
        let may_expire = change.step.wakes || self.is_unprotected(change) || has_earlier;
        if self.has_expired && is_about_jobs && !may_expire {
            let what = format!(
                "expected no event to expire in op {}, but the count of consumer group {name} has become {}",
                change.step.op, self.expired
            );
            return Err(Broken::new("ExpiryHolds", what));
        }
        Ok(())
    }

    fn check_view(
        &self,
        view: &GroupView,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let name = &view.name;
        if (&view.options, view.is_paused) != (&self.options, self.is_paused) {
            let what = format!(
                "expected consumer group {name} to have {:?} and paused = {}, but it reports {view:?}",
                self.options, self.is_paused
            );
            return Err(Broken::new("SettingsHold", what));
        }
        compared.leases += self.members.len() as u64;
        if view.members as usize != self.members.len() {
            let what = format!(
                "expected consumer group {name} to have the {} members whose leases have not been ended, but it has {}",
                self.members.len(),
                view.members
            );
            return Err(Broken::new("LeaseHolds", what));
        }
        if view.dead > u64::from(change.config.dead_max) {
            let what = format!(
                "expected consumer group {name} to keep at most {} dead letters, but it has {}",
                change.config.dead_max, view.dead
            );
            return Err(Broken::new("RetentionHolds", what));
        }
        Ok(())
    }

    /// Compares one delivery with its expected stage. Returns its next stage.
    fn compare(
        &mut self,
        (name, seq): (&str, u64),
        expected: Option<Stage>,
        state: &DeliveryState,
        step: &Step<'_>,
    ) -> Result<Option<Stage>, Broken> {
        let deadline = self.jobs.lease_end(&self.options, seq, step.now);
        let invariant = match (expected, stage_of(state)) {
            // `ExpiryHolds` checks expiry, and `check_losses` dropped letters.
            (_, _) if *state == DeliveryState::Expired => return Ok(None),
            (None | Some(Stage::Dead { .. }), None) => return Ok(None),
            (Some(Stage::Waiting { .. }), Some(Stage::Waiting { .. })) => return Ok(expected),
            (Some(Stage::Waiting { attempts }), Some(Stage::Open { member, attempt, until, .. }))
                if attempts.is_none_or(|attempts| attempt == attempts + 1)
                    && deadline.is_none_or(|deadline| until == deadline) =>
            {
                return Ok(Some(Stage::Open { member, attempt, granted: Some(step.op), until }));
            }
            (Some(Stage::Open { .. }), Some(Stage::Open { .. })) if self.refused.contains(&seq) => {
                let what = format!(
                    "expected consumer group {name} to accept the settlement of event {seq} from the member that holds its attempt, but it was refused as stale"
                );
                return Err(Broken::new("RefusalJustified", what));
            }
            (
                Some(Stage::Resting { attempts, until: latest }),
                seen @ Some(Stage::Resting { attempts: told, until }),
            ) if attempts == told && self.jobs.has_jitter(seq) => {
                if self.jobs.accepts_jitter(seq, latest, until) {
                    return Ok(seen);
                }
                "BackoffHolds"
            }
            (Some(stage), Some(seen)) if stage.without_grant() == seen => return Ok(expected),
            _ if self.is_placed => "SettingsHold",
            (Some(Stage::Held { .. }), _) | (_, Some(Stage::Held { .. })) => "OwnerOnly",
            (Some(Stage::Resting { .. }), _) | (_, Some(Stage::Resting { .. } | Stage::Dead { .. })) => {
                "BackoffHolds"
            }
            _ if self.jobs.has_timeout(seq) => "JobTimeoutHolds",
            _ => "LeaseHolds",
        };
        let expected =
            expected.map_or_else(|| "finished or skipped".to_owned(), |stage| format!("{stage:?}"));
        let what = format!(
            "expected event {seq} in consumer group {name} to be {expected} after op {} (time {}), given {:?}, but it is {state:?}",
            step.op, step.now, self.options
        );
        Err(Broken::new(invariant, what))
    }

    /// Checks that dead letters and unfinished events disappear only for a reason. `dropped` is the
    /// newest letter that is no longer dead, and `gone` has the events that are no longer retained.
    fn check_losses(
        &self,
        (name, letters): (&str, usize),
        (dropped, gone): (Option<u64>, &SortedMap<u64, Stage>),
        change: &Change<'_>,
    ) -> Result<(), Broken> {
        let is_dead = |stage: &Stage| matches!(stage, Stage::Dead { .. });
        let config = change.config;
        let unfinished = gone.iter().find(|(_, stage)| !is_dead(stage));
        if let Some((seq, stage)) = unfinished.filter(|_| !self.is_unprotected(change) && !change.step.wakes)
        {
            let what = format!(
                "expected event {seq} to be retained for consumer group {name}, but it was removed while {stage:?}"
            );
            return Err(Broken::new("RetentionHolds", what));
        }
        let removed = gone.iter().filter(|(_, stage)| is_dead(stage) && !self.is_unprotected(change));
        let Some(seq) = dropped.max(removed.map(|(seq, _)| *seq).max()) else { return Ok(()) };
        let mut kept = self.stages.iter().filter(|(_, stage)| is_dead(stage));
        let is_alone = change.acts.len() <= 1;
        let has_older = kept.next().is_some_and(|(oldest, _)| *oldest < seq);
        if is_alone && (letters <= config.dead_max as usize || has_older) {
            let what = format!(
                "expected consumer group {name} to drop only its oldest dead letters beyond {}, but it dropped event {seq} of {letters}",
                config.dead_max
            );
            return Err(Broken::new("RetentionHolds", what));
        }
        Ok(())
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        self.members.values_mut().for_each(|member| step.shift(&mut member.until));
        for stage in self.stages.values_mut() {
            if let Stage::Open { until, .. } | Stage::Resting { until, .. } = stage {
                step.shift(until);
            }
        }
        self.turns.step_back(step);
        self.jobs.step_back(step);
    }
}

impl Stage {
    fn without_grant(self) -> Self {
        match self {
            Self::Open { member, attempt, until, .. } => Self::Open { member, attempt, granted: None, until },
            other => other,
        }
    }
}

/// Returns the stage after a failed attempt.
fn failed(
    (jobs, options): (&mut GroupJobs, &GroupOptions),
    (seq, attempts): (u64, u32),
    failure: Failure,
    now: u64,
) -> Stage {
    let until = jobs.fail(options, (seq, attempts), failure, now);
    until.map_or(Stage::Dead { attempts }, |until| Stage::Resting { attempts, until })
}

fn stage_of(state: &DeliveryState) -> Option<Stage> {
    Some(match *state {
        DeliveryState::Buffered => Stage::Waiting { attempts: None },
        DeliveryState::Processing { attempt, .. } if is_held(state) => Stage::Held { attempt },
        DeliveryState::Processing { member, attempt, until } => {
            Stage::Open { member, attempt, granted: None, until: until.as_nanos() }
        }
        DeliveryState::FailedRetryable { attempts, until, .. } => {
            Stage::Resting { attempts, until: until.as_nanos() }
        }
        DeliveryState::FailedTerminal(ref letter) => Stage::Dead { attempts: letter.attempts },
        DeliveryState::Skipped
        | DeliveryState::Expired
        | DeliveryState::Discarded
        | DeliveryState::Processed => {
            return None;
        }
    })
}
