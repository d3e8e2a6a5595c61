//! The consensus layer: Viewstamped Replication (VSR), Raft and the cluster clock. A node sees only
//! the [`Replica`], whose methods are the same under both protocols.
//!
//! A replica is a state machine that does no I/O and reads no clock. Each input comes with a
//! [`Context`], which holds the time, the journal writer, a random generator and a buffer for
//! outgoing messages. There are six inputs:
//!
//! | Input | Meaning |
//! |---|---|
//! | `receive` | a message from another replica |
//! | `receive_beat` | this group's part of a peer's heartbeat |
//! | `advance_durable` | more journal records have become durable |
//! | `fire_timers` | the replica's deadline has passed |
//! | `propose_entry` | a payload for the next entry (primary only) |
//! | `start_read` | the start of a linearizable read that bypasses the log |
//!
//! The replica stages records with the journal writer. It sends messages that claim durability only
//! after `advance_durable` has reported those records. The node takes committed entries in order from
//! `next_to_apply`. If peers have the missing entries only in a snapshot, `needs_snapshot` says so,
//! and the node fetches the snapshot and calls `install_snapshot`.
//!
//! The interface uses VSR's terms. Raft calls a view a term, an op an index, the primary the leader,
//! and a backup a follower.

mod clock;
mod config;
mod context;
mod format;
mod message;
pub mod raft;
mod replica;
mod steady_clock;

pub use clock::{ClockSample, ClusterClock, Interval, Trust};
pub use config::{Limits, Timeouts};
pub use context::Context;
pub use message::{DoViewChange, GroupMessage, SuffixEntry, VsrMessage};
pub(crate) use replica::Rebuild;
pub use replica::{Beat, NoHandOver, NoOutliving, NotNow, QuorumTracker, ReadTicket, Replica};
pub use steady_clock::{Patience, SteadyClock};

/// The reason a replica dropped a message. None is an error on this node: networks duplicate, delay
/// and reorder messages.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum Discard {
    /// The sender is not a member of the group.
    Stranger,
    /// Only the view's primary may send this message.
    NotFromPrimary,
    /// The message belongs to a view that this replica has left.
    OldView,
    /// The message does not apply in the replica's current state.
    OutOfPlace,
    /// The message is malformed, for example with unordered ops or a broken hash chain.
    Inconsistent,
}
