//! Checks the effect of each entry on the jobs of a topic: its cancels, skips and notices.
//!
//! | Module | Rule |
//! |---|---|
//! | `group` | An attempt ends, backs off and dies by the options of its event and the limits of its group. |
//! | `paces` | A rate is never exceeded, and holds events no longer than it must. |
//! | `lanes` | Flows take turns, and no priority starves. |
//! | `overlaps` | A consumer group runs one event of a singleton key at a time, whatever other groups do. |
//! | `stopping` | A cancelled job counts against the limits until its worker is told. |
//! | `notices` | Each dead letter gets one notice, which stays until a command removes it. |
//!
//! No answer tells that an event was skipped. The model reads that one fact from the state, and then requires its
//! cause. It judges skips and the choice of a cancel only in entries with one command.

mod group;
mod lanes;
mod loans;
mod notices;
mod overlaps;
mod paces;
mod stopping;

use chronon_db::events::{
    CancelledEvent, CancelledStage, DeliveryState, EventPlace, EventsAnswer, EventsCommand,
};

use super::Topic;
use super::picture::{Change, Picture, Step};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::consumers::is_in_progress;
use crate::oracle::event_fates::topic;
pub(super) use group::{Failure, GroupJobs, Seen};
pub(super) use notices::Notices;
pub(super) use stopping::Lease;

impl Topic {
    /// Applies a command about jobs. `is_alone` is true if its entry has no other act in the topic.
    pub(super) fn job_command(
        &mut self,
        (command, answer): &(EventsCommand, EventsAnswer),
        (history, is_alone): (&topic::Topic, bool),
        step: &Step<'_>,
    ) {
        match (command, answer) {
            (_, EventsAnswer::CancelledUnfinished(events)) => {
                for event in events {
                    if let Some(seq) = history.seqs.get(&event.offset) {
                        self.cancel_job(*seq, event.stage == CancelledStage::Running, is_alone);
                    }
                }
            }
            (EventsCommand::Noticed { numbers, .. }, _) => self.notices.remove(numbers),
            (EventsCommand::RestoreResults { .. }, _) => {}
            (EventsCommand::RestoreNotices { notices, .. }, _) => self.notices.restore(notices),
            (
                EventsCommand::Limit { group, .. }
                | EventsCommand::MovePortions { group, .. }
                | EventsCommand::DeclareTasks { group, .. }
                | EventsCommand::NoticePause { group, .. }
                | EventsCommand::Reserve { group, .. },
                _,
            ) => self
                .groups
                .get_mut(group)
                .into_iter()
                .for_each(|group| group.job_command((command, answer), is_alone, step)),
            _ => unreachable!("the model knows {command:?}"),
        }
    }

    /// Removes a record that no consumer has had.
    pub(super) fn cancel(&mut self, seq: u64) {
        self.cancel_job(seq, false, true);
    }

    fn cancel_job(&mut self, seq: u64, was_running: bool, is_alone: bool) {
        self.groups.values_mut().for_each(|group| group.cancel(seq, was_running, is_alone));
        self.bounds.iter_mut().for_each(|bounds| bounds.pin());
    }

    /// Checks the entry, after the consumer groups have.
    pub(super) fn check_jobs(&mut self, change: &Change<'_>, compared: &mut Compared) -> Result<(), Broken> {
        self.has_had_groups |= !self.groups.is_empty();
        let owed = self.groups.iter_mut().flat_map(|(name, group)| group.jobs.take_notices(name)).collect();
        let is_used = self.groups.values().any(|group| group.jobs.has_failure_topic());
        self.notices.check(owed, is_used, change, compared)?;
        let Some(before) = change.before.filter(|_| change.acts.len() <= 1) else { return Ok(()) };
        if let Some((command, EventsAnswer::CancelledUnfinished(events))) =
            change.acts.first().and_then(|act| act.job())
        {
            self.check_cancel((command, events), before, change, compared)?;
        }
        let mut overlaps = change.history().order.singletons.overlaps.iter();
        overlaps.try_for_each(|overlap| self.check_overlap(*overlap, before, change, compared))
    }

    /// Checks that a cancel takes exactly the unfinished ones among its ready events, and tells if they were running.
    fn check_cancel(
        &self,
        (command, events): (&EventsCommand, &[CancelledEvent]),
        before: &Picture,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        for (index, row) in before.rows.iter().enumerate() {
            let told = events.iter().find(|event| event.offset == row.offset).map(|event| event.stage);
            let is_named = match command {
                EventsCommand::CancelUnfinished { event: name, .. } => {
                    self.limits.is_holder(row.offset, name)
                }
                EventsCommand::CancelAt { places, .. } => places.contains(&EventPlace::Ready(row.seq)),
                _ => unreachable!("only these commands cancel"),
            };
            let Some(is_unfinished) =
                self.is_unfinished(before, row.seq).filter(|_| is_named || told.is_some())
            else {
                continue;
            };
            compared.cancel_wins += 1;
            let is_running =
                before.states.iter().any(|states| matches!(states[index], DeliveryState::Processing { .. }));
            let expected = is_unfinished.then_some(if is_running {
                CancelledStage::Running
            } else {
                CancelledStage::Waiting
            });
            if told != expected || told.is_some() && change.after.row(row.seq).is_some() {
                let what = format!(
                    "expected {command:?} to remove event {} exactly if it is unfinished, and to answer {expected:?}, but it answers {told:?}",
                    row.seq
                );
                return Err(Broken::new("CancelWins", what));
            }
        }
        Ok(())
    }

    /// Tells whether a consumer group has yet to finish an event, or none has had it.
    fn is_unfinished(&self, picture: &Picture, seq: u64) -> Option<bool> {
        let Some(index) = picture.rows.iter().position(|row| row.seq == seq) else { return Some(false) };
        if picture.states.is_empty() {
            return (!self.has_had_groups && !picture.rows[index].ended).then_some(true);
        }
        let mut states = picture.states.iter().map(|states| &states[index]);
        Some(states.any(|state| is_in_progress(state) || *state == DeliveryState::Buffered))
    }
}
