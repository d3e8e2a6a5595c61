//! Calls that read the cluster's time, and move it forward on a development node.

use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// Reads the time from which a relative delay counts.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetClock;

/// Moves the time of a development node forward. It stops at each timer, and waits there for
/// endpoints and connected consumers. If the call is cancelled, the time stays as far as it got.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AdvanceClock {
    pub by: Duration,
    /// The time that a consumer gets to settle or take its next delivery, if it is not the default.
    pub patience: Option<Duration>,
}

/// The time by a node's clock.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ClusterTime {
    /// In milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// The sum of all advances.
    pub ahead: Duration,
    /// True on a development node.
    pub can_advance: bool,
}
