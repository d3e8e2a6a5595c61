//! Decoders for a single family of commands or queries.

use crate::catalog::LayoutCommand;
use crate::catalog::access::AccessCommand;
use crate::codec::{self, CodecError};
use crate::coordinator::CoordinatorCommand;
use crate::events::internal::Command;
use crate::events::{ExtendedCommand, LogCommand};
use crate::format::tags;
use crate::model::Form;
use crate::placement::{MapQuery, PlacementCommand};

impl ExtendedCommand {
    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        match tagged(body) {
            Some(Command::Extended(command)) => Some(Ok(command)),
            _ => tags::strip(body, tags::EXTENDED).map(codec::decode),
        }
    }
}

impl LogCommand {
    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        match tagged(body) {
            Some(Command::Log(command)) => Some(Ok(command)),
            _ => tags::strip(body, tags::LOG).map(codec::decode),
        }
    }
}

impl AccessCommand {
    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        tags::strip(body, tags::ACCESS).map(codec::decode)
    }
}

impl LayoutCommand {
    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        tags::strip(body, tags::LAYOUT).map(codec::decode)
    }
}

impl CoordinatorCommand {
    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        tags::strip(body, tags::COORDINATOR).map(codec::decode)
    }
}

impl PlacementCommand {
    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        tags::strip(body, tags::PLACEMENT).map(codec::decode)
    }
}

impl MapQuery {
    /// Reverses [`Self::key`]. Returns `None` for the key of another query.
    pub fn read(key: &[u8]) -> Option<Self> {
        codec::decode(key.strip_prefix(&[tags::PLACEMENT_QUERY])?).ok()
    }
}

/// Decodes a valid command of the event database, if it has the tagged form.
fn tagged(body: &[u8]) -> Option<Command<'_>> {
    match Form::of(body) {
        Form::Folded => None,
        Form::Tagged => Command::decode(body).ok(),
    }
}
