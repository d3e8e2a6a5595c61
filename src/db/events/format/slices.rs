//! Cuts commands into slices of events, and decodes the excerpts that readers get.
//!
//! A slice's data is a part of one list in a command. Its side holds the rows of the same events in the
//! command's table of optional fields. A command without such a list is one slice.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::positional::{skip, skip_event, take_bytes, take_length};
use super::{Envelope, PublishedEvents};
use crate::events::event::FieldTable;
use crate::events::{
    Ending, EventStatus, EventsState, Holder, LogId, MarkedRecord, ProducerSequence, RecordBatch, StagedAck,
    Stored,
};
use crate::format::tags;
use crate::model::Feature;
use chronon_core::codec::{self, wire};
use chronon_core::kernel::{COMMAND_OVERHEAD_BYTES, commands};
use chronon_core::types::slices::{Excerpt, ItemPlace, SLICE_BYTES, Slice, Slicer};
use chronon_core::types::{Blob, Timestamp};

pub(super) const SLICER: Slicer = Slicer { cut, narrow };

impl EventsState {
    pub(crate) fn slicer(&self) -> Option<Slicer> {
        self.schema.has(Feature::IndexedChunks).then_some(SLICER)
    }
}

/// The decoded content of an excerpt.
#[derive(Debug)]
pub enum ExcerptContent {
    /// The body of a whole command.
    Command(Blob),
    /// Events. If compaction has moved them, the list has the time at which each was first accepted.
    Events(PublishedEvents, Vec<Timestamp>),
    /// Kafka batches, of which the first starts at the excerpt's first item.
    Batches(Vec<RecordBatch>),
}

// The kinds of slices. Chunk files store them, and peers send them.
const COMMAND: u8 = 0;
const EVENTS: u8 = 1;
const CARRIED: u8 = 2;
const RESTORED: u8 = 3;
const BATCHES: u8 = 4;

/// The slices of one command, with offsets in its body.
struct Cutter<'a> {
    body: &'a [u8],
    rest: &'a [u8],
    /// The rows of optional fields that belong to no slice yet.
    side: Range<usize>,
    next_item: u32,
    slices: Vec<Slice>,
}

impl From<Stored> for ItemPlace {
    fn from(Stored { op, index, item }: Stored) -> Self {
        Self { op, index, item }
    }
}

impl ExcerptContent {
    /// Returns `None` if the excerpt is malformed, or needs a later version.
    pub fn of(excerpt: &Excerpt) -> Option<Self> {
        if excerpt.kind == COMMAND {
            return Some(Self::Command(excerpt.data.clone()));
        }
        let mut rest = excerpt.data.as_slice();
        if excerpt.kind == BATCHES {
            let batches =
                core::iter::from_fn(|| (!rest.is_empty()).then(|| take_batch(&excerpt.data.0, &mut rest)));
            return batches.collect::<Option<_>>().map(Self::Batches);
        }
        let mut starts = Vec::new();
        let mut first_accepted = Vec::new();
        while !rest.is_empty() {
            if excerpt.kind == CARRIED {
                first_accepted.push(take::<(Holder, Timestamp)>(&mut rest)?.1);
            }
            starts.push(excerpt.data.0.len() - rest.len());
            skip_element(if excerpt.kind == CARRIED { EVENTS } else { excerpt.kind }, &mut rest)?;
        }
        let fields = FieldTable::from_rows(excerpt.side.as_slice()).ok()?;
        let events =
            PublishedEvents { body: excerpt.data.0.clone(), first: excerpt.run.first.item, starts, fields };
        Some(Self::Events(events, first_accepted))
    }
}

fn cut(payload: &Bytes, indexes: Range<u32>) -> Vec<Slice> {
    let mut slices = Vec::new();
    let mut end = 0;
    for (index, command) in (0..indexes.end).zip(commands(payload).map_while(Result::ok)) {
        let body = command.body.as_slice();
        let start = end + offset(COMMAND_OVERHEAD_BYTES);
        end = start + offset(body.len());
        if index < indexes.start {
            continue;
        }
        let whole =
            || vec![Slice { index, items: 0..u32::MAX, kind: COMMAND, data: 0..end - start, side: 0..0 }];
        let moved = |range: Range<u32>| start + range.start..start + range.end;
        for slice in cut_command(body).unwrap_or_else(whole) {
            slices.push(Slice { index, data: moved(slice.data), side: moved(slice.side), ..slice });
        }
    }
    slices
}

/// Returns `None` for a command that is read whole.
fn cut_command(body: &[u8]) -> Option<Vec<Slice>> {
    let (side, positional) = Envelope::locate_field_rows(body)?;
    let (family, mut rest) = tags::split(positional)?;
    let variant = if matches!(family, tags::EXTENDED | tags::LOG) { take(&mut rest)? } else { 0 };
    let mut cutter = Cutter { body, rest, side, next_item: 0, slices: Vec::new() };
    match (family, variant) {
        (tags::PUBLISH, _) => cutter.list_after::<&str>(EVENTS)?,
        (tags::CARRY, _) => cutter.list_after::<(&str, u32)>(CARRIED)?,
        (tags::EXTENDED, tags::EXTENDED_RESTORE) => cutter.list_after::<&str>(RESTORED)?,
        (tags::LOG, tags::LOG_APPEND) => cutter.list_after::<(LogId, Option<u64>)>(BATCHES)?,
        (tags::LOG, tags::LOG_STAGE) => {
            let (_transaction, parts): (Option<u64>, u64) = take(&mut cutter.rest)?;
            for _ in 0..parts {
                cutter.list_after::<LogId>(EVENTS)?;
                take::<Vec<StagedAck>>(&mut cutter.rest)?;
            }
        }
        _ => return None,
    }
    Some(cutter.slices)
}

impl<'a> Cutter<'a> {
    /// Passes over a `Prefix`, and cuts the list that follows it.
    fn list_after<Prefix: wire::BorrowDecode<'a, ()>>(&mut self, kind: u8) -> Option<()> {
        take::<Prefix>(&mut self.rest)?;
        for _ in 0..take_length(&mut self.rest)? {
            let start = self.position();
            let items = self.next_item..self.next_item.checked_add(skip_element(kind, &mut self.rest)?)?;
            self.next_item = items.end;
            let element =
                Slice { index: 0, items, kind, data: start..self.position(), side: self.take_rows()? };
            let open = self.slices.last_mut().filter(|open| open.bytes() + element.bytes() <= SLICE_BYTES);
            if !open.is_some_and(|open| open.absorb(&element)) {
                self.slices.push(element);
            }
        }
        Some(())
    }

    /// Takes the rows of the items so far.
    fn take_rows(&mut self) -> Option<Range<u32>> {
        let start = self.side.start;
        self.side.start += rows_below(&self.body[self.side.clone()], self.next_item)?;
        Some(offset(start)..offset(self.side.start))
    }

    fn position(&self) -> u32 {
        offset(self.body.len() - self.rest.len())
    }
}

fn narrow(excerpt: &mut Excerpt, wanted: Range<u32>) {
    let data = excerpt.data.as_slice();
    let mut rest = data;
    let mut start = 0;
    let mut items = excerpt.run.first.item..excerpt.run.first.item;
    while items.end < wanted.end && !rest.is_empty() {
        let Some(count) = skip_element(excerpt.kind, &mut rest) else { return };
        items.end = items.end.saturating_add(count);
        if items.end <= wanted.start {
            items.start = items.end;
            start = data.len() - rest.len();
        }
    }
    let side = excerpt.side.as_slice();
    let Some((side_start, side_end)) = rows_below(side, items.start).zip(rows_below(side, items.end)) else {
        return;
    };
    excerpt.data = Blob(excerpt.data.0.slice(start..data.len() - rest.len()));
    excerpt.side = Blob(excerpt.side.0.slice(side_start..side_end));
    excerpt.run.first.item = items.start;
    excerpt.run.count = items.end - items.start;
}

/// Returns the size of the rows of optional fields whose items are below `item`.
#[inline]
fn rows_below(rows: &[u8], item: u32) -> Option<usize> {
    let mut rest = rows;
    while let Some((_, after)) = tags::split(rest).filter(|(row_item, _)| *row_item < item) {
        rest = after;
        take_bytes(&mut rest)?;
    }
    Some(rows.len() - rest.len())
}

/// Passes over one element of a list, and returns the number of its items.
#[inline]
fn skip_element(kind: u8, rest: &mut &[u8]) -> Option<u32> {
    match kind {
        EVENTS => skip_event(rest)?,
        CARRIED => {
            take::<(Holder, Timestamp)>(rest)?;
            skip_event(rest)?;
        }
        RESTORED => {
            skip_event(rest)?;
            take::<(Vec<Ending>, Vec<EventStatus>)>(rest)?;
        }
        BATCHES => {
            take::<(&[u8], Option<ProducerSequence>, i64)>(rest)?;
            let records = take_length(rest)?;
            skip(rest, records.checked_mul(RECORD_ROW_BYTES)?)?;
            take::<Vec<MarkedRecord>>(rest)?;
            return u32::try_from(records).ok();
        }
        _ => return None,
    }
    Some(1)
}

/// Decodes a batch without copying its records. `rest` is a part of `data`.
fn take_batch(data: &Bytes, rest: &mut &[u8]) -> Option<RecordBatch> {
    Some(RecordBatch {
        bytes: Blob(data.slice_ref(take(rest)?)),
        producer: take(rest)?,
        timestamp_max: take(rest)?,
        records: take(rest)?,
        marked: take(rest)?,
    })
}

fn take<'a, T: wire::BorrowDecode<'a, ()>>(rest: &mut &'a [u8]) -> Option<T> {
    codec::take_in_place(rest).ok()
}

fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("an entry is shorter than 4 GiB")
}

/// An element of `RecordBatch::records`.
const RECORD_ROW_BYTES: usize = 12;
