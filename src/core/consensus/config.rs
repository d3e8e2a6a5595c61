//! Size limits and timeouts of a consensus group.

use super::{Patience, Trust};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Nanos;

/// Size limits of queues and messages, per group unless stated otherwise.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Limits {
    /// Maximum number of entries that are prepared but not yet committed.
    pub pipeline_entries_max: u32,
    /// Maximum number of commands in one entry.
    pub batch_commands_max: u32,
    /// Maximum size of a batch of commands, in bytes. A larger command gets an entry of its own.
    pub batch_bytes_max: u32,
    /// Maximum size of a command's body, in bytes.
    pub command_bytes_max: u32,
    /// Maximum number of requests queued for an entry.
    pub queue_requests_max: u32,
    /// Maximum number of entries in one repair response.
    pub repair_entries_max: u32,
    /// Maximum payload bytes in one repair response. The first entry is sent whatever its size.
    pub repair_bytes_max: u32,
    /// Maximum number of side effects in flight.
    pub side_effects_max: u32,
    /// Maximum number of unfinished side effects. At this limit the group rejects new commands.
    pub outbox_max: u32,
    /// Maximum bytes of the targets and bodies of unfinished side effects. At this limit the group
    /// rejects new commands.
    pub outbox_bytes_max: u32,
}

/// Timer durations and clock tolerances. Timers that would fire on several nodes at once get a
/// random jitter of up to half their duration.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Timeouts {
    /// Interval between heartbeats to each peer.
    pub heartbeat: Nanos,
    /// Time without a message from the primary after which a backup asks for a view change.
    pub primary_silence: Nanos,
    /// Time without progress in a view change after which the replica asks for the next view.
    pub view_change: Nanos,
    /// Interval between retransmissions of an unanswered message.
    pub resend: Nanos,
    /// Time after which a primary steps down if its oldest entry is still uncommitted or it has no
    /// clock quorum. A read whose index stays unconfirmed this long is rejected.
    pub abdicate: Nanos,
    /// Time after which a primary steps down if its disk has completed none of the pending
    /// operations.
    pub disk_patience: Nanos,
    /// Maximum error of a wall clock in either direction. Clocks more than twice this apart
    /// disagree.
    pub clock_tolerance: Nanos,
    /// Time for which a wall clock jump larger than `clock_tolerance` must persist before the node
    /// accepts it.
    pub clock_leap: Nanos,
    /// Time after which an unfinished attempt at a side effect counts as failed.
    pub attempt: Nanos,
}

impl Timeouts {
    /// Returns the bounds for clock samples. Every heartbeat carries a sample. Samples outlive the
    /// `abdicate` timeout, so that a network partition is not mistaken for clock disagreement.
    pub fn trust(&self) -> Trust {
        Trust { tolerance: self.clock_tolerance, lasts: self.abdicate.times(4) }
    }

    /// Returns the parameters of the jump filter on this node's wall clock.
    pub fn patience(&self) -> Patience {
        Patience { tolerance: self.clock_tolerance, lasts: self.clock_leap }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            pipeline_entries_max: 16,
            batch_commands_max: 4096,
            batch_bytes_max: 1 << 20,
            command_bytes_max: 5 << 20,
            queue_requests_max: 16_384,
            repair_entries_max: 256,
            repair_bytes_max: 1 << 20,
            side_effects_max: 64,
            outbox_max: 100_000,
            outbox_bytes_max: 64 << 20,
        }
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            heartbeat: Nanos::from_millis(100),
            primary_silence: Nanos::from_millis(600),
            view_change: Nanos::from_millis(800),
            resend: Nanos::from_millis(150),
            abdicate: Nanos::from_millis(2500),
            disk_patience: Nanos::from_secs(10),
            clock_tolerance: Nanos::from_millis(500),
            clock_leap: Nanos::from_secs(30),
            attempt: Nanos::from_secs(30),
        }
    }
}
