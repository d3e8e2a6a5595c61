//! A [`Runtime`] whose application type is erased.
//!
//! The node is generic over its application, so every crate that names `Runtime<Builtin>` compiles
//! the whole node again. Callers of [`start_builtin`] share the one copy in this crate.

use std::num::NonZeroU64;

use chronon_core::kernel::ChrApplication;
use chronon_db::builtin::Builtin;

use crate::disk::DataDirectory;
use crate::metrics::DriverMetrics;
use crate::net::raft_carrier::RaftPort;
use crate::runtime::{Listeners, Runtime, RuntimeConfig, RuntimeError};
use crate::status_cell::StatusCell;
use crate::stop::Stop;

/// The parts of a [`Runtime`] other than the application.
pub struct RuntimeParts {
    /// The node's configuration.
    pub config: RuntimeConfig,
    /// Its data directory.
    pub directory: DataDirectory,
    /// Its listening sockets.
    pub listeners: Listeners,
    /// The cell in which it publishes its status.
    pub status: StatusCell,
    /// Its metrics.
    pub metrics: DriverMetrics,
    /// The options of its Raft groups.
    pub raft: RaftParts,
    /// The warnings about unprotected ports that its status shows.
    pub warnings: Vec<String>,
}

/// The options of a node's Raft groups.
#[derive(Debug, Default)]
pub struct RaftParts {
    /// The number of applied entries after which a group takes a snapshot.
    pub snapshot_threshold: Option<NonZeroU64>,
    /// The transport that carries the groups' messages in place of the peer links.
    pub port: Option<RaftPort>,
}

/// The methods of [`Runtime`] that do not depend on its application.
pub trait AnyRuntime {
    /// See [`Runtime::stop`].
    fn stop(&self) -> Stop;
    /// See [`Runtime::run`].
    fn run(self: Box<Self>) -> RuntimeError;
    /// See [`Runtime::run_within`].
    fn run_within(self: Box<Self>) -> RuntimeError;
    /// See [`Runtime::set_memory`]. The default is for a runtime without a node of its own, and does nothing.
    fn set_memory(&mut self, _bytes: u64) {}
}

/// A runtime that is ready to run, or the error of [`Runtime::new`].
pub type Started<'a> = Result<Box<dyn AnyRuntime + 'a>, RuntimeError>;

/// Assembles a node for `application`.
///
/// # Errors
///
/// As [`Runtime::new`].
pub fn start<'a, A: ChrApplication + 'a>(application: A, parts: RuntimeParts) -> Started<'a> {
    let RuntimeParts { config, directory, listeners, status, metrics, raft, warnings } = parts;
    let runtime = Runtime::new(application, config, directory, listeners, status, metrics)?;
    Ok(Box::new(runtime.with_raft(raft.snapshot_threshold, raft.port).with_warnings(warnings)))
}

/// Assembles a node for the built-in applications.
///
/// # Errors
///
/// As [`Runtime::new`].
// Inlining would move the instantiation into the caller's crate.
#[inline(never)]
pub fn start_builtin(parts: RuntimeParts) -> Started<'static> {
    start(Builtin, parts)
}

impl<A: ChrApplication> AnyRuntime for Runtime<A> {
    fn stop(&self) -> Stop {
        Self::stop(self)
    }

    fn run(self: Box<Self>) -> RuntimeError {
        Self::run(*self)
    }

    fn set_memory(&mut self, bytes: u64) {
        Runtime::set_memory(self, bytes);
    }

    fn run_within(self: Box<Self>) -> RuntimeError {
        Self::run_within(*self)
    }
}
