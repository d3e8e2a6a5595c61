//! Converts between protobuf messages and the types of `chronon-core`.

use std::collections::HashMap;
use std::ops::Deref;

use chronon_core::types::{Blob, Nanos, Timestamp};
use chronon_db::events::{
    Due, EventData, EventName, Expires, KEY_BYTES_MAX, MESSAGE_ID_BYTES_MAX, Mode, Published, Refusal, Start,
};

use super::delivery_ids::delivery_id;
use super::job_options::{self, Role};
use super::timestamps::check_event;
use chronon_broker::api::{Delivered, GroupRequest, Receipt, Refused, StoredEvent, error_text};
use chronon_broker::validate::{Code, Draft, Field, InvalidEvent, Origin};
use chronon_wire::batches::Timing;
use chronon_wire::limits::PAYLOAD_BYTES_MAX;
use chronon_wire::proto::cronos_db::{Delivery, Event, GroupMode, PublishResponse, PublishStatus};

/// Validates and converts the event of a publish, and returns it with its topic.
pub(crate) fn published(
    event: Option<Event>,
    allow_duplicate: bool,
    now_ms: i64,
) -> Result<(String, EventData), Refused> {
    let mut event = event.ok_or_else(|| Refused::invalid("event is required".to_owned()))?;
    check_event(&event, now_ms)?;
    Ok((std::mem::take(&mut event.topic), read_event(event, allow_duplicate, Origin::User)?))
}

/// Validates and converts an event.
pub(crate) fn read_event(
    mut event: Event,
    allow_duplicate: bool,
    origin: Origin,
) -> Result<EventData, Refused> {
    let mut meta: Vec<(String, String)> = Vec::new();
    if !event.meta.is_empty() {
        meta.extend(event.meta.drain());
        meta.sort();
    }
    let draft = Draft {
        message_id: &event.message_id,
        ordering_key: &event.ordering_key,
        payload: &event.payload,
        meta: &meta,
    };
    let (due, expires) = checked_times(&draft, Timing::of(&event), origin)?;
    let partition_key = meta.iter().find(|(key, _)| key == PARTITION_KEY);
    let partition_key = partition_key.map(|(_, value)| value.clone()).unwrap_or_default();
    let mut data = EventData {
        name: EventName { partition_key, message_id: std::mem::take(&mut event.message_id) },
        ordering_key: std::mem::take(&mut event.ordering_key),
        due,
        expires,
        payload: Blob(std::mem::take(&mut event.payload)),
        meta,
        allow_duplicate,
        fields: None,
    };
    job_options::apply(&mut data, event.job.take(), Role::Publish)?;
    Ok(data)
}

/// Validates an event, and returns its due time and its expiry.
#[inline]
pub(crate) fn checked_times<Text: Deref<Target = str>>(
    draft: &Draft<'_, Text>,
    timing: Timing,
    origin: Origin,
) -> Result<(Due, Option<Expires>), Refused> {
    draft.check(origin).map_err(|error| Refused::invalid_event(&error, error_text_of(&error, draft)))?;

    let invalid = |field: &'static str, cause: &str| {
        Err(Refused::invalid_field(Field::Named(field), format!("{field} {cause}")))
    };
    let due = match (timing.delay_ms, timing.schedule_ts) {
        (None, 0) => return invalid("schedule_ts", "is required"),
        // A client that sets a time may also send an explicit delay of 0.
        (None | Some(0), at @ (..=-1 | 1..)) => Due::At(at),
        (Some(delay), _) => match u64::try_from(delay) {
            Ok(delay) => Due::In(delay),
            Err(_) => return invalid("delay_ms", "must not be negative"),
        },
    };
    let expires = match (timing.ttl_ms, timing.expires_ts) {
        (0, 0) => None,
        (0, at) => Some(Expires::At(at)),
        (useful, _) => match u64::try_from(useful) {
            Ok(useful) => Some(Expires::After(useful)),
            Err(_) => return invalid("ttl_ms", "must not be negative"),
        },
    };
    Ok((due, expires))
}

/// Words an error as ChronosDB does, if it has the rule.
fn error_text_of<Text>(error: &InvalidEvent, draft: &Draft<'_, Text>) -> String {
    let field = error.field.name();
    match (error.code, error.field) {
        (Code::Missing, _) => format!("{field} is required"),
        (Code::TooLong, Field::MessageId) => {
            let is_long = draft.message_id.chars().count() > MESSAGE_ID_BYTES_MAX as usize;
            let unit = if is_long { "characters" } else { "bytes" };
            format!("{field} exceeds {MESSAGE_ID_BYTES_MAX} {unit}")
        }
        (Code::TooLong, Field::PartitionKey | Field::OrderingKey) => {
            format!("{field} exceeds {KEY_BYTES_MAX} characters")
        }
        (Code::TooLong, Field::Payload | Field::Content) if draft.payload.len() > PAYLOAD_BYTES_MAX => {
            "payload exceeds 4MB limit".to_owned()
        }
        _ => error.to_string(),
    }
}

pub(crate) fn response(Receipt { partition_id, published, was_cancelled }: Receipt) -> PublishResponse {
    match &published {
        Published::Accepted { offset, due_ms } => PublishResponse {
            success: true,
            offset: signed(*offset),
            partition_id,
            schedule_ts: *due_ms,
            status: PublishStatus::Accepted.into(),
            ..PublishResponse::default()
        },
        Published::Duplicate { offset } => PublishResponse {
            error: if was_cancelled {
                "duplicate message_id: it was cancelled"
            } else {
                "duplicate message_id"
            }
            .to_owned(),
            offset: signed(*offset),
            partition_id,
            status: PublishStatus::Duplicate.into(),
            ..PublishResponse::default()
        },
        Published::KeyMoved => unreachable!("no receipt has a moved key"),
        Published::Refused(refusal) => {
            let error = match refusal {
                Refusal::PayloadTooLong { max } if *max as usize == PAYLOAD_BYTES_MAX => {
                    "payload exceeds 4MB limit".to_owned()
                }
                other => error_text::of_refusal(other),
            };
            PublishResponse { partition_id, ..invalid(error) }
        }
    }
}

/// Returns the response for a rejected event.
pub(crate) fn invalid(error: String) -> PublishResponse {
    PublishResponse { error, status: PublishStatus::Refused.into(), ..PublishResponse::default() }
}

pub(crate) fn event(StoredEvent { partition, offset, due_ms, event }: StoredEvent) -> Event {
    Event {
        topic: partition.topic.name.clone(),
        partition_id: partition.shown_id,
        ..unplaced_event(offset, due_ms, event)
    }
}

/// Converts an event, without its topic and partition.
pub(crate) fn unplaced_event(offset: u64, due_ms: i64, event: EventData) -> Event {
    Event {
        job: job_options::write(&event),
        message_id: event.name.message_id,
        schedule_ts: due_ms,
        payload: event.payload.0,
        meta: event.meta.into_iter().collect(),
        offset: signed(offset),
        ordering_key: event.ordering_key,
        expires_ts: expires_ts(event.expires, due_ms),
        ..Event::default()
    }
}

/// The expiry time of an event, or 0. A time to live counts from `start_ms`: the due time, or the
/// time of acceptance if the event was due before that.
pub(crate) fn expires_ts(expires: Option<Expires>, start_ms: i64) -> i64 {
    match expires {
        Some(Expires::At(at)) => at,
        Some(Expires::After(ttl_ms)) => start_ms.saturating_add(signed(ttl_ms)),
        None => 0,
    }
}

pub(crate) fn delivery(delivered: Delivered) -> Delivery {
    let fencing_token = delivered.fencing_token();
    let delivery_key = delivered.delivery_key();
    let Delivered { partition, membership, delivery, ack_timeout, accepted, event: published, .. } =
        delivered;
    let published = published.into_data();
    let expires_ts = expires_ts(published.expires, delivery.due_ms.max(millis(accepted)));
    Delivery {
        delivery_id: delivery_id(&membership, delivery.grant, delivery.attempt),
        attempt: i32::try_from(delivery.attempt).unwrap_or(i32::MAX),
        ack_timeout_ms: i32::try_from(ack_timeout.as_nanos() / NANOS_PER_MS).unwrap_or(i32::MAX),
        batch: Vec::new(),
        fencing_token,
        delivery_key,
        lease_expires_ts: millis(delivery.until),
        ready_seq: signed(delivery.grant.seq),
        event: Some(Event {
            expires_ts,
            ..event(StoredEvent {
                partition,
                offset: delivery.offset,
                due_ms: delivery.due_ms,
                event: published,
            })
        }),
    }
}

/// The consumer-group options in a request. Zero means unset.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub mode: GroupMode,
    pub start_offset: i64,
    pub attempts_max: u32,
    pub has_no_attempt_limit: bool,
    pub ack_timeout_ms: u32,
    pub rest_ms: u32,
    pub rest_max_ms: u32,
    pub filter: HashMap<String, String>,
}

impl From<Wanted> for GroupRequest {
    fn from(wanted: Wanted) -> Self {
        Self {
            mode: match wanted.mode {
                GroupMode::Unspecified => None,
                GroupMode::Shared => Some(Mode::Shared),
                GroupMode::Ordered => Some(Mode::Ordered),
            },
            start: match u64::try_from(wanted.start_offset) {
                Ok(0) => None,
                Ok(seq) => Some(Start::At(seq)),
                Err(_) => Some(Start::Latest),
            },
            attempts_max: match wanted.attempts_max {
                _ if wanted.has_no_attempt_limit => Some(0),
                0 => None,
                attempts => Some(attempts),
            },
            ack_timeout: given_span(wanted.ack_timeout_ms),
            backoff: given_span(wanted.rest_ms),
            backoff_max: given_span(wanted.rest_max_ms),
            filter: wanted.filter.into_iter().collect(),
        }
    }
}

/// Converts a duration in milliseconds, where 0 means unset.
pub(crate) fn given_span(ms: u32) -> Option<Nanos> {
    (ms > 0).then(|| span(u64::from(ms)))
}

/// Converts a duration to milliseconds, saturating.
pub(crate) fn span_ms(span: Nanos) -> u32 {
    u32::try_from(span.as_nanos() / NANOS_PER_MS).unwrap_or(u32::MAX)
}

pub(crate) fn millis(at: Timestamp) -> i64 {
    i64::try_from(at.as_nanos() / NANOS_PER_MS).unwrap_or(i64::MAX)
}

/// Converts milliseconds since the Unix epoch. A negative value becomes 0.
pub(crate) fn at_ms(ms: i64) -> Timestamp {
    Timestamp::from_nanos(u64::try_from(ms).unwrap_or_default().saturating_mul(NANOS_PER_MS))
}

/// Converts a duration in milliseconds, saturating at the 584 years that [`Nanos`] holds.
pub(crate) fn span(ms: u64) -> Nanos {
    Nanos::from_nanos(ms.saturating_mul(NANOS_PER_MS))
}

pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// The key of the meta that holds an event's partition key.
pub(crate) const PARTITION_KEY: &str = "partition_key";
const NANOS_PER_MS: u64 = 1_000_000;

#[cfg(test)]
mod tests {
    use chronon_core::types::Op;
    use chronon_db::events::{Due, GrantId, MemberId, WHY_BYTES_MAX};
    use prost::Message as _;

    use super::{Origin, delivery_id, read_event};
    use chronon_broker::api::{Membership, delivery_bytes};
    use chronon_wire::limits::{ANSWER_BYTES_MAX, CONTENT_BYTES_MAX, content_bytes};
    use chronon_wire::proto::cronos_db::{Delivery, Event};
    use chronon_wire::proto::ext;

    /// An event with the longest names and numbers.
    fn event_of(payload: usize) -> Event {
        Event {
            message_id: "i".repeat(128),
            topic: "t".repeat(255),
            ordering_key: "k".repeat(255),
            payload: vec![0; payload].into(),
            schedule_ts: -1,
            expires_ts: -1,
            offset: i64::MAX,
            partition_id: i32::MAX,
            ..Event::default()
        }
    }

    #[test]
    fn meta_counts_towards_the_limit_of_a_new_event_and_a_backup_is_exempt() {
        assert!(read_event(event_of(CONTENT_BYTES_MAX), false, Origin::User).is_ok());
        let with_meta =
            Event { meta: [("a".to_owned(), "b".to_owned())].into(), ..event_of(CONTENT_BYTES_MAX - 7) };
        for event in [with_meta, event_of(CONTENT_BYTES_MAX + 1), event_of(4 << 20)] {
            let error = read_event(event.clone(), false, Origin::User).unwrap_err().to_string();
            assert!(error.contains("the limit is 4192256"), "{error}");
            assert!(read_event(event, false, Origin::Backup).is_ok());
        }
    }

    #[test]
    fn the_broker_measures_content_as_protobuf_does() {
        for length in [0, 122, 123, 127, 128, 16_383, 16_384] {
            let read = |payload| {
                let meta = [("k".to_owned(), "v".repeat(length))].into();
                read_event(Event { meta, ..event_of(payload) }, false, Origin::User)
            };
            let room = CONTENT_BYTES_MAX - content_bytes(&read(0).unwrap().into_parts().0);
            assert!(read(room).is_ok() && read(room + 1).is_err(), "{length}");
        }
    }

    #[test]
    fn the_longest_new_event_fits_every_answer_also_after_forwarding() {
        let meta = [("chronon-hops".to_owned(), "16".to_owned())].into();
        let event = Event { meta, ..event_of(CONTENT_BYTES_MAX) };
        let group = "g".repeat(255);
        let why = "w".repeat(WHY_BYTES_MAX);
        let next_page = "p".repeat(100);
        let of = Membership { partition: i32::MAX, group: group.clone(), member: MemberId(u128::MAX) };
        let delivery = Delivery {
            event: Some(event.clone()),
            delivery_id: delivery_id(&of, GrantId { op: Op::new(1 << 62), seq: u64::MAX }, u32::MAX),
            attempt: i32::MAX,
            ack_timeout_ms: i32::MAX,
            batch: Vec::new(),
            fencing_token: u64::MAX,
            delivery_key: format!("{}:{}:{:x}", i32::MAX, u64::MAX, u64::MAX),
            lease_expires_ts: i64::MAX,
            ready_seq: i64::MAX,
        };
        let claim = ext::ClaimResponse { deliveries: vec![delivery] }.encoded_len();
        let bound = delivery_bytes(&event.topic, &read_event(event.clone(), false, Origin::Backup).unwrap())
            + group.len();
        assert!(claim <= bound && bound <= ANSWER_BYTES_MAX, "{claim} bytes, estimated as {bound}");
        let event = Some(event);
        let ready_seq = i64::MAX;
        let attempts = u32::MAX;
        let letter =
            ext::DeadLetter { event: event.clone(), ready_seq, attempts, died_ts: -1, why: why.clone() };
        let dead = ext::ListDeadResponse { letters: vec![letter], next_page: next_page.clone() };
        let state = "FAILED_RETRYABLE".to_owned();
        let delivery = Some(ext::DeliveryFate { consumer_group: group, state, attempts, until_ts: -1, why });
        let listed = ext::ListByStateResponse {
            events: vec![ext::ListedEvent { event, ready_seq, delivery }],
            next_page,
        };
        assert!(dead.encoded_len().max(listed.encoded_len()) <= ANSWER_BYTES_MAX);
    }

    #[test]
    fn a_delay_sets_the_due_time_even_when_zero() {
        let due = |schedule_ts, delay_ms| {
            let message_id = "a".to_owned();
            let payload = vec![1].into();
            let event = Event { message_id, payload, schedule_ts, delay_ms, ..Event::default() };
            read_event(event, false, Origin::User).map(|event| event.due).map_err(|error| error.to_string())
        };
        assert_eq!(due(0, Some(0)), Ok(Due::In(0)));
        assert_eq!(due(7, Some(5)), Ok(Due::In(5)));
        assert_eq!(due(7, Some(0)), Ok(Due::At(7)));
        assert_eq!(due(7, None), Ok(Due::At(7)));
        assert_eq!(due(0, None), Err("schedule_ts is required".to_owned()));
        assert_eq!(due(0, Some(-1)), Err("delay_ms must not be negative".to_owned()));
    }
}
