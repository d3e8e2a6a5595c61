//! Bounds the shape of a JSON body before it is decoded, and finds the field of a decoding error.
//!
//! A short text can decode to many large values, as `[{},{},{}]` does. The scan here needs memory
//! only for the open brackets. It does not validate: `serde_json` does that afterwards.

use std::fmt::Write as _;

use serde::de::DeserializeOwned;

use crate::http::api::problem::{Code, Problem};

/// An object or array that has begun.
struct Open<'a> {
    is_array: bool,
    /// The index of the current element or field.
    index: usize,
    /// The name of the current field, with its escapes.
    key: Option<&'a [u8]>,
    /// True within a payload, which stays text and thus needs no memory for its values.
    is_opaque: bool,
}

/// Checks the limits of a body, and returns the number of values that decoding it will make.
pub(crate) fn measure(json: &[u8]) -> Result<usize, Problem> {
    scan(json).map(|(values, _)| values).map_err(|why| Problem::new(Code::TooLarge, why))
}

/// Returns true if no array or object of the text is nested too deeply for a request.
pub(crate) fn is_shallow(json: &[u8]) -> bool {
    scan_from(json, true).is_ok()
}

/// Decodes a JSON object. An empty body counts as `{}`.
pub(crate) fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Problem> {
    let json = object(json)?;
    serde_json::from_slice(json).map_err(|error| problem(json, &error))
}

/// Returns true if a body has nothing but white space.
pub(crate) fn is_blank(json: &[u8]) -> bool {
    without_mark(json).trim_ascii_start().is_empty()
}

/// Removes the byte-order mark that PowerShell and Notepad write.
fn without_mark(json: &[u8]) -> &[u8] {
    json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json)
}

fn object(json: &[u8]) -> Result<&[u8], Problem> {
    let json = without_mark(json);
    match json.trim_ascii_start().first() {
        None => Ok(b"{}"),
        Some(b'{') => Ok(json),
        Some(_) => Err(Problem::new(
            Code::MalformedJson,
            r#"the body must be a JSON object, as in {"payload": "hello"}"#,
        )),
    }
}

fn problem(json: &[u8], error: &serde_json::Error) -> Problem {
    if !error.is_data() {
        return Problem::new(Code::MalformedJson, format!("the body is not JSON: {error}"));
    }
    let text = error.to_string();
    let why = text.rsplit_once(" at line ").map_or(text.as_str(), |(why, _)| why);
    let lines = json.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let end = lines.map(<[u8]>::len).sum::<usize>() + error.column();
    let mut read = &json[..end.min(json.len())];
    // The decoder has taken the bracket after a value that it converts itself, to see its end.
    let missing = why.strip_prefix("missing field `").and_then(|rest| rest.strip_suffix('`'));
    if missing.is_none() {
        read = read.strip_suffix(b"}").or(read.strip_suffix(b"]")).unwrap_or(read);
    }
    let mut field = path_at_end(read);
    if let Some(name) = missing {
        field = if field.is_empty() { name.to_owned() } else { format!("{field}.{name}") };
    }
    if field.is_empty() { Problem::new(Code::Invalid, why) } else { Problem::invalid(&field, why) }
}

/// Returns the place at which a prefix of a text ends, as in `events[2].at`.
pub(super) fn path_at_end(prefix: &[u8]) -> String {
    let mut path = String::new();
    for open in scan(prefix).map(|(_, open)| open).unwrap_or_default() {
        let written = match open.key {
            _ if open.is_array => write!(path, "[{}]", open.index),
            Some(key) => {
                write!(path, "{}{}", if path.is_empty() { "" } else { "." }, String::from_utf8_lossy(key))
            }
            None => Ok(()),
        };
        written.expect("writing to a string cannot fail");
    }
    path
}

fn scan(json: &[u8]) -> Result<(usize, Vec<Open<'_>>), String> {
    scan_from(json, false)
}

/// Returns the number of values outside payloads, and the brackets that are open at the end.
fn scan_from(json: &[u8], is_payload: bool) -> Result<(usize, Vec<Open<'_>>), String> {
    let mut values = 0;
    let mut open = Vec::<Open<'_>>::new();
    let mut at = 0;
    while let Some(byte) = json.get(at) {
        at += 1;
        match (byte, open.last_mut()) {
            (b'"', inner) => {
                let start = at;
                at = string_end(json, start);
                if let Some(object) = inner.filter(|inner| !inner.is_array && inner.key.is_none()) {
                    object.key = Some(&json[start..at]);
                }
                at += 1;
            }
            (b'{' | b'[', outer) => {
                let is_opaque = outer.map_or(is_payload, |outer| {
                    outer.is_opaque || matches!(outer.key, Some(b"payload" | b"body" | b"result"))
                });
                if open.len() == DEPTH_MAX {
                    return Err(format!(
                        "the body is nested more than {DEPTH_MAX} levels deep; send such a payload as a string"
                    ));
                }
                open.push(Open { is_array: *byte == b'[', index: 0, key: None, is_opaque });
                values += usize::from(!is_opaque);
            }
            (b'}' | b']', _) => drop(open.pop()),
            (b',', Some(inner)) => {
                (inner.index, inner.key) = (inner.index + 1, None);
                values += usize::from(!inner.is_opaque);
                if inner.index >= ELEMENTS_MAX && !inner.is_opaque {
                    return Err(format!(
                        "an array or object outside a payload may have {ELEMENTS_MAX} elements; split the request"
                    ));
                }
            }
            _ => continue,
        }
        if values > VALUES_MAX {
            return Err(format!(
                "the body may have {VALUES_MAX} values outside its payloads; split the request"
            ));
        }
    }
    Ok((values, open))
}

/// Returns the index of the quote that ends a string, or the length of a text that ends first.
fn string_end(json: &[u8], mut at: usize) -> usize {
    while at < json.len() && json[at] != b'"' {
        at += if json[at] == b'\\' { 2 } else { 1 };
    }
    at.min(json.len())
}

pub(super) const DEPTH_MAX: usize = 64;
/// This also bounds the events of a batch.
pub(super) const ELEMENTS_MAX: usize = 10_000;
const VALUES_MAX: usize = 500_000;
