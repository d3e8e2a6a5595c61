//! The topics of a subscription or a claim: names, and prefixes that end in `*`.

use std::sync::Arc;

use chronon_core::collections::sorted::Order as _;
use chronon_db::events::{MemberId, NAME_BYTES_MAX};

use super::joining::{Join, Lookup, whole_topic_joins};
use crate::api::{Field, GroupRequest, KnownTopic, Refused};
use crate::task::{Context, Step};
use crate::topics;
use crate::units::usize_of;

/// Validates a set, and returns its topics as they are now. A name is treated as in a call for one
/// topic, while a pattern creates nothing and may match nothing.
pub(super) fn resolve(cx: &mut Context<'_>, set: &[String]) -> Step<Vec<Arc<KnownTopic>>> {
    check(set)?;
    let names: Vec<&String> = set.iter().filter(|entry| !entry.ends_with('*')).collect();
    let mut found = cx.each(&names, |cx, name| topics::get(cx, name))?.to_vec();
    if has_pattern(set) {
        found.extend(topics::list(cx)?.iter().filter(|known| matches_pattern(set, &known.name)).cloned());
    }
    found.order_by_key(|known| known.topic.number);
    found.dedup_by_key(|known| known.topic.number);
    check_count(found.len())?;
    Ok(found)
}

/// Returns a member of a consumer group in every partition of the topics.
pub(super) fn joins(
    cx: &mut Context<'_>,
    topics: &[Arc<KnownTopic>],
    (group, wanted): (&str, &GroupRequest),
    member: MemberId,
    lookup: Lookup,
) -> Step<Vec<Join>> {
    Ok(cx.each(topics, |cx, topic| whole_topic_joins(cx, topic, (group, wanted), member, lookup))?.concat())
}

pub(super) fn has_pattern(set: &[String]) -> bool {
    set.iter().any(|entry| entry.ends_with('*'))
}

pub(super) fn matches_pattern(set: &[String], topic: &str) -> bool {
    set.iter().filter_map(|entry| entry.strip_suffix('*')).any(|prefix| topic.starts_with(prefix))
}

pub(super) fn check_count(topics: usize) -> Result<(), Refused> {
    if topics <= TOPICS_MAX {
        return Ok(());
    }
    Err(Refused::invalid_field(
        Field::Topics,
        format!("{topics} topics match; the limit is {TOPICS_MAX}, so use a longer prefix"),
    ))
}

pub(super) fn check(set: &[String]) -> Result<(), Refused> {
    if !(1..=ENTRIES_MAX).contains(&set.len()) {
        return Err(Refused::invalid_field(
            Field::Topics,
            format!("{} topics are given; give 1 to {ENTRIES_MAX}", set.len()),
        ));
    }
    let is_valid = |entry: &&String| {
        let fixed = entry.strip_suffix('*').unwrap_or(entry);
        !entry.is_empty() && fixed.len() <= usize_of(NAME_BYTES_MAX) && !fixed.contains('*')
    };
    set.iter().find(|entry| !is_valid(entry)).map_or(Ok(()), |entry| {
        Err(Refused::invalid_field(Field::Topics, format!(
            "topic \"{entry:.255}\" must be a name of 1 to {NAME_BYTES_MAX} bytes, or a prefix followed by one `*`"
        )))
    })
}

/// The names and patterns of one call.
const ENTRIES_MAX: usize = 64;
/// The topics that they may match.
const TOPICS_MAX: usize = 256;
