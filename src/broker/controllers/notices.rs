//! Publishes the notices of dead letters and paused endpoints to the failure topics of their consumer groups.
//!
//! A partition queues a notice in the same log entry as the failure, and keeps it until a command says that it is
//! published. The notice's message id is the same in each try, so a crash in between publishes it once.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::events::{EventData, NoticePage, Published, Refusal, TopicConfig, command, query};

use crate::api::{Partition, Refused, error_text};
use crate::notices::{self, Row};
use crate::report::Report;
use crate::task::{Catch, Context, Next, Step};
use crate::topics;
use crate::units::usize_of;

/// The failure topics that refuse notices in the log, by the source's partition number and their name.
type Pauses = SortedMap<(u32, String), Pause>;

/// Each refused try costs a write, so the pauses between them double.
#[derive(Clone)]
struct Pause {
    refused_since: Duration,
    until: Duration,
    /// The limits that have refused the notices. A change ends the pause.
    config: TopicConfig,
}

#[derive(Clone)]
enum Outcome {
    /// At least one notice has left its partition.
    Published,
    Paused(Box<Pause>),
}

/// Publishes the notices of one group while this node leads it.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    cx.repeat((0, false, Pauses::new()), |cx, (after, has_published, pauses)| {
        if *after == 0 && !std::mem::take(has_published) {
            cx.sleep(cx.config().timeouts.reconcile * 2)?;
            let now = cx.now()?;
            pauses.retain(|_, pause| now < pause.until + PAUSE_MAX);
        }
        let page = if cx.leads(group)? {
            cx.attempt(ACTION, |cx| next_page(cx, group, *after))?.flatten()
        } else {
            None
        };
        *after = page.as_ref().map_or(0, |page| page.partition_number);
        if let Some(page) = page {
            *has_published |= cx.attempt(ACTION, |cx| publish_page(cx, group, &page, pauses))? == Some(true);
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

fn next_page(cx: &mut Context<'_>, group: GroupId, after: u32) -> Step<Option<NoticePage>> {
    topics::ask_group(cx, group, Freshness::Stale, query::Notices { after }).map(Arc::unwrap_or_clone)
}

/// Returns true if it has published any notice.
fn publish_page(cx: &mut Context<'_>, group: GroupId, page: &NoticePage, pauses: &mut Pauses) -> Step<bool> {
    let known = topics::find(cx, &page.log.topic.topic)?.filter(|known| known.topic.number == page.log.id);
    let Some(source) = known.and_then(|known| cx.placement().partition_in(&known, group, &page.log.topic))
    else {
        return Ok(false);
    };
    let by_target: Vec<&[Row]> = page.rows.chunk_by(|one, next| one.1.target == next.1.target).collect();
    let key_of = |rows: &[Row]| (page.partition_number, rows[0].1.target.clone());
    let outcomes = cx.each(&by_target, |cx, rows| {
        let report = match publish(cx, &source, rows, pauses.get(&key_of(rows))).catch()? {
            Ok(outcome) => return Ok(Some(outcome)),
            Err(error @ (Refused::NotFound(_) | Refused::Invalid(_))) => {
                Report::NoticesWait { topic: rows[0].1.target.clone(), error }
            }
            Err(error) => Report::Retrying { action: ACTION, error },
        };
        cx.report(report).map(|()| None)
    })?;
    for (rows, outcome) in by_target.iter().zip(outcomes.iter()) {
        match outcome {
            Some(Outcome::Published) => _ = pauses.remove(&key_of(rows)),
            Some(Outcome::Paused(pause)) => _ = pauses.insert(key_of(rows), Pause::clone(pause)),
            None => {}
        }
    }
    Ok(outcomes.iter().any(|outcome| matches!(outcome, Some(Outcome::Published))))
}

/// Publishes notices that have one failure topic, and removes those that it takes from their partition.
fn publish(cx: &mut Context<'_>, source: &Partition, rows: &[Row], pause: Option<&Pause>) -> Step<Outcome> {
    let target = topics::existing(cx, &rows[0].1.target)?;
    let now = cx.now()?;
    let pause = pause.filter(|pause| pause.config == target.topic.config);
    if let Some(pause) = pause.filter(|pause| now < pause.until) {
        return Ok(Outcome::Paused(Box::new(pause.clone())));
    }
    let written = notices::write_all(cx, source, rows)?;
    let events = cx.once(|_| {
        Arc::new(Vec::from_iter(written.iter().map(|notice| notice.as_ref().map(notices::event_of))))
    })?;
    // A refusal in the log would cost a write at each try, until somebody raises the limit.
    let max = target.topic.config.payload_bytes_max;
    if events.iter().flatten().any(|event| event.payload.as_slice().len() > usize_of(max)) {
        return Err(refused(&target.name, &Refusal::PayloadTooLong { max }).into());
    }
    let mut batches: SortedMap<i32, (Partition, Vec<u64>, Vec<EventData>)> = SortedMap::new();
    for ((number, ..), event) in rows.iter().zip(events.iter()) {
        let Some(event) = event else { continue };
        let partition = cx.placement().partition_for(&target, event);
        let (_, numbers, events) =
            batches.entry(partition.id).or_insert_with(|| (partition, Vec::new(), Vec::new()));
        numbers.push(*number);
        events.push(event.clone());
    }
    let refusals = cx.each(&Vec::from_iter(batches.into_values()), |cx, (partition, numbers, events)| {
        let receipts = topics::publish_all(cx, partition, events.clone())?;
        assert_eq!(receipts.len(), numbers.len(), "each event has a receipt");
        let refusals = numbers.iter().zip(receipts).filter_map(|(number, receipt)| match receipt.published {
            Published::Refused(refusal) => Some((*number, refusal)),
            Published::Accepted { .. } | Published::Duplicate { .. } => None,
            Published::KeyMoved => unreachable!("no receipt has a moved key"),
        });
        Ok(Vec::from_iter(refusals))
    })?;
    let refusals: SortedMap<u64, Refusal> = refusals.iter().flatten().cloned().collect();
    if let Some(refusal) = refusals.values().next() {
        cx.report(Report::NoticesWait { topic: target.name.clone(), error: refused(&target.name, refusal) })?;
    }
    // A notice that stayed with the refused ones would be published again once its id is forgotten.
    let taken = Vec::from_iter(
        rows.iter().map(|(number, ..)| *number).filter(|number| !refusals.contains_key(number)),
    );
    if taken.is_empty() {
        let refused_since = pause.map_or(now, |pause| pause.refused_since);
        let until = now + now.saturating_sub(refused_since).min(PAUSE_MAX);
        return Ok(Outcome::Paused(Box::new(Pause {
            refused_since,
            until,
            config: target.topic.config.clone(),
        })));
    }
    topics::command(cx, source, &command::Noticed { topic: source.name(), numbers: taken })?;
    Ok(Outcome::Published)
}

fn refused(topic: &str, refusal: &Refusal) -> Refused {
    Refused::invalid(format!("topic {topic} refuses a notice: {}", error_text::of_refusal(refusal)))
}

const PAUSE_MAX: Duration = Duration::from_secs(60);
const ACTION: &str = "publish the notices of failures";
