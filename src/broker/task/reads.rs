//! The reads of events and log entries that a task can wait for.

use std::iter;
use std::sync::Arc;

use chronon_core::types::slices::ItemRun;
use chronon_core::types::{Entry, GroupId, Op, Timestamp};
use chronon_db::events::{EventData, Stored};

use super::journal::Value;
use super::requests::{WRONG_OUTCOME, refused};
use super::{Context, Patience, Step};
use crate::api::Refused;
use crate::router::stall_reason;
use crate::scheduler::{LogData, Outcome};
use crate::shared::{CachedEntry, Shared};

impl Context<'_> {
    /// Reads the log entry at `op`, and those that follow within `read_ahead` bytes.
    #[track_caller]
    pub(crate) fn entries(&mut self, group: GroupId, op: Op, read_ahead: u32) -> Step<Arc<Vec<Entry>>> {
        self.look_up(
            (group, op),
            |_| (Vec::new(), read_ahead),
            Patience::Full,
            |_, data| match data {
                LogData::Entries(entries) => Ok(entries),
                LogData::Excerpts(_) => unreachable!("{WRONG_OUTCOME}"),
            },
        )
    }

    /// Reads one event.
    #[track_caller]
    pub(crate) fn event(&mut self, group: GroupId, stored: Stored) -> Step<EventData> {
        Ok(self.next_event(group, stored, [])?.1)
    }

    /// Reads an event and the time at which it was accepted. If it is not cached, the same read takes the
    /// first of the `upcoming` events into the cache.
    #[track_caller]
    pub(crate) fn next_event(
        &mut self,
        group: GroupId,
        stored: Stored,
        upcoming: impl IntoIterator<Item = Stored>,
    ) -> Step<(Timestamp, EventData)> {
        let upcoming = upcoming.into_iter().map(|stored| (stored, 1));
        self.read_cached((group, stored), upcoming, self.patience, |holder| holder.event(stored))
    }

    /// Like [`Self::next_event`], but returns the event's entry or excerpt. `upcoming` has runs of events.
    #[track_caller]
    pub(crate) fn holder(
        &mut self,
        group: GroupId,
        stored: Stored,
        upcoming: impl IntoIterator<Item = (Stored, u32)>,
        patience: Patience,
    ) -> Step<Arc<CachedEntry>> {
        self.read_cached((group, stored), upcoming.into_iter(), patience, |holder| Some(Arc::clone(holder)))
    }

    /// Reads the first of these events and some others into the cache, unless the first is there.
    #[track_caller]
    pub(crate) fn prefetch(&mut self, group: GroupId, mut events: impl Iterator<Item = Stored>) -> Step<()> {
        let Some(first) = events.next() else { return Ok(()) };
        self.read_cached((group, first), events.map(|stored| (stored, 1)), Patience::Full, |_| Some(()))
    }

    /// Waits until a Kafka fetch has left a run to be read ahead.
    #[track_caller]
    pub(crate) fn await_read_ahead(&mut self) -> Step<()> {
        let start = |shared: &mut Shared, waiter| {
            shared.read_ahead.reader = Some(waiter);
            None
        };
        self.wait(start, |_, _| ())
    }

    #[track_caller]
    fn read_cached<T: Value>(
        &mut self,
        (group, stored): (GroupId, Stored),
        upcoming: impl Iterator<Item = (Stored, u32)>,
        patience: Patience,
        select: impl Fn(&Arc<CachedEntry>) -> Option<T>,
    ) -> Step<T> {
        let missing = || Refused::Unavailable(format!("group {group} has no event at {stored:?}"));
        if let Some(cached) = self.once(|shared| shared.payloads.holder(group, stored).map(&select))? {
            return Ok(cached.ok_or_else(missing)?);
        }
        let plan = |shared: &mut Shared| {
            let mut upcoming = upcoming.peekable();
            let read_ahead = upcoming.peek().map_or(0, |_| shared.config.limits.read_ahead_bytes);
            (shared.payloads.missing_runs(group, iter::once((stored, 1)).chain(upcoming)), read_ahead)
        };
        self.look_up((group, stored.op), plan, patience, |shared, data| {
            shared.payloads.insert(group, &data, stored);
            shared.payloads.holder(group, stored).and_then(&select).ok_or_else(missing)
        })
    }

    /// `plan` returns the runs and the read-ahead.
    #[track_caller]
    fn look_up<T: Value>(
        &mut self,
        at: (GroupId, Op),
        plan: impl FnOnce(&mut Shared) -> (Vec<ItemRun>, u32),
        patience: Patience,
        select: impl FnOnce(&mut Shared, LogData) -> Result<T, Refused>,
    ) -> Step<T> {
        Ok(self.wait(
            |shared, waiter| {
                let (runs, read_ahead) = plan(shared);
                shared.router.look_up(&mut shared.scheduler, waiter, at, runs, read_ahead);
                (patience == Patience::Short).then(|| shared.now() + shared.router.stalls.threshold())
            },
            |shared, outcome| match outcome {
                Outcome::Entries(data) => select(shared, data.map_err(|failure| refused(&failure))?),
                // The lookup goes on, and a retry joins it.
                Outcome::Woken => Err(Refused::Unavailable(stall_reason(at.0))),
                _ => unreachable!("{WRONG_OUTCOME}"),
            },
        )??)
    }
}
