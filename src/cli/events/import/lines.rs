//! Splits the input into lines of a bounded length. A line ends with LF, CR LF or CR.

use std::io::{BufRead as _, BufReader, Read};

use anyhow::ensure;

use super::encoding::{self, BUFFER_BYTES, Decoded, Encoding};

pub(super) struct Lines {
    input: BufReader<Box<dyn Read>>,
    is_converted: bool,
    number: u64,
}

pub(super) struct Line {
    /// The first line is 1.
    pub number: u64,
    /// The text, with its line ending.
    pub text: String,
    /// False if `text` has replacements for invalid bytes.
    pub is_valid: bool,
}

impl Lines {
    pub(super) fn new(input: Box<dyn Read>, given: Option<Encoding>) -> anyhow::Result<Self> {
        let Decoded { input, is_converted } = encoding::decode(input, given)?;
        Ok(Self { input: BufReader::with_capacity(BUFFER_BYTES, input), is_converted, number: 0 })
    }

    pub(super) fn next(&mut self) -> anyhow::Result<Option<Line>> {
        let mut bytes = Vec::new();
        self.number += 1;
        loop {
            let buffer = self.input.fill_buf()?;
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let length = end.map_or(buffer.len(), |end| end + 1);
            ensure!(
                bytes.len() + length <= ROW_BYTES_MAX,
                "line {} has more than {ROW_BYTES_MAX} bytes, the limit of a row",
                self.number
            );
            bytes.extend_from_slice(&buffer[..length]);
            self.input.consume(length);
            if end.is_some() || length == 0 {
                break;
            }
        }
        if bytes.ends_with(b"\r") && self.input.fill_buf()?.starts_with(b"\n") {
            bytes.push(b'\n');
            self.input.consume(1);
        }
        if bytes.ends_with(&[DOS_END_OF_FILE]) {
            bytes.pop();
        }
        let (text, is_valid) = match String::from_utf8(bytes) {
            Ok(text) if self.is_converted && text.contains(char::REPLACEMENT_CHARACTER) => (text, false),
            Ok(text) => (text, true),
            Err(error) => (String::from_utf8_lossy(error.as_bytes()).into_owned(), false),
        };
        Ok((!text.is_empty()).then_some(Line { number: self.number, text, is_valid }))
    }

    /// Returns the next line that is not blank.
    pub(super) fn next_filled(&mut self) -> anyhow::Result<Option<Line>> {
        loop {
            match self.next()? {
                Some(line) if line.text.trim().is_empty() => {}
                line => return Ok(line),
            }
        }
    }

    /// Returns true if the next line needs another read of the input.
    pub(super) fn is_drained(&self) -> bool {
        self.input.buffer().trim_ascii_start().is_empty()
    }
}

/// Room for the longest payload in base64.
pub(super) const ROW_BYTES_MAX: usize = 8 << 20;
pub(super) const NOT_UNICODE: &str =
    "the text is not valid UTF-8 or UTF-16; save the file as CSV UTF-8, or give --encoding windows-1252";
const DOS_END_OF_FILE: u8 = 0x1a;
