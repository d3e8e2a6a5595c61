//! Reads whole lists, page by page.

use chronon_client::events::Events;
use chronon_wire::proto::cronos_db::consumer_group_service_client::ConsumerGroupServiceClient;
use chronon_wire::proto::ext::access_service_client::AccessServiceClient;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;
use chronon_wire::proto::ext::group_service_client::GroupServiceClient;
use chronon_wire::proto::ext::kafka_group_service_client::KafkaGroupServiceClient;
use chronon_wire::proto::ext::recurring_service_client::RecurringServiceClient;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;
use chronon_wire::proto::ext::webhook_service_client::WebhookServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};

/// Collects the field `$rows` of all pages.
macro_rules! all_pages {
    ($events:ident, $client:ident::$method:ident, $request:expr, $rows:ident) => {{
        let mut request = $request;
        if request.limit == 0 {
            request.limit = PAGE_ROWS;
        }
        let mut rows = Vec::new();
        loop {
            let page = $events.call(request.clone(), rpc!($client::$method)).await?;
            rows.extend(page.$rows);
            if page.next_page.is_empty() {
                break Ok(rows);
            }
            request.page = page.next_page;
        }
    }};
}

pub(super) async fn topics(events: &Events) -> anyhow::Result<Vec<String>> {
    let request = ext::ListTopicsRequest::default();
    all_pages!(events, TopicServiceClient::list_topics, request, topics)
}

pub(super) async fn groups(events: &Events, topic: &str) -> anyhow::Result<Vec<ext::GroupInfo>> {
    let request = ext::ListGroupsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, GroupServiceClient::list_groups, request, groups)
}

pub(super) async fn group_totals(
    events: &Events,
    topic: &str,
) -> anyhow::Result<Vec<pb::ConsumerGroupMetadata>> {
    let request = pb::ListConsumerGroupsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, ConsumerGroupServiceClient::list_consumer_groups, request, groups)
}

pub(super) async fn kafka_groups(events: &Events) -> anyhow::Result<Vec<ext::KafkaGroup>> {
    let request = ext::ListKafkaGroupsRequest::default();
    all_pages!(events, KafkaGroupServiceClient::list, request, groups)
}

pub(super) async fn endpoints(events: &Events, topic: &str) -> anyhow::Result<Vec<ext::Endpoint>> {
    let request = ext::ListEndpointsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, EffectServiceClient::list_endpoints, request, endpoints)
}

pub(super) async fn endpoint_details(
    events: &Events,
    topic: &str,
) -> anyhow::Result<Vec<ext::EndpointDetail>> {
    let request = ext::ListEndpointsRequest { topic: topic.to_owned(), ..Default::default() };
    all_pages!(events, WebhookServiceClient::list_endpoints, request, endpoints)
}

pub(super) async fn schedule_details(
    events: &Events,
    topic: &str,
) -> anyhow::Result<Vec<ext::ScheduleDetail>> {
    let request =
        ext::ListRecurringRequest { topic: topic.to_owned(), limit: PAGE_SCHEDULES, ..Default::default() };
    all_pages!(events, RecurringServiceClient::list, request, schedules)
}

pub(super) async fn tokens(events: &Events) -> anyhow::Result<Vec<ext::TokenInfo>> {
    let request = ext::ListTokensRequest::default();
    all_pages!(events, AccessServiceClient::list_tokens, request, tokens)
}

const PAGE_ROWS: u32 = 1000;
/// A node looks up the planned occurrences of each, and a busy one must still answer within the timeout.
const PAGE_SCHEDULES: u32 = 100;
