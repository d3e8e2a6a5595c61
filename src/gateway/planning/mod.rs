//! Plans recurring schedules. The gateway on a group's primary computes the next occurrences of
//! each schedule that needs them, and submits them as a command.
//!
//! Concurrent gateways are safe: the partition rejects a plan that does not follow the schedule's
//! previous one.

mod drift;
mod review;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::events::{
    Due, EventName, EventsAnswer, EventsCommand, EventsQuery, EventsView, NewEvent, Published, RecurringView,
};
use chronon_core::types::GroupId;
use chronon_text::ZoneTable;
use futures_util::future::join;
use jiff::Timestamp;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::payloads::Payloads;
use super::recurrence;
use super::topics::{Partition, Refused, Topics};
use crate::clock::now_ms;
use chronon_server::status_cell::StatusCell;

/// The task that plans recurring schedules.
#[derive(Debug)]
pub struct Planning {
    pub topics: Arc<Topics>,
    pub payloads: Arc<Payloads>,
    pub status: StatusCell,
}

impl Planning {
    /// Plans and reviews the schedules of one group, for as long as the gateway runs.
    pub async fn run(self: Arc<Self>, group: GroupId) {
        // A review holds this lock from withdrawing a plan until it has sent the replacement.
        let turn = Mutex::new(());
        join(self.extend_plans(group, &turn), self.review(group, &turn)).await;
    }

    async fn extend_plans(&self, group: GroupId, turn: &Mutex<()>) {
        loop {
            match self.topics.long_poll_group(group, EventsQuery::Unplanned).await {
                Ok((_, EventsView::Recurring(wanting))) if !wanting.is_empty() => {
                    if self.status.leads(group) {
                        let _turn = turn.lock().await;
                        for schedule in &wanting {
                            if let Err(error) = self.plan(group, schedule).await {
                                tracing::debug!(%error, schedule = schedule.name, "cannot plan the next occurrences of a recurring schedule; retrying");
                            }
                        }
                    }
                    sleep(PAUSE).await;
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, %group, "cannot poll for recurring schedules that need more occurrences planned; retrying");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn plan(&self, group: GroupId, schedule: &RecurringView) -> Result<(), Refused> {
        let topic = self.topics.existing(&schedule.topic).await?;
        let partition = self.topics.partition_of(&topic, &schedule.name);
        let template = self.payloads.get(group, schedule.made).await?;
        let mut instants =
            recurrence::instants(&schedule.rule, schedule.until_ms, AT_ONCE).map_err(Refused::Invalid)?;
        // A refused occurrence is never planned again. One that is due needs no room.
        let question = EventsQuery::Partition { topic: schedule.topic.clone() };
        if let EventsView::Partition(view) = self.topics.view(&partition, question).await? {
            let room = view.config.pending_max.saturating_sub(view.scheduled);
            let due = instants.partition_point(|at| *at <= now_ms());
            let fitting = due.saturating_add(usize::try_from(room).unwrap_or(usize::MAX));
            if fitting == 0 {
                return Ok(());
            }
            instants.truncate(fitting);
        }
        let dues = instants.iter().map(|at| (*at, *at));
        self.send_plan(&partition, schedule, &template, dues, instants.last().copied()).await
    }

    /// Sends occurrences, each as the instant that names it and its due time. The plan reaches to
    /// `until_ms`; `None` means that the rule has ended.
    async fn send_plan(
        &self,
        partition: &Partition,
        schedule: &RecurringView,
        template: &NewEvent,
        dues: impl IntoIterator<Item = (i64, i64)>,
        until_ms: Option<i64>,
    ) -> Result<(), Refused> {
        let event = |(at, due_ms)| NewEvent { due: Due::At(due_ms), ..occurrence(schedule, template, at) };
        let events = dues.into_iter().map(event).collect();
        let occur = EventsCommand::Occur {
            topic: schedule.topic.clone(),
            schedule: schedule.name.clone(),
            revision: schedule.revision,
            after_ms: schedule.until_ms,
            until_ms: until_ms.unwrap_or(i64::MAX),
            events,
        };
        if let (_, EventsAnswer::Occurred { published, .. }) = self.topics.command(partition, &occur).await? {
            let mut refusals = published.iter().filter_map(|result| match result {
                Published::Refused(why) => Some(why),
                _ => None,
            });
            if let Some(why) = refusals.next() {
                let (topic, name, count) = (&schedule.topic, &schedule.name, refusals.count() + 1);
                tracing::warn!(?topic, schedule = ?name, count, "occurrences of a recurring schedule were refused and will not fire: {why}");
            }
        }
        Ok(())
    }
}

/// Logs the zone table in use, at the start and whenever it changes.
pub async fn log_zone_table() {
    let mut logged = None;
    loop {
        let table = ZoneTable::current();
        if logged.as_ref() != Some(&table) {
            tracing::info!("schedules use time zone table {table}");
            logged = Some(table);
        }
        sleep(ZONE_TABLE_POLL).await;
    }
}

/// Returns the event of a schedule's occurrence at `at_ms`. Its message id contains that instant.
pub fn occurrence(schedule: &RecurringView, template: &NewEvent, at_ms: i64) -> NewEvent {
    let name = EventName {
        partition_key: String::new(),
        message_id: format!("{}@{}", schedule.name, recurrence::label(at_ms)),
    };
    let ordering_key =
        if template.ordering_key.is_empty() { schedule.name.clone() } else { template.ordering_key.clone() };
    NewEvent { name, ordering_key, due: Due::At(at_ms), allow_duplicate: false, ..template.clone() }
}

/// Returns the instant that names an occurrence.
fn instant_of(name: &EventName) -> Option<i64> {
    let (_, label) = name.message_id.rsplit_once('@')?;
    label.parse::<Timestamp>().ok().map(Timestamp::as_millisecond)
}

/// The number of occurrences in one plan.
const AT_ONCE: usize = 16;
const PAUSE: Duration = Duration::from_millis(200);
const ZONE_TABLE_POLL: Duration = Duration::from_secs(30);
