//! Streams retained events in the order in which they became ready, without affecting consumer
//! groups.
//!
//! A replay keeps that order, so it never returns to a partition that it has left out. A tail keeps the position of
//! a partition that is down, and catches up with it later.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::Timestamp;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{KeptFrom, KeptView, query, view};
use chronon_db::model::Retention;

use crate::api::{
    CallId, Coverage, Item, Partition, Refused, Replay, StoredEvent, SyncPartition, Tail, delivery_bytes,
};
use crate::operations::page::{Found, PageSize};
use crate::task::{Catch, Context, Next, Step};
use crate::topics::{self, Outage};
use crate::units::{u64_of, usize_of};

/// The read position in one partition.
#[derive(Clone)]
struct Cursor {
    partition: Partition,
    from: KeptFrom,
    /// The last page, and the number of its rows that were taken.
    page: Option<(Arc<Option<view::Kept>>, usize)>,
    /// The rows from this sequence number on are ignored. See [`refill_stable`].
    stable_end: u64,
    /// True while a tail passes over the partition.
    is_down: bool,
}

/// The progress of a replay.
#[derive(Clone)]
struct Replaying {
    cursors: Vec<Cursor>,
    sent: u64,
    /// The ready time of the last events that were sent.
    last_at: Option<Timestamp>,
}

/// The progress of a tail.
#[derive(Clone)]
struct Tailing {
    cursors: Vec<Cursor>,
    /// The outage that the client was last told of.
    outage: Outage,
    polled_at: Duration,
}

/// Merges the partitions' events by ready time.
pub(crate) fn replay(cx: &mut Context<'_>, call: CallId, request: &Replay) -> Step<()> {
    let topic = topics::existing(cx, &request.topic)?;
    let partitions = topics::replayed_partitions(cx, &topic, request.partition_id)?;
    let cursors = partitions.into_iter().map(|partition| Cursor::new(partition, request.from)).collect();
    let mut start = Replaying { cursors, sent: 0, last_at: None };
    start.leave_out_outage(cx, call, request.coverage)?;
    cx.send(call, Item::Opened)?;
    cx.repeat(start, |cx, replaying| {
        let result = replaying.send_next(cx, call, request).catch()?;
        if matches!(result, Err(Refused::Unavailable(_)))
            && replaying.leave_out_outage(cx, call, request.coverage)?
        {
            return Ok(Next::Again);
        }
        Ok(result?)
    })?;
    Ok(())
}

/// Like [`replay`], and looks for further events at an interval once it has caught up.
pub(crate) fn tail(cx: &mut Context<'_>, call: CallId, request: &Tail) -> Step<()> {
    let topic = topics::existing(cx, &request.topic)?;
    let partitions = cx.placement().partitions(&topic);
    let gone = || {
        Refused::NotFound(format!(
            "topic {} no longer has the partitions of this tail; start anew",
            topic.name
        ))
    };
    if request.next_seqs.iter().any(|(id, _)| partitions.iter().all(|partition| partition.id != *id)) {
        return Err(gone().into());
    }
    let outage = Outage::among(cx, &partitions)?;
    if request.coverage == Coverage::Whole {
        outage.refuse()?;
    }
    cx.send(call, Item::Opened)?;
    let first_cursor = |partition: Partition| {
        let next = request.next_seqs.iter().find(|(id, _)| *id == partition.id);
        Cursor::new(partition, next.map_or(KeptFrom::Time(request.since), |(_, seq)| KeptFrom::Seq(*seq)))
    };
    let cursors = partitions.into_iter().map(first_cursor).collect();
    let mut start = Tailing { cursors, outage: Outage::default(), polled_at: cx.now()? };
    start.follow(cx, call, request.coverage, outage)?;
    cx.repeat(start, |cx, tailing| {
        // Idle partitions are polled even while another one has a backlog.
        let is_due = cx.now()? >= tailing.polled_at + TAIL_INTERVAL;
        if is_due {
            if let Some(grown) = cx.once(|shared| shared.catalog.grown(&topic).cloned())? {
                let added = cx.placement().partitions(&grown).into_iter().skip(tailing.cursors.len());
                tailing.cursors.extend(added.map(first_cursor));
            }
            let outage = outage_of(cx, &tailing.cursors)?;
            tailing.follow(cx, call, request.coverage, outage)?;
            for cursor in tailing.cursors.iter_mut().filter(|cursor| cursor.rows().is_empty()) {
                cursor.page = None;
            }
        }
        match tailing.send_next(cx, call, is_due).catch()? {
            Ok(Next::Again) => {}
            Ok(Next::Done) => {
                cx.sleep(TAIL_INTERVAL)?;
                if topics::existing(cx, &request.topic)?.topic.number != topic.topic.number {
                    return Err(gone().into());
                }
            }
            // A consensus group may have gone down during the read.
            Err(error @ Refused::Unavailable(_)) => {
                let outage = outage_of(cx, &tailing.cursors)?;
                if !outage.exceeds(&tailing.outage) {
                    return Err(error.into());
                }
                tailing.follow(cx, call, request.coverage, outage)?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Sends pages until there are no more events, or the requested payload bytes have been sent.
pub(crate) fn sync(cx: &mut Context<'_>, call: CallId, request: &SyncPartition) -> Step<()> {
    let partition =
        cx.scope(|cx| Ok(topics::at_most_one(&topics::select(cx, request.partition_id)?, "Sync")?))?;
    cx.send(call, Item::Opened)?;
    let Some(partition) = partition else {
        return cx.send(call, Item::Synced { events: Vec::new(), next_seq: 0 });
    };
    cx.repeat((request.from_seq, request.bytes_max), |cx, (next_seq, room)| {
        cx.await_window(call)?;
        let mut cursor = Cursor::new(partition.clone(), KeptFrom::Seq(*next_seq));
        refill_stable(cx, std::slice::from_mut(&mut cursor))?;
        let ((_, bytes), events) = cx.collect((PageSize::default(), 0), |cx, (size, bytes), events| {
            let Some(row) = cursor.rows().get(events.len()) else { return Ok(Next::Done) };
            cx.prefetch(partition.group, cursor.rows()[events.len()..].iter().map(|row| row.stored))?;
            let length = found(&partition, row).read(cx)?.0.event.payload.as_slice().len();
            if !events.is_empty()
                && *bytes + length > PAGE_BYTES.min(cx.config().limits.page_bytes).min(*room)
            {
                return Ok(Next::Done);
            }
            let Some(event) = size.add(cx, call, found(&partition, row), 0)? else { return Ok(Next::Done) };
            events.push(event);
            *bytes += length;
            Ok(Next::Again)
        })?;
        *next_seq = cursor.rows()[..events.len()].last().map_or(*next_seq, |row| row.seq + 1);
        *room = room.saturating_sub(bytes);
        cx.send(call, Item::Synced { events: events.to_vec(), next_seq: *next_seq })?;
        Ok(Next::again_if(!events.is_empty() && *room > 0))
    })?;
    Ok(())
}

impl Replaying {
    /// Drops the cursors of the partitions that are down. Returns true if there were any.
    fn leave_out_outage(&mut self, cx: &mut Context<'_>, call: CallId, coverage: Coverage) -> Step<bool> {
        let outage = outage_of(cx, &self.cursors)?;
        // A client that stops at its count, or resumes at the time of its last event, would not notice the gap.
        outage.require_consent(coverage, REPLAY_OFFER)?;
        outage.name_in_reply(cx, call)?;
        self.cursors.retain(|cursor| outage.spares(&cursor.partition));
        Ok(!outage.is_empty())
    }

    fn send_next(&mut self, cx: &mut Context<'_>, call: CallId, request: &Replay) -> Step<Next> {
        let room = usize_of(request.count - self.sent);
        if room == 0 {
            return Ok(Next::Done);
        }
        refill(cx, &mut self.cursors)?;
        let Some((cursor, run)) = next_run(&mut self.cursors) else { return Ok(Next::Done) };
        let rows = &cursor.rows()[..run.min(room)];
        let at = rows[0].at;
        let is_wanted = |row: &KeptView| {
            request.until.is_none_or(|until| row.at < until)
                && (request.nanos_per_second == 0 || row.at == at)
        };
        let rows = &rows[..rows.partition_point(is_wanted)];
        if rows.is_empty() {
            return Ok(Next::Done);
        }
        let between = self.last_at.replace(at).map_or(0, |last| at.since(last).as_nanos());
        let pause = u128::from(between) * u128::from(request.nanos_per_second) / 1_000_000_000;
        if pause > 0 {
            cx.sleep(Duration::from_nanos(u64::try_from(pause).unwrap_or(u64::MAX)))?;
        }
        cursor.prefetch(cx, room)?;
        let count = send_some(cx, call, &cursor.partition, rows)?;
        cursor.advance(count);
        self.sent += u64_of(count);
        Ok(Next::Again)
    }
}

impl Tailing {
    /// Passes over the partitions of `outage` from now on, and tells the client if that is a change.
    fn follow(&mut self, cx: &mut Context<'_>, call: CallId, coverage: Coverage, outage: Outage) -> Step<()> {
        if coverage == Coverage::Whole {
            outage.refuse()?;
        }
        let ids = outage.partition_ids();
        if ids == self.outage.partition_ids() {
            return Ok(());
        }
        cx.emit(call, |_| Ok((Item::Unavailable(ids.to_vec()), size_of_val(ids))))?;
        for cursor in &mut self.cursors {
            cursor.is_down = !outage.spares(&cursor.partition);
            if cursor.is_down {
                cursor.return_rows();
            }
        }
        self.outage = outage;
        Ok(())
    }

    /// Returns `Next::Done` if the tail has caught up with the partitions that are up.
    fn send_next(&mut self, cx: &mut Context<'_>, call: CallId, is_poll: bool) -> Step<Next> {
        refill_stable(cx, &mut self.cursors)?;
        if is_poll {
            self.polled_at = cx.now()?;
        }
        let Some((cursor, run)) = next_run(&mut self.cursors) else { return Ok(Next::Done) };
        cursor.prefetch(cx, usize::MAX)?;
        let count = send_some(cx, call, &cursor.partition, &cursor.rows()[..run])?;
        cursor.advance(count);
        Ok(Next::Again)
    }
}

impl Cursor {
    fn new(partition: Partition, from: KeptFrom) -> Self {
        Self { partition, from, page: None, stable_end: u64::MAX, is_down: false }
    }

    /// Returns the rows that were read and not taken.
    fn rows(&self) -> &[KeptView] {
        match self.page.as_ref().map(|(view, taken)| (&**view, *taken)) {
            Some((Some(view::Kept { rows, .. }), taken)) => {
                &rows[taken..rows.partition_point(|row| row.seq < self.stable_end)]
            }
            _ => &[],
        }
    }

    fn prefetch(&self, cx: &mut Context<'_>, count_max: usize) -> Step<()> {
        cx.prefetch(self.partition.group, self.rows().iter().take(count_max).map(|row| row.stored))
    }

    fn advance(&mut self, count: usize) {
        self.page.iter_mut().for_each(|(_, taken)| *taken += count);
    }

    /// Drops the page, so that the next one begins with the rows that were not taken.
    fn return_rows(&mut self) {
        self.from = self.rows().first().map_or(self.from, |first| KeptFrom::Seq(first.seq));
        self.page = None;
    }

    /// Returns true if the last page is used up and more may follow.
    fn needs_page(&self) -> bool {
        let has_more = |(view, _): &(Arc<Option<view::Kept>>, _)| {
            let is_stable = |row: &KeptView| row.seq < self.stable_end;
            matches!(&**view, Some(view::Kept { rows, is_end: false, .. }) if rows.last().is_none_or(is_stable))
        };
        !self.is_down && self.page.as_ref().is_none_or(has_more) && self.rows().is_empty()
    }
}

fn outage_of(cx: &mut Context<'_>, cursors: &[Cursor]) -> Step<Outage> {
    cx.scope(|cx| Outage::among(cx, &Vec::from_iter(cursors.iter().map(|cursor| cursor.partition.clone()))))
}

/// Like [`refill`], but ends each page of a log at its first open transaction. A page leaves out the records of such a
/// transaction, so a reader that went on behind them would never see them.
fn refill_stable(cx: &mut Context<'_>, cursors: &mut [Cursor]) -> Step<()> {
    let is_log = |cursor: &Cursor| cursor.partition.topic.topic.config.retention == Retention::Log;
    let mut logs = Vec::from_iter(cursors.iter_mut().filter(|cursor| cursor.needs_page() && is_log(cursor)));
    if !logs.is_empty() {
        let ends = cx.query_each(
            &logs,
            |Cursor { partition, .. }| {
                let reads = vec![topics::log_read(partition, 0, 0)];
                (partition.group, BuiltinQuery::events(query::Logs { reads, bytes_max: 0 }))
            },
            |view| match topics::answer_in::<query::Logs>(view)?.as_deref() {
                Some([head]) => Ok(if head.is_deleted { u64::MAX } else { head.stable_end }),
                other => Err(Refused::unexpected(&other)),
            },
        )?;
        for (cursor, end) in logs.iter_mut().zip(ends.iter()) {
            cursor.page = None;
            cursor.stable_end = *end;
        }
    }
    refill(cx, cursors)
}

/// Reads the next page of each cursor that needs one.
fn refill(cx: &mut Context<'_>, cursors: &mut [Cursor]) -> Step<()> {
    let mut empty: Vec<&mut Cursor> = cursors.iter_mut().filter(|cursor| cursor.needs_page()).collect();
    if empty.is_empty() {
        return Ok(());
    }
    let pages = cx.query_each(
        &empty,
        |Cursor { partition, from, .. }| {
            let query = query::Kept { topic: partition.name(), group: String::new(), from: *from };
            (partition.group, BuiltinQuery::events(query))
        },
        |view| match topics::answer_in::<query::Kept>(view)? {
            // The caller would take this page for the end, and leave out the later events.
            Some(view::Kept { rows, is_end: false, .. }) if rows.is_empty() => Err(Refused::Unavailable(
                "a partition has listed no event before its end; try again".to_owned(),
            )),
            // A partition that has never been used is unknown.
            page => Ok(Arc::new(page)),
        },
    )?;
    for (cursor, page) in empty.iter_mut().zip(pages.iter()) {
        cursor.page = Some((Arc::clone(page), 0));
        cursor.from = cursor.rows().last().map_or(cursor.from, |last| KeptFrom::Seq(last.seq + 1));
    }
    Ok(())
}

/// Returns the cursor with the earliest row, and the number of its rows that no other cursor precedes.
fn next_run(cursors: &mut [Cursor]) -> Option<(&mut Cursor, usize)> {
    let heads = || cursors.iter().enumerate().filter_map(|(index, of)| Some((of.rows().first()?.at, index)));
    let (_, first) = heads().min()?;
    let rival = heads().filter(|(_, index)| *index != first).min();
    let run = cursors[first].rows().partition_point(|row| rival.is_none_or(|rival| (row.at, first) < rival));
    Some((&mut cursors[first], run))
}

/// Streams the first row's event, and those that follow while they are cached and have room. Returns
/// their number.
fn send_some(cx: &mut Context<'_>, call: CallId, partition: &Partition, rows: &[KeptView]) -> Step<usize> {
    cx.await_window(call)?;
    let first = found(partition, &rows[0]).read_for(cx, call)?;
    cx.once(|shared| {
        let mut events = vec![(rows[0].seq, first)];
        let mut item_bytes = 0;
        for &KeptView { seq, offset, due_ms, stored, .. } in &rows[1..] {
            let Some((_, event)) = shared.payloads.get(partition.group, stored) else { break };
            let bytes = delivery_bytes(&partition.topic.name, &event);
            item_bytes += bytes;
            let responses = &mut shared.responses;
            if item_bytes > ITEM_BYTES || !responses.has_window(call) || !responses.try_reserve(call, bytes) {
                break;
            }
            events.push((seq, StoredEvent { partition: partition.clone(), offset, due_ms, event }));
        }
        let count = events.len();
        shared.responses.send(&mut shared.scheduler, call, Item::Replayed(events));
        count
    })
}

fn found<'a>(partition: &'a Partition, row: &KeptView) -> Found<'a> {
    Found { partition, offset: row.offset, due_ms: row.due_ms, stored: row.stored }
}

/// No long poll reports new ready events without a consumer group.
const TAIL_INTERVAL: Duration = Duration::from_millis(200);
/// The bytes that an item takes beside its first event. Several items fit a stream's window.
const ITEM_BYTES: usize = 64 << 10;
/// The maximum of payload bytes in a page of a sync. A single event may be larger.
const PAGE_BYTES: usize = 1 << 20;
const REPLAY_OFFER: &str = "to replay the other partitions, send the header `chronon-allow-partial: true`";
