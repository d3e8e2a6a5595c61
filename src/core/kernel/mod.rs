//! The runtime that executes an application on top of a committed log.
//!
//! An application implements [`ChrApplication`]; start there. The [`Executor`] applies log entries
//! to it, deduplicates client retries with a [`SessionMap`], records side effects in an [`Outbox`],
//! and takes snapshots. All of that state is replicated. The [`SideEffectManager`] runs on the
//! primary only and schedules the attempts at side effects.

mod application;
mod authority;
mod command;
mod dead;
mod executor;
mod format;
mod freeze;
mod halt;
mod leases;
mod manager;
mod outbox;
mod rows;
pub mod runs;
mod sessions;
mod side_effect;
mod snapshot;
mod snapshot_reader;
#[cfg(test)]
mod tests;
mod tiering;
mod turns;

pub use application::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
pub use authority::{Authority, FencingToken};
pub use command::{Batch, COMMAND_OVERHEAD_BYTES, Command, Outcome, commands};
pub use dead::{DEAD_BYTES_MAX, DEAD_MAX, Dead, DeadPage, DeadQuery, DeadRow, DeadSideEffects, DeadView};
pub use executor::{ANSWER_BYTES_MAX, Executed, Executor};
pub use freeze::{FREEZE_LEASE, FREEZE_PAUSE_MAX, FREEZES_MAX, FreezeAnswer, FreezeId, FreezeRequest};
pub use halt::{EventPlace, Guard, Halt};
pub use leases::{Caller, Held, LEASE_MAX, LEASE_MIN};
pub use manager::{Attempt, AttemptDone, Pace, Recorded, SideEffectManager};
pub use outbox::{Intent, Outbox};
pub use rows::{NoRows, read_rows, write_rows};
pub use sessions::{SESSION_BYTES_MAX, SessionMap};
pub use side_effect::{
    ATTEMPTS_MAX, AttemptResult, Place, QUEUE_BYTES_MAX, Report, Retry, SIDE_EFFECT_ANSWER_BYTES_MAX,
    SIDE_EFFECT_BYTES_MAX, SideEffect, SideEffectError, SideEffectId, SideEffectOutcome, WORKER_PREFIX,
};
pub use snapshot::SnapshotWriter;
pub use snapshot_reader::{SnapshotError, SnapshotReader};
#[doc(hidden)]
pub use tiering::RunWriter;
pub(crate) use tiering::{Applied, Applier};
