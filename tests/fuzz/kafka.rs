//! Fuzzes the requests and the record batches of Kafka clients.

use std::io::Write as _;

use chronon_broker::records::{EXPANDED_BYTES_MAX, ProducedBatch, Records};
use chronon_kafka::is_request;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};

/// Checks and decodes a request. The fuzzer's memory limit catches a count that was trusted.
pub fn kafka_requests(data: &[u8]) {
    if is_request(data) && data.len() < 1 << 20 {
        assert!(is_request(&[data, b"more"].concat()), "trailing bytes must be ignored");
    }
}

/// Verifies a batch as it is, and with the length and checksum that a fuzzer would not find.
pub fn kafka_batches(data: &[u8]) {
    is_batch(data.to_vec());
    is_batch(sealed(data.to_vec()));
    is_batch(message_set(data));
}

/// Returns true for a valid batch, whose stored form must have the same records.
fn is_batch(data: Vec<u8>) -> bool {
    let Ok(produced) = ProducedBatch::parse_any_format(&data.into()) else { return false };
    let stored = Records::parse(&produced.batch.bytes.0).expect("a stored batch is valid");
    assert_eq!(stored.iter().count(), produced.batch.records.len());
    assert!(produced.expanded_bytes() <= EXPANDED_BYTES_MAX);
    true
}

fn sealed(mut batch: Vec<u8>) -> Vec<u8> {
    if let Some(checksum) = batch.get(21..).map(crc32c::crc32c) {
        let length = u32::try_from(batch.len() - 12).unwrap_or(u32::MAX);
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[16] = 2;
        batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    }
    batch
}

/// Returns a set of one message with these fields. If they name a codec, their rest is that of one inner message.
fn message_set(fields: &[u8]) -> Vec<u8> {
    let [0, GZIP, inner @ ..] = fields else { return message(fields) };
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&message(inner)).expect("a vector takes all bytes");
    let value = encoder.finish().expect("a vector takes all bytes");
    message(&[&[0, GZIP, 0xff, 0xff, 0xff, 0xff][..], &length_of(&value), &value].concat())
}

fn message(fields: &[u8]) -> Vec<u8> {
    let mut checksum = Crc::new();
    checksum.update(fields);
    let body = [&checksum.sum().to_be_bytes()[..], fields].concat();
    [&[0; 8][..], &length_of(&body), &body].concat()
}

fn length_of(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes()
}

const GZIP: u8 = 1;

#[cfg(test)]
mod tests {
    use super::{GZIP, is_batch, message_set, sealed};

    #[test]
    fn the_fields_of_a_message_reach_the_conversion() {
        let fields = b"\0\0\xff\xff\xff\xff\0\0\0\x01v";
        assert!(is_batch(message_set(fields)) && is_batch(message_set(&[&[0, GZIP][..], fields].concat())));
        assert!(!is_batch(message_set(&fields[..10])));
    }

    #[test]
    fn sealing_lets_damage_reach_the_records() {
        let batch = [&[0; 60][..], b"\x01\x0e\0\0\0\x01\x02v\0"].concat();
        assert!(!is_batch(batch.clone()) && is_batch(sealed(batch.clone())));
        let edits = (61..batch.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte)));
        let valid =
            edits.filter(|&(at, byte)| is_batch(sealed([&batch[..at], &[byte], &batch[at + 1..]].concat())));
        assert!((256..1024).contains(&valid.count()));
    }
}
