//! The catalog's part in rebuilds, which may lose the end of its own log or of another group's.

use super::{CatalogState, NUMBERS_MAX};
use crate::model::{Feature, IDS_SKIPPED, NUMBERS_SKIPPED};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Nanos, Timestamp};

/// The snapshot's record of the last rebuild.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct RebuildRow {
    ids_skipped_at: Timestamp,
    doubtful_producer_max: i64,
}

impl CatalogState {
    /// Moves every counter past the values that the catalog's lost entries may have given out.
    pub(crate) fn skip_lost_numbers(&mut self, now: Timestamp) {
        if !self.schema.has(Feature::Rebuilds) {
            return;
        }
        self.skip_topic_ids(now);
        // A partition takes only a configuration whose revision is higher than its own.
        for (name, _) in self.topics.clone().iter() {
            self.topics.get_mut(name).expect("the topic was just listed").config.revision += NUMBERS_SKIPPED;
        }
        self.access.skip_lost_revisions();
        self.coordinator.skip_lost_numbers();
        self.coordinator.note_catalog_change();
        // A node ignores a map that is older than its assignment.
        if self.placement.is_enabled() {
            self.placement.version += NUMBERS_SKIPPED;
            self.placement.next_group += IDS_SKIPPED;
        }
    }

    /// Raises the fencing tokens of all topics, because a rebuilt group grants deliveries at ops that it has used before.
    pub(super) fn end_rebuild(&mut self, now: Timestamp) {
        self.skip_topic_ids(now);
        for topic in self.topics.values() {
            let base = self.token_bases.get(&topic.number).copied().unwrap_or_default();
            self.token_bases.insert(topic.number, base + NUMBERS_SKIPPED);
        }
    }

    pub(super) fn rebuild_row(&self) -> Option<RebuildRow> {
        let doubtful_producer_max = self.coordinator.doubtful_producer_max;
        self.ids_skipped_at.map(|ids_skipped_at| RebuildRow { ids_skipped_at, doubtful_producer_max })
    }

    pub(super) fn restore_rebuild(&mut self, row: RebuildRow) {
        self.ids_skipped_at = Some(row.ids_skipped_at);
        self.coordinator.doubtful_producer_max = row.doubtful_producer_max;
    }

    /// One rebuild may have many entries, and the ids would run out if each of them skipped some.
    fn skip_topic_ids(&mut self, now: Timestamp) {
        let is_same_rebuild = self.ids_skipped_at.is_some_and(|at| at <= now && now.since(at) < REBUILD_SPAN);
        if !is_same_rebuild {
            self.ids_skipped_at = Some(now);
            self.last_number = NUMBERS_MAX.min(self.last_number + IDS_SKIPPED);
        }
    }
}

const REBUILD_SPAN: Nanos = Nanos::from_secs(60);
