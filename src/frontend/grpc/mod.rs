//! The gRPC server. It starts the gateway's background tasks and serves the API on its own thread.

mod admission;
pub(crate) mod health;
pub(crate) mod service;
pub(crate) mod timestamps;
pub(crate) mod transport;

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

use crate::grpc::health::Health;
use crate::grpc::transport::{Schema, Transport};
use crate::tls;
use crate::tls::ServerTls;
use chronon_gateway::cluster::Cluster;
use chronon_gateway::cluster::ClusterMap;
use chronon_gateway::compaction::Carrying;
use chronon_gateway::consuming::Consuming;
use chronon_gateway::drain::{Door, Keeper, Leaving};
use chronon_gateway::numbering::TopicPolicy;
use chronon_gateway::payloads::Payloads;
use chronon_gateway::planning::Planning;
use chronon_gateway::posting::Posting;
use chronon_gateway::publishing::Publishing;
use chronon_gateway::pulling::Pulling;
use chronon_gateway::settling::Settling;
use chronon_gateway::slots::Slots;
use chronon_gateway::topics::Topics;
use chronon_gateway::{balancing, drain, fate_tracking, planning, sampling, topic_deletion};
use chronon_server::disk::usage::DiskUsage;
use chronon_server::metrics::GatewayMetrics;
use chronon_server::net::listening::{Accepted, Listening};
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::Poster;
use chronon_server::status_cell::StatusCell;
use chronon_wire::proto;

/// The node that a gateway is beside.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    /// What it last said of itself.
    pub status: StatusCell,
    /// What its data directory takes.
    pub disk: DiskUsage,
    /// Where its gateway counts.
    pub metrics: GatewayMetrics,
    /// Connections that it has room for.
    pub room: ConnectionLimits,
}

/// What the services share.
#[derive(Debug)]
pub(crate) struct Gateway {
    metrics: GatewayMetrics,
    leaving: Leaving,
    status: StatusCell,
    disk: DiskUsage,
    topics: Arc<Topics>,
    publishing: Arc<Publishing>,
    payloads: Arc<Payloads>,
    settling: Arc<Settling>,
    consuming: Arc<Consuming>,
    pulling: Arc<Pulling>,
    poster: Arc<Poster>,
    /// Members of consumer groups, one a partition.
    members: Slots,
    /// Who watches an event.
    watching: Slots,
}

/// Whether a cluster has what a gateway is for.
pub fn is_wanted(map: &ClusterMap) -> bool {
    let has = |kind| map.groups.iter().any(|init| init.kind == kind);
    has("catalog") && has("events")
}

/// Serves gRPC on `listener` from a thread of its own, as long as what comes back is there. `makes_topics`: whoever first publishes to a topic, or
/// consumes from it, makes it. What endpoints are to have is posted by `poster`. Without `tls` anybody reads along.
///
/// # Errors
/// When the cluster has no groups for events, or the thread or its runtime cannot be started.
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
        io::Error::other("a gateway needs a group of kind `catalog` and one of kind `events`")
    })?;
    let (room, status, (keeper, leaving)) = (node.room, node.status.clone(), drain::channel());
    let gateway = Arc::new(Gateway::new(topics, poster, node, leaving.clone()));
    let planning = Arc::new(Planning {
        topics: Arc::clone(&gateway.topics),
        payloads: Arc::clone(&gateway.payloads),
        status: gateway.status.clone(),
    });
    let carrying = Arc::new(Carrying {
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
    // What earlier tools ask for.
    let reflection_before = described().build_v1alpha().map_err(io::Error::other)?;
    let schema = Schema::new(&[proto::DESCRIPTORS, tonic_health::pb::FILE_DESCRIPTOR_SET]);
    let schema = schema.map_err(io::Error::other)?;
    let (close, closing) = watch::channel(false);
    let serve = async move {
        let listening = Listening::new(listener, "gRPC", room.grpc)?;
        tokio::spawn(Arc::new(posting).run());
        for group in gateway.topics.groups() {
            tokio::spawn(Arc::clone(&planning).run(group));
            tokio::spawn(Arc::clone(&carrying).run(group));
            tokio::spawn(fate_tracking::run(Arc::clone(&gateway.topics), group, gateway.status.clone()));
        }
        tokio::spawn(planning::log_zone_table());
        tokio::spawn(balancing::run(Arc::clone(&gateway.topics), gateway.status.clone()));
        tokio::spawn(topic_deletion::run(Arc::clone(&gateway.topics), gateway.status.clone()));
        tokio::spawn(sampling::run(Arc::clone(&gateway.topics), gateway.metrics.clone()));
        let health = Health::server(schema.services(), gateway.status.clone(), leaving.clone());
        let let_in = from_fn_with_state(leaving.clone(), admission::admit);
        let routes = Routes::from(service::routes(&gateway).into_axum_router().layer(let_in))
            .add_service(reflection)
            .add_service(reflection_before)
            .add_service(health);
        let transport = Transport::new(routes, schema, closing);
        match tls {
            Some(shown) => {
                let incoming = tls::incoming(listening, shown, gateway.metrics.clone());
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
                () = keep(&keeper, &status) => {}
                _ = ended => {}
            }
            keeper.set(Door::Ending);
            tokio::select! {
                // Health checks are answered meanwhile.
                served = &mut serve => return served,
                // A goodbye is a command, which a busy disk may keep waiting.
                _ = timeout(GUESTS_LEAVE_WITHIN, keeper.guests_are_gone()) => {}
            }
            close.send_replace(true);
            // What is still open then ends with the runtime.
            timeout(CALLS_END_WITHIN, serve).await.unwrap_or(Ok(()))
        };
        if let Err(error) = runtime.block_on(until_ended) {
            tracing::error!(%error, "gRPC has stopped");
        }
    })?;
    Ok(Serving(Some((end, thread))))
}

/// Opens the door whenever the node is a member of its cluster, and closes it when it is not, or has been cut off for a while.
async fn keep(keeper: &Keeper, status: &StatusCell) {
    let mut reached = Instant::now();
    loop {
        let cut_off = status.cut_off();
        if cut_off.is_none() {
            reached = Instant::now();
        }
        keeper.set(match cut_off {
            _ if status.is_outside() => Door::Outside,
            Some(why) if reached.elapsed() >= CUT_OFF_FOR => Door::CutOff(why),
            Some(_) | None => Door::Open,
        });
        sleep(LOOK_EACH).await;
    }
}

/// The thread that serves gRPC. It ends with this: calls under way are finished, and consumers leave their groups, so that others
/// get what they have not seen.
#[derive(Debug)]
pub struct Serving(Option<(oneshot::Sender<Infallible>, JoinHandle<()>)>);

impl Drop for Serving {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.0.take() {
            drop(end);
            // A panic there was shown when it happened.
            let _ = thread.join();
        }
    }
}

impl Gateway {
    fn new(
        topics: Topics,
        poster: Poster,
        NodeHandle { status, disk, metrics, .. }: NodeHandle,
        leaving: Leaving,
    ) -> Self {
        let topics = Arc::new(topics);
        let payloads = Arc::new(Payloads::new(Arc::clone(&topics)));
        let settling = Settling::new(Arc::clone(&topics));
        let consuming = Arc::new(Consuming {
            topics: Arc::clone(&topics),
            payloads: Arc::clone(&payloads),
            settling: Arc::clone(&settling),
            metrics: metrics.clone(),
            status: status.clone(),
            leaving: leaving.clone(),
        });
        let pulling =
            Pulling::new(Arc::clone(&topics), Arc::clone(&payloads), Arc::clone(&settling), metrics.clone());
        Self {
            metrics,
            leaving,
            pulling: Arc::new(pulling),
            poster: Arc::new(poster),
            status,
            disk,
            publishing: Arc::new(Publishing::new(Arc::clone(&topics))),
            topics,
            payloads,
            settling,
            consuming,
            members: Slots::new("members of consumer groups", MEMBERS_MAX),
            watching: Slots::new("watchers of events", WATCHERS_MAX),
        }
    }
}

/// How soon it is seen that the node has come or gone.
const LOOK_EACH: Duration = Duration::from_millis(250);
/// Longer than another node takes to lead in the place of one that is gone.
const CUT_OFF_FOR: Duration = Duration::from_secs(3);
/// How long consumers may take to leave their groups when the gateway ends, and then calls to end.
const GUESTS_LEAVE_WITHIN: Duration = Duration::from_secs(5);
const CALLS_END_WITHIN: Duration = Duration::from_millis(500);
/// Members of consumer groups at one gateway, one a partition. Each waits at its node, where so many more questions have room.
const MEMBERS_MAX: usize = 10_000;
/// Watchers of events at one gateway.
const WATCHERS_MAX: usize = 1000;
