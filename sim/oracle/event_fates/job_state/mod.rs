//! The facts about jobs that the reference model keeps. `jobs` updates and checks them.

mod singletons;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::Blob;
use chronon_db::events::JobOptions;

use crate::oracle::time_step::StepBack;
pub(super) use singletons::{Overlap, Singletons, States};

/// The jobs of one topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Jobs {
    /// By offset.
    pub options: SortedMap<u64, JobOptions>,
    /// The offsets of the events that were cancelled after they had become ready.
    pub revoked: SortedSet<u64>,
    /// The consumer group and the position of each acknowledgement by which the current entry has filtered.
    pub filtered: Vec<(String, u64)>,
    /// The start of each replacement's longest wait, by offset.
    pub debounced_since: SortedMap<u64, u64>,
    /// The results of each event that has had a report, with their consumer groups.
    pub results: SortedMap<u64, Vec<(String, Blob)>>,
    /// The attempts that the current entry has ended with a worker or a stack trace.
    pub endings: Vec<Ending>,
}

/// The effect of an event's options and its consumer group's timeout on one attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// The earliest time at which its timeout may end it.
    pub cutoff: u64,
    /// False if the entry that granted it has also changed the group's timeout.
    pub is_sure: bool,
    /// The time by which each lease of an endpoint's attempt exceeds the ack timeout.
    pub extension: u64,
    /// The event's own limit. Zero means none.
    pub attempts_max: Option<u32>,
    pub is_endpoint: bool,
}

/// An attempt that a settlement has ended.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    pub offset: u64,
    pub group: String,
    pub worker: String,
    pub trace: String,
    pub duration: u64,
    /// True if the attempt was open, and its member had a name at the grant.
    pub is_timed: bool,
}

impl Jobs {
    pub(super) fn step_back(&mut self, step: StepBack) {
        self.debounced_since.values_mut().for_each(|since| step.clamp(since));
    }
}
