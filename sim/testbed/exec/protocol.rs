//! The lines of Maelstrom's protocol, and the messages that the simulator adds to it.
//!
//! A body stays the text that its sender printed, so the order of its fields and the precision of
//! its numbers survive the network.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::error::NodeError;
use crate::process::Now;

/// The address of the simulator.
pub(super) const SIMULATOR: &str = "sim";

#[derive(Clone, Debug)]
pub(super) struct Message {
    /// The sender. A node that forwards a request keeps the client's name here.
    pub(super) src: String,
    pub(super) dest: String,
    /// The text of a JSON object.
    body: Arc<str>,
}

/// A line that a node printed.
#[derive(Debug)]
pub(super) enum Output {
    Message(Message),
    Control(Control),
}

/// The body of a message to the simulator.
#[derive(Debug, Deserialize, Serialize)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Control {
    /// Ends a step.
    Idle {
        deadline_us: Option<u64>,
        state: Option<String>,
    },
    /// Writes `data`, which is in Base64.
    Write {
        offset: u64,
        data: String,
    },
    Sync {
        msg_id: u64,
    },
    /// From the preloaded library: the program tried to start a thread.
    Thread,
    /// From the supervisor: the program has ended.
    Exited {
        status: String,
    },
    /// From the supervisor: the program could not start.
    NotStarted {
        cause: String,
    },
}

#[derive(Deserialize)]
struct Envelope<'a> {
    src: String,
    dest: String,
    #[serde(borrow)]
    body: &'a RawValue,
}

impl Output {
    /// Parses a line, or returns `None` if it is blank.
    pub(super) fn parse(line: &[u8]) -> Result<Option<Self>, NodeError> {
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line).trim_ascii();
        if line.is_empty() {
            return Ok(None);
        }
        let refusal = |cause: &dyn fmt::Display| {
            let line = excerpt(&String::from_utf8_lossy(line));
            NodeError::Protocol(format!(
                "it printed `{line}`, which is not a message: {cause}; print one JSON object with src, dest \
                 and body on each line, and log to standard error"
            ))
        };
        if !line.starts_with(b"{") {
            return Err(refusal(&"it does not start with `{`"));
        }
        let Envelope { src, dest, body } = serde_json::from_slice(line).map_err(|error| refusal(&error))?;
        if !body.get().starts_with('{') {
            return Err(refusal(&"its body is not an object"));
        }
        let message = Message { src, dest, body: body.get().into() };
        if message.dest == SIMULATOR {
            return Ok(Some(Self::Control(message.decode()?)));
        }
        Ok(Some(Self::Message(message)))
    }
}

impl Message {
    pub(super) fn new(src: &str, dest: &str, body: &Json) -> Self {
        assert!(body.is_object(), "a body is an object");
        Self { src: src.to_owned(), dest: dest.to_owned(), body: body.to_string().into() }
    }

    /// Returns the line for the receiver. In the stepped mode it carries the time.
    pub(super) fn to_line(&self, now: Option<Now>) -> String {
        let clocks = now.map_or_else(String::new, |now| {
            format!(r#","now_us":{},"wall_us":{}"#, now.monotonic.as_micros(), now.wall.as_micros())
        });
        format!(
            "{{\"src\":{},\"dest\":{}{clocks},\"body\":{}}}\n",
            json!(self.src),
            json!(self.dest),
            self.body
        )
    }

    pub(super) fn decode<T: DeserializeOwned>(&self) -> Result<T, NodeError> {
        serde_json::from_str(&self.body).map_err(|error| self.invalid(&error.to_string()))
    }

    /// Returns the text of a field of the body.
    pub(super) fn field(&self, name: &str) -> Result<&str, NodeError> {
        let field = self.fields().ok().and_then(|mut fields| fields.remove(name));
        field.map(RawValue::get).ok_or_else(|| self.invalid(&format!("missing field `{name}`")))
    }

    /// Returns the error for a message that breaks the protocol.
    pub(super) fn invalid(&self, cause: &str) -> NodeError {
        NodeError::Protocol(format!("it sent {} to `{}`: {cause}", excerpt(&self.body), excerpt(&self.dest)))
    }

    /// Describes the body, starting with its type.
    pub(super) fn describe(&self) -> String {
        // A name with half of a surrogate pair is valid JSON, but not a Rust string.
        let Ok(mut fields) = self.fields() else { return self.body.to_string() };
        let mut text =
            fields.remove("type").map_or("message", |kind| kind.get().trim_matches('"')).to_owned();
        for (name, value) in fields {
            write!(text, " {name}={value}").expect("a string takes any text");
        }
        text
    }

    fn fields(&self) -> serde_json::Result<BTreeMap<String, &RawValue>> {
        serde_json::from_str(&self.body)
    }
}

/// Returns the number in an address such as `n3`.
pub(super) fn number_in(address: &str, prefix: char) -> Option<u64> {
    let digits = address.strip_prefix(prefix)?;
    digits.parse().ok().filter(|number: &u64| number.to_string() == digits)
}

/// Maelstrom counts its nodes from `n0`, and programs rely on that.
pub(super) fn node_name(id: u64) -> String {
    format!("n{}", id - 1)
}

fn excerpt(text: &str) -> String {
    let end = text.floor_char_boundary(EXCERPT_BYTES_MAX);
    format!("{}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

const EXCERPT_BYTES_MAX: usize = 200;

pub(super) const KEY_DOES_NOT_EXIST: i64 = 20;
pub(super) const PRECONDITION_FAILED: i64 = 22;
/// The errors which promise that a request has not taken effect and never will.
pub(super) const DEFINITE_ERRORS: [(i64, &str); 9] = [
    (1, "node-not-found"),
    (10, "not-supported"),
    (11, "temporarily-unavailable"),
    (12, "malformed-request"),
    (14, "abort"),
    (KEY_DOES_NOT_EXIST, "key-does-not-exist"),
    (21, "key-already-exists"),
    (PRECONDITION_FAILED, "precondition-failed"),
    (30, "txn-conflict"),
];
