//! The arguments that an error can blame.

use chronon_core::codec::wire::EncodeDerive as Encode;

/// A part of an event, or another argument of a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
#[non_exhaustive]
pub enum Field {
    MessageId,
    OrderingKey,
    PartitionKey,
    Payload,
    Meta,
    /// The payload and the meta together.
    Content,
    /// Any time of an event. Its front end knows which.
    Time,
    Topic,
    Topics,
    Partitions,
    PayloadBytesMax,
    DedupIdsMax,
    Group,
    AckTimeout,
    Filter,
    Credits,
    Worker,
    Count,
    Wait,
    /// The name of an endpoint or a schedule.
    Name,
    Target,
    Headers,
    Secrets,
    Concurrency,
    Timeout,
    Rate,
    BreakerFailures,
    Cron,
    Zone,
    Every,
    Start,
    End,
    Jitter,
    Grace,
    Url,
    WebhookId,
    Body,
    Replace,
    Page,
    /// A field that a front end checks by itself, by its name there.
    Named(&'static str),
}

impl Field {
    /// Returns its name in gRPC. Another front end translates the names that differ.
    pub fn name(self) -> &'static str {
        match self {
            Self::MessageId => "message_id",
            Self::OrderingKey => "ordering_key",
            Self::PartitionKey => "partition_key",
            Self::Payload => "payload",
            Self::Meta => "meta",
            Self::Content => "payload and meta",
            Self::Time => "the time",
            Self::Topic => "topic",
            Self::Topics => "topics",
            Self::Partitions => "partitions",
            Self::PayloadBytesMax => "payload_bytes_max",
            Self::DedupIdsMax => "dedup_ids_max",
            Self::Group => "consumer_group",
            Self::AckTimeout => "ack_timeout_ms",
            Self::Filter => "filter",
            Self::Credits => "max_buffer_size",
            Self::Worker => "worker",
            Self::Count => "count",
            Self::Wait => "wait_ms",
            Self::Name => "name",
            Self::Target => "target",
            Self::Headers => "headers",
            Self::Secrets => "secrets",
            Self::Concurrency => "concurrency",
            Self::Timeout => "timeout_ms",
            Self::Rate => "rate_per_s",
            Self::BreakerFailures => "breaker_failures",
            Self::Cron => "cron",
            Self::Zone => "zone",
            Self::Every => "every_ms",
            Self::Start => "start_ts",
            Self::End => "end_ts",
            Self::Jitter => "jitter_ms",
            Self::Grace => "grace_ms",
            Self::Url => "url",
            Self::WebhookId => "id",
            Self::Body => "body",
            Self::Replace => "replace",
            Self::Page => "page",
            Self::Named(name) => name,
        }
    }
}
