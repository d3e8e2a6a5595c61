//! The broker: the event logic of a Chronon node, between the front ends and the replicated state
//! machines. It is a pure state machine, which the server and the simulator both drive.
//!
//! ```text
//! front end --Call--> Broker::step --Send--> nodes
//!                          |  '------Post--> webhook receivers
//!           <--Item, Respond
//! ```
//!
//! A broker routes events to partitions, batches commands, sends them to each group's primary and
//! reads from a replica. On a primary's node it also plans recurring schedules, posts
//! webhooks, compacts archives, reconciles topics and balances leadership. Its decisions take effect
//! only through replicated commands, so it keeps no durable state of its own.
//!
//! | Layer | Modules |
//! |---|---|
//! | Interface | [`api`], [`io`], [`config`], [`report`], [`drain`], [`recording`] |
//! | Rules that other crates drive | `kafka`, `membership`, `validate` |
//! | Dispatch | `calls`, `controllers` |
//! | Features | `backup`, `webhooks`, `schedules`, `publisher`, `consumer`, `logs`, `coordination`, `access` |
//! | Other calls | `operations`, `long_calls` |
//! | Procedures | `topics`, `notices`, `cluster`, `placement`, `portions`, `recurrence` |
//! | Foundation | `task`, `shared`, [`records`], `format`, `redaction`, `router`, `scheduler` |
//!
//! This crate is internal and has no stable API. `docs/internals/broker.md` explains the design.

mod access;
pub mod api;
mod backup;
mod batches;
mod broker;
mod calls;
mod cluster;
pub mod config;
mod consumer;
mod controllers;
mod coordination;
pub mod drain;
#[doc(hidden)]
pub mod format;
pub mod io;
#[doc(hidden)]
pub mod kafka;
mod logs;
mod long_calls;
#[doc(hidden)]
pub mod membership;
mod notices;
mod operations;
mod placement;
mod portions;
mod publisher;
pub mod recording;
pub mod records;
mod recurrence;
mod redaction;
pub mod report;
mod router;
mod scheduler;
mod schedules;
mod shared;
mod task;
mod topics;
pub mod trace_context;
mod units;
#[doc(hidden)]
pub mod validate;
mod webhooks;

pub use broker::{Broker, NoEventGroups};
pub use format::hide_headers_in;

/// Unstable: the checks of a schedule's rule, for the command line's dry run.
#[doc(hidden)]
pub mod rules {
    pub use crate::recurrence::{check, rule, zone_name, zone_of_cron};
}
