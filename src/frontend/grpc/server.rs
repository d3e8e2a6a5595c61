//! The gRPC server thread. It runs the broker's driver, serves the API, and drains
//! clients at shutdown.

use std::convert::Infallible;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use axum::middleware::from_fn_with_state;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tonic::service::Routes;

use super::health::Health;
use super::{admission, service};
use crate::shared::access::{KeyFetcher, Peer, Port};
use crate::shared::budget::Budget;
use crate::shared::tls::{self, ServerTls};
use crate::shared::transport::{Schema, Transport};
use crate::shared::{Gateway, NodeHandle, Serving};
use chronon_broker::config::Config;
use chronon_server::broker::{self, ClusterMap, Driver};
use chronon_server::net::address_book::AddressBook;
use chronon_server::net::listening::{Accepted, Listening};
use chronon_server::poster::Poster;
use chronon_wire::proto;

/// Returns true if the cluster has the groups that a gateway needs: a catalog and at least one of
/// kind `events`.
pub fn is_wanted(map: &ClusterMap) -> bool {
    let has = |kind| map.groups.iter().any(|init| init.kind == kind);
    has("catalog") && has("events")
}

/// Serves gRPC on `listener` from a new thread, until the returned [`Serving`] is dropped.
///
/// If `makes_topics` is true, the first publish or subscription creates a topic. `poster` sends the
/// webhooks. Without `tls`, connections are unencrypted.
///
/// # Errors
///
/// Fails if the cluster has no event groups, or the thread or its runtime cannot be started.
pub fn start(
    listener: TcpListener,
    tls: Option<ServerTls>,
    map: ClusterMap,
    makes_topics: bool,
    poster: Poster,
    node: NodeHandle,
) -> io::Result<Serving> {
    let config = broker::config(&map, makes_topics);
    start_with(listener, tls, map.nodes, config, poster, node)
}

/// Like [`start`], with the broker's full configuration.
pub fn start_with(
    listener: TcpListener,
    tls: Option<ServerTls>,
    nodes: AddressBook,
    mut config: Config,
    poster: Poster,
    NodeHandle { status, disk, metrics, room }: NodeHandle,
) -> io::Result<Serving> {
    config.limits.posts = room.posts;
    let poster = Arc::new(poster);
    let (driver, broker) =
        Driver::new(config.clone(), nodes, Arc::clone(&poster), status.clone(), metrics.clone())?;
    let streamed_kib = Arc::new(Semaphore::new(config.buffers.publishes >> 10));
    let requests = Budget::new(config.buffers.requests);
    let http_calls = watch::Sender::new(());
    let schema = Schema::new(&[proto::DESCRIPTORS, tonic_health::pb::FILE_DESCRIPTOR_SET]);
    let schema = Arc::new(schema.map_err(io::Error::other)?);
    let (keys, following_keys) = KeyFetcher::new(broker.clone(), Arc::clone(&poster));
    let port = Arc::new(Port::grpc(
        broker.clone(),
        status.clone(),
        Arc::clone(&keys),
        room.grpc,
        config.limits.calls,
    ));
    let gateway = Arc::new(Gateway {
        broker: broker.clone(),
        config,
        metrics,
        status,
        disk,
        poster,
        keys,
        streamed_kib,
        requests,
        schema: Arc::clone(&schema),
        http_calls,
    });
    let shared = Arc::clone(&gateway);
    let http_calls = gateway.http_calls.clone();
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let described = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let reflection = described().build_v1().map_err(io::Error::other)?;
    // Older tools use the v1alpha reflection API.
    let reflection_before = described().build_v1alpha().map_err(io::Error::other)?;
    let (close, closing) = watch::channel(false);
    let serve = async move {
        let listening = Listening::new(listener, "gRPC", room.grpc)?;
        let health = Health::server(schema.services(), gateway.status.clone(), gateway.broker.clone());
        let let_in = from_fn_with_state(port, admission::admit);
        let checked = service::routes(&gateway).add_service(reflection).add_service(reflection_before);
        let routes = Routes::from(checked.into_axum_router().layer(let_in)).add_service(health);
        let transport = Transport::new(routes, schema, gateway.requests.clone(), closing);
        match tls {
            Some(server_tls) => {
                let guarded = server_tls.guarded;
                let incoming = tls::incoming(listening, server_tls, gateway.metrics.clone());
                let peer = |stream: &TlsStream<Accepted>| {
                    let (accepted, _) = stream.get_ref();
                    (accepted.activity(), Peer::over_tls(stream, guarded))
                };
                transport.serve_peers(incoming, peer).await
            }
            None => transport.serve(listening.incoming(), Accepted::activity).await,
        }
    };
    let (end, ended) = oneshot::channel::<Infallible>();
    let thread = thread::Builder::new().name("grpc".to_owned()).spawn(move || {
        let until_ended = async {
            tokio::pin!(serve);
            let mut driver = tokio::spawn(driver.run());
            tokio::spawn(following_keys);
            tokio::select! {
                served = &mut serve => return served,
                panicked = &mut driver => return panicked.map_err(io::Error::other),
                _ = ended => {}
            }
            tokio::select! {
                // Keep answering health checks while draining.
                served = &mut serve => return served,
                // Leaving a group is a command, which a busy disk may delay.
                _ = timeout(DRAIN_TIMEOUT, broker.drain()) => {}
            }
            close.send_replace(true);
            // Calls still open after this are dropped with the runtime.
            timeout(CLOSE_TIMEOUT, async { tokio::join!(serve, http_calls.closed()).0 }).await.unwrap_or(Ok(()))
        };
        if let Err(error) = runtime.block_on(until_ended) {
            tracing::error!(%error, "the gRPC server has stopped, so this node accepts no gRPC clients until it is restarted");
        }
    })?;
    Ok(Serving::new(end, thread, shared))
}

/// The shutdown timeouts: first for consumers to leave their groups, then for calls to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
