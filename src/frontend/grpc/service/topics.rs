//! `TopicService`: creates, describes, alters, pauses and deletes topics.

use chronon_db::events::TopicConfig;
use tonic::{Request, Response, Status};

use super::{Api, respond, status};
use crate::grpc::pages::Pager;
use crate::shared::convert::{signed, span};
use crate::shared::settings::{read_limits, retain_age};
use chronon_broker::api::{
    CreateTopic, DeleteTopic, DescribeTopics, KnownTopic, ListTopics, LogSettings, PauseTopic,
};
use chronon_wire::proto::ext::topic_service_server::TopicService;
use chronon_wire::proto::ext::{
    AlterTopicRequest, CreateTopicRequest, DeleteTopicRequest, DeleteTopicResponse, DescribeTopicRequest,
    ListTopicsRequest, ListTopicsResponse, PartitionState, PauseTopicRequest, TopicInfo,
};

#[tonic::async_trait]
impl TopicService for Api {
    async fn create_topic(
        &self,
        request: Request<CreateTopicRequest>,
    ) -> Result<Response<TopicInfo>, Status> {
        let topic = self.ask(read_creation(request.into_inner())?).await?;
        Ok(Response::new(info(&topic, Vec::new())))
    }

    async fn list_topics(
        &self,
        request: Request<ListTopicsRequest>,
    ) -> Result<Response<ListTopicsResponse>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let topics = self.ask(ListTopics).await?;
        let page = pager.cut(topics.iter().map(|topic| (topic.name.clone(), topic.name.clone())));
        Ok(Response::new(ListTopicsResponse { topics: page.rows, next_page: page.next }))
    }

    async fn describe_topic(
        &self,
        request: Request<DescribeTopicRequest>,
    ) -> Result<Response<TopicInfo>, Status> {
        let state =
            self.ask(DescribeTopics { topic: Some(request.into_inner().topic) }).await?.swap_remove(0);
        let partitions = state.partitions.iter().map(|state| {
            let unused =
                PartitionState { partition_id: state.partition.shown_id, ..PartitionState::default() };
            state.view.as_ref().map_or(unused, |view| PartitionState {
                next_offset: signed(view.next_offset),
                next_ready_seq: signed(view.next_seq),
                scheduled: signed(view.scheduled),
                ready: signed(view.ready),
                message_ids: signed(view.ids),
                ..unused
            })
        });
        Ok(Response::new(info(&state.topic, partitions.collect())))
    }

    async fn alter_topic(&self, request: Request<AlterTopicRequest>) -> Result<Response<TopicInfo>, Status> {
        let call = read_limits(request.into_inner()).map_err(|error| status(&error))?;
        respond(self.call(call).await.map(|topic| info(&topic, Vec::new())))
    }

    async fn pause_topic(&self, request: Request<PauseTopicRequest>) -> Result<Response<TopicInfo>, Status> {
        let paused = self.call(PauseTopic { topic: request.into_inner().topic, pauses: true }).await;
        paused.map(|topic| Response::new(info(&topic, Vec::new()))).map_err(|error| status(&error))
    }

    async fn resume_topic(&self, request: Request<PauseTopicRequest>) -> Result<Response<TopicInfo>, Status> {
        let resumed = self.call(PauseTopic { topic: request.into_inner().topic, pauses: false }).await;
        resumed.map(|topic| Response::new(info(&topic, Vec::new()))).map_err(|error| status(&error))
    }

    async fn delete_topic(
        &self,
        request: Request<DeleteTopicRequest>,
    ) -> Result<Response<DeleteTopicResponse>, Status> {
        let DeleteTopicRequest { topic, confirm } = request.into_inner();
        if confirm != topic {
            return Err(Status::invalid_argument(format!(
                "confirm is {confirm:?}: to delete the topic, give its name once more, {topic:?}"
            )));
        }
        let gone = self.ask(DeleteTopic { topic }).await?;
        Ok(Response::new(DeleteTopicResponse {
            scheduled: signed(gone.scheduled),
            ready: signed(gone.ready),
            dead: signed(gone.dead),
        }))
    }
}

pub(super) fn read_creation(wanted: CreateTopicRequest) -> Result<CreateTopic, Status> {
    let usual = TopicConfig::default();
    let or = |value: u64, usual: u64| if value == 0 { usual } else { value };
    let window = u64::try_from(wanted.dedup_window_ms).map_err(|_| {
        let window = wanted.dedup_window_ms;
        Status::invalid_argument(format!("dedup_window_ms is {window}: it must not be negative"))
    })?;
    let mut config = TopicConfig {
        payload_bytes_max: match wanted.payload_bytes_max {
            0 => usual.payload_bytes_max,
            max => max.min(usual.payload_bytes_max),
        },
        dedup_window: if window == 0 { usual.dedup_window } else { span(window) },
        dedup_ids_max: or(wanted.dedup_ids_max, usual.dedup_ids_max),
        pending_max: or(wanted.pending_max, usual.pending_max),
        strict: wanted.strict,
        retain_age: retain_age(wanted.retain_age_ms).map_err(|error| status(&error))?,
        retain_bytes: Some(wanted.retain_bytes).filter(|bytes| *bytes > 0),
        expires_unsettled: wanted.expires_unsettled,
        ..usual
    };
    if wanted.log {
        let log = LogSettings::new_log(&config).config;
        config.retention = log.retention;
        config.retain_age = config.retain_age.or(log.retain_age);
    }
    Ok(CreateTopic { topic: wanted.topic, partitions: wanted.partitions, config, dedicated: None })
}

pub(super) fn info(
    KnownTopic { name, topic, .. }: &KnownTopic,
    partitions: Vec<PartitionState>,
) -> TopicInfo {
    let config = &topic.config;
    TopicInfo {
        topic: name.clone(),
        partitions,
        payload_bytes_max: config.payload_bytes_max,
        dedup_window_ms: signed(config.dedup_window.as_nanos() / 1_000_000),
        dedup_ids_max: config.dedup_ids_max,
        strict: config.strict,
        pending_max: config.pending_max,
        kept_max: config.retention.number(),
        dead_max: config.dead_max,
        revision: config.revision,
        retain_age_ms: config.retain_age.map_or(0, |age| signed(age.as_nanos() / 1_000_000)),
        retain_bytes: config.retain_bytes.unwrap_or_default(),
        expires_unsettled: config.expires_unsettled,
        paused: config.is_paused,
    }
}
