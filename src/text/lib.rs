//! Parsing and formatting of times, spans and time zones, decoding of files, escaping of text for
//! terminals, and the text of `--version`.
//!
//! Every flag, variable and key of `chronon` and `chronon-sim` that takes a time or a span is read
//! here. No function reads a clock. `docs/reference/time-syntax.md` lists the accepted forms.

mod encoding;
mod escape;
mod lookalikes;
mod printed;
pub mod rate;
mod span;
#[cfg(test)]
mod tests;
mod time;
mod version;
mod zone;

use std::fmt;

pub use encoding::{Undecodable, decode, read_text};
pub use escape::{escape_block, escape_line, shell_word};
pub use jiff::tz::TimeZone;
pub use lookalikes::toml_lookalike;
pub use span::{Span, format_span, format_span_ms, parse_seconds, parse_span, parse_span_or_number};
pub use time::{Time, format_time_ms, format_time_seconds, is_empty_date};
pub use version::{has_overflow_checks, version_text};
pub use zone::{ZoneTable, check_zone_name, given_zone, zone};

/// A refused time, span or zone. The message gives the value, the cause and the remedy.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Error(String);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escape_line(&self.0))
    }
}

impl std::error::Error for Error {}

/// Trims a time or span and checks its length.
fn bounded(text: &str) -> Result<&str, Error> {
    let text = text.trim();
    if text.len() > TEXT_BYTES_MAX {
        let bytes = text.len();
        return Err(Error(format!("a time or span has at most {TEXT_BYTES_MAX} bytes; this has {bytes}")));
    }
    Ok(text)
}

/// Returns true for a non-empty run of ASCII digits.
fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

const TEXT_BYTES_MAX: usize = 256;
