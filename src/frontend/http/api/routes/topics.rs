//! Creates, describes, alters, pauses and deletes topics, and sums up their counters.

use std::time::SystemTime;

use chronon_core::types::Protocol;
use chronon_db::events::{PartitionView, TopicConfig};
use chronon_db::model::Retention;
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::numbers::Count;
use crate::http::api::model::paging::ListQuery;
use crate::http::api::model::times::{DateTime, Span, is_zero, long, span_text};
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::shared::timestamps::unix_ms;
use chronon_broker::api::{
    AlterTopic, CreateTopic, Dedicated, DeleteTopic, DescribeTopics, KnownTopic, PauseTopic, Refused,
    TopicState,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/topics", "listTopics", "List the topics that the caller may see", list),
        Route::new("PUT /v1/topics/{topic}", "createTopic", "Create a topic, unless it exists", create),
        Route::new("GET /v1/topics/{topic}", "getTopic", "Show a topic with its counters", get),
        Route::new("PATCH /v1/topics/{topic}", "alterTopic", "Change the limits of a topic", alter),
        Route::new("DELETE /v1/topics/{topic}", "deleteTopic", "Delete a topic with its events", delete),
        Route::new("POST /v1/topics/{topic}/pause", "pauseTopic", "Stop all delivery", pause::<true>),
        Route::new("POST /v1/topics/{topic}/resume", "resumeTopic", "Resume delivery", pause::<false>),
        Route::new(
            "GET /v1/stats",
            "getStats",
            "Sum up the counters of the topics that the caller may see",
            stats,
        ),
    ]
}

/// The settings of a topic. One that is left out keeps its value or gets the default. Limits apply
/// to each partition.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct TopicInput {
    /// The number of partitions, up to 1,000. Only a split raises it later. The default is 1.
    #[cfg_attr(test, schema(minimum = 1))]
    partitions: Option<u32>,
    /// True to give each partition of a new topic a consensus group of its own. It needs placement.
    dedicated: Option<bool>,
    /// The protocol of dedicated groups: `vsr` or `raft`. The default is the cluster's.
    consensus: Option<String>,
    max_payload_bytes: Option<u32>,
    /// The limit of events that are not due yet.
    max_pending: Option<Count>,
    /// The limit of settled events that are retained for replay and for new groups.
    max_retained: Option<Count>,
    /// The limit of dead letters of one consumer group.
    max_dead_letters: Option<u32>,
    /// The time for which an id is remembered.
    dedup_window: Option<Span>,
    max_dedup_ids: Option<Count>,
    /// True to refuse events at `max_dedup_ids`, instead of forgetting ids early.
    strict: Option<bool>,
    /// The age at which a due event is deleted. `0s` means no limit.
    retain_age: Option<Span>,
    /// The size beyond which the oldest due events are deleted. 0 means no limit.
    retain_bytes: Option<Count>,
    /// True to apply `retain_age` and `retain_bytes` to unsettled events too.
    expire_unsettled: Option<bool>,
}

/// The settings of a topic.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TopicSettings {
    name: String,
    partitions: u32,
    paused: bool,
    max_payload_bytes: u32,
    max_pending: Count,
    max_retained: Count,
    /// True if no count limits the retained events, as in a topic that a Kafka client has created.
    log: bool,
    max_dead_letters: u32,
    dedup_window: String,
    max_dedup_ids: Count,
    strict: bool,
    retain_age: Option<String>,
    retain_bytes: Option<Count>,
    expire_unsettled: bool,
}

/// A topic.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Topic {
    name: String,
    settings: TopicSettings,
    counters: Counters,
    /// The ids of its partitions.
    partitions: Vec<i32>,
    /// The names of its consumer groups.
    groups: Vec<String>,
}

/// Counters for the whole cluster. Those that end in `_total` only grow while their topics exist.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Counters {
    /// Events that were accepted.
    published_total: Count,
    /// Events that have fallen due.
    due_total: Count,
    /// Events that are not due yet.
    scheduled: Count,
    /// Due events that some consumer group has not settled.
    ready: Count,
    /// Due events that can be replayed.
    retained: Count,
    retained_bytes: Count,
    /// Unsettled events, summed over the consumer groups.
    lag: Count,
    /// Deliveries that consumers hold.
    open: Count,
    /// Deliveries that wait for their next attempt.
    resting: Count,
    /// Dead letters.
    dead: Count,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TopicList {
    topics: Vec<Topic>,
    next_page: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Stats {
    /// The node's real time, for computing rates.
    sampled: DateTime,
    topics: usize,
    counters: Counters,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct DeleteQuery {
    /// The name of the topic once more.
    confirm: String,
}

/// The numbers of events that were deleted with a topic.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DeletedTopic {
    scheduled: Count,
    ready: Count,
    dead: Count,
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<TopicList>, Problem> {
    let all = cx.call(DescribeTopics { topic: None }).await?;
    let (topics, next_page) = query.cut(all.iter().map(Topic::of), |topic| topic.name.clone())?;
    Ok(Json(TopicList { topics, next_page }))
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Topic>, Problem> {
    let states = cx.call(DescribeTopics { topic: Some(cx.topic()) }).await?;
    states.first().map(Topic::of).map(Json).ok_or_else(Problem::unexpected)
}

async fn stats(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Stats>, Problem> {
    let states = cx.call(DescribeTopics { topic: None }).await?;
    let counters = Counters::of(states.iter().flat_map(views));
    Ok(Json(Stats { sampled: DateTime(unix_ms(SystemTime::now())), topics: states.len(), counters }))
}

async fn create(cx: Context, _: Nothing, input: TopicInput) -> Result<Json<TopicSettings>, Problem> {
    if input.partitions == Some(0) {
        return Err(Problem::invalid("partitions", "it must be 1 or more"));
    }
    let dedicated = input.dedicated()?;
    let wanted = input.change(cx.topic())?;
    let config = wanted.applied_to(&TopicConfig::default())?;
    let partitions = match input.partitions {
        Some(given) => given,
        None => match cx.layout().await {
            Ok(found) => found.first().and_then(|state| state.partitions.len().try_into().ok()).unwrap_or(0),
            // 0 selects the default.
            Err(Refused::NotFound(_)) => 0,
            Err(refused) => return Err(refused.into()),
        },
    };
    let known = cx.call(CreateTopic { topic: cx.topic(), partitions, config, dedicated }).await?;
    if wanted.applied_to(&known.topic.config)? != known.topic.config {
        let why = format!("topic {} exists with other settings; change them with PATCH", known.name);
        return Err(Problem::new(Code::Conflict, why));
    }
    Ok(Json(TopicSettings::of(&known)))
}

async fn alter(cx: Context, _: Nothing, input: TopicInput) -> Result<Json<TopicSettings>, Problem> {
    if input.partitions.is_some() {
        return Err(Problem::invalid(
            "partitions",
            "the number of partitions cannot be changed here; POST to the topic's /split",
        ));
    }
    if input.dedicated.is_some() || input.consensus.is_some() {
        return Err(Problem::invalid("dedicated", "the groups of a topic are chosen when it is created"));
    }
    Ok(Json(TopicSettings::of(&*cx.call(input.change(cx.topic())?).await?)))
}

async fn pause<const PAUSES: bool>(
    cx: Context,
    _: Nothing,
    _: Nothing,
) -> Result<Json<TopicSettings>, Problem> {
    Ok(Json(TopicSettings::of(&*cx.call(PauseTopic { topic: cx.topic(), pauses: PAUSES }).await?)))
}

async fn delete(cx: Context, query: DeleteQuery, _: Nothing) -> Result<Json<DeletedTopic>, Problem> {
    let topic = cx.topic();
    if query.confirm != topic {
        return Err(Problem::invalid(
            "confirm",
            format_args!("to delete the topic, give its name once more, {topic:?}"),
        ));
    }
    let gone = cx.call(DeleteTopic { topic }).await?;
    Ok(Json(DeletedTopic {
        scheduled: Count(gone.scheduled),
        ready: Count(gone.ready),
        dead: Count(gone.dead),
    }))
}

impl TopicInput {
    fn dedicated(&self) -> Result<Option<Dedicated>, Problem> {
        match (self.dedicated == Some(true), &self.consensus) {
            (is_dedicated, None) => Ok(is_dedicated.then(Dedicated::default)),
            (true, Some(text)) => text
                .parse::<Protocol>()
                .map(|of| Some(Dedicated { protocol: Some(of) }))
                .map_err(|error| Problem::invalid("consensus", error)),
            (false, Some(_)) => Err(Problem::invalid(
                "consensus",
                "it needs `dedicated`, because shared groups have their protocols",
            )),
        }
    }

    fn change(&self, topic: String) -> Result<AlterTopic, Problem> {
        let count = |given: Option<Count>| given.map(|count| count.0);
        let retain_age = if is_zero(self.retain_age) {
            Some(None)
        } else {
            long("retain_age", self.retain_age)?.map(Some)
        };
        Ok(AlterTopic {
            topic,
            payload_bytes_max: self.max_payload_bytes,
            dedup_window: long("dedup_window", self.dedup_window)?,
            dedup_ids_max: count(self.max_dedup_ids),
            strict: self.strict,
            pending_max: count(self.max_pending),
            kept_max: count(self.max_retained),
            dead_max: self.max_dead_letters,
            retain_age,
            retain_bytes: count(self.retain_bytes).map(|bytes| Some(bytes).filter(|bytes| *bytes > 0)),
            expires_unsettled: self.expire_unsettled,
        })
    }
}

impl TopicSettings {
    fn of(KnownTopic { name, topic, .. }: &KnownTopic) -> Self {
        let config = &topic.config;
        Self {
            name: name.clone(),
            partitions: topic.partitions,
            paused: config.is_paused,
            max_payload_bytes: config.payload_bytes_max,
            max_pending: Count(config.pending_max),
            max_retained: Count(config.retention.number()),
            log: config.retention == Retention::Log,
            max_dead_letters: config.dead_max,
            dedup_window: span_text(config.dedup_window),
            max_dedup_ids: Count(config.dedup_ids_max),
            strict: config.strict,
            retain_age: config.retain_age.map(span_text),
            retain_bytes: config.retain_bytes.map(Count),
            expire_unsettled: config.expires_unsettled,
        }
    }
}

impl Topic {
    fn of(state: &TopicState) -> Self {
        let mut groups: Vec<String> =
            views(state).flat_map(|view| &view.groups).map(|group| group.name.clone()).collect();
        groups.sort();
        groups.dedup();
        Self {
            name: state.topic.name.clone(),
            settings: TopicSettings::of(&state.topic),
            counters: Counters::of(views(state)),
            partitions: state.partitions.iter().map(|of| of.partition.shown_id).collect(),
            groups,
        }
    }
}

impl Counters {
    fn of<'a>(views: impl Iterator<Item = &'a PartitionView>) -> Self {
        let mut all = Self::default();
        for view in views {
            all.published_total.0 += view.next_offset;
            all.due_total.0 += view.next_seq;
            all.scheduled.0 += view.scheduled;
            all.ready.0 += view.ready;
            all.retained.0 += view.kept;
            all.retained_bytes.0 += view.kept_bytes;
            for group in &view.groups {
                all.lag.0 += group.lag;
                all.open.0 += group.open;
                all.resting.0 += group.resting;
                all.dead.0 += group.dead;
            }
        }
        all
    }
}

fn views(state: &TopicState) -> impl Iterator<Item = &PartitionView> {
    state.partitions.iter().filter_map(|of| of.view.as_ref())
}
