//! Unstable: the validation of an event, for gRPC, HTTP, Kafka, UDP, imports and restores.
//!
//! A front end reads its own syntax, calls these checks, and names the [`Field`] of an error in its own
//! words. The partition then applies the limits of its topic and the limit of the meta.

mod field;
#[cfg(test)]
mod tests;

use std::ops::Deref;

use chronon_db::events::{
    BadOption, Due, EventData, JobOptions, KEY_BYTES_MAX, MESSAGE_ID_BYTES_MAX, META_BYTES_MAX,
};

use crate::units::usize_of;
pub use field::Field;

/// The parts of an event that have rules.
#[derive(Debug)]
pub struct Draft<'a, Text = String> {
    pub message_id: &'a str,
    pub ordering_key: &'a str,
    pub payload: &'a [u8],
    /// The pairs, with the partition key among them.
    pub meta: &'a [(Text, Text)],
}

impl<Text> Clone for Draft<'_, Text> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Text> Copy for Draft<'_, Text> {}

/// The source of an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Origin {
    User,
    /// A backup may have private meta, and any event that the log can hold.
    Backup,
}

/// The reason why an event is refused.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{} {cause}", .field.name())]
#[non_exhaustive]
pub struct InvalidEvent {
    pub code: Code,
    pub field: Field,
    /// The rest of a sentence that begins with the field's name.
    pub cause: String,
}

/// The rule that an event breaks. A retry never helps.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Code {
    Missing,
    TooLong,
    Reserved,
    WrongUnit,
    OutOfRange,
}

impl<'a> Draft<'a> {
    pub fn of(event: &'a EventData) -> Self {
        Self {
            message_id: &event.name.message_id,
            ordering_key: &event.ordering_key,
            payload: event.payload.as_slice(),
            meta: &event.meta,
        }
    }
}

impl<Text: Deref<Target = str>> Draft<'_, Text> {
    /// Returns the first rule that the event breaks.
    pub fn check(&self, origin: Origin) -> Result<(), InvalidEvent> {
        check_message_id(self.message_id)?;
        for (key, value) in self.meta {
            if &**key == "partition_key" {
                check_length(Field::PartitionKey, value.len(), usize_of(KEY_BYTES_MAX))?;
            }
        }
        check_ordering_key(self.ordering_key)?;
        let bytes = self.content_bytes();
        match origin {
            Origin::Backup => check_length(Field::Payload, self.payload.len(), PAYLOAD_BYTES_MAX),
            Origin::User if bytes > CONTENT_BYTES_MAX => {
                let cause = format!(
                    "have {bytes} bytes; the limit is {CONTENT_BYTES_MAX}, so that a delivery fits a gRPC \
                     message of 4 MiB: store the data elsewhere and publish a reference"
                );
                Err(InvalidEvent { code: Code::TooLong, field: Field::Content, cause })
            }
            Origin::User => check_meta_keys(self.meta),
        }
    }

    /// Returns the size of the payload and the meta in a delivery.
    pub fn content_bytes(&self) -> usize {
        let pairs = self.meta.iter().map(|(key, value)| framed_bytes(key.len()) + framed_bytes(value.len()));
        self.payload.len() + pairs.map(framed_bytes).sum::<usize>()
    }

    /// Checks a user's event for a dry run, which also foretells the partition's limit of the meta.
    pub fn check_offline(&self) -> Result<(), InvalidEvent> {
        self.check(Origin::User)?;
        let bytes = self.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
        check_length(Field::Meta, bytes, usize_of(META_BYTES_MAX))
    }
}

#[inline]
pub(crate) fn check_message_id(id: &str) -> Result<(), InvalidEvent> {
    if id.is_empty() {
        let cause = format!("has 0 bytes, and must have 1 to {MESSAGE_ID_BYTES_MAX}");
        return Err(InvalidEvent { code: Code::Missing, field: Field::MessageId, cause });
    }
    check_length(Field::MessageId, id.len(), usize_of(MESSAGE_ID_BYTES_MAX))
}

#[inline]
pub fn check_ordering_key(key: &str) -> Result<(), InvalidEvent> {
    check_length(Field::OrderingKey, key.len(), usize_of(KEY_BYTES_MAX))
}

/// Checks an event's options as a job.
#[inline]
pub fn check_job(job: Option<&JobOptions>) -> Result<(), InvalidEvent> {
    job.map_or(Ok(()), JobOptions::check).map_err(|BadOption { name, allowed }| InvalidEvent {
        code: Code::OutOfRange,
        field: Field::Named(name),
        cause: format!("must be {allowed}"),
    })
}

/// Checks that a step has a key, and is due at once. A final step would not wait for one that is not due yet.
#[inline]
pub fn check_step(job: Option<&JobOptions>, key: &str, due: Due) -> Result<(), InvalidEvent> {
    match job.and_then(|job| job.step) {
        Some(_) if key.is_empty() => Err(bad_step("needs a key, which the steps of one fan-out share")),
        Some(_) if due != Due::In(0) => Err(bad_step("is due at once, and takes no delay or time")),
        _ => Ok(()),
    }
}

/// Refuses a step among the options of a recurring schedule or a webhook.
pub(crate) fn refuse_step(job: Option<&JobOptions>) -> Result<(), InvalidEvent> {
    match job.and_then(|job| job.step) {
        Some(_) => Err(bad_step("applies only to a single event of a topic")),
        None => Ok(()),
    }
}

fn bad_step(cause: &str) -> InvalidEvent {
    InvalidEvent { code: Code::OutOfRange, field: Field::Named("step"), cause: cause.to_owned() }
}

/// Refuses the keys under which older formats store optional fields.
pub fn check_meta_keys<Text: Deref<Target = str>>(meta: &[(Text, Text)]) -> Result<(), InvalidEvent> {
    meta.iter().try_for_each(|(key, _)| check_meta_key(key.as_bytes()))
}

fn check_meta_key(key: &[u8]) -> Result<(), InvalidEvent> {
    if key.starts_with(PRIVATE_PREFIX) { Err(reserved(key)) } else { Ok(()) }
}

/// Refuses a number of milliseconds since the Unix epoch that is within ten years of `now_ms` when read
/// in another unit. Today's time in seconds would lie in January 1970, and in microseconds 55,000 years
/// ahead.
#[inline]
pub fn check_millis(value: i64, now_ms: i64) -> Result<(), InvalidEvent> {
    if value == 0 {
        return Ok(());
    }
    let readings = [
        ("seconds", value.checked_mul(1000), "multiply it by 1,000"),
        ("microseconds", Some(value / 1000), "divide it by 1,000"),
        ("nanoseconds", Some(value / 1_000_000), "divide it by 1,000,000"),
    ];
    let is_near = |ms: i64| ms.abs_diff(now_ms) <= TEN_YEARS_MS;
    // An unset clock shows 1970, where small values are near in every unit.
    let has_clock = now_ms.unsigned_abs() > 2 * TEN_YEARS_MS;
    match readings.into_iter().find(|(_, ms, _)| has_clock && ms.is_some_and(is_near)) {
        Some((unit, _, remedy)) => {
            let cause = format!(
                "is {value}, which looks like {unit} since the Unix epoch; it must be in milliseconds: {remedy}"
            );
            Err(InvalidEvent { code: Code::WrongUnit, field: Field::Time, cause })
        }
        None => Ok(()),
    }
}

#[inline]
fn check_length(field: Field, bytes: usize, max: usize) -> Result<(), InvalidEvent> {
    if bytes > max { Err(too_long(field, bytes, max)) } else { Ok(()) }
}

#[cold]
fn too_long(field: Field, bytes: usize, max: usize) -> InvalidEvent {
    InvalidEvent { code: Code::TooLong, field, cause: format!("has {bytes} bytes, and the limit is {max}") }
}

#[cold]
fn reserved(key: &[u8]) -> InvalidEvent {
    let key = String::from_utf8_lossy(&key[..key.len().min(QUOTED_BYTES_MAX)]);
    let cause = format!(
        "has the key {key:?}, but keys that begin with a NUL and `chronon-` are reserved; use another key"
    );
    InvalidEvent { code: Code::Reserved, field: Field::Meta, cause }
}

/// Returns the size of `length` bytes in a delivery, with a tag and a length of seven bits a byte.
fn framed_bytes(length: usize) -> usize {
    2 + usize_of((length | 1).ilog2() / 7) + length
}

const PRIVATE_PREFIX: &[u8] = b"\0chronon-";
const QUOTED_BYTES_MAX: usize = 60;
/// The longest payload that the log holds. `chronon_wire::limits` states this and the next for clients.
const PAYLOAD_BYTES_MAX: usize = 4 << 20;
/// Leaves room for the rest of a delivery in a message of 4 MiB.
const CONTENT_BYTES_MAX: usize = (4 << 20) - (2 << 10);
/// Ten years with three leap days.
const TEN_YEARS_MS: u64 = 3653 * 24 * 3_600_000;
