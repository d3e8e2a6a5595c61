//! Chronon is a replicated, timestamp-triggered event database.
//!
//! This package holds the `chronon` binary and the libraries for Rust programs. A program
//! that only talks to a cluster can depend on `chronon-client` alone.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`client`] | Publish and consume events, or send commands to an application |
//! | [`embedded`] | Run a single node inside your process |
//! | [`raft`] | Replicate a log of your own bytes with Raft |
//! | [`app`] | Write a replicated application, and call it |
//! | [`cli`] | Give your own application the `format` and `serve` commands |

mod app_client;
pub mod embedded;

pub use chronon_client as client;
pub use chronon_raft as raft;

/// A replicated application of your own, as one pure function over serde types.
pub mod app {
    pub use chronon_app::*;

    pub use crate::app_client::{CallError, ask, query};
}

/// The commands `format` and `serve`, for a program that serves its own application.
pub mod cli {
    pub use chronon_cli::{format_own, serve_own};
}
