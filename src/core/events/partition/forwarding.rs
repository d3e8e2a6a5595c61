//! Events that come from partitions of other topics: each is accepted once, however often it is sent and however long ago that was.
//!
//! `arrivals.rs` knows what has come. Who sets the consumer group that forwards to an earlier place wants what lies there again: it is
//! accepted once more unless something of it is still known.

use crate::events::agenda::Agenda;
use crate::events::api::answer::Published;
use crate::events::api::command::{Forwarded, GrantId, Source, Stored};
use crate::events::forwarding_dedup::Arrivals;
use crate::events::group::Moment;
use crate::events::in_place::EventInPlace;
use crate::events::partition::Partition;

impl Partition {
    /// The number of a source, which has said how far it is.
    pub(in crate::events) fn hear_source(&mut self, source: &Source, settled: GrantId, events: usize) -> u32 {
        let known = self.sources.iter().find(|(_, known)| known.from.source == *source);
        let number = known.map(|(number, _)| *number).unwrap_or_else(|| self.new_source(source));
        if let Some(arrivals) = self.sources.get_mut(&number) {
            arrivals.hear(settled, events.saturating_mul(LOOKED_AT_FOR_EACH));
        }
        number
    }

    /// One too many takes the place of the oldest from which nothing has to be known.
    fn new_source(&mut self, source: &Source) -> u32 {
        let idle = self.sources.iter().find(|(_, known)| known.is_idle()).map(|(number, _)| *number);
        if let Some(idle) = idle.filter(|_| self.sources.len() >= SOURCES_MAX) {
            self.sources.remove(&idle);
        }
        let number = self.sources.last_key_value().map_or(1, |(last, _)| last + 1);
        self.sources.insert(number, Arrivals::new(source.clone()));
        number
    }

    /// Accepts an event from this source, or says why not; `None` when it is here already, or its delivery is over.
    pub(in crate::events) fn forward(
        &mut self,
        source: u32,
        forwarded: &Forwarded,
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<Published> {
        let Forwarded { grant, event } = forwarded;
        if let Some(known) = self.sources.get_mut(&source).and_then(|arrivals| arrivals.known(*grant)) {
            return known;
        }
        let event = EventInPlace::from(event);
        let published = self.publish((&event, event.name()), stored, moment, agenda);
        if let Some(arrivals) = self.sources.get_mut(&source) {
            let refused = if let Published::Refused(why) = &published { Some(why.clone()) } else { None };
            arrivals.note(*grant, refused);
        }
        Some(published)
    }

    /// Forgets a place from which an event came, or a source; whether there was any.
    pub(in crate::events) fn forget_arrival(&mut self) -> bool {
        let Some(mut last) = self.sources.last_entry() else { return false };
        if !last.get_mut().forget_any() {
            last.remove();
        }
        true
    }
}

/// Places that are looked at for each event: so that they go faster than they come.
const LOOKED_AT_FOR_EACH: usize = 4;
/// Sources that are known, unless something has to be known of more of them.
const SOURCES_MAX: usize = 10_000;
