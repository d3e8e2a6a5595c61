//! Values that are stored in a field of version 0.1.0, which had none of their own for them.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::model::{EndpointSecrets, PartitionName, Retention};

impl Retention {
    /// Reads a topic's `kept_max`.
    pub const fn decode(kept_max: u64) -> Self {
        if kept_max == LOG_KEPT_MAX { Self::Log } else { Self::Queue(kept_max) }
    }

    /// Returns the value for a topic's `kept_max`.
    pub const fn encode(self) -> u64 {
        match self {
            Self::Queue(kept_max) => kept_max,
            Self::Log => LOG_KEPT_MAX,
        }
    }
}

impl<'a> PartitionName<'a> {
    /// Reads the `topic` of a command, a query or an answer.
    pub fn decode(name: &'a str) -> Self {
        if let Some((topic, position)) = name.rsplit_once(POSITION_MARK)
            && let Ok(position) = position.parse()
        {
            return Self { topic, position: Some(position) };
        }
        Self { topic: name, position: None }
    }

    /// Returns the value for the `topic` of a command or a query.
    pub fn encode(self) -> String {
        match self.position {
            Some(position) => format!("{}{POSITION_MARK}{position}", self.topic),
            None => self.topic.into(),
        }
    }

    /// Returns the part of a topic's name that would make the names of its partitions ambiguous.
    pub fn reserved_in(topic: &str) -> Option<&'static str> {
        topic.contains(POSITION_MARK).then_some(POSITION_MARK)
    }
}

impl<'a> EndpointSecrets<'a> {
    /// Reads the `secrets` of an endpoint in the catalog or in a backup.
    pub fn decode(entries: &'a [String]) -> Self {
        let mut secrets = Self::default();
        for entry in entries {
            match decode_header(entry) {
                Some(header) => secrets.headers.push(header),
                None => secrets.signing.push(entry),
            }
        }
        secrets
    }

    /// Returns the value for an endpoint's `secrets`.
    pub fn encode(&self) -> Vec<String> {
        let headers = self.headers.iter().map(|(name, value)| encode_header(name, value));
        self.signing.iter().copied().map(String::from).chain(headers).collect()
    }
}

/// Removes the position from a partition's name, and returns it. [`fold_position`] restores the same text.
pub(crate) fn lift_position(name: &mut String) -> Option<u32> {
    let decoded = PartitionName::decode(name);
    let position = decoded.position.filter(|_| decoded.encode() == *name)?;
    let topic_bytes = decoded.topic.len();
    name.truncate(topic_bytes);
    Some(position)
}

pub(crate) fn fold_position(topic: &mut String, position: u32) {
    *topic = PartitionName { topic, position: Some(position) }.encode();
}

/// Removes the headers from the end of an endpoint's `secrets`, and returns them in their order.
pub(crate) fn lift_headers(entries: &mut Vec<String>) -> Vec<(String, String)> {
    let mut headers = Vec::new();
    while let Some((name, value)) = entries.last().and_then(|entry| decode_header(entry)) {
        headers.push((name.into(), value.into()));
        entries.pop();
    }
    headers.reverse();
    headers
}

pub(crate) fn encode_header(name: &str, value: &str) -> String {
    format!("{HEADER_PREFIX}{name}:{value}")
}

pub(crate) fn decode_header(entry: &str) -> Option<(&str, &str)> {
    entry.strip_prefix(HEADER_PREFIX)?.split_once(':')
}

/// The highest integer that JSON readers keep exactly.
pub(crate) const LOG_KEPT_MAX: u64 = (1 << 53) - 1;
const POSITION_MARK: &str = "\0partition-";
/// No signing secret has a colon.
const HEADER_PREFIX: &str = "header:";
