//! ChronosDB's `PartitionService`: partition, scheduler and WAL status, retention and splits.

use chronon_core::types::Nanos;
use chronon_db::catalog::PARTITIONS_MAX;
use tonic::{Request, Response, Status};

use crate::grpc::pages::Pager;
use crate::grpc::service::{Api, given, status};
use crate::shared::convert::signed;
use crate::shared::timestamps::unix_ms;
use chronon_broker::api::{
    DescribePartitions, Refused, RunRetention, SelectPartition, SelectedState, SplitTopic,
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
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let call = given(wanted.topic).map_or(DescribePartitions::All, DescribePartitions::Topic);
        let states = self.ask(call).await?;
        let page = pager.cut(states.iter().map(|state| (state.selected.id, self.info(state))));
        Ok(Response::new(ListPartitionsResponse { partitions: page.rows, next_page: page.next }))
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
        let oldest_segment_ts = written.clone().min().unwrap_or_default();
        let newest_segment_ts = written.max().unwrap_or_default();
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
        let wanted = request.into_inner();
        let state = self.selected(wanted.source_partition_id).await?;
        let error = match split_call(&wanted, &state) {
            Ok(call) => match self.call(call).await {
                Ok(_) => String::new(),
                Err(Refused::Invalid(fault)) => fault.why,
                Err(error) => return Err(status(&error)),
            },
            Err(why) => why,
        };
        Ok(Response::new(SplitPartitionResponse {
            success: error.is_empty(),
            error,
            source_high_watermark: signed(state.next_offset),
            new_first_offset: 0,
        }))
    }
}

/// Translates a request to split one partition. The error says why that is impossible.
fn split_call(wanted: &SplitPartitionRequest, state: &SelectedState) -> Result<SplitTopic, String> {
    let SplitPartitionRequest { source_partition_id: id, new_partition_id: new_id, split_offset } = *wanted;
    let [parent] = state.selected.partitions.as_slice() else {
        return Err(format!(
            "a split needs one topic, and {} topics have a partition {id}; use `chronon topic split`",
            state.selected.partitions.len()
        ));
    };
    if ![0, signed(state.next_offset)].contains(&split_offset) {
        return Err(format!(
            "split_offset is {split_offset}: a split moves no event and takes effect at once, so it must be 0 or the high watermark, {}",
            state.next_offset
        ));
    }
    let topic = &parent.topic.topic;
    let new = new_id.cast_unsigned();
    // Naming the child makes the call safe to repeat.
    let from = (new_id != 0).then_some(new % PARTITIONS_MAX);
    let is_child =
        |child| child == topic.partitions || parent.topic.layout.parent(child) == Some(parent.position());
    if ![0, topic.number].contains(&(new / PARTITIONS_MAX)) || !from.is_none_or(is_child) {
        let next = parent.shown_id + (topic.partitions - parent.position()).cast_signed();
        return Err(format!("new_partition_id is {new_id}: it must be 0 or the topic's next id, {next}"));
    }
    Ok(SplitTopic {
        topic: parent.topic.name.clone(),
        partition_ids: vec![parent.id],
        moves_keys: false,
        from,
    })
}

type RetentionBounds = (Option<Nanos>, Option<u64>, Option<u64>);

/// Reads the retention bounds of a request.
fn retention_bounds(wanted: &RetentionRequest) -> Result<RetentionBounds, Refused> {
    let bound = |what: &str, value: i64| match u64::try_from(value) {
        Ok(0) => Ok(None),
        Ok(value) => Ok(Some(value)),
        Err(_) => Err(Refused::invalid(format!("{what} is {value}: it must not be negative"))),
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

    fn info(&self, SelectedState { selected, next_offset, remote, .. }: &SelectedState) -> PartitionInfo {
        let next_offset = signed(*next_offset);
        let report = self.group_report(selected.group).or_else(|| remote.clone());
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
