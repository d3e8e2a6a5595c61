//! Replaces plans that have drifted from their rules. Only the leader of a group reviews its plans,
//! so nodes with different zone tables do not undo each other's work.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronon_core::events::{
    EventState, EventView, EventsAnswer, EventsQuery, EventsView, ExtendedAnswer, ExtendedCommand,
    RecurringView, Rule,
};
use chronon_core::types::{GroupId, Op};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::drift::{self, Exception, Verdict};
use super::{AT_ONCE, Planning, instant_of};
use crate::clock::now_ms;
use crate::fate_tracking::unexpected;
use crate::recurrence;
use crate::topics::{Partition, Refused};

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
                    tracing::debug!(%error, %group, "cannot check that the planned times of recurring schedules still match their \
                         rules; the next review retries");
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
        let (_, EventsView::Topics(topics)) = self.topics.stale_read(group, EventsQuery::Topics).await?
        else {
            return Ok(());
        };
        let table = chronon_text::ZoneTable::current().to_string();
        let mut still_settled = Settled::new();
        for topic in topics {
            let (_, view) = self.topics.stale_read(group, EventsQuery::Recurring { topic }).await?;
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
                    tracing::warn!(%error, ?topic, schedule = ?name, "a recurring schedule's planned times no longer match its rule and could not be \
                         replaced; it may fire at the old times until a later review succeeds");
                    None
                })
            }
            Err(error) => {
                tracing::warn!(%error, ?topic, schedule = ?name, "this node cannot plan a schedule: it cannot evaluate the recurrence rule, so it \
                     leaves the planned times unchecked");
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
        let view = self.topics.view(&partition, question).await?;
        let is_unchanged = matches!(view, EventsView::Recurring(rows) if rows.contains(seen));
        if !is_unchanged
            || offsets.is_empty()
            || !self.status.leads(group)
            || verdict(seen) != Ok(Verdict::Replace)
        {
            return Ok(None);
        }

        // The revision makes the partition refuse this if a user has changed the schedule
        // meanwhile.
        let (schedule, rule, revision) = (name.clone(), seen.rule.clone(), Some(seen.revision));
        let recur =
            ExtendedCommand::Recur { topic: topic.clone(), schedule, rule, event: event.clone(), revision };
        let (revision, until_ms) = match self.topics.extended(&partition, &recur).await? {
            Some(ExtendedAnswer::Base(EventsAnswer::Recurs { revision, until_ms, .. })) => {
                (revision, until_ms)
            }
            Some(other) => return Err(unexpected(&other)),
            // The next review after the activation of schema 2 replaces the plan.
            None => return Ok(None),
        };

        let count = if exceptions.is_empty() { AT_ONCE } else { 2 * AT_ONCE };
        let instants = recurrence::instants(&seen.rule, until_ms, count).map_err(Refused::Invalid)?;
        let dues = drift::carry_over(&planned(seen), &exceptions, &instants, until_ms);
        let schedule = RecurringView { revision, until_ms, ..seen.clone() };
        self.send_plan(&partition, &schedule, &event, dues, instants.last().copied()).await?;
        tracing::info!(?topic, schedule = ?name, "replaced planned times of a recurring schedule that no longer matched the rule");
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

const REVIEW_EVERY: Duration = Duration::from_secs(30);
const LEADER_POLL: Duration = Duration::from_millis(500);
