//! Refuses an endpoint that would forward events back to their own topic, where they would multiply without end.

use chronon_core::collections::sorted::SortedSet;
use chronon_db::catalog::{Endpoint, TOPIC_SCHEME};

use crate::api::{Field, Refused};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::webhooks::endpoint_groups::stored_filter;

/// Follows the forwards from the endpoint's target on. An empty `filter` stands for that of its consumer group.
pub(super) fn refuse(
    cx: &mut Context<'_>,
    source: &str,
    endpoint: &Endpoint,
    filter: &[(String, String)],
) -> Step<()> {
    refuse_own_topic(source, &endpoint.target)?;
    let Some(target) = endpoint.topic() else { return Ok(()) };
    let filter = if filter.is_empty() {
        let known = topics::existing(cx, source)?;
        stored_filter(cx, &known, &endpoint.group())?.unwrap_or_default()
    } else {
        filter.to_vec()
    };
    let start = (vec![target.to_owned()], SortedSet::from_iter([target.to_owned()]));
    cx.repeat(start, |cx, (unvisited, reached)| {
        let Some(topic) = unvisited.pop() else { return Ok(Next::Done) };
        for next in targets(cx, &topic, &filter)? {
            if next == source {
                let why = format!(
                    "topic {target} forwards its events to topic {source}, directly or through other topics, so each \
                     event would circle without end; remove one of those endpoints, or choose another target"
                );
                return Err(Refused::invalid_field(Field::Target, why).into());
            }
            if reached.insert(next.clone()) {
                unvisited.push(next);
            }
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

pub(super) fn refuse_own_topic(source: &str, target: &str) -> Result<(), Refused> {
    if target.strip_prefix(TOPIC_SCHEME) != Some(source) {
        return Ok(());
    }
    let why = format!(
        "topic {source} cannot forward to itself, because each event would be repeated without end; choose another target"
    );
    Err(Refused::invalid_field(Field::Target, why))
}

/// Returns the topics to which `topic` may forward an event that has passed `filter`.
fn targets(cx: &mut Context<'_>, topic: &str, filter: &[(String, String)]) -> Step<Vec<String>> {
    let Some(known) = topics::find(cx, topic)? else { return Ok(Vec::new()) };
    let mut targets = Vec::new();
    for endpoint in &known.topic.endpoints {
        let Some(target) = endpoint.topic() else { continue };
        let is_passed_over = !filter.is_empty()
            && stored_filter(cx, &known, &endpoint.group())?.is_some_and(|other| contradict(filter, &other));
        if !is_passed_over {
            targets.push(target.to_owned());
        }
    }
    Ok(targets)
}

/// Returns true if no event passes both filters. A forward keeps the event's meta.
fn contradict(one: &[(String, String)], other: &[(String, String)]) -> bool {
    one.iter().any(|(key, value)| other.iter().any(|(other_key, wanted)| key == other_key && value != wanted))
}
