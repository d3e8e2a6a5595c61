//! Converts the message sets of Produce 0 to 2 into batches.
//!
//! ```text
//! 0 offset | 8 length | 12 CRC-32 of the rest | 16 magic, 0 or 1 | 17 attributes
//! 18 timestamp, with magic 1 | key | value
//! ```
//!
//! The value of a compressed message is a set of uncompressed ones.

use bytes::{Buf as _, Bytes};
use chronon_db::events::RECORDS_MAX;

use super::batch::{BatchWriter, CODEC, split_batch};
use super::produced::ProducedBatch;
use super::record::{Headers, Record};
use super::{BATCH_BYTES_MAX, BatchError, EXPANDED_BYTES_MAX, codecs};

impl ProducedBatch {
    /// Unstable: like [`Self::parse`], but it also takes a message set.
    ///
    /// # Errors
    /// The records are malformed, or exceed a limit.
    pub fn parse_any_format(bytes: &Bytes) -> Result<Self, BatchError> {
        if matches!(bytes.get(MAGIC_POSITION), Some(0 | 1)) && bytes.len() <= BATCH_BYTES_MAX {
            return Self::parse(&converted(bytes.clone())?);
        }
        Self::parse(bytes)
    }
}

/// A compressed set gives a batch in gzip, which every consumer reads. It so keeps to the topic's limit of size.
fn converted(mut set: Bytes) -> Result<Bytes, BatchError> {
    let mut writer = BatchWriter::new(0);
    let mut expanded_bytes = 0;
    while let Some(message) = Message::take(&mut set)? {
        if message.codec == 0 {
            message.add_to(&mut writer)?;
            continue;
        }
        let mut inner_set = codecs::expand(message.codec, message.value.unwrap_or_default())?;
        expanded_bytes += inner_set.len();
        if expanded_bytes > EXPANDED_BYTES_MAX {
            return Err(codecs::too_large());
        }
        if inner_set.is_empty() {
            return Err(BatchError::Invalid("a compressed message is empty".to_owned()));
        }
        while let Some(inner) = Message::take(&mut inner_set)? {
            inner.add_to(&mut writer)?;
        }
    }
    if expanded_bytes > 0 {
        writer.header.attributes = codecs::GZIP;
        writer.body = codecs::gzip(&writer.body);
    }
    let mut batch = Vec::new();
    writer.finish(&mut batch);
    Ok(batch.into())
}

struct Message {
    codec: i16,
    timestamp: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl Message {
    /// Removes the first message of a set.
    fn take(set: &mut Bytes) -> Result<Option<Self>, BatchError> {
        if set.is_empty() {
            return Ok(None);
        }
        split_batch(set).and_then(Self::parse).map(Some).ok_or(BatchError::Corrupt)
    }

    fn parse(mut fields: Bytes) -> Option<Self> {
        fields.advance(CHECKSUM_POSITION);
        let stated_checksum = fields.try_get_u32().ok()?;
        let mut checksum = flate2::Crc::new();
        checksum.update(&fields);
        let magic = fields.try_get_u8().ok()?;
        let codec = i16::from(fields.try_get_u8().ok()?) & CODEC;
        let timestamp = match magic {
            0 => NO_TIMESTAMP,
            1 => fields.try_get_i64().ok()?,
            _ => return None,
        };
        let key = take_nullable(&mut fields).ok()?;
        let value = take_nullable(&mut fields).ok()?;
        (fields.is_empty() && checksum.sum() == stated_checksum).then_some(Self {
            codec,
            timestamp,
            key,
            value,
        })
    }

    fn add_to(&self, writer: &mut BatchWriter) -> Result<(), BatchError> {
        let offset = u64::from(writer.header.count);
        if self.codec != 0 {
            return Err(BatchError::Invalid("a compressed message contains another".to_owned()));
        }
        if !writer.has_room_for(offset) {
            return Err(BatchError::TooLarge(format!("a batch has at most {RECORDS_MAX} records")));
        }
        let record = Record {
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: NO_HEADERS,
        };
        writer.push(offset, &record);
        Ok(())
    }
}

fn take_nullable(fields: &mut Bytes) -> Result<Option<Bytes>, BatchError> {
    let length = fields.try_get_i32().ok().ok_or(BatchError::Corrupt)?;
    match usize::try_from(length) {
        Ok(length) if length <= fields.len() => Ok(Some(fields.split_to(length))),
        Err(_) if length == -1 => Ok(None),
        Ok(_) | Err(_) => Err(BatchError::Corrupt),
    }
}

const CHECKSUM_POSITION: usize = 12;
const MAGIC_POSITION: usize = 16;
const NO_TIMESTAMP: i64 = -1;
const NO_HEADERS: Headers<'static> = Headers(&[0]);

#[cfg(test)]
mod tests {
    use bytes::BufMut as _;
    use chronon_core::types::Hash;

    use super::super::Records;
    use super::*;

    fn sealed(fields: &[u8]) -> Vec<u8> {
        let mut checksum = flate2::Crc::new();
        checksum.update(fields);
        let mut message = vec![0; 8];
        message.put_u32(u32::try_from(fields.len() + 4).unwrap());
        message.put_u32(checksum.sum());
        message.put_slice(fields);
        message
    }

    /// Returns a message without a key, whose timestamp is 7 if it has one.
    fn message(magic: u8, codec: u8, value: &[u8]) -> Vec<u8> {
        let mut fields = vec![magic, codec];
        if magic == 1 {
            fields.put_i64(7);
        }
        fields.put_i32(-1);
        fields.put_u32(u32::try_from(value.len()).unwrap());
        fields.put_slice(value);
        sealed(&fields)
    }

    fn wrapped(set: &[u8]) -> Vec<u8> {
        message(1, 1, &codecs::gzip(set))
    }

    fn stored(set: Vec<u8>) -> Result<Vec<(i64, Vec<u8>)>, BatchError> {
        let records = Records::parse(&ProducedBatch::parse_any_format(&set.into())?.batch.bytes.0).unwrap();
        Ok(records
            .iter()
            .map(|(_, record)| (record.timestamp, record.value.unwrap_or_default().to_vec()))
            .collect())
    }

    #[test]
    fn plain_and_compressed_messages_keep_their_order() {
        let inner_set = [message(1, 0, b"b"), message(1, 0, b"c")].concat();
        let set = [message(0, 0, b"a"), wrapped(&inner_set)].concat();
        assert_eq!(stored(set), Ok(vec![(-1, b"a".to_vec()), (7, b"b".to_vec()), (7, b"c".to_vec())]));
    }

    #[test]
    fn nesting_count_and_expansion_are_limited() {
        let plain = message(0, 0, b"");
        assert!(matches!(stored(wrapped(&wrapped(&plain))), Err(BatchError::Invalid(_))));
        assert!(matches!(stored(plain.repeat(RECORDS_MAX + 1)), Err(BatchError::TooLarge(_))));
        let sixteenth = wrapped(&message(1, 0, &vec![0; EXPANDED_BYTES_MAX / 16]));
        assert_eq!(stored(sixteenth.repeat(16)), Err(codecs::too_large()));
    }

    #[test]
    fn a_damaged_message_is_refused_or_stays_readable() {
        for seed in 0..=u8::MAX {
            let noise = *Hash::of(&[seed]).as_bytes();
            let mut set = message(seed % 2, 0, &noise[..usize::from(seed % 9)]);
            assert_eq!(stored(set[..usize::from(noise[0]) % set.len()].to_vec()), Err(BatchError::Corrupt));
            let position = MAGIC_POSITION + usize::from(noise[1]) % (set.len() - MAGIC_POSITION);
            set[position] ^= noise[2].max(1);
            if let Ok(records) = stored(sealed(&set[MAGIC_POSITION..])) {
                assert_eq!(records.len(), 1, "seed {seed}");
            }
            assert_eq!(stored(set), Err(BatchError::Corrupt), "seed {seed}");
        }
    }
}
