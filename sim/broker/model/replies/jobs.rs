//! The replies about jobs: cancels in any state, limits, outcomes, runs, and the reports of settlements.

use chronon_broker::api::{
    AttemptReport, AwaitOutcome, CancelMatching, CancelProgress, CancelUnfinished, Cancelled, Comparison,
    DescribeGroupJobs, GroupJobs, GroupTasks, Item, ListRuns, Outcome, Run, ScheduleOptions, SetGroupLimits,
    Settle, Settlements,
};
use chronon_db::events::{
    CancelledStage, Disposition, EventName, EventOutcome, EventStatus, EventsQuery, EventsView, Settled,
};

use super::super::effects::{instant_ms, period_of};
use super::super::jobs::admits;
use super::super::logs::Place;
use super::Judge;

impl Judge<'_> {
    pub(super) fn cancel_unfinished(&mut self, call: &CancelUnfinished, cancelled: Cancelled) {
        let left = self.window.lasting_events(&call.topic, &call.event, |status| !status.is_final());
        self.expect(left.is_empty(), || format!("no earlier event to stay unfinished, as {left:?} does"));
        self.expect(cancelled.offset.is_some(), || "a refusal, since nothing was cancelled".to_owned());
        self.logged_cancels(&call.topic, cancelled);
    }

    pub(super) fn cancel_matching(&mut self, call: &CancelMatching, progress: CancelProgress) {
        self.logged_cancels(&call.topic, progress.cancelled);
        let places = self.window.lasting_places(&call.topic);
        let left: Vec<_> = places.iter().flat_map(|place| self.lasting_matches(call, place)).collect();
        self.expect(call.dry_run || left.is_empty(), || format!("the events {left:?} to be cancelled"));

        let cancelled_max = if call.dry_run { 0 } else { progress.matched };
        let streamed = self.call.items.iter().rev().find_map(|item| match item {
            Item::Cancelling(progress) => Some(*progress),
            _ => None,
        });
        let are_counts_true = (left.len() as u64..=progress.scanned).contains(&progress.matched)
            && progress.cancelled.count() <= cancelled_max
            && streamed.unwrap_or_default() == progress;
        self.expect(are_counts_true, || {
            format!("counts for {left:?} that end as {streamed:?}, not {progress:?}")
        });
    }

    pub(super) fn set_group_limits(&mut self, call: &SetGroupLimits) {
        let places = self.window.lasting_places(&call.topic);
        for place in &places {
            let mut logged = self.ledger.limits.iter().filter(|known| known.at >= self.call.asked_at);
            let is_logged = logged.any(|known| {
                known.partition_id == place.id
                    && known.is(&call.group, &call.limits)
                    && known.share.count as usize >= places.len()
            });
            self.expect(is_logged, || format!("its share of the limits in partition {}", place.id));
        }
    }

    pub(super) fn describe_group_jobs(&mut self, call: &DescribeGroupJobs, jobs: &GroupJobs) {
        let mut versions = Vec::new();
        for place in self.window.places(&call.topic) {
            let query = EventsQuery::GroupJobs { topic: place.name.clone(), group: call.group.clone() };
            for view in self.window.views(&place, &query) {
                if let EventsView::GroupJobs(version) = view {
                    versions.push(version);
                }
            }
        }
        let has_worker =
            |name: &String| versions.iter().flat_map(|known| &known.workers).any(|(known, _)| known == name);
        let is_true = versions.iter().any(|version| version.limits == jobs.limits)
            && jobs.workers.iter().all(|(name, _)| has_worker(name))
            && jobs.workers.is_sorted_by(|worker, next| worker.0 < next.0);
        self.expect_if_steady(&call.topic, is_true, || {
            format!("limits and workers of the group, not {jobs:?}")
        });
    }

    /// Generated events name no task. A drill checks the counts.
    pub(super) fn describe_tasks(&mut self, described: &GroupTasks) {
        self.expect(described.tasks.is_empty(), || format!("no task, not {described:?}"));
    }

    /// The generator asks for a payload that no event has. A drill compares equal ones.
    pub(super) fn compare_event(&mut self, comparison: Comparison) {
        let is_true = comparison.differs.unwrap_or_else(|| comparison.status.is_final());
        self.expect(is_true, || format!("a difference from an event that is retained, not {comparison:?}"));
    }

    pub(super) fn await_outcome(&mut self, call: &AwaitOutcome, outcome: &Outcome) {
        self.fate(&call.event, &outcome.fate);
        let report = &outcome.fate.report;
        let mut deliveries = report.view.deliveries.iter().zip(&report.statuses.deliveries);
        let is_finished = report.statuses.event.is_final()
            || deliveries.any(|((group, _), status)| *group == call.group && status.is_final());
        // A monotonic clock may drift.
        let has_waited = 2 * (self.wall_ms.end() - self.wall_ms.start()) >= call.wait.as_millis() as i64;
        self.expect(outcome.is_finished == is_finished && (is_finished || has_waited), || {
            format!("an answer once the event has finished or the time is up, not {outcome:?}")
        });

        let Some(place) = self.window.steady_place(outcome.fate.partition.id) else { return };
        let query = EventsQuery::Outcome { topic: place.name.clone(), offset: report.view.offset };
        let is_true = self.window.views(&place, &query).into_iter().any(|view| {
            let mut details =
                if let EventsView::Outcome(details) = view { details } else { EventOutcome::default() };
            details.results.retain(|(group, _)| call.group.is_empty() || *group == call.group);
            details == outcome.details
        });
        self.expect(is_true, || format!("the details of the event, not {:?}", outcome.details));
    }

    pub(super) fn list_runs(&mut self, call: &ListRuns, runs: &[Run]) {
        for run in runs {
            let event = EventName { partition_key: String::new(), message_id: run.message_id.clone() };
            let is_own =
                run.message_id.starts_with(&format!("{}@", call.name)) && instant_ms(&event) == run.at_ms;
            self.expect(is_own && run.at_ms <= *self.wall_ms.end(), || {
                format!("a past run of its own, not {run:?}")
            });
            self.fate(&event, &run.fate);
        }
        let instants: Vec<i64> = runs.iter().map(|run| run.at_ms).collect();
        self.expect(
            instants.len() <= RUNS_MAX && instants.is_sorted_by(|at_ms, next_ms| at_ms > next_ms),
            || format!("the last runs, newest first, not {instants:?}"),
        );

        // With one version of the schedule, the model knows its instants.
        let [version] = self.ledger.versions(&call.topic, &call.name) else { return };
        let Some(period_ms) = period_of(&version.rule) else { return };
        let recent_ms = self.wall_ms.end() - (RUNS_MAX as i64 - 1) * period_ms..*self.wall_ms.start();
        for (_, id) in
            self.ledger.occurrences.keys().filter(|(_, id)| id.starts_with(&format!("{}@", call.name)))
        {
            let event = EventName { partition_key: String::new(), message_id: id.clone() };
            let at_ms = instant_ms(&event);
            // Triggered runs take places among the last ones too.
            let is_displaced = instants.len() == RUNS_MAX && instants.last() > Some(&at_ms);
            let is_owed = recent_ms.contains(&at_ms)
                && !is_displaced
                && version.options == ScheduleOptions::default()
                && at_ms % period_ms == 0
                && !self.window.lasting_events(&call.topic, &event, |_| true).is_empty();
            self.expect(!is_owed || instants.contains(&at_ms), || format!("the run {id} among {instants:?}"));
        }
    }

    /// Checks that the reports of a settlement are kept, and that it tells which events were cancelled.
    pub(super) fn settled_jobs(&mut self, call: &Settle, settlements: &Settlements) {
        for report in &call.reports {
            let is_kept = self.ledger.reports.contains(&AttemptReport { index: 0, ..report.clone() });
            let is_done = settlements.results.get(report.index as usize) == Some(&Settled::Done);
            self.expect(is_kept || !is_done, || format!("the log to have {report:?}"));
        }
        // The broker gives the read up after a while.
        let may_have_timed_out = self.wall_ms.end() - self.wall_ms.start() > 300
            || self.window.steady_place(call.membership.partition).is_none();
        let outcomes = || call.settlements.iter().zip(&settlements.results);
        for (settlement, result) in outcomes() {
            let revoked = self.ledger.cancellations.iter().find(|known| {
                (known.partition_id, known.seq) == (call.membership.partition, Some(settlement.seq))
                    && known.event.stage == CancelledStage::Running
            });
            let is_true = if settlements.cancelled.contains(&settlement.seq) {
                revoked.is_some()
                    && outcomes()
                        .any(|(other, result)| other.seq == settlement.seq && *result != Settled::Done)
            } else {
                // A release comes from no handler that could be told to stop.
                may_have_timed_out
                    || settlement.disposition == Disposition::Release
                    || revoked.is_none_or(|known| known.at >= self.call.asked_at)
            };
            self.expect(is_true, || {
                format!(
                    "to learn exactly of the cancel of event {}, not {result:?} and {:?}",
                    settlement.seq, settlements.cancelled
                )
            });
        }
    }

    /// Checks that the partitions of a topic have cancelled as many events in each state during the call.
    fn logged_cancels(&mut self, topic: &str, cancelled: Cancelled) {
        let mut logged = Vec::new();
        for place in self.window.places(topic) {
            let since = self.ledger.cancellations.iter().filter(|known| known.at >= self.call.asked_at);
            logged.extend(
                since
                    .filter(|known| known.partition_id == place.id)
                    .map(|known| (known.event.offset, known.event.stage)),
            );
        }
        let count = |wanted| logged.iter().filter(|(_, stage)| *stage == wanted).count() as u64;
        let is_true = self.is_count(cancelled.scheduled, count(CancelledStage::Scheduled))
            && self.is_count(cancelled.waiting, count(CancelledStage::Waiting))
            && self.is_count(cancelled.running, count(CancelledStage::Running))
            && cancelled.offset.is_none_or(|first| logged.iter().any(|(offset, _)| *offset == first));
        self.expect_if_steady(topic, is_true, || {
            format!("a part of the cancels {logged:?}, not {cancelled:?}")
        });
    }

    /// Returns the partition and the offset of each event that has been unfinished and has matched all the time.
    fn lasting_matches(&self, call: &CancelMatching, place: &Place) -> Vec<(i32, u64)> {
        let mut versions = Vec::new();
        for (scheduled, kept) in self.window.scheduled(place).into_iter().zip(self.window.kept(place, "")) {
            let ready = kept.iter().filter(|(_, statuses)| statuses.event == EventStatus::Ready);
            let mut rows: Vec<_> = ready.map(|(row, _)| (row.offset, row.due_ms, row.stored)).collect();
            rows.extend(scheduled.iter().map(|row| (row.offset, row.due_ms, row.stored)));
            versions.push(rows);
        }
        let schedules = self.window.views_of_schedules(place);
        let mut rows = versions[0].clone();
        rows.retain(|(offset, due_ms, stored)| {
            let content = self.window.logs.content(place.group, *stored).expect("the log has the event");
            versions.iter().all(|rows| rows.iter().any(|row| (row.0, row.1) == (*offset, *due_ms)))
                && admits(&call.filter, *due_ms, &content) == Some(true)
                && !schedules.iter().any(|view| content.is_planned_by(view))
        });
        rows.into_iter().map(|(offset, ..)| (place.id, offset)).collect()
    }
}

const RUNS_MAX: usize = 16;
