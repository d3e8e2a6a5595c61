//! Decodes the parameters of a path, such as `topic` in `/v1/topics/{topic}`.
//!
//! A path is matched before it is decoded, so a parameter may hold `%2F`.

use percent_encoding::percent_decode_str;

use crate::http::api::problem::Problem;

/// Returns the names of a template's parameters.
pub(crate) fn names(template: &str) -> impl Iterator<Item = &str> {
    template.split('/').filter_map(|part| part.strip_circumfix('{', '}'))
}

/// Decodes the segment that the parameter `name` has matched.
pub(crate) fn parameter(name: &str, segment: &str) -> Result<String, Problem> {
    match segment {
        // Clients remove the segments `.` and `..` from a URL, even if they are percent-encoded.
        "=." | "=.." => Ok(segment[1..].to_owned()),
        _ => unescape(segment).map_err(|reason| Problem::invalid(name, reason)),
    }
}

/// Encodes the slashes of an event's id again, after a proxy has decoded them. Returns `None` for the
/// path of anything else.
pub(crate) fn escape_event_id(path: &str) -> Option<String> {
    let (topic, rest) = path.strip_prefix("/v1/topics/")?.split_once('/')?;
    let rest = rest.strip_prefix("events/").filter(|rest| !rest.split('/').any(str::is_empty))?;
    let id = rest.strip_suffix("/watch").or(rest.strip_suffix("/outcome")).unwrap_or(rest);
    let action = &rest[id.len()..];
    Some(format!("/v1/topics/{topic}/events/{}{action}", id.replace('/', "%2F")))
}

/// Decodes percent-encoded UTF-8.
pub(super) fn unescape(text: &str) -> Result<String, &'static str> {
    let is_escape =
        |rest: &str| rest.as_bytes().get(..2).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit));
    if !text.split('%').skip(1).all(is_escape) {
        return Err("a `%` must be followed by two hexadecimal digits; write the character itself as %25");
    }
    percent_decode_str(text).decode_utf8().map(Into::into).map_err(|_| "it is not percent-encoded UTF-8")
}
