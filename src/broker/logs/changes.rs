//! Passes a record that cancels or moves another on to the partition that has its id.
//!
//! A client chooses a record's partition by its key. That choice changes when the topic grows, and differs
//! between clients.
//!
//! A change travels with its batch's command, so the producer's sequence numbers cover it. The broker answers only
//! after it has passed the change on. It does so for a retry too, because the first attempt may have broken off.

use std::sync::Arc;

use chronon_db::events::{MovedEvent, NameHash, RecordChange, answer, command, query, view};

use crate::api::{LogError, Partition, Refused};
use crate::records::ProducedBatch;
use crate::report::Report;
use crate::task::{Context, Step};
use crate::topics;
use crate::units::u32_of;

/// Makes the changes whose ids `own` does not have, in the other partitions of its topic.
///
/// A client that has the right partition so depends on no other.
pub(super) fn change_elsewhere(cx: &mut Context<'_>, own: &Partition, changes: &[&RecordChange]) -> Step<()> {
    let pages = Vec::from_iter(changes.chunks(PAGE_CHANGES));
    cx.each(&pages, |cx, page| change_page(cx, own, page)).map(drop)
}

fn change_page(cx: &mut Context<'_>, own: &Partition, changes: &[&RecordChange]) -> Step<()> {
    let known = find_ids(cx, std::slice::from_ref(own), changes)?;
    let strays = select(changes, |index| !known[0][index]);
    if strays.is_empty() {
        return Ok(());
    }
    // The cached topic may lack the children of a split.
    let topic = topics::existing(cx, &own.topic.name)?;
    if topic.topic.number != own.topic.topic.number {
        return Ok(());
    }
    let mut others = cx.placement().partitions(&topic);
    others.retain(|other| other.id != own.id);
    let known = find_ids(cx, &others, &strays)?;
    let holders = Vec::from_iter(others.iter().zip(known.iter()).filter(|(_, known)| known.contains(&true)));
    cx.each(&holders, |cx, (holder, known)| change_in(cx, holder, &select(&strays, |index| known[index])))
        .map(drop)
}

/// Returns for each partition and each change whether the partition has the id.
fn find_ids(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    changes: &[&RecordChange],
) -> Step<Arc<Vec<Vec<bool>>>> {
    let name = |change: &&RecordChange| MovedEvent { name: NameHash::of(&change.event), grant: None };
    let query = |partition: &Partition| query::MayKnow {
        topic: partition.name(),
        source: None,
        events: changes.iter().map(name).collect(),
    };
    let views = topics::ask_all(cx, partitions, query)?;
    cx.each(&views, |_, view| match view {
        Some(view::MayKnow { events, .. }) if events.len() == changes.len() => Ok(events.clone()),
        // The topic is being deleted.
        None => Ok(vec![false; changes.len()]),
        Some(other) => Err(Refused::unexpected(other).into()),
    })
}

/// Appends a batch that has only these changes, so that one command makes them all.
fn change_in(cx: &mut Context<'_>, holder: &Partition, changes: &[&RecordChange]) -> Step<()> {
    let carrier = cx.once(|_| Arc::new(ProducedBatch::carrying(changes)))?;
    let numbered = carrier.changes().expect("the broker has made the batch");
    let append = || command::Append {
        changes: numbered.clone(),
        log: topics::log_id(holder),
        transaction: None,
        batches: vec![carrier.batch.clone()],
    };
    let answer::Appended { results, misses: missed } =
        topics::log_command(cx, std::slice::from_ref(holder), append)?;
    if let Some(error) = results.into_iter().find_map(Result::err) {
        return Err(Refused::Unavailable(LogError::from(error).to_string()).into());
    }
    report_missed(cx, holder, &select(changes, |index| missed.contains(&u32_of(index))))
}

fn report_missed(cx: &mut Context<'_>, partition: &Partition, missed: &[&RecordChange]) -> Step<()> {
    let Some(first) = missed.first() else { return Ok(()) };
    cx.report(Report::ChangesMissed {
        topic: partition.topic.name.clone(),
        count: missed.len(),
        first_id: first.event.message_id.clone(),
    })
}

fn select<'a>(changes: &[&'a RecordChange], is_wanted: impl Fn(usize) -> bool) -> Vec<&'a RecordChange> {
    (0..changes.len()).filter(|index| is_wanted(*index)).map(|index| changes[index]).collect()
}

/// The ids of one query.
const PAGE_CHANGES: usize = 1024;
