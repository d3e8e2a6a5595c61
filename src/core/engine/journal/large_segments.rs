//! Large-segment mode: the journal switches to larger segments while it fills them quickly.
//!
//! Each segment costs two manifest updates and often a snapshot. That is a dozen small, sequential
//! operations, each queued behind all large flushes in flight. At full disk speed a normal segment
//! fills before they finish, and the disk then idles. A slow disk never enters the mode: it has
//! time for those operations, and would take long to allocate a large file.

use crate::engine::EngineConfig;
use crate::types::{Mark, Marks, Monotonic};

/// The mode, and the time of the last segment roll.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct LargeSegments {
    is_on: bool,
    rolled_at: Option<Monotonic>,
}

/// Size of a large segment, in normal segments.
const LONG_TIMES: u64 = 4;

impl LargeSegments {
    /// Infers the mode from the size of the file in which the journal resumes, so that a restart
    /// preserves it.
    pub(in crate::engine) fn at_start(config: &EngineConfig, file_bytes: u64) -> Self {
        Self { is_on: file_bytes > config.segment_bytes, rolled_at: None }
    }

    /// Updates the mode when a segment is full. The two thresholds are far apart, because a switch
    /// reallocates all of the journal's files.
    pub(in crate::engine) fn rolled(&mut self, config: &EngineConfig, now: Monotonic, marks: &mut dyn Marks) {
        let Some(took) = self.rolled_at.replace(now).map(|before| now.since(before)) else { return };
        if self.is_on && took > config.segment_calm_after {
            marks.hit(Mark::HurryOver);
            self.is_on = false;
        } else if took < config.segment_hurried_within {
            self.is_on = true;
        }
    }

    /// Returns the size for the next segment.
    pub(in crate::engine) fn segment_bytes(&self, config: &EngineConfig) -> u64 {
        config.segment_bytes * if self.is_on { LONG_TIMES } else { 1 }
    }
}
