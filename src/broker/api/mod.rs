//! The typed API of the broker, which every front end and the simulator's users call.
//!
//! Each call is a struct, and its row in `table` gives the type of its reply. A streaming call
//! also yields [`Item`]s before its reply.

mod access;
mod backup;
mod clock;
mod cluster;
mod consumers;
mod endpoints;
mod error;
pub mod error_text;
mod events;
mod headers;
mod jobs;
mod kafka_groups;
mod log_settings;
mod logs;
mod packed;
mod placement;
mod schedules;
mod search;
mod table;
mod topics;
mod transactions;
mod webhooks;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

pub use crate::validate::Field;
pub use access::*;
pub use backup::*;
pub use clock::*;
pub use cluster::*;
pub use consumers::*;
pub use endpoints::*;
pub use error::{ErrorCode, Fault, Refused, Retry};
pub use events::*;
pub use headers::Header;
pub use jobs::*;
pub use kafka_groups::*;
pub use log_settings::*;
pub use logs::*;
pub(crate) use packed::TopicRun;
pub use packed::{DeliveredEvent, EventBatch};
pub use placement::*;
pub use schedules::*;
pub use search::*;
pub(crate) use table::{Budget, Need, OVERVIEW, Span, Target};
pub use table::{Call, Request, Response};
pub use topics::*;
pub use transactions::*;
pub use webhooks::*;

/// An item of a streaming call.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Item {
    /// The request is valid. It is the first item of [`Subscribe`], [`WatchEvent`], [`Replay`],
    /// [`Tail`], [`SyncPartition`] and [`Administer`].
    Opened,
    /// Deliveries of a [`Subscribe`] or a [`SubscribeTopics`].
    Deliveries(Vec<Delivered>),
    /// The fate of a watched event, or `None` once the event is forgotten.
    Fate(Option<Box<Fate>>),
    /// Events of a [`Replay`] or a [`Tail`], each with its position in the ready sequence.
    Replayed(Vec<(u64, StoredEvent)>),
    /// A page of a [`SyncPartition`], and the position at which the next one starts.
    Synced { events: Vec<StoredEvent>, next_seq: u64 },
    /// The progress of a [`RedriveMatching`].
    Redriven(RedriveProgress),
    /// The progress of a [`ChangeNodes`].
    MembershipStep(MembershipStep),
    /// A record of a [`Backup`].
    Record(Box<BackupRecord>),
    /// The progress of a [`CancelMatching`].
    Cancelling(CancelProgress),
    /// The partitions that a [`Tail`] passes over from now on. It is empty once all have returned.
    Unavailable(Vec<i32>),
    /// The progress of a [`Backfill`] whose period has `total` occurrences.
    Backfilling { done: Backfilled, total: u32 },
}

/// The driver's id for a call. It must not be reused within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CallId(pub u64);
