//! Turns the bytes of a file into text. It is UTF-8, unless a byte order mark says UTF-16.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;
use std::{error, fmt};

/// The first place at which bytes are not text. It quotes nothing, because a file may hold a secret.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Undecodable {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// The cause and the remedy.
    pub reason: &'static str,
}

/// Returns the text of `bytes`, without its byte order mark.
///
/// # Errors
/// They are in another encoding, or damaged.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Undecodable> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // Such files can be valid UTF-8, and a parser would then complain of their syntax.
    if let [0, 1..=u8::MAX, ..] | [1..=u8::MAX, 0, ..] = text.as_bytes() {
        return Err(Undecodable { line: 1, column: 1, reason: WIDE });
    }
    if !is_malformed {
        return Ok(text);
    }
    let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
    Err(Undecodable {
        line: valid.split('\n').count(),
        column: valid.chars().rev().take_while(|letter| *letter != '\n').count() + 1,
        reason: if encoding == encoding_rs::UTF_8 { NOT_UTF_8 } else { NOT_UTF_16 },
    })
}

/// Reads and [decodes](decode) a file, a pipe or a device. `bytes_max` is a multiple of 1,024.
///
/// # Errors
/// [`ErrorKind::InvalidData`] if it is longer or is no text, and any error of the file.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        let limit = match bytes_max >> 20 {
            0 => format!("{} KiB", bytes_max >> 10),
            mebibytes => format!("{mebibytes} MiB"),
        };
        let message = format!("it exceeds the limit of {limit}; check that it is the right file");
        return Err(io::Error::new(ErrorKind::InvalidData, message));
    }
    Ok(decode(&bytes)?.into_owned())
}

impl fmt::Display for Undecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}: {}", self.line, self.column, self.reason)
    }
}

impl error::Error for Undecodable {}

impl From<Undecodable> for io::Error {
    fn from(error: Undecodable) -> Self {
        Self::new(ErrorKind::InvalidData, error)
    }
}

const NOT_UTF_8: &str = "the text is not UTF-8, but perhaps Windows-1252; save the file as UTF-8";
const NOT_UTF_16: &str = "the text is not valid UTF-16; save the file as UTF-8";
const WIDE: &str = "the text looks like UTF-16 without a byte order mark, or UTF-32; save the file as UTF-8";
