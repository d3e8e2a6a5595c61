//! The Kafka thread, which accepts and serves all connections.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::rc::Rc;
use std::thread;
use std::time::Instant;

use chronon_broker::api::{AdvertiseKafka, Credential};
use chronon_core::types::ClusterId;
use chronon_frontend::shared::Serving;
use chronon_frontend::shared::host::{Client, Host};
use chronon_frontend::shared::tls::ServerTls;
use chronon_server::metrics::Metrics;
use chronon_server::net::listening::{Listening, is_warning_due};
use futures_util::future::try_join_all;
use tokio::task::{LocalSet, spawn_local};
use tokio_stream::StreamExt as _;

use crate::connection;
use crate::errors::Close;
use crate::session::Node;

/// The settings of the Kafka port.
#[derive(Debug)]
pub struct Options {
    pub listener: TcpListener,
    /// The host and port at which clients reach the listener.
    pub advertised: (String, u16),
    pub tls: Option<ServerTls>,
    pub cluster: ClusterId,
    pub connections_max: usize,
}

/// The time of the last warning about each reason for closing a connection.
type Warned = RefCell<BTreeMap<&'static str, Option<Instant>>>;

/// Serves Kafka clients from a new thread through the broker of `serving`, until the process ends.
///
/// # Errors
/// The thread or its runtime cannot be started.
pub fn start(options: Options, serving: &Serving, metrics: Metrics) -> io::Result<()> {
    start_with_listeners(options, BTreeMap::new(), serving, &metrics)
}

/// Like [`start`], with further listeners by their names.
///
/// # Errors
/// The thread or its runtime cannot be started.
pub fn start_with_listeners(
    main: Options,
    further: BTreeMap<String, Options>,
    serving: &Serving,
    metrics: &Metrics,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(VERIFIERS_MAX)
        .thread_name("kafka-verify")
        .build()?;
    let (host, port) = main.advertised.clone();
    let listeners =
        further.iter().map(|(name, options)| (name.clone(), options.advertised.clone())).collect();
    let addresses = AdvertiseKafka { host, port, listeners };
    let mut ports = Vec::new();
    for (listener, options) in
        further.into_iter().map(|(name, options)| (Some(name), options)).chain([(None, main)])
    {
        options.listener.set_nonblocking(true)?;
        let node = Node {
            listener,
            host: Host::of(serving),
            cluster: options.cluster,
            metrics: metrics.clone(),
            waits: RefCell::default(),
        };
        ports.push((node, options));
    }
    thread::Builder::new().name("kafka".to_owned()).spawn(move || {
        let ports = ports.into_iter().map(|(node, options)| accept(Rc::new(node), options, addresses.clone()));
        if let Err(error) = LocalSet::new().block_on(&runtime, try_join_all(ports)) {
            tracing::error!(%error, "the Kafka port has stopped, so this node serves no Kafka clients until it is restarted");
        }
    })?;
    Ok(())
}

async fn accept(node: Rc<Node>, options: Options, addresses: AdvertiseKafka) -> io::Result<()> {
    let advertising = node.host.broker().begin(Credential::None, None, addresses);
    advertising.reply().await.map_err(io::Error::other)?;
    let listening = Listening::new(options.listener, "Kafka", options.connections_max)?;
    let mut clients = node.host.clients(listening, options.tls);
    let warned = Rc::default();
    while let Some(client) = clients.next().await {
        match client {
            Ok(client) => drop(spawn_local(serve(Rc::clone(&node), client, Rc::clone(&warned)))),
            Err(error) => tracing::debug!(%error, "a Kafka client has left before its first request"),
        }
    }
    Ok(())
}

async fn serve(node: Rc<Node>, client: Client, warned: Rc<Warned>) {
    let peer = client.address;
    node.metrics.kafka.opened();
    let close = connection::serve(Rc::clone(&node), client).await;
    let (reason, why) = close.describe();
    node.metrics.kafka.closed(reason);
    let is_routine = matches!(close, Close::Gone(_) | Close::Idle | Close::StaleLink);
    if !is_routine && is_warning_due(warned.borrow_mut().entry(reason).or_default()) {
        tracing::warn!(%peer, reason, why, "closed a Kafka connection");
    } else {
        tracing::debug!(%peer, reason, why, "closed a Kafka connection");
    }
}

/// The threads that verify batches. Each holds one decompressed batch at a time.
const VERIFIERS_MAX: usize = 4;
