//! Verifies a producer's batch, and reads its scheduling headers.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::consensus::Limits;
use chronon_db::events::{Due, EventName, MarkedRecord, RecordBatch, RecordChange, ordering_hash};

use super::batch::{
    APPEND_TIME, BatchWriter, CODEC, CONTROL, HEADER_BYTES, Header, Records, TRANSACTIONAL, split_batch,
};
use super::record::{Headers, Record};
use super::{BATCH_BYTES_MAX, BatchError};
use crate::units::usize_of;
use crate::validate;

/// A verified batch, ready for the log.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ProducedBatch {
    pub batch: RecordBatch,
    pub is_transactional: bool,
    /// True if a record has a null key, which a compacted topic refuses.
    pub has_null_key: bool,
}

/// The meaning of a record's headers.
enum Purpose<'a> {
    Event {
        id: Option<&'a str>,
        due: Option<Due>,
    },
    /// It moves the event with this id, or without a due time cancels it.
    Change {
        id: &'a str,
        due: Option<Due>,
    },
}

impl Purpose<'_> {
    fn mark(&self, index: u32) -> Option<MarkedRecord> {
        match *self {
            Self::Event { id: None, due: None } => None,
            Self::Event { id, due } => Some(MarkedRecord { index, due, message_id: id.map(str::to_owned) }),
            Self::Change { .. } => Some(MarkedRecord { index, due: None, message_id: None }),
        }
    }
}

impl ProducedBatch {
    /// Verifies the records that a Produce request has for one partition.
    ///
    /// # Errors
    /// They are not one valid batch, exceed a limit, or have an invalid scheduling header.
    pub fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        if bytes.len() > BATCH_BYTES_MAX {
            return Err(BatchError::TooLarge(format!("a batch has at most {BATCH_BYTES_MAX} bytes")));
        }
        let mut rest = bytes.clone();
        let mut parsed = Records::parse(&split_batch(&mut rest).ok_or(BatchError::Corrupt)?)?;
        // The topic chooses the type of the timestamps.
        parsed.header.attributes &= !APPEND_TIME;
        let header = parsed.header;
        check_header(&header, rest.is_empty()).map_err(|why| BatchError::Invalid(why.to_owned()))?;
        let mut records = Vec::with_capacity(usize_of(header.count));
        let mut marked = Vec::new();
        let mut timestamp_max = -1;
        let mut has_null_key = false;
        // Records without a key have no order, so each gets a hash of its own.
        let salt = ordering_hash(&bytes[..HEADER_BYTES]);
        for ((index, (offset, record)), size) in (0_u32..).zip(parsed.iter()).zip(parsed.sizes()) {
            let invalid = |why: &str| BatchError::Invalid(format!("record {index}: {why}"));
            if offset.wrapping_sub(header.base) != i64::from(index) {
                return Err(invalid("its offset does not follow the previous one"));
            }
            if record.key.map_or(0, <[u8]>::len) + record.headers.0.len() > DETAILS_BYTES_MAX {
                return Err(BatchError::TooLarge(format!(
                    "a record's key and headers have at most {DETAILS_BYTES_MAX} bytes"
                )));
            }
            let purpose = purpose_of(&record).map_err(invalid)?;
            if matches!(purpose, Purpose::Change { .. }) && header.attributes & TRANSACTIONAL != 0 {
                return Err(invalid("chronon-cancel and chronon-reschedule cannot be part of a transaction"));
            }
            marked.extend(purpose.mark(index));
            records.push((record.key.map_or(salt.wrapping_add(index.into()), ordering_hash), size));
            (timestamp_max, has_null_key) =
                (timestamp_max.max(record.timestamp), has_null_key || record.key.is_none());
        }
        let mut stored = Vec::new();
        Header { base: 0, attributes: header.attributes & CODEC, timestamp_max, producer: None, ..header }
            .put(&bytes[HEADER_BYTES..], &mut stored);
        let batch =
            RecordBatch { bytes: stored.into(), producer: header.producer, timestamp_max, records, marked };
        Ok(Self { batch, is_transactional: header.attributes & TRANSACTIONAL != 0, has_null_key })
    }

    /// Returns a batch that has only these changes.
    pub(crate) fn carrying(changes: &[&RecordChange]) -> Self {
        let mut writer = BatchWriter::new(0);
        for (offset, change) in (0..).zip(changes) {
            let mut buffer = Vec::new();
            let id = change.event.message_id.clone();
            let texts = match change.due {
                None => vec![(CANCEL_HEADER, id)],
                Some(Due::At(ms)) => vec![(RESCHEDULE_HEADER, id), (DUE_HEADER, ms.to_string())],
                Some(Due::In(ms)) => vec![(RESCHEDULE_HEADER, id), (DELAY_HEADER, ms.to_string())],
            };
            let pairs =
                Vec::from_iter(texts.iter().map(|(name, text)| (name.as_bytes(), Some(text.as_bytes()))));
            let headers = Headers::encode(&pairs, &mut buffer);
            writer.push(offset, &Record { timestamp: 0, key: None, value: None, headers });
        }
        let mut bytes = Vec::new();
        writer.finish(&mut bytes);
        Self::parse(&bytes.into()).expect("the changes come from valid batches")
    }

    /// Returns an upper bound on the batch's size in a command.
    pub fn bytes(&self) -> usize {
        let marks = self.batch.marked.iter().map(|mark| {
            26 + mark.message_id.as_ref().map_or(0, String::len)
                + usize::from(is_change(mark)) * CHANGE_BYTES_MAX
        });
        48 + self.batch.bytes.0.len() + 12 * self.batch.records.len() + marks.sum::<usize>()
    }

    /// Returns true if each of its records cancels or moves an event.
    pub(crate) fn has_only_changes(&self) -> bool {
        self.batch.marked.len() == self.batch.records.len() && self.batch.marked.iter().all(is_change)
    }

    /// Fails if a record names an id and has no key. A client sends such a record to any partition, where it would
    /// miss its duplicate, or overtake the record that it changes.
    pub(crate) fn require_keys_for_ids(&self) -> Result<(), BatchError> {
        let names_ids = self.batch.marked.iter().any(|mark| mark.message_id.is_some() || is_change(mark));
        if !self.has_null_key || !names_ids {
            return Ok(());
        }
        let records = Records::parse(&self.batch.bytes.0)?;
        if records.iter().any(|(_, record)| record.key.is_none() && record.names_an_id()) {
            return Err(BatchError::IdWithoutKey);
        }
        Ok(())
    }

    /// Returns its records that change scheduled events.
    pub(crate) fn changes(&self) -> Result<Vec<RecordChange>, BatchError> {
        let mut changes = Vec::new();
        if !self.batch.marked.iter().any(is_change) {
            return Ok(changes);
        }
        for (item, (_, record)) in (0..).zip(Records::parse(&self.batch.bytes.0)?.iter()) {
            let Ok(Purpose::Change { id, due }) = purpose_of(&record) else { continue };
            let event = EventName { partition_key: String::new(), message_id: id.to_owned() };
            changes.push(RecordChange { item, event, due });
        }
        Ok(changes)
    }

    /// A command holds the ids of a batch without compression, so a small batch can exceed its limit.
    pub(crate) fn check_command_size(&self, changes: &[RecordChange]) -> Result<(), BatchError> {
        let bytes_max = usize_of(Limits::default().command_bytes_max) - ENVELOPE_BYTES_MAX;
        if self.bytes() > bytes_max && codec::encode(&(&self.batch, changes)).len() > bytes_max {
            return Err(BatchError::TooLarge(format!(
                "the batch and its uncompressed message ids have more than {bytes_max} bytes; send smaller batches"
            )));
        }
        Ok(())
    }

    /// Returns the batch with this timestamp for all records, as `LogAppendTime` asks.
    pub(crate) fn stamped(&self, timestamp_max: i64) -> Result<RecordBatch, BatchError> {
        let bytes = self.batch.bytes.as_slice();
        let header = Header::parse(bytes)?;
        let mut stored = Vec::new();
        Header { attributes: header.attributes | APPEND_TIME, timestamp_max, ..header }
            .put(&bytes[HEADER_BYTES..], &mut stored);
        Ok(RecordBatch { bytes: stored.into(), timestamp_max, ..self.batch.clone() })
    }

    /// Returns the size of its records after decompression.
    pub fn expanded_bytes(&self) -> usize {
        self.batch.records.iter().map(|(_, size)| usize_of(*size)).sum()
    }
}

impl Record<'_> {
    /// Returns the reason why the scheduling headers are invalid, if they are.
    pub fn header_error(&self) -> Option<&'static str> {
        purpose_of(self).err()
    }

    /// Returns true if it has an id, or cancels or moves the record of one.
    pub fn names_an_id(&self) -> bool {
        self.has_id() || self.headers.iter().any(|(name, _)| is_change_header(name))
    }

    pub(super) fn has_id(&self) -> bool {
        self.headers.iter().any(|(name, _)| is_header(name, ID_HEADER))
    }
}

fn check_header(header: &Header, is_alone: bool) -> Result<(), &'static str> {
    if !is_alone {
        Err("a request has one batch for each partition")
    } else if header.count == 0 || i64::from(header.last_delta) + 1 != i64::from(header.count) {
        Err("the batch is empty, or its last offset does not match its record count")
    } else if header.attributes & CONTROL != 0 {
        Err("clients cannot write control batches")
    } else if header
        .producer
        .map_or(header.attributes & TRANSACTIONAL != 0, |of| of.epoch < 0 || of.first < 0)
    {
        Err("the batch lacks its producer's id, epoch or sequence number")
    } else {
        Ok(())
    }
}

/// Only a change has scheduling headers, and yet no due time or id of its own.
fn is_change(mark: &MarkedRecord) -> bool {
    mark.due.is_none() && mark.message_id.is_none()
}

/// Reads the scheduling headers. As usual in Kafka, the last header of a name counts.
fn purpose_of<'a>(record: &Record<'a>) -> Result<Purpose<'a>, &'static str> {
    let mut values = [None; 5];
    for (name, value) in record.headers.iter() {
        if let Some(at) = [DUE_HEADER, DELAY_HEADER, ID_HEADER, CANCEL_HEADER, RESCHEDULE_HEADER]
            .iter()
            .position(|header| is_header(name, header))
        {
            values[at] = Some(header_text(value));
        } else if is_misspelled(name) {
            return Err(
                "a header's name is almost chronon-delay-ms, chronon-deliver-at, chronon-id, chronon-cancel or chronon-reschedule; correct it",
            );
        }
    }
    let number = |text: &str| text.parse::<i64>().ok().filter(|ms| (0..=MS_MAX).contains(ms));
    let due = match values {
        [Some(_), Some(_), ..] => {
            return Err(
                "give chronon-deliver-at or chronon-delay-ms, not both; a consumed record may have the first",
            );
        }
        [Some(text), None, ..] => {
            let at = number(text)
                .ok_or("chronon-deliver-at must be decimal milliseconds since 1970, before the year 2500")?;
            if LIKE_SECONDS.contains(&at) {
                return Err("chronon-deliver-at looks like seconds; give milliseconds since 1970");
            }
            if LIKE_DELAY.contains(&at) {
                return Err("chronon-deliver-at looks like a delay; use chronon-delay-ms for that");
            }
            // Backups cannot hold the time 0.
            Some(Due::At(at.max(1)))
        }
        [None, Some(text), ..] if number(text).is_some_and(|ms| ms >= LIKE_TIME) => {
            return Err("chronon-delay-ms looks like a time; use chronon-deliver-at for that");
        }
        [None, Some(text), ..] => Some(Due::In(
            number(text)
                .ok_or("chronon-delay-ms must be a whole decimal number of milliseconds, 0 or more")?
                .cast_unsigned(),
        )),
        [None, None, ..] => None,
    };
    let [_, _, id, cancelled, rescheduled] = values;
    if id.is_some_and(|id| validate::check_message_id(id).is_err()) {
        return Err("chronon-id must be 1 to 128 bytes of UTF-8");
    }
    match (id, cancelled, rescheduled, due) {
        (_, None, None, _) => Ok(Purpose::Event { id, due }),
        (None, Some(id), None, None) | (None, None, Some(id), Some(_)) => {
            match validate::check_message_id(id) {
                Ok(()) => Ok(Purpose::Change { id, due }),
                Err(_) => {
                    Err("chronon-cancel and chronon-reschedule take the chronon-id of a scheduled record")
                }
            }
        }
        (None, None, Some(_), None) => Err("chronon-reschedule needs chronon-delay-ms or chronon-deliver-at"),
        (None, Some(_), None, Some(_)) => {
            Err("chronon-cancel takes no time; use chronon-reschedule to move a record")
        }
        _ => Err("give only one of chronon-id, chronon-cancel and chronon-reschedule"),
    }
}

/// Returns the value of a scheduling header. It is empty unless it is text.
pub(super) fn header_text(value: Option<&[u8]>) -> &str {
    value.and_then(|value| str::from_utf8(value).ok()).unwrap_or_default().trim()
}

/// Returns true for a name such as `chronon_delay` or `chronon-id: 7`, which must not be ignored.
fn is_misspelled(name: &[u8]) -> bool {
    let name = name.iter().take_while(|byte| !b":=".contains(byte));
    let letters = name.filter(|byte| byte.is_ascii_alphanumeric()).map(u8::to_ascii_lowercase);
    let starts_with = |start: &str| letters.clone().take(start.len()).eq(start.bytes());
    starts_with("chronondelay")
        || starts_with("chronondeliverat")
        || ["chrononid", "chrononcancel", "chrononreschedule"]
            .iter()
            .any(|spelling| letters.clone().eq(spelling.bytes()))
}

/// Compares a name with one of Chronon's. Another case must not deliver a record early.
pub(super) fn is_header(name: &[u8], own: &str) -> bool {
    name.eq_ignore_ascii_case(own.as_bytes())
}

pub(super) fn is_change_header(name: &[u8]) -> bool {
    is_header(name, CANCEL_HEADER) || is_header(name, RESCHEDULE_HEADER)
}

/// The header with a record's due time, in milliseconds since the Unix epoch.
pub const DUE_HEADER: &str = "chronon-deliver-at";
/// The header with a record's delay, in milliseconds.
pub const DELAY_HEADER: &str = "chronon-delay-ms";
/// The header with a record's message id.
pub const ID_HEADER: &str = "chronon-id";
/// The header with the message id of a scheduled record to cancel.
const CANCEL_HEADER: &str = "chronon-cancel";
/// The header with the message id of a scheduled record to move.
const RESCHEDULE_HEADER: &str = "chronon-reschedule";
/// The size of an append beside its batches and changes, with the longest name of a topic.
const ENVELOPE_BYTES_MAX: usize = 512;
/// The size of a `RecordChange` with the longest id.
const CHANGE_BYTES_MAX: usize = 176;
/// The size of a record's key and headers. In base64 they fit `RECORD_META_BYTES_MAX`.
const DETAILS_BYTES_MAX: usize = 512 << 10;
/// The start of the year 2500.
const MS_MAX: i64 = 16_725_225_600_000;
/// The years 2001 to 2286 in seconds, which as milliseconds would all be in 1970.
const LIKE_SECONDS: std::ops::Range<i64> = 1_000_000_000..10_000_000_000;
/// A second to 11 days. Smaller times are a way to say "now".
const LIKE_DELAY: std::ops::Range<i64> = 1000..LIKE_SECONDS.start;
/// The year 2001, or as a delay, 31 years.
const LIKE_TIME: i64 = 1_000_000_000_000;
