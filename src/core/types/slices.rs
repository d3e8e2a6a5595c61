//! Unstable: the parts of log entries that can be read alone.
//!
//! A command holds *items*, such as events. Only the application knows where they lie, so it cuts each
//! command into *slices* for the archive's index. A reader names items, and gets *excerpts*.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::{Blob, Op, Timestamp, usize_of};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The place of an item in a group's log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ItemPlace {
    /// The entry.
    pub op: Op,
    /// The command within the entry.
    pub index: u32,
    /// The item within the command.
    pub item: u32,
}

/// Consecutive items of one command.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ItemRun {
    /// The first item.
    pub first: ItemPlace,
    /// The number of items.
    pub count: u32,
}

/// The bytes of an entry's payload that suffice to decode some items of one command.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Slice {
    pub index: u32,
    pub items: Range<u32>,
    /// The application's name for the encoding of `data`.
    pub kind: u8,
    pub data: Range<u32>,
    /// Further bytes of the same items, which the command stores apart. Mostly empty.
    pub side: Range<u32>,
}

/// The content of consecutive slices.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Excerpt {
    /// The items that it holds.
    pub run: ItemRun,
    /// The time of their entry.
    pub at: Timestamp,
    pub kind: u8,
    pub data: Blob,
    pub side: Blob,
}

/// A request for items of applied entries. The answer leaves out those that the node cannot read alone.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ExcerptRequest {
    /// The most urgent first. Those beyond [`EXCERPT_RUNS_MAX`] are ignored.
    pub runs: Vec<ItemRun>,
    /// The bytes to read beside the first slice, at most [`EXCERPT_BYTES_MAX`].
    pub bytes_max: u32,
}

/// An application's functions for the items of its commands.
#[derive(Clone, Copy, Debug)]
pub struct Slicer {
    /// Cuts the commands of a payload whose indexes are in the range. The slices ascend.
    pub cut: fn(&Bytes, Range<u32>) -> Vec<Slice>,
    /// Removes the items outside the range, as far as the encoding allows.
    pub narrow: fn(&mut Excerpt, Range<u32>),
}

/// The bytes that an answer may still take. Its first slice always fits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExcerptRoom {
    left: u32,
    has_slice: bool,
}

impl ItemRun {
    /// Returns the numbers of the items.
    pub fn items(self) -> Range<u32> {
        self.first.item..self.first.item.saturating_add(self.count)
    }

    /// Returns true if the item is one of these.
    pub fn contains(self, place: ItemPlace) -> bool {
        place.op == self.first.op && place.index == self.first.index && self.items().contains(&place.item)
    }
}

impl Slice {
    pub fn bytes(&self) -> u32 {
        self.data
            .end
            .saturating_sub(self.data.start)
            .saturating_add(self.side.end.saturating_sub(self.side.start))
    }

    pub fn overlaps(&self, run: ItemRun) -> bool {
        self.index == run.first.index && self.items.start < run.items().end && run.first.item < self.items.end
    }

    /// Appends `next`, and returns true, if its items and bytes follow directly.
    pub fn absorb(&mut self, next: &Self) -> bool {
        let follows = self.index == next.index
            && self.kind == next.kind
            && self.items.end == next.items.start
            && self.data.end == next.data.start
            && self.side.end == next.side.start;
        if follows {
            self.items.end = next.items.end;
            self.data.end = next.data.end;
            self.side.end = next.side.end;
        }
        follows
    }
}

impl Excerpt {
    /// Returns the size of the content.
    pub fn bytes(&self) -> usize {
        self.data.0.len() + self.side.0.len()
    }
}

impl Slicer {
    /// Returns the part of a slice that belongs to `wanted`, given the slice's data and side.
    pub fn excerpt(self, wanted: ItemRun, at: Timestamp, slice: &Slice, [data, side]: [Bytes; 2]) -> Excerpt {
        let first = ItemPlace { item: slice.items.start, ..wanted.first };
        let run = ItemRun { first, count: slice.items.end.saturating_sub(first.item) };
        let mut excerpt = Excerpt { run, at, kind: slice.kind, data: Blob(data), side: Blob(side) };
        if first.item < wanted.first.item || wanted.items().end < slice.items.end {
            (self.narrow)(&mut excerpt, wanted.items());
        }
        excerpt
    }
}

impl ExcerptRoom {
    pub(crate) fn new(bytes_max: u32) -> Self {
        Self { left: bytes_max.min(EXCERPT_BYTES_MAX), has_slice: false }
    }

    /// Returns true if a slice of this size fits. After one that does not, none does.
    pub(crate) fn take(&mut self, bytes: u32) -> bool {
        if !core::mem::replace(&mut self.has_slice, true) {
            return true;
        }
        let fits = bytes <= self.left;
        self.left = self.left.saturating_sub(bytes);
        fits
    }

    pub(crate) fn is_used_up(self) -> bool {
        self.has_slice && self.left == 0
    }
}

impl Slicer {
    /// The slicer of an application that has runs, and reads no items of commands.
    pub(crate) const WITHOUT_ITEMS: Self = Self { cut: |_, _| Vec::new(), narrow: |_, _| {} };
}

/// Appends a *frame*: a length of four bytes, and the content. The payload of an entry of a run consists of frames.
pub(crate) fn put_frame(out: &mut Vec<u8>, content: &[u8]) {
    out.extend(u32::try_from(content.len()).expect("a frame is shorter than 4 GiB").to_le_bytes());
    out.extend_from_slice(content);
}

/// Returns the contents of consecutive frames.
pub(crate) fn frame_contents(frames: &Bytes) -> impl Iterator<Item = Bytes> {
    frame_ranges(frames).map(|frame| frames.slice(frame.start + FRAME_HEAD_BYTES..frame.end))
}

/// Returns a slice for each frame, as the items of one command.
pub(crate) fn frame_slices(payload: &[u8]) -> Vec<Slice> {
    let offset = |at: usize| u32::try_from(at).expect("an entry is shorter than 4 GiB");
    let slice = |(item, frame): (u32, Range<usize>)| Slice {
        index: 0,
        items: item..item + 1,
        kind: 0,
        data: offset(frame.start)..offset(frame.end),
        side: 0..0,
    };
    (0..).zip(frame_ranges(payload)).map(slice).collect()
}

fn frame_ranges(frames: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    core::iter::from_fn(move || {
        let start = end;
        let length = u32::from_le_bytes(*frames.get(start..)?.first_chunk()?);
        end = start + FRAME_HEAD_BYTES + usize_of(length.into());
        (end <= frames.len()).then_some(start..end)
    })
}

const FRAME_HEAD_BYTES: usize = 4;
/// The runs of one request.
pub const EXCERPT_RUNS_MAX: usize = 256;
/// The bytes of one answer beside its first slice.
pub const EXCERPT_BYTES_MAX: u32 = 1 << 20;
/// A slice of several items has at most this size, so it lies in at most two disk blocks.
pub const SLICE_BYTES: u32 = 4096;
