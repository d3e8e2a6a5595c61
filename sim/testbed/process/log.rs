//! A write-ahead log on a node's disk, for guests whose storage format is not under test.
//!
//! ```text
//! record:  checksum (4) | length (4) | number of the node's start (4) | data
//! ```
//!
//! Each checksum continues the previous one and covers the number of the start. A record that
//! survived behind a torn one therefore stays dead, even if the torn data is appended again.

use super::io::{Boot, Effects};

/// An append-only log that takes the whole disk. A crash leaves a prefix of its records, each whole,
/// that includes all synced ones. It takes a corrupt record for its end.
#[derive(Clone, Debug)]
pub struct Log {
    end: u64,
    checksum: u32,
    start: u32,
}

impl Log {
    /// Opens the log, and returns its records, oldest first.
    ///
    /// After a `kill`, the last records may not be durable yet. Sync before you act on them.
    pub fn recover(boot: &Boot<'_>) -> (Self, Vec<Vec<u8>>) {
        let mut log = Self { end: 0, checksum: 0, start: boot.starts as u32 };
        let mut records = Vec::new();
        while let Some(record) = log.read_next(boot.disk) {
            records.push(record.to_vec());
        }
        (log, records)
    }

    /// Writes a record. It is durable once a later [`Effects::sync`] completes.
    ///
    /// # Panics
    /// If the disk is full.
    #[track_caller]
    pub fn append<M>(&mut self, effects: &mut Effects<M>, record: &[u8]) {
        let header = [0, record.len() as u32, self.start].map(u32::to_le_bytes);
        let mut frame = [header.as_flattened(), record].concat();
        self.checksum = crc32c::crc32c_append(self.checksum, &frame[CHECKSUM_BYTES..]);
        frame[..CHECKSUM_BYTES].copy_from_slice(&self.checksum.to_le_bytes());
        effects.write(self.end, &frame);
        self.end += frame.len() as u64;
    }

    fn read_next<'a>(&mut self, disk: &'a [u8]) -> Option<&'a [u8]> {
        let rest = &disk[self.end as usize..];
        let checksum = u32::from_le_bytes(*rest.first_chunk()?);
        let length = u32::from_le_bytes(*rest[CHECKSUM_BYTES..].first_chunk()?);
        let frame = rest.get(..HEADER_BYTES + length as usize)?;
        if crc32c::crc32c_append(self.checksum, &frame[CHECKSUM_BYTES..]) != checksum {
            return None;
        }
        self.checksum = checksum;
        self.end += frame.len() as u64;
        Some(&frame[HEADER_BYTES..])
    }
}

const CHECKSUM_BYTES: usize = 4;
const HEADER_BYTES: usize = 12;
