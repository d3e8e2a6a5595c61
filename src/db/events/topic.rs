//! Topic configuration, and the size limits of names and events.

use crate::model::Retention;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;

/// The configuration of a topic. It is the same in all partitions.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TopicConfig {
    /// The configuration with the higher revision wins.
    pub revision: u64,
    /// The maximum size of a payload, in bytes.
    pub payload_bytes_max: u32,
    /// The maximum number of scheduled events in a partition.
    pub pending_max: u64,
    /// A message id is remembered while its event is unfinished, and for this long after its end.
    pub dedup_window: Nanos,
    /// The maximum number of message ids in a partition. At the limit, the oldest id of a finished
    /// event is evicted early.
    pub dedup_ids_max: u64,
    /// True to refuse events at `dedup_ids_max`, instead of evicting ids.
    pub strict: bool,
    /// The rule for the events that every consumer group has settled.
    pub retention: Retention,
    /// The maximum number of dead letters of a consumer group in a partition. The oldest is dropped
    /// first. The default is more than a partition can hold.
    pub dead_max: u32,
    /// Events that have been ready for this long are removed.
    pub retain_age: Option<Nanos>,
    /// The oldest ready events are removed while a partition retains more bytes than this.
    pub retain_bytes: Option<u64>,
    /// True to apply `retain_age` and `retain_bytes` to unsettled events too. They expire for the
    /// groups that have not settled them.
    pub expires_unsettled: bool,
    /// True to stop delivery to all consumer groups. Events are still accepted and become ready.
    pub is_paused: bool,
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            revision: 0,
            payload_bytes_max: 4 << 20,
            pending_max: COUNT_UNLIMITED,
            dedup_window: Nanos::from_secs(7 * 24 * 3600),
            dedup_ids_max: COUNT_UNLIMITED,
            strict: false,
            retention: Retention::Queue(100_000),
            dead_max: u32::MAX,
            retain_age: None,
            retain_bytes: None,
            expires_unsettled: false,
            is_paused: false,
        }
    }
}

/// More events or ids than a partition can hold. Unlike `u64::MAX`, every client can read it exactly.
const COUNT_UNLIMITED: u64 = 1_000_000_000_000;
/// The maximum length of a topic or consumer group name, in bytes.
pub const NAME_BYTES_MAX: u32 = 255;
/// The maximum length of a message id, in bytes.
pub const MESSAGE_ID_BYTES_MAX: u32 = 128;
/// The maximum length of a partition key or ordering key, in bytes.
pub const KEY_BYTES_MAX: u32 = 255;
/// The maximum size of an event's meta, keys and values together, in bytes.
pub const META_BYTES_MAX: u32 = 64 << 10;
/// A consumer's failure reason is truncated to this many bytes.
pub const WHY_BYTES_MAX: usize = 512;
