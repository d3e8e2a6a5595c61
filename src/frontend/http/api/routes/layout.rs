//! Shows where the partitions of a topic are, and splits them.

use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{PartitionState, SplitTopic, TopicSplit, TopicState};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/topics/{topic}/layout",
            "getTopicLayout",
            "Show the group of each partition",
            get,
        ),
        Route::new(
            "POST /v1/topics/{topic}/split",
            "splitTopic",
            "Split partitions of a topic in two",
            split,
        ),
    ]
}

/// The partitions of a topic and their consensus groups.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TopicLayout {
    partitions: Vec<PartitionRoute>,
    /// The protocol of the topic's own groups, if it has them.
    dedicated: Option<String>,
    /// True while a split has begun and not finished.
    splitting: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PartitionRoute {
    partition: i32,
    /// The consensus group that holds it.
    group: u32,
    /// The partition from which it was split.
    parent: Option<i32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct SplitInput {
    /// The ids of the partitions to split. The default is all.
    #[cfg_attr(test, schema(min_items = 1, max_items = 500))]
    partitions: Option<Vec<i32>>,
    /// True to move events with a key too. Those of one key then have no order across the split.
    move_keys: Option<bool>,
    /// The topic's number of partitions before the split. With it, the request is safe to repeat.
    from_partitions: Option<u32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct SplitResult {
    /// The number of partitions that the topic has now.
    partitions: u32,
    splits: Vec<PartitionSplit>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PartitionSplit {
    parent: i32,
    child: i32,
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<TopicLayout>, Problem> {
    let states = cx.layout().await?;
    let TopicState { topic, partitions } = states.first().ok_or_else(Problem::unexpected)?;
    let route = |PartitionState { partition, .. }: &PartitionState| PartitionRoute {
        partition: partition.shown_id,
        group: partition.group.get(),
        parent: partition.parent_id(),
    };
    Ok(Json(TopicLayout {
        partitions: partitions.iter().map(route).collect(),
        dedicated: topic.layout.dedicated.map(|protocol| protocol.to_string()),
        splitting: !topic.layout.pending.is_empty(),
    }))
}

async fn split(cx: Context, _: Nothing, input: SplitInput) -> Result<Json<SplitResult>, Problem> {
    if input.partitions.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::invalid("partitions", "name one or more, or leave it out to split all"));
    }
    let call = SplitTopic {
        topic: cx.topic(),
        partition_ids: input.partitions.unwrap_or_default(),
        moves_keys: input.move_keys == Some(true),
        from: input.from_partitions,
    };
    let TopicSplit { topic, splits } = cx.call(call).await?;
    let splits = splits.into_iter().map(|(parent, child)| PartitionSplit { parent, child }).collect();
    Ok(Json(SplitResult { partitions: topic.topic.partitions, splits }))
}
