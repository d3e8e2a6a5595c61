//! Checks the verdict on an event that falls due after another with its singleton key (`SingletonHolds`).
//!
//! A consumer group skips the event exactly if it has an unfinished one with that key. Before schema 4, all groups skip it if
//! any has not finished the last one.
//!
//! An entry with one command finishes events, but makes none unfinished again before it skips.

use chronon_db::events::DeliveryState;
use chronon_db::model::Feature;

use super::super::Topic;
use super::super::picture::{Change, Picture};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::consumers::is_in_progress;
use crate::oracle::event_fates::job_state::Overlap;

impl Topic {
    pub(super) fn check_overlap(
        &self,
        overlap: Overlap,
        before: &Picture,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.singletons += 1;
        if change.step.schema.has(Feature::SafeDefaults) && !before.states.is_empty() {
            return (0..before.states.len())
                .try_for_each(|group| check_group(overlap, group, before, change));
        }
        let Overlap { offset, last_seq, is_skipped } = overlap;
        let is_wrong = if is_skipped {
            last_seq < before.view.next_seq && self.is_unfinished(before, last_seq) == Some(false)
        } else {
            self.is_unfinished(change.after, last_seq) == Some(true)
        };
        // An earlier event may wait for the first consumer group, although the last one has gone.
        let has_other_cause = is_skipped
            && change.step.schema.has(Feature::SafeDefaults)
            && rivals(overlap, before, change)
                .any(|index| self.is_unfinished(before, before.rows[index].seq) != Some(false));
        if is_wrong && !has_other_cause {
            let what = format!(
                "expected event {offset} to be skipped exactly if the event at position {last_seq}, which has its singleton key, is unfinished, but it is skipped: {is_skipped}"
            );
            return Err(Broken::new("SingletonHolds", what));
        }
        Ok(())
    }
}

fn check_group(overlap: Overlap, group: usize, before: &Picture, change: &Change<'_>) -> Result<(), Broken> {
    let Overlap { offset, last_seq, is_skipped } = overlap;
    let after = change.after;
    let name = &before.view.groups[group].name;
    let state_after = |seq: u64| {
        let group = after.view.groups.iter().position(|view| view.name == *name)?;
        after.states.get(group)?.get(after.rows.iter().position(|row| row.seq == seq)?)
    };
    let own_state = change.history().seqs.get(&offset).and_then(|seq| state_after(*seq));
    let was_busy = last_seq >= before.view.next_seq
        || rivals(overlap, before, change).any(|index| is_unfinished(&before.states[group][index]));
    let what = if (is_skipped || own_state == Some(&DeliveryState::Processed)) && !was_busy {
        format!(
            "expected consumer group {name} to get event {offset}, because it has finished the earlier ones with its singleton key"
        )
    } else if own_state.is_some_and(is_unfinished) && state_after(last_seq).is_some_and(is_unfinished) {
        format!(
            "expected consumer group {name} to skip event {offset}, because it has not finished the last one with its singleton key"
        )
    } else {
        return Ok(());
    };
    Err(Broken::new("SingletonHolds", what))
}

/// Returns the indexes of the rows that have the event's singleton key.
fn rivals(overlap: Overlap, picture: &Picture, change: &Change<'_>) -> impl Iterator<Item = usize> {
    let key_of = |offset: u64| change.history().jobs.options.get(&offset).map(|job| &job.singleton);
    let rows = picture.rows.iter().enumerate();
    rows.filter(move |(_, row)| key_of(row.offset) == key_of(overlap.offset)).map(|(index, _)| index)
}

fn is_unfinished(state: &DeliveryState) -> bool {
    is_in_progress(state) || *state == DeliveryState::Buffered
}
