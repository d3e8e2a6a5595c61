//! Values whose bytes are those of a field of version 0.1.0, which had none of their own for them.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::model::{EndpointSecrets, PartitionName, Retention};
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{Decode, Decoder, Encode, Encoder, impl_borrow_decode};

impl Retention {
    /// Reads the number that a backup or a client has for a topic's `kept_max`.
    pub const fn of_number(kept_max: u64) -> Self {
        if kept_max == LOG_KEPT_MAX { Self::Log } else { Self::Queue(kept_max) }
    }

    /// Reverses [`Self::of_number`].
    pub const fn number(self) -> u64 {
        match self {
            Self::Queue(kept_max) => kept_max,
            Self::Log => LOG_KEPT_MAX,
        }
    }
}

impl Encode for Retention {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.number().encode(encoder)
    }
}

impl<C> Decode<C> for Retention {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        u64::decode(decoder).map(Self::of_number)
    }
}

impl_borrow_decode!(Retention);

impl PartitionName {
    /// Returns the part of a topic's name that would make the names of its partitions ambiguous.
    pub fn reserved_in(topic: &str) -> Option<&'static str> {
        topic.contains(POSITION_MARK).then_some(POSITION_MARK)
    }

    /// Returns the bytes that count against the limit of a name.
    pub fn stored_bytes(&self) -> usize {
        self.text().len()
    }

    pub(crate) fn of_text(mut text: String) -> Self {
        let marked = text.rsplit_once(POSITION_MARK).and_then(|(topic, digits)| {
            let position: u32 = digits.parse().ok()?;
            // Any other spelling of a number is a part of the topic.
            (format!("{position}") == digits).then_some((topic.len(), position))
        });
        let Some((topic_bytes, position)) = marked else { return Self { topic: text, position: None } };
        text.truncate(topic_bytes);
        Self { topic: text, position: Some(position) }
    }

    pub(crate) fn text(&self) -> String {
        match self.position {
            Some(position) => format!("{}{POSITION_MARK}{position}", self.topic),
            None => self.topic.clone(),
        }
    }
}

impl Encode for PartitionName {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match self.position {
            Some(_) => self.text().encode(encoder),
            None => self.topic.encode(encoder),
        }
    }
}

impl<C> Decode<C> for PartitionName {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        String::decode(decoder).map(Self::of_text)
    }
}

impl_borrow_decode!(PartitionName);

impl EndpointSecrets {
    /// Reads one list of secrets, which ends with the headers.
    pub fn of_entries(mut signing: Vec<String>) -> Self {
        let mut headers = Vec::new();
        while let Some((name, value)) = signing.last().and_then(|entry| header_in(entry)) {
            headers.push((name.into(), value.into()));
            signing.pop();
        }
        headers.reverse();
        Self { signing, headers }
    }

    /// Reverses [`Self::of_entries`].
    pub fn entries(&self) -> Vec<String> {
        let headers = self.headers.iter().map(|(name, value)| format!("{HEADER_PREFIX}{name}:{value}"));
        self.signing.iter().cloned().chain(headers).collect()
    }
}

impl Encode for EndpointSecrets {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.entries().encode(encoder)
    }
}

impl<C> Decode<C> for EndpointSecrets {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Vec::decode(decoder).map(Self::of_entries)
    }
}

impl_borrow_decode!(EndpointSecrets);

fn header_in(entry: &str) -> Option<(&str, &str)> {
    entry.strip_prefix(HEADER_PREFIX)?.split_once(':')
}

/// The highest integer that JSON readers keep exactly.
pub(crate) const LOG_KEPT_MAX: u64 = (1 << 53) - 1;
const POSITION_MARK: &str = "\0partition-";
/// No signing secret has a colon.
const HEADER_PREFIX: &str = "header:";
