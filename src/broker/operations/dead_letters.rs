//! Lists, redrives and discards the dead letters of a consumer group.

use std::cmp::Reverse;
use std::sync::Arc;

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_db::events::{BATCH_MAX, DeadView, command, query};

use super::page::{Found, PageSize, ROWS_MAX, row_limit};
use crate::api::{
    CallId, GetDead, KnownTopic, Letter, LetterOrder, ListDead, Page, Partition, Refused, Resolution,
    ResolveDead,
};
use crate::task::{Catch, Context, Next, Step, Value};
use crate::topics;
use crate::topics::Outage;
use crate::units::usize_of;

/// A position in the dead letters of a topic: the index of a partition, and a sequence number.
type Cursor = (usize, u64);
/// The place of a letter among the newest: its time of death in nanoseconds, its partition and its sequence number.
type Rank = (Reverse<u64>, i32, u64);

/// The order of a page, and its first letter unless it is the first page.
enum PageStart {
    Position(Option<(i32, u64)>),
    Newest(Option<Rank>),
}

pub(crate) fn list(cx: &mut Context<'_>, call: CallId, request: &ListDead) -> Step<Page<Letter>> {
    match read_page(&request.page, request.order).ok_or_else(|| Refused::bad_page(&request.page))? {
        PageStart::Position(first) => list_by_position(cx, call, request, first),
        PageStart::Newest(first) => list_newest(cx, call, request, first),
    }
}

/// A partition has no index by the time of death, so each page scans all letters. It reads only its own events.
fn list_newest(
    cx: &mut Context<'_>,
    call: CallId,
    request: &ListDead,
    first: Option<Rank>,
) -> Step<Page<Letter>> {
    let limit = row_limit(cx, request.limit, ROWS_MAX);
    let known = topics::existing(cx, &request.topic)?;
    let partitions = cx.placement().partitions(&known);
    let partitions = Outage::left_out(cx, call, &partitions)?.spared(&partitions);
    let start: Arc<Vec<(Rank, Partition, DeadView)>> = Arc::default();
    let (newest, _) = scan(
        cx,
        (&partitions, &request.group),
        (0, 0),
        |_, from| from,
        start,
        |_, partition, dead, newest, _: &mut Vec<()>| {
            let newest = Arc::make_mut(newest);
            for row in dead {
                let rank = (Reverse(row.letter.at.as_nanos()), partition.id, row.seq);
                if first.is_none_or(|first| rank >= first) {
                    newest.push((rank, partition.clone(), row.clone()));
                }
            }
            newest.order_by_key(|(rank, ..)| *rank);
            // The extra letter begins the next page.
            newest.truncate(limit + 1);
            Ok(Next::Again)
        },
    )?;
    let (_, letters) = cx.collect(PageSize::default(), |cx, size, letters| {
        let Some((_, partition, row)) = newest.get(letters.len()).filter(|_| letters.len() < limit) else {
            return Ok(Next::Done);
        };
        let Some(event) = size.add(cx, call, found(partition, row), row.letter.why.len())? else {
            return Ok(Next::Done);
        };
        letters.push(Letter { event, seq: row.seq, letter: row.letter.clone() });
        Ok(Next::Again)
    })?;
    let next =
        newest.get(letters.len()).map(|((Reverse(died_ns), id, seq), ..)| format!("{died_ns}:{id}:{seq}"));
    Ok(Page { rows: letters.to_vec(), next: next.unwrap_or_default() })
}

fn list_by_position(
    cx: &mut Context<'_>,
    call: CallId,
    request: &ListDead,
    first: Option<(i32, u64)>,
) -> Step<Page<Letter>> {
    let ListDead { topic, group, limit, .. } = request;
    let limit = row_limit(cx, *limit, ROWS_MAX);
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
    let ((_, next), rows) = scan(
        cx,
        (&partitions, group),
        start,
        |_, from| from,
        state,
        |cx, partition, dead, (size, next), rows| {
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
        },
    )?;
    Ok(Page { rows: rows.to_vec(), next })
}

pub(crate) fn get(
    cx: &mut Context<'_>,
    call: CallId,
    GetDead { topic, group, letter }: &GetDead,
) -> Step<Letter> {
    let known = topics::existing(cx, topic)?;
    let partition = partition_of(cx, &known, letter.partition_id)?;
    let dead = page(cx, &partition, group, letter.seq)?.ok_or_else(|| Refused::no_group(group))?;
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
            |_, from| from,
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
///
/// `next_wanted` returns the first sequence number of interest from the given one on.
pub(crate) fn scan<S: Value, T: Value>(
    cx: &mut Context<'_>,
    (partitions, group): (&[Partition], &str),
    start: Cursor,
    next_wanted: impl Fn(&Partition, u64) -> u64,
    state: S,
    mut visit: impl FnMut(&mut Context<'_>, &Partition, &[DeadView], &mut S, &mut Vec<T>) -> Step<Next>,
) -> Step<(S, Arc<Vec<T>>)> {
    let ((_, is_known, state), output) =
        cx.collect((start, false, state), |cx, (cursor, is_known, state), output| {
            let Some(partition) = partitions.get(cursor.0) else { return Ok(Next::Done) };
            let view = page(cx, partition, group, next_wanted(partition, cursor.1))?;
            *is_known |= view.is_some();
            if let Some(dead) = &view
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
    let topic = partition.name();
    let group = group.to_owned();
    match resolution {
        Resolution::Redrive => topics::command(cx, partition, &command::Redrive { topic, group, letters }),
        Resolution::Discard => topics::command(cx, partition, &command::Discard { topic, group, letters }),
    }
}

fn page(
    cx: &mut Context<'_>,
    partition: &Partition,
    group: &str,
    from: u64,
) -> Step<Option<Arc<Vec<DeadView>>>> {
    topics::ask(cx, partition, query::Dead { topic: partition.name(), group: group.to_owned(), from })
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

/// Parses a page token. A listing by position cannot go on with the newest letters.
fn read_page(page: &str, order: LetterOrder) -> Option<PageStart> {
    Some(match (Vec::from_iter(page.splitn(3, ':')).as_slice(), order) {
        ([""], LetterOrder::Position) => PageStart::Position(None),
        ([""], LetterOrder::Newest) => PageStart::Newest(None),
        ([id, seq], LetterOrder::Position) => {
            PageStart::Position(Some((id.parse().ok()?, seq.parse().ok()?)))
        }
        ([died_ns, id, seq], _) => {
            PageStart::Newest(Some((Reverse(died_ns.parse().ok()?), id.parse().ok()?, seq.parse().ok()?)))
        }
        _ => return None,
    })
}
