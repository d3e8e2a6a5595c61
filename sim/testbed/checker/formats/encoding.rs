//! Decodes the bytes of a history file, which may have any line ends.

use std::borrow::Cow;

use super::record::FILE_BYTES_MAX;
use crate::checker::history::ReadError;

/// Returns the text of `file` without a byte order mark.
pub(super) fn decode(file: &[u8]) -> Result<Cow<'_, str>, ReadError> {
    if file.len() > FILE_BYTES_MAX {
        let what = format!("the file is larger than {} GiB; split it by key", FILE_BYTES_MAX >> 30);
        return Err(at_start(what));
    }
    if let Some((_, kind, remedy)) = BINARY.iter().find(|(magic, ..)| file.starts_with(magic)) {
        return Err(at_start(format!("this is {kind}; {remedy}")));
    }
    let text = chronon_text::decode(file).map_err(|error| ReadError {
        line: error.line,
        column: error.column,
        what: error.reason.to_owned(),
    })?;
    let has_bare_returns = text.split('\r').skip(1).any(|rest| !rest.starts_with('\n'));
    Ok(if has_bare_returns && !text.trim_end().contains('\n') {
        text.replace('\r', "\n").into()
    } else {
        text
    })
}

fn at_start(what: String) -> ReadError {
    ReadError { line: 1, column: 1, what }
}

/// The first bytes, the name and the remedy of files that are mistaken for histories.
const BINARY: [(&[u8], &str, &str); 4] = [
    (b"\x1f\x8b", "a gzip file", "decompress it, or pipe it to `check -`"),
    (b"\x28\xb5\x2f\xfd", "a Zstandard file", "decompress it, or pipe it to `check -`"),
    (b"PK\x03\x04", "a zip archive", "unpack it"),
    (b"JEPSEN", "Jepsen's binary test file", "use the history.edn beside it"),
];
