//! Reads whole lists, page by page. A node of an earlier version answers with a single page.

use anyhow::Context as _;

use super::{ANSWER_BYTES_MAX, if_implemented};
use chronon_client::events::Events;
use chronon_wire::internal::cronos_db as pb;
use chronon_wire::internal::cronos_db::consumer_group_service_client::ConsumerGroupServiceClient;
use chronon_wire::internal::ext;
use chronon_wire::internal::ext::access_service_client::AccessServiceClient;
use chronon_wire::internal::ext::effect_service_client::EffectServiceClient;
use chronon_wire::internal::ext::group_service_client::GroupServiceClient;
use chronon_wire::internal::ext::kafka_group_service_client::KafkaGroupServiceClient;
use chronon_wire::internal::ext::recurring_service_client::RecurringServiceClient;
use chronon_wire::internal::ext::schedule_service_client::ScheduleServiceClient;
use chronon_wire::internal::ext::topic_service_client::TopicServiceClient;
use chronon_wire::internal::ext::webhook_service_client::WebhookServiceClient;

/// Collects the field `$rows` of all pages. The result is `None` if the node lacks the method.
macro_rules! all_pages {
    ($events:ident, $client:ident::$method:ident, $request:expr, $rows:ident) => {{
        let ask = |channel, request| async move {
            let mut client = $client::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            if_implemented(client.$method(request).await)
        };
        let mut request = $request;
        if request.limit == 0 {
            request.limit = PAGE_ROWS;
        }
        let mut rows = Vec::new();
        loop {
            let Some(page) = $events.call(request.clone(), ask).await? else { break None };
            rows.extend(page.$rows);
            if page.next_page.is_empty() {
                break Some(rows);
            }
            request.page = page.next_page;
        }
    }};
}

pub(super) async fn topics(events: &Events) -> anyhow::Result<Vec<String>> {
    let request = ext::ListTopicsRequest::default();
    all_pages!(events, TopicServiceClient::list_topics, request, topics).context(NO_LIST)
}

pub(super) async fn groups(events: &Events, topic: &str) -> anyhow::Result<Vec<ext::GroupInfo>> {
    let request = ext::ListGroupsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, GroupServiceClient::list_groups, request, groups).context(NO_LIST)
}

pub(super) async fn group_totals(
    events: &Events,
    topic: &str,
) -> anyhow::Result<Vec<pb::ConsumerGroupMetadata>> {
    let request = pb::ListConsumerGroupsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, ConsumerGroupServiceClient::list_consumer_groups, request, groups).context(NO_LIST)
}

pub(super) async fn kafka_groups(events: &Events) -> anyhow::Result<Vec<ext::KafkaGroup>> {
    let request = ext::ListKafkaGroupsRequest::default();
    all_pages!(events, KafkaGroupServiceClient::list, request, groups).context(NO_LIST)
}

pub(super) async fn endpoints(events: &Events, topic: &str) -> anyhow::Result<Vec<ext::Endpoint>> {
    let request = ext::ListEndpointsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, EffectServiceClient::list_endpoints, request, endpoints).context(NO_LIST)
}

/// Returns `None` for a node of version 0.1.0.
pub(super) async fn endpoint_details(
    events: &Events,
    topic: &str,
) -> anyhow::Result<Option<Vec<ext::EndpointDetail>>> {
    let request = ext::ListEndpointsRequest { topic: topic.to_owned(), ..Default::default() };
    Ok(all_pages!(events, WebhookServiceClient::list_endpoints, request, endpoints))
}

pub(super) async fn schedules(events: &Events, topic: &str) -> anyhow::Result<Vec<ext::Recurring>> {
    let request =
        ext::ListRecurringRequest { topic: topic.to_owned(), limit: PAGE_SCHEDULES, ..Default::default() };
    all_pages!(events, ScheduleServiceClient::list_recurring, request, schedules).context(NO_LIST)
}

/// Returns `None` for a node of version 0.1.0.
pub(super) async fn schedule_details(
    events: &Events,
    topic: &str,
) -> anyhow::Result<Option<Vec<ext::ScheduleDetail>>> {
    let request =
        ext::ListRecurringRequest { topic: topic.to_owned(), limit: PAGE_SCHEDULES, ..Default::default() };
    Ok(all_pages!(events, RecurringServiceClient::list, request, schedules))
}

pub(super) async fn tokens(events: &Events) -> anyhow::Result<Vec<ext::TokenInfo>> {
    let request = ext::ListTokensRequest::default();
    all_pages!(events, AccessServiceClient::list_tokens, request, tokens).context(NO_LIST)
}

const PAGE_ROWS: u32 = 1000;
/// A node looks up the planned occurrences of each, and a busy one must still answer within the timeout.
const PAGE_SCHEDULES: u32 = 100;
const NO_LIST: &str = "the server does not have this list; check the address, or upgrade the node";
