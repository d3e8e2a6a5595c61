//! The requests by which a reader freezes the states of several groups at one instant.
//!
//! 1. It sends `Take` to the primary of each group. The primary stops preparing entries, applies those
//!    that it has, and keeps a copy of the state.
//! 2. Once all have answered, it sends `Confirm` to each as a linearizable query. That ends the pause.
//!
//! If every group confirms, none has committed anything between its two answers. So all copies were
//! current at the instant between the two rounds. The pause only makes that likely: safety depends on no
//! clock. A frozen state is not replicated. It outlasts a change of primary, but not its node.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Blob, Nanos, NodeId, Timestamp};

/// The reader's name for one attempt to freeze some groups.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct FreezeId(pub u128);

/// A query that the node answers in place of the application.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum FreezeRequest {
    /// Asks any replica for the group's primary.
    Locate,
    /// Pauses the primary and freezes its state. As a long poll, it waits for the prepared entries.
    Take {
        /// The name of the frozen state.
        id: FreezeId,
        /// The time after which the pause ends by itself, at most [`FREEZE_PAUSE_MAX`].
        pause: Nanos,
    },
    /// Ends the pause, and checks that the frozen state is still current. It must be linearizable.
    Confirm(FreezeId),
    /// Runs an encoded query of the application on the frozen state.
    Read(FreezeId, Blob),
    /// Keeps the frozen state for [`FREEZE_LEASE`] from now.
    Renew(FreezeId),
    /// Drops the frozen state, and ends its pause.
    Release(FreezeId),
}

/// The answer to a [`FreezeRequest`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum FreezeAnswer {
    /// The group's primary.
    Primary(NodeId),
    /// The state is frozen. Holds the consensus time, if a majority of clocks agreed.
    Frozen(Option<Timestamp>),
    /// The application's encoded answer.
    View(Blob),
    /// The state is confirmed, renewed or released.
    Done,
    /// The node has no such state. It was not the primary, or the group has gone on before the
    /// confirmation, or the lease has ended, or the node has restarted.
    Lost,
    /// The replica already has [`FREEZES_MAX`] frozen states.
    TooMany,
}

/// The longest pause of a primary for one frozen state.
pub const FREEZE_PAUSE_MAX: Nanos = Nanos::from_secs(2);
/// The time for which a frozen state outlasts its reader.
pub const FREEZE_LEASE: Nanos = Nanos::from_secs(30);
/// The frozen states of one replica. Each shares with the current state all that has not changed.
pub const FREEZES_MAX: usize = 8;
