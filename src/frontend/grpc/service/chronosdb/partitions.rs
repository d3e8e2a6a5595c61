//! ChronosDB's `PartitionService`: partition, scheduler and WAL status, and retention.

use chronon_core::types::Nanos;
use tonic::{Request, Response, Status};

use crate::grpc::service::convert::signed;
use crate::grpc::service::{Api, given, status};
use crate::grpc::timestamps::unix_ms;
use chronon_broker::api::{
    DescribePartitions, Partition, Refused, RunRetention, SelectPartition, SelectedState,
};
use chronon_server::disk::usage::JournalUsage;
use chronon_wire::proto::cronos_db::partition_service_server::PartitionService;
use chronon_wire::proto::cronos_db::{
    CompactRequest, CompactResponse, GetPartitionRequest, GetSchedulerStatusRequest, GetWalStatusRequest,
    ListPartitionsRequest, ListPartitionsResponse, PartitionInfo, RetentionRequest, RetentionResponse,
    SchedulerStatus, SplitPartitionRequest, SplitPartitionResponse, WalStatus,
};

#[tonic::async_trait]
impl PartitionService for Api {
    async fn get_partition(
        &self,
        request: Request<GetPartitionRequest>,
    ) -> Result<Response<PartitionInfo>, Status> {
        Ok(Response::new(self.info(&self.selected(request.into_inner().partition_id).await?)))
    }

    async fn list_partitions(
        &self,
        request: Request<ListPartitionsRequest>,
    ) -> Result<Response<ListPartitionsResponse>, Status> {
        let call =
            given(request.into_inner().topic).map_or(DescribePartitions::All, DescribePartitions::Topic);
        let partitions = self.ask(call).await?.iter().map(|state| self.info(state)).collect();
        Ok(Response::new(ListPartitionsResponse { partitions }))
    }

    async fn get_scheduler_status(
        &self,
        request: Request<GetSchedulerStatusRequest>,
    ) -> Result<Response<SchedulerStatus>, Status> {
        let partition_id = request.into_inner().partition_id;
        let state = self.selected(partition_id).await?;
        Ok(Response::new(SchedulerStatus {
            partition_id,
            active_timers: signed(state.scheduled),
            ready_events: signed(state.ready),
            tick_ms: 1,
            ..SchedulerStatus::default()
        }))
    }

    async fn get_wal_status(
        &self,
        request: Request<GetWalStatusRequest>,
    ) -> Result<Response<WalStatus>, Status> {
        let partition_id = request.into_inner().partition_id;
        let next_offset = self.selected(partition_id).await?.next_offset;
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
        self.ask(SelectPartition { partition_id: request.into_inner().partition_id }).await?;
        let error = "manual compaction is not supported: a node frees journal segments by itself once snapshots and archives cover them; use RunRetention to delete events";
        Ok(Response::new(CompactResponse { error: error.to_owned(), ..CompactResponse::default() }))
    }

    async fn run_retention(
        &self,
        request: Request<RetentionRequest>,
    ) -> Result<Response<RetentionResponse>, Status> {
        let wanted = request.into_inner();
        let (age, bytes, below) = retention_bounds(&wanted).map_err(|error| status(&error))?;
        let deleted = self.ask(RunRetention { partition_id: wanted.partition_id, age, bytes, below }).await?;
        Ok(Response::new(RetentionResponse {
            success: true,
            events_deleted: signed(deleted.events),
            bytes_freed: signed(deleted.bytes),
            ..RetentionResponse::default()
        }))
    }

    async fn split_partition(
        &self,
        request: Request<SplitPartitionRequest>,
    ) -> Result<Response<SplitPartitionResponse>, Status> {
        let SelectedState { selected, next_offset, .. } =
            self.selected(request.into_inner().source_partition_id).await?;
        let error = match selected.partitions.as_slice() {
            [Partition { topic: of, .. }] => {
                format!(
                    "topic {} has {} partitions, and that number cannot be changed",
                    of.name, of.topic.partitions
                )
            }
            _ => "the number of partitions is fixed when the data directory is formatted".to_owned(),
        };
        Ok(Response::new(SplitPartitionResponse {
            success: false,
            error,
            source_high_watermark: signed(next_offset),
            new_first_offset: 0,
        }))
    }
}

type RetentionBounds = (Option<Nanos>, Option<u64>, Option<u64>);

/// Reads the retention bounds of a request.
fn retention_bounds(wanted: &RetentionRequest) -> Result<RetentionBounds, Refused> {
    let bound = |what: &str, value: i64| match u64::try_from(value) {
        Ok(0) => Ok(None),
        Ok(value) => Ok(Some(value)),
        Err(_) => Err(Refused::Invalid(format!("{what} is {value}: it must not be negative"))),
    };
    let age = bound("max_age_hours", i64::from(wanted.max_age_hours))?;
    let bytes = bound("max_size_bytes", wanted.max_size_bytes)?;
    let below = bound("min_offset", wanted.min_offset)?;
    Ok((age.map(|hours| Nanos::from_secs(hours.saturating_mul(3600))), bytes, below))
}

impl Api {
    async fn selected(&self, partition_id: i32) -> Result<SelectedState, Status> {
        Ok(self.ask(DescribePartitions::Id(partition_id)).await?.swap_remove(0))
    }

    fn info(&self, SelectedState { selected, next_offset, .. }: &SelectedState) -> PartitionInfo {
        let next_offset = signed(*next_offset);
        let report = self.group_report(selected.group);
        let primary = report.as_ref().and_then(|report| report.primary);
        let members = report.map(|report| report.members).unwrap_or_default();
        PartitionInfo {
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
        }
    }
}
