//! Reads a `PublishBatchRequest` in place.

use prost::Message as _;

use crate::proto::cronos_db::{Event, JobOptions, PublishBatchRequest};

/// A `PublishBatchRequest` that borrows its events.
#[derive(Debug, Default, PartialEq)]
pub struct IncomingBatch<'a> {
    pub events: Vec<IncomingEvent<'a>>,
    pub allow_duplicate: bool,
}

/// The fields of an `Event` that a publisher sets.
#[derive(Debug, Default, PartialEq)]
pub struct IncomingEvent<'a> {
    pub topic: &'a str,
    pub message_id: &'a str,
    pub ordering_key: &'a str,
    pub payload: &'a [u8],
    /// In the order of the keys, each once.
    pub meta: Vec<(&'a str, &'a str)>,
    pub timing: Timing,
    pub job: Option<Box<JobOptions>>,
}

/// The fields of an `Event` that say when it is due and when it expires.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Timing {
    pub schedule_ts: i64,
    pub delay_ms: Option<i64>,
    pub expires_ts: i64,
    pub ttl_ms: i64,
}

enum Value<'a> {
    Number(i64),
    Delimited(&'a [u8]),
}

impl<'a> IncomingBatch<'a> {
    /// Returns `None` if the request is malformed or has any other field. The generated decoder then judges it.
    pub fn read(mut rest: &'a [u8]) -> Option<Self> {
        let mut bodies = Vec::new();
        let mut batch = Self::default();
        while !rest.is_empty() {
            match take_field(&mut rest)? {
                (1, Value::Delimited(body)) => bodies.push(body),
                (2, Value::Number(flag)) => batch.allow_duplicate = flag != 0,
                _ => return None,
            }
        }
        batch.events.resize_with(bodies.len(), IncomingEvent::default);
        batch.events.iter_mut().zip(bodies).try_for_each(|(event, body)| event.merge(body))?;
        Some(batch)
    }

    /// Borrows a request that the generated decoder has read.
    pub fn of(request: &'a PublishBatchRequest) -> Self {
        let PublishBatchRequest { events, allow_duplicate } = request;
        Self { events: events.iter().map(IncomingEvent::of).collect(), allow_duplicate: *allow_duplicate }
    }
}

impl<'a> IncomingEvent<'a> {
    fn of(event: &'a Event) -> Self {
        // No field is left out, so a new one does not compile until it is listed.
        let Event {
            topic,
            message_id,
            ordering_key,
            payload,
            meta,
            job,
            schedule_ts: _,
            delay_ms: _,
            expires_ts: _,
            ttl_ms: _,
            created_ts: _,
            offset: _,
            partition_id: _,
            checksum: _,
            term: _,
        } = event;
        let mut meta: Vec<_> = meta.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        meta.sort_unstable();
        Self { topic, message_id, ordering_key, payload, meta, timing: Timing::of(event), job: job.clone() }
    }

    #[inline]
    fn merge(&mut self, mut rest: &'a [u8]) -> Option<()> {
        while !rest.is_empty() {
            match take_field(&mut rest)? {
                (1, Value::Delimited(id)) => self.message_id = text(id)?,
                (2, Value::Number(due)) => self.timing.schedule_ts = due,
                (3, Value::Delimited(payload)) => self.payload = payload,
                (4, Value::Delimited(topic)) => self.topic = text(topic)?,
                (5, Value::Delimited(pair)) => self.meta.push(read_pair(pair)?),
                (100, Value::Number(delay)) => self.timing.delay_ms = Some(delay),
                (101, Value::Number(expiry)) => self.timing.expires_ts = expiry,
                (102, Value::Delimited(key)) => self.ordering_key = text(key)?,
                (103, Value::Number(ttl)) => self.timing.ttl_ms = ttl,
                (200, Value::Delimited(job)) => self.job.get_or_insert_default().merge(job).ok()?,
                _ => return None,
            }
        }
        if self.meta.len() > 1 {
            // In a protobuf map, the last value of a key counts.
            self.meta.reverse();
            self.meta.sort_by_key(|(key, _)| *key);
            self.meta.dedup_by_key(|(key, _)| *key);
        }
        Some(())
    }
}

impl Timing {
    pub fn of(event: &Event) -> Self {
        let Event { schedule_ts, delay_ms, expires_ts, ttl_ms, .. } = *event;
        Self { schedule_ts, delay_ms, expires_ts, ttl_ms }
    }
}

fn read_pair(mut rest: &[u8]) -> Option<(&str, &str)> {
    let mut pair = ("", "");
    while !rest.is_empty() {
        match take_field(&mut rest)? {
            (1, Value::Delimited(key)) => pair.0 = text(key)?,
            (2, Value::Delimited(value)) => pair.1 = text(value)?,
            _ => return None,
        }
    }
    Some(pair)
}

#[inline]
fn text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok()
}

/// Returns the next field's number and value.
#[inline(always)]
fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let key = take_varint(rest)?;
    let number = take_varint(rest)?;
    let value = match key & 7 {
        0 => Value::Number(number.cast_signed()),
        2 => Value::Delimited(rest.split_off(..usize::try_from(number).ok()?)?),
        _ => return None,
    };
    Some((key >> 3, value))
}

#[inline(always)]
fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    match rest.first()? {
        ..0x80 => rest.split_off_first().copied().map(u64::from),
        _ => prost::encoding::decode_varint(rest).ok(),
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::Prng;
    use prost::Message as _;

    use super::{Event, IncomingBatch, JobOptions, PublishBatchRequest};

    #[test]
    fn it_agrees_with_the_generated_decoder_on_damaged_requests() {
        let event = Event {
            message_id: "é".to_owned(),
            schedule_ts: -5,
            payload: "payload".into(),
            topic: "t".to_owned(),
            delay_ms: Some(0),
            expires_ts: 3,
            ordering_key: "key".to_owned(),
            ttl_ms: 4,
            job: Some(Box::new(JobOptions { priority: Some(2), ..JobOptions::default() })),
            ..Event::default()
        };
        let pairs = [("b", "first"), ("a", ""), ("b", "last"), ("", "v")].map(|(key, value)| {
            Event { meta: [(key.to_owned(), value.to_owned())].into(), ..Event::default() }.encode_to_vec()
        });
        let request = PublishBatchRequest { events: vec![event, Event::default()], allow_duplicate: true };
        let mut intact = request.encode_to_vec();
        prost::encoding::bytes::encode(1, &pairs.concat(), &mut intact);
        assert_eq!(
            IncomingBatch::read(&intact).unwrap().events[2].meta,
            [("", "v"), ("a", ""), ("b", "last")]
        );

        let mut prng = Prng::from_key([7; 32]);
        let mut valid_count = 0;
        for _ in 0..20_000 {
            let mut bytes = intact.clone();
            let [place, byte, other_place, bit, ..] = prng.next_u64().to_le_bytes();
            bytes[usize::from(place) % intact.len()] = byte;
            bytes[usize::from(other_place) % intact.len()] ^= 1 << (bit % 8);
            if let Some(batch) = IncomingBatch::read(&bytes) {
                assert_eq!(batch, IncomingBatch::of(&PublishBatchRequest::decode(&bytes[..]).unwrap()));
                valid_count += 1;
            }
        }
        assert!(valid_count > 500, "only {valid_count} requests were valid");
    }
}
