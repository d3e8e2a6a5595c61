//! Unstable: the decisions of a Kafka connection, as pure state machines.
//!
//! The Kafka front end and the simulator drive them. A driver makes the calls, keeps the time, and
//! reports the replies.

mod codes;
mod connection;
mod errors;
mod lane;
mod share;
#[cfg(test)]
mod tests;

pub use codes::Code;
pub use connection::{ConnectionState, Reaction};
pub use errors::{Failure, Family, NeedsKeys, TransactionApi, each};
pub use lane::{Flight, Lane, Outcome, QueuedBatch};
pub use share::{Acknowledged, ShareSession};
