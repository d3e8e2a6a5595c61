//! Tracks whether a topic may have forgotten the id of a finished event within its present window:
//! because its table was full, or under an earlier window. `RetentionHolds` checks the evictions themselves.

use chronon_db::events::TopicConfig;

use crate::oracle::time_step::StepBack;

#[derive(Clone, Debug, Default)]
pub(super) struct Crowding {
    /// An upper bound on the size of the table.
    ids: u64,
    /// The number of events that may share their id.
    duplicates: u64,
    /// The ids that were accepted up to this time may have been evicted early.
    evicted_at: Option<u64>,
    /// Likewise for the events that share their id, under an earlier limit.
    duplicates_evicted_at: Option<u64>,
}

impl Crowding {
    /// Records the size of the table at the end of a log entry.
    pub(super) fn counted(&mut self, ids: u64) {
        self.ids = ids;
    }

    /// Returns an upper bound on the size of the table.
    pub(super) fn ids_max(&self) -> u64 {
        self.ids
    }

    /// Records the end of a configuration. Wider limits do not bring back what it let the topic forget.
    pub(super) fn end_config(&mut self, config: &TopicConfig, now: u64) {
        self.evicted_at = self.evicted_at.max(now.checked_sub(config.dedup_window.as_nanos()));
        if self.duplicates > config.dedup_ids_max {
            self.duplicates_evicted_at = Some(now);
        }
    }

    /// Records an attempt to add an id. Returns true if the table may be full.
    pub(super) fn add(&mut self, config: &TopicConfig, is_duplicate: bool, now: u64) -> bool {
        let is_full = self.ids >= config.dedup_ids_max;
        if is_full && !config.strict {
            self.evicted_at = Some(now);
        }
        self.ids += 1;
        self.duplicates += u64::from(is_duplicate);
        is_full
    }

    pub(super) fn may_have_evicted(&self, accepted_at: u64) -> bool {
        self.evicted_at.is_some_and(|at| accepted_at <= at)
    }

    /// Returns true if a finished event, which may share its id, may have been forgotten early.
    pub(super) fn may_have_forgotten(&self, config: &TopicConfig, accepted_at: u64) -> bool {
        self.may_have_evicted(accepted_at)
            || self.duplicates > config.dedup_ids_max
            || self.duplicates_evicted_at.is_some_and(|at| accepted_at <= at)
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        self.evicted_at.iter_mut().chain(&mut self.duplicates_evicted_at).for_each(|at| step.clamp(at));
    }
}
