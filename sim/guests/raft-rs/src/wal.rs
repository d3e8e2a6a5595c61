//! A write-ahead log for raft-rs's entries and hard state.
//!
//! ```text
//! record:  length (4) | checksum (4) | a Message that carries entries, term, vote and commit
//! ```
//!
//! Each checksum continues the previous one, so a record that survived behind a torn one does not
//! reappear after different records.

use chronon_testbed::process::{Boot, DISK_BYTES, Effects};
use protobuf::Message as _;
use raft::eraftpb::{Entry, HardState, Message};
use raft::storage::MemStorageCore;

#[derive(Default)]
pub struct Wal {
    end: u64,
    checksum: u32,
}

impl Wal {
    /// Loads the records before the first torn one into `storage`.
    pub fn recover(boot: &Boot, storage: &mut MemStorageCore) -> Self {
        let mut wal = Self::default();
        loop {
            let word = |at| u32::from_le_bytes(boot.read(wal.end + at, 4).try_into().expect("4 bytes"));
            let (length, checksum) = (u64::from(word(0)), word(4));
            if length == 0 || wal.end + 2 * HEADER_BYTES + length > DISK_BYTES {
                return wal;
            }
            let body = boot.read(wal.end + HEADER_BYTES, length as usize);
            if crc32c::crc32c_append(wal.checksum, &body) != checksum {
                return wal;
            }
            load(&Message::parse_from_bytes(&body).expect("a record with a valid checksum decodes"), storage);
            wal = Self { end: wal.end + HEADER_BYTES + length, checksum };
        }
    }

    /// Adds the changes of one `Ready` to `storage`, and writes them as one record.
    pub fn append(
        &mut self,
        entries: &[Entry],
        state: Option<&HardState>,
        storage: &mut MemStorageCore,
        out: &mut Effects<Message>,
    ) {
        if entries.is_empty() && state.is_none() {
            return;
        }
        let HardState { term, vote, commit, .. } = *state.unwrap_or(storage.hard_state());
        let record = Message { term, to: vote, commit, entries: entries.into(), ..Message::default() };
        load(&record, storage);
        let body = record.write_to_bytes().expect("a message encodes");
        self.checksum = crc32c::crc32c_append(self.checksum, &body);
        let header = [body.len() as u32, self.checksum].map(u32::to_le_bytes);
        out.write(self.end, &[header.as_flattened(), &body].concat());
        self.end += HEADER_BYTES + body.len() as u64;
    }
}

fn load(record: &Message, storage: &mut MemStorageCore) {
    storage.append(&record.entries).expect("appending to memory succeeds");
    let Message { term, to: vote, commit, .. } = *record;
    storage.set_hardstate(HardState { term, vote, commit, ..HardState::default() });
}

const HEADER_BYTES: u64 = 8;
