//! Turns the broker's reports into log lines, metrics and spans.

use std::sync::Arc;
use std::time::{Duration, Instant};

use chronon_broker::api::{Partition, Refused};
use chronon_broker::report::{
    AuditOutcome, AuditRecord, CompactionReason, EndpointChange, GroupSurvey, KafkaLag, Repair, Report,
    ScheduleNotice, Skipped,
};
use chronon_broker::trace_context::Traced;
use chronon_core::types::GroupId;
use chronon_db::events::Published;
use chronon_db::placement::{Map, PlacementCommand};

use super::sample::{KafkaLags, Samples};
use crate::metrics::GatewayMetrics;
use crate::status_cell::StatusCell;
use chronon_wire::status::{BreakerReport, EndpointReport};

const NOTICES_WARNED_EVERY: Duration = Duration::from_secs(60);

/// The destinations of reports.
#[derive(Debug)]
pub(super) struct Reports {
    metrics: GatewayMetrics,
    status: StatusCell,
    /// A survey that waits for the placement map, which decides its labels.
    survey: Option<Vec<GroupSurvey>>,
    samples: Samples,
    /// Likewise.
    new_lags: Option<Vec<KafkaLag>>,
    lags: KafkaLags,
    notices_warned_at: Option<Instant>,
}

impl Reports {
    pub(super) fn new(metrics: GatewayMetrics, status: StatusCell) -> Self {
        Self {
            metrics,
            status,
            survey: None,
            samples: Samples::default(),
            new_lags: None,
            lags: KafkaLags::default(),
            notices_warned_at: None,
        }
    }

    /// Updates the metrics that depend on the placement map.
    pub(super) fn follow_map(&mut self, map: &Arc<Map>) {
        self.metrics.set_placement(Arc::clone(map));
        if let Some(groups) = self.survey.take() {
            self.samples = self.samples.next(&groups, map, &self.metrics);
        }
        if let Some(lags) = self.new_lags.take() {
            self.lags = self.lags.next(lags, map, &self.metrics);
        }
    }

    fn warn_of_notices(&mut self, topic: &str, error: &Refused) {
        if self.notices_warned_at.is_none_or(|at| at.elapsed() >= NOTICES_WARNED_EVERY) {
            self.notices_warned_at = Some(Instant::now());
            tracing::warn!(topic, %error, "notices wait for their failure topic");
        }
    }

    pub(super) fn take(&mut self, report: Report) {
        if let Some(spans) = self.status.spans() {
            spans.offer(&report);
        }
        match report {
            Report::Retrying { action, error } => tracing::debug!(%error, "cannot {action} yet"),
            Report::NoticesWait { topic, error } => self.warn_of_notices(&topic, &error),
            Report::Members(change) => _ = self.metrics.members.inc_by(change),
            Report::Delivered { attempt, late, count } => {
                (0..count).for_each(|_| self.metrics.delivered(attempt, late))
            }
            Report::TracedPublish { traced, partition, published } => {
                log_publish(&traced, &partition, &published)
            }
            Report::TracedDelivery { traced, partition, group, attempt } => {
                let Traced { trace_id, parent_id, message_id, .. } = *traced;
                let topic = &*partition.topic.name;
                let partition = partition.id;
                tracing::info!(
                    trace_id,
                    parent_id,
                    message_id,
                    topic,
                    partition,
                    group,
                    attempt,
                    "delivered"
                );
            }
            Report::ClaimLeftOpen { partition, error } => {
                tracing::warn!(%error, partition, "cannot release deliveries that were claimed but not returned to the worker; no other worker gets them until their leases end");
            }
            Report::SlowConsumer { topic, group, window } => {
                tracing::warn!(
                    topic,
                    group,
                    window,
                    "a consumer cannot settle its deliveries within the ack timeout, so it now gets fewer at a time; lower its max_buffer_size or raise the timeout"
                );
            }
            Report::Posted { result } => self.metrics.posted(result),
            Report::Endpoints(endpoints) => self.set_endpoints(endpoints),
            Report::Endpoint { topic, endpoint, change } => log_endpoint(&topic, &endpoint, change),
            Report::Survey(groups) => self.survey = Some(groups),
            Report::ChangesMissed { topic, count, first_id } => {
                tracing::info!(
                    topic,
                    count,
                    first_id,
                    "chronon-cancel or chronon-reschedule has had no effect in a partition: the record is no longer scheduled, would expire first, or is not there"
                );
            }
            Report::KafkaLag(lags) => self.new_lags = Some(lags),
            Report::PartitionReconciled { topic, group, revision } => {
                tracing::info!(topic, %group, revision, "applied the topic's latest configuration to a partition that lacked it");
            }
            Report::Repaired { group, repair } => log_repair(group, repair),
            Report::SchemaActivated { group, op, schema } => {
                tracing::info!(%group, %op, "activated schema {schema}");
            }
            Report::LeaderMoved { group, to } => {
                tracing::info!(%group, node = %to, "transferred leadership of a consensus group, to spread the primaries evenly over the nodes");
            }
            Report::Compacted { group, below, events, ended, reason } => {
                if events + ended > 0 {
                    tracing::info!(%group, %below, events, ended, ?reason, "compacted the archive: old events were appended to the log again, so their chunks can be deleted");
                }
                if reason == CompactionReason::DiskStillFull && ended > 0 {
                    tracing::warn!(%group, ended, "the disk is full: the oldest settled events of topics without retention settings were dropped; add space");
                }
            }
            Report::Schedule { topic, schedule, notice } => {
                note_schedule(&self.metrics, &topic, &schedule, notice)
            }
            Report::ObjectStorage(problem) => self.set_object_storage(problem),
            Report::History { group, command } => {
                tracing::debug!(%group, ?command, "changed the list of objects")
            }
            Report::Placement(command) => log_placement(command),
            Report::AccessRefused { reason } => self.metrics.access_refused(reason),
            Report::Audit(record) => log_audit(*record),
        }
    }

    fn set_object_storage(&self, problem: Option<String>) {
        let warning = problem.map(|reason| format!("cannot use object storage: {reason}"));
        match &warning {
            Some(warning) => {
                tracing::warn!("{warning}; settled events stay on the disk, and replays of older ones wait")
            }
            None => tracing::info!("object storage works again"),
        }
        self.metrics.object_storage_failing.set(warning.is_some().into());
        self.status.set_history_warning(warning);
    }

    fn set_endpoints(&self, endpoints: Vec<EndpointReport>) {
        self.metrics.breakers(endpoints.iter().map(|report| {
            let state = match report.breaker {
                BreakerReport::Closed => 0,
                BreakerReport::HalfOpen => 1,
                BreakerReport::Open { .. } => 2,
            };
            (report.topic.as_str(), report.endpoint.as_str(), state)
        }));
        self.status.set_endpoints(endpoints);
    }
}

/// Writes a line of the audit trail. Users' texts are string fields, which both log formats escape.
fn log_placement(command: PlacementCommand) {
    match command {
        PlacementCommand::Begin(moves) => {
            for (group, _, step) in moves {
                let from = step.from.map(|node| node.get());
                let to = step.to.map(|node| node.get());
                tracing::info!(%group, from, to, reason = step.reason.name(), "began to move a replica");
            }
        }
        PlacementCommand::Finish(groups) => {
            for (group, members) in groups {
                let voters: Vec<u64> = members.voters.iter().map(|voter| voter.get()).collect();
                tracing::info!(%group, ?voters, "the move of a replica has ended");
            }
        }
        PlacementCommand::Fail(node) => {
            tracing::warn!(%node, "a node has been silent for too long, so its replicas are replaced")
        }
        PlacementCommand::Revive(node) => tracing::info!(%node, "a dead node has returned"),
        PlacementCommand::Forget(node) => tracing::info!(%node, "a decommissioned node has left the cluster"),
        PlacementCommand::Adopt(_) => tracing::info!("placement is on"),
        PlacementCommand::Grow => tracing::info!("founded consensus groups for new partitions"),
        PlacementCommand::Shrink => tracing::info!("retired empty consensus groups"),
        other => tracing::info!(command = ?other, "changed the placement map"),
    }
}

fn log_audit(AuditRecord { call, subject, identity, token, outcome, dropped_before }: AuditRecord) {
    let (outcome, reason) = match &outcome {
        AuditOutcome::Accepted => ("accepted", None),
        AuditOutcome::Failed(reason) => ("failed", Some(reason.as_str())),
        AuditOutcome::Refused(reason) => ("refused", Some(reason.as_str())),
    };
    let token_id = token.map(|id| id.to_string());
    let dropped_before = Some(dropped_before).filter(|count| *count > 0);
    tracing::info!(target: "audit", outcome, call, subject, identity, token_id, reason, dropped_before, "audit");
}

fn log_publish(
    Traced { trace_id, parent_id, message_id, .. }: &Traced,
    partition: &Partition,
    published: &Published,
) {
    let topic = &*partition.topic.name;
    let partition = partition.id;
    match published {
        Published::Accepted { offset, due_ms } => {
            tracing::info!(trace_id, parent_id, message_id, topic, partition, offset, due_ms, "accepted");
        }
        Published::Duplicate { offset } => {
            tracing::info!(trace_id, parent_id, message_id, topic, partition, offset, "duplicate");
        }
        Published::Refused(why) => {
            tracing::info!(trace_id, parent_id, message_id, topic, partition, %why, "refused");
        }
        Published::KeyMoved => unreachable!("the broker reports an event from the partition that takes it"),
    }
}

fn log_endpoint(topic: &str, endpoint: &str, change: EndpointChange) {
    match change {
        EndpointChange::BreakerOpened(rest) => {
            tracing::warn!(
                endpoint,
                ?rest,
                topic,
                "circuit breaker opened: the target keeps failing, so posting is suspended"
            );
        }
        EndpointChange::BreakerClosed => {
            tracing::info!(endpoint, topic, "circuit breaker closed: the target responds again")
        }
        EndpointChange::Resting(rest) => {
            tracing::info!(
                endpoint,
                ?rest,
                topic,
                "posting is suspended: the target sent Retry-After, or this node may not post to it"
            );
        }
        EndpointChange::Paused { why } => {
            tracing::warn!(
                endpoint,
                topic,
                why,
                "the target answered 410 Gone, so the endpoint is paused and keeps its events; continue with `chronon endpoint resume`"
            );
        }
        EndpointChange::Failed(error) => {
            tracing::warn!(%error, endpoint, topic, "posting events to an endpoint failed, and will restart");
        }
    }
}

fn note_schedule(metrics: &GatewayMetrics, topic: &str, schedule: &str, notice: ScheduleNotice) {
    match notice {
        ScheduleNotice::Missed(Skipped { count, has_more, from, to }) => {
            metrics.occurrences_skipped("missed", count);
            tracing::warn!(
                ?topic,
                ?schedule,
                count,
                has_more,
                from,
                to,
                "the catch-up policy of a recurring schedule skipped missed occurrences; `chronon schedule backfill` publishes them"
            );
        }
        ScheduleNotice::Abandoned(Skipped { count, has_more, from, to }) => {
            metrics.occurrences_skipped("stopped", count);
            tracing::warn!(
                ?topic,
                ?schedule,
                count,
                has_more,
                from,
                to,
                "a recurring schedule was paused or deleted before it had caught up, so it skipped occurrences"
            );
        }
        ScheduleNotice::InDoubt(Skipped { count, from, to, .. }) => {
            tracing::warn!(
                ?topic,
                ?schedule,
                count,
                from,
                to,
                "an edit during an upgrade may have dropped occurrences whose ids are forgotten; backfill only those that did not run"
            );
        }
        ScheduleNotice::NotMadeUp(error) => {
            tracing::warn!(%error, ?topic, ?schedule, "cannot publish the occurrences that an edit during an upgrade may have dropped; retrying");
        }
        ScheduleNotice::RestoredFromNow => {
            tracing::warn!(
                ?topic,
                ?schedule,
                "a restored schedule skips its occurrences since the backup; `chronon schedule backfill` publishes them"
            );
        }
        ScheduleNotice::Stalled(error) => {
            tracing::warn!(%error, ?topic, ?schedule, "cannot plan a recurring schedule, so its occurrences will be late");
        }
        ScheduleNotice::OccurrencesRefused { count, why } => {
            metrics.occurrences_skipped("refused", count as u64);
            tracing::warn!(
                ?topic,
                ?schedule,
                count,
                "occurrences of a recurring schedule were refused and will not fire: {why}"
            );
        }
        ScheduleNotice::PlanReplaced => {
            tracing::info!(
                ?topic,
                ?schedule,
                "replaced planned times of a recurring schedule that no longer matched the rule"
            );
        }
        ScheduleNotice::PlanNotReplaced(error) => {
            tracing::warn!(%error, ?topic, ?schedule, "a recurring schedule's planned times no longer match its rule and could not be replaced; it may fire at the old times until a later review succeeds");
        }
        ScheduleNotice::NotMoved(error) => {
            tracing::warn!(%error, ?topic, ?schedule, "a recurring schedule cannot move to the partition of its key, so its occurrences are not ordered with other events of that key; delete a schedule there, and then change this one");
        }
        ScheduleNotice::RuleUnreadable(error) => {
            tracing::warn!(%error, ?topic, ?schedule, "this node cannot plan a schedule: it cannot evaluate the recurrence rule, so it leaves the planned times unchecked");
        }
        ScheduleNotice::RuleKept(why) => {
            tracing::warn!(
                ?schedule,
                "the schedule keeps its stored recurrence rule, but a new schedule with that rule would be refused: {why}"
            );
        }
    }
}

fn log_repair(group: GroupId, repair: Repair) {
    match repair {
        Repair::TransactionsAborted(count) => {
            tracing::warn!(%group, count, "aborted transactions whose outcome a rebuild has lost");
        }
        Repair::PartitionDeleted { topic, scheduled, ready, dead } => tracing::warn!(
            topic, %group, scheduled, ready, dead,
            "deleted a partition and its events, because the catalog lacks its topic since a rebuild"
        ),
        Repair::SplitRepeated(topic) => {
            tracing::warn!(topic, %group, "repeated a split of which a rebuild had lost a step");
        }
    }
}
