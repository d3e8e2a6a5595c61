//! Converts the messages that can grow to the exported ones, which lack the later fields.

use crate::internal::cronos_db as internal;
use crate::proto::cronos_db as exported;

impl From<internal::Event> for exported::Event {
    fn from(event: internal::Event) -> Self {
        Self {
            message_id: event.message_id,
            schedule_ts: event.schedule_ts,
            payload: event.payload,
            topic: event.topic,
            meta: event.meta,
            created_ts: event.created_ts,
            offset: event.offset,
            partition_id: event.partition_id,
            checksum: event.checksum,
            term: event.term,
            delay_ms: event.delay_ms,
            expires_ts: event.expires_ts,
            ordering_key: event.ordering_key,
            ttl_ms: event.ttl_ms,
        }
    }
}

impl From<internal::Delivery> for exported::Delivery {
    fn from(delivery: internal::Delivery) -> Self {
        Self {
            event: delivery.event.map(Into::into),
            delivery_id: delivery.delivery_id,
            attempt: delivery.attempt,
            ack_timeout_ms: delivery.ack_timeout_ms,
            batch: delivery.batch.into_iter().map(Into::into).collect(),
            fencing_token: delivery.fencing_token,
            lease_expires_ts: delivery.lease_expires_ts,
            ready_seq: delivery.ready_seq,
        }
    }
}
