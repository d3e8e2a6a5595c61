//! The part of the reference model that follows events as jobs: their options, their cancels in any state, and the
//! longest wait of a replacement. `steps/jobs` has the exact rules of their deliveries.

mod cancels;
mod outcomes;

use chronon_core::types::{Nanos, Op};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{Due, EventName, EventsAnswer, EventsCommand, EventsError, JobOptions, Published};
use chronon_db::model::PartitionName;

use super::Compared;
use super::arrivals::due_ms;
use super::broken::Broken;
use super::job_state::Timing;
use super::model::Model;
use super::times::OpTimes;
use super::topic::Topic;
use crate::time::MILLISECOND;

impl Topic {
    /// Records the options of an accepted event, before it is scheduled or ready.
    pub(super) fn keep_options(&mut self, offset: u64, name: &EventName, job: Option<&JobOptions>) {
        let Some(job) = job else { return };
        self.jobs.options.insert(offset, job.clone());
        if !job.singleton.is_empty() {
            self.order.singletons.add(offset, name, &job.singleton);
        }
    }

    /// Forgets the options of the events whose offsets a rollback has freed.
    pub(super) fn roll_back_options(&mut self) {
        let accepted = self.accepted;
        self.jobs.options.retain(|offset, _| *offset < accepted);
        self.order.singletons.roll_back(accepted);
    }

    /// Returns the options of the event at a position of the ready sequence.
    pub(super) fn job_at(&self, seq: u64) -> Option<&JobOptions> {
        self.jobs.options.get(self.ready.get(&seq)?)
    }

    pub(super) fn timing(
        &self,
        group: &str,
        job: Option<&JobOptions>,
        granted: Op,
        times: &OpTimes,
    ) -> Timing {
        let own = job.and_then(|job| job.timeout).map(Nanos::as_nanos);
        let is_endpoint = group.starts_with(ENDPOINT_GROUP_PREFIX);
        let timeouts = match (own, self.groups.get(group)) {
            _ if is_endpoint => vec![u64::MAX],
            (None, Some(consumers)) => consumers.timeouts_at(granted),
            (own, _) => vec![own.unwrap_or(u64::MAX)],
        };
        let shortest = timeouts.iter().copied().min().unwrap_or(u64::MAX);
        Timing {
            cutoff: times.shifted(granted).saturating_add(shortest),
            is_sure: timeouts.iter().all(|timeout| *timeout == shortest),
            extension: own.filter(|_| is_endpoint).unwrap_or(0),
            attempts_max: job.and_then(|job| job.attempts_max),
            is_endpoint,
        }
    }
}

impl Model {
    /// Gives a replacement the due time that its longest wait leaves it, so that the other checks expect that.
    pub(super) fn apply_longest_wait(
        &mut self,
        command: &mut EventsCommand,
        result: &Result<EventsAnswer, EventsError>,
    ) {
        let Some(wait_max) = self.fields.get(0).and_then(|job| job.wait_max) else { return };
        let EventsCommand::Replace { topic: name, event, .. } = command else { return };
        let now = self.at().now;
        let Some(topic) = self.topics.get_mut(name) else { return };
        let replaced =
            self.histories.get(name).into_iter().flat_map(|history| history.acceptances(&event.name));
        let starts = replaced.filter(|(offset, _)| topic.order.due_of(*offset).is_some()).map(
            |(offset, accepted_at)| topic.jobs.debounced_since.get(&offset).copied().unwrap_or(accepted_at),
        );
        let since = starts.fold(now, u64::min);
        let latest_ms = due_ms(Due::In(wait_max.as_nanos() / MILLISECOND), since);
        event.due = Due::At(due_ms(event.due, now).min(latest_ms));
        if let Ok(EventsAnswer::Replaced { published: Published::Accepted { offset, .. }, .. }) = result {
            topic.jobs.debounced_since.insert(*offset, since);
        }
    }

    /// Records and checks a command about jobs.
    pub(super) fn job_command(
        &mut self,
        name: &PartitionName,
        (command, answer): (&EventsCommand, &EventsAnswer),
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        // The command may concern an event that an earlier one of its entry has made ready.
        self.note_new_ready(compared)?;
        let times = self.at();
        let topic = self.topics.entry(name.clone()).or_default();
        match (command, answer) {
            (
                EventsCommand::CancelUnfinished { .. } | EventsCommand::CancelAt { .. },
                EventsAnswer::CancelledUnfinished(events),
            ) => {
                return self.cancelled(name, command, events, compared);
            }
            (EventsCommand::Limit { group, limits, is_copy, .. }, _) => {
                topic.groups.entry(group.clone()).or_default().limited(times.op, limits, *is_copy);
            }
            (EventsCommand::Reserve { group, member, offsets, .. }, EventsAnswer::Reserved(deliveries)) => {
                if let Some(stray) = deliveries.iter().find(|delivery| !offsets.contains(&delivery.offset)) {
                    let what =
                        format!("expected a reservation of the events {offsets:?}, but it has {stray:?}");
                    return Err(Broken::new("OwnerOnly", what));
                }
                let timed = deliveries.iter().map(|delivery| {
                    let job = topic.jobs.options.get(&delivery.offset);
                    (delivery, topic.timing(group, job, delivery.grant.op, &self.times))
                });
                let timed: Vec<_> = timed.collect();
                topic.groups.entry(group.clone()).or_default().reserved(*member, &timed, times, compared)?;
            }
            (EventsCommand::RestoreResults { rows, .. }, _) => {
                for (offset, group, result) in rows {
                    topic.jobs.results.entry(*offset).or_default().push((group.clone(), result.clone()));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
