//! The log form of the catalog's commands.

mod tagged;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;

use super::access::AccessCommand;
use super::change::TopicChange;
use super::endpoint::Endpoint;
use super::layout::LayoutCommand;
use super::model::Command;
use crate::coordinator::CoordinatorCommand;
use crate::format::tags;
use crate::model::{EndpointSecrets, Feature};
use crate::placement::PlacementCommand;
use chronon_core::codec::{self, CodecError};
use chronon_core::kernel::Schema;

impl Command {
    pub(super) fn decode(body: &[u8]) -> Result<Self, CodecError> {
        match tags::split(body) {
            Some((tags::ACCESS, rest)) => codec::decode(rest).map(Self::Access),
            Some((tags::COORDINATOR, rest)) => codec::decode(rest).map(Self::Coordinator),
            Some((tags::TOPIC_CHANGE, rest)) => TopicChange::decode(rest).map(Self::Change),
            Some((tags::LAYOUT, rest)) => codec::decode(rest).map(Self::Layout),
            Some((tags::PLACEMENT, rest)) => codec::decode(rest).map(Self::Placement),
            _ => codec::decode(body).map(Self::Topic),
        }
    }
}

impl AccessCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::ACCESS, self))
    }
}

impl CoordinatorCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::COORDINATOR, self))
    }

    /// Decodes a command body. Returns `None` for a body of another command type.
    pub fn read(body: &[u8]) -> Option<Result<Self, CodecError>> {
        tags::strip(body, tags::COORDINATOR).map(codec::decode)
    }
}

impl LayoutCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::LAYOUT, self))
    }
}

impl PlacementCommand {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::PLACEMENT, self))
    }
}

impl Endpoint {
    /// Reads the secrets as a schema does. Without headers, every entry is a signing secret.
    pub(super) fn secrets_under(&self, schema: Schema) -> EndpointSecrets {
        if schema.has(Feature::EndpointHeaders) {
            return self.secrets.clone();
        }
        EndpointSecrets { signing: self.secrets.entries(), headers: Vec::new() }
    }
}
