//! Serves Kafka's Fetch: waits for records, reads them from the log, and packs them into batches.
//!
//! A whole batch without scheduling headers is copied, with a new base offset. Other records are encoded anew,
//! without compression.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::{Blob, GroupId};
use chronon_db::events::{LogRun, StablePage};

use super::scan::{Cursor, Piece, nth};
use crate::access::Viewer;
use crate::api::{CallId, Fetch, FetchFrom, Fetched, LogError, Partition, Refused};
use crate::records::{BatchWriter, copy_batch};
use crate::router::stall_reason;
use crate::task::{Catch, Context, Next, Patience, Step};
use crate::topics;
use crate::units::{u32_of, u64_of, usize_of};

/// A partition with its page, in the order of the call.
type Listed = Result<(Partition, Arc<StablePage>), LogError>;

/// The order in which the partitions are filled.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Order {
    OfClient,
    Rotated,
}

/// The room in one partition's answer.
#[derive(Clone, Copy)]
struct Room {
    bytes: usize,
    /// True until the whole reply has a record. That one is sent whatever its size.
    takes_any: bool,
    is_full: bool,
}

pub(crate) fn fetch(
    cx: &mut Context<'_>,
    id: CallId,
    viewer: &Viewer,
    call: &Fetch,
) -> Step<Vec<Result<Fetched, LogError>>> {
    let bytes_max = usize_of(call.bytes_max).min(answer_bytes_max(cx)?).max(1);
    let wanted_bytes: usize = call.partitions.iter().map(|from| usize_of(from.bytes_max)).sum();
    if wanted_bytes.min(usize_of(call.bytes_max)) <= cx.config().limits.page_bytes
        || call.partitions.len() < 2
    {
        return fetch_in_order(cx, id, viewer, call, (bytes_max, Order::OfClient));
    }
    // This node's limit may be lower than the client's. A client whose own limit covers all its partitions
    // has no reason to change their order, so the last ones would starve.
    let (first, rotated) = cx.once(|shared| {
        let first = usize_of(shared.scheduler.random_id() % u128::from(u64_of(call.partitions.len())));
        let mut rotated = call.clone();
        rotated.partitions.rotate_left(first);
        (first, Arc::new(rotated))
    })?;
    let mut results = fetch_in_order(cx, id, viewer, &rotated, (bytes_max, Order::Rotated))?;
    results.rotate_right(first);
    Ok(results)
}

/// An answer exceeds a page only with memory that other calls leave unused, so late consumers cannot crowd those out.
fn answer_bytes_max(cx: &mut Context<'_>) -> Step<usize> {
    let page_bytes = cx.config().limits.page_bytes;
    cx.once(|shared| {
        shared.responses.spare_bytes().clamp(page_bytes, page_bytes.saturating_mul(QUARTER_PAGES_MAX) / 4)
    })
}

/// Gives `bytes_max` to the partitions in the order of the call.
fn fetch_in_order(
    cx: &mut Context<'_>,
    id: CallId,
    viewer: &Viewer,
    call: &Fetch,
    (bytes_max, order): (usize, Order),
) -> Step<Vec<Result<Fetched, LogError>>> {
    let listed = wait_for_records(cx, viewer, call, bytes_max)?;
    // The reservation comes before the reads, so that concurrent fetches stay within the budget.
    let size = |run: &LogRun| usize_of(run.bytes) + usize_of(run.count) * RECORD_OVERHEAD + BATCH_OVERHEAD;
    let runs =
        || listed.iter().flatten().filter(|(_, page)| !page.is_paused).flat_map(|(_, page)| &page.runs);
    let first = runs().next().map_or(0, |run| usize_of(run.bytes));
    let bytes_max = bytes_max.min(answer_bytes_max(cx)?);
    let bytes_max = cx.once(|_| runs().map(size).sum::<usize>().min(bytes_max))?;
    if bytes_max > 0 {
        cx.reserved(id, |_| Ok(((), bytes_max.max(first))))?;
    }
    // A group that falls silent after the listing must not hold up the partitions of the others.
    let mut groups = listed.iter().flatten().map(|(partition, _)| partition.group);
    let first_group = groups.next();
    let patience =
        if groups.all(|group| Some(group) == first_group) { Patience::Full } else { Patience::Short };
    let (_, results) = cx.collect((bytes_max, true, None), |cx, (left, takes_any, silent), results| {
        let later = listed.get(results.len() + 1..).unwrap_or_default();
        let Some((from, listed)) = call.partitions.get(results.len()).zip(listed.get(results.len())) else {
            return Ok(Next::Done);
        };
        results.push(match listed {
            Ok((partition, _)) if *silent == Some(partition.group) => {
                Err(Refused::Unavailable(stall_reason(partition.group)).into())
            }
            Ok((partition, page)) => {
                let room = Room {
                    bytes: usize_of(from.bytes_max).min(*left),
                    takes_any: *takes_any,
                    is_full: false,
                };
                let stalls_at = cx.once(|shared| shared.now() + shared.router.stalls.threshold())?;
                let batches =
                    read(cx, partition.group, (from.offset.cast_unsigned(), page), later, room, patience)
                        .catch()?;
                if batches.is_err() && cx.now()? >= stalls_at {
                    *silent = Some(partition.group);
                }
                batches.map_err(LogError::from).map(|batches| {
                    *left = left.saturating_sub(batches.0.len());
                    // Only the first batch of a reply may exceed its limit, so this one must stay alone.
                    if order == Order::Rotated && batches.0.len() > room.bytes {
                        *left = 0;
                    }
                    *takes_any &= batches.0.is_empty();
                    Fetched {
                        start: page.start,
                        end: page.end,
                        stable_end: page.stable_end,
                        batches,
                        topic_number: partition.topic.topic.number,
                    }
                })
            }
            Err(error) => Err(error.clone()),
        });
        Ok(Next::Again)
    })?;
    Ok(results.to_vec())
}

fn wait_for_records(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &Fetch,
    bytes_max: usize,
) -> Step<Arc<Vec<Listed>>> {
    let deadline = cx.now()? + call.wait.min(WAIT_MAX);
    let partitions = cx.each(&call.partitions, |cx, FetchFrom { partition, .. }| {
        if !viewer.fetches(&partition.0) {
            return Ok(Err(Refused::Denied(format!(
                "the caller lacks the right `read` or `consume` on topic {:.255}",
                partition.0
            ))));
        }
        match topics::at_position(cx, partition).catch()? {
            Err(error @ Refused::Unavailable(_)) => Err(error.into()),
            found => Ok(found),
        }
    })?;
    cx.repeat(Arc::default(), |cx, listed: &mut Arc<Vec<Listed>>| {
        *listed = cx.scope(|cx| list(cx, call, &partitions, bytes_max).map(Arc::new))?;
        if is_enough(call, listed) || cx.now()? >= deadline {
            return Ok(Next::Done);
        }
        let polls = listed.iter().flatten().map(|(partition, page)| {
            // A paused partition reports news as soon as it is resumed.
            (
                partition.group,
                topics::log_read(partition, if page.is_paused { 0 } else { page.stable_end }, 0),
            )
        });
        match cx.long_poll_any(&topics::log_queries(polls, 0), deadline).catch()? {
            // A Kafka client cannot choose another node, so at the limit of long polls it polls instead.
            Err(Refused::Overloaded(_)) => {
                let again_at = cx.now()? + POLL_PAUSE;
                cx.sleep_until(again_at.min(deadline))?;
            }
            waited => waited?,
        }

        Ok(Next::again_if(cx.now()? < deadline))
    })
}

fn list(
    cx: &mut Context<'_>,
    call: &Fetch,
    partitions: &[Result<Partition, Refused>],
    bytes_max: usize,
) -> Step<Vec<Listed>> {
    let pairs = || call.partitions.iter().zip(partitions);
    let reads = pairs().filter_map(|(from, partition)| {
        let partition = partition.as_ref().ok()?;
        Some((
            partition.group,
            topics::log_read(partition, from.offset.cast_unsigned(), from.bytes_max.max(1)),
        ))
    });
    let mut pages =
        topics::read_logs(cx, &reads.collect::<Vec<_>>(), u32_of(bytes_max), Patience::Short)?.into_iter();
    let check = |(from, partition): (&FetchFrom, &Result<Partition, Refused>)| {
        let (partition, page) = (partition.clone()?, pages.next().expect("each partition was read")?);
        if !(page.start..=page.end).contains(&from.offset.cast_unsigned()) {
            return Err(LogError::OutOfRange { start: page.start, end: page.end });
        }
        Ok((partition, page))
    };
    Ok(pairs().map(check).collect())
}

/// Returns true if waiting is of no use: there is an error, a hole, a full page, or `bytes_min`.
fn is_enough(call: &Fetch, listed: &[Listed]) -> bool {
    let mut bytes = 0;
    for (from, listed) in call.partitions.iter().zip(listed) {
        match listed {
            Ok((_, page)) if page.is_paused || page.stable_end <= from.offset.cast_unsigned() => {}
            Ok((_, page)) if page.next == page.stable_end && !page.runs.is_empty() => {
                bytes += page.runs.iter().map(|run| run.bytes).sum::<u64>()
            }
            _ => return true,
        }
    }
    bytes >= u64::from(call.bytes_min)
}

fn read(
    cx: &mut Context<'_>,
    group: GroupId,
    (from, page): (u64, &StablePage),
    later: &[Listed],
    room: Room,
    patience: Patience,
) -> Step<Blob> {
    if page.is_paused {
        return Ok(Blob::default());
    }
    let ((_, room), pieces) = cx.collect((Cursor::default(), room), |cx, (cursor, room), pieces| {
        if cursor.is_at_end(&page.runs) {
            return Ok(Next::Done);
        }
        room.is_full = room.bytes < BATCH_OVERHEAD && !room.takes_any;
        // The answer does not wait for a read of records that it may have no room for.
        if !room.is_full && pieces.iter().any(|piece: &Blob| !piece.0.is_empty()) {
            room.is_full = cursor.defer(cx, group, &page.runs, room.bytes)?;
        }
        if !room.is_full {
            let neighbours = later.iter().flatten().filter(|(partition, _)| partition.group == group);
            let runs =
                cursor.read(cx, group, &page.runs, neighbours.flat_map(|(_, page)| &page.runs), patience)?;
            pieces.push(Blob::from(pack(&runs, room)?));
        }
        Ok(Next::again_if(!room.is_full))
    })?;
    let mut pieces = pieces.to_vec();
    // Without a batch for a hole at the end, a consumer would never reach the high watermark.
    if !room.is_full && page.runs.last().map_or(from, |run| nth(run, run.count).0) < page.next {
        let mut hole = Vec::new();
        BatchWriter::new(page.next - 1).finish(&mut hole);
        pieces.push(hole.into());
    }
    Ok(if let [only] = &pieces[..] {
        only.clone()
    } else {
        pieces.iter().map(Blob::as_slice).collect::<Vec<_>>().concat().into()
    })
}

/// Packs runs of one log entry, as far as there is room. Whole batches are copied as they came.
fn pack(runs: &[Piece], room: &mut Room) -> Result<Vec<u8>, Refused> {
    let mut out = Vec::new();
    let mut writer = None::<BatchWriter>;
    for (run, entry) in runs {
        let mut index = 0;
        while index < run.count && !room.is_full {
            let (offset, stored) = nth(run, index);
            let whole = entry.whole_batch(stored).filter(|(_, count)| index + count <= run.count);
            if let Some(writer) = writer.take_if(|writer| whole.is_some() || !writer.has_room_for(offset)) {
                writer.finish(&mut out);
            }
            index += whole.map_or(1, |(_, count)| count);
            match whole {
                Some((batch, _)) if room.take(batch.0.len()) => copy_batch(&batch.0, offset, &mut out),
                Some(_) => {}
                None => entry.with_record(stored, run.due_ms, |record| {
                    if room.take(record.bytes_max() + if writer.is_none() { BATCH_OVERHEAD } else { 0 }) {
                        writer.get_or_insert_with(|| BatchWriter::new(offset)).push(offset, record);
                    }
                })?,
            }
        }
    }
    writer.into_iter().for_each(|writer| writer.finish(&mut out));
    Ok(out)
}

impl Room {
    /// Returns true if this many bytes fit. After the first that do not, nothing may follow.
    fn take(&mut self, bytes: usize) -> bool {
        self.is_full = !std::mem::take(&mut self.takes_any) && bytes > self.bytes;
        self.bytes = self.bytes.saturating_sub(bytes);
        !self.is_full
    }
}

/// With the default page, this is the 55 MiB of Kafka's `fetch.max.bytes`.
const QUARTER_PAGES_MAX: usize = 55;
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The header of a batch.
const BATCH_OVERHEAD: usize = 61;
/// An estimate of the bytes by which a record exceeds its event's payload and meta: keys, ids and lengths.
const RECORD_OVERHEAD: usize = 512;
/// The time between the reads of a fetch that has no long poll.
const POLL_PAUSE: Duration = Duration::from_millis(250);
