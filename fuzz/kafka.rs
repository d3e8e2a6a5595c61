//! Fuzzes the requests and the record batches of Kafka clients.

use chronon_broker::records::{EXPANDED_BYTES_MAX, ProducedBatch, Records};
use chronon_kafka::is_request;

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

#[cfg(test)]
mod tests {
    use super::{is_batch, sealed};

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
