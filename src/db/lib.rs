//! The event database, as applications that a [`chronon_core::node::Node`] replicates.
//!
//! Like the core, this crate uses no clock, thread, socket, file or system randomness. It serves Chronon's other
//! crates, and may change in any release.
//!
//! The modules form layers, and each imports only from lower layers. The test in `tests/structure/` enforces this.
//!
//! ```text
//! 4  builtin      selects a shipped application by a consensus group's kind
//! 3  catalog      topics, endpoints and access
//! 2  events       partitions: schedules, deliveries and fates
//!    coordinator  Kafka's groups and transactions
//!    placement    the nodes that hold each consensus group
//! 1  format       the stored forms of the model: tags, schemas, packed fields
//! 0  model        the working types, which have no encoding
//! ```
#![no_std]

extern crate alloc;
#[cfg(feature = "unit-tests")]
#[macro_use]
extern crate chronon_units;

pub mod builtin;
pub mod catalog;
pub mod coordinator;
pub mod events;
mod format;
#[doc(hidden)]
pub mod model;
pub mod placement;

#[cfg(feature = "unit-tests")]
use chronon_core::UnitTest;
