//! Checks that the parent of a split passes on exactly the events whose keys it has given away.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::events::{EventsAnswer, EventsCommand, ExtendedCommand, KeyHalf, NewEvent, Published};
use chronon_core::model::PublishOutcome;
use chronon_core::types::Hash;

use super::Compared;
use super::broken::Broken;
use super::topic::{Topic, ordering_key};

/// Checks the results of a command against its topic's fences, before the model records them.
pub(super) fn check(
    topics: &SortedMap<String, Topic>,
    (command, answer): (&EventsCommand, &EventsAnswer),
    extended: Option<&ExtendedCommand>,
    now: u64,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let (topic, results): (_, Vec<(&NewEvent, &Published)>) = match (command, answer) {
        (EventsCommand::Publish { topic, events }, EventsAnswer::Published(results)) => {
            (topic, events.iter().zip(results).collect())
        }
        (EventsCommand::Forward { topic, events, .. }, EventsAnswer::Forwarded(results)) => (
            topic,
            events
                .iter()
                .zip(results)
                .filter_map(|(sent, result)| Some((&sent.event, result.as_ref()?)))
                .collect(),
        ),
        _ => return Ok(()),
    };
    let Some(topic) = topics.get(topic) else { return Ok(()) };
    for (event, result) in results {
        let is_fenced = topic.fences.iter().any(|half| contains(*half, event));
        let known = topic.names.get(&event.name);
        // A replacement stays with the earlier events of its id.
        let may_stay = extended.is_some() && (known.is_some() || topic.unsure.contains(&event.name));
        let is_duplicate = !event.allow_duplicate && known.is_some_and(|known| topic.remembers(known, now));
        compared.dedup += u64::from(is_fenced);
        let (invariant, expected) = match result {
            Published::Accepted { .. } if is_fenced && !may_stay => {
                ("DedupHolds", "to go to the child that has its key")
            }
            _ if PublishOutcome::from(result) == PublishOutcome::KeyMoved && !is_fenced => {
                ("KeyOrder", "to stay, because no split has moved its key")
            }
            _ if PublishOutcome::from(result) == PublishOutcome::KeyMoved && is_duplicate => {
                ("DedupHolds", "to be a duplicate of an event from before the split")
            }
            _ => continue,
        };
        return Err(Broken::new(
            invariant,
            format!("expected event {:?} {expected}, but the result is {result:?}", event.name),
        ));
    }
    Ok(())
}

fn contains(half: KeyHalf, event: &NewEvent) -> bool {
    let has_key = !event.ordering_key.is_empty() || !event.name.partition_key.is_empty();
    let byte = Hash::of(ordering_key(event).as_bytes()).as_bytes()[30 + usize::from(half.bit / 8)];
    (half.moves_keys || !has_key) && byte & (1 << (half.bit % 8)) != 0
}
