//! Hands events to consumers, by a long poll or a stream.

use chronon_core::types::Timestamp;
use chronon_db::events::{CLAIM_MAX, CREDITS_MAX};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::Encoding;
use crate::http::api::model::event::Event;
use crate::http::api::model::group_options::GroupOptions;
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::times::{Calendar, DateTime, Span, span_ms, wait};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::http::api::sse::Events;
use crate::shared::delivery_ids::delivery_id;
use chronon_broker::api::{
    Call, Claim, ClaimTopics, Delivered, Item, Refused, StopSubscription, StoredEvent, SubscribeTopics,
    WORKER_LEASE_MAX,
};
use chronon_broker::drain::CallClass;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "POST /v1/topics/{topic}/groups/{group}/claim",
            "claim",
            "Claim due events, with a long poll",
            claim,
        ),
        Route::new(
            "POST /v1/groups/{group}/claim",
            "claimTopics",
            "Claim due events of several topics",
            claim_topics,
        ),
        Route::new(
            "POST /v1/groups/{group}/subscribe",
            "subscribe",
            "Stream the deliveries of some topics",
            subscribe,
        )
        .of_class(CallClass::Stream),
        Route::new(
            "DELETE /v1/topics/{topic}/groups/{group}/subscriptions/{id}",
            "stopSubscription",
            "End a stream of this node once its open deliveries are settled",
            stop,
        ),
    ]
}

/// A request for deliveries. The first one creates the consumer group.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ClaimInput {
    /// Names, or prefixes that end in `*`. Only a route without a topic takes them, and it needs them.
    topics: Option<Vec<String>>,
    /// The most deliveries. The default is 1.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1000))]
    count: Option<u32>,
    /// The time to wait for the first one, up to 1m. The default is `0s`.
    wait: Option<Span>,
    /// A name that stays the same between the claims of one worker. The default is `http`.
    worker: Option<String>,
    options: Option<GroupOptions>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct SubscribeInput {
    /// Names, or prefixes that end in `*`.
    topics: Vec<String>,
    /// The most deliveries that are open at once. The default is 100.
    #[cfg_attr(test, schema(minimum = 1, maximum = 10_000))]
    credits: Option<u32>,
    /// A later subscription with the same id takes over the open deliveries.
    subscription_id: Option<String>,
    /// The name under which its attempts are recorded and listed. Without one, they are not.
    worker: Option<String>,
    options: Option<GroupOptions>,
    encoding: Option<Encoding>,
}

/// An event that a consumer holds until it settles it, or until the lease ends.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Delivery {
    #[serde(flatten)]
    event: Event,
    /// The name under which any node settles this attempt.
    delivery_id: String,
    group: String,
    /// The number of this attempt, from 1.
    attempt: u32,
    /// The length of the lease, at most an hour. A renewal starts it again.
    lease_ms: Count,
    lease_expires: DateTime,
    /// A number that grows with each attempt, also after a restore.
    fencing_token: Uint64,
    /// An opaque text that names the event in all its attempts, also after a restore. Deduplicate by it.
    delivery_key: String,
    accepted: DateTime,
    /// The event's position in its partition, in the order of falling due.
    seq: Uint64,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Claimed {
    /// The most urgent first. Empty if the wait has ended without an event.
    deliveries: Vec<Delivery>,
    /// True if the claim ended empty before it had seen all ready events, as behind a filter. Claim again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more: bool,
}

async fn claim(cx: Context, _: Nothing, input: ClaimInput) -> Result<Json<Claimed>, Problem> {
    if input.topics.is_some() {
        return Err(Problem::invalid(
            "topics",
            "this route names its topic; use POST /v1/groups/{group}/claim",
        ));
    }
    let (ClaimTopics { group, options, worker, count, wait, .. }, encoding) = input.into_call(&cx)?;
    long_poll(&cx, Claim { topic: cx.topic(), group, options, worker, count, wait }, encoding).await
}

async fn claim_topics(cx: Context, _: Nothing, input: ClaimInput) -> Result<Json<Claimed>, Problem> {
    if input.topics.is_none() {
        return Err(Problem::invalid("topics", "it is required"));
    }
    let (call, encoding) = input.into_call(&cx)?;
    long_poll(&cx, call, encoding).await
}

async fn subscribe(cx: Context, _: Nothing, input: SubscribeInput) -> Result<Events<Delivery>, Problem> {
    let call = SubscribeTopics {
        topics: input.topics,
        group: cx.group(),
        options: input.options.unwrap_or_default().into_request(&mut Calendar::new(cx.now()))?,
        subscription_id: input.subscription_id.unwrap_or_default(),
        worker: input.worker.unwrap_or_default(),
        credits: within("credits", input.credits.unwrap_or(CREDITS_DEFAULT), CREDITS_MAX)?,
        deliveries_max: u64::MAX,
    };
    let encoding = input.encoding.unwrap_or_default();
    Ok(Events::new(cx.open(call).await?, move |item, chunk| {
        let Item::Deliveries(deliveries) = item else { return None };
        deliveries.into_iter().for_each(|delivered| chunk.push(None, &Delivery::of(delivered, encoding)));
        Some(())
    }))
}

async fn stop(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    let call = StopSubscription { topic: cx.topic(), group: cx.group(), subscription_id: cx.path("id") };
    match cx.begin(call).reply().await {
        // Behind a load balancer, the next try may reach the node that has the stream.
        Err(Refused::NotFound(why)) => Err(Refused::Unavailable(why).into()),
        result => Ok(result?),
    }
}

async fn long_poll(
    cx: &Context,
    call: impl Call<Reply = chronon_broker::api::Claimed>,
    encoding: Encoding,
) -> Result<Json<Claimed>, Problem> {
    let claimed = cx.long_poll(call).await?;
    Ok(Json(Claimed {
        more: claimed.more,
        deliveries: claimed
            .by_priority()
            .into_iter()
            .map(|delivered| Delivery::of(delivered, encoding))
            .collect(),
    }))
}

impl ClaimInput {
    fn into_call(self, cx: &Context) -> Result<(ClaimTopics, Encoding), Problem> {
        let wait = wait(self.wait)?;
        let call = ClaimTopics {
            topics: self.topics.unwrap_or_default(),
            group: cx.group(),
            options: self.options.unwrap_or_default().into_request(&mut Calendar::new(cx.now()))?,
            worker: self.worker.unwrap_or_else(|| WORKER_DEFAULT.to_owned()),
            count: within("count", self.count.unwrap_or(1), CLAIM_MAX)?,
            wait,
        };
        Ok((call, self.encoding.unwrap_or_default()))
    }
}

impl Delivery {
    fn of(delivered: Delivered, encoding: Encoding) -> Self {
        let fencing_token = Uint64(delivered.fencing_token());
        let delivery_key = delivered.delivery_key();
        let Delivered { partition, membership, delivery, ack_timeout, accepted, event } = delivered;
        // A worker that is silent for longer leaves its group, and loses its deliveries.
        let lease = ack_timeout.min(WORKER_LEASE_MAX);
        let cut = ack_timeout.as_nanos() - lease.as_nanos();
        Self {
            event: Event::of(
                StoredEvent {
                    partition,
                    offset: delivery.offset,
                    due_ms: delivery.due_ms,
                    event: event.into_data(),
                },
                encoding,
            ),
            delivery_id: delivery_id(&membership, delivery.grant, delivery.attempt),
            group: membership.group.clone(),
            attempt: delivery.attempt,
            lease_ms: Count(span_ms(lease)),
            lease_expires: DateTime::of(Timestamp::from_nanos(delivery.until.as_nanos().saturating_sub(cut))),
            fencing_token,
            delivery_key,
            accepted: DateTime::of(accepted),
            seq: Uint64(delivery.grant.seq),
        }
    }
}

fn within(field: &str, count: u32, max: u32) -> Result<u32, Problem> {
    let invalid = || Problem::invalid(field, format_args!("{count} is not between 1 and {max}"));
    (1..=max).contains(&count).then_some(count).ok_or_else(invalid)
}

const CREDITS_DEFAULT: u32 = 100;
/// Each name is a member of the group for a while, so a random default would pile members up.
const WORKER_DEFAULT: &str = "http";
