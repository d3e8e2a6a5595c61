//! Checks a topic's limits from both sides: refusals, retention and the eviction of message ids.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Nanos;
use chronon_db::events::{
    DeliveryState, EventName, EventsAnswer, EventsCommand, EventsQuery, EventsView, Expires, GroupView,
    KEY_BYTES_MAX, KeptView, MESSAGE_ID_BYTES_MAX, META_BYTES_MAX, Mode, NewEvent, PastName, Published,
    Refusal, TopicConfig, ordering_hash,
};
use chronon_db::model::{Feature, PartitionName, Retention};

use super::Ask;
use super::acts::{Act, Effect, Said};
use super::picture::{Change, Picture};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::arrivals::{Arrival, due_ms, results};
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::topic::{nanos, ordering_key};
use crate::time::MILLISECOND;

#[derive(Clone, Default)]
pub(super) struct Limits {
    /// The sizes of optional fields that the current entry accepted, by offset.
    pub field_bytes: SortedMap<u64, u64>,
    /// The accepted events, by offset.
    events: SortedMap<u64, Accepted>,
    /// The refusals of forwarded events, by source and position. A repeated forward gets the same one.
    refused_forwards: SortedMap<(u32, String, u64), Refusal>,
}

#[derive(Clone)]
struct Accepted {
    /// The hash of its ordering key.
    key: u64,
    bytes: u64,
    /// The message id, until the event may have given it up.
    holds: Option<EventName>,
}

impl Limits {
    /// Returns the hash of an event's ordering key.
    pub(super) fn key(&self, offset: u64) -> Option<u64> {
        self.events.get(&offset).map(|event| event.key)
    }

    /// Returns true if an event certainly holds this message id.
    pub(super) fn is_holder(&self, offset: u64, name: &EventName) -> bool {
        self.events.get(&offset).is_some_and(|event| event.holds.as_ref() == Some(name))
    }

    /// Records a record or a committed event.
    pub(super) fn admit(&mut self, arrival: &Arrival, bytes: u64) {
        let holds = arrival.name.clone().filter(|_| !arrival.shares_name && arrival.expires.is_none());
        self.events.insert(arrival.offset, Accepted { key: arrival.key, bytes, holds });
    }

    /// Checks the result for each event of a command. `scheduled` is the number of scheduled events
    /// before it, if that is known.
    pub(super) fn command(
        &mut self,
        said: &Said,
        (config, mut scheduled): (&TopicConfig, Option<u64>),
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let repeats = self.note_refused_forwards(said);
        for (event, result) in published(said) {
            if matches!(result, Published::Refused(_)) && repeats.contains(&&event.name) {
                continue;
            }
            // `fences.rs` checks these.
            if *result == Published::KeyMoved
                && matches!(said.0, EventsCommand::Publish { .. } | EventsCommand::Forward { .. })
            {
                continue;
            }
            compared.refusals += 1;
            let due_ms = due_ms(event.due, now);
            let waits = nanos(due_ms) > now;
            let is_full = scheduled.map(|scheduled| waits && scheduled >= config.pending_max);
            let refusal = refusal(event, config, nanos(due_ms).max(now));
            let is_right = match result {
                Published::Accepted { due_ms: told, .. } => {
                    refusal.is_none() && is_full != Some(true) && *told == due_ms
                }
                Published::Refused(Refusal::TooManyPending { .. } | Refusal::TooManyStaged) => {
                    waits && is_full != Some(false)
                }
                // `logs` checks the ids that transactions hold.
                Published::Duplicate { .. }
                | Published::Refused(Refusal::TooManyIds { .. } | Refusal::IdInTransaction) => true,
                Published::KeyMoved => false,
                Published::Refused(Refusal::NameTooLong { .. }) => {
                    matches!(refusal, Some(Refusal::NameTooLong { .. }))
                }
                Published::Refused(told) => refusal.as_ref() == Some(told),
            };
            if !is_right {
                let what = format!(
                    "expected event {:?}, due at {due_ms} ms, to be refused exactly if it breaks a limit (it breaks {refusal:?}, with {scheduled:?} of at most {} events scheduled), but the result is {result:?}",
                    event.name, config.pending_max
                );
                return Err(Broken::new("RefusalJustified", what));
            }
            if let Published::Accepted { offset, .. } = result {
                scheduled = scheduled.map(|scheduled| scheduled + u64::from(waits));
                if event.allow_duplicate {
                    // A replacement takes over the id.
                    let holders =
                        self.events.values_mut().filter(|known| known.holds.as_ref() == Some(&event.name));
                    holders.for_each(|known| known.holds = None);
                }
                let holds = (!event.allow_duplicate && event.expires.is_none()).then(|| event.name.clone());
                let field_bytes = self.field_bytes.get(offset).copied().unwrap_or(0);
                let key = ordering_hash(ordering_key(event).as_bytes());
                self.events.insert(*offset, Accepted { key, bytes: event_bytes(event) + field_bytes, holds });
            }
        }
        Ok(())
    }

    /// Returns the events of a forward whose refusal repeats an earlier one.
    fn note_refused_forwards<'a>(&mut self, said: &'a Said) -> Vec<&'a EventName> {
        let (EventsCommand::Forward { source, events, .. }, Ok(EventsAnswer::Forwarded(results))) = said
        else {
            return Vec::new();
        };
        let mut repeats = Vec::new();
        for (sent, result) in events.iter().zip(results) {
            if let Some(Published::Refused(why)) = result {
                let position = (source.partition, source.group.clone(), sent.grant.seq);
                let earlier = self.refused_forwards.insert(position, why.clone());
                repeats.extend((earlier.as_ref() == Some(why)).then_some(&sent.event.name));
            }
        }
        repeats
    }

    pub(super) fn check(&mut self, change: &Change<'_>, compared: &mut Compared) -> Result<(), Broken> {
        let after = change.after;
        if let Some(before) = change.before {
            self.check_removed(before, change, compared)?;
            self.check_ids_held(before, change)?;
            check_ids(before, change, compared)?;
            check_kept(before, change)?;
            check_oldest_first(before, change)?;
        }
        let is_unsure = change.before.is_none();
        for row in after.rows.iter().filter(|row| row.ended || is_unsure) {
            self.events.entry(row.offset).and_modify(|event| event.holds = None);
        }
        Ok(())
    }

    /// Checks that each event that retention removed exceeded a bound.
    fn check_removed(
        &self,
        before: &Picture,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let after = change.after;
        let config = change.config;
        let now = change.step.now;
        let is_removed = |row: &&KeptView| after.row(row.seq).is_none() && !change.has_cancelled(row);
        let removed: Vec<&KeptView> = before.rows.iter().filter(is_removed).collect();
        let bytes = |row: &&KeptView| self.events.get(&row.offset).map_or(0, |event| event.bytes);
        let kept_bytes: u64 = after.rows.iter().map(|row| bytes(&row)).sum();
        // An event can be removed by the entry that makes it ready, and no listing shows its size.
        let newcomers = after.rows.iter().filter(|row| row.seq >= before.view.next_seq).count() as u64;
        let has_unseen = before.view.next_seq + newcomers < after.view.next_seq;
        let largest = if has_unseen { u64::MAX } else { removed.iter().map(bytes).max().unwrap_or_default() };
        // Finished events go first, while unfinished ones that exceed another bound still count.
        let is_stale = |row: &KeptView| {
            let is_ordered = change.said().any(|(command, _)| {
                matches!(command, EventsCommand::Retain { age, below, .. }
                    if is_old(row, *age, now) || row.seq < below.unwrap_or_default())
            });
            is_ordered || has_aged(row, change) || row.seq < change.floor
        };
        let old: u64 = removed.iter().filter(|row| is_stale(row)).map(bytes).sum();
        let is_big =
            |most: Option<u64>| most.is_some_and(|most| (kept_bytes + old).saturating_add(largest) > most);
        let ended = after.rows.iter().filter(|row| row.ended);
        for row in &removed {
            compared.retention += 1;
            let is_ordered = change.said().any(|(command, _)| match command {
                EventsCommand::Retain { bytes, .. } => is_big(*bytes),
                EventsCommand::Carry { ended, .. } => ended.contains(&row.seq),
                _ => false,
            });
            let is_obsolete = change.effects().any(
                |effect| matches!(effect, Effect::Compacted { obsolete, .. } if obsolete.contains(&row.seq)),
            );
            let is_oldest = change.acts.len() > 1
                || ended.clone().all(|other| other.seq > row.seq || !is_ended(before, other));
            let is_surplus = ended.clone().count() as u64 >= config.retention.number()
                && is_oldest
                && !is_held(row, change);
            if !(is_ordered || is_surplus || is_obsolete || is_stale(row) || is_big(config.retain_bytes)) {
                let what = format!(
                    "expected event {} (ready at {}) to be retained, but it was removed at time {now}, leaving {} finished events and {kept_bytes} bytes under {config:?}",
                    row.seq,
                    row.at,
                    ended.count()
                );
                return Err(Broken::new("RetentionHolds", what));
            }
        }
        Ok(())
    }

    /// Checks that an unfinished event keeps its message id, however old it is.
    fn check_ids_held(&self, before: &Picture, change: &Change<'_>) -> Result<(), Broken> {
        let events = change.said().flat_map(published);
        let events = events
            .filter(|(event, result)| !event.allow_duplicate && matches!(result, Published::Accepted { .. }));
        let admitted = change.effects().filter_map(|effect| match effect {
            Effect::Admitted { arrival, .. } if !arrival.shares_name => arrival.name.as_ref(),
            _ => None,
        });
        for name in events.map(|(event, _)| &event.name).chain(admitted) {
            let holds = |row: &&KeptView| {
                self.events.get(&row.offset).is_some_and(|known| known.holds.as_ref() == Some(name))
                    && change.after.row(row.seq).is_some_and(|row| !row.ended)
            };
            if let Some(row) = before.rows.iter().find(holds) {
                let what = format!(
                    "expected message id {name:?} to be a duplicate of the unfinished event {}, but it was accepted again",
                    row.offset
                );
                return Err(Broken::new("DedupHolds", what));
            }
        }
        Ok(())
    }
}

/// Checks that a command which applies retention leaves no event that it should have removed.
fn check_kept(before: &Picture, change: &Change<'_>) -> Result<(), Broken> {
    let after = change.after;
    let config = change.config;
    let retains = |act: &Act| match act.said() {
        Some((EventsCommand::Publish { .. } | EventsCommand::Settle { .. }, Ok(_))) => true,
        Some((EventsCommand::Open { .. }, Ok(_))) => before.view.config != *config,
        _ => act.effects().iter().any(|effect| matches!(effect, Effect::Retained)),
    };
    if !change.acts.last().is_some_and(retains) {
        return Ok(());
    }
    let mut ended = after.rows.iter().filter(|row| row.ended);
    let is_big = config.retain_bytes.is_some_and(|most| after.view.kept_bytes > most);
    let surplus = ended.clone().nth(config.retention.number() as usize);
    let surplus = surplus.filter(|_| ended.clone().next().is_some_and(|oldest| !is_held(oldest, change)));
    let oldest = if is_first_unprotected(change) { after.rows.first() } else { ended.next() };
    let exceeds = |row: &&KeptView| is_big || row.seq < change.floor || has_aged(row, change);
    match surplus.or(oldest.filter(exceeds)) {
        None => Ok(()),
        Some(row) => {
            let what = format!(
                "expected retention to apply {config:?} at time {}, but event {} (ready at {}) remains among {} events of {} bytes",
                change.step.now, row.seq, row.at, after.view.kept, after.view.kept_bytes
            );
            Err(Broken::new("RetentionHolds", what))
        }
    }
}

/// Checks that retention removes no event of a log while an older one could go.
fn check_oldest_first(before: &Picture, change: &Change<'_>) -> Result<(), Broken> {
    let is_log = change.config.retention == Retention::Log;
    let compacts = change.effects().any(|effect| matches!(effect, Effect::Compacted { .. }))
        || change.said().any(|(command, _)| matches!(command, EventsCommand::Carry { .. }));
    let first = change.after.rows.first().filter(|_| is_log && !compacts && is_first_unprotected(change));
    let Some(first) = first else { return Ok(()) };
    let mut later = before.rows.iter().filter(|row| row.seq > first.seq);
    let Some(row) = later.find(|row| change.after.row(row.seq).is_none() && !change.has_cancelled(row))
    else {
        return Ok(());
    };
    let what =
        format!("expected a log to remove event {} before event {}, but it remains", first.seq, row.seq);
    Err(Broken::new("RetentionHolds", what))
}

fn is_held(row: &KeptView, change: &Change<'_>) -> bool {
    change.held_from.is_some_and(|from| row.seq >= from)
}

/// Returns true if retention may remove the first event even if it is not settled.
fn is_first_unprotected(change: &Change<'_>) -> bool {
    let is_log = change.config.retention == Retention::Log;
    let mut groups = change.after.view.groups.iter().zip(&change.after.states);
    let lets_go = |(group, states): (&GroupView, &Vec<DeliveryState>)| {
        states.first() == Some(&DeliveryState::Skipped) || is_log && group.options.mode == Mode::Kafka
    };
    change.config.expires_unsettled || groups.all(lets_go)
}

/// Checks the table of message ids after an entry with one `Publish`.
fn check_ids(before: &Picture, change: &Change<'_>, compared: &mut Compared) -> Result<(), Broken> {
    let [act] = change.acts else { return Ok(()) };
    let Some((EventsCommand::Publish { events, .. }, Ok(EventsAnswer::Published(results)))) = act.said()
    else {
        return Ok(());
    };
    let config = change.config;
    let step = change.step;
    let ids = (before.view.ids, change.after.view.ids);
    let is_refused =
        results.iter().any(|result| matches!(result, Published::Refused(Refusal::TooManyIds { .. })));
    let limit =
        |scheduled: u64| config.dedup_ids_max.saturating_add(if config.strict { 0 } else { scheduled });
    let is_crowded = ids.0 + events.len() as u64 > limit(before.view.scheduled);
    if !is_crowded && !is_refused {
        return Ok(());
    }
    compared.retention += 1;
    let was = past(change.topic, step.ask_before);
    let is = past(change.topic, step.ask);
    let is_kept = |(offset, _): &&(u64, PastName)| is.iter().any(|(other, _)| other == offset);
    let is_early = |(_, id): &&(u64, PastName)| {
        id.accepted_at.as_nanos().saturating_add(config.dedup_window.as_nanos()) > step.now
    };
    // Under schema 4, ids whose window has passed may go before an older one whose window has not.
    let counts_order = |id: &&(u64, PastName)| is_early(id) || !step.schema.has(Feature::SafeDefaults);
    let passed_over = was.iter().skip_while(|id| !is_kept(id));
    let evicted: Vec<_> = passed_over.filter(|id| !is_kept(id)).filter(counts_order).collect();
    let early = was.iter().filter(|id| !is_kept(id)).filter(is_early).count() as u64;
    let room_needed = (ids.0 + events.len() as u64).saturating_sub(limit(before.view.scheduled));
    // A replacement takes over an id, whatever its age.
    let replaces = events.iter().any(|event| event.allow_duplicate);
    let allowed_early = if config.strict { 0 } else { room_needed };
    let expected = if ids.1 > limit(change.after.view.scheduled).max(ids.0) {
        "to stay within its limit"
    } else if !evicted.is_empty() && !replaces {
        "to evict its oldest ids first"
    } else if early > allowed_early && !replaces {
        "to evict no more ids within their window than its limit requires"
    } else if is_refused && (!is_crowded || !config.strict && was.iter().any(|id| is_kept(&id))) {
        "to refuse an event only if it is full and cannot evict an id"
    } else {
        return Ok(());
    };
    let offsets = |ids: &[(u64, PastName)]| ids.iter().map(|(offset, _)| *offset).collect::<Vec<_>>();
    let what = format!(
        "expected the table of message ids {expected}, but it went from {} to {} of at most {} ids, and its finished events from {:?} to {:?}, for the results {results:?}",
        ids.0,
        ids.1,
        config.dedup_ids_max,
        offsets(&was),
        offsets(&is)
    );
    Err(Broken::new("RetentionHolds", what))
}

fn past(topic: &PartitionName, ask: Ask<'_>) -> Vec<(u64, PastName)> {
    match ask(EventsQuery::Past { topic: topic.clone(), after: None }) {
        EventsView::Past { rows, .. } => rows,
        _ => Vec::new(),
    }
}

/// Returns the offset of a command's event with this index, if it was accepted.
pub(super) fn accepted_offset(said: &Said, item: usize) -> Option<u64> {
    let result = match said.1.as_ref().ok()? {
        EventsAnswer::Published(results) | EventsAnswer::Occurred { published: results, .. } => {
            results.get(item)?
        }
        EventsAnswer::Forwarded(results) => results.get(item)?.as_ref()?,
        _ => return None,
    };
    if let Published::Accepted { offset, .. } = result { Some(*offset) } else { None }
}

/// Returns the events of a command with their results.
fn published((command, answer): &Said) -> Vec<(&NewEvent, &Published)> {
    answer.as_ref().map_or(Vec::new(), |answer| results(command, answer))
}

/// Returns the refusal that an event earns by itself, if it becomes ready at `ready`.
pub(in crate::oracle::event_fates) fn refusal(
    event: &NewEvent,
    config: &TopicConfig,
    ready: u64,
) -> Option<Refusal> {
    let exceeds = |len: usize, max: u32| len > max as usize;
    let expires_first = match event.expires {
        Some(Expires::At(at)) => nanos(at) <= ready,
        Some(Expires::After(useful)) => useful == 0 && ready.is_multiple_of(MILLISECOND),
        None => false,
    };
    if event.name.message_id.is_empty() {
        Some(Refusal::NoMessageId)
    } else if exceeds(event.name.message_id.len(), MESSAGE_ID_BYTES_MAX)
        || exceeds(event.name.partition_key.len().max(event.ordering_key.len()), KEY_BYTES_MAX)
    {
        Some(Refusal::NameTooLong { what: String::new(), max: 0 })
    } else if exceeds(event.payload.0.len(), config.payload_bytes_max) {
        Some(Refusal::PayloadTooLong { max: config.payload_bytes_max })
    } else if exceeds(meta_bytes(event), META_BYTES_MAX) {
        Some(Refusal::MetaTooLong { max: META_BYTES_MAX })
    } else {
        expires_first.then_some(Refusal::ExpiresTooEarly)
    }
}

/// Returns the size of an event without its optional fields.
pub(in crate::oracle::event_fates) fn event_bytes(event: &NewEvent) -> u64 {
    (event.payload.0.len() + meta_bytes(event)) as u64
}

fn meta_bytes(event: &NewEvent) -> usize {
    event.meta.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// A log counts from a record's timestamp, but keeps one that arrives too old for five minutes.
fn has_aged(row: &KeptView, change: &Change<'_>) -> bool {
    let now = change.step.now;
    let is_log = change.config.retention == Retention::Log;
    let timestamp = if is_log { change.history().timestamps.get(&row.offset) } else { None };
    match change.config.retain_age.zip(timestamp) {
        Some((age, timestamp)) => {
            timestamp.saturating_add(age.as_nanos()) <= now
                && is_old(row, Some(age.min(Nanos::from_secs(300))), now)
        }
        None => is_old(row, change.config.retain_age, now),
    }
}

fn is_old(row: &KeptView, age: Option<Nanos>, now: u64) -> bool {
    age.is_some_and(|age| row.at.as_nanos().saturating_add(age.as_nanos()) <= now)
}

fn is_ended(picture: &Picture, row: &KeptView) -> bool {
    picture.row(row.seq).is_some_and(|row| row.ended)
}

#[cfg(test)]
mod tests {
    use chronon_core::types::Blob;
    use chronon_db::events::{
        Due, EventName, EventsAnswer, EventsCommand, NewEvent, Published, Refusal, TopicConfig,
    };

    use super::{Compared, Limits};

    /// Returns true if the oracle accepts this result of an event for a topic with room for two.
    fn accepts(scheduled: u64, result: Published) -> bool {
        let event = NewEvent {
            name: EventName { partition_key: String::new(), message_id: "a".to_owned() },
            ordering_key: String::new(),
            due: Due::At(500),
            expires: None,
            payload: Blob::from(Vec::new()),
            meta: Vec::new(),
            allow_duplicate: false,
        };
        let command = EventsCommand::Publish { topic: "orders".into(), events: vec![event] };
        let said = (command, Ok(EventsAnswer::Published(vec![result])));
        let config = TopicConfig { pending_max: 2, ..TopicConfig::default() };
        Limits::default().command(&said, (&config, Some(scheduled)), 0, &mut Compared::default()).is_ok()
    }

    #[test]
    fn a_refusal_below_the_limit_and_an_admission_above_it_are_reported() {
        let accepted = || Published::Accepted { offset: 0, due_ms: 500 };
        let refused = || Published::Refused(Refusal::TooManyPending { max: 2 });
        assert_eq!([accepts(1, accepted()), accepts(2, refused())], [true, true]);
        assert_eq!([accepts(1, refused()), accepts(2, accepted())], [false, false]);
    }
}
