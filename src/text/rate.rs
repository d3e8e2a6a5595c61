//! Rates: `10/m`, `10/1m`, `5/30s`.

use std::time::Duration;

use crate::{Error, format_span, is_digits, parse_span};

/// Reads a count and its period. A period of one unit may leave out the number, as in `10/s`.
///
/// # Errors
/// The text is no rate, or its count or its period is zero.
pub fn parse(text: &str) -> Result<(u32, Duration), Error> {
    let text = text.trim();
    if text.len() > RATE_BYTES_MAX {
        return Err(Error(format!("a rate has at most {RATE_BYTES_MAX} bytes; this has {}", text.len())));
    }
    let refuse = |cause: &str| {
        Error(format!("`{text}` is not a rate: {cause}; write a count and a period, as in 10/m or 5/30s"))
    };
    let (count, period) = text.split_once('/').ok_or_else(|| refuse("it has no period"))?;
    let count = count.trim();
    let period = period.trim();
    if !is_digits(count) {
        return Err(refuse("its count is no whole number"));
    }
    let count: u32 = count.parse().map_err(|_| refuse("its count is too large"))?;
    let is_bare_unit = period.chars().all(char::is_alphabetic);
    let period = if is_bare_unit { parse_span(&format!("1{period}")) } else { parse_span(period) };
    let period = period.map_err(|_| refuse("its period is no span of fixed length"))?;
    if count == 0 || period.is_zero() {
        return Err(refuse("its count and its period must be above zero"));
    }
    Ok((count, period))
}

/// Formats a rate exactly, as in `10/1m` or `5/1m30s`. [`parse`] reads the result.
pub fn show(count: u32, period: Duration) -> String {
    format!("{count}/{}", format_span(period).replace(' ', ""))
}

const RATE_BYTES_MAX: usize = 128;
