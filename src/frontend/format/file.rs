//! Converts between the messages of a backup and its file, for the command line and the HTTP API.
//!
//! A file of format 1 holds the messages themselves. In one of format 2, the first line stands for the header
//! message, and the count at the end for the last message.

use std::io::Read;

use chronon_broker::api::Refused;
use chronon_broker::format::backup::{FileError, FileReader, FileWriter, Format};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackupEnd, BackupHeader, BackupRecord};
use prost::Message as _;

/// Turns messages into the bytes of a file of format 2.
#[derive(Debug, Default)]
pub struct Encoder {
    /// `None` before the first message and after the last.
    file: Option<FileWriter>,
}

/// Reads the messages of a file.
#[derive(Debug)]
pub struct Decoder<R> {
    file: FileReader<R>,
    next: Part,
}

#[derive(Clone, Copy, Debug)]
enum Part {
    Header,
    Records,
    Nothing,
}

impl Encoder {
    /// Returns the next bytes of the file. An `End` message completes it.
    ///
    /// # Errors
    /// The file's format cannot hold the message.
    pub fn encode(&mut self, record: &BackupRecord) -> Result<Vec<u8>, Refused> {
        let mut bytes = Vec::new();
        match (self.file.take(), &record.what) {
            (None, Some(What::Header(header))) if header.format == Format::Second.number() => {
                self.file = Some(FileWriter::start(&mut bytes));
            }
            (Some(mut file), Some(What::Encoded(encoded))) if !encoded.is_empty() => {
                file.record(encoded, &mut bytes);
                self.file = Some(file);
            }
            (Some(file), Some(What::End(end))) => file.finish(end.records, &mut bytes),
            _ => return Err(Refused::invalid(UNKNOWN_MESSAGE.to_owned())),
        }
        Ok(bytes)
    }
}

impl<R: Read> Decoder<R> {
    /// # Errors
    /// The input does not start like a backup.
    pub fn open(input: R) -> Result<Self, FileError> {
        let file = FileReader::open(input)?;
        let next = match file.format() {
            Format::First => Part::Records,
            Format::Second => Part::Header,
        };
        Ok(Self { file, next })
    }

    /// Returns the next message, or `None` once the whole file is verified.
    ///
    /// # Errors
    /// The file is truncated, corrupt or unreadable.
    pub fn next_message(&mut self) -> Result<Option<BackupRecord>, FileError> {
        self.next_checked(&|_| Ok(()))
    }

    /// Like [`Self::next_message`]. `check` sees the bytes of a protobuf message before they are decoded.
    pub(crate) fn next_checked(
        &mut self,
        check: &dyn Fn(&[u8]) -> Result<(), FileError>,
    ) -> Result<Option<BackupRecord>, FileError> {
        let format = self.file.format();
        let encoded = match self.next {
            Part::Header => {
                self.next = Part::Records;
                return Ok(Some(What::Header(BackupHeader { format: format.number() }).into()));
            }
            Part::Records => self.file.next_record()?,
            Part::Nothing => return Ok(None),
        };
        if encoded.is_none() {
            self.next = Part::Nothing;
        }
        match (format, encoded) {
            (Format::First, Some(encoded)) => {
                check(&encoded)?;
                let message = BackupRecord::decode(&encoded[..]);
                message.map(Some).map_err(|_| FileError::Corrupt("a record cannot be decoded".to_owned()))
            }
            (Format::First, None) => Ok(None),
            (Format::Second, Some(encoded)) => Ok(Some(What::Encoded(encoded.into()).into())),
            (Format::Second, None) => Ok(Some(
                What::End(BackupEnd { records: self.file.record_count(), ..BackupEnd::default() }).into(),
            )),
        }
    }
}

const UNKNOWN_MESSAGE: &str = "the node has sent a record that this version cannot write to a file; use the node's version of `chronon`";
