//! A node's configuration and its validation.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::consensus::{Limits, Timeouts};
use crate::engine::EngineConfig;
use crate::kernel::COMMAND_OVERHEAD_BYTES;
use crate::types::{ClusterId, ENTRY_HEADER_BYTES, NodeId, u64_of};

/// A node's configuration. The bootstrap parameters of its groups are not part of it: formatting
/// writes them to the manifest.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct NodeConfig {
    /// The cluster id. It must match the manifest.
    pub cluster: ClusterId,
    /// The node id. It must match the manifest.
    pub node: NodeId,
    /// Storage engine settings.
    pub engine: EngineConfig,
    /// Size limits of queues and messages.
    pub limits: Limits,
    /// Timer durations.
    pub timeouts: Timeouts,
}

/// The reason a configuration is invalid.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum NodeConfigError {
    /// A limit that must be at least 1 is 0.
    #[error("{name} is 0; at least 1 is needed")]
    Zero {
        /// Name of the limit.
        name: &'static str,
    },
    /// `flush_bytes_max` is smaller than the largest unit that the journal may have to write at
    /// once.
    #[error("flush_bytes_max is {found}; with these limits a flush may need {least}")]
    Flush {
        /// The configured value.
        found: u32,
        /// The smallest valid value.
        least: u64,
    },
}

impl NodeConfig {
    /// Checks that the limits are usable and consistent with each other.
    ///
    /// # Errors
    /// [`NodeConfigError`] with the invalid limit and its minimum.
    pub fn validate(&self) -> Result<(), NodeConfigError> {
        let limits = &self.limits;
        let bounds = [
            ("pipeline_entries_max", limits.pipeline_entries_max),
            ("batch_commands_max", limits.batch_commands_max),
            ("queue_requests_max", limits.queue_requests_max),
            ("repair_entries_max", limits.repair_entries_max),
            ("side_effects_max", limits.side_effects_max),
            ("outbox_max", limits.outbox_max),
            ("outbox_bytes_max", limits.outbox_bytes_max),
            ("flushes_in_flight_max", self.engine.flushes_in_flight_max),
        ];
        if let Some((name, _)) = bounds.into_iter().find(|(_, bound)| *bound == 0) {
            return Err(NodeConfigError::Zero { name });
        }
        let found = self.engine.flush_bytes_max;
        let least = flush_bytes_least(limits);
        if u64::from(found) < least { Err(NodeConfigError::Flush { found, least }) } else { Ok(()) }
    }
}

/// Returns the size in bytes of the largest unit that the journal may have to write at once under
/// these limits.
pub fn flush_bytes_least(limits: &Limits) -> u64 {
    // An entry holds a batch, or a single larger command. A hard state holds a header for each
    // entry above the commit, up to twice the pipeline, and is written twice.
    let overhead = u64_of(ENTRY_HEADER_BYTES + COMMAND_OVERHEAD_BYTES);
    let entry = overhead + u64::from(limits.batch_bytes_max.max(limits.command_bytes_max));
    let promise = 2 * u64_of(ENTRY_HEADER_BYTES) * (2 * u64::from(limits.pipeline_entries_max) + 2);
    entry.max(promise)
}
