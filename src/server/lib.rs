//! Runs a Chronon node on real disks, sockets and clocks.
//!
//! The node in `chronon-core` is a pure state machine. This crate is its production driver: the
//! [`runtime`] feeds it inputs and performs its effects, and makes no protocol decisions. The crate
//! also holds the driver of the [`broker`], and the node's configuration, metrics and webhook client. Use it through
//! `chronon`, which re-exports the supported API.

pub mod allowed;
pub mod any_runtime;
pub mod bootstrap;
pub mod broker;
#[doc(hidden)]
pub mod certificate_clock;
mod clock;
mod clock_anchor;
pub mod config;
pub mod dev_clock;
pub mod disk;
mod guard;
pub mod metrics;
pub mod net;
#[doc(hidden)]
pub mod object_store;
pub mod open_files;
mod platform;
pub mod poster;
pub mod recorder;
pub mod runtime;
#[doc(hidden)]
pub mod small_file;
pub mod status_cell;
mod status_log;
pub mod stop;
pub mod traces;
pub mod wake;
mod webhooks;
