//! Checks that the parent of a split passes on exactly the events whose keys it has given away.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Hash;
use chronon_db::events::{
    EventName, EventStatus, EventsAnswer, EventsCommand, EventsQuery, EventsState, EventsView, JobOptions,
    KeyHalf, MovedEvent, NameHash, NewEvent, Published,
};
use chronon_db::model::PartitionName;

use super::Compared;
use super::arrivals::{IdUse, results};
use super::broken::Broken;
use super::topic::{Topic, ordering_key};
use crate::oracle::decode::events::JobFields;

/// Checks the results of a command against its topic's fences, before the model records them.
pub(super) fn check(
    topics: &SortedMap<PartitionName, Topic>,
    (command, answer): (&EventsCommand, &EventsAnswer),
    (is_replacement, fields): (bool, &JobFields),
    now: u64,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let (EventsCommand::Publish { topic, .. } | EventsCommand::Forward { topic, .. }) = command else {
        return Ok(());
    };
    let Some(topic) = topics.get(topic) else { return Ok(()) };
    // A forward has no result for an event that has arrived before.
    let has_result =
        |item: &u32| !matches!(answer, EventsAnswer::Forwarded(all) if all[*item as usize].is_none());
    let mut ids_max = topic.crowding.ids_max();
    for (published, item) in results(command, answer).into_iter().zip((0..).filter(has_result)) {
        // An earlier event of the command may have evicted the id.
        let may_be_evicted =
            !topic.config.strict && ids_max > topic.config.dedup_ids_max.max(topic.crowding.ids_max());
        let is_fenced = fields.is_foreign(item) || is_behind_fence(topic, published.0, fields.get(item));
        let has_moved = is_fenced && *published.1 == Published::KeyMoved;
        if !(may_be_evicted && has_moved) {
            check_event(topic, published, (is_fenced, is_replacement), now, compared)?;
        }
        ids_max += u64::from(matches!(published.1, Published::Accepted { .. }));
    }
    Ok(())
}

/// Returns true if a split has moved the event's key to a child.
pub(super) fn is_behind_fence(topic: &Topic, event: &NewEvent, job: Option<&JobOptions>) -> bool {
    topic.fences.iter().any(|half| contains(*half, event, job))
}

/// Checks the result for one event that was routed to the topic by its key.
pub(super) fn check_event(
    topic: &Topic,
    (event, result): (&NewEvent, &Published),
    (is_fenced, is_replacement): (bool, bool),
    now: u64,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let id_use = || topic.id_use(&event.name, now);
    compared.dedup += u64::from(is_fenced);
    let (invariant, expected) = match result {
        // A replacement stays with the earlier events of its id.
        Published::Accepted { .. } if is_fenced && (!is_replacement || id_use() == IdUse::Free) => {
            ("DedupHolds", "to go to the child that has its key")
        }
        Published::KeyMoved if !is_fenced => ("KeyOrder", "to stay, because no split has moved its key"),
        Published::KeyMoved if !event.allow_duplicate && id_use() == IdUse::Held => {
            ("DedupHolds", "to be a duplicate of an event from before the split")
        }
        _ => return Ok(()),
    };
    let what = format!("expected event {:?} {expected}, but the result is {result:?}", event.name);
    Err(Broken::new(invariant, what))
}

/// Checks that a parent does not tell brokers to stop asking while it has an event from before its split.
pub(super) fn audit(
    topics: &SortedMap<PartitionName, Topic>,
    state: &EventsState,
    compared: &mut Compared,
) -> Result<(), Broken> {
    for (name, topic) in topics.iter() {
        let Some(below) = topic.fenced_below else { continue };
        let is_scheduled = |event: &EventName, offset| {
            let named = state.view(&EventsQuery::Named { topic: name.clone(), event: event.clone() });
            matches!(named, EventsView::Named(named) if named.events.iter().any(|report| {
                report.view.offset == offset && report.statuses.event == EventStatus::Scheduled
            }))
        };
        let mut older = topic.names.iter().filter(|(_, known)| known.offset < below);
        let Some((event, _)) = older.find(|(event, known)| is_scheduled(event, known.offset)) else {
            continue;
        };
        compared.dedup += 1;
        let events = vec![MovedEvent { name: NameHash::of(event), grant: None }];
        let answer = state.view(&EventsQuery::MayKnow { topic: name.clone(), source: None, events });
        if answer != (EventsView::MayKnow { events: vec![true], holds_moved_ids: true }) {
            let what = format!(
                "expected the parent of a split to report the scheduled {event:?}, but it says {answer:?}"
            );
            return Err(Broken::new("DedupHolds", what));
        }
    }
    Ok(())
}

fn contains(half: KeyHalf, event: &NewEvent, job: Option<&JobOptions>) -> bool {
    let has_key = !event.ordering_key.is_empty() || !event.name.partition_key.is_empty();
    // A flow moves as a whole, and with every split.
    let flow = job.map(|job| job.flow.as_str()).filter(|flow| !has_key && !flow.is_empty());
    let byte =
        Hash::of(flow.unwrap_or(ordering_key(event)).as_bytes()).as_bytes()[30 + usize::from(half.bit / 8)];
    (half.moves_keys || !has_key) && byte & (1 << (half.bit % 8)) != 0
}
