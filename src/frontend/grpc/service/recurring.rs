//! The `ScheduleService` methods for recurring schedules: create, list, pause, delete, trigger and
//! backfill.

use chronon_core::events::{
    Due, EventsCommand, EventsQuery, EventsView, ExtendedCommand, META_BYTES_MAX, NewEvent, Published,
    RecurringView, Refusal, Rule,
};

use super::Api;
use super::convert;
use chronon_gateway::clock::now_ms;
use chronon_gateway::error_text;
use chronon_gateway::planning::occurrence;
use chronon_gateway::publishing::WhenFull;
use chronon_gateway::recurrence;
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::cronos_db::{Event, PublishResponse};
use chronon_wire::proto::ext::{BackfillRequest, BackfillResponse, Recurring, SetRecurringRequest};

impl Api {
    /// Creates or changes a schedule. An unchanged declaration changes nothing, and a pause stays.
    pub(super) async fn set_schedule(&self, wanted: SetRecurringRequest) -> Result<Recurring, Refused> {
        let (name, rule, event) = declaration(wanted)?;
        if let Err(why) = recurrence::check(&rule, now_ms()) {
            // A program may keep declaring a rule that an earlier release accepted, or that has
            // ended.
            match self.schedule(&event.topic, &name).await {
                Ok((_, known)) if recurrence::is_same(&known.rule, &rule) => {
                    tracing::warn!(schedule = ?name, "the schedule keeps its stored recurrence rule, but a new schedule with that rule \
                         would be refused: {why}");
                }
                Ok(_) | Err(Refused::NotFound(_)) => return Err(Refused::Invalid(why)),
                Err(error) => return Err(error),
            }
        }
        self.check_fits(&event).await?;
        self.declare(name, rule, event).await
    }

    /// Refuses an event whose occurrences the topic would refuse.
    async fn check_fits(&self, event: &Event) -> Result<(), Refused> {
        self.0.topics.get(&event.topic).await?;
        // The cached topic may have older limits.
        let max = self.0.topics.existing(&event.topic).await?.topic.config.payload_bytes_max;
        let meta: usize = event.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
        let refusal = if event.payload.len() > max as usize {
            Refusal::PayloadTooLong { max }
        } else if meta > META_BYTES_MAX as usize {
            Refusal::MetaTooLong { max: META_BYTES_MAX }
        } else {
            return Ok(());
        };
        Err(Refused::Invalid(refusal.to_string()))
    }

    /// Creates a schedule from a backup, whose rule may be one that is refused for new schedules.
    pub(super) async fn restore_schedule(&self, wanted: SetRecurringRequest) -> Result<Recurring, Refused> {
        let (name, rule, event) = declaration(wanted)?;
        recurrence::instants(&rule, now_ms(), 1).map_err(Refused::Invalid)?;
        self.declare(name, rule, event).await
    }

    async fn declare(&self, name: String, rule: Rule, event: Event) -> Result<Recurring, Refused> {
        let topic = self.0.topics.get(&event.topic).await?;
        // Placeholders: each occurrence gets its own message id and time.
        let event = Event { message_id: name.clone(), schedule_ts: 1, delay_ms: None, ..event };
        let event = convert::new_event(event, false)?;
        let partition = self.0.topics.partition_of(&topic, &name);
        let known = self.find_schedule(&partition, &name).await?;
        if let Some(known) = &known
            && recurrence::is_same(&known.rule, &rule)
            && self.0.payloads.get(partition.group, known.made).await? == event
        {
            return Ok(to_message(known));
        }
        let (of, schedule) = (topic.name.clone(), name.clone());
        let recur = ExtendedCommand::Recur {
            topic: of.clone(),
            schedule: schedule.clone(),
            rule: rule.clone(),
            event: event.clone(),
            revision: None,
        };
        if self.0.topics.extended(&partition, &recur).await?.is_none() {
            // The command of schema 1 ends a pause.
            let recur = EventsCommand::Recur { topic: of.clone(), schedule, rule, event };
            self.0.topics.command(&partition, &recur).await?;
            if known.is_some_and(|known| known.is_paused) {
                let lost = |error| {
                    Refused::Invalid(format!(
                        "schedule {name} is changed, but may no longer be paused; pause it again: {error}"
                    ))
                };
                return self.pause_schedule(&of, &name, true).await.map_err(lost);
            }
        }
        self.schedule(&topic.name, &name).await.map(|(_, view)| to_message(&view))
    }

    pub(super) async fn list_schedules(&self, topic: &str) -> Result<Vec<Recurring>, Refused> {
        let known = self.0.topics.existing(topic).await?;
        let mut schedules = Vec::new();
        for partition in self.0.topics.partitions(&known) {
            let question = EventsQuery::Recurring { topic: topic.to_owned() };
            if let EventsView::Recurring(rows) = self.0.topics.view(&partition, question).await? {
                schedules.extend(rows.iter().map(to_message));
            }
        }
        schedules.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(schedules)
    }

    pub(super) async fn pause_schedule(
        &self,
        topic: &str,
        name: &str,
        pauses: bool,
    ) -> Result<Recurring, Refused> {
        let (partition, _) = self.schedule(topic, name).await?;
        let pause = EventsCommand::Pause { topic: topic.to_owned(), schedule: name.to_owned(), pauses };
        self.0.topics.command(&partition, &pause).await?;
        self.schedule(topic, name).await.map(|(_, view)| to_message(&view))
    }

    pub(super) async fn delete_schedule(&self, topic: &str, name: &str) -> Result<(), Refused> {
        let (partition, _) = self.schedule(topic, name).await?;
        let forget = EventsCommand::Forget { topic: topic.to_owned(), schedule: name.to_owned() };
        self.0.topics.command(&partition, &forget).await.map(|_| ())
    }

    /// Publishes one occurrence now, named after the current instant.
    pub(super) async fn trigger(&self, topic: &str, name: &str) -> Result<PublishResponse, Refused> {
        let (partition, schedule) = self.schedule(topic, name).await?;
        let template = self.0.payloads.get(partition.group, schedule.made).await?;
        let event = NewEvent { due: Due::In(0), ..occurrence(&schedule, &template, now_ms()) };
        let published = self.0.publishing.publish(&partition, event, WhenFull::Refuse).await?;
        Ok(convert::response(&partition, &published))
    }

    pub(super) async fn backfill(&self, wanted: BackfillRequest) -> Result<BackfillResponse, Refused> {
        let BackfillRequest { topic, name, from_ts, to_ts } = wanted;
        if from_ts < 1 || to_ts < from_ts || to_ts > now_ms() {
            return Err(Refused::Invalid(format!(
                "from_ts {from_ts} and to_ts {to_ts} must name a period in the past: 1 <= from_ts <= to_ts <= now"
            )));
        }
        let (partition, schedule) = self.schedule(&topic, &name).await?;
        let template = self.0.payloads.get(partition.group, schedule.made).await?;
        let mut response = BackfillResponse::default();
        let mut after = from_ts - 1;
        loop {
            let instants =
                recurrence::instants(&schedule.rule, after, BACKFILLED_AT_ONCE).map_err(Refused::Invalid)?;
            let wanted = instants.iter().copied().filter(|at| *at <= to_ts);
            let events: Vec<NewEvent> = wanted.map(|at| occurrence(&schedule, &template, at)).collect();
            let (count, last) = (events.len(), instants.last().copied());
            if count > 0 {
                for published in self.0.publishing.publish_all(&partition, events).await? {
                    match published {
                        Published::Accepted { .. } => response.published_count += 1,
                        Published::Duplicate { .. } => response.duplicate_count += 1,
                        Published::Refused(why) => {
                            return Err(Refused::Invalid(error_text::of_refusal(&why)));
                        }
                    }
                }
            }
            match last {
                Some(last) if count == BACKFILLED_AT_ONCE => after = last,
                _ => return Ok(response),
            }
            if response.published_count + response.duplicate_count >= BACKFILLED_MAX {
                return Err(Refused::Invalid(format!(
                    "the backfill stopped at {}, after the limit of {BACKFILLED_MAX} occurrences per request; send another request for the rest",
                    recurrence::label(after)
                )));
            }
        }
    }

    /// Returns a schedule and its partition.
    async fn schedule(&self, topic: &str, name: &str) -> Result<(Partition, RecurringView), Refused> {
        let known = self.0.topics.existing(topic).await?;
        let partition = self.0.topics.partition_of(&known, name);
        match self.find_schedule(&partition, name).await? {
            Some(schedule) => Ok((partition, schedule)),
            None => Err(Refused::NotFound(format!("topic {topic} has no schedule {name}"))),
        }
    }

    async fn find_schedule(
        &self,
        partition: &Partition,
        name: &str,
    ) -> Result<Option<RecurringView>, Refused> {
        let question = EventsQuery::Recurring { topic: partition.topic.name.clone() };
        match self.0.topics.view(partition, question).await? {
            EventsView::Recurring(rows) => Ok(rows.into_iter().find(|row| row.name == name)),
            _ => Ok(None),
        }
    }
}

/// Splits a request into the schedule's name, rule and event.
fn declaration(wanted: SetRecurringRequest) -> Result<(String, Rule, Event), Refused> {
    let SetRecurringRequest { event, name, cron, zone, every_ms } = wanted;
    let event = event.ok_or_else(|| Refused::Invalid("event is required".to_owned()))?;
    if name.is_empty() {
        return Err(Refused::Invalid("name is required".to_owned()));
    }
    Ok((name, recurrence::rule(&cron, &zone, every_ms).map_err(Refused::Invalid)?, event))
}

fn to_message(view: &RecurringView) -> Recurring {
    let (cron, zone, every_ms) = match &view.rule {
        Rule::Cron { expression, zone } => (expression.clone(), zone.clone(), 0),
        Rule::Every { ms } => (String::new(), String::new(), *ms),
    };
    let next = if view.is_paused { Ok(Vec::new()) } else { recurrence::instants(&view.rule, now_ms(), NEXT) };
    let (topic, name, paused) = (view.topic.clone(), view.name.clone(), view.is_paused);
    Recurring { topic, name, cron, zone, every_ms, paused, next_ts: next.unwrap_or_default() }
}

/// The number of upcoming occurrences reported for a schedule.
const NEXT: usize = 3;
const BACKFILLED_AT_ONCE: usize = 64;
const BACKFILLED_MAX: i32 = 10_000;
