//! The gRPC interface of the event database: a gateway beside each node, on a runtime of its own.
//!
//! ```text
//! client -- gRPC --> service/ --> publishing, consuming, settling --> topics --> cluster --> link -- frames --> nodes
//! ```
//!
//! A gateway decides nothing: it batches, routes commands to whoever leads a group, and reads from the own replica. What it forgets
//! when it ends, the log knows.

pub mod admin_client;
pub mod balancing;
mod batches;
pub mod clock;
pub mod cluster;
pub mod compaction;
pub mod consuming;
pub mod drain;
mod endpoint_throttles;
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
pub mod settling;
pub mod signature;
pub mod slots;
mod throttle;
pub mod topic_deletion;
pub mod topics;
pub mod trace_context;
