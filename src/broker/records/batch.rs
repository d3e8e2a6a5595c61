//! The header of a record batch, and whole batches.
//!
//! ```text
//! 0 base offset | 8 length | 12 leader epoch | 16 magic | 17 CRC-32C of the rest | 21 attributes
//! 23 last offset delta | 27 base timestamp | 35 highest timestamp
//! 43 producer id | 51 epoch | 53 first sequence | 57 count | 61 records
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use chronon_db::events::{ProducerSequence, RECORDS_MAX};

use super::record::Record;
use super::{BatchError, codecs};
use crate::units::{signed, u32_of, usize_of};

/// The decompressed records of a valid batch.
#[derive(Debug)]
pub struct Records {
    pub(super) header: Header,
    body: Bytes,
    /// The start of each record, and the end of the last.
    bounds: Vec<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub base: i64,
    pub attributes: i16,
    pub last_delta: i32,
    pub base_timestamp: i64,
    pub timestamp_max: i64,
    pub producer: Option<ProducerSequence>,
    pub count: u32,
}

/// Encodes an uncompressed batch.
#[derive(Debug)]
pub struct BatchWriter {
    pub(super) header: Header,
    pub(super) body: Vec<u8>,
}

/// Removes the first batch from a sequence of batches. Returns `None` unless a whole one is left.
pub fn split_batch(batches: &mut Bytes) -> Option<Bytes> {
    let length = usize_of(batches.get(8..12)?.get_u32()).checked_add(12)?;
    (length <= batches.len()).then(|| batches.split_to(length))
}

/// Appends a stored batch with another base offset, which the checksum does not cover.
pub(crate) fn copy_batch(batch: &[u8], base: u64, out: &mut Vec<u8>) {
    out.put_u64(base);
    out.extend_from_slice(batch.get(8..).unwrap_or_default());
}

impl Records {
    /// Verifies and decompresses one batch.
    ///
    /// # Errors
    /// The batch is malformed or too large.
    pub fn parse(batch: &Bytes) -> Result<Self, BatchError> {
        let header = Header::parse(batch)?;
        if usize_of(header.count) > RECORDS_MAX {
            return Err(BatchError::TooLarge(format!("a batch has at most {RECORDS_MAX} records")));
        }
        let body = codecs::expand(header.attributes & CODEC, batch.slice(HEADER_BYTES..))?;
        let mut rest = &body[..];
        let mut bounds = vec![0];
        for index in 0..header.count {
            Record::take(&mut rest, 0)
                .ok_or_else(|| BatchError::Invalid(format!("record {index} is malformed")))?;
            bounds.push(u32_of(body.len() - rest.len()));
        }
        if !rest.is_empty() {
            return Err(BatchError::Invalid("the batch has bytes after its last record".to_owned()));
        }
        Ok(Self { header, body, bounds })
    }

    /// Returns the offsets that the batch covers. Some may have no record.
    pub fn offsets(&self) -> Range<i64> {
        self.header.base..self.header.base.wrapping_add(i64::from(self.header.last_delta) + 1)
    }

    /// Returns the records with their offsets.
    pub fn iter(&self) -> impl Iterator<Item = (i64, Record<'_>)> {
        (0..).map_while(|index| self.get(index))
    }

    pub(crate) fn get(&self, index: usize) -> Option<(i64, Record<'_>)> {
        let (delta, mut record) =
            Record::take(&mut &self.body[usize_of(*self.bounds.get(index)?)..], self.header.base_timestamp)?;
        if self.header.attributes & APPEND_TIME != 0 {
            record.timestamp = self.header.timestamp_max;
        }
        Some((self.header.base.wrapping_add(delta), record))
    }

    /// Returns the encoded size of each record.
    pub(super) fn sizes(&self) -> impl Iterator<Item = u32> {
        self.bounds.windows(2).map(|pair| pair[1] - pair[0])
    }
}

impl Header {
    pub(super) fn parse(batch: &[u8]) -> Result<Self, BatchError> {
        if matches!(batch.get(16), Some(0 | 1)) {
            return Err(BatchError::OldFormat);
        }
        let mut fields = batch.get(..HEADER_BYTES).ok_or(BatchError::Corrupt)?;
        let base = fields.get_i64();
        let length = usize_of(fields.get_u32());
        let _epoch = fields.get_i32();
        if length != batch.len() - 12
            || fields.get_u8() != MAGIC
            || fields.get_u32() != crc32c::crc32c(&batch[21..])
        {
            return Err(BatchError::Corrupt);
        }
        Ok(Self {
            base,
            attributes: fields.get_i16(),
            last_delta: fields.get_i32(),
            base_timestamp: fields.get_i64(),
            timestamp_max: fields.get_i64(),
            producer: Some(ProducerSequence {
                id: fields.get_i64(),
                epoch: fields.get_i16(),
                first: fields.get_i32(),
            })
            .filter(|producer| producer.id >= 0),
            count: fields.get_u32(),
        })
    }

    /// Appends the batch that has this header and these encoded records.
    pub(super) fn put(&self, body: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        let producer = self.producer.unwrap_or(ProducerSequence { id: -1, epoch: -1, first: -1 });
        out.reserve(HEADER_BYTES + body.len());
        out.put_i64(self.base);
        out.put_u32(u32_of(HEADER_BYTES - 12 + body.len()));
        out.put_i32(-1);
        out.put_u8(MAGIC);
        out.put_u32(0);
        out.put_i16(self.attributes);
        out.put_i32(self.last_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.timestamp_max);
        out.put_i64(producer.id);
        out.put_i16(producer.epoch);
        out.put_i32(producer.first);
        out.put_u32(self.count);
        out.extend_from_slice(body);
        let checksum = crc32c::crc32c(&out[start + 21..]);
        out[start + 17..start + 21].copy_from_slice(&checksum.to_be_bytes());
    }
}

impl BatchWriter {
    /// Starts a batch at an offset. Without records, it tells a consumer that this offset is a hole.
    pub fn new(base: u64) -> Self {
        let header = Header {
            base: signed(base),
            attributes: 0,
            last_delta: 0,
            base_timestamp: -1,
            timestamp_max: -1,
            producer: None,
            count: 0,
        };
        Self { header, body: Vec::new() }
    }

    /// Starts a batch as an idempotent producer sends it.
    pub fn of_producer(producer: ProducerSequence, is_transactional: bool) -> Self {
        let attributes = if is_transactional { TRANSACTIONAL } else { 0 };
        Self {
            header: Header { attributes, producer: Some(producer), ..Self::new(0).header },
            body: Vec::new(),
        }
    }

    /// Returns true if a record at this later offset can be added.
    pub fn has_room_for(&self, offset: u64) -> bool {
        usize_of(signed(offset) - self.header.base) < RECORDS_MAX
    }

    /// Adds a record, for which there must be room.
    pub fn push(&mut self, offset: u64, record: &Record<'_>) {
        let header = &mut self.header;
        if header.count == 0 {
            header.base_timestamp = record.timestamp;
        }
        header.count += 1;
        header.timestamp_max = header.timestamp_max.max(record.timestamp);
        header.last_delta =
            i32::try_from(signed(offset) - header.base).expect("the caller has checked the room");
        record.put(header.last_delta.into(), header.base_timestamp, &mut self.body);
    }

    /// Appends the batch to `out`.
    pub fn finish(self, out: &mut Vec<u8>) {
        self.header.put(&self.body, out);
    }
}

pub(super) const HEADER_BYTES: usize = 61;
const MAGIC: u8 = 2;
/// Bits of the attributes.
pub(super) const CODEC: i16 = 0x07;
pub(super) const APPEND_TIME: i16 = 0x08;
pub(super) const TRANSACTIONAL: i16 = 0x10;
pub(super) const CONTROL: i16 = 0x20;
