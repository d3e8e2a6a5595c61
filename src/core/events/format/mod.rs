//! The log form of the event database's commands.

mod published;

use alloc::vec::Vec;

use crate::codec::{self, CodecError};
use crate::events::api::log_command::LogCommand;
use crate::events::fates::ExtendedCommand;
use crate::events::model::Command;
use crate::format::tags;
pub use published::PublishedEvents;

impl<'a> Command<'a> {
    /// Decodes a command's body.
    ///
    /// # Errors
    /// [`CodecError`] if the body is malformed.
    pub fn decode(body: &'a [u8]) -> Result<Self, CodecError> {
        match tags::split(body) {
            Some((tags::PUBLISH, rest)) => codec::decode_in_place(rest).map(Self::Publish),
            Some((tags::EXTENDED, rest)) => codec::decode(rest).map(Self::Extended),
            Some((tags::LOG, rest)) => codec::decode(rest).map(Self::Log),
            _ => codec::decode(body).map(Self::Base),
        }
    }

    /// Decodes a valid [`Command::Log`], and spends no work on any other body.
    pub fn decode_log(body: &[u8]) -> Option<LogCommand> {
        codec::decode(tags::strip(body, tags::LOG)?).ok()
    }
}

impl ExtendedCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::EXTENDED, self))
    }
}

impl LogCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::LOG, self))
    }
}
