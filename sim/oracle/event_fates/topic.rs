//! A reference model of one topic: its events, their last observed states, and its consumer groups.

use std::fmt::Debug;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::{
    Deliveries, DeliveryState, Due, Ending, EventName, EventState, EventView, KeyHalf, MemberId, NameHash,
    NewEvent, PartitionView, Stored, TopicConfig,
};

use super::Compared;
use super::broken::Broken;
use super::consumers::{Consumers, check_keys, is_held, is_in_progress};
use super::crowding::Crowding;
use super::fate::EventFate;
use super::job_state::Jobs;
use super::pauses::Pauses;
use super::ready_order::ReadyOrder;
use super::sources::Sources;
use super::times::{OpTimes, Times};
use crate::oracle::time_step::StepBack;

#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    pub(super) id: u32,
    pub(super) config: TopicConfig,
    /// The next offset.
    pub(super) accepted: u64,
    pub(super) names: SortedMap<EventName, Known>,
    /// The records without a message id, by offset.
    pub(super) records: SortedMap<u64, Known>,
    /// By offset.
    pub(super) contents: SortedMap<u64, Content>,
    /// Message ids restored from a backup without their events, each with its offset and acceptance
    /// time.
    pub(super) past: SortedMap<NameHash, (u64, u64)>,
    /// Number of offsets assigned to those ids, and to events that are staged or were aborted.
    pub(super) unadmitted: u64,
    /// Message ids published with `allow_duplicate`. The model does not track which event owns such
    /// an id.
    pub(super) unsure: SortedSet<EventName>,
    /// The number of events that were accepted with such an id.
    pub(super) shared_count: u64,
    /// Offsets by ready sequence position. `seqs` is the inverse.
    pub(super) ready: SortedMap<u64, u64>,
    pub(super) seqs: SortedMap<u64, u64>,
    pub(super) order: ReadyOrder,
    /// The records of open transactions by position, each with its transaction and its offset.
    pub(super) uncommitted: SortedMap<u64, (u64, u64)>,
    /// The timestamps from which a log counts the age of some records, by offset.
    pub(super) timestamps: SortedMap<u64, u64>,
    pub(super) due: SortedMap<u64, u64>,
    /// Events that were not yet due when they were accepted or last rescheduled.
    pub(super) waited: SortedSet<u64>,
    pub(super) cancelled: SortedSet<u64>,
    /// The time at which each of those was cancelled.
    cancelled_at: SortedMap<u64, u64>,
    /// True if the windows of new message ids begin at the ends of their events.
    pub(super) counts_from_end: bool,
    /// The expiry time of each event that has one.
    pub(super) expires: SortedMap<u64, u64>,
    /// The log position of each published event.
    pub(super) stored: SortedMap<u64, Stored>,
    /// The new log position of each ready event that compaction relocated, by ready sequence
    /// position.
    pub(super) carried: SortedMap<u64, Stored>,
    /// The consumer groups that had finished each restored event, until the event is seen ready.
    pub(super) endings: SortedMap<u64, Vec<Ending>>,
    /// The position below which an operator, or an earlier limit on bytes, may have removed events.
    pub(super) deleted_below: u64,
    /// An earlier limit on age may have removed the events that were ready by this time.
    aged_until: Option<u64>,
    /// The position below which an earlier configuration let retention remove unsettled events.
    unprotected_below: u64,
    pub(super) groups: SortedMap<String, Consumers>,
    pub(super) pauses: Pauses,
    pub(super) sources: Sources,
    pub(super) crowding: Crowding,
    /// The keys that splits have moved to other partitions.
    pub(super) fences: Vec<KeyHalf>,
    /// The number of its events before the first split.
    pub(super) fenced_below: Option<u64>,
    pub(super) jobs: Jobs,
}

/// The parts of an event that key compaction reads.
#[derive(Clone, Copy, Debug)]
pub(super) struct Content {
    /// The hash of the key that Kafka clients see.
    pub(super) key: Option<u64>,
    pub(super) may_be_tombstone: bool,
}

/// The model of the event that owns a message id, or of a record without one.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) offset: u64,
    pub(super) accepted_at: u64,
    /// False if it was accepted before schema 4, and its window may begin at that time.
    pub(super) counts_from_end: bool,
    /// The hash of its ordering key.
    pub(super) key: u64,
    pub(super) state: Option<EventState>,
    pub(super) seen: SortedMap<String, DeliveryState>,
}

impl Topic {
    pub(super) fn new(id: u32, config: TopicConfig) -> Self {
        Self { id, config, ..Self::default() }
    }

    /// Changes the configuration, and records what the previous one has allowed.
    pub(super) fn configure(&mut self, config: TopicConfig, now: u64) {
        let previous = std::mem::replace(&mut self.config, config);
        self.crowding.end_config(&previous, now);
        let aged_until = previous.retain_age.and_then(|age| now.checked_sub(age.as_nanos()));
        self.aged_until = self.aged_until.max(aged_until);
        if previous.retain_bytes.is_some() {
            self.deleted_below = self.order.next_seq();
        }
        if previous.expires_unsettled {
            self.unprotected_below = self.order.next_seq();
        }
    }

    /// Returns true if the event's message id must still be known: within the deduplication window,
    /// or while the event is scheduled.
    pub(super) fn remembers(&self, known: &Known, now: u64) -> bool {
        let is_due = self.due.get(&known.offset).is_none_or(|due| *due <= now);
        self.is_protected(known.accepted_at, self.earliest_end(known), now)
            || !is_due && !self.cancelled.contains(&known.offset)
    }

    /// Returns a lower bound on the start of an event's window. It ends by a cancel, or else once it is due.
    fn earliest_end(&self, known: &Known) -> u64 {
        let end = self.cancelled_at.get(&known.offset).or(self.due.get(&known.offset));
        match end {
            Some(end) if known.counts_from_end => known.accepted_at.max(*end),
            _ => known.accepted_at,
        }
    }

    /// Returns the position at which consumers must wait for a transaction, or else the next one.
    pub(super) fn stable_end(&self) -> u64 {
        self.uncommitted.first_key_value().map_or(self.order.next_seq(), |(seq, _)| *seq)
    }

    /// A timestamp counts to the minute.
    pub(super) fn note_timestamp(&mut self, offset: u64, timestamp_ms: i64, now: u64) {
        if timestamp_ms >= 0 && timestamp_ms.abs_diff((now / NANOS_PER_MS) as i64) > 60_000 {
            self.timestamps.insert(offset, nanos((timestamp_ms as u64).next_multiple_of(60_000) as i64));
        }
    }

    pub(super) fn is_due_at(&mut self, offset: u64, due: u64, now: u64) {
        self.due.insert(offset, due);
        self.order.set_due(offset, due, now);
        if due > now {
            self.waited.insert(offset);
        } else {
            self.waited.remove(&offset);
        }
    }

    /// Returns true if a message id is within its window, and the table has had no reason to evict it.
    pub(super) fn is_protected(&self, accepted_at: u64, window_start: u64, now: u64) -> bool {
        !self.is_over(window_start, now) && !self.crowding.may_have_evicted(accepted_at)
    }

    /// Returns true if the deduplication window that began at `start` has ended.
    pub(super) fn is_over(&self, start: u64, now: u64) -> bool {
        start.saturating_add(self.config.dedup_window.as_nanos()) <= now
    }

    /// Records and checks the deliveries that a member receives.
    pub(super) fn told(
        &mut self,
        (group, member): (&str, MemberId),
        open: &Deliveries,
        (times, at): (&OpTimes, Times),
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        for delivery in &open.deliveries {
            let seq = delivery.grant.seq;
            let offset = delivery.offset;
            compared.never_early += 1;
            let due = self.due.get(&offset).copied().unwrap_or(u64::MAX);
            let granted = times.get(delivery.grant.op);
            if granted < due {
                let what = format!(
                    "expected event {offset} to wait until its due time {due}, but it was delivered at time {granted}"
                );
                return Err(Broken::new("NeverEarly", what));
            }
            // No consumer sees a grant that a restore makes for its transaction.
            let is_reserved = self.groups.get(group).is_some_and(|group| group.is_reserved(delivery.grant));
            compared.expiry += 1;
            // A step back of the time moves an expiry that has passed, and the grants before it.
            let granted = times.shifted(delivery.grant.op);
            if let Some(expires) =
                self.expires.get(&offset).filter(|expires| **expires <= granted && !is_reserved)
            {
                let what = format!(
                    "expected no delivery of event {offset} after its expiry at {expires}, but it was \
                     delivered at {granted}"
                );
                return Err(Broken::new("ExpiryHolds", what));
            }
            compared.paused += 1;

            if self.pauses.hold(delivery.grant.op) && !is_reserved {
                let what = format!(
                    "expected no delivery while the topic is paused, but event {offset} was delivered \
                     at op {}, during a pause",
                    delivery.grant.op
                );
                return Err(Broken::new("PauseHolds", what));
            }
            // A redriven event has left the order of the log. A restore can put its dead letter behind an open transaction.
            let is_redriven = self.groups.get(group).is_some_and(|group| group.is_revived(seq));
            let awaited = if is_redriven { seq..=seq } else { 0..=seq };
            if let Some((first, (owner, _))) = self.uncommitted.range(awaited).next() {
                let what = format!(
                    "expected position {seq} to wait for transaction {owner}, which is open at {first}, but it was delivered"
                );
                return Err(Broken::new("NeverEarly", what));
            }
            self.check_not_cancelled(offset, compared)?;
            self.note_ready(seq, offset, compared)?;
            let timing = self.timing(group, self.jobs.options.get(&offset), delivery.grant.op, times);
            if let Some(group) = self.groups.get_mut(group) {
                group.told(member, (delivery, timing), at, compared)?;
            }
        }
        Ok(())
    }

    fn check_not_cancelled(&self, offset: u64, compared: &mut Compared) -> Result<(), Broken> {
        compared.cancel_wins += 1;
        if self.jobs.revoked.contains(&offset) {
            let what = format!(
                "expected cancelled event {offset} to leave the partition, but it is ready or delivered"
            );
            return Err(Broken::new("CancelWins", what));
        }
        if self.cancelled.contains(&offset) {
            return Err(Broken::new(
                "CancelWins",
                format!("expected cancelled event {offset} never to become ready, but it did"),
            ));
        }
        Ok(())
    }

    pub(super) fn note_ready(
        &mut self,
        seq: u64,
        offset: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.fire_once += 1;
        let is_news = !self.ready.contains_key(&seq);
        let of_seq = *self.ready.entry(seq).or_insert(offset);
        let of_offset = *self.seqs.entry(offset).or_insert(seq);
        if (of_seq, of_offset) != (offset, seq) {
            let what = format!(
                "expected each event to have one position in the delivery order, but event {offset} is \
                 at position {seq}; earlier it was at position {of_offset}, and position {seq} held event \
                 {of_seq}"
            );
            return Err(Broken::new("FireOnce", what));
        }
        for Ending { group, .. } in self.endings.remove(&offset).unwrap_or_default() {
            self.groups.entry(group).or_default().had(seq, compared);
        }
        if is_news && self.waited.contains(&offset) {
            compared.fate(EventFate::Fired);
            self.check_order(seq, offset, compared)?;
        }
        Ok(())
    }

    /// Records that a scheduled event was cancelled or withdrawn.
    pub(super) fn cancel(&mut self, offset: u64, now: u64) {
        self.cancelled_at.insert(offset, now);
        self.cancelled.insert(offset);
        self.expires.remove(&offset);
        self.order.remove(offset);
    }

    /// Checks that scheduled events become ready in order of due time, then of offset.
    fn check_order(&self, seq: u64, offset: u64, compared: &mut Compared) -> Result<(), Broken> {
        let rank = |offset: u64| (self.due.get(&offset), offset);
        let waited = |(_, other): &(&u64, &u64)| self.waited.contains(other);
        let before = self.ready.range(..seq).rev().find(waited).map(|(_, other)| *other);
        let after = self.ready.range(seq + 1..).find(waited).map(|(_, other)| *other);
        compared.bounded += 1;
        let is_late = before.is_some_and(|before| rank(before) > rank(offset));
        if is_late || after.is_some_and(|after| rank(after) < rank(offset)) {
            let what = format!(
                "expected events to become ready in order of due time, but event {offset} is between \
                 events {before:?} and {after:?}, and their due times are {:?}",
                [before, Some(offset), after].map(|offset| offset.and_then(|offset| self.due.get(&offset)))
            );
            return Err(Broken::new("FireBounded", what));
        }
        Ok(())
    }

    /// Counts a rescheduled event's time to live from its new due time.
    pub(super) fn move_expiry(&mut self, offset: u64, ttl_ms: u64, now: u64) {
        let due = self.due.get(&offset).copied().unwrap_or_default().max(now);
        let moved = due.div_ceil(NANOS_PER_MS).saturating_add(ttl_ms).saturating_mul(NANOS_PER_MS);
        self.expires.entry(offset).and_modify(|expires| *expires = moved);
    }

    /// Checks that an expired event has reached its expiry time, or was deleted by retention or by
    /// an operator.
    fn check_expired(
        &self,
        seq: u64,
        known: &Known,
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.expiry += 1;
        let is_news = !matches!(known.state, Some(EventState::Expired { .. }));
        if self.expires.get(&known.offset).is_some_and(|expires| *expires <= now) {
            if is_news {
                compared.fate(EventFate::Expired);
            }
            return Ok(());
        }
        let ready_at = self.due.get(&known.offset).copied().unwrap_or_default().max(known.accepted_at);
        let ready_at =
            self.timestamps.get(&known.offset).map_or(ready_at, |timestamp| ready_at.min(*timestamp));
        let is_old = self.config.retain_age.is_some_and(|age| ready_at.saturating_add(age.as_nanos()) <= now)
            || self.aged_until.is_some_and(|until| ready_at <= until);
        if !is_old && self.config.retain_bytes.is_none() && seq >= self.deleted_below {
            let what = format!(
                "expected event {} to remain, because neither its expiry time nor a retention limit \
                 applies, but it expired at {now}",
                known.offset
            );
            return Err(Broken::new("ExpiryHolds", what));
        }
        if is_news {
            compared.fate(EventFate::LetGo);
            self.check_settled_before_deletion(seq, known)?;
        }
        Ok(())
    }

    pub(super) fn has_had_share_group(&self) -> bool {
        self.groups.values().any(|group| group.was_share_group)
    }

    /// Checks that retention deletes no unsettled event, unless the topic sets `expires_unsettled`.
    fn check_settled_before_deletion(&self, seq: u64, known: &Known) -> Result<(), Broken> {
        let has_share_group = self.has_had_share_group();
        let protects = |group: &Consumers| group.is_the_first() && !group.was_share_group;
        let is_for = |(name, state): &(&String, &DeliveryState)| {
            let is_done = has_share_group && **state == DeliveryState::Processed;
            **state != DeliveryState::Skipped && !is_done && self.groups.get(*name).is_some_and(protects)
        };
        match known.seen.iter().find(is_for) {
            Some((group, state)) if !self.config.expires_unsettled && seq >= self.unprotected_below => {
                let what = format!(
                    "expected event {} to be retained until consumer group {group} finished it, but it \
                     was deleted in state {state:?}",
                    known.offset
                );
                Err(Broken::new("ExpiryHolds", what))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_waits(&self, offset: u64, what: &str) -> Result<(), Broken> {
        if self.seqs.contains_key(&offset) || self.cancelled.contains(&offset) {
            return Err(Broken::new(
                "TerminalStays",
                format!(
                    "an operation that is valid only for scheduled events succeeded: the event was {what}, \
                     but event {offset} was already ready or cancelled"
                ),
            ));
        }
        Ok(())
    }

    pub(super) fn audit_counts(
        &self,
        partition: &PartitionView,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.never_silent += 1;
        if partition.ready > 0 && partition.groups.iter().all(|group| group.members == 0) {
            compared.fate(EventFate::Unattended);
        }
        let ready = partition.next_seq.saturating_sub(self.order.skipped());
        let cancelled = self.cancelled.len() as u64;
        let skipped = self.order.singletons.skipped.len() as u64;
        let counted = self.unadmitted + ready + cancelled + skipped + partition.scheduled;
        if partition.next_offset != self.accepted || counted != self.accepted {
            let what = format!(
                "expected each accepted event of the topic to be counted exactly once, but the counts do \
                 not add up: of {} accepted (next offset {}), {} are staged, aborted or \
                 restored message ids, {ready} became ready, {cancelled} were cancelled, {skipped} were skipped and {} are scheduled",
                self.accepted, partition.next_offset, self.unadmitted, partition.scheduled
            );
            return Err(Broken::new("NeverSilent", what));
        }
        Ok(())
    }

    /// Checks an event's reported state against the model and its last observed state.
    pub(super) fn judge(
        &mut self,
        event: &dyn Debug,
        known: &mut Known,
        view: &EventView,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let due = self.due.get(&known.offset).copied().unwrap_or(u64::MAX);
        let Times { now, woken, .. } = times;
        let is_due = due <= now;
        compared.owner_only += 1;
        let may_be = match view.state {
            state if self.jobs.revoked.contains(&known.offset) => state == EventState::Cancelled,
            EventState::Scheduled => matches!(known.state, None | Some(EventState::Scheduled)),
            EventState::Ready { seq } => {
                compared.never_early += 1;
                if !is_due {
                    let what = format!(
                        "expected event {event:?} to wait until its due time {due}, but it is ready at time {now}"
                    );
                    return Err(Broken::new("NeverEarly", what));
                }
                self.check_not_cancelled(known.offset, compared)?;
                self.note_ready(seq, known.offset, compared)?;
                !known.is_over()
            }
            EventState::Settled => is_due && known.state != Some(EventState::Cancelled),
            EventState::Cancelled => self.cancelled.contains(&known.offset),
            EventState::Expired { seq } => {
                self.note_ready(seq, known.offset, compared)?;
                self.check_expired(seq, known, now, compared)?;
                !matches!(known.state, Some(EventState::Cancelled | EventState::Settled))
            }
        };
        if !may_be {
            let what = format!(
                "expected event {event:?}, due at time {due}, to change state only as its life cycle \
                 allows, but it is in state {:?} after state {:?}",
                view.state, known.state
            );
            return Err(Broken::new("OwnerOnly", what));
        }
        if view.state == EventState::Scheduled && due <= woken {
            let what = format!(
                "expected event {event:?} to become ready at its due time {due}, but it is still scheduled after a timer \
                 wake-up at time {woken}"
            );
            return Err(Broken::new("NeverSilent", what));
        }
        // A transaction may commit an event after its expiry time. The next wake-up then expires it.
        let is_over =
            self.expires.get(&known.offset).is_some_and(|expires| known.accepted_at.max(*expires) <= woken);
        let in_hand = |state: &DeliveryState| is_in_progress(state) || *state == DeliveryState::Buffered;
        if let Some((group, state)) = view.deliveries.iter().find(|(_, state)| is_over && in_hand(state)) {
            let what = format!(
                "expected event {event:?} to expire by time {woken}, but it is still pending (state \
                 {state:?}) in consumer group {group}"
            );
            return Err(Broken::new("ExpiryHolds", what));
        }
        // A wake-up may have fired the expiry timer, and left others that are due for the next.
        let may_be_over = self.expires.get(&known.offset).is_some_and(|expires| *expires <= times.now);
        known.state = Some(view.state);
        match view.state {
            EventState::Ready { seq } | EventState::Expired { seq } => {
                for (name, state) in &view.deliveries {
                    let before = known.seen.insert(name.clone(), state.clone());
                    let Some(group) = self.groups.get_mut(name) else { continue };
                    let is_singleton =
                        self.jobs.options.get(&known.offset).is_some_and(|job| !job.singleton.is_empty());
                    if is_singleton && before.is_none() && *state == DeliveryState::Processed {
                        group.overlapping.insert(seq);
                    }
                    group.judge(seq, before.as_ref(), state, times, compared)?;
                    if !may_be_over {
                        group.attempts.check_still_failed(seq, state)?;
                    }
                }
            }
            EventState::Settled => {
                let Some(seq) = self.seqs.get(&known.offset) else { return Ok(()) };
                let has_missed = |state: &DeliveryState| {
                    matches!(
                        state,
                        DeliveryState::Skipped | DeliveryState::Expired | DeliveryState::Discarded
                    )
                };
                for (name, _) in known.seen.iter().filter(|(_, state)| !has_missed(state)) {
                    let group = self.groups.get_mut(name);
                    group.into_iter().for_each(|group| group.is_done_with(*seq));
                }
            }
            EventState::Scheduled | EventState::Cancelled => {}
        }
        Ok(())
    }

    /// Checks each consumer group's open deliveries against its floor, credits and key order.
    pub(super) fn check_groups(
        &self,
        names: &SortedMap<EventName, Known>,
        partition: &PartitionView,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        for view in &partition.groups {
            let Some(group) = self.groups.get(&view.name) else { continue };
            group.check_view(view, compared)?;
            group.check_counts(view, compared)?;
            let mut open: SortedMap<MemberId, u32> = SortedMap::new();
            // Sorted by key, then by ready sequence.
            let mut keys: SortedMap<(u64, u64), &DeliveryState> = SortedMap::new();
            for known in names.values().chain(self.records.values()) {
                let Some(EventState::Ready { seq }) = known.state else { continue };
                let Some(state) = known.seen.get(&view.name) else { continue };
                if let DeliveryState::Processing { member, .. } = state
                    && !is_held(state)
                {
                    *open.entry(*member).or_default() += 1;
                }
                let revived = group.is_revived(seq);
                compared.floor += 1;
                let in_hand = is_in_progress(state) || *state == DeliveryState::Buffered;
                if seq < view.floor && in_hand && !revived {
                    let what = format!(
                        "expected all events below the floor (oldest unfinished position) to be \
                         finished, but consumer group {} has its floor at {} and event {seq} is \
                         unfinished (state {state:?})",
                        view.name, view.floor
                    );
                    return Err(Broken::new("FloorContiguous", what));
                }
                if !revived {
                    keys.insert((known.key, seq), state);
                }
            }
            for (member, count) in open {
                compared.credit += 1;
                let most = group.open_max(member);
                if count > most {
                    let what = format!(
                        "expected the unacknowledged deliveries of consumer {member:?} in consumer \
                         group {} to stay within its credit limit of {most}, but it has {count}",
                        view.name
                    );
                    return Err(Broken::new("CreditRespected", what));
                }
            }
            if group.is_ordered {
                check_keys((&view.name, group), &keys, compared)?;
            }
        }
        Ok(())
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        // A reset does not bring back data that retention dropped under the wrong time.
        self.configure(self.config.clone(), step.from);
        self.aged_until.iter_mut().for_each(|until| step.clamp(until));
        self.crowding.step_back(step);
        for known in self.names.values_mut().chain(self.records.values_mut()) {
            step.clamp(&mut known.accepted_at);
            known.seen.values_mut().for_each(|state| step.shift_delivery(state));
        }
        self.cancelled_at.values_mut().for_each(|at| step.clamp(at));
        self.past.values_mut().for_each(|(_, accepted_at)| step.clamp(accepted_at));
        // An event that is ready stays so, and so does one that has expired.
        for offset in self.seqs.keys().chain(&self.order.singletons.skipped) {
            self.waited.remove(offset);
            self.due.get_mut(offset).into_iter().for_each(|due| step.clamp(due));
            self.expires
                .get_mut(offset)
                .filter(|expires| **expires <= step.from)
                .into_iter()
                .for_each(|expires| step.shift(expires));
        }
        self.groups.values_mut().for_each(|group| group.step_back(step));
        self.jobs.step_back(step);
    }
}

impl Topic {
    /// Forgets the delivery states observed for a group, which a seek or deletion has made
    /// irrelevant.
    pub(super) fn forget_states(&mut self, group: &str) {
        for known in self.names.values_mut().chain(self.records.values_mut()) {
            known.seen.remove(group);
        }
        for endings in self.endings.values_mut() {
            endings.retain(|ending| ending.group != group);
        }
    }
}

impl Known {
    fn is_over(&self) -> bool {
        matches!(self.state, Some(EventState::Settled | EventState::Cancelled | EventState::Expired { .. }))
    }
}

/// Checks that the due time in a reply is no earlier than the publisher requested.
pub(super) fn check_due(due: Due, due_ms: i64, now: u64) -> Result<(), Broken> {
    let least = match due {
        Due::At(at) => nanos(at),
        Due::In(delay) => now.saturating_add(delay.saturating_mul(NANOS_PER_MS)).saturating_sub(NANOS_PER_MS),
    };
    if nanos(due_ms) < least {
        return Err(Broken::new(
            "NeverEarly",
            format!(
                "expected a due time no earlier than the requested {due:?} (at time {now}), but the \
                 reply says {due_ms} ms"
            ),
        ));
    }
    Ok(())
}

pub(super) fn nanos(due_ms: i64) -> u64 {
    u64::try_from(due_ms).unwrap_or_default().saturating_mul(NANOS_PER_MS)
}

/// Returns an event's ordering key, which defaults to its partition key and then to its message id.
pub(super) fn ordering_key(event: &NewEvent) -> &str {
    let keys = [&event.ordering_key, &event.name.partition_key];
    keys.into_iter().find(|key| !key.is_empty()).unwrap_or(&event.name.message_id)
}

const NANOS_PER_MS: u64 = 1_000_000;
