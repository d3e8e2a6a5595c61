//! Custom HTTP headers of webhook requests. Their values are secrets.

use std::collections::BTreeSet;
use std::fmt;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_db::catalog::{HEADERS_BYTES_MAX, HEADERS_MAX};

use super::error::Refused;
use crate::validate::Field;

/// A custom header. `Debug` hides its value.
#[derive(Clone, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Header {
    pub name: String,
    pub value: String,
}

impl Header {
    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), value: value.into() }
    }

    /// Validates the headers of one request. An error quotes no value, and no invalid name, which
    /// may be a misplaced value.
    pub(crate) fn check_all(headers: &[Self]) -> Result<(), Refused> {
        let refuse = |why: String| Err(Refused::invalid_field(Field::Headers, why));
        if headers.len() > HEADERS_MAX {
            return refuse(format!("there are {} headers; the limit is {HEADERS_MAX}", headers.len()));
        }
        let bytes: usize = headers.iter().map(|header| header.name.len() + header.value.len()).sum();
        if bytes > HEADERS_BYTES_MAX {
            return refuse(format!("the headers have {bytes} bytes; the limit is {HEADERS_BYTES_MAX}"));
        }
        let mut seen = BTreeSet::new();
        for (number, Self { name, value }) in (1..).zip(headers) {
            let lower = name.to_ascii_lowercase();
            if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_token_byte) {
                return refuse(format!(
                    "the name of header {number} must have 1 to {NAME_BYTES_MAX} letters, digits or signs such as - and _"
                ));
            }
            if RESERVED.contains(&lower.as_str()) || RESERVED_PREFIXES.iter().any(|of| lower.starts_with(of))
            {
                return refuse(format!("header {name} is set by Chronon or by the connection; leave it out"));
            }
            if !value.bytes().all(|byte| matches!(byte, b' '..=b'~')) || value.trim() != value {
                return refuse(format!(
                    "the value of header {name} must be printable ASCII, without line breaks or blanks at its ends"
                ));
            }
            if !seen.insert(lower) {
                return refuse(format!("header {name} is given twice; join its values with commas"));
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Header {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: (hidden)", self.name)
    }
}

/// See RFC 9110, 5.6.2.
fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

const NAME_BYTES_MAX: usize = 128;
/// The hop-by-hop and framing headers, and then Chronon's own.
const RESERVED: [&str; 17] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "fencing-token",
    "idempotency-key",
    "traceparent",
    "tracestate",
    "user-agent",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];
const RESERVED_PREFIXES: [&str; 2] = ["chronon-", "proxy-"];

#[cfg(test)]
mod tests {
    use super::Header;

    #[test]
    fn a_header_cannot_add_a_line_or_replace_a_reserved_one_and_no_error_quotes_its_value() {
        let fine = [Header::new("Authorization", "Bearer s3cret"), Header::new("Content-Type", "text/plain")];
        assert_eq!(Header::check_all(&fine), Ok(()));
        assert!(!format!("{fine:?}").contains("s3cret"));
        let names = [
            "",
            "A B",
            "A: s3cret",
            "A\r\nB",
            "HOST",
            "Chronon-Due",
            "Proxy-Authorization",
            "Idempotency-Key",
        ];
        let values = ["s3cret\r\nB: c", "s3cret\n", " s3cret", "s3cret\0", "s3crët"];
        let mut bad: Vec<Vec<Header>> = names.iter().map(|name| vec![Header::new(*name, "s3cret")]).collect();
        bad.extend(values.iter().map(|value| vec![Header::new("A", *value)]));
        bad.push(vec![Header::new("a", "s3cret"), Header::new("A", "s3cret")]);
        bad.push((0..17).map(|number| Header::new(format!("A{number}"), "s3cret")).collect());
        bad.push(vec![Header::new("A", "s3cret".repeat(1400))]);
        for headers in bad {
            let why = Header::check_all(&headers).unwrap_err().to_string();
            assert!(!why.contains("s3cr"), "{why}");
        }
    }
}
