//! Decodes the bytes of a history file: UTF-8 or UTF-16, with any line ends.

use std::borrow::Cow;

use super::record::{FILE_BYTES_MAX, Flaw};
use crate::checker::history::ReadError;

/// Returns the text of `file` without a byte order mark.
pub(super) fn decode(file: &[u8]) -> Result<Cow<'_, str>, ReadError> {
    if file.len() > FILE_BYTES_MAX {
        let what = format!("the file is larger than {} GiB; split it by key", FILE_BYTES_MAX >> 30);
        return Err(after("", what));
    }
    if let Some((_, kind, remedy)) = BINARY.iter().find(|(magic, ..)| file.starts_with(magic)) {
        return Err(after("", format!("this is {kind}; {remedy}")));
    }
    // Every format starts with an ASCII character, so a zero byte reveals UTF-16 without a mark.
    let text = match file {
        [0xff, 0xfe, rest @ ..] => Cow::Owned(utf16(rest, u16::from_le_bytes)?),
        [0xfe, 0xff, rest @ ..] => Cow::Owned(utf16(rest, u16::from_be_bytes)?),
        [1..=0x7f, 0, ..] => Cow::Owned(utf16(file, u16::from_le_bytes)?),
        [0, 1..=0x7f, ..] => Cow::Owned(utf16(file, u16::from_be_bytes)?),
        _ => Cow::Borrowed(utf8(file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file))?),
    };
    let has_bare_returns = text.split('\r').skip(1).any(|rest| !rest.starts_with('\n'));
    Ok(if has_bare_returns && !text.trim_end().contains('\n') {
        text.replace('\r', "\n").into()
    } else {
        text
    })
}

fn utf8(bytes: &[u8]) -> Result<&str, ReadError> {
    str::from_utf8(bytes).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let what = format!("the byte {:#04x} is not UTF-8; save the file as UTF-8", rest[0]);
        after(&String::from_utf8_lossy(valid), what)
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, ReadError> {
    let (units, odd) = bytes.as_chunks();
    let invalid = |text: &str| after(text, "the text is not valid UTF-16; save the file as UTF-8".to_owned());
    let mut text = String::with_capacity(units.len());
    for c in char::decode_utf16(units.iter().copied().map(unit)) {
        text.push(c.map_err(|_| invalid(&text))?);
    }
    if odd.is_empty() { Ok(text) } else { Err(invalid(&text)) }
}

/// Returns an error at the end of `valid`.
fn after(valid: &str, what: String) -> ReadError {
    Flaw::new(valid.len(), what).located(valid)
}

/// The first bytes, the name and the remedy of files that are mistaken for histories.
const BINARY: [(&[u8], &str, &str); 6] = [
    (b"\x1f\x8b", "a gzip file", "decompress it, or pipe it to `check -`"),
    (b"\x28\xb5\x2f\xfd", "a Zstandard file", "decompress it, or pipe it to `check -`"),
    (b"PK\x03\x04", "a zip archive", "unpack it"),
    (b"JEPSEN", "Jepsen's binary test file", "use the history.edn beside it"),
    (b"\xff\xfe\0\0", "UTF-32", "save the file as UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32", "save the file as UTF-8"),
];
