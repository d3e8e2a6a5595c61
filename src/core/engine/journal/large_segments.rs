//! Whether the journal fills its segments in a hurry, and is to get long ones.
//!
//! Each segment costs two manifests and often a snapshot: a dozen short operations, one after the other, each of which queues behind
//! all long flushes that are on their way. At the disk's full speed a usual segment is full before they are over, and the disk stands
//! idle until they are. A slow disk is never in a hurry: it has time for them, and would take long to make a long file.

use crate::engine::EngineConfig;
use crate::types::{Mark, Marks, Monotonic};

/// What the times at which segments were full say.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct LargeSegments {
    is_on: bool,
    rolled_at: Option<Monotonic>,
}

/// A long segment is as long as so many usual ones.
const LONG_TIMES: u64 = 4;

impl LargeSegments {
    /// Of a journal that goes on in a file of this length: a start does not change its mind.
    pub(in crate::engine) fn at_start(config: &EngineConfig, file_bytes: u64) -> Self {
        Self { is_on: file_bytes > config.segment_bytes, rolled_at: None }
    }

    /// A segment is full. The two spans lie far apart, for to change its mind makes the journal write all of its files anew.
    pub(in crate::engine) fn rolled(&mut self, config: &EngineConfig, now: Monotonic, marks: &mut dyn Marks) {
        let Some(took) = self.rolled_at.replace(now).map(|before| now.since(before)) else { return };
        if self.is_on && took > config.segment_calm_after {
            marks.hit(Mark::HurryOver);
            self.is_on = false;
        } else if took < config.segment_hurried_within {
            self.is_on = true;
        }
    }

    /// Bytes that the next segment should have.
    pub(in crate::engine) fn segment_bytes(&self, config: &EngineConfig) -> u64 {
        config.segment_bytes * if self.is_on { LONG_TIMES } else { 1 }
    }
}
