//! A complete Chronon node as deterministic state machines that perform no I/O.
//!
//! This crate uses no clock, thread, socket, file or system randomness. Everything enters through
//! [`node::Node::handle`] as a [`node::NodeInput`] and leaves as a [`node::NodeEffect`]. Two drivers
//! run it: the production server and the simulator. To write an application, start at
//! [`kernel::ChrApplication`].
//!
//! The modules form layers, and each imports only from lower layers. The test in `tests/structure/`
//! enforces this.
//!
//! ```text
//! 6  session      the client's side of a session, for the broker and the Rust client
//! 5  node         one node: composes storage, consensus and kernel for any application
//!    demos        example applications: bank, post, register
//! 4  kernel       ChrApplication, executor, client sessions, side-effect outbox
//! 3  consensus    Viewstamped Replication and Raft
//! 2  engine       storage: journal, manifest, snapshots, archive; emits DiskOp, takes DiskDone
//! 1  types        ids, units, log entries, the text notation
//! 0  codec        serialisation and framing; the only user of bincode
//!    collections  copy-on-write maps and sets
//! ```
#![no_std]

extern crate alloc;
#[cfg(feature = "unit-tests")]
#[macro_use]
extern crate chronon_units;

pub mod codec;
pub mod collections;
#[macro_use]
pub mod types;
pub mod consensus;
pub mod demos;
pub mod engine;
pub mod kernel;
pub mod node;
#[doc(hidden)]
pub mod session;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;

/// A unit test that `chronon-units` has registered.
#[cfg(feature = "unit-tests")]
#[doc(hidden)]
pub struct UnitTest {
    pub path: &'static str,
    pub function: fn(),
    /// Part of the message with which the test must panic.
    pub expected_panic: Option<&'static str>,
}

#[cfg(feature = "unit-tests")]
inventory::collect!(UnitTest);
