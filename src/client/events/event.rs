//! Events to publish, and the results of publishing or changing them.

use std::time::{Duration, SystemTime};

use super::error::EventsError;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext;

/// A builder for an event to publish. By default the event is due at once.
#[derive(Clone, Debug)]
pub struct NewEvent(pb::Event);

/// Identifies an event within a topic. Create it from a message id with `From<&str>`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EventId {
    pub(super) message_id: String,
    pub(super) partition_key: String,
}

impl EventId {
    /// Selects the event that was published with this `partition_key` meta value.
    #[must_use]
    pub fn with_partition_key(mut self, partition_key: impl Into<String>) -> Self {
        self.partition_key = partition_key.into();
        self
    }
}

impl From<&str> for EventId {
    fn from(message_id: &str) -> Self {
        Self { message_id: message_id.to_owned(), partition_key: String::new() }
    }
}

/// An event's due time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Due {
    /// At this time. A time in the past means now.
    At(SystemTime),
    /// This long after the cluster accepts the request, by the cluster's clock.
    In(Duration),
}

/// The result of cancelling or rescheduling an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Changed {
    /// The event's position among all events that its partition has accepted.
    pub offset: i64,
    /// The new due time, in milliseconds since the Unix epoch; 0 if the event was cancelled.
    pub due_ms: i64,
}

/// The result of a successful publish.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Published {
    /// True if the message id was already known, so nothing was stored. An earlier attempt whose
    /// response was lost can cause this.
    pub is_duplicate: bool,
    /// The id of the event's partition.
    pub partition: i32,
    /// The event's position among all events that the partition has accepted. For a duplicate, that
    /// of the original.
    pub offset: i64,
    /// The due time, in milliseconds since the Unix epoch; `None` for a duplicate.
    pub due_ms: Option<i64>,
}

impl Due {
    /// Returns `schedule_ts` and `delay_ms` for a request. They are never both 0, which would mean
    /// "not set".
    pub(super) fn millis(self) -> (i64, i64) {
        match self {
            Self::At(at) => (millis(at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()).max(1), 0),
            Self::In(delay) => (1, millis(delay)),
        }
    }
}

impl Changed {
    pub(super) fn of(answer: ext::ChangeResponse) -> Result<Self, EventsError> {
        if !answer.success {
            return Err(EventsError::Refused { why: answer.error });
        }
        Ok(Self { offset: answer.offset, due_ms: answer.schedule_ts })
    }
}

impl NewEvent {
    /// Creates an event for a topic.
    pub fn new(topic: impl Into<String>, payload: impl Into<bytes::Bytes>) -> Self {
        // A time in the past means now.
        let event =
            pb::Event { topic: topic.into(), payload: payload.into(), schedule_ts: 1, ..Default::default() };
        Self(event)
    }

    /// Sets the message id, by which duplicates are detected. The default is a random id.
    #[must_use]
    pub fn named(mut self, message_id: impl Into<String>) -> Self {
        self.0.message_id = message_id.into();
        self
    }

    /// Sets the due time.
    #[must_use]
    pub fn due(mut self, due: Due) -> Self {
        let (schedule_ts, delay_ms) = due.millis();
        // If `schedule_ts` were set, the server would ignore a delay of zero.
        let schedule_ts = if due == Due::In(Duration::ZERO) { 0 } else { schedule_ts };
        (self.0.schedule_ts, self.0.delay_ms) = (schedule_ts, Some(delay_ms));
        self
    }

    /// Sets the time to live, counted from the due time. After it, the event is no longer
    /// delivered. A publish with zero is refused.
    #[must_use]
    pub fn ttl(mut self, span: Duration) -> Self {
        // On the wire, 0 would mean for ever.
        self.0.ttl_ms = if span.is_zero() { ZERO_TTL } else { millis(span) };
        self
    }

    /// Sets the ordering key. An ordered consumer group receives events with the same key one at a
    /// time.
    #[must_use]
    pub fn key(mut self, ordering_key: impl Into<String>) -> Self {
        self.0.ordering_key = ordering_key.into();
        self
    }

    /// Adds a key-value pair for consumers and filters.
    #[must_use]
    pub fn meta(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.meta.insert(key.into(), value.into());
        self
    }

    /// Sets the priority, from 1, the most urgent, to 5. The default is 3.
    pub fn priority(mut self, priority: u8) -> Self {
        self.job().priority = Some(priority.into());
        self
    }

    /// Sets the key by which events take turns and share limits, such as a tenant's id.
    pub fn flow(mut self, flow: impl Into<String>) -> Self {
        self.job().flow = flow.into();
        self
    }

    /// Sets the number of attempts before the event is dead-lettered, instead of its consumer group's.
    /// 0 means no limit.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.job().max_attempts = Some(attempts);
        self
    }

    /// Sets the backoff after the first failure, instead of the consumer group's.
    pub fn backoff(mut self, span: Duration) -> Self {
        self.job().backoff_ms = Some(millis(span).unsigned_abs());
        self
    }

    /// Sets the longest backoff, instead of the consumer group's.
    pub fn max_backoff(mut self, span: Duration) -> Self {
        self.job().max_backoff_ms = Some(millis(span).unsigned_abs());
        self
    }

    /// Shortens each backoff by up to this share, 0 to 100.
    pub fn backoff_jitter(mut self, percent: u8) -> Self {
        self.job().backoff_jitter = Some(percent.into());
        self
    }

    /// Sets the time after which an attempt fails, whatever its renewals: 1 second to 365 days.
    pub fn timeout(mut self, span: Duration) -> Self {
        self.job().timeout_ms = Some(millis(span).unsigned_abs());
        self
    }

    /// For a replacement or a debounce: the event is due at most this long after the first of the events
    /// that it replaces was accepted.
    pub fn max_wait(mut self, span: Duration) -> Self {
        self.job().max_wait_ms = Some(millis(span).unsigned_abs());
        self
    }

    /// Replaces all options of the job.
    pub fn job_options(mut self, options: Option<pb::JobOptions>) -> Self {
        self.0.job = options.map(Box::new);
        self
    }

    fn job(&mut self) -> &mut pb::JobOptions {
        self.0.job.get_or_insert_default()
    }

    /// Converts the event to its protobuf message. A missing message id is generated, so that
    /// retries are safe.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if the time to live is zero.
    pub fn into_message(mut self) -> Result<pb::Event, EventsError> {
        if self.0.ttl_ms == ZERO_TTL {
            let why = "the time to live is zero; give 1ms or more, or leave it out";
            return Err(EventsError::Refused { why: why.to_owned() });
        }
        if self.0.message_id.is_empty() {
            self.0.message_id = draw_name()?;
        }
        Ok(self.0)
    }
}

impl Published {
    pub(super) fn of(response: pb::PublishResponse) -> Result<Self, EventsError> {
        let is_duplicate = response.status() == pb::PublishStatus::Duplicate;
        if !response.success && !is_duplicate {
            return Err(EventsError::Refused { why: response.error });
        }
        let due_ms = (!is_duplicate).then_some(response.schedule_ts);
        Ok(Self { is_duplicate, partition: response.partition_id, offset: response.offset, due_ms })
    }
}

/// Returns a random 128-bit id in hexadecimal.
///
/// # Errors
/// [`EventsError::Entropy`].
pub fn draw_name() -> Result<String, EventsError> {
    let mut drawn = [0; 16];
    getrandom::fill(&mut drawn).map_err(EventsError::Entropy)?;
    Ok(format!("{:032x}", u128::from_be_bytes(drawn)))
}

/// Whole milliseconds, saturating. A span below 1 ms counts as 1, because 0 means "not set".
pub(super) fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX).max(i64::from(!span.is_zero()))
}

/// Marks a builder whose time to live was set to zero, until it becomes a message.
const ZERO_TTL: i64 = -1;

#[cfg(test)]
mod tests {
    use super::{Duration, NewEvent};

    #[test]
    fn a_time_to_live_below_a_millisecond_still_expires() {
        let ttl_ms = |span| NewEvent::new("t", "").ttl(span).0.ttl_ms;
        assert_eq!([500, 2500].map(Duration::from_micros).map(ttl_ms), [1, 2]);
    }

    #[test]
    fn a_time_to_live_of_zero_is_refused() {
        let error = NewEvent::new("t", "").ttl(Duration::ZERO).into_message().unwrap_err();
        assert!(error.to_string().contains("time to live is zero"), "{error}");
    }
}
