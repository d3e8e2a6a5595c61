//! Unstable: wires a node's runtime to its broker, for `chronon serve` and the embedded node.
//!
//! The two start apart, because the runtime must be created on the thread that runs it. The optional
//! front ends then attach to the broker's [`Serving`].

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;

use chronon_core::engine::EngineConfig;
use chronon_core::node::{Limits, NodeConfig, Timeouts};
use chronon_core::types::ClusterId;

use crate::grpc;
use crate::shared::tls::ServerTls;
use crate::shared::{NodeHandle, Serving};
use chronon_broker::config::Config;
use chronon_server::any_runtime::{RaftParts, RuntimeParts};
use chronon_server::broker::{self, ClusterMap};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use chronon_server::disk::usage::DiskUsage;
use chronon_server::metrics::Metrics;
use chronon_server::net::address_book::AddressBook;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::{Poster, Receivers};
use chronon_server::runtime::{Listeners, RuntimeConfig};
use chronon_server::status_cell::StatusCell;

/// The settings of a node, and the state that its runtime and its broker share.
#[non_exhaustive]
pub struct Assembly {
    pub runtime: RuntimeConfig,
    pub broker: Config,
    pub raft: RaftParts,
    /// The warnings about unprotected ports that the status shows.
    pub warnings: Vec<String>,
    pub status: StatusCell,
    pub metrics: Metrics,
    room: ConnectionLimits,
}

/// A broker that is ready to start.
pub struct BrokerParts {
    config: Config,
    nodes: AddressBook,
    poster: Poster,
    node: NodeHandle,
}

impl Assembly {
    /// Returns the defaults of a node without peers.
    pub fn new(cluster: ClusterId, map: ClusterMap, webhooks: Receivers, room: ConnectionLimits) -> Self {
        let node = NodeConfig {
            cluster,
            node: map.local,
            engine: EngineConfig::default(),
            limits: Limits::default(),
            timeouts: Timeouts::default(),
        };
        Self {
            broker: broker::config(&map, false),
            runtime: RuntimeConfig {
                node,
                disk: Backend::default(),
                peers: BTreeMap::new(),
                nodes: map.nodes,
                webhooks,
                clients_max: room.requests,
            },
            raft: RaftParts::default(),
            warnings: Vec::new(),
            status: StatusCell::default(),
            metrics: Metrics::default(),
            room,
        }
    }

    /// Returns the two halves of the node. Start the runtime first, and stop it last.
    pub fn finish(self, directory: DataDirectory, listeners: Listeners) -> (RuntimeParts, BrokerParts) {
        let Self { runtime: config, broker, raft, warnings, status, metrics, room } = self;
        let disk = DiskUsage { data_dir: directory.path().to_owned() };
        let broker = BrokerParts {
            config: broker,
            nodes: config.nodes.clone(),
            poster: Poster::new(config.node.cluster, config.webhooks.clone()),
            node: NodeHandle { status: status.clone(), disk, metrics: metrics.gateway, room },
        };
        let metrics = metrics.driver;
        (RuntimeParts { config, directory, listeners, status, metrics, raft, warnings }, broker)
    }
}

impl BrokerParts {
    /// Starts the broker, and serves gRPC on `listener`.
    ///
    /// # Errors
    /// As for [`grpc::start`].
    pub fn start(self, listener: TcpListener, tls: Option<ServerTls>) -> io::Result<Serving> {
        grpc::start_with(listener, tls, self.nodes, self.config, self.poster, self.node)
    }
}
