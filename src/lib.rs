//! Chronon is a replicated, timestamp-triggered event database.
//!
//! This package holds the `chronon` binary and re-exports the crates that it is built from. A program
//! that only talks to a cluster can depend on `chronon-client` alone.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`client`] | Publish and consume events, or send commands to an application |
//! | [`embedded`] | Run a single node inside your process |
//! | [`raft`] | Replicate a log of your own bytes with Raft |
//! | [`app`] | Write a replicated application, and call it |
//! | [`cli`] | Give your own application the `format` and `serve` commands |
//! | [`server`], [`gateway`] | Assemble a node from its parts |

mod app_client;
pub mod embedded;

pub use chronon_client as client;
pub use chronon_raft as raft;

/// A replicated application of your own, as one pure function over serde types.
pub mod app {
    pub use chronon_app::*;

    pub use crate::app_client::{CallError, ask, query};
}

/// The command line, also for programs that serve their own application.
pub mod cli {
    pub use chronon_cli::{format_own, print_error, run, serve_own};
    #[cfg(feature = "lab")]
    pub use chronon_lab::{local_cluster, loop_disk};
}

/// The gRPC interface of the event database.
pub mod gateway {
    pub use chronon_frontend::grpc::{NodeHandle, Serving, is_wanted, start};
    pub use chronon_server::broker::ClusterMap;
    pub use chronon_wire::proto;

    /// TLS configuration of servers and clients.
    pub mod tls {
        pub use chronon_frontend::shared::tls::ServerTls;
        pub use chronon_wire::tls::{HTTP_2, TlsError, authorities, client};
    }
}

/// The runtime that drives a node on real disks and sockets.
pub mod server {
    pub use chronon_frontend::http;
    #[cfg(feature = "lab")]
    pub use chronon_lab::lone_engine;
    #[cfg(all(feature = "io_uring", target_os = "linux"))]
    pub use chronon_server::disk::io_uring_disk;
    pub use chronon_server::disk::{backend, sync_disk, usage as disk_usage};
    pub use chronon_server::net::{address_book, peer_resolver};
    pub use chronon_server::{
        allowed, bootstrap, config, disk, metrics, open_files, poster, runtime, stop, wake,
    };
    pub use chronon_wire::protocol;

    /// The status report of a node.
    pub mod status {
        pub use chronon_server::status_cell::StatusCell;
        pub use chronon_wire::status::*;
    }
}
