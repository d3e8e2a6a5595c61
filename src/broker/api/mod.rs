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
mod kafka_groups;
mod log_settings;
mod logs;
mod placement;
mod schedules;
mod search;
mod table;
mod topics;
mod transactions;
mod webhooks;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

pub use access::*;
pub use backup::*;
pub use clock::*;
pub use cluster::*;
pub use consumers::*;
pub use endpoints::*;
pub use error::Refused;
pub use events::*;
pub use headers::Header;
pub use kafka_groups::*;
pub use log_settings::*;
pub use logs::*;
pub use placement::*;
pub use schedules::*;
pub use search::*;
pub(crate) use table::{Budget, Need, OVERVIEW, Span, Target};
pub use table::{Call, Request, Response};
pub use topics::*;
pub use transactions::*;
pub use webhooks::*;

/// Unstable: the working API.
#[doc(hidden)]
pub mod internal {
    pub use super::*;
}

/// The driver's id for a call. It must not be reused within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CallId(pub u64);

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
}
