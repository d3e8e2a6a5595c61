//! Turns the broker's reports into spans, by OpenTelemetry's conventions for messaging.
//!
//! A report describes one moment, so a span has no length. Its parent is the publisher's span.

use std::time::{SystemTime, UNIX_EPOCH};

use chronon_broker::report::Report;
use chronon_db::events::Published;

use super::otlp::{self, KeyValue};

/// A span that has no id of its own yet. The limits of names bound its size.
#[derive(Debug)]
pub(super) struct Span(otlp::Span);

impl Span {
    /// Returns `None` unless the report is about an event of a sampled trace.
    pub(super) fn of(report: &Report) -> Option<Self> {
        let mut status = None;
        let (traced, partition, operation, kind, mut attributes) = match report {
            Report::TracedPublish { traced, partition, published } => {
                let result = match published {
                    Published::Accepted { .. } => "accepted",
                    Published::Duplicate { .. } => "duplicate",
                    Published::KeyMoved => {
                        unreachable!("the broker reports an event from the partition that takes it")
                    }
                    Published::Refused(why) => {
                        status = Some(otlp::Status {
                            message: chronon_broker::api::error_text::of_refusal(why),
                            code: otlp::STATUS_ERROR,
                        });
                        "refused"
                    }
                };
                let mut attributes = vec![KeyValue::text("chronon.publish.status", result)];
                if let Published::Accepted { due_ms, .. } = published {
                    attributes.push(KeyValue::number("chronon.due_ms", *due_ms));
                }
                (traced, partition, "publish", otlp::KIND_SERVER, attributes)
            }
            Report::TracedDelivery { traced, partition, group, attempt } => {
                let attributes = vec![
                    KeyValue::text("messaging.consumer.group.name", group),
                    KeyValue::number("chronon.delivery.attempt", i64::from(*attempt)),
                ];
                (traced, partition, "deliver", otlp::KIND_PRODUCER, attributes)
            }
            _ => return None,
        };
        let topic = &*partition.topic.name;
        attributes.extend([
            KeyValue::text("messaging.system", "chronon"),
            KeyValue::text("messaging.operation.name", operation),
            KeyValue::text("messaging.destination.name", topic),
            KeyValue::text("messaging.destination.partition.id", &partition.shown_id.to_string()),
            KeyValue::text("messaging.message.id", &traced.message_id),
        ]);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        Some(Self(otlp::Span {
            trace_id: u128::from_str_radix(&traced.trace_id, 16).ok()?.to_be_bytes().into(),
            span_id: Vec::new(),
            trace_state: traced.state.clone(),
            parent_span_id: u64::from_str_radix(&traced.parent_id, 16).ok()?.to_be_bytes().into(),
            name: format!("{operation} {topic}"),
            kind,
            start_time_unix_nano: now,
            end_time_unix_nano: now,
            attributes,
            status,
        }))
    }

    pub(super) fn with_id(self, id: u64) -> otlp::Span {
        otlp::Span { span_id: id.to_be_bytes().into(), ..self.0 }
    }
}
