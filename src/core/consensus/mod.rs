//! The consensus layer: Viewstamped Replication (VSR), Raft and the cluster clock. A node sees only
//! the [`Replica`], whose methods are the same under both protocols.
//!
//! A replica is a state machine that does no I/O and reads no clock. Each input comes with a
//! [`StepContext`], which holds the time, the journal writer, a random generator and a buffer for
//! outgoing messages. There are six inputs:
//!
//! | Input | Meaning |
//! |---|---|
//! | `on_message` | a message from another replica |
//! | `on_beat` | this group's part of a peer's heartbeat |
//! | `on_durable` | more journal records have become durable |
//! | `on_timeout` | the replica's deadline has passed |
//! | `propose` | a payload for the next entry (primary only) |
//! | `ask_read_index` | the start of a linearizable read that bypasses the log |
//!
//! The replica stages records with the journal writer. It sends messages that claim durability only
//! after `on_durable` has reported those records. The node takes committed entries in order from
//! `next_to_apply`. If peers have the missing entries only in a snapshot, `needs_snapshot` says so,
//! and the node fetches the snapshot and calls `install`.
//!
//! The interface uses VSR's terms. Raft calls a view a term, an op an index, the primary the leader,
//! and a backup a follower.

mod clock;
mod config;
mod message;
pub mod raft;
mod replica;
mod steady_clock;
pub mod vsr;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

pub use clock::{ClockSample, ClusterClock, Interval, Trust};
pub use config::{Limits, Timeouts};
pub use message::{DoViewChange, SuffixEntry, VsrMessage};
pub use replica::{Beat, NoHandOver, NoOutliving, NotNow, ReadTicket, Replica};
pub use steady_clock::{Patience, SteadyClock};

use crate::engine::LogWriter;
use crate::types::{Marks, Monotonic, Nanos, NodeId, Now, Prng};

/// The former name of [`StepContext`].
pub use self::StepContext as Turn;

/// The resources that a node lends a replica for one input.
#[derive(Debug)]
pub struct StepContext<'a> {
    /// The current time.
    pub now: Now,
    /// The journal writer, which stages records and reports which are durable.
    pub journal: &'a mut LogWriter,
    /// Random generator for jitter and request tokens.
    pub prng: &'a mut Prng,
    /// Arrival time of each peer's last heartbeat.
    pub heard: &'a BTreeMap<NodeId, Monotonic>,
    /// Samples of the peers' wall clocks.
    pub clock: &'a ClusterClock,
    /// Size limits.
    pub limits: &'a Limits,
    /// Timer durations.
    pub timeouts: &'a Timeouts,
    /// Outgoing messages, in order.
    pub out: &'a mut Vec<(NodeId, VsrMessage)>,
    /// Recorder for coverage marks.
    pub marks: &'a mut dyn Marks,
}

impl StepContext<'_> {
    /// Returns true if `peer`'s last heartbeat is recent enough for it to count as alive.
    pub(crate) fn is_alive(&self, peer: NodeId) -> bool {
        self.heard.get(&peer).is_some_and(|at| self.now.monotonic.since(*at) < self.timeouts.primary_silence)
    }

    /// Returns the time `span` from now, plus a jitter of up to half of `span`.
    pub(crate) fn jittered(&mut self, span: Nanos) -> Monotonic {
        let jitter = self.jitter(span);
        self.now.monotonic.after(span).after(jitter)
    }

    /// Returns a random duration of up to half of `span`.
    pub(crate) fn jitter(&mut self, span: Nanos) -> Nanos {
        Nanos::from_nanos(self.prng.below(span.as_nanos() / 2 + 1))
    }
}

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
