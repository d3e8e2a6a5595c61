//! `chronon serve`: resolves the configuration, opens the data directory and ports, and runs a
//! node.

mod banner;
pub(super) mod chronosdb_layout;
mod kafka;
mod managed;
mod protection;
mod raft;
pub(super) mod shutdown;
mod telemetry;
mod temporary;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use chronon_core::types::{GroupInit, NodeId, Protocol};
use chronon_db::events::TopicConfig;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use serde_json::json;

use crate::args::Groups;
use crate::output::print;
use crate::output::{Answer, Format};
use crate::serve::shutdown::Shutdown;
use banner::Banner;
use chronon_broker::io::HistorySettings;
use chronon_frontend::assembly::Assembly;
use chronon_frontend::grpc;
use chronon_frontend::http::{self, ApiOptions};
use chronon_frontend::shared::tls::ServerTls;
use chronon_server::any_runtime::{RaftParts, RuntimeParts, Started, start_builtin};
use chronon_server::bootstrap::{lone_chronosdb_node, lone_node_with, require_protocol};
use chronon_server::broker::ClusterMap;
use chronon_server::config::{
    Given, HttpApiSettings, Insecure, KafkaSettings, RaftSettings, RecordSettings, ServeConfig, Settings,
    Source, TlsFiles, TlsSettings, flag, keys, read_file, switch, variable,
};
use chronon_server::disk::DataDirectory;
use chronon_server::net::address_book::AddressBook;
use chronon_server::net::tls::TlsMode;
use chronon_server::object_store::ObjectStore;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::Receivers;
use chronon_server::recorder::{Program, Recorder};
use chronon_server::runtime::{Listeners, RuntimeError};
use chronon_server::status_cell::StatusCell;
use chronon_wire::tls;
use managed::{ManagedArgs, Upkeep};
use protection::{Ports, Protection};
use temporary::Temporary;

/// Run a node.
///
/// A flag overrides its environment variable, which overrides the configuration file.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon serve --dev\n\
    chronon serve --init --data-dir /var/lib/chronon\n\
    chronon serve --join-file join.token --data-dir /var/lib/chronon\n\
    chronon serve --config /etc/chronon/chronon.toml\n\
    chronon serve --data-dir /var/lib/chronon --cluster prod --node 1 \\\n\
    --peers 1=10.0.0.1:9200,2=10.0.0.2:9200,3=10.0.0.3:9200 \\\n\
    --peers-listen 10.0.0.1:9200 --requests 10.0.0.1:9100 --grpc 10.0.0.1:9000")]
pub(super) struct ServeArgs {
    /// A TOML configuration file; its keys are the flags below, with `_` for `-`.
    #[arg(long, env = "CHRONON_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Run a single node for trying things out, and print commands to try. Its data is temporary
    /// unless you give --data-dir, which is formatted on first use.
    #[arg(long, conflicts_with_all = ["config", "cluster", "node", "peers", "peers_listen"])]
    dev: bool,
    #[command(flatten)]
    managed: ManagedArgs,
    /// The host at which other machines reach a node from --init, --join or --seeds, and any further names for its
    /// certificate. Its ports listen there by default [default: this machine's address].
    #[arg(long, env = "CHRONON_ADVERTISE", value_name = "HOST,...")]
    advertise: Option<String>,
    /// The consensus protocol of a node that formats itself, as with --dev: vsr or raft [default:
    /// vsr]. A directory that was formatted for another protocol is refused.
    #[arg(long, value_name = "PROTOCOL")]
    consensus: Option<Protocol>,
    /// Serve ChronosDB clients: number partitions from 0 and create topics on first use. Without
    /// --cluster, --node and --peers, run a single node and format --data-dir on first use.
    #[arg(
        long,
        env = "CHRONON_CHRONOSDB",
        value_name = "BOOL",
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    chronosdb: Option<String>,
    /// The memory for events in requests, responses, caches and webhook posts, such as 512MiB
    /// [default: a quarter of `memory`, from 128MiB to 1GiB].
    #[arg(long, env = "CHRONON_BUFFER_MEMORY", value_name = "SIZE")]
    buffer_memory: Option<String>,
    /// The memory beyond which events and message ids move to disk, such as 1GiB [default: half of the
    /// machine's or the container's].
    #[arg(long, env = "CHRONON_MEMORY", value_name = "SIZE")]
    memory: Option<String>,
    /// Move the oldest settled events to this S3-compatible bucket, such as s3://my-bucket/chronon. The AWS_*
    /// variables give the credentials and the endpoint.
    #[arg(long, env = "CHRONON_HISTORY_URL", value_name = "URL")]
    history_url: Option<String>,
    /// With --history-url, the newest part of the log that stays on this node [default: 4GiB].
    #[arg(long, env = "CHRONON_HISTORY_LOCAL", value_name = "SIZE")]
    history_local: Option<String>,
    /// With --history-url, the time for which an object stays after its events have gone. It must exceed the
    /// time that a backup takes [default: 6h].
    #[arg(long, env = "CHRONON_HISTORY_GRACE", value_name = "SPAN")]
    history_grace: Option<String>,
    /// The node's data directory, created by --init, --join or `chronon format`.
    #[arg(long, env = "CHRONON_DATA_DIR", value_name = "DIR")]
    data_dir: Option<String>,
    /// The disk backend: io_uring or sync. io_uring falls back to sync if the kernel refuses it
    /// [default: io_uring, or sync in a build without it].
    #[arg(long, env = "CHRONON_DISK", value_name = "BACKEND")]
    disk: Option<String>,
    /// The cluster's name or hex id, as given to `chronon format`.
    #[arg(long, env = "CHRONON_CLUSTER", value_name = "NAME")]
    cluster: Option<String>,
    /// This node's id, as given to `chronon format`.
    #[arg(long, env = "CHRONON_NODE", value_name = "ID")]
    node: Option<String>,
    /// The address of the requests port, which serves other nodes' gateways and the commands that
    /// take --nodes [default: 127.0.0.1:9100].
    #[arg(long, env = "CHRONON_REQUESTS", value_name = "ADDRESS")]
    requests: Option<String>,
    /// The address for replication traffic from other nodes [default: 127.0.0.1:9200].
    #[arg(long, env = "CHRONON_PEERS_LISTEN", value_name = "ADDRESS")]
    peers_listen: Option<String>,
    /// The address for health checks, metrics and the HTTP API [default: 127.0.0.1:8080].
    #[arg(long, env = "CHRONON_HTTP", value_name = "ADDRESS")]
    http: Option<String>,
    /// The address for gRPC clients and the commands that take --server; used only if the cluster
    /// has `events` groups [default: 127.0.0.1:9000].
    #[arg(long, env = "CHRONON_GRPC", value_name = "ADDRESS")]
    grpc: Option<String>,
    /// Let ports be unprotected, as on a private network: true, or some of peers_listen, requests, raft_listen, grpc,
    /// http, kafka and udp [default: false].
    #[arg(long, env = "CHRONON_INSECURE", value_name = "BOOL|PORT,...", num_args = 0..=1, default_missing_value = "true")]
    insecure: Option<String>,
    /// Serve gRPC over TLS with this certificate, followed by any intermediates (PEM).
    #[arg(long, env = "CHRONON_GRPC_CERTIFICATE", value_name = "FILE")]
    grpc_certificate: Option<String>,
    /// The private key of --grpc-certificate (PEM).
    #[arg(long, env = "CHRONON_GRPC_KEY", value_name = "FILE")]
    grpc_key: Option<String>,
    /// Require gRPC clients to present a certificate signed by this CA (PEM).
    #[arg(long, env = "CHRONON_GRPC_CLIENT_CA", value_name = "FILE")]
    grpc_client_ca: Option<String>,
    /// This node's certificate from `chronon tls init` (PEM). It turns on mutual TLS for peer links,
    /// the requests port and RaftService.
    #[arg(long, env = "CHRONON_NODE_CERTIFICATE", value_name = "FILE")]
    node_certificate: Option<String>,
    /// The private key of --node-certificate (PEM).
    #[arg(long, env = "CHRONON_NODE_KEY", value_name = "FILE")]
    node_key: Option<String>,
    /// The CAs that sign the certificates of nodes and administrators (PEM).
    #[arg(long, env = "CHRONON_NODE_CA", value_name = "FILE")]
    node_ca: Option<String>,
    /// TLS on peer links and the requests port: off, prefer or require. prefer also allows plain
    /// TCP, while a running cluster moves to TLS [default: require with --node-certificate or
    /// --grpc-client-ca, else off].
    #[arg(long, env = "CHRONON_NODE_TLS", value_name = "MODE")]
    node_tls: Option<String>,
    /// Serve HTTP over TLS with this certificate, followed by any intermediates (PEM).
    #[arg(long, env = "CHRONON_HTTP_CERTIFICATE", value_name = "FILE")]
    http_certificate: Option<String>,
    /// The private key of --http-certificate (PEM).
    #[arg(long, env = "CHRONON_HTTP_KEY", value_name = "FILE")]
    http_key: Option<String>,
    /// Require HTTP clients, including probes, to present a certificate signed by this CA (PEM).
    #[arg(long, env = "CHRONON_HTTP_CLIENT_CA", value_name = "FILE")]
    http_client_ca: Option<String>,
    /// Serve the HTTP API to everybody who reaches --http, even while access control is off
    /// [default: only with access control; true with --dev].
    #[arg(long, env = "CHRONON_HTTP_API", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    http_api: Option<String>,
    /// The host names under which the HTTP API answers while access control is off, beside localhost
    /// and IP addresses.
    #[arg(long, env = "CHRONON_HTTP_HOSTS", value_name = "NAME,...")]
    http_hosts: Option<String>,
    /// Serve /metrics and /status only to identities that may monitor, or read all topics. Probes stay open
    /// [default: while access control is on].
    #[arg(long, env = "CHRONON_METRICS_AUTH", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    metrics_auth: Option<String>,
    /// The requests addresses of other nodes, as in 1=10.0.0.1:9100,2=10.0.0.2:9100. Needed only if
    /// they differ from the addresses that those nodes announce.
    #[arg(long, env = "CHRONON_PEERS_REQUESTS", value_name = "ID=ADDRESS,...")]
    peers_requests: Option<String>,
    /// The --peers-listen addresses of the cluster's nodes, as in 1=10.0.0.1:9200,2=10.0.0.2:9200.
    #[arg(long, env = "CHRONON_PEERS", value_name = "ID=ADDRESS,...")]
    peers: Option<String>,
    /// URL prefixes that webhooks and side effects may post to, as in
    /// https://hooks.example.com/,http://127.0.0.1:*/in/ [default: none; with --dev, this machine].
    #[arg(long, env = "CHRONON_WEBHOOKS", value_name = "URL,...")]
    webhooks: Option<String>,
    /// An additional CA certificate to trust for https:// webhooks (PEM).
    #[arg(long, env = "CHRONON_WEBHOOK_CA", value_name = "FILE")]
    webhook_ca: Option<String>,
    /// Also trust the operating system's CA certificates for https:// webhooks.
    #[arg(long, env = "CHRONON_WEBHOOK_SYSTEM_CA", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    webhook_system_ca: Option<String>,
    /// The networks that a webhook's host name may resolve to: public, private, loopback, link-local,
    /// or ranges such as 10.2.0.0/16 [default: public,private,loopback].
    #[arg(long, env = "CHRONON_WEBHOOK_NETWORKS", value_name = "NETWORK,...")]
    webhook_networks: Option<String>,
    /// The networks that count as public, for tenants who may post to any public host [default: public].
    #[arg(long, env = "CHRONON_WEBHOOK_PUBLIC_NETWORKS", value_name = "NETWORK,...")]
    webhook_public_networks: Option<String>,
    /// Send webhooks through this HTTP proxy, as in http://USER:PASSWORD@HOST:PORT.
    #[arg(long, env = "CHRONON_WEBHOOK_PROXY", value_name = "URL", hide_env_values = true)]
    webhook_proxy: Option<String>,
    /// Domains, addresses and ranges that bypass --webhook-proxy, as in localhost,.internal.
    #[arg(long, env = "CHRONON_WEBHOOK_NO_PROXY", value_name = "HOST,...")]
    webhook_no_proxy: Option<String>,
    /// The largest error allowed in a node's wall clock, in milliseconds or as a span. A majority
    /// of clocks must agree within twice this [default: 500].
    #[arg(long, env = "CHRONON_CLOCK_TOLERANCE_MS", value_name = "MS")]
    clock_tolerance_ms: Option<String>,
    /// The number of small journal flushes that may be in flight at once, up to 16; large flushes
    /// always overlap [default: 1].
    #[arg(long, env = "CHRONON_FLUSHES_IN_FLIGHT", value_name = "N")]
    flushes_in_flight: Option<String>,
    /// Serve the gRPC RaftService on this address. Raft groups use it between nodes that both have
    /// one, and the peer links otherwise [default: off].
    #[arg(long, env = "CHRONON_RAFT_LISTEN", value_name = "ADDRESS")]
    raft_listen: Option<String>,
    /// The host and port at which other nodes reach --raft-listen [default: that address; for a
    /// wildcard, this node's host in their --peers].
    #[arg(long, env = "CHRONON_RAFT_ADVERTISE", value_name = "ADDRESS")]
    raft_advertise: Option<String>,
    /// The CA that signs every node's --grpc-certificate, for mutual TLS on --raft-listen without
    /// --node-certificate (PEM) [default: --grpc-client-ca].
    #[arg(long, env = "CHRONON_RAFT_CA", value_name = "FILE")]
    raft_ca: Option<String>,
    /// Take a snapshot of a Raft group after this many entries, and compact its log [default: by
    /// the journal's size only].
    #[arg(long, env = "CHRONON_RAFT_SNAPSHOT_THRESHOLD", value_name = "N")]
    raft_snapshot_threshold: Option<String>,
    /// The address for Kafka clients, or off [default: off; with --dev, 127.0.0.1:9092 if it is free].
    #[arg(long, env = "CHRONON_KAFKA", value_name = "ADDRESS")]
    kafka: Option<String>,
    /// The host and port at which clients reach --kafka; a wildcard address needs it [default: that
    /// address].
    #[arg(long, env = "CHRONON_KAFKA_ADVERTISE", value_name = "ADDRESS")]
    kafka_advertise: Option<String>,
    /// Serve Kafka over TLS with this certificate, followed by any intermediates (PEM).
    #[arg(long, env = "CHRONON_KAFKA_CERTIFICATE", value_name = "FILE")]
    kafka_certificate: Option<String>,
    /// The private key of --kafka-certificate (PEM).
    #[arg(long, env = "CHRONON_KAFKA_KEY", value_name = "FILE")]
    kafka_key: Option<String>,
    /// Require Kafka clients to present a certificate signed by this CA (PEM).
    #[arg(long, env = "CHRONON_KAFKA_CLIENT_CA", value_name = "FILE")]
    kafka_client_ca: Option<String>,
    /// Further Kafka ports for clients on other networks, such as outside=0.0.0.0:9094/node-1.example.com:9094. Each has
    /// a name, a listen address and an advertised one. Separate several with commas.
    #[arg(long, env = "CHRONON_KAFKA_LISTENERS", value_name = "LIST")]
    kafka_listeners: Option<String>,
    /// Publish the UDP datagrams that arrive at this address. They are not encrypted [default: off].
    #[arg(long, env = "CHRONON_UDP", value_name = "ADDRESS")]
    udp: Option<String>,
    /// Record every input of the node in this directory, for `chronon-sim replay --recording`. The
    /// files contain payloads and webhook secrets [default: off].
    #[arg(long, env = "CHRONON_RECORD", value_name = "DIR")]
    record: Option<String>,
    /// Stop recording once the files of this start have this size; the node goes on [default:
    /// 1GiB].
    #[arg(long, env = "CHRONON_RECORD_LIMIT", value_name = "SIZE")]
    record_limit: Option<String>,
}

/// An application, and the settings that `serve` needs for it.
pub(super) struct Served<'a> {
    /// Assembles the node for the application.
    pub start: Box<dyn FnOnce(RuntimeParts) -> Started<'a> + 'a>,
    /// The groups of a `--dev` node, each with its kind. The application supports no other kinds.
    pub groups: Groups,
    /// The commands that `--dev` suggests, with the placeholders of [`Banner::commands`].
    pub banner: &'static str,
    /// The identity of this program in recordings.
    pub program: Program,
}

/// The built-in applications of the `chronon` binary. `version` is the text of `--version`.
pub(super) fn builtin(version: &str) -> Served<'static> {
    Served {
        start: Box::new(start_builtin),
        groups: &[(0, "bank"), (1, "register"), (2, "post"), (3, "catalog"), (4, "events"), (5, "events")],
        banner: banner::COMMANDS,
        program: Program { build: version.lines().next().unwrap_or_default().to_owned(), custom_name: None },
    }
}

/// The settings with which a node starts.
#[derive(Debug, Default)]
pub(super) struct Launch {
    /// Flags, variables and the configuration file, merged.
    pub settings: Settings,
    pub dev: bool,
    /// The protocol that every group must run.
    pub consensus: Option<Protocol>,
    /// The number of partitions that ChronosDB's `-partition-count` asks for.
    pub partitions: Option<u32>,
    /// The limits of topics that are created on first use.
    pub topics: TopicConfig,
    /// Set for a self-managed node.
    pub upkeep: Option<Upkeep>,
}

/// Runs a node until it halts or receives a termination signal.
pub(super) fn run(
    served: Served<'_>,
    args: &ServeArgs,
    given: &ArgMatches,
    output: Format,
) -> anyhow::Result<Answer> {
    let mut settings = settings(args, given)?;
    anyhow::ensure!(
        served.program.custom_name.is_none() || !args.managed.sets_up(),
        "--init, --join and --seeds need the event database, which this program lacks; use its `format` command"
    );
    if let Some(data_dir) = settings.get("data_dir") {
        chronon_server::certificate_clock::follow_node(Path::new(&data_dir.text));
    }
    let upkeep = args.managed.prepare(&mut settings, args.config.as_deref(), args.consensus, output)?;
    anyhow::ensure!(
        upkeep.is_none() || !args.dev,
        "--data-dir holds a node of a cluster; start it without --dev"
    );
    anyhow::ensure!(
        args.dev || args.config.is_some() || !settings.is_empty(),
        "no configuration was given: use --dev to try things out, --init to found a cluster, --config FILE, or flags (see `chronon serve --help`)"
    );
    launch(
        served,
        Launch { settings, dev: args.dev, consensus: args.consensus, upkeep, ..Launch::default() },
        output,
    )
}

/// Like [`run`], after the command line has been read.
pub(super) fn launch(served: Served<'_>, mut launch: Launch, output: Format) -> anyhow::Result<Answer> {
    let for_chronosdb = switch(&launch.settings, "chronosdb")?;
    let buffers = chronon_server::config::buffers(&launch.settings)?;
    let memory = chronon_server::config::memory(&launch.settings)?;
    let history = open_history(&launch.settings)?;
    let udp = chronon_server::config::udp_address(&launch.settings)?;
    let kafka_settings = KafkaSettings::resolve(&launch.settings)?;
    let raft = RaftSettings::resolve(&launch.settings)?;
    let tls_settings = TlsSettings::resolve(&launch.settings)?;
    let record = RecordSettings::resolve(&launch.settings)?;
    let http_api = HttpApiSettings::resolve(&launch.settings)?;
    let insecure = Insecure::resolve(&launch.settings)?;
    // Declared first and so dropped last: the directory is removed after the node has closed it.
    let mut temporary = None;
    let mut shutdown = None;
    if launch.dev && !launch.settings.contains_key("data_dir") {
        let (directory, signals) = Temporary::create()?;
        let text = directory.path().display().to_string();
        launch.settings.insert("data_dir", Given { text, source: Source::Default });
        temporary = Some(directory);
        shutdown = Some(signals);
    }
    let is_member = ["cluster", "node", "peers"].iter().any(|key| launch.settings.contains_key(key));
    let is_alone = launch.dev || (for_chronosdb && !is_member);
    let config = if is_alone {
        lone_config(&launch, served.groups, for_chronosdb)?
    } else {
        ServeConfig::resolve(launch.settings.clone(), Settings::new())?
    };
    if let Some(protocol) = launch.consensus.filter(|_| !is_alone) {
        require_protocol(&config.data_dir, protocol)?;
    }
    let tls =
        config.grpc_tls.as_ref().map(ServerTls::read).transpose().context("cannot serve gRPC over TLS")?;
    let tls = tls.map(|tls| tls.guarded_at(protection::guarded(&insecure, "grpc", config.grpc)));
    let mut webhooks = Receivers::new(config.webhooks.clone());
    if let Some(path) = &config.webhook_ca {
        webhooks.authorities =
            tls::authorities(path).context("cannot load the CA certificate for webhooks")?;
    }
    chronon_server::config::add_system_authorities(&launch.settings, &mut webhooks.authorities)?;
    let directory = DataDirectory::open_to_serve(&config.data_dir)?;
    let groups = directory.identity()?.groups;
    let protocols = directory.protocols()?;
    raft::check_groups(&launch.settings, &protocols)?;
    let ports = Ports {
        config: &config,
        tls: &tls_settings,
        raft: &raft,
        kafka: &kafka_settings,
        udp,
        has_open_api: http_api.is_always_on == Some(true),
        insecure: &insecure,
    };
    let protection = Protection::start(&ports, &groups)?;
    check_kinds(served.groups, &groups)
        .with_context(|| format!("data directory {}", config.data_dir.display()))?;
    if for_chronosdb {
        chronosdb_layout::check(&groups, launch.partitions, is_alone)
            .with_context(|| format!("data directory {}", config.data_dir.display()))?;
    }
    // ChronosDB has no requests port, so its command lines never set one. Two nodes on one machine
    // would collide on the default.
    let may_move = is_alone && !launch.dev && !launch.settings.contains_key("requests");
    let listeners = Listeners {
        requests: match bind("requests", config.requests) {
            Err(error) if may_move => {
                tracing::warn!(
                    "cannot listen on the default requests port, so the node is using a free requests \
                     port instead: {error}"
                );
                bind("requests", SocketAddr::new(config.requests.ip(), 0))?
            }
            bound => bound?,
        },
        peers: bind("peers_listen", config.peers_listen)?,
    };
    let http_listener = bind("http", config.http)?;
    let requests = listeners.requests.local_addr().context("cannot listen for requests")?;
    let mut nodes = config.peers_requests.clone();
    nodes.insert(config.node, reachable(requests));
    let nodes = AddressBook::new(nodes).with_tls(protection.node.clone()).movable(launch.upkeep.is_some());
    let gateway = ClusterMap { local: config.node, nodes, groups };
    anyhow::ensure!(
        http_api.is_always_on != Some(true) || grpc::is_wanted(&gateway),
        "key `http_api`: the HTTP API needs groups of the kinds `catalog` and `events`, and this cluster lacks them"
    );
    anyhow::ensure!(
        http_api.metrics_auth != Some(true) || grpc::is_wanted(&gateway),
        "key `metrics_auth`: tokens need groups of the kinds `catalog` and `events`, and this cluster lacks them; \
         use `http_client_ca` instead"
    );
    anyhow::ensure!(
        history.is_none() || grpc::is_wanted(&gateway),
        "key `history_url`: it moves the events of groups of the kind `events`, and this cluster has none"
    );
    let grpc = grpc::is_wanted(&gateway).then(|| bind("grpc", config.grpc)).transpose()?;
    let grpc_address = grpc.as_ref().map(TcpListener::local_addr).transpose().context("cannot serve gRPC")?;
    let http_address = http_listener.local_addr().context("cannot serve HTTP")?;
    let mut room = ConnectionLimits::claim();
    let mut kafka = kafka::open(&launch, &ports, grpc.is_some(), &mut room)?;
    let kafka_listeners = kafka::open_further(&ports, kafka.as_mut())?;
    let kafka_address =
        kafka.as_ref().map(|port| port.listener.local_addr()).transpose().context("cannot serve Kafka")?;
    let mut assembly = Assembly::new(config.cluster, gateway, webhooks, room);
    assembly.runtime.node.engine = config.engine;
    assembly.runtime.node.timeouts.clock_tolerance = config.clock_tolerance;
    assembly.runtime.disk = config.disk;
    assembly.runtime.peers = config.peers;
    let recorder = match &record {
        Some(record) => Recorder::start(record, &served.program, &assembly.runtime.node, grpc.is_some())?,
        None => None,
    };
    let status = recorder.as_ref().map_or_else(StatusCell::default, StatusCell::recorded_by);
    let ahead = status.dev_clock().resume(&config.data_dir)?;
    anyhow::ensure!(
        launch.dev || ahead.is_zero(),
        "`chronon dev advance` has moved the time of {} ahead, so only `serve --dev` can run it",
        config.data_dir.display()
    );
    if let Some((store, rules)) = history {
        status.keep_history_in(store, rules);
    }
    assembly.status = status.clone();
    assembly.warnings.clone_from(&protection.warnings);
    assembly.broker.policy.creates_topics = launch.dev || for_chronosdb;
    assembly.broker.policy.numbers_from_zero = for_chronosdb;
    assembly.broker.policy.config = launch.topics;
    assembly.broker.buffers = buffers;
    assembly.broker.clock_ahead = launch.dev.then_some(ahead);

    let metrics = assembly.metrics.clone();
    let _exporter = telemetry::export_traces((config.node, &served.program.build), &status, &metrics)?;
    let port =
        raft::start(&raft, protection.for_raft_service(), &assembly.runtime.node, &protocols, &metrics)?;
    assembly.raft = RaftParts { snapshot_threshold: raft.snapshot_threshold, port };
    let (parts, broker) = assembly.finish(directory, listeners);
    let mut runtime = (served.start)(parts)?;
    runtime.set_memory(memory);
    if let Some((upkeep, tls)) = launch.upkeep.take().zip(protection.node.as_ref()) {
        upkeep.start(tls)?;
    }
    let node_tls = protection.mode().name();
    let https = protection.http.is_some();
    let serving =
        grpc.map(|listener| broker.start(listener, tls)).transpose().context("cannot serve gRPC")?;
    udp.map(|address| telemetry::listen_on_udp(address, serving.as_ref(), &metrics)).transpose()?;
    if let Some((options, serving)) = kafka.zip(serving.as_ref()) {
        chronon_kafka::start_with_listeners(options, kafka_listeners, serving, &metrics)
            .context("cannot serve Kafka")?;
    }
    // `--dev` must not open a way round client certificates that nobody has asked for.
    let is_api_implied = launch.dev
        && (!protection::checks_clients(config.grpc_tls.as_ref())
            || protection::checks_clients(tls_settings.http.as_ref()));
    let is_api_on = serving.is_some() && http_api.is_always_on.unwrap_or(is_api_implied);
    let api = serving.as_ref().map(|serving| ApiOptions::new(serving, is_api_on, http_api.hosts));
    let api = api.map(|api| api.with_metrics_auth(http_api.metrics_auth));
    http::start_with_api(http_listener, protection.http, status, metrics, room.http, api)
        .context("cannot serve HTTP")?;
    let shutdown = shutdown.map_or_else(Shutdown::new, Ok);
    let told = shutdown.and_then(|shutdown| shutdown.drain_on_signal(runtime.stop(), serving));
    told.context("cannot listen for signals")?;
    tracing::info!(
        node = %config.node,
        cluster = format!("{:032x}", config.cluster.get()),
        data_dir = %config.data_dir.display(),
        %requests,
        http = %http_address,
        grpc = grpc_address.map(tracing::field::display),
        grpc_over = grpc_address.map(|_| transport_security(config.grpc_tls.as_ref())),
        node_tls,
        https,
        kafka = kafka_address.map(tracing::field::display),
        memory_mib = memory >> 20,
        buffer_memory_mib = (buffers.requests + buffers.publishes + buffers.cache + buffers.responses + buffers.posts) >> 20,
        "serving"
    );
    protection.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if launch.dev {
        let banner = Banner {
            commands: served.banner,
            requests,
            http: http_address,
            grpc: grpc_address,
            kafka: kafka_address,
            tls: config.grpc_tls.as_ref(),
            requires_admin: node_tls == TlsMode::Require.name(),
            https,
            has_http_api: is_api_on,
            data_dir: &config.data_dir,
            is_temporary: temporary.is_some(),
        };
        print(output, &banner.answer());
    }
    match runtime.run() {
        RuntimeError::Stopped => {
            Ok(Answer { text: "The node has stopped.".to_owned(), json: json!({ "ended": true }) })
        }
        error => Err(error).with_context(|| format!("data directory {}", config.data_dir.display())),
    }
}

/// Describes the transport security of the gRPC port, for the log.
fn transport_security(tls: Option<&TlsFiles>) -> &'static str {
    match tls {
        None => "plain TCP",
        Some(TlsFiles { client_ca: None, .. }) => "TLS",
        Some(_) => "TLS, for clients with a certificate",
    }
}

/// Fails if one of `groups` has a kind that is not among the application's `own`.
fn check_kinds(own: Groups, groups: &[GroupInit]) -> anyhow::Result<()> {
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

/// Merges the command line, the environment and the configuration file, in this order of
/// precedence.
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

fn open_history(settings: &Settings) -> anyhow::Result<Option<(ObjectStore, HistorySettings)>> {
    let Some((url, rules)) = chronon_server::config::history(settings)? else { return Ok(None) };
    let store = ObjectStore::open(&url).map_err(|reason| anyhow::anyhow!("key `history_url`: {reason}"))?;
    Ok(Some((store, rules)))
}

/// Returns the configuration of a single-node cluster. Formats its directory on first use.
fn lone_config(launch: &Launch, groups: Groups, for_chronosdb: bool) -> anyhow::Result<ServeConfig> {
    let mut settings = launch.settings.clone();
    let mut rest = Settings::new();
    let mut default = |key, text: String| rest.insert(key, Given { text, source: Source::Default });
    default("cluster", "0".to_owned());
    default("node", LONE_NODE.to_string());
    default("peers_listen", "127.0.0.1:0".to_owned());
    if launch.dev {
        // `--dev` ignores variables that configure a member of a real cluster.
        settings.retain(|key, _| !["cluster", "node"].contains(key) && !key.starts_with("peers"));
        default("webhooks", "http://127.0.0.1:*/,http://localhost:*/".to_owned());
    }
    let mut config = ServeConfig::resolve(settings, rest)?;
    let identity = match (for_chronosdb, launch.dev) {
        (false, _) => lone_node_with(&config.data_dir, groups, launch.consensus)?,
        (true, true) => lone_chronosdb_node(&config.data_dir, groups, launch.consensus)?,
        (true, false) => {
            chronosdb_layout::open_or_format(&config.data_dir, groups, launch.partitions, launch.consensus)?
        }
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

/// Returns an address at which this machine reaches a listener: a wildcard becomes loopback.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    address
}

const LONE_NODE: NodeId = NodeId::new(1);
