//! Cancels the unfinished events of a topic that match a filter.
//!
//! It scans each partition's scheduled events before its ready ones, so an event that falls due meanwhile is not missed.
//! The offsets at its start bound it, so publishers cannot keep it going.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedSet;
use chronon_db::events::{EventData, EventName, EventPlace, KeptFrom, Stored, command, query, view};

use crate::api::{CallId, CancelMatching, CancelProgress, EventFilter, Field, Item, Partition, Refused};
use crate::operations::page::judge_events;
use crate::schedules;
use crate::task::{Context, Next, Step};
use crate::topics::{self, Outage};
use crate::units::u64_of;

/// The scan of one partition.
struct Scan<'a> {
    call: CallId,
    request: &'a CancelMatching,
    partition: &'a Partition,
    /// The offset of the first event that was accepted after the call began.
    end_offset: u64,
}

/// An unfinished event.
#[derive(Clone, Copy)]
struct Row {
    place: EventPlace,
    offset: u64,
    due_ms: i64,
    stored: Stored,
}

pub(crate) fn cancel_matching(
    cx: &mut Context<'_>,
    call: CallId,
    request: &CancelMatching,
) -> Step<CancelProgress> {
    request.filter.check()?;
    if request.all != (request.filter == EventFilter::default()) {
        let why = "give either a filter, or `all` to cancel every unfinished event of the topic";
        return Err(Refused::invalid_field(Field::Filter, why.to_owned()).into());
    }
    let known = topics::existing(cx, &request.topic)?;
    let partitions = cx.placement().partitions(&known);
    let partitions = Outage::left_out(cx, call, &partitions)?.spared(&partitions);
    let end_offsets = cx.scope(|cx| {
        let views = topics::partition_views(cx, &partitions)?;
        Ok(Arc::new(Vec::from_iter(
            views.iter().map(|view| view.as_ref().map_or(0, |view| view.next_offset)),
        )))
    })?;
    let (progress, _) = cx.repeat((CancelProgress::default(), 0), |cx, (progress, index)| {
        let Some(partition) = partitions.get(*index) else { return Ok(Next::Done) };
        let scan = Scan { call, request, partition, end_offset: end_offsets[*index] };
        *progress = scan.scheduled(cx, *progress)?;
        *progress = scan.ready(cx, *progress)?;
        *index += 1;
        Ok(Next::Again)
    })?;
    Ok(progress)
}

impl Scan<'_> {
    fn scheduled(&self, cx: &mut Context<'_>, progress: CancelProgress) -> Step<CancelProgress> {
        let filter = &self.request.filter;
        let first = filter.due_from_ms.map(|from_ms| (from_ms.saturating_sub(1), u64::MAX));
        let planned = cx.scope(|cx| self.planned(cx))?;
        let (progress, _) = cx.repeat((progress, first), |cx, (progress, after)| {
            let query = query::Scheduled { topic: self.partition.name(), after: *after };
            let Some(page) = topics::ask(cx, self.partition, query)? else { return Ok(Next::Done) };
            let rows = page.iter().map(|row| Row {
                place: EventPlace::Scheduled { due_ms: row.due_ms, offset: row.offset },
                offset: row.offset,
                due_ms: row.due_ms,
                stored: row.stored,
            });
            self.cancel(cx, rows.collect(), &planned, progress)?;
            *after = page.last().map(|last| (last.due_ms, last.offset));
            Ok(Next::again_if(after.is_some_and(|(due_ms, _)| filter.admits_due(due_ms))))
        })?;
        Ok(progress)
    }

    fn ready(&self, cx: &mut Context<'_>, progress: CancelProgress) -> Step<CancelProgress> {
        let end_seq =
            cx.scope(|cx| Ok(topics::partition_view(cx, self.partition)?.map_or(0, |view| view.next_seq)))?;
        let (progress, _) = cx.repeat((progress, 0), |cx, (progress, from)| {
            let kept = query::Kept {
                topic: self.partition.name(),
                group: String::new(),
                from: KeptFrom::Seq(*from),
            };
            let Some(kept) = topics::ask(cx, self.partition, kept)? else { return Ok(Next::Done) };
            let view::Kept { rows: page, statuses, .. } = &*kept;
            let unfinished = page.iter().zip(statuses).filter(|(_, statuses)| !statuses.event.is_final());
            let rows = unfinished.map(|(row, _)| Row {
                place: EventPlace::Ready(row.seq),
                offset: row.offset,
                due_ms: row.due_ms,
                stored: row.stored,
            });
            self.cancel(cx, rows.collect(), &SortedSet::new(), progress)?;
            *from = page.last().map_or(end_seq, |last| last.seq + 1);
            Ok(Next::again_if(*from < end_seq))
        })?;
        Ok(progress)
    }

    /// Returns the occurrences that the partition's schedules have planned.
    fn planned(&self, cx: &mut Context<'_>) -> Step<Arc<SortedSet<EventName>>> {
        let partition = self.partition;
        let schedules =
            schedules::all_schedules(cx, &partition.name(), &|cx, query| topics::ask(cx, partition, query))?;
        Ok(Arc::new(schedules.iter().flat_map(|schedule| &schedule.planned).cloned().collect()))
    }

    /// Cancels the matching events of a page, and reports the progress.
    fn cancel(
        &self,
        cx: &mut Context<'_>,
        mut rows: Vec<Row>,
        spared: &SortedSet<EventName>,
        progress: &mut CancelProgress,
    ) -> Step<()> {
        let filter = &self.request.filter;
        rows.retain(|row| row.offset < self.end_offset);
        progress.scanned += u64_of(rows.len());
        rows.retain(|row| filter.admits_due(row.due_ms));
        if filter.needs_content() || !spared.is_empty() {
            let places: Vec<Stored> = rows.iter().map(|row| row.stored).collect();
            let is_match = |event: &EventData| filter.admits(event) && !spared.contains(&event.name);
            let verdicts = judge_events(cx, self.partition, &places, is_match)?;
            let mut verdicts = verdicts.iter();
            rows.retain(|_| verdicts.next() == Some(&true));
        }
        progress.matched += u64_of(rows.len());
        if !rows.is_empty() && !self.request.dry_run {
            let places = rows.iter().map(|row| row.place).collect();
            let cancel = command::CancelAt { topic: self.partition.name(), places };
            progress.cancelled.add(&topics::command(cx, self.partition, &cancel)?);
        }
        cx.emit(self.call, |_| Ok((Item::Cancelling(*progress), size_of::<CancelProgress>())))
    }
}
