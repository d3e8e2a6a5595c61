//! Rows whose time has passed. They are due at once, so one that the topic no longer knows as a
//! duplicate would be delivered a second time.

use clap::ValueEnum;

use chronon_client::events::{Coverage, Events, EventsError};
use chronon_wire::proto::ext::DescribeTopicRequest;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;

/// The treatment of those rows.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Past {
    Publish,
    Skip,
    Refuse,
}

/// Chooses the treatment if the user has not. `id` is that of the first such row.
pub(super) async fn choose(events: &Events, topic: &str, id: &str) -> Result<Past, EventsError> {
    // A partition that is down may be the one that has forgotten ids.
    let events = events.with_coverage(Coverage::Whole);
    let ask =
        |channel, request| async move { TopicServiceClient::new(channel).describe_topic(request).await };
    let info = match events.call(DescribeTopicRequest { topic: topic.to_owned() }, ask).await {
        Err(EventsError::NotFound { .. }) => return Ok(Past::Publish),
        info => info?,
    };
    if info.partitions.iter().any(|of| of.next_offset > of.message_ids) {
        return Ok(Past::Refuse);
    }
    // An idle topic keeps old ids until the next publish, and then does not count them as known.
    let described = match events.describe(topic, id).await {
        // The caller may have the right to publish, and not to read.
        Err(EventsError::Refused { .. }) => None,
        described => described?,
    };
    let fates = described.into_iter().flat_map(|of| of.events).filter_map(|event| event.fate);
    let ends_ms = fates.map(|fate| fate.accepted_ts.saturating_add(info.dedup_window_ms)).max();
    let is_old = ends_ms.zip(events.clock().await?).is_some_and(|(ends_ms, clock)| ends_ms <= clock.now_ts);
    Ok(if is_old { Past::Refuse } else { Past::Publish })
}

pub(super) const REFUSED: &str = "`at` has passed, and the topic may have forgotten ids, so this row \
    may have been delivered before; give --past skip or --past publish";
