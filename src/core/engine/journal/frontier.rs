//! The *frontier*: a place shortly after the end of a resting journal, beyond which no flush is written.
//!
//! Without one, recovery must read the open and the spare segment whole, because any block may hold a flush.
//!
//! ```text
//! Absent -> Zeroing -> Set -> Lifting -> Absent
//! ```
//!
//! The manifest records the frontier from some time after `Set` until the end of `Lifting`. The writer respects it for
//! all that time, so no version of the manifest hides a flush.

use alloc::vec;

use crate::engine::disk::{DiskOp, DiskOpId, DiskOut, FileId};
use crate::engine::manifest::JournalPlace;
use crate::types::{Monotonic, usize_of};

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Frontier {
    state: State,
    /// The end of the last window. Its blocks have been written before.
    zeroed_to: JournalPlace,
    /// The time since which no flush can start.
    waiting_since: Option<Monotonic>,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Absent,
    /// Flushes wait, because the zeros could overwrite them.
    Zeroing(Window, DiskOpId),
    Set(Window),
    /// A manifest without the frontier is to be written.
    Lifting(Window),
}

/// The free blocks before a frontier.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub from: JournalPlace,
    pub bytes: u64,
}

impl Window {
    fn middle(self) -> JournalPlace {
        self.from.after(self.bytes / 2)
    }

    fn end(self) -> JournalPlace {
        self.from.after(self.bytes)
    }
}

impl Frontier {
    /// Sets the frontier to the end of `window`, which lies in `file`.
    ///
    /// The window is filled with zeros first. The flushes of a resting node are small, and those are slow in blocks that
    /// are only reserved.
    pub(super) fn set(
        &mut self,
        now: Monotonic,
        window: Window,
        file: FileId,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        assert!(self.is_absent(), "a frontier is lifted before the next is set");
        let from = window.from.max(self.zeroed_to);
        if from >= window.end() {
            self.state = State::Set(window);
            return;
        }
        let id = ids();
        let data = vec![0; usize_of(window.end().offset - from.offset)].into();
        out.push(DiskOp::Write { id, file, offset: from.offset, data });
        self.state = State::Zeroing(window, id);
        self.zeroed_to = window.end();
        self.waiting_since = Some(now);
    }

    /// Returns true if the completed operation wrote the zeros.
    pub(in crate::engine) fn on_done(&mut self, id: DiskOpId) -> bool {
        let State::Zeroing(window, write) = self.state else { return false };
        if write == id {
            self.state = State::Set(window);
            self.waiting_since = None;
        }
        write == id
    }

    /// Returns true if a flush may end at `end`. Half of the window remains for the time that lifting takes.
    pub(super) fn admits(&mut self, now: Monotonic, end: JournalPlace) -> bool {
        let window = match self.state {
            State::Absent => return true,
            State::Zeroing(..) => panic!("no flush starts while zeros are written"),
            State::Set(window) | State::Lifting(window) => window,
        };
        if end > window.middle() {
            self.lift();
        }
        if end > window.end() {
            self.waiting_since = Some(now);
        }
        end <= window.end()
    }

    /// Asks for a manifest without the frontier.
    pub(super) fn lift(&mut self) {
        if let State::Set(window) = self.state {
            self.state = State::Lifting(window);
        }
    }

    /// Call it while every version of the manifest that a boot could find has no frontier.
    pub(in crate::engine) fn note_unrecorded(&mut self) {
        if let State::Lifting(_) = self.state {
            self.state = State::Absent;
            self.waiting_since = None;
        }
    }

    /// Returns the frontier for the next manifest.
    pub(in crate::engine) fn wanted(&self) -> Option<JournalPlace> {
        match self.state {
            State::Set(window) => Some(window.end()),
            State::Absent | State::Zeroing(..) | State::Lifting(_) => None,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self.state, State::Absent)
    }

    pub(in crate::engine) fn is_lifting(&self) -> bool {
        matches!(self.state, State::Lifting(_))
    }

    pub(super) fn waiting_since(&self) -> Option<Monotonic> {
        self.waiting_since
    }
}
