//! Handles a full disk: tracks the state, manages the reserve file, and truncates unused files.
//!
//! ```text
//! an allocation fails         -> full: new commands are refused, and the reserve is released
//!                                for snapshots, which free segments for the journal to reuse
//! the reserve is reallocated  -> no longer full
//! ```
//!
//! Files are preallocated, so writing to one never needs space. A full disk therefore endangers no
//! durable data, and stops neither the journal nor a restart.
//!
//! This holds for filesystems that write in place. On a copy-on-write filesystem, any write can fail and halt the
//! node.

use alloc::vec::Vec;

use crate::collections::sorted::SortedSet;
use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId, Removal};
use crate::types::{GroupId, Mark, Marks, Monotonic, Nanos};

/// The engine's disk-space state.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct Space {
    is_full: bool,
    /// True if any allocation has run out of space since boot.
    is_scarce: bool,
    /// True if allocations are paused until the next retry.
    waits: bool,
    /// True if truncations are paused too, because even one of those ran out of space.
    cuts_wait: bool,
    tried_at: Option<Monotonic>,
    /// True if the current retry has not allocated the reserve yet.
    reserve_is_due: bool,
    resizing: Option<(DiskOpId, Sizing)>,
    /// Unused files that wait to be truncated.
    unused: Vec<Removal>,
}

/// A file resize in flight.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Sizing {
    /// Allocating the reserve with this size.
    Reserve(u64),
    /// Truncating a file to zero length.
    Nothing(Removal),
}

/// The effect of a disk completion on the space state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::engine) enum SpaceEvent {
    /// The completion belongs to another component.
    NotMine,
    /// The completion was handled, and the caller has nothing to record.
    Step,
    /// The reserve was allocated with this size.
    ReserveMade(u64),
}

/// Interval between retries to allocate space.
const RETRY_AFTER: Nanos = Nanos::from_millis(1_000);

impl Space {
    /// Returns true if an allocation has failed and the reserve has not been reallocated since.
    pub(in crate::engine) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns true if any allocation has run out of space since boot. The engine then uses no more
    /// space than it needs.
    pub(in crate::engine) fn is_scarce(&self) -> bool {
        self.is_scarce
    }

    /// Records that an allocation failed where a smaller one would do.
    pub(in crate::engine) fn found_too_little(&mut self) {
        self.is_scarce = true;
    }

    /// Returns true if a file may be allocated now.
    pub(in crate::engine) fn may_allocate(&self) -> bool {
        // A deletion can free thousands of segments. Unless their space is needed, writers do not wait for that.
        self.may_resize() || (!self.is_scarce && self.segment_being_cut().is_some())
    }

    pub(in crate::engine) fn segment_being_cut(&self) -> Option<u32> {
        match self.resizing {
            Some((_, Sizing::Nothing(Removal::File(FileId::Segment(slot))))) => Some(slot),
            _ => None,
        }
    }

    pub(in crate::engine) fn may_resize(&self) -> bool {
        !self.waits && self.resizing.is_none()
    }

    /// Returns true if no resize is in flight or waiting.
    pub(in crate::engine) fn is_idle(&self) -> bool {
        self.resizing.is_none() && self.unused.is_empty()
    }

    /// Records that an allocation ran out of space.
    pub(in crate::engine) fn found_none(&mut self, marks: &mut dyn Marks) {
        marks.hit(Mark::DiskFull);
        self.is_full = true;
        self.is_scarce = true;
        self.waits = true;
    }

    /// Clears the full state, because the reserve was reallocated and is in the manifest.
    pub(in crate::engine) fn found(&mut self, marks: &mut dyn Marks) {
        if self.is_full {
            marks.hit(Mark::DiskFullNoMore);
        }
        self.is_full = false;
    }

    /// Starts a retry and returns true if one is due.
    pub(in crate::engine) fn tries(&mut self, now: Monotonic) -> bool {
        if self.tried_at.is_some_and(|at| now.since(at) < RETRY_AFTER) {
            return false;
        }
        self.tried_at = Some(now);
        self.waits = false;
        self.cuts_wait = false;
        self.reserve_is_due = true;
        true
    }

    /// Returns true if the disk is full and the current retry has not allocated the reserve yet.
    pub(in crate::engine) fn needs_reserve(&self) -> bool {
        self.is_full && self.reserve_is_due
    }

    /// Leaves the released reserve's space to other files until the next retry.
    pub(in crate::engine) fn postpone_reserve(&mut self) {
        self.reserve_is_due = false;
    }

    /// Returns true if `file` waits to be truncated.
    pub(in crate::engine) fn will_cut(&self, file: FileId) -> bool {
        self.unused.contains(&Removal::of(file))
    }

    /// Returns true if a removal of chunks of `group` waits or is in flight.
    pub(in crate::engine) fn is_removing_chunks(&self, group: GroupId) -> bool {
        let is_of_group = |removal: &Removal| match removal {
            Removal::Chunks { group: owner, .. } | Removal::Archive(owner) => *owner == group,
            Removal::File(_) => false,
        };
        self.unused.iter().any(is_of_group)
            || matches!(&self.resizing, Some((_, Sizing::Nothing(removal))) if is_of_group(removal))
    }

    /// Queues an unused file for truncation.
    pub(in crate::engine) fn release(&mut self, file: FileId) {
        self.remove(Removal::of(file));
    }

    /// Like [`Self::release`] for many segments.
    pub(in crate::engine) fn release_segments(&mut self, slots: &SortedSet<u32>) {
        self.unused.retain(
            |removal| !matches!(removal, Removal::File(FileId::Segment(slot)) if slots.contains(slot)),
        );
        self.unused.extend(slots.iter().map(|slot| Removal::File(FileId::Segment(*slot))));
    }

    /// Queues a removal, unless it is queued.
    pub(in crate::engine) fn remove(&mut self, removal: Removal) {
        if !self.unused.contains(&removal) {
            self.unused.push(removal);
        }
    }

    /// Cancels the truncation of a file that is reused. Returns true if it was queued.
    pub(in crate::engine) fn keep(&mut self, file: FileId) -> bool {
        self.unused.extract_if(.., |other| *other == Removal::of(file)).count() > 0
    }

    /// Truncates the next unused file.
    pub(in crate::engine) fn shrink(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        if self.resizing.is_none()
            && !self.cuts_wait
            && let Some(removal) = self.take_next_removal()
        {
            let id = ids();
            out.push(removal.into_op(id));
            self.resizing = Some((id, Sizing::Nothing(removal)));
        }
    }

    /// Chunks go first. On a slow disk, a busy journal's segments would keep them waiting without end.
    fn take_next_removal(&mut self) -> Option<Removal> {
        match self.unused.iter().rposition(|removal| matches!(removal, Removal::Chunks { .. })) {
            Some(index) => Some(self.unused.remove(index)),
            None => self.unused.pop(),
        }
    }

    /// Allocates the reserve with this size.
    pub(in crate::engine) fn make_reserve(
        &mut self,
        bytes: u64,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        self.reserve_is_due = false;
        let id = ids();
        out.push(DiskOp::Allocate { id, file: FileId::Reserve, bytes });
        self.resizing = Some((id, Sizing::Reserve(bytes)));
    }

    /// Handles a completion.
    pub(in crate::engine) fn on_done(&mut self, done: &DiskDone, marks: &mut dyn Marks) -> SpaceEvent {
        let done_with =
            self.resizing.take_if(|(id, _)| *id == done.id && done.outcome != DiskOutcome::Failed);
        match (done_with, &done.outcome) {
            (None, _) => SpaceEvent::NotMine,
            (Some((_, Sizing::Nothing(removal))), DiskOutcome::Full) => {
                self.remove(removal);
                self.cuts_wait = true;
                SpaceEvent::Step
            }
            (Some((_, Sizing::Reserve(_))), DiskOutcome::Full) => {
                // Do not pause allocations, because a more urgent one may still succeed.
                let waits = self.waits;
                self.found_none(marks);
                self.waits = waits;
                SpaceEvent::Step
            }
            (Some((_, Sizing::Reserve(bytes))), _) => SpaceEvent::ReserveMade(bytes),
            (Some((_, Sizing::Nothing(_))), _) => {
                self.waits = false;
                SpaceEvent::Step
            }
        }
    }
}
