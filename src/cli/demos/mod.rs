//! Commands of the demo applications.

pub(super) mod bank;
pub(super) mod kv;
pub(super) mod post;

use anyhow::Context as _;
use chronon_client::ClientError;
use chronon_core::codec;
use chronon_core::codec::wire::{Decode, Encode};
use chronon_core::types::{Blob, GroupId};
use chronon_db::builtin::BuiltinError;

use crate::args::NodesArgs;

/// Sends a command to a demo, and decodes its answer or its refusal.
fn ask<A: Decode<()>>(nodes: &NodesArgs, group: GroupId, command: &impl Encode) -> anyhow::Result<A> {
    match nodes.session().ask(group, Blob::from(codec::encode(command))) {
        Ok((_, answer)) => codec::decode(answer.as_slice()).context(INVALID),
        Err(ClientError::Refused(refusal)) => {
            let refusal: BuiltinError = codec::decode(refusal.as_slice()).context(INVALID)?;
            anyhow::bail!("{refusal}")
        }
        Err(error) => Err(error.into()),
    }
}

const INVALID: &str = "invalid response from the node";
