//! Splits the bytes of a file into records.

use chronon_core::codec;

use super::frame::{FRAME_BYTES_MAX, FRAME_HEADER_BYTES, MAGIC, VERSION, body_bytes, frame_header};
use super::record::Record;

/// An incremental decoder of one file. It buffers only the bytes that it is given, and decodes a
/// frame only after both of its checksums have passed.
#[derive(Debug, Default)]
pub struct Decoder {
    buffer: Vec<u8>,
    /// The position of `buffer` in the file.
    offset: usize,
    /// The position in `buffer` of the next record, or of the next frame.
    at: usize,
    /// The end in `buffer` of the verified frame.
    frame_end: usize,
    frames: u64,
}

/// The reason why a file cannot be read any further.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FormatError {
    #[error("it is not a Chronon recording; give a directory or a file that `serve --record` wrote")]
    Foreign,
    #[error(
        "it has recording format {found}, and this build reads format {VERSION}; replay it with the build \
         that recorded it"
    )]
    Version { found: u32 },
    #[error("the frame at byte {offset} is corrupt; copy the file again, or truncate it to {offset} bytes")]
    Corrupt { offset: usize },
    #[error(
        "the record at byte {offset} cannot be decoded ({cause}); replay it with the build that recorded it"
    )]
    Undecodable { offset: usize, cause: String },
}

impl Decoder {
    /// Appends the next bytes of the file.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.at);
        (self.offset, self.frame_end, self.at) = (self.offset + self.at, self.frame_end - self.at, 0);
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next record, or `None` if that needs more bytes.
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn next_record(&mut self) -> Result<Option<Record>, FormatError> {
        if self.offset + self.at == 0 && !self.take_preamble()? {
            return Ok(None);
        }
        while self.at == self.frame_end {
            if !self.open_frame()? {
                return Ok(None);
            }
        }
        let offset = self.offset + self.at;
        let mut rest = &self.buffer[self.at..self.frame_end];
        let record = codec::take_within::<Record, FRAME_BYTES_MAX>(&mut rest)
            .map_err(|error| FormatError::Undecodable { offset, cause: error.to_string() })?;
        self.at = self.frame_end - rest.len();
        Ok(Some(record))
    }

    /// Returns the number of bytes that are not decoded. At the end of a file, they are its torn
    /// tail.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len() - self.at
    }

    fn take_preamble(&mut self) -> Result<bool, FormatError> {
        let (magic, rest) = self.buffer.split_at(self.buffer.len().min(MAGIC.len()));
        if !MAGIC.starts_with(magic) {
            return Err(FormatError::Foreign);
        }
        let Some(version) = rest.first_chunk() else { return Ok(false) };
        let found = u32::from_le_bytes(*version);
        if found != VERSION {
            return Err(FormatError::Version { found });
        }
        self.at = MAGIC.len() + version.len();
        self.frame_end = self.at;
        Ok(true)
    }

    /// Verifies the next frame. Returns false if it is incomplete.
    fn open_frame(&mut self) -> Result<bool, FormatError> {
        let corrupt = FormatError::Corrupt { offset: self.offset + self.at };
        let Some((header, rest)) = self.buffer[self.at..].split_first_chunk() else { return Ok(false) };
        let Some(length) = body_bytes(self.frames, header) else { return Err(corrupt) };
        let Some(body) = rest.get(..length) else { return Ok(false) };
        if frame_header(self.frames, body) != *header {
            return Err(corrupt);
        }
        self.frames += 1;
        self.at += FRAME_HEADER_BYTES;
        self.frame_end = self.at + length;
        Ok(true)
    }
}
