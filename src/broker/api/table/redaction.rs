//! Finds the events in a reply, because a client must not see their secrets.

use chronon_core::events::NewEvent;

use crate::api::{Claimed, Inspected, Letter, ListedEvent, Page, Schedule, StoredEvent};

/// Removes the secrets of an event.
pub(super) type Hide = fn(&mut NewEvent);

pub(super) trait HasEvents {
    fn redact(&mut self, hide: Hide);
}

/// The redaction of a reply that holds no event.
pub(super) fn plain(_: &mut dyn Send, _: Hide) {}

/// The redaction of a reply that holds events.
pub(super) fn events(reply: &mut impl HasEvents, hide: Hide) {
    reply.redact(hide);
}

impl HasEvents for StoredEvent {
    fn redact(&mut self, hide: Hide) {
        hide(&mut self.event);
    }
}

impl HasEvents for ListedEvent {
    fn redact(&mut self, hide: Hide) {
        self.event.redact(hide);
    }
}

impl HasEvents for Letter {
    fn redact(&mut self, hide: Hide) {
        self.event.redact(hide);
    }
}

impl HasEvents for Inspected {
    fn redact(&mut self, hide: Hide) {
        self.event.iter_mut().for_each(|stored| stored.redact(hide));
    }
}

impl HasEvents for Claimed {
    fn redact(&mut self, hide: Hide) {
        self.deliveries.iter_mut().for_each(|delivered| hide(&mut delivered.event));
    }
}

impl HasEvents for (Schedule, Box<NewEvent>) {
    fn redact(&mut self, hide: Hide) {
        hide(&mut self.1);
    }
}

impl<T: HasEvents> HasEvents for Page<T> {
    fn redact(&mut self, hide: Hide) {
        self.rows.iter_mut().for_each(|row| row.redact(hide));
    }
}
