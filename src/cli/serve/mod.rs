//! `chronon serve`: a configuration becomes a running node.

mod banner;
pub(super) mod shutdown;
mod temporary;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use anyhow::Context as _;
use chronon_core::builtin::Builtin;
use chronon_core::events::TopicConfig;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{Limits, NodeConfig, Timeouts};
use chronon_core::types::{GroupInit, NodeId};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use serde_json::json;

use super::{Answer, Format, Groups, chronosdb};
use crate::serve::shutdown::Ending;
use banner::Invitation;
use chronon_frontend::grpc::{self, NodeHandle};
use chronon_frontend::http;
use chronon_frontend::tls::ServerTls;
use chronon_gateway::cluster::ClusterMap;
use chronon_gateway::numbering::TopicPolicy;
use chronon_server::bootstrap::{lone_chronosdb_node, lone_node};
use chronon_server::config::{
    Given, ServeConfig, Settings, Source, TlsFiles, flag, keys, read_file, switch, variable,
};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::usage::DiskUsage;
use chronon_server::metrics::Metrics;
use chronon_server::net::address_book::AddressBook;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::{Poster, Receivers};
use chronon_server::runtime::{Listeners, Runtime, RuntimeConfig, RuntimeError};
use chronon_server::status_cell::StatusCell;
use chronon_wire::tls;
use temporary::Temporary;

/// Run a node. A flag has the word over its variable, that over the configuration file, that over the default.
#[derive(Args, Debug)]
pub(super) struct ServeArgs {
    /// A TOML file; its keys are the flags below with `_` for `-`.
    #[arg(long, env = "CHRONON_CONFIG")]
    config: Option<PathBuf>,
    /// Run a single node for trying things out, and print commands to try. Its data is temporary unless you give
    /// --data-dir, which is formatted on first use.
    #[arg(long, conflicts_with_all = ["config", "cluster", "node", "peers", "peers_listen"])]
    dev: bool,
    /// Serve ChronosDB clients: number partitions from 0 and create topics on first use. Without --cluster, --node
    /// and --peers, run a single node and format --data-dir on first use.
    #[arg(
        long,
        env = "CHRONON_CHRONOSDB",
        value_name = "BOOL",
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    chronosdb: Option<String>,
    /// Where the node keeps its data.
    #[arg(long, env = "CHRONON_DATA_DIR")]
    data_dir: Option<String>,
    /// What drives its disk: io_uring, which gives way to sync where the kernel refuses it, or sync [default: io_uring].
    #[arg(long, env = "CHRONON_DISK")]
    disk: Option<String>,
    /// The cluster it belongs to, in hex.
    #[arg(long, env = "CHRONON_CLUSTER")]
    cluster: Option<String>,
    /// Which node it is.
    #[arg(long, env = "CHRONON_NODE")]
    node: Option<String>,
    /// Where to listen for clients [default: 127.0.0.1:9100].
    #[arg(long, env = "CHRONON_REQUESTS")]
    requests: Option<String>,
    /// Where to listen for other nodes [default: 127.0.0.1:9200].
    #[arg(long, env = "CHRONON_PEERS_LISTEN")]
    peers_listen: Option<String>,
    /// Where to serve HTTP [default: 127.0.0.1:8080].
    #[arg(long, env = "CHRONON_HTTP")]
    http: Option<String>,
    /// Where to serve gRPC, if the cluster has groups for events [default: 127.0.0.1:9000].
    #[arg(long, env = "CHRONON_GRPC")]
    grpc: Option<String>,
    /// Serve gRPC over TLS: the node's certificate in PEM, and those between it and its authority.
    #[arg(long, env = "CHRONON_GRPC_CERTIFICATE")]
    grpc_certificate: Option<String>,
    /// The private key of that certificate, in PEM.
    #[arg(long, env = "CHRONON_GRPC_KEY")]
    grpc_key: Option<String>,
    /// Serve only clients that show a certificate of this authority, in PEM.
    #[arg(long, env = "CHRONON_GRPC_CLIENT_CA")]
    grpc_client_ca: Option<String>,
    /// Where other nodes are reached by this one's gateway, as in 1=10.0.0.1:9100,2=10.0.0.2:9100, if not where they say that they listen.
    #[arg(long, env = "CHRONON_PEERS_REQUESTS")]
    peers_requests: Option<String>,
    /// Where the other nodes listen for nodes, as in 1=10.0.0.1:9200,2=10.0.0.2:9200.
    #[arg(long, env = "CHRONON_PEERS")]
    peers: Option<String>,
    /// Where side effects may be posted: what their URLs may begin with, as in https://hooks.example.com/,http://127.0.0.1:*/in/
    /// [default: nowhere; with --dev this machine].
    #[arg(long, env = "CHRONON_WEBHOOKS")]
    webhooks: Option<String>,
    /// Post to https:// addresses with a certificate of this authority as well, in PEM.
    #[arg(long, env = "CHRONON_WEBHOOK_CA")]
    webhook_ca: Option<String>,
    /// Milliseconds that a node's wall clock may be off: a majority of clocks must agree within twice this [default: 500].
    #[arg(long, env = "CHRONON_CLOCK_TOLERANCE_MS")]
    clock_tolerance_ms: Option<String>,
    /// Short flushes of the journal that may be on their way at once, up to 16; long ones overlap anyway [default: 1].
    #[arg(long, env = "CHRONON_FLUSHES_IN_FLIGHT")]
    flushes_in_flight: Option<String>,
}

/// What a node serves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Served<A> {
    /// The application.
    pub application: A,
    /// The groups of a node for trying things out, each with its kind. The application knows no other kinds.
    pub groups: Groups,
    /// Commands to try there; `{nodes}` and `{http}` stand for where it listens.
    pub invitation: &'static str,
}

/// What the binary serves.
pub(super) const BUILTIN: Served<Builtin> = Served {
    application: Builtin,
    groups: &[(0, "bank"), (1, "register"), (2, "post"), (3, "catalog"), (4, "events"), (5, "events")],
    invitation: banner::COMMANDS,
};

/// Everything that decides how a node starts.
#[derive(Debug, Default)]
pub(super) struct Launch {
    /// Flags, variables and the configuration file, merged.
    pub settings: Settings,
    pub dev: bool,
    /// The number of partitions that ChronosDB's `-partition-count` asks for.
    pub partitions: Option<u32>,
    /// The limits of topics that are created on first use.
    pub topics: TopicConfig,
}

/// Runs a node until it halts, or somebody ends it.
pub(super) fn run<A: ChrApplication>(
    served: Served<A>,
    args: &ServeArgs,
    given: &ArgMatches,
    output: Format,
) -> anyhow::Result<Answer> {
    let settings = settings(args, given)?;
    anyhow::ensure!(
        args.dev || args.config.is_some() || !settings.is_empty(),
        "nothing says what to serve: give --dev to try things out, --config FILE, or flags"
    );
    launch(served, Launch { settings, dev: args.dev, ..Launch::default() }, output)
}

/// Like [`run`], after the command line has been read.
pub(super) fn launch<A: ChrApplication>(
    served: Served<A>,
    mut launch: Launch,
    output: Format,
) -> anyhow::Result<Answer> {
    let for_chronosdb = switch(&launch.settings, "chronosdb")?;
    // Declared first, so that every return removes the directory after the node has let go of it.
    let (mut temporary, mut ending) = (None, None);
    if launch.dev && !launch.settings.contains_key("data_dir") {
        let (directory, signals) = Temporary::create()?;
        let text = directory.path().display().to_string();
        launch.settings.insert("data_dir", Given { text, source: Source::Default });
        (temporary, ending) = (Some(directory), Some(signals));
    }
    let is_member = ["cluster", "node", "peers"].iter().any(|key| launch.settings.contains_key(key));
    let is_alone = launch.dev || (for_chronosdb && !is_member);
    let config = if is_alone {
        lone_config(&launch, served.groups, for_chronosdb)?
    } else {
        ServeConfig::resolve(launch.settings.clone(), Settings::new())?
    };
    let tls =
        config.grpc_tls.as_ref().map(ServerTls::read).transpose().context("cannot serve gRPC over TLS")?;
    let mut webhooks = Receivers::new(config.webhooks);
    if let Some(path) = &config.webhook_ca {
        webhooks.authorities = tls::authorities(path).context("cannot trust receivers of webhooks")?;
    }
    let directory = DataDirectory::open_to_serve(&config.data_dir)?;
    let groups = directory.identity()?.groups;
    knows(served.groups, &groups).with_context(|| format!("data directory {}", config.data_dir.display()))?;
    if for_chronosdb {
        chronosdb::check_layout(&groups, launch.partitions, is_alone)
            .with_context(|| format!("data directory {}", config.data_dir.display()))?;
    }
    // ChronosDB has no such port, so its command lines do not keep two nodes of one machine apart.
    let may_move = is_alone && !launch.dev && !launch.settings.contains_key("requests");
    let listeners = Listeners {
        requests: match bind("requests", config.requests) {
            Err(error) if may_move => {
                tracing::warn!("the requests port moves to a free one: {error}");
                bind("requests", SocketAddr::new(config.requests.ip(), 0))?
            }
            bound => bound?,
        },
        peers: bind("peers_listen", config.peers_listen)?,
    };
    let http_listener = bind("http", config.http)?;
    let requests = listeners.requests.local_addr().context("cannot listen for requests")?;
    let mut nodes = config.peers_requests;
    nodes.insert(config.node, within_reach(requests));
    let nodes = AddressBook::new(nodes);
    let gateway = ClusterMap { local: config.node, nodes: nodes.clone(), groups };
    let grpc = grpc::is_wanted(&gateway).then(|| bind("grpc", config.grpc)).transpose()?;
    let grpc_address = grpc.as_ref().map(TcpListener::local_addr).transpose().context("cannot serve gRPC")?;
    let http_address = http_listener.local_addr().context("cannot serve HTTP")?;
    let node = NodeConfig {
        cluster: config.cluster,
        node: config.node,
        engine: config.engine,
        limits: Limits::default(),
        timeouts: Timeouts { clock_tolerance: config.clock_tolerance, ..Timeouts::default() },
    };
    let status = StatusCell::default();
    let (peers, room) = (config.peers, ConnectionLimits::claim());
    let poster = Poster::new(config.cluster, webhooks.clone());
    let clients_max = room.requests;
    let runtime = RuntimeConfig { node, disk: config.disk, peers, nodes, webhooks, clients_max };
    let metrics = Metrics::default();
    let (application, counts) = (served.application, metrics.driver.clone());
    let runtime = Runtime::new(application, runtime, directory, listeners, status.clone(), counts)?;
    let disk = DiskUsage { data_dir: config.data_dir.clone() };
    let beside = NodeHandle { status: status.clone(), disk, metrics: metrics.gateway.clone(), room };
    http::start(http_listener, status, metrics, room.http).context("cannot serve HTTP")?;
    let policy = TopicPolicy {
        numbers_from_zero: for_chronosdb,
        config: launch.topics,
        ..TopicPolicy::new(&gateway, launch.dev || for_chronosdb)
    };
    let serving = grpc.map(|listener| {
        grpc::start_with(listener, tls, gateway, policy, poster, beside).context("cannot serve gRPC")
    });
    let serving = serving.transpose()?;
    let ending = ending.map_or_else(Ending::new, Ok);
    let told = ending.and_then(|ending| ending.in_order_when_told(runtime.stop(), serving));
    told.context("cannot listen for signals")?;
    tracing::info!(
        node = %config.node,
        cluster = format!("{:032x}", config.cluster.get()),
        data_dir = %config.data_dir.display(),
        %requests,
        http = %http_address,
        grpc = grpc_address.map(tracing::field::display),
        grpc_over = grpc_address.map(|_| spoken_over(config.grpc_tls.as_ref())),
        "serving"
    );
    if launch.dev {
        let invitation = Invitation {
            commands: served.invitation,
            requests,
            http: http_address,
            grpc: grpc_address,
            tls: config.grpc_tls.as_ref(),
            data_dir: &config.data_dir,
            is_temporary: temporary.is_some(),
        };
        super::print(output, &invitation.answer());
    }
    match runtime.run() {
        RuntimeError::Stopped => {
            Ok(Answer { text: "The node has ended.".to_owned(), json: json!({ "ended": true }) })
        }
        error => Err(error).with_context(|| format!("data directory {}", config.data_dir.display())),
    }
}

/// Who reads along, and who is served.
fn spoken_over(tls: Option<&TlsFiles>) -> &'static str {
    match tls {
        None => "plain TCP",
        Some(TlsFiles { client_ca: None, .. }) => "TLS",
        Some(_) => "TLS, for clients with a certificate",
    }
}

/// Whether an application with `own` groups knows what these are.
fn knows(own: Groups, groups: &[GroupInit]) -> anyhow::Result<()> {
    let Some(other) = groups.iter().find(|init| own.iter().all(|(_, kind)| *kind != init.kind)) else {
        return Ok(());
    };
    let kinds: BTreeSet<&str> = own.iter().map(|(_, kind)| *kind).collect();
    anyhow::bail!(
        "group {} is of kind {}, and this program knows {}: start the program that formatted the directory, or format another one with \
         this one",
        other.group,
        other.kind,
        Vec::from_iter(kinds).join(", ")
    )
}

/// Merges the command line, the environment and the configuration file, in this order of precedence.
pub(super) fn settings(args: &ServeArgs, given: &ArgMatches) -> anyhow::Result<Settings> {
    let mut settings = args.config.as_deref().map(read_file).transpose()?.unwrap_or_default();
    for (key, _) in keys() {
        if let Some(text) = given.get_one::<String>(key) {
            let source = match given.value_source(key) {
                Some(ValueSource::EnvVariable) => Source::Variable(variable(key)),
                _ => Source::Flag(format!("--{}", flag(key))),
            };
            settings.insert(key, Given { text: text.clone(), source });
        }
    }
    Ok(settings)
}

/// A cluster of one, formatted when its directory is not there yet.
fn lone_config(launch: &Launch, groups: Groups, for_chronosdb: bool) -> anyhow::Result<ServeConfig> {
    let (mut settings, mut rest) = (launch.settings.clone(), Settings::new());
    let mut default = |key, text: String| rest.insert(key, Given { text, source: Source::Default });
    default("cluster", "0".to_owned());
    default("node", LONE_NODE.to_string());
    default("peers_listen", "127.0.0.1:0".to_owned());
    if launch.dev {
        // Variables meant for a member of a cluster mean nothing here.
        settings.retain(|key, _| !["cluster", "node"].contains(key) && !key.starts_with("peers"));
        default("webhooks", "http://127.0.0.1:*/,http://localhost:*/".to_owned());
    }
    let mut config = ServeConfig::resolve(settings, rest)?;
    let identity = match (for_chronosdb, launch.dev) {
        (false, _) => lone_node(&config.data_dir, groups)?,
        (true, true) => lone_chronosdb_node(&config.data_dir, groups)?,
        (true, false) => chronosdb::found(&config.data_dir, groups, launch.partitions)?,
    };
    config.cluster = identity.cluster;
    Ok(config)
}

fn bind(key: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).map_err(|error| {
        let elsewhere = format!("choose another with --{} or {}", flag(key), variable(key));
        match error.kind() {
            io::ErrorKind::AddrInUse => {
                anyhow::anyhow!("key `{key}`: {address} is taken by another process; {elsewhere}")
            }
            _ => anyhow::anyhow!("key `{key}`: cannot listen on {address}: {error}; {elsewhere}"),
        }
    })
}

/// Where a node listens, seen from itself: what listens everywhere listens here as well.
fn within_reach(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    address
}

const LONE_NODE: NodeId = NodeId::new(1);
