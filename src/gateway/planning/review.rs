//! Replaces plans that have drifted from their rules. Only the leader of a group reviews its plans,
//! so nodes with different zone tables do not undo each other's work.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::events::{
    EventState, EventView, EventsAnswer, EventsCommand, EventsQuery, EventsView, RecurringView, Rule,
};
use chronon_core::kernel::commands;
use chronon_core::types::{GroupId, Op};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::drift::{self, Exception, Verdict};
use super::{AT_ONCE, Planning, instant_of, now_ms};
use crate::gateway::recurrence;
use crate::gateway::topics::{Partition, Refused, refused};

/// Schedules that need no further review, by topic and name, with the revision and the zone table
/// for which that holds. This keeps the leader from replacing a plan again and again when the
/// partition refuses one of its occurrences.
type Settled = BTreeMap<(String, String), (Op, String)>;

/// A plan's occurrences that still wait, and its exceptions.
#[derive(Default)]
struct Inspected {
    offsets: Vec<u64>,
    exceptions: Vec<(i64, Exception)>,
}

impl Planning {
    /// Reviews the plans of a group when this node starts to lead it, and periodically after that.
    pub(super) async fn review(&self, group: GroupId, turn: &Mutex<()>) {
        let mut settled = Settled::new();
        let mut reviewed: Option<Instant> = None;
        loop {
            if !self.status.leads(group) {
                reviewed = None;
            } else if reviewed.is_none_or(|at| at.elapsed() >= REVIEW_EVERY) {
                reviewed = Some(Instant::now());
                if let Err(error) = self.review_group(group, turn, &mut settled).await {
                    tracing::debug!(%error, %group, "the plans of schedules could not be reviewed");
                }
            }
            sleep(LEADER_POLL).await;
        }
    }

    async fn review_group(
        &self,
        group: GroupId,
        turn: &Mutex<()>,
        settled: &mut Settled,
    ) -> Result<(), Refused> {
        let (_, EventsView::Topics(topics)) = self.topics.glance(group, EventsQuery::Topics).await? else {
            return Ok(());
        };
        let table = chronon_text::ZoneTable::current().to_string();
        let mut still_settled = Settled::new();
        for topic in topics {
            let (_, view) = self.topics.glance(group, EventsQuery::Recurring { topic }).await?;
            let EventsView::Recurring(schedules) = view else { continue };
            for schedule in schedules {
                let key = (schedule.topic.clone(), schedule.name.clone());
                let revision = match settled.get(&key) {
                    Some((revision, of)) if *revision == schedule.revision && *of == table => Some(*revision),
                    _ => self.review_schedule(group, turn, &schedule).await,
                };
                still_settled.extend(revision.map(|revision| (key, (revision, table.clone()))));
                // The gateway serves its clients on this thread.
                tokio::task::yield_now().await;
            }
        }
        *settled = still_settled;
        Ok(())
    }

    /// Returns the schedule's revision if that needs no further review.
    async fn review_schedule(
        &self,
        group: GroupId,
        turn: &Mutex<()>,
        schedule: &RecurringView,
    ) -> Option<Op> {
        let RecurringView { topic, name, .. } = schedule;
        match verdict(schedule) {
            Ok(Verdict::Keep | Verdict::Wait) => None,
            Ok(Verdict::Replace) => {
                let _turn = turn.lock().await;
                self.replace(group, schedule).await.unwrap_or_else(|error| {
                    tracing::warn!(%error, ?topic, schedule = ?name, "an outdated plan could not be replaced");
                    None
                })
            }
            Err(error) => {
                tracing::warn!(%error, ?topic, schedule = ?name, "this node cannot plan a schedule");
                Some(schedule.revision)
            }
        }
    }

    /// Declares the schedule again, which withdraws its plan, and sends a new plan. Returns the new
    /// revision, or `None` if the schedule has changed since `seen`.
    async fn replace(&self, group: GroupId, seen: &RecurringView) -> Result<Option<Op>, Refused> {
        let (topic, name) = (&seen.topic, &seen.name);
        let partition = self.topics.partition_of(&self.topics.existing(topic).await?, name);
        let event = self.payloads.get(group, seen.made).await?;
        let Inspected { offsets, exceptions } = self.inspect(&partition, seen).await?;
        let question = EventsQuery::Recurring { topic: topic.clone() };
        let (as_of, view) = self.topics.view_as_of(&partition, question).await?;
        let is_unchanged = matches!(view, EventsView::Recurring(rows) if rows.contains(seen));
        if !is_unchanged
            || offsets.is_empty()
            || !self.status.leads(group)
            || verdict(seen) != Ok(Verdict::Replace)
        {
            return Ok(None);
        }

        let (schedule, rule) = (name.clone(), seen.rule.clone());
        let recur = EventsCommand::Recur { topic: topic.clone(), schedule, rule, event: event.clone() };
        let (_, EventsAnswer::Recurs { revision, until_ms, withdrawn }) =
            self.topics.command(&partition, &recur).await?
        else {
            return Err(Refused::Unavailable("the partition gave an unexpected answer".to_owned()));
        };
        // `Recur` is unconditional. If the plan was gone already, a user's command came first.
        if !withdrawn.iter().any(|offset| offsets.contains(offset)) {
            for command in self.overwritten(group, seen, (as_of, revision), &recur).await? {
                self.topics.command(&partition, &command).await?;
            }
            return Ok(None);
        }

        let count = if exceptions.is_empty() { AT_ONCE } else { 2 * AT_ONCE };
        let instants = recurrence::instants(&seen.rule, until_ms, count).map_err(Refused::Invalid)?;
        let dues = drift::carry_over(&planned(seen), &exceptions, &instants, until_ms);
        let schedule = RecurringView { revision, until_ms, ..seen.clone() };
        self.send_plan(&partition, &schedule, &event, dues, instants.last().copied()).await?;
        tracing::info!(?topic, schedule = ?name, "replaced planned times that no longer matched the rule");
        Ok(Some(revision))
    }

    async fn inspect(&self, partition: &Partition, schedule: &RecurringView) -> Result<Inspected, Refused> {
        let mut found = Inspected::default();
        for event in &schedule.planned {
            let Some(at) = instant_of(event) else { continue };
            let question = EventsQuery::Event { topic: schedule.topic.clone(), event: event.clone() };
            match self.topics.view(partition, question).await? {
                EventsView::Event(Some(EventView {
                    state: EventState::Scheduled,
                    offset,
                    open: Some((due_ms, _)),
                    ..
                })) => {
                    found.offsets.push(offset);
                    if due_ms != at || at <= now_ms() {
                        found.exceptions.push((at, Exception::Due(due_ms)));
                    }
                }
                _ if at > now_ms() => found.exceptions.push((at, Exception::Gone)),
                _ => {}
            }
        }
        Ok(found)
    }

    /// Reads from the log the users' commands for a schedule after op `after`, up to op `last`.
    async fn overwritten(
        &self,
        group: GroupId,
        schedule: &RecurringView,
        (mut after, last): (Op, Op),
        own: &EventsCommand,
    ) -> Result<Vec<EventsCommand>, Refused> {
        let mut found = Vec::new();
        while after < last {
            after = after.next();
            let entries = self.topics.cluster.look_up(group, after, 0).await;
            for entry in
                entries.map_err(|failure| refused(&failure))?.iter().filter(|entry| entry.op() == after)
            {
                // Entries of the consensus protocol hold no commands, and sessions have empty ones.
                let bodies = commands(entry.payload()).map_while(Result::ok).map(|command| command.body);
                let decoded = bodies.filter_map(|body| codec::decode::<EventsCommand>(body.as_slice()).ok());
                found.extend(decoded.filter(|command| changes(command, schedule) && command != own));
            }
        }
        Ok(found)
    }
}

fn verdict(schedule: &RecurringView) -> Result<Verdict, String> {
    let Rule::Cron { expression, zone } = &schedule.rule else { return Ok(Verdict::Keep) };
    Ok(drift::judge(&planned(schedule), &recurrence::timetable(expression, zone)?, now_ms()))
}

fn planned(schedule: &RecurringView) -> Vec<i64> {
    let mut instants: Vec<i64> = schedule.planned.iter().filter_map(instant_of).collect();
    instants.sort_unstable();
    instants
}

fn changes(command: &EventsCommand, known: &RecurringView) -> bool {
    matches!(
        command,
        EventsCommand::Recur { topic, schedule, .. }
        | EventsCommand::Pause { topic, schedule, .. }
        | EventsCommand::Forget { topic, schedule }
            if *topic == known.topic && *schedule == known.name
    )
}

const REVIEW_EVERY: Duration = Duration::from_secs(30);
const LEADER_POLL: Duration = Duration::from_millis(500);
