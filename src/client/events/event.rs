//! What is published, and what became of it.

use std::time::{Duration, SystemTime};

use super::error::EventsError;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext;

/// An event to be published: due at once, unless something else is said.
#[derive(Clone, Debug)]
pub struct NewEvent(pb::Event);

/// Which event of a topic.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EventId {
    pub(super) message_id: String,
    pub(super) partition_key: String,
}

impl EventId {
    /// One that was published with `partition_key` in its meta.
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

/// When an event is due.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Due {
    /// Then; in the past it means at once.
    At(SystemTime),
    /// So long after the cluster has heard of it, by the cluster's clock.
    In(Duration),
}

/// An event that was scheduled and is not as it was.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Changed {
    /// Its number among all that its partition accepted.
    pub offset: i64,
    /// When it is due now, in milliseconds since the Unix epoch; 0 when it never is.
    pub due_ms: i64,
}

/// An event that was accepted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Published {
    /// An event of this name was accepted before, maybe by an attempt whose answer was lost: nothing was done now.
    pub is_duplicate: bool,
    /// Its partition, unique in the cluster.
    pub partition: i32,
    /// Its number among all that the partition accepted; of a duplicate, that of the first one.
    pub offset: i64,
    /// When it is due, in milliseconds since the Unix epoch; not told of a duplicate.
    pub due_ms: Option<i64>,
}

impl Due {
    /// A time and a delay in milliseconds, as messages have them: never both zero, which is neither.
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
    /// An event of a topic.
    pub fn new(topic: impl Into<String>, payload: impl Into<bytes::Bytes>) -> Self {
        // 1970 is over: at once.
        let event =
            pb::Event { topic: topic.into(), payload: payload.into(), schedule_ts: 1, ..Default::default() };
        Self(event)
    }

    /// Its name, by which it is accepted once. One is drawn when none is given.
    #[must_use]
    pub fn named(mut self, message_id: impl Into<String>) -> Self {
        self.0.message_id = message_id.into();
        self
    }

    /// When it is due.
    #[must_use]
    pub fn due(mut self, due: Due) -> Self {
        let (schedule_ts, delay_ms) = due.millis();
        // Beside a time, a delay of zero would count as not set.
        let schedule_ts = if due == Due::In(Duration::ZERO) { 0 } else { schedule_ts };
        (self.0.schedule_ts, self.0.delay_ms) = (schedule_ts, Some(delay_ms));
        self
    }

    /// It is of use for so long after it is due; then it is delivered no more.
    #[must_use]
    pub fn ttl(mut self, span: Duration) -> Self {
        self.0.ttl_ms = millis(span);
        self
    }

    /// What is not to overtake what, for consumer groups that keep order.
    #[must_use]
    pub fn key(mut self, ordering_key: impl Into<String>) -> Self {
        self.0.ordering_key = ordering_key.into();
        self
    }

    /// For its consumers.
    #[must_use]
    pub fn meta(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.meta.insert(key.into(), value.into());
        self
    }

    /// With a name in any case, so that it can be published again when no answer comes.
    pub fn into_message(mut self) -> Result<pb::Event, EventsError> {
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

/// A name that nobody else has.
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

#[cfg(test)]
mod tests {
    use super::{Duration, NewEvent};

    #[test]
    fn a_time_to_live_below_a_millisecond_still_expires() {
        let ttl_ms = |span| NewEvent::new("t", "").ttl(span).0.ttl_ms;
        assert_eq!([0, 500, 2500].map(Duration::from_micros).map(ttl_ms), [0, 1, 2]);
    }
}
