//! Exactly-once acceptance of events that are forwarded from other topics.
//!
//! `forwarding_dedup.rs` records the events that have arrived, without a time limit. Seeking the
//! forwarding consumer group backwards requests events again. They are then accepted again, unless
//! their record or message id is still known.

use crate::events::agenda::Agenda;
use crate::events::api::answer::Published;
use crate::events::api::values::{Forwarded, GrantId, Source, Stored};
use crate::events::event::FieldTable;
use crate::events::forwarding_dedup::ForwardDedup;
use crate::events::group::Moment;
use crate::events::partition::Partition;

impl Partition {
    /// Advances a source's watermark, adding the source if it is new. Returns its number.
    pub(in crate::events) fn advance_source(
        &mut self,
        source: &Source,
        settled: GrantId,
        events: usize,
    ) -> u32 {
        let known = self.sources.iter().find(|(_, known)| known.from.source == *source);
        let number = known.map(|(number, _)| *number).unwrap_or_else(|| self.new_source(source));
        if let Some(arrivals) = self.sources.get_mut(&number) {
            arrivals.advance(settled, events.saturating_mul(LOOKED_AT_FOR_EACH));
        }
        number
    }

    /// Adds a source. At the limit, it replaces the oldest source that has no records.
    fn new_source(&mut self, source: &Source) -> u32 {
        let idle = self.sources.iter().find(|(_, known)| known.is_idle()).map(|(number, _)| *number);
        if let Some(idle) = idle.filter(|_| self.sources.len() >= SOURCES_MAX) {
            self.sources.remove(&idle);
        }
        let number = self.sources.last_key_value().map_or(1, |(last, _)| last + 1);
        self.sources.insert(number, ForwardDedup::new(source.clone()));
        number
    }

    /// Publishes a forwarded event. Returns `None` if it has already arrived, or its delivery has
    /// finished.
    pub(in crate::events) fn forward(
        &mut self,
        source: u32,
        forwarded: &Forwarded,
        fields: &FieldTable,
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<Published> {
        let Forwarded { grant, event } = forwarded;
        if let Some(known) = self.sources.get_mut(&source).and_then(|arrivals| arrivals.known(*grant)) {
            return known;
        }
        let event = fields.in_place(event, stored.item);
        let published = self.publish_routed((&event, event.hashes()), stored, moment, agenda);
        let refused = match &published {
            Published::Accepted { .. } | Published::Duplicate { .. } => None,
            Published::Refused(rejection) => Some(rejection.clone()),
            // The child records the arrival.
            Published::KeyMoved => return Some(published),
        };
        if let Some(arrivals) = self.sources.get_mut(&source) {
            arrivals.note(*grant, refused);
        }
        Some(published)
    }

    /// Drops one forwarding record or source. Returns false if there is none.
    pub(in crate::events) fn forget_arrival(&mut self) -> bool {
        let Some(mut last) = self.sources.last_entry() else { return false };
        if !last.get_mut().forget_any() {
            last.remove();
        }
        true
    }
}

/// Records examined for each forwarded event, so that they are dropped faster than they are added.
const LOOKED_AT_FOR_EACH: usize = 4;
/// The limit on sources. It is exceeded only if all of them still have records.
const SOURCES_MAX: usize = 10_000;
