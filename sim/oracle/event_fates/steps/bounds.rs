//! Checks the start of a topic's log, and the events that key compaction removes.

use chronon_db::events::{DeliveryState, EventsCommand, GroupView, Mode};
use chronon_db::model::Retention;

use super::acts::{Act, Effect};
use super::picture::{Change, Picture};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;

/// The start of a log that a command about logs has named.
#[derive(Clone)]
pub(super) struct Bounds {
    /// The start after the previous entry.
    start: u64,
    /// True after key compaction or a restore. The start may then lie before the first event.
    has_holes: bool,
}

impl Bounds {
    pub(super) fn new(start: u64) -> Self {
        Self { start, has_holes: false }
    }

    /// Records that a topic keeps its start although a cancel removes an event.
    pub(super) fn pin(&mut self) {
        self.has_holes = true;
    }

    /// Checks an entry after which the log begins at `start`.
    pub(super) fn check(
        &mut self,
        start: u64,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        compared.retention += 1;
        self.has_holes |=
            change.effects().any(|effect| matches!(effect, Effect::Compacted { .. } | Effect::Placed));
        let mut least = self.start.max(change.floor);
        let mut most = least.max(change.after.view.first_seq);
        let only_effect = match change.acts {
            [act] => act.effects().first(),
            _ => None,
        };
        if let Some(Effect::Compacted { named, obsolete, lowest }) = only_effect {
            most = least;
            if let Some(before) = change.before {
                check_compaction((named, obsolete), *lowest, before, change.after)?;
            }
        } else if !self.has_holes {
            least = most;
        } else if let Some(first) = change.before.and_then(|before| before.rows.first())
            && change.after.row(first.seq).is_none()
            && !change.acts.iter().any(is_carry)
            && !change.has_cancelled(first)
        {
            least = least.max(first.seq + 1);
        }
        let told = if let Some(Effect::Truncated { start, .. }) = only_effect { *start } else { start };
        if !(least..=most).contains(&start) || told != start {
            let what = format!(
                "expected the log of topic {} to start at {least} to {most} after op {}, but it starts at {start} and the answer says {told}",
                change.topic, change.step.op
            );
            return Err(Broken::new("LogStartJustified", what));
        }
        self.start = start;
        Ok(())
    }
}

/// Checks that key compaction has removed exactly the obsolete events that no consumer group needs.
fn check_compaction(
    (named, obsolete): (&[u64], &[u64]),
    lowest: Option<u64>,
    before: &Picture,
    after: &Picture,
) -> Result<(), Broken> {
    use DeliveryState as D;
    let is_log = before.view.config.retention == Retention::Log;
    let protects = |group: &GroupView| !is_log || group.options.mode != Mode::Kafka;
    for (index, row) in before.rows.iter().enumerate().filter(|(_, row)| obsolete.contains(&row.seq)) {
        let states: Vec<&D> = before.states.iter().filter_map(|states| states.get(index)).collect();
        let is_open = |state: &D| !matches!(state, D::Processed | D::Skipped | D::Expired | D::Discarded);
        let mut groups = before.view.groups.iter().zip(&states);
        let is_needed = groups.any(|(group, state)| protects(group) && is_open(state));
        // A native group that has not settled an earlier event may also keep this one for a share group.
        let may_stay = states.iter().any(|state| is_open(state)) && before.view.groups.iter().any(protects);
        let stays = after.row(row.seq).is_some();
        if stays != is_needed && !(stays && may_stay) {
            let what = format!(
                "expected key compaction to keep event {} exactly if a consumer group needs it (its deliveries are {states:?}), but it is retained: {stays}",
                row.seq
            );
            return Err(Broken::new("RetentionHolds", what));
        }
    }
    let expected = named.iter().copied().filter(|seq| after.row(*seq).is_some()).min();
    if lowest != expected {
        let what = format!(
            "expected key compaction to answer that event {expected:?} is the first of {named:?} that stays, but it says {lowest:?}"
        );
        return Err(Broken::new("RetentionHolds", what));
    }
    Ok(())
}

/// Returns true for archive compaction, which leaves holes without moving the start.
fn is_carry(act: &Act) -> bool {
    matches!(act.said(), Some((EventsCommand::Carry { .. }, _)))
}
