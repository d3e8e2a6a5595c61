//! Writes a `DeliveryBatch` from borrowed events.

use prost::Message as _;
use prost::encoding::{WireType, encoded_len_varint};

use crate::proto::cronos_db::JobOptions;
use crate::proto::ext::DeliveryRun;

/// A `BatchedEvent` that borrows its content.
#[derive(Debug, Default)]
pub struct OutgoingEvent<'a> {
    pub message_id: &'a str,
    pub schedule_ts: i64,
    pub payload: &'a [u8],
    pub meta: Vec<(&'a str, &'a str)>,
    pub offset: i64,
    pub expires_ts: i64,
    pub ordering_key: &'a str,
    pub delivery_key: String,
    pub job: Option<Box<JobOptions>>,
}

/// A buffer, or a count of the bytes that one would get. Fields with their default value are left out.
trait Sink {
    fn varint(&mut self, value: u64);
    fn raw(&mut self, bytes: &[u8]);

    #[inline]
    fn head(&mut self, field: u64, length: usize) {
        self.varint(field << 3 | WireType::LengthDelimited as u64);
        self.varint(length as u64);
    }

    #[inline]
    fn bytes(&mut self, field: u64, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.head(field, bytes.len());
            self.raw(bytes);
        }
    }

    #[inline]
    fn number(&mut self, field: u64, value: i64) {
        if value != 0 {
            self.varint(field << 3 | WireType::Varint as u64);
            self.varint(value.cast_unsigned());
        }
    }
}

struct Length(usize);

/// Appends a run to a `DeliveryBatch`. `head` has its other fields.
pub fn put_run(head: &DeliveryRun, events: &[OutgoingEvent<'_>], batch: &mut Vec<u8>) {
    let lengths: Vec<usize> = events.iter().map(|event| Length::of(|length| event.write(length))).collect();
    let framing = Length::of(|total| lengths.iter().for_each(|length| total.head(EVENTS, *length)));
    let run_bytes = head.encoded_len() + framing + lengths.iter().sum::<usize>();
    batch.head(RUNS, run_bytes);
    batch.reserve(run_bytes);
    head.encode_raw(batch);
    for (event, length) in events.iter().zip(lengths) {
        batch.head(EVENTS, length);
        event.write(batch);
    }
}

impl OutgoingEvent<'_> {
    #[inline]
    fn write(&self, sink: &mut impl Sink) {
        sink.bytes(1, self.message_id.as_bytes());
        sink.number(2, self.schedule_ts);
        sink.bytes(3, self.payload);
        for pair in &self.meta {
            sink.head(4, Length::of(|length| write_pair(*pair, length)));
            write_pair(*pair, sink);
        }
        sink.number(5, self.offset);
        sink.number(6, self.expires_ts);
        sink.bytes(7, self.ordering_key.as_bytes());
        sink.bytes(8, self.delivery_key.as_bytes());
        if let Some(job) = &self.job {
            let options = job.encode_to_vec();
            sink.head(200, options.len());
            sink.raw(&options);
        }
    }
}

fn write_pair((key, value): (&str, &str), sink: &mut impl Sink) {
    sink.bytes(1, key.as_bytes());
    sink.bytes(2, value.as_bytes());
}

impl Length {
    #[inline]
    fn of(write: impl FnOnce(&mut Self)) -> usize {
        let mut length = Self(0);
        write(&mut length);
        length.0
    }
}

impl Sink for Length {
    #[inline]
    fn varint(&mut self, value: u64) {
        self.0 += encoded_len_varint(value);
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }
}

impl Sink for Vec<u8> {
    #[inline]
    fn varint(&mut self, value: u64) {
        prost::encoding::encode_varint(value, self);
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

// The numbers of `DeliveryBatch.runs` and `DeliveryRun.events`.
const RUNS: u64 = 1;
const EVENTS: u64 = 12;

#[cfg(test)]
mod tests {
    use chronon_core::types::Prng;
    use prost::Message as _;

    use super::{DeliveryRun, JobOptions, OutgoingEvent, put_run};
    use crate::proto::ext::{BatchedEvent, DeliveryBatch};

    fn event(prng: &mut Prng) -> BatchedEvent {
        let [message_id, payload, key, value, ordering_key, delivery_key] = ["i", "p", "k", "v", "o", "d"]
            .map(|letter| letter.repeat(usize::try_from(prng.below(3) * prng.below(100)).unwrap()));
        let [schedule_ts, offset, expires_ts] =
            [(); 3].map(|()| prng.next_u64().cast_signed() >> (prng.below(4) * 21));
        let job = JobOptions { flow: key.clone(), ..JobOptions::default() };
        BatchedEvent {
            message_id,
            schedule_ts,
            payload: payload.into(),
            meta: (prng.below(2) == 0).then_some((key, value)).into_iter().collect(),
            offset,
            expires_ts,
            ordering_key,
            delivery_key,
            job: (prng.below(2) == 0).then(|| Box::new(job)),
        }
    }

    fn borrowed(event: &BatchedEvent) -> OutgoingEvent<'_> {
        OutgoingEvent {
            message_id: &event.message_id,
            schedule_ts: event.schedule_ts,
            payload: &event.payload,
            meta: event.meta.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            offset: event.offset,
            expires_ts: event.expires_ts,
            ordering_key: &event.ordering_key,
            delivery_key: event.delivery_key.clone(),
            job: event.job.clone(),
        }
    }

    #[test]
    fn it_writes_the_bytes_of_the_generated_encoder() {
        let mut prng = Prng::from_key([9; 32]);
        let mut expected = DeliveryBatch::default();
        let mut written = Vec::new();
        for count in 0..60 {
            let head = DeliveryRun { topic: "t".to_owned(), attempt: count, ..DeliveryRun::default() };
            let events: Vec<_> = (0..count).map(|_| event(&mut prng)).collect();
            put_run(&head, &Vec::from_iter(events.iter().map(borrowed)), &mut written);
            expected.runs.push(DeliveryRun { events, ..head });
        }
        assert!(written == expected.encode_to_vec());
    }
}
