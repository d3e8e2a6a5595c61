//! The calls, replies and errors whose working types differ from those of version 0.2.0.
//!
//! A call converts to the working one on its way in, and a reply or an item converts back on its way out.
//! New calls, fields and items are left out.

mod access;
mod backup;
mod calls;
mod clock;
mod errors;
mod events;
mod logs;
mod subscriptions;
mod table;

pub use access::{AccessDescription, CreateToken, SetIdentity, SetJwtIssuer};
pub use backup::{BackedUpEvent, BackupRecord, Restore};
pub use calls::{Backfill, Backup, ListDead, Replay, SeekGroup, Tail};
pub use clock::AdvanceClock;
pub use errors::{LogDirectory, LogError, Refused};
pub use events::{
    Delivered, Inspected, Letter, ListedEvent, Publish, PublishBatch, ReplaceEvent, SetSchedule, Settle,
    Settlements, Stage, StoredEvent, Transact, delivery_bytes, event_bytes, read_state_name, routing_key,
};
pub use logs::{AdvertiseKafka, DescribeLogs, Fetched, ListOffset, SoughtOffset};
pub use subscriptions::{Subscribe, SubscribeTopics};
pub use table::{Call, Item, Request, Response};
