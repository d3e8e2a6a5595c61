//! Checks the acceptance of events: their offsets, due times, expiry times and message ids.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{
    Due, EventName, EventsAnswer, EventsCommand, Expires, JobOptions, NameHash, NewEvent, PastName,
    Published, RestoredEvent, Stored, ordering_hash,
};

use super::Compared;
use super::broken::Broken;
use super::fate::EventFate;
use super::topic::{Content, Known, Topic, check_due, nanos, ordering_key};
use crate::time::MILLISECOND;

/// An event or a record that has an offset, but is neither scheduled nor ready yet.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    pub offset: u64,
    pub stored: Stored,
    /// `None` for a record without a message id.
    pub name: Option<EventName>,
    /// True if it was published with `allow_duplicate`.
    pub shares_name: bool,
    /// The hash of its ordering key.
    pub key: u64,
    pub content: Content,
    pub due_ms: i64,
    pub expires: Option<u64>,
}

/// The use of a message id, according to the history.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum IdUse {
    Free,
    Held,
    /// An event had the id, and the topic may have forgotten it.
    Unknown,
}

impl Arrival {
    /// Checks the times of an event that was accepted at `now`.
    pub(super) fn of(
        event: &NewEvent,
        (offset, due_ms): (u64, i64),
        stored: Stored,
        now: u64,
    ) -> Result<Self, Broken> {
        check_due(event.due, due_ms, now)?;
        let due = nanos(due_ms).max(now);
        let expires = event.expires.map(|expires| match expires {
            Expires::At(at) => nanos(at),
            Expires::After(ttl_ms) => {
                due.div_ceil(MILLISECOND).saturating_add(ttl_ms).saturating_mul(MILLISECOND)
            }
        });
        if let Some(expires) = expires.filter(|expires| *expires <= due) {
            let what = format!(
                "expected event {offset} to be rejected, because it expires at {expires} and is due at \
                 {due}, but it was accepted"
            );
            return Err(Broken::new("ExpiryHolds", what));
        }
        Ok(Self {
            offset,
            stored,
            name: Some(event.name.clone()),
            shares_name: event.allow_duplicate,
            key: ordering_hash(ordering_key(event).as_bytes()),
            content: Content { key: record_key(event), may_be_tombstone: event.payload.0.is_empty() },
            due_ms,
            expires,
        })
    }
}

impl Topic {
    /// Records and checks the result of publishing an event.
    pub(super) fn published(
        &mut self,
        (event, result): (&NewEvent, &Published),
        (stored, job): (Stored, Option<&JobOptions>),
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.dedup += 1;
        self.crowding.add(&self.config, event.allow_duplicate, now);
        match *result {
            Published::Accepted { offset, due_ms } => {
                self.take_offset(offset)?;
                let arrival = Arrival::of(event, (offset, due_ms), stored, now)?;
                self.check_new(event, now)?;
                self.keep_options(offset, &event.name, job);
                self.admit(arrival, now, compared);
                Ok(())
            }
            Published::Duplicate { offset } => self.check_duplicate(&event.name, offset, compared),
            Published::KeyMoved | Published::Refused(_) => Ok(()),
        }
    }

    /// Like [`Self::published`], for an event from a backup.
    pub(super) fn restored(
        &mut self,
        (restored, result): (&RestoredEvent, &Published),
        (stored, job): (Stored, Option<&JobOptions>),
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        // The old cluster may have begun to deliver an event that is due, so that is never skipped.
        if let Some(job) = job.filter(|_| nanos(due_ms(restored.event.due, now)) <= now) {
            self.order.singletons.spare(&job.singleton);
        }
        self.published((&restored.event, result), (stored, job), now, compared)?;
        // No consumer group can have settled an event that is still scheduled.
        if let Published::Accepted { offset, .. } = result
            && !self.waited.contains(offset)
        {
            self.endings.insert(*offset, restored.endings.clone());
        }
        Ok(())
    }

    /// Checks that a new event has the next offset.
    pub(super) fn take_offset(&mut self, offset: u64) -> Result<(), Broken> {
        if offset != self.accepted {
            let what =
                format!("expected the next event to get offset {}, but it got {offset}", self.accepted);
            return Err(Broken::new("FireOnce", what));
        }
        self.accepted += 1;
        Ok(())
    }

    /// Checks that an accepted event is no duplicate.
    pub(super) fn check_new(&self, event: &NewEvent, now: u64) -> Result<(), Broken> {
        if !event.allow_duplicate && self.id_use(&event.name, now) == IdUse::Held {
            let what = format!(
                "expected the already used message id {:?} to be reported as a duplicate, but it was accepted again",
                event.name
            );
            return Err(Broken::new("DedupHolds", what));
        }
        Ok(())
    }

    /// Checks that the event at `offset` may hold the message id.
    pub(super) fn check_duplicate(
        &self,
        name: &EventName,
        offset: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.fate(EventFate::Duplicate);
        if self.past.get(&NameHash::of(name)).is_some_and(|(past, _)| *past == offset) {
            compared.fate(EventFate::DuplicateOfABackup);
            return Ok(());
        }
        let original = self.names.get(name).map(|known| known.offset);
        if original != Some(offset) && !self.unsure.contains(name) {
            let original = original.map_or_else(|| "unknown".to_owned(), |known| format!("event {known}"));
            let what = format!(
                "expected the reply to a duplicate publish to name the original event, but for message \
                 id {name:?} it names event {offset} and the original is {original}"
            );
            return Err(Broken::new("DedupHolds", what));
        }
        Ok(())
    }

    /// Makes an event scheduled or ready.
    pub(super) fn admit(&mut self, arrival: Arrival, now: u64, compared: &mut Compared) {
        let Arrival { offset, stored, name, shares_name, key, content, due_ms, expires } = arrival;
        compared.fate(EventFate::Accepted);
        self.stored.insert(offset, stored);
        self.contents.insert(offset, content);
        self.is_due_at(offset, nanos(due_ms), now);
        self.expires.extend(expires.map(|expires| (offset, expires)));
        let known = Known {
            offset,
            accepted_at: now,
            counts_from_end: self.counts_from_end,
            key,
            state: None,
            seen: SortedMap::new(),
        };
        let Some(name) = name else {
            self.records.insert(offset, known);
            return;
        };
        self.shared_count += u64::from(shares_name || self.unsure.contains(&name));
        if shares_name {
            self.names.remove(&name);
            self.unsure.insert(name);
        } else if !self.unsure.contains(&name) {
            self.names.insert(name, known);
        }
    }

    pub(super) fn id_use(&self, name: &EventName, now: u64) -> IdUse {
        if self.unsure.contains(name) {
            return IdUse::Unknown;
        }
        let by_event = self.names.get(name).map(|known| self.remembers(known, now));
        let by_backup = self.past.get(&NameHash::of(name)).map(|(_, at)| self.is_protected(*at, *at, now));
        match by_event.max(by_backup) {
            None => IdUse::Free,
            Some(true) => IdUse::Held,
            Some(false) => IdUse::Unknown,
        }
    }

    /// Records and checks the restore of a message id. `taken` is its offset, or `None` if it was
    /// rejected.
    pub(super) fn remembered(
        &mut self,
        past: &PastName,
        taken: Option<u64>,
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.dedup += 1;
        let accepted_at = past.accepted_at.as_nanos().min(now);
        let is_full = self.crowding.add(&self.config, false, now);
        if let Some(offset) = taken {
            self.take_offset(offset)?;
            self.unadmitted += 1;
            self.past.insert(past.name, (offset, accepted_at));
            return Ok(());
        }
        let is_known = self.past.contains_key(&past.name)
            || self.names.keys().chain(&self.unsure).any(|name| NameHash::of(name) == past.name);
        if !is_known && !is_full && !self.is_over(accepted_at, now) {
            let what = format!(
                "expected the unused message id with hash {:?} to be restored from the backup, but it was \
                 rejected",
                past.name
            );
            return Err(Broken::new("DedupHolds", what));
        }
        Ok(())
    }
}

/// Returns the events of a command with their results.
pub(super) fn results<'a>(
    command: &'a EventsCommand,
    answer: &'a EventsAnswer,
) -> Vec<(&'a NewEvent, &'a Published)> {
    use {EventsAnswer as A, EventsCommand as C};
    match (command, answer) {
        (C::Publish { events, .. }, A::Published(results))
        | (C::Occur { events, .. }, A::Occurred { published: results, .. }) => {
            events.iter().zip(results).collect()
        }
        (C::Restore { events, .. }, A::Published(results)) => {
            events.iter().map(|(restored, _)| &restored.event).zip(results).collect()
        }
        (C::Forward { events, .. }, A::Forwarded(results)) => events
            .iter()
            .zip(results)
            .filter_map(|(sent, result)| Some((&sent.event, result.as_ref()?)))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the documented due time: a delay ends with the first whole millisecond after it.
pub(super) fn due_ms(due: Due, now: u64) -> i64 {
    match due {
        Due::At(at) => at,
        Due::In(delay) => {
            let at = (now / MILLISECOND).saturating_add(delay).saturating_add(u64::from(delay > 0));
            i64::try_from(at).unwrap_or(i64::MAX)
        }
    }
}

/// Returns the hash of the key that Kafka clients see for an event.
fn record_key(event: &NewEvent) -> Option<u64> {
    let key = [&event.ordering_key, &event.name.partition_key].into_iter().find(|key| !key.is_empty())?;
    // The copy of a record whose key is no text has the key's hash as its ordering key.
    let digits = key.strip_prefix("key-").filter(|digits| digits.len() == 16);
    let hash = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    Some(hash.unwrap_or_else(|| ordering_hash(key.as_bytes())))
}
