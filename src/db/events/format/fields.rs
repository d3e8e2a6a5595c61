//! The optional fields of events, which are one field of a command's envelope.
//!
//! ```text
//! table  row count u64 | row ...
//! row    item u32 | length u64 | tagged field ...
//! ```
//!
//! Only an event with optional fields has a row, and the items ascend.
//!
//! | Tag | Value |
//! |---|---|
//! | 2 | The headers of a scheduled webhook |
//! | 4 | The options and the period of a schedule |
//! | 6 | The timestamp, key and headers of a Kafka record, and whether its value is null |
//! | 8 | The origin of a restored event: partition id `i32`, offset `u64`, and time of acceptance `u64` |
//! | 10 | The role of a schedule's record in a move between partitions |
//! | 12 | The latest log time at which a schedule has left a partition, or from which a restore continues it |
//! | 14 | The identity whose quotas pay for a schedule |
//! | 16 | The options of a job (`jobs.rs`) |
//! | 18 | The method and the signing secret of a scheduled webhook |
//! | 20 | The last instant up to which a partition has copied the ids of a schedule from those that it has left |
//! | 22 | The instant and the due time of the occurrence whose jitter an edit of its schedule has cut short |
//! | 24 | The instant from which the interval of a schedule counts. Schema 4. |
//! | 26 | Empty. The event belongs to another partition, so this one only answers whether it has the id. Schema 4. |
//!
//! All fields but the origin count towards the topic's retained bytes.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;

use crate::events::event::{FieldRow, FieldTable, OptionalFields};
use chronon_core::codec::fields::{Fields, put};
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{self, Decode, Decoder, Encode, Encoder};
use chronon_core::codec::{self, CodecError};
use chronon_core::types::{Blob, u64_of, usize_of};

// The tags are even, because a build that skipped one of these fields would mishandle the event.
const WEBHOOK_HEADERS: u8 = 2;
const SCHEDULE_TERMS: u8 = 4;
const KAFKA_RECORD: u8 = 6;
const ORIGIN: u8 = 8;
const SCHEDULE_ROLE: u8 = 10;
const SCHEDULE_LEFT: u8 = 12;
const SCHEDULE_OWNER: u8 = 14;
const JOB: u8 = 16;
const WEBHOOK_TERMS: u8 = 18;
const SCHEDULE_COPIED: u8 = 20;
const SCHEDULE_EARLY_DUE: u8 = 22;
const SCHEDULE_ANCHOR: u8 = 24;
const FOREIGN: u8 = 26;

impl OptionalFields {
    /// Returns the stored form.
    pub fn to_bytes(&self) -> Vec<u8> {
        let Self {
            webhook_headers,
            schedule_terms,
            kafka_record,
            origin,
            schedule_role,
            schedule_left_ms,
            schedule_owner,
            job,
            webhook_terms,
            schedule_copied_ms,
            schedule_early_due,
            schedule_anchor_ms,
            is_foreign,
        } = self;
        let mut bytes = Vec::new();
        if let Some(headers) = webhook_headers {
            put(&mut bytes, WEBHOOK_HEADERS, headers);
        }
        if let Some(terms) = schedule_terms {
            put(&mut bytes, SCHEDULE_TERMS, terms);
        }
        if let Some(record) = kafka_record {
            put(&mut bytes, KAFKA_RECORD, record);
        }
        if let Some(origin) = origin {
            put(&mut bytes, ORIGIN, origin);
        }
        if let Some(role) = schedule_role {
            put(&mut bytes, SCHEDULE_ROLE, role);
        }
        if let Some(left_ms) = schedule_left_ms {
            put(&mut bytes, SCHEDULE_LEFT, left_ms);
        }
        if let Some(owner) = schedule_owner {
            put(&mut bytes, SCHEDULE_OWNER, owner);
        }
        if let Some(job) = job {
            put(&mut bytes, JOB, job);
        }
        if let Some(terms) = webhook_terms {
            put(&mut bytes, WEBHOOK_TERMS, terms);
        }
        if let Some(copied_ms) = schedule_copied_ms {
            put(&mut bytes, SCHEDULE_COPIED, copied_ms);
        }
        if let Some(early_due) = schedule_early_due {
            put(&mut bytes, SCHEDULE_EARLY_DUE, early_due);
        }
        if let Some(anchor_ms) = schedule_anchor_ms {
            put(&mut bytes, SCHEDULE_ANCHOR, anchor_ms);
        }
        if *is_foreign {
            put(&mut bytes, FOREIGN, &());
        }
        bytes
    }

    /// Reverses [`Self::to_bytes`].
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are malformed, or have a field that needs a later version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Fields::new(bytes);
        let fields = Self {
            webhook_headers: reader.take(WEBHOOK_HEADERS)?,
            schedule_terms: reader.take(SCHEDULE_TERMS)?,
            kafka_record: reader.take(KAFKA_RECORD)?,
            origin: reader.take(ORIGIN)?,
            schedule_role: reader.take(SCHEDULE_ROLE)?,
            schedule_left_ms: reader.take(SCHEDULE_LEFT)?,
            schedule_owner: reader.take(SCHEDULE_OWNER)?,
            job: reader.take(JOB)?,
            webhook_terms: reader.take(WEBHOOK_TERMS)?,
            schedule_copied_ms: reader.take(SCHEDULE_COPIED)?,
            schedule_early_due: reader.take(SCHEDULE_EARLY_DUE)?,
            schedule_anchor_ms: reader.take(SCHEDULE_ANCHOR)?,
            is_foreign: reader.take::<()>(FOREIGN)?.is_some(),
        };
        reader.finish()?;
        Ok(fields)
    }
}

impl Encode for OptionalFields {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.to_bytes().as_slice().encode(encoder)
    }
}

impl<C> Decode<C> for OptionalFields {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let bytes = Blob::decode(decoder)?;
        Self::from_bytes(bytes.as_slice()).map_err(|error| DecodeError::OtherString(error.to_string()))
    }
}

wire::impl_borrow_decode!(OptionalFields);

impl FieldRow {
    fn new(item: u32, fields: Box<OptionalFields>, stored_bytes: usize) -> Self {
        // A topic at its limit of bytes would lose events in a restore if their origins counted.
        let counted_bytes = stored_bytes - fields.origin.map_or(0, |_| ORIGIN_BYTES);
        Self { item, bytes: u32::try_from(counted_bytes).unwrap_or(u32::MAX), fields }
    }

    /// Returns a copy for the event with another index.
    pub(super) fn moved_to(&self, item: u32) -> Self {
        Self { item, ..self.clone() }
    }

    pub(super) fn stored_bytes_max(&self) -> usize {
        size_of::<u32>() + size_of::<u64>() + usize_of(u64::from(self.bytes)) + ORIGIN_BYTES
    }
}

impl FieldTable {
    /// Adds the fields of the command's event with this index.
    ///
    /// # Panics
    /// Unless the indexes ascend.
    pub fn push(&mut self, item: u32, fields: Box<OptionalFields>) {
        assert!(self.0.last().is_none_or(|last| last.item < item), "the rows of a table ascend");
        let stored_bytes = fields.to_bytes().len();
        self.0.push(FieldRow::new(item, fields, stored_bytes));
    }

    pub(super) fn from_bytes(mut bytes: &[u8]) -> Result<Self, CodecError> {
        let count: u64 = codec::take_in_place(&mut bytes)?;
        if !(1..=ROWS_MAX).contains(&count) {
            return Err(CodecError::Malformed(alloc::format!("optional fields for {count} events")));
        }
        let table = Self::from_rows(bytes)?;
        if u64_of(table.0.len()) != count {
            return Err(CodecError::Malformed("the table of optional fields has another length".into()));
        }
        Ok(table)
    }

    /// Decodes rows without their count.
    pub(super) fn from_rows(mut bytes: &[u8]) -> Result<Self, CodecError> {
        let mut rows = Vec::<FieldRow>::new();
        while !bytes.is_empty() && u64_of(rows.len()) < ROWS_MAX {
            let (item, row): (u32, &[u8]) = codec::take_in_place(&mut bytes)?;
            if rows.last().is_some_and(|last| last.item >= item) {
                return Err(CodecError::Malformed("optional fields are out of order".into()));
            }
            let fields = Box::new(OptionalFields::from_bytes(row)?);
            rows.push(FieldRow::new(item, fields, row.len()));
        }
        if !bytes.is_empty() {
            return Err(CodecError::LeftOver { left: bytes.len() });
        }
        Ok(Self(rows))
    }
}

impl Encode for FieldTable {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        u64_of(self.0.len()).encode(encoder)?;
        self.0.iter().try_for_each(|row| (row.item, &row.fields).encode(encoder))
    }
}

/// No command has more events.
const ROWS_MAX: u64 = crate::events::BATCH_MAX;
/// The tag, the length and the value of an origin.
const ORIGIN_BYTES: usize = 1 + 4 + 20;
