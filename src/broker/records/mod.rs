//! Kafka's record batches (magic 2): verification, decoding and encoding, and their relation to events.
//!
//! The log stores a batch as it came, compressed, without its producer fields. The command also has each record's
//! size and key hash, so replicas never decompress. Only a record with `chronon-id` enters the table of message
//! ids.

mod batch;
mod codecs;
mod events;
mod holes;
mod message_sets;
mod produced;
mod record;
#[cfg(test)]
mod tests;

use chronon_core::codec::wire::EncodeDerive as Encode;

pub(crate) use batch::copy_batch;
pub use batch::{BatchWriter, Records, split_batch};
pub use events::{EVENT_ID_HEADER, RECORD_DETAILS_KEY};
pub(crate) use events::{consumer_view, event_of, is_unnamed_record, reveal, with_record};
pub use holes::{cover_hole, mark_hole};
pub use produced::{DELAY_HEADER, DUE_HEADER, ID_HEADER, ProducedBatch};
pub use record::{Headers, Record};

/// The reason why a batch is not accepted.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum BatchError {
    #[error("the record batch is truncated, or its checksum is wrong")]
    Corrupt,
    #[error("the records have a format older than Kafka 0.11; upgrade the client")]
    OldFormat,
    #[error("the record batch has an unknown compression codec")]
    UnknownCodec,
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Invalid(String),
    #[error("a compacted topic takes no record without a key")]
    NoKey,
    #[error(
        "the topic has several partitions, so a record with chronon-id, chronon-cancel or chronon-reschedule needs a key; \
         use the same key for all records of an id, such as the id itself"
    )]
    IdWithoutKey,
}

/// The size of a batch as it is sent, and of all batches of one call.
pub const BATCH_BYTES_MAX: usize = 4 << 20;
/// The size of a batch's records after decompression.
pub const EXPANDED_BYTES_MAX: usize = 16 << 20;
/// The start of the message id that native clients see for a record without one.
pub(crate) const UNNAMED_PREFIX: &str = "record-";
