//! The gRPC server thread. It starts the gateway's background tasks, serves the API, and drains
//! clients at shutdown.

use std::convert::Infallible;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use axum::middleware::from_fn_with_state;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{sleep, timeout};
use tonic::service::Routes;

use super::health::Health;
use super::state::{Gateway, NodeHandle};
use super::transport::{Schema, Transport};
use super::{admission, service};
use crate::tls;
use crate::tls::ServerTls;
use chronon_gateway::cluster::Cluster;
use chronon_gateway::cluster::ClusterMap;
use chronon_gateway::compaction::Compactor;
use chronon_gateway::drain::{DrainController, DrainState};
use chronon_gateway::numbering::TopicPolicy;
use chronon_gateway::planning::Planning;
use chronon_gateway::posting::Posting;
use chronon_gateway::topics::Topics;
use chronon_gateway::{balancing, drain, fate_tracking, planning, sampling, topic_deletion};
use chronon_server::net::listening::{Accepted, Listening};
use chronon_server::poster::Poster;
use chronon_server::status_cell::StatusCell;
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
    let policy = TopicPolicy::new(&map, makes_topics);
    start_with(listener, tls, map, policy, poster, node)
}

/// Like [`start`], with the full policy for topics.
pub fn start_with(
    listener: TcpListener,
    tls: Option<ServerTls>,
    map: ClusterMap,
    policy: TopicPolicy,
    poster: Poster,
    node: NodeHandle,
) -> io::Result<Serving> {
    let topics = Topics::new(Cluster::new(map), policy).ok_or_else(|| {
        io::Error::other(
            "a gateway needs a group of kind `catalog` and one of kind `events`; the groups are chosen by \
             `chronon format`",
        )
    })?;
    let (room, status, (controller, draining)) = (node.room, node.status.clone(), drain::channel());
    let gateway = Arc::new(Gateway::new(topics, poster, node, draining.clone()));
    let planning = Arc::new(Planning {
        topics: Arc::clone(&gateway.topics),
        payloads: Arc::clone(&gateway.payloads),
        status: gateway.status.clone(),
    });
    let compactor = Arc::new(Compactor {
        topics: Arc::clone(&gateway.topics),
        payloads: Arc::clone(&gateway.payloads),
        status: gateway.status.clone(),
    });
    let posting = Posting {
        consuming: Arc::clone(&gateway.consuming),
        publishing: Arc::clone(&gateway.publishing),
        poster: Arc::clone(&gateway.poster),
        posts_max: room.posts,
        room: Semaphore::new(room.posts),
        status: gateway.status.clone(),
        metrics: gateway.metrics.clone(),
    };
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
    let schema = Schema::new(&[proto::DESCRIPTORS, tonic_health::pb::FILE_DESCRIPTOR_SET]);
    let schema = schema.map_err(io::Error::other)?;
    let (close, closing) = watch::channel(false);
    let serve = async move {
        let listening = Listening::new(listener, "gRPC", room.grpc)?;
        tokio::spawn(Arc::new(posting).run());
        for group in gateway.topics.groups() {
            tokio::spawn(Arc::clone(&planning).run(group));
            tokio::spawn(Arc::clone(&compactor).run(group));
            tokio::spawn(fate_tracking::run(Arc::clone(&gateway.topics), group, gateway.status.clone()));
        }
        tokio::spawn(planning::log_zone_table());
        tokio::spawn(balancing::run(Arc::clone(&gateway.topics), gateway.status.clone()));
        tokio::spawn(topic_deletion::run(Arc::clone(&gateway.topics), gateway.status.clone()));
        tokio::spawn(sampling::run(Arc::clone(&gateway.topics), gateway.metrics.clone()));
        let health = Health::server(schema.services(), gateway.status.clone(), draining.clone());
        let let_in = from_fn_with_state(draining.clone(), admission::admit);
        let routes = Routes::from(service::routes(&gateway).into_axum_router().layer(let_in))
            .add_service(reflection)
            .add_service(reflection_before)
            .add_service(health);
        let transport = Transport::new(routes, schema, closing);
        match tls {
            Some(server_tls) => {
                let incoming = tls::incoming(listening, server_tls, gateway.metrics.clone());
                transport.serve(incoming, |stream| stream.get_ref().0.activity()).await
            }
            None => transport.serve(listening.incoming(), Accepted::activity).await,
        }
    };
    let (end, ended) = oneshot::channel::<Infallible>();
    let thread = thread::Builder::new().name("grpc".to_owned()).spawn(move || {
        let until_ended = async {
            tokio::pin!(serve);
            tokio::select! {
                served = &mut serve => return served,
                () = track_status(&controller, &status) => {}
                _ = ended => {}
            }
            controller.set(DrainState::ShuttingDown);
            tokio::select! {
                // Keep answering health checks while draining.
                served = &mut serve => return served,
                // Leaving a group is a command, which a busy disk may delay.
                _ = timeout(DRAIN_TIMEOUT, controller.drained()) => {}
            }
            close.send_replace(true);
            // Calls still open after this are dropped with the runtime.
            timeout(CLOSE_TIMEOUT, serve).await.unwrap_or(Ok(()))
        };
        if let Err(error) = runtime.block_on(until_ended) {
            tracing::error!(%error, "the gRPC server has stopped, so this node accepts no gRPC clients until it is restarted");
        }
    })?;
    Ok(Serving(Some((end, thread))))
}

/// Updates the serving state from the node's status. The gateway serves while the node is a cluster
/// member and has not been cut off for [`CUT_OFF_FOR`].
async fn track_status(controller: &DrainController, status: &StatusCell) {
    let mut reached = Instant::now();
    loop {
        let cut_off = status.cut_off();
        if cut_off.is_none() {
            reached = Instant::now();
        }
        controller.set(match cut_off {
            _ if status.is_outside() => DrainState::Outside,
            Some(why) if reached.elapsed() >= CUT_OFF_FOR => DrainState::CutOff(why),
            Some(_) | None => DrainState::Open,
        });
        sleep(POLL_INTERVAL).await;
    }
}

/// A handle to the gRPC thread. Dropping it shuts the server down gracefully: open calls finish,
/// and consumers leave their groups so that their unseen deliveries go to others.
#[derive(Debug)]
pub struct Serving(Option<(oneshot::Sender<Infallible>, JoinHandle<()>)>);

impl Drop for Serving {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.0.take() {
            drop(end);
            // The panic hook has already printed any panic.
            let _ = thread.join();
        }
    }
}

/// The interval between checks of the node's status.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Longer than a view change, so that a failover does not drain clients.
const CUT_OFF_FOR: Duration = Duration::from_secs(3);
/// The shutdown timeouts: first for consumers to leave their groups, then for calls to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
