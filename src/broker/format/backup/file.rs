//! The framing of a backup file.
//!
//! ```text
//! "chronon backup 1\n"   (length u32, record) ...   0 u32               blake3 of everything before
//! "chronon backup 2\n"   (length u32, record) ...   0 u32   count u64   blake3 of everything before
//! ```
//!
//! Format 1 is only read; its last record counts the others. A restore reads the file twice, and changes nothing before
//! it has verified all of it.

use std::io::{ErrorKind, Read};

use chronon_core::types::Hasher;

use crate::api::Refused;
use crate::units::{u32_of, u64_of, usize_of};

/// A backup format. It is exhaustive, so that no front end can overlook a new one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Format {
    First,
    Second,
}

/// Frames encoded records as a file of format 2. Each step appends the file's next bytes to `out`.
#[derive(Debug)]
pub struct FileWriter {
    hasher: Hasher,
}

/// Splits a file into its encoded records.
#[derive(Debug)]
pub struct FileReader<R> {
    input: R,
    format: Format,
    hasher: Hasher,
    record_count: u64,
}

/// The reason why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    #[error(transparent)]
    Io(std::io::Error),
    #[error("the file is not a Chronon backup, or has an unsupported version")]
    NoBackup,
    #[error("the file is truncated; use a complete copy of the backup")]
    Truncated,
    #[error("the file is corrupt: {0}; use another copy of the backup")]
    Corrupt(String),
    #[error(
        "the file goes on after the end of the backup, as if files were joined; give one backup at a time"
    )]
    Overlong,
}

impl Format {
    pub fn numbered(number: u32) -> Result<Self, Refused> {
        Self::ALL.into_iter().find(|format| format.number() == number).ok_or_else(|| {
            Refused::invalid(format!(
                "this version has the backup formats 1 and 2, and not {number}; use one of those, or a newer version"
            ))
        })
    }

    /// Checks the format that a caller has asked a backup to have.
    pub fn check_written(number: u32) -> Result<(), Refused> {
        if number == Self::Second.number() {
            return Ok(());
        }
        Err(Refused::invalid(format!(
            "this version writes only backup format 2, and not {number}; omit the format"
        )))
    }

    pub fn number(self) -> u32 {
        match self {
            Self::First => 1,
            Self::Second => 2,
        }
    }

    fn first_line(self) -> &'static [u8; FIRST_LINE_BYTES] {
        match self {
            Self::First => b"chronon backup 1\n",
            Self::Second => b"chronon backup 2\n",
        }
    }

    const ALL: [Self; 2] = [Self::First, Self::Second];
}

impl FileWriter {
    pub fn start(out: &mut Vec<u8>) -> Self {
        let mut writer = Self { hasher: Hasher::default() };
        writer.put(Format::Second.first_line(), out);
        writer
    }

    /// # Panics
    /// If the record is empty, because its length would end the file.
    pub fn record(&mut self, record: &[u8], out: &mut Vec<u8>) {
        assert!(!record.is_empty(), "a record has a kind");
        self.put(&u32_of(record.len()).to_le_bytes(), out);
        self.put(record, out);
    }

    /// `record_count` comes from the node that took the backup, so that a record lost on the way shows.
    pub fn finish(mut self, record_count: u64, out: &mut Vec<u8>) {
        self.put(&0_u32.to_le_bytes(), out);
        self.put(&record_count.to_le_bytes(), out);
        out.extend_from_slice(self.hasher.finish().as_bytes());
    }

    fn put(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        self.hasher.update(bytes);
        out.extend_from_slice(bytes);
    }
}

impl<R: Read> FileReader<R> {
    /// # Errors
    /// The input does not start like a backup.
    pub fn open(mut input: R) -> Result<Self, FileError> {
        let mut hasher = Hasher::default();
        let line = match read_hashed(&mut input, &mut hasher, FIRST_LINE_BYTES) {
            Err(FileError::Truncated) => return Err(FileError::NoBackup),
            other => other?,
        };
        let format = Format::ALL.into_iter().find(|format| line == format.first_line());
        Ok(Self { input, format: format.ok_or(FileError::NoBackup)?, hasher, record_count: 0 })
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns the number of records so far.
    pub fn record_count(&self) -> u64 {
        self.record_count
    }

    /// Returns the next record, or `None` once the end of the file is verified.
    ///
    /// # Errors
    /// The file is truncated, corrupt or unreadable.
    pub fn next_record(&mut self) -> Result<Option<Vec<u8>>, FileError> {
        let length = usize_of(u32::from_le_bytes(self.array()?));
        if length > RECORD_BYTES_MAX {
            return Err(FileError::Corrupt(format!("a record claims to have {length} bytes")));
        }
        if length == 0 {
            self.verify_end()?;
            return Ok(None);
        }
        self.record_count += 1;
        read_hashed(&mut self.input, &mut self.hasher, length).map(Some)
    }

    fn verify_end(&mut self) -> Result<(), FileError> {
        let claimed_count = match self.format {
            Format::First => None,
            Format::Second => Some(u64::from_le_bytes(self.array()?)),
        };
        let checksum = self.hasher.finish();
        if self.array::<32>()? != *checksum.as_bytes() {
            return Err(FileError::Corrupt("its checksum does not match".to_owned()));
        }
        match self.array::<1>() {
            Ok(_) => return Err(FileError::Overlong),
            Err(FileError::Truncated) => {}
            Err(error) => return Err(error),
        }
        let found = self.record_count;
        match claimed_count {
            Some(claimed) if claimed != found => {
                Err(FileError::Corrupt(format!("it should have {claimed} records, but has {found}")))
            }
            _ => Ok(()),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let bytes = read_hashed(&mut self.input, &mut self.hasher, N)?;
        Ok(bytes.try_into().expect("a read is exact"))
    }
}

/// Reads exactly `count` bytes. Memory grows with the input, and not with a claimed length.
fn read_hashed(input: &mut dyn Read, hasher: &mut Hasher, count: usize) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    match input.take(u64_of(count)).read_to_end(&mut bytes) {
        Ok(read) if read == count => {}
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(FileError::Io(error)),
        _ => return Err(FileError::Truncated),
    }
    hasher.update(&bytes);
    Ok(bytes)
}

const FIRST_LINE_BYTES: usize = 17;
pub(super) const RECORD_BYTES_MAX: usize = 64 << 20;
