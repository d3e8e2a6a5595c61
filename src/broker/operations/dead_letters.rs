//! Lists, redrives and discards the dead letters of a consumer group.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::events::{BATCH_MAX, DeadView, EventsAnswer, EventsCommand, EventsQuery, EventsView};

use super::page::{Found, PageSize, ROWS_MAX, row_limit};
use crate::api::internal::{
    CallId, GetDead, KnownTopic, Letter, ListDead, Page, Partition, Refused, Resolution, ResolveDead,
};
use crate::task::{Catch, Context, Next, Step, Value};
use crate::topics;
use crate::topics::Outage;
use crate::units::usize_of;

/// A position in the dead letters of a topic: the index of a partition, and a sequence number.
type Cursor = (usize, u64);

pub(crate) fn list(cx: &mut Context<'_>, call: CallId, request: &ListDead) -> Step<Page<Letter>> {
    let ListDead { topic, group, limit, page } = request;
    let limit = row_limit(cx, *limit, ROWS_MAX);
    let first = read_page(page)?;
    let known = topics::existing(cx, topic)?;
    let partitions = cx.placement().partitions(&known);
    let (index, seq) = first.map_or((0, 0), |(id, seq)| {
        (partitions.iter().position(|partition| partition.id == id).unwrap_or(partitions.len()), seq)
    });
    let outage = Outage::left_out(cx, call, &partitions)?;
    let start =
        (0, if partitions.get(index).is_some_and(|partition| outage.spares(partition)) { seq } else { 0 });
    let partitions = outage.spared(&partitions[index..]);
    let state = (PageSize::default(), String::new());
    let ((_, next), rows) =
        scan(cx, (&partitions, group), start, state, |cx, partition, dead, (size, next), rows| {
            let room = limit - rows.len();
            let (grown, letters) = cx.collect(*size, |cx, size, letters| {
                let Some(row) = dead.get(letters.len()).filter(|_| letters.len() < room) else {
                    return Ok(Next::Done);
                };
                let Some(event) = size.add(cx, call, found(partition, row), row.letter.why.len())? else {
                    return Ok(Next::Done);
                };
                letters.push(Letter { event, seq: row.seq, letter: row.letter.clone() });
                Ok(Next::Again)
            })?;
            *size = grown;
            rows.extend(letters.iter().cloned());
            *next = dead
                .get(letters.len())
                .map(|row| format!("{}:{}", partition.id, row.seq))
                .unwrap_or_default();
            Ok(Next::again_if(next.is_empty()))
        })?;
    Ok(Page { rows: rows.to_vec(), next })
}

pub(crate) fn get(
    cx: &mut Context<'_>,
    call: CallId,
    GetDead { topic, group, letter }: &GetDead,
) -> Step<Letter> {
    let known = topics::existing(cx, topic)?;
    let partition = partition_of(cx, &known, letter.partition_id)?;
    let view = page(cx, &partition, group, letter.seq)?;
    let EventsView::Dead(dead) = &*view else { return Err(Refused::no_group(group).into()) };
    let row = dead.first().filter(|row| row.seq == letter.seq).ok_or_else(|| {
        Refused::NotFound(format!(
            "consumer group {group} has no dead letter {}:{}",
            partition.shown_id, letter.seq
        ))
    })?;
    Ok(Letter { event: found(&partition, row).read_for(cx, call)?, seq: row.seq, letter: row.letter.clone() })
}

pub(crate) fn resolve(cx: &mut Context<'_>, request: &ResolveDead) -> Step<u32> {
    let ResolveDead { topic, group, letters, resolution } = request;
    let known = topics::existing(cx, topic)?;
    if letters.is_empty() {
        // One pass, so a letter that dies again meanwhile stays dead.
        let partitions = cx.placement().partitions(&known);
        let outage = Outage::among(cx, &partitions)?;
        let (count, _) = scan(
            cx,
            (&outage.spared(&partitions), group),
            (0, 0),
            0,
            |cx, partition, dead, count, _: &mut Vec<()>| {
                *count += resolve_in(
                    cx,
                    (partition, group),
                    dead.iter().map(|row| row.seq).collect(),
                    *resolution,
                )?;
                Ok(Next::Again)
            },
        )
        .catch()?
        .map_err(|error| outage.refuse().err().unwrap_or(error))?;
        outage.refuse()?;
        return Ok(count);
    }
    let commands = cx.once(|_| {
        let mut by_partition: SortedMap<i32, Vec<u64>> = SortedMap::new();
        letters
            .iter()
            .for_each(|letter| by_partition.entry(letter.partition_id).or_default().push(letter.seq));
        let chunks = by_partition
            .iter()
            .flat_map(|(id, seqs)| seqs.chunks(usize_of(BATCH_MAX)).map(|seqs| (*id, seqs.to_vec())));
        chunks.collect::<Arc<[_]>>()
    })?;
    let counts = cx.each(&commands, |cx, (id, seqs)| {
        let partition = partition_of(cx, &known, *id)?;
        resolve_in(cx, (&partition, group), seqs.clone(), *resolution)
    })?;
    Ok(counts.iter().sum())
}

/// Passes each page of a group's dead letters from `start` on to `visit`, until that is done.
pub(crate) fn scan<S: Value, T: Value>(
    cx: &mut Context<'_>,
    (partitions, group): (&[Partition], &str),
    start: Cursor,
    state: S,
    mut visit: impl FnMut(&mut Context<'_>, &Partition, &[DeadView], &mut S, &mut Vec<T>) -> Step<Next>,
) -> Step<(S, Arc<Vec<T>>)> {
    let ((_, is_known, state), output) =
        cx.collect((start, false, state), |cx, (cursor, is_known, state), output| {
            let Some(partition) = partitions.get(cursor.0) else { return Ok(Next::Done) };
            let view = page(cx, partition, group, cursor.1)?;
            *is_known |= matches!(*view, EventsView::Dead(_));
            if let EventsView::Dead(dead) = &*view
                && let Some(last) = dead.last()
            {
                cursor.1 = last.seq + 1;
                return visit(cx, partition, dead, state, output);
            }
            *cursor = (cursor.0 + 1, 0);
            Ok(Next::Again)
        })?;
    if is_known { Ok((state, output)) } else { Err(Refused::no_group(group).into()) }
}

/// Redrives or discards letters of one partition. Returns how many of them were dead.
pub(crate) fn resolve_in(
    cx: &mut Context<'_>,
    (partition, group): (&Partition, &str),
    letters: Vec<u64>,
    resolution: Resolution,
) -> Step<u32> {
    let (topic, group) = (partition.state_name(), group.to_owned());
    let command = match resolution {
        Resolution::Redrive => EventsCommand::Redrive { topic, group, letters },
        Resolution::Discard => EventsCommand::Discard { topic, group, letters },
    };
    match topics::command(cx, partition, &command)?.1 {
        EventsAnswer::Revived(count) => Ok(count),
        other => Err(Refused::unexpected(&other).into()),
    }
}

fn page(cx: &mut Context<'_>, partition: &Partition, group: &str, from: u64) -> Step<Arc<EventsView>> {
    topics::view(
        cx,
        partition,
        EventsQuery::Dead { topic: partition.state_name(), group: group.to_owned(), from },
    )
}

fn found<'a>(partition: &'a Partition, row: &DeadView) -> Found<'a> {
    Found { partition, offset: row.offset, due_ms: 0, stored: row.stored }
}

/// Returns a partition of `topic`. Topics share consensus groups, so accepting another topic's
/// partition id would select the wrong letters.
fn partition_of(cx: &Context<'_>, topic: &Arc<KnownTopic>, id: i32) -> Result<Partition, Refused> {
    let found = cx.placement().partitions(topic).into_iter().find(|partition| partition.has_id(id));
    found.ok_or_else(|| Refused::NotFound(format!("topic {} has no partition {id}", topic.name)))
}

/// Parses a page token into the partition and position of its first letter.
fn read_page(page: &str) -> Result<Option<(i32, u64)>, Refused> {
    if page.is_empty() {
        return Ok(None);
    }
    let first =
        page.split_once(':').and_then(|(partition, seq)| Some((partition.parse().ok()?, seq.parse().ok()?)));
    first.map(Some).ok_or_else(|| Refused::bad_page(page))
}
