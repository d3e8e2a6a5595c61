//! The event logic that runs beside each node, between the gRPC front end and the replicated state
//! machines.
//!
//! ```text
//! client -- gRPC --> chronon-frontend --> publishing, consuming, settling --> topics --> cluster --> nodes
//! ```
//!
//! A gateway routes events to partitions, batches commands, sends them to each group's primary and
//! reads from the local replica. On the primary it also plans recurring schedules, posts webhooks,
//! compacts archives, finishes topic deletions and balances leadership. Its decisions take effect
//! only through replicated commands, so it keeps no durable state of its own.
//!
//! This crate is internal and has no stable API. Use `chronon::gateway` instead.

pub mod admin_client;
pub mod balancing;
mod batches;
pub mod clock;
pub mod cluster;
pub mod compaction;
pub mod consuming;
pub mod drain;
mod endpoint_throttles;
pub mod error_text;
pub mod fate_tracking;
pub mod flow_control;
mod forwarding;
mod headers;
mod long_poll;
pub mod numbering;
pub mod payloads;
pub mod planning;
pub mod posting;
pub mod publishing;
pub mod pulling;
pub mod recurrence;
pub mod sampling;
pub mod selection;
pub mod settling;
pub mod signature;
pub mod slots;
mod throttle;
pub mod topic_deletion;
pub mod topics;
pub mod trace_context;
