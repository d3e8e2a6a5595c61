//! The format of a backup file, which the command line and the HTTP API share.
//!
//! ```text
//! "chronon backup 2\n"   (length, record) ...   0   blake3 of everything before
//! ```
//!
//! The first line has the number of the format. A record is a `BackupRecord`; lengths are u32, little endian.
//! A restore reads the file twice, and changes nothing before it has verified all of it.

use std::io::{self, ErrorKind, Read};

use chronon_core::types::Hasher;
use prost::Message as _;

use chronon_wire::internal::ext::BackupRecord;
use chronon_wire::internal::ext::backup_record::What;

/// Turns records into the bytes of a file.
#[derive(Debug, Default)]
pub struct Encoder {
    hasher: Hasher,
    has_begun: bool,
}

/// Reads the records of a file.
#[derive(Debug)]
pub struct Decoder<R> {
    input: R,
    hasher: Hasher,
}

/// The reason why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Io(io::Error),
    #[error("the file is not a Chronon backup, or has an unsupported version")]
    NoBackup,
    #[error("the file is truncated; use a complete copy of the backup")]
    Truncated,
    #[error("the file is corrupt: {0}; use another copy of the backup")]
    Corrupt(String),
}

impl Encoder {
    /// Returns the next bytes of the file. An `End` record completes it.
    pub fn encode(&mut self, record: &BackupRecord) -> Vec<u8> {
        let mut bytes = Vec::new();
        if !std::mem::replace(&mut self.has_begun, true) {
            let has_header = matches!(record.what, Some(What::Header(_)));
            bytes.extend(if has_header { MAGIC } else { FIRST_MAGIC });
        }
        bytes.extend(u32::try_from(record.encoded_len()).unwrap_or(u32::MAX).to_le_bytes());
        record.encode(&mut bytes).expect("a vector grows");
        self.hasher.update(&bytes);
        if let Some(What::End(_)) = record.what {
            self.hasher.update(&END);
            bytes.extend(END);
            bytes.extend(self.hasher.finish().as_bytes());
        }
        bytes
    }
}

impl<R: Read> Decoder<R> {
    /// # Errors
    /// The input does not start like a backup.
    pub fn open(input: R) -> Result<Self, FileError> {
        let mut decoder = Self { input, hasher: Hasher::default() };
        match decoder.bytes(MAGIC.len()) {
            Ok(magic) if magic == MAGIC || magic == FIRST_MAGIC => Ok(decoder),
            Err(FileError::Io(error)) => Err(FileError::Io(error)),
            _ => Err(FileError::NoBackup),
        }
    }

    /// Returns the next record for [`decode`], or `None` once the checksum is verified.
    ///
    /// # Errors
    /// The file is truncated, corrupt or unreadable.
    pub fn next_encoded(&mut self) -> Result<Option<Vec<u8>>, FileError> {
        let length = u32::from_le_bytes(self.bytes(END.len())?.try_into().expect("four bytes")) as usize;
        if length > RECORD_BYTES_MAX {
            return Err(FileError::Corrupt(format!("a record claims to have {length} bytes")));
        }
        if length > 0 {
            return self.bytes(length).map(Some);
        }
        let checksum = self.hasher.finish();
        if self.bytes(checksum.as_bytes().len())? != checksum.as_bytes() {
            return Err(FileError::Corrupt("its checksum does not match".to_owned()));
        }
        Ok(None)
    }

    /// Reads exactly `count` bytes. Memory grows with the input, and not with a claimed length.
    fn bytes(&mut self, count: usize) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        match self.input.by_ref().take(count as u64).read_to_end(&mut bytes) {
            Ok(read) if read == count => {}
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(FileError::Io(error)),
            _ => return Err(FileError::Truncated),
        }
        self.hasher.update(&bytes);
        Ok(bytes)
    }
}

/// # Errors
/// The bytes are not a record.
pub fn decode(record: &[u8]) -> Result<BackupRecord, FileError> {
    BackupRecord::decode(record).map_err(|_| FileError::Corrupt("a record cannot be decoded".to_owned()))
}

const MAGIC: &[u8; 17] = b"chronon backup 2\n";
const FIRST_MAGIC: &[u8; 17] = b"chronon backup 1\n";
/// The length that ends the records.
const END: [u8; 4] = [0; 4];
const RECORD_BYTES_MAX: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{BackupRecord, Decoder, Encoder, FileError, What, decode};
    use chronon_wire::internal::ext::{BackupEnd, PauseTopicRequest};

    fn read(file: &[u8]) -> Result<Vec<BackupRecord>, FileError> {
        let mut decoder = Decoder::open(file)?;
        std::iter::from_fn(|| decoder.next_encoded().transpose()).map(|record| decode(&record?)).collect()
    }

    proptest! {
        #[test]
        fn a_file_reads_back_unless_it_is_cut_or_changed(
            topics in prop::collection::vec(".{0,8}", 0..4),
            at: prop::sample::Index,
            flip in 1..=u8::MAX,
        ) {
            let end = What::End(BackupEnd { records: topics.len() as u64 });
            let pauses = topics.into_iter().map(|topic| What::PausedTopic(PauseTopicRequest { topic }));
            let records: Vec<BackupRecord> = pauses.chain([end]).map(BackupRecord::from).collect();
            let mut encoder = Encoder::default();
            let mut file: Vec<u8> = records.iter().flat_map(|record| encoder.encode(record)).collect();
            prop_assert_eq!(read(&file).unwrap(), records);
            let at = at.index(file.len());
            prop_assert!(read(&file[..at]).is_err());
            file[at] ^= flip;
            prop_assert!(read(&file).is_err());
        }
    }
}
