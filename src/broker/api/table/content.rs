//! The events in a call or in its reply. A user may neither write reserved meta nor read secrets.

use chronon_db::events::EventData;

use crate::api::{
    Claimed, ClaimedRecords, Inspected, Letter, ListedEvent, Page, Publish, PublishBatch, ReplaceEvent,
    Schedule, SetSchedule, Stage, StoredEvent, Transact, UpdateSchedule,
};
use crate::validate::{InvalidEvent, check_job, check_meta_keys, check_step, refuse_step};

/// Removes the secrets of an event.
pub(super) type Hide = fn(&mut EventData);
type Verdict = Result<(), InvalidEvent>;

/// Neither the call nor its reply has a user's meta.
pub(super) struct Plain;
/// The call has a user's meta.
pub(super) struct Checked;
/// The reply has events.
pub(super) struct Redacted;

pub(super) trait HasMeta {
    fn check_meta(&self) -> Verdict;
}

pub(super) trait HasEvents {
    fn redact(&mut self, hide: Hide);
}

impl Plain {
    pub(super) fn check<T>(_: &T) -> Verdict {
        Ok(())
    }

    pub(super) fn redact<T>(_: &mut T, _: Hide) {}
}

impl Checked {
    pub(super) fn check(call: &impl HasMeta) -> Verdict {
        call.check_meta()
    }

    pub(super) fn redact<T>(_: &mut T, _: Hide) {}
}

impl Redacted {
    pub(super) fn check<T>(_: &T) -> Verdict {
        Ok(())
    }

    pub(super) fn redact(reply: &mut impl HasEvents, hide: Hide) {
        reply.redact(hide);
    }
}

#[inline(always)]
fn check_event(event: &EventData) -> Verdict {
    check_meta_keys(&event.meta)?;
    check_job(event.job())?;
    check_step(event.job(), &event.ordering_key, event.due)
}

impl HasMeta for Publish {
    fn check_meta(&self) -> Verdict {
        check_event(&self.event)
    }
}

impl HasMeta for ReplaceEvent {
    fn check_meta(&self) -> Verdict {
        check_event(&self.event)
    }
}

impl HasMeta for SetSchedule {
    fn check_meta(&self) -> Verdict {
        refuse_step(self.event.job())?;
        check_event(&self.event)
    }
}

impl HasMeta for UpdateSchedule {
    fn check_meta(&self) -> Verdict {
        check_meta_keys(self.meta.as_deref().unwrap_or_default())?;
        refuse_step(self.job.as_deref())?;
        check_job(self.job.as_deref())
    }
}

impl HasMeta for PublishBatch {
    fn check_meta(&self) -> Verdict {
        let events = &self.events.packed;
        if events.has_meta() || events.has_fields() {
            for event in (0..events.len()).map(|index| events.get(index)) {
                check_meta_keys(&event.meta)?;
                check_job(event.job())?;
                check_step(event.job(), event.ordering_key, event.due)?;
            }
        }
        Ok(())
    }
}

impl HasMeta for Transact {
    fn check_meta(&self) -> Verdict {
        self.events.iter().try_for_each(|(_, event)| check_event(event))
    }
}

impl HasMeta for Stage {
    fn check_meta(&self) -> Verdict {
        self.work.check_meta()
    }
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
        self.deliveries.iter_mut().for_each(|delivered| delivered.event.edit_fields(hide));
    }
}

impl HasEvents for ClaimedRecords {
    fn redact(&mut self, hide: Hide) {
        self.claimed.redact(hide);
    }
}

impl HasEvents for (Schedule, Box<EventData>) {
    fn redact(&mut self, hide: Hide) {
        hide(&mut self.1);
    }
}

impl<T: HasEvents> HasEvents for Page<T> {
    fn redact(&mut self, hide: Hide) {
        self.rows.iter_mut().for_each(|row| row.redact(hide));
    }
}
