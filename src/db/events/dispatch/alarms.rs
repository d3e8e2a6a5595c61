//! Hands the due alarms of a wake-up entry to their partitions.

use alloc::vec::Vec;

use crate::events::agenda::Alarm;
use crate::events::group::{self, Moment};
use crate::events::{ALARMS_MAX, EventsState};
use crate::model::Feature;

impl EventsState {
    /// Handles the alarms that are due, up to [`ALARMS_MAX`]. The next log entry handles the rest.
    pub(in crate::events) fn run_alarms(&mut self, moment: Moment) {
        let mut touched = Vec::new();
        let mut left = ALARMS_MAX;
        while left > 0
            && let Some((at, alarm)) = self.agenda.take_due(moment.now)
        {
            let mut handled = 1;
            let (topic, group) = match alarm {
                Alarm::Due { topic }
                | Alarm::Expires { topic, .. }
                | Alarm::Retain { topic }
                | Alarm::Close { topic }
                | Alarm::Plan { topic, .. } => (topic, None),
                Alarm::BackoffEnded { topic, group, .. }
                | Alarm::Unsettled { topic, group, .. }
                | Alarm::LeaseExpired { topic, group, .. }
                | Alarm::Paced { topic, group, .. }
                | Alarm::Grant { topic, group } => (topic, Some(group)),
            };
            let Some(partition) = self.partitions.get_mut(&topic) else { continue };
            let is_pace = matches!(alarm, Alarm::Paced { .. });
            let group = group.map(|number| if is_pace { partition.paced_group(number) } else { number });
            let agenda = &mut self.agenda;
            match (alarm, group.and_then(|number| partition.groups.get_mut(&number))) {
                (Alarm::Due { .. }, _) => handled = partition.fire(at, left, moment, agenda),
                (Alarm::Expires { seq, .. } | Alarm::BackoffEnded { seq, .. }, _)
                    if partition.backlog.cold.contains(seq) =>
                {
                    agenda.set(at, alarm);
                    handled = 0;
                }
                (Alarm::Expires { seq, .. }, _) => partition.expire(seq, moment.now, agenda),
                (Alarm::Close { .. }, _) => {
                    partition.close_further(moment, agenda);
                    if partition.closes.is_none() {
                        self.partitions.remove(&topic);
                    }
                }
                (Alarm::Retain { .. }, _) => partition.retain_alarm_was_taken(moment.now, agenda),
                (Alarm::Plan { schedule, .. }, _) => partition.wants_plan(schedule, agenda),
                (_, None) => {}
                (Alarm::BackoffEnded { seq, .. }, Some(group)) => group.end_backoff(seq, self.schema),
                (Alarm::Unsettled { topic, group: number, seq }, Some(group)) => {
                    let place = group::GroupKey { topic, group: number };
                    group.time_out(place, seq, self.schema.has(Feature::LateAcks), moment, agenda);
                }
                (Alarm::LeaseExpired { topic, group: number, member }, Some(group)) => {
                    let place = group::GroupKey { topic, group: number };
                    group.expire_member(place, member, self.schema.has(Feature::LateAcks), moment, agenda);
                }
                (Alarm::Grant { .. }, Some(group)) => group.clear_deferred(),
                (Alarm::Paced { flow, .. }, Some(group)) => _ = group.end_pace(flow),
            }
            touched.push((topic, group));
            // The partition's next event is still on disk. The next entry gets it, before any later alarm.
            left = if handled == 0 { 0 } else { left - handled };
        }
        touched.sort_unstable();
        touched.dedup();
        for (topic, group) in touched {
            if let Some(partition) = self.partitions.get_mut(&topic) {
                partition.grant(group, moment, &mut self.agenda);
            }
        }
    }
}
