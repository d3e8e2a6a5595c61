//! Adapts the empty batch, with which a fetch covers a hole at its end, to clients that need a record there.

use bytes::Bytes;

use super::batch::{BatchWriter, CONTROL, HEADER_BYTES, Header, split_batch};
use super::record::{Headers, Record};

/// Adapts an answer that has only a hole to clients that cannot pass a batch without records.
///
/// kafka-go goes back to offset 1 after such an answer. Every client skips the records before the offset `from` that
/// it has asked for, and then passes the rest of their batch. So the hole follows a control record at `from - 1`.
pub fn cover_hole(batches: Bytes, from: i64) -> Bytes {
    let Some(last) = hole_of(&batches).filter(|_| from > 0) else { return batches };
    let base = from - 1;
    let mut writer = marker_at(base);
    // The next fetch passes the rest of a longer hole.
    writer.header.last_delta = i32::try_from(last - base).unwrap_or(i32::MAX);
    let mut out = Vec::new();
    writer.finish(&mut out);
    out.into()
}

/// Unstable: puts a control record at the last offset of a final hole, for a client that hides such records.
///
/// librdkafka commits only the offsets of records. Without this one, its group would lag until the next is produced.
pub fn mark_hole(batches: Bytes) -> Bytes {
    let mut rest = batches.clone();
    let last_batch = std::iter::from_fn(|| split_batch(&mut rest)).last();
    let Some(last) = last_batch.and_then(|batch| hole_of(&batch)) else { return batches };
    let mut out = batches[..batches.len() - HEADER_BYTES].to_vec();
    marker_at(last).finish(&mut out);
    out.into()
}

/// Returns the offset of a batch without records.
fn hole_of(batch: &[u8]) -> Option<i64> {
    let header = (batch.len() == HEADER_BYTES).then(|| Header::parse(batch).ok())??;
    Some(header.base)
}

fn marker_at(offset: i64) -> BatchWriter {
    let mut buffer = Vec::new();
    let marker = Record {
        timestamp: 0,
        key: Some(&COMMIT_MARKER_KEY),
        value: Some(&MARKER_VALUE),
        headers: Headers::encode(&[], &mut buffer),
    };
    let mut writer = BatchWriter::new(offset.cast_unsigned());
    writer.push(offset.cast_unsigned(), &marker);
    writer.header.attributes = CONTROL;
    writer
}

/// The version and the type of a control record.
const COMMIT_MARKER_KEY: [u8; 4] = [0, 0, 0, 1];
/// Its version, and the epoch of its coordinator.
const MARKER_VALUE: [u8; 6] = [0; 6];
