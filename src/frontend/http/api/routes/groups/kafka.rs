//! Shows and deletes the consumer groups of Kafka clients.

use chronon_db::coordinator::CoordinatorError;
use serde::Serialize;

use crate::http::api::context::Context;
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::paging::ListQuery;
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::shared::kafka_groups::{detail, outline, unknown};
use chronon_broker::api::{DeleteKafkaGroup, DescribeKafkaGroup, ListKafkaGroups};
use chronon_wire::proto::ext;

pub(in crate::http::api::routes) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/kafka-groups", "listKafkaGroups", "List the groups of Kafka clients", list),
        Route::new("GET /v1/kafka-groups/{group}", "getKafkaGroup", "Show a Kafka group with its lag", get),
        Route::new(
            "DELETE /v1/kafka-groups/{group}",
            "deleteKafkaGroup",
            "Delete an unused Kafka group",
            delete,
        ),
    ]
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct KafkaGroupList {
    groups: Vec<KafkaGroup>,
    next_page: Option<String>,
}

/// A consumer group of Kafka clients.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct KafkaGroup {
    name: String,
    /// `Empty`, `PreparingRebalance`, `CompletingRebalance` or `Stable`.
    state: String,
    generation: i32,
    /// The partition assignor, such as `range`.
    assignor: Option<String>,
    /// The topics of its members and offsets.
    topics: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct KafkaGroupDetail {
    #[serde(flatten)]
    group: KafkaGroup,
    members: Vec<KafkaMember>,
    /// Every partition of the group's topics.
    offsets: Vec<KafkaOffset>,
    /// The sum over the partitions that have a committed offset.
    lag: Count,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct KafkaMember {
    id: String,
    /// The `group.instance.id` of a static member.
    instance: Option<String>,
    client_id: String,
    host: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct KafkaOffset {
    topic: String,
    /// Kafka's number of the partition, from 0.
    partition: u32,
    /// The next offset to read, if the group has committed one.
    committed: Option<Uint64>,
    /// The first retained offset.
    start: Uint64,
    /// The offset that the next record gets.
    end: Uint64,
    /// The number of retained offsets from `committed` on.
    lag: Option<Count>,
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<KafkaGroupList>, Problem> {
    let all = cx.call(ListKafkaGroups).await?;
    let (groups, next_page) =
        query.cut(all.into_iter().map(outline).map(KafkaGroup::of), |group| group.name.clone())?;
    Ok(Json(KafkaGroupList { groups, next_page }))
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<KafkaGroupDetail>, Problem> {
    let found = cx.call(DescribeKafkaGroup { group: cx.group(), with_bounds: true }).await?;
    let ext::KafkaGroupDetail { group, members, offsets, lag } =
        detail(found.ok_or_else(|| unknown(&cx.group()))?);
    let member =
        |ext::KafkaMember { id, instance, client_id, host }| KafkaMember { id, instance, client_id, host };
    let offset = |of: ext::KafkaOffset| KafkaOffset {
        topic: of.topic,
        partition: of.partition,
        committed: of.committed.map(Uint64),
        start: Uint64(of.start),
        end: Uint64(of.end),
        lag: of.lag.map(Count),
    };
    Ok(Json(KafkaGroupDetail {
        group: KafkaGroup::of(group.unwrap_or_default()),
        members: members.into_iter().map(member).collect(),
        offsets: offsets.into_iter().map(offset).collect(),
        lag: Count(lag),
    }))
}

async fn delete(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    cx.call(DeleteKafkaGroup { group: cx.group() }).await?.map_err(|error| match error {
        CoordinatorError::UnknownGroup => unknown(&cx.group()).into(),
        other => Problem::new(Code::Conflict, other.to_string()),
    })
}

impl KafkaGroup {
    fn of(ext::KafkaGroup { name, state, generation, assignor, topics }: ext::KafkaGroup) -> Self {
        Self { name, state, generation, assignor: Some(assignor).filter(|name| !name.is_empty()), topics }
    }
}
