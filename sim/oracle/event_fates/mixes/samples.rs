//! Plain events, batches and members, for the mixes and for the tests of the oracle.

use chronon_broker::records::{BatchWriter, Headers, ProducedBatch, Record};
use chronon_core::types::Blob;
use chronon_db::events::{Due, EventName, Expires, MemberId, NewEvent, RecordBatch};

pub(crate) fn name(id: &str) -> EventName {
    EventName { partition_key: String::new(), message_id: id.to_owned() }
}

pub(crate) fn new_event(id: &str, due: Due, expires: Option<Expires>) -> NewEvent {
    NewEvent {
        name: name(id),
        ordering_key: "k".to_owned(),
        due,
        expires,
        payload: Blob::default(),
        meta: Vec::new(),
        allow_duplicate: false,
    }
}

/// Returns the batch of these keys and values, without a producer.
pub(crate) fn batch(records: &[(&str, Option<&str>)]) -> RecordBatch {
    let mut writer = BatchWriter::new(0);
    for (offset, (key, value)) in (0..).zip(records) {
        let value = value.map(str::as_bytes);
        writer
            .push(offset, &Record { timestamp: 0, key: Some(key.as_bytes()), value, headers: Headers::NONE });
    }
    let mut bytes = Vec::new();
    writer.finish(&mut bytes);
    ProducedBatch::parse(&bytes.into()).expect("the batch is valid").batch
}

pub(crate) const ANNE: MemberId = MemberId(1);
pub(crate) const BERT: MemberId = MemberId(2);
pub(crate) const MS: u64 = 1_000_000;
