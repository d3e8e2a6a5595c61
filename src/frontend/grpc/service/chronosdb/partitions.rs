//! ChronosDB's `PartitionService`: partition, scheduler and WAL status, and retention.

use std::time::SystemTime;

use chronon_core::events::{BATCH_MAX, EventsAnswer, EventsCommand, EventsQuery, EventsView, PartitionView};
use chronon_core::types::Nanos;
use tonic::{Request, Response, Status};

use crate::grpc::service::convert::signed;
use crate::grpc::service::{Api, status};
use chronon_gateway::selection::Selected;
use chronon_gateway::topics::{Partition, Refused};
use chronon_server::disk::usage::JournalUsage;
use chronon_wire::proto::cronos_db::partition_service_server::PartitionService;
use chronon_wire::proto::cronos_db::{
    CompactRequest, CompactResponse, GetPartitionRequest, GetSchedulerStatusRequest, GetWalStatusRequest,
    ListPartitionsRequest, ListPartitionsResponse, PartitionInfo, RetentionRequest, RetentionResponse,
    SchedulerStatus, SplitPartitionRequest, SplitPartitionResponse, WalStatus,
};

/// The state of the partitions that one id selects.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    scheduled: u64,
    ready: u64,
    /// The maximum over the partitions, since each topic has its own offsets.
    next_offset: u64,
}

#[tonic::async_trait]
impl PartitionService for Api {
    async fn get_partition(
        &self,
        request: Request<GetPartitionRequest>,
    ) -> Result<Response<PartitionInfo>, Status> {
        let found =
            async { self.info(&self.0.topics.select(request.into_inner().partition_id).await?).await };
        found.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn list_partitions(
        &self,
        request: Request<ListPartitionsRequest>,
    ) -> Result<Response<ListPartitionsResponse>, Status> {
        let topic = request.into_inner().topic;
        let listed = async {
            let mut partitions = Vec::new();
            for selected in self.0.topics.select_all(&topic).await? {
                partitions.push(self.info(&selected).await?);
            }
            Ok(ListPartitionsResponse { partitions })
        };
        listed.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn get_scheduler_status(
        &self,
        request: Request<GetSchedulerStatusRequest>,
    ) -> Result<Response<SchedulerStatus>, Status> {
        let found = async {
            let partition_id = request.into_inner().partition_id;
            let totals = self.totals(&self.0.topics.select(partition_id).await?).await?;
            Ok(SchedulerStatus {
                partition_id,
                active_timers: signed(totals.scheduled),
                ready_events: signed(totals.ready),
                tick_ms: 1,
                ..SchedulerStatus::default()
            })
        };
        found.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn get_wal_status(
        &self,
        request: Request<GetWalStatusRequest>,
    ) -> Result<Response<WalStatus>, Status> {
        let partition_id = request.into_inner().partition_id;
        let found = async { self.totals(&self.0.topics.select(partition_id).await?).await };
        let Totals { next_offset, .. } = found.await.map_err(|error| status(&error))?;
        let disk = self.0.disk.clone();
        let journal = tokio::task::spawn_blocking(move || disk.journal()).await;
        let journal = journal.map_err(|error| Status::internal(error.to_string()))?;
        let unlisted = |error| Status::unavailable(format!("the journal cannot be listed: {error}"));
        let JournalUsage { segments, available_bytes } = journal.map_err(unlisted)?;
        let written = segments.iter().map(|segment| unix_ms(segment.written_at));
        let (oldest_segment_ts, newest_segment_ts) =
            (written.clone().min().unwrap_or_default(), written.max().unwrap_or_default());
        let total: u64 = segments.iter().map(|segment| segment.bytes).sum();
        Ok(Response::new(WalStatus {
            partition_id,
            segment_files: segments.into_iter().map(|segment| segment.name).collect(),
            first_offset: if next_offset == 0 { -1 } else { 0 },
            last_offset: signed(next_offset) - 1,
            index_entries: 0,
            oldest_segment_ts,
            newest_segment_ts,
            total_size_bytes: signed(total),
            available_space_bytes: signed(available_bytes),
        }))
    }

    async fn compact(&self, request: Request<CompactRequest>) -> Result<Response<CompactResponse>, Status> {
        let found = self.0.topics.select(request.into_inner().partition_id).await;
        found.map_err(|error| status(&error))?;
        let error = "manual compaction is not supported: a node frees journal segments by itself once snapshots and archives cover them; use RunRetention to delete events";
        Ok(Response::new(CompactResponse { error: error.to_owned(), ..CompactResponse::default() }))
    }

    async fn run_retention(
        &self,
        request: Request<RetentionRequest>,
    ) -> Result<Response<RetentionResponse>, Status> {
        let wanted = request.into_inner();
        let run = async {
            let selected = self.0.topics.select(wanted.partition_id).await?;
            let bounds @ (_, _, below) = retention_bounds(&wanted)?;
            if below.is_some() {
                selected.at_most_one("min_offset")?;
            }
            let mut response = RetentionResponse { success: true, ..RetentionResponse::default() };
            for partition in &selected.partitions {
                self.retain(partition, bounds, &mut response).await?;
            }
            Ok(response)
        };
        run.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn split_partition(
        &self,
        request: Request<SplitPartitionRequest>,
    ) -> Result<Response<SplitPartitionResponse>, Status> {
        let found = async {
            let selected = self.0.topics.select(request.into_inner().source_partition_id).await?;
            let error = match selected.partitions.as_slice() {
                [Partition { topic: of, .. }] => {
                    format!(
                        "topic {} has {} partitions, and that number cannot be changed",
                        of.name, of.topic.partitions
                    )
                }
                _ => "the number of partitions is fixed when the data directory is formatted".to_owned(),
            };
            Ok(SplitPartitionResponse {
                success: false,
                error,
                source_high_watermark: signed(self.totals(&selected).await?.next_offset),
                new_first_offset: 0,
            })
        };
        found.await.map(Response::new).map_err(|error: Refused| status(&error))
    }
}

type RetentionBounds = (Option<Nanos>, Option<u64>, Option<u64>);

/// Reads the retention bounds of a request. At least one is required.
fn retention_bounds(wanted: &RetentionRequest) -> Result<RetentionBounds, Refused> {
    let bound = |what: &str, value: i64| match u64::try_from(value) {
        Ok(0) => Ok(None),
        Ok(value) => Ok(Some(value)),
        Err(_) => Err(Refused::Invalid(format!("{what} is {value}: it must not be negative"))),
    };
    let age = bound("max_age_hours", i64::from(wanted.max_age_hours))?;
    let bytes = bound("max_size_bytes", wanted.max_size_bytes)?;
    let below = bound("min_offset", wanted.min_offset)?;
    if age.is_none() && bytes.is_none() && below.is_none() {
        return Err(Refused::Invalid("max_age_hours, max_size_bytes or min_offset is required".to_owned()));
    }
    Ok((age.map(|hours| Nanos::from_secs(hours.saturating_mul(3600))), bytes, below))
}

impl Api {
    /// Returns the state of a partition, or `None` if it has never been used.
    pub(in crate::grpc::service) async fn partition_view(
        &self,
        partition: &Partition,
    ) -> Result<Option<PartitionView>, Refused> {
        let question = EventsQuery::Partition { topic: partition.topic.name.clone() };
        match self.0.topics.view(partition, question).await? {
            EventsView::Partition(view) => Ok(Some(view)),
            _ => Ok(None),
        }
    }

    async fn totals(&self, selected: &Selected) -> Result<Totals, Refused> {
        let mut totals = Totals::default();
        for partition in &selected.partitions {
            let Some(view) = self.partition_view(partition).await? else { continue };
            totals.scheduled += view.scheduled;
            totals.ready += view.ready;
            totals.next_offset = totals.next_offset.max(view.next_offset);
        }
        Ok(totals)
    }

    async fn info(&self, selected: &Selected) -> Result<PartitionInfo, Refused> {
        let next_offset = signed(self.totals(selected).await?.next_offset);
        let report = self.group_report(selected.group);
        let primary = report.as_ref().and_then(|report| report.primary);
        let members = report.map(|report| report.members).unwrap_or_default();
        Ok(PartitionInfo {
            partition_id: selected.id,
            topic: match selected.partitions.as_slice() {
                [only] => only.topic.name.clone(),
                _ => String::new(),
            },
            leader_id: primary.map(|node| node.to_string()).unwrap_or_default(),
            replica_ids: members.iter().map(|member| member.node.to_string()).collect(),
            high_watermark: next_offset,
            last_offset: next_offset - 1,
            ..PartitionInfo::default()
        })
    }

    /// Deletes the events of a partition that are beyond the bounds, and adds them to `response`.
    async fn retain(
        &self,
        partition: &Partition,
        (age, bytes, below): RetentionBounds,
        response: &mut RetentionResponse,
    ) -> Result<(), Refused> {
        loop {
            let topic = partition.topic.name.clone();
            let retain = EventsCommand::Retain { topic, age, bytes, below };
            let (events, freed) = match self.0.topics.command(partition, &retain).await? {
                (_, EventsAnswer::Retained { events, bytes }) => (events, bytes),
                (_, other) => {
                    return Err(Refused::Unavailable(format!("unexpected answer to retention: {other:?}")));
                }
            };
            response.events_deleted += signed(events);
            response.bytes_freed += signed(freed);
            // One command deletes at most `BATCH_MAX` events.
            if events < BATCH_MAX {
                return Ok(());
            }
        }
    }
}

fn unix_ms(at: SystemTime) -> i64 {
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
