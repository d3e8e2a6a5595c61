//! Events, their states and their receipts, as responses show them.

use chronon_db::events::{DeliveryState, EventStatus, Expires, Published, Refusal};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::content::{Encoding, Meta, Raw, Shown};
use super::job_options::ShownOptions;
use super::numbers::Uint64;
use super::string_schema;
use super::times::DateTime;
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Stored;
use crate::shared::fates::delivery_fate;
use chronon_broker::api::{self as api, Schedule, StoredEvent, error_text};
use chronon_wire::proto::ext::DeliveryFate;

/// An event with its content.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Event {
    topic: String,
    id: String,
    /// The scope of its id, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    partition_key: Option<String>,
    /// The due time. A dead letter has none.
    due: Option<DateTime>,
    /// The time to live after the due time, as a span.
    pub ttl: Option<String>,
    /// The expiry time, if the publisher gave one instead of a time to live.
    expires: Option<DateTime>,
    /// The ordering key.
    pub key: Option<String>,
    #[cfg_attr(test, schema(value_type = BTreeMap<String, String>))]
    pub meta: Meta,
    pub encoding: Encoding,
    /// The payload, unless `encoding` is `base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    pub payload: Option<Raw>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
    #[serde(flatten)]
    #[cfg_attr(test, schema(inline))]
    pub options: ShownOptions,
    partition: i32,
    /// Its position among the events that the partition has accepted.
    offset: Uint64,
}

/// An event of a list or a stream.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct ListedEvent {
    #[serde(flatten)]
    event: Event,
    /// Its position among the partition's events in the order of falling due, once it is due.
    seq: Option<Uint64>,
    /// Its delivery to the consumer group that the request has named.
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery: Option<DeliveryStatus>,
}

/// The state of an event, or of its delivery to one consumer group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State(pub EventStatus);

/// The delivery of an event to one consumer group or endpoint.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct DeliveryStatus {
    /// The consumer group. That of an endpoint is `endpoint:NAME`.
    group: String,
    state: State,
    /// The end of the lease if it is `open`, the next attempt if it is `resting`, and the time of
    /// death if it is `dead`.
    time: Option<DateTime>,
    /// The last failure, or an explanation of the state.
    reason: Option<String>,
}

/// The answer to a publish.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Receipt {
    pub topic: String,
    /// The id of the event, or the name of the recurring schedule.
    pub id: String,
    pub status: Acceptance,
    /// The due time, or the next time of a recurring schedule. A duplicate has none.
    pub due: Option<DateTime>,
    pub partition: Option<i32>,
    pub offset: Option<Uint64>,
    /// The number of scheduled events that this one has replaced.
    pub replaced: u32,
    /// True for a duplicate of a cancelled event, which will not be delivered.
    pub cancelled: bool,
    /// The scope of a webhook's id, if it has one. Other callers name the event with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition_key: Option<String>,
    /// For a duplicate with `compare`: the state of the event that holds the id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// For a duplicate with `compare`: true if that event has another payload or meta `task`. Left out once it is no
    /// longer retained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub differs: Option<bool>,
}

/// `accepted`: a new event. `duplicate`: the id is known. `recurring`: a schedule was set.
#[derive(Clone, Copy, Eq, PartialEq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Acceptance {
    Accepted,
    Duplicate,
    Recurring,
}

string_schema!(
    State,
    "The state of an event, or of its delivery to one consumer group.",
    enum_values(Some(EventStatus::ALL.iter().map(|status| status.word())))
);

impl Event {
    pub(crate) fn of(
        StoredEvent { partition, offset, due_ms, event }: StoredEvent,
        encoding: Encoding,
    ) -> Self {
        let Shown { encoding, payload, payload_base64 } = Shown::of(&event, encoding);
        let (ttl, expires) = match event.expires {
            Some(Expires::After(ms)) => (Some(chronon_text::format_span_ms(ms)), None),
            Some(Expires::At(ms)) => (None, Some(DateTime(ms))),
            None => (None, None),
        };
        Self {
            options: ShownOptions::of(event.job()),
            partition_key: Some(event.name.partition_key).filter(|key| !key.is_empty()),
            topic: partition.topic.name.clone(),
            id: event.name.message_id,
            due: (due_ms != 0).then_some(DateTime(due_ms)),
            ttl,
            expires,
            key: Some(event.ordering_key).filter(|key| !key.is_empty()),
            meta: event.meta.into_iter().collect(),
            encoding,
            payload,
            payload_base64,
            partition: partition.shown_id,
            offset: Uint64(offset),
        }
    }
}

impl ListedEvent {
    pub(crate) fn of(event: StoredEvent, seq: Option<u64>, encoding: Encoding) -> Self {
        Self { event: Event::of(event, encoding), seq: seq.map(Uint64), delivery: None }
    }

    pub(crate) fn with_delivery(self, group: &str, delivery: Option<(DeliveryState, EventStatus)>) -> Self {
        let status = |(state, status)| DeliveryStatus::of(delivery_fate(group, &state, status), status);
        Self { delivery: delivery.map(status), ..self }
    }
}

impl DeliveryStatus {
    /// Takes the wording that gRPC uses too.
    pub(crate) fn of(fate: DeliveryFate, status: EventStatus) -> Self {
        Self {
            group: fate.consumer_group,
            state: State(status),
            time: (fate.until_ts != 0).then_some(DateTime(fate.until_ts)),
            reason: Some(fate.why).filter(|why| !why.is_empty()),
        }
    }
}

impl Receipt {
    /// Converts the broker's receipt, or returns the reason why the partition refused the event.
    pub(crate) fn of(topic: String, id: String, receipt: api::Receipt) -> Result<Self, Problem> {
        let (status, offset, due) = match receipt.published {
            Published::Accepted { offset, due_ms } => (Acceptance::Accepted, offset, Some(DateTime(due_ms))),
            Published::Duplicate { offset } => (Acceptance::Duplicate, offset, None),
            Published::KeyMoved => unreachable!("no receipt has a moved key"),
            Published::Refused(refusal) => return Err(refused(&refusal)),
        };
        let partition = Some(receipt.partition_id);
        let offset = Some(Uint64(offset));
        Ok(Self {
            topic,
            id,
            status,
            due,
            partition,
            offset,
            replaced: 0,
            cancelled: receipt.was_cancelled,
            partition_key: None,
            state: None,
            differs: None,
        })
    }

    pub(crate) fn of_schedule(Schedule { topic, name, next_ms, .. }: Schedule) -> Self {
        let status = Acceptance::Recurring;
        let due = next_ms.first().copied().map(DateTime);
        Self {
            topic,
            id: name,
            status,
            due,
            partition: None,
            offset: None,
            replaced: 0,
            cancelled: false,
            partition_key: None,
            state: None,
            differs: None,
        }
    }

    pub(crate) fn stored(self) -> Stored<Self> {
        Stored { is_new: self.status != Acceptance::Duplicate, value: self }
    }
}

fn refused(refusal: &Refusal) -> Problem {
    let code = match refusal {
        Refusal::IdInTransaction => Code::IdInTransaction,
        Refusal::ExpiresTooEarly => return Problem::invalid("ttl", "the event would have expired already"),
        Refusal::PayloadTooLong { .. } | Refusal::MetaTooLong { .. } => Code::TooLarge,
        Refusal::TooManyPending { .. } | Refusal::TooManyIds { .. } | Refusal::TooManyStaged => {
            Code::TopicFull
        }
        _ => Code::Invalid,
    };
    Problem::new(code, error_text::of_refusal(refusal))
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.word())
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let word = String::deserialize(deserializer)?;
        EventStatus::ALL.iter().copied().find(|status| status.word() == word).map(Self).ok_or_else(|| {
            let words: Vec<&str> = EventStatus::ALL.iter().map(|status| status.word()).collect();
            D::Error::custom(format!("{word:?} is not one of {}", words.join(", ")))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::refused;
    use chronon_db::events::Refusal;

    #[test]
    fn an_id_in_a_transaction_is_a_conflict_and_not_a_full_topic() {
        let cases = [
            (Refusal::IdInTransaction, 409, "id_in_transaction"),
            (Refusal::TooManyIds { max: 7 }, 429, "topic_full"),
            (Refusal::TooManyStaged, 429, "topic_full"),
        ];
        for (rejection, status, code) in cases {
            let problem = serde_json::to_value(refused(&rejection)).unwrap();
            assert_eq!(problem["status"], status);
            assert_eq!(problem["code"], code);
            assert_eq!(problem["retry"], "later");
        }
    }
}
