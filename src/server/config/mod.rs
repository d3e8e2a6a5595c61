//! The configuration of `chronon serve`.
//!
//! A flag overrides a `CHRONON_` variable, which overrides the TOML file, which overrides the
//! default. Values from all sources are parsed by the same rules. An error names the source, the
//! key, the value and what is allowed.

mod history;
mod http_api;
mod insecure;
mod kafka;
mod memory;
mod raft;
mod record;
mod tls;
mod udp;
mod webhooks;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use chronon_core::engine::EngineConfig;
use chronon_core::types::{ClusterId, Hash, Nanos, NodeId};
use chronon_text::toml_lookalike;
use toml::Spanned;

use super::allowed::Allowed;
use crate::disk::backend::{Backend, HAS_IO_URING};
use crate::net::peer_resolver::Place;
use crate::small_file;
pub use history::history;
pub use http_api::HttpApiSettings;
#[doc(hidden)]
pub use insecure::Insecure;
pub use kafka::{KafkaListener, KafkaSettings};
pub use memory::{buffers, memory};
pub use raft::RaftSettings;
pub use record::RecordSettings;
pub use tls::TlsSettings;
pub use udp::udp_address;
pub use webhooks::add_system_authorities;

/// The validated configuration of a node.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ServeConfig {
    /// The data directory.
    pub data_dir: PathBuf,
    /// The disk backend.
    pub disk: Backend,
    /// The settings of the storage engine.
    pub engine: EngineConfig,
    /// The cluster id.
    pub cluster: ClusterId,
    /// The node id.
    pub node: NodeId,
    /// The listen address for native client requests.
    pub requests: SocketAddr,
    /// The listen address for other nodes.
    pub peers_listen: SocketAddr,
    /// The listen address for HTTP.
    pub http: SocketAddr,
    /// The listen address for gRPC, used if the cluster has event groups.
    pub grpc: SocketAddr,
    /// The TLS files for gRPC. Without them gRPC is unencrypted.
    pub grpc_tls: Option<TlsFiles>,
    /// The peer address of each node. An entry for this node is allowed and ignored.
    pub peers: BTreeMap<NodeId, Place>,
    /// The client addresses of the other nodes, to which the gateway sends requests for the groups
    /// that they lead.
    pub peers_requests: BTreeMap<NodeId, SocketAddr>,
    /// The URLs that side effects may be posted to.
    pub webhooks: Allowed,
    /// A PEM file of CA certificates that webhook receivers are verified with, in addition to the
    /// public roots.
    pub webhook_ca: Option<PathBuf>,
    /// The maximum error allowed for a node's wall clock.
    pub clock_tolerance: Nanos,
}

/// The PEM files of a TLS server.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TlsFiles {
    /// The node's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The CA that signs client certificates. Without it, clients need no certificate.
    pub client_ca: Option<PathBuf>,
}

/// Every key of a [`ServeConfig`], with a description of its values. Flag and variable names derive
/// from the keys.
pub const KEYS: [(&str, &str); 17] = [
    ("data_dir", "the path of a formatted data directory"),
    ("disk", DISKS),
    (
        "cluster",
        "a cluster name such as prod (a letter, then up to 62 letters, digits, `-`, `_` or `.`), or an id of up to 32 hex digits",
    ),
    ("node", "a node id: a whole number from 1"),
    ("requests", ADDRESS),
    ("peers_listen", ADDRESS),
    ("http", ADDRESS),
    ("grpc", ADDRESS),
    ("grpc_certificate", "the path of a certificate in PEM"),
    ("grpc_key", "the path of a private key in PEM"),
    ("grpc_client_ca", AUTHORITY),
    ("peers", "a list such as 1=10.0.0.1:9200,2=node-2.example.com:9200, each node once"),
    ("peers_requests", "a list such as 1=10.0.0.1:9100,2=10.0.0.2:9100, each node once"),
    (
        "webhooks",
        "a list such as https://hooks.example.com/,http://127.0.0.1:*/in/: each a scheme, host, port and path prefix",
    ),
    ("webhook_ca", AUTHORITY),
    ("clock_tolerance_ms", "milliseconds from 1 to 60000"),
    ("flushes_in_flight", "a number from 1 to 16"),
];

/// Keys that the command line reads itself, because [`ServeConfig`] has no field for them.
const OTHER_KEYS: [(&str, &str); 36] = [
    ("advertise", "host names or IP addresses without ports, such as 10.0.0.1 or node-1.example.com"),
    (
        "webhook_networks",
        "a list of up to 256 of public, private, loopback, link-local and ranges such as 10.2.0.0/16",
    ),
    ("webhook_public_networks", "a list like that of webhook_networks, such as public,10.2.0.0/16"),
    ("webhook_proxy", "http://HOST:PORT, or http://USER:PASSWORD@HOST:PORT with a percent-encoded password"),
    ("webhook_no_proxy", "a list of domains, addresses and ranges, such as localhost,.internal,10.0.0.0/8"),
    ("webhook_system_ca", "true or false"),
    ("chronosdb", "true or false"),
    ("buffer_memory", "a size from 128MiB to 1024GiB, such as 512MiB or 2GiB"),
    ("node_certificate", "the path of this node's certificate in PEM, from `chronon tls init`"),
    ("node_key", "the path of a private key in PEM"),
    ("node_ca", AUTHORITY),
    ("node_tls", "off, prefer or require"),
    ("http_certificate", "the path of a certificate in PEM"),
    ("http_key", "the path of a private key in PEM"),
    ("http_client_ca", AUTHORITY),
    ("http_api", "true or false"),
    ("http_hosts", "a list of host names without ports, such as chronon,chronon.example.com"),
    ("metrics_auth", "true or false"),
    ("raft_listen", "an IP address and a port, such as 10.0.0.1:9300"),
    ("raft_advertise", "a host and a port that other nodes can reach, such as node-1.example.com:9300"),
    ("raft_ca", "the path of the CA certificate (PEM) that signs the nodes' `grpc_certificate`"),
    ("raft_snapshot_threshold", "a number of entries from 1 to 1000000000"),
    ("kafka", "an IP address and a port, such as 127.0.0.1:9092, or off"),
    ("kafka_advertise", "a host and a port that Kafka clients can reach, such as node-1.example.com:9092"),
    ("kafka_certificate", "the path of a certificate in PEM"),
    ("kafka_key", "the path of a private key in PEM"),
    ("kafka_client_ca", AUTHORITY),
    (
        "kafka_listeners",
        "up to 8 of NAME=ADDRESS/ADVERTISED with different names and commas between them, such as outside=0.0.0.0:9094/node-1.example.com:9094",
    ),
    ("udp", "an IP address and a port, such as 127.0.0.1:9400"),
    ("record", "the path of a directory for recordings"),
    ("record_limit", "a size from 1MiB to 1024GiB, such as 512MiB or 2GiB"),
    ("memory", "a size from 64MiB to 1024GiB, such as 512MiB or 2GiB"),
    ("history_url", "a bucket with an optional prefix, such as s3://my-bucket/chronon"),
    ("history_local", "a size of up to 1024GiB, such as 512MiB or 20GiB"),
    ("history_grace", "a span of up to 30d, such as 30m or 6h"),
    ("insecure", "true, false, or a list of peers_listen, requests, raft_listen, grpc, http, kafka and udp"),
];

const AUTHORITY: &str = "the path of a CA certificate in PEM";
const ADDRESS: &str = "an IP address and a port, such as 127.0.0.1:9100";

/// The source of a configuration value.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Source {
    /// A command-line flag.
    Flag(String),
    /// An environment variable.
    Variable(String),
    /// A position in a configuration file.
    File {
        /// The file.
        path: PathBuf,
        /// Its line, from 1.
        line: usize,
        /// The column in it, from 1.
        column: usize,
    },
    /// The built-in default.
    Default,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(flag) => write!(f, "{flag}"),
            Self::Variable(name) => write!(f, "variable {name}"),
            Self::File { path, line, column } => write!(f, "{}:{line}:{column}", path.display()),
            Self::Default => write!(f, "default"),
        }
    }
}

/// An unparsed value and its source.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Given {
    /// The value.
    pub text: String,
    /// Its source.
    pub source: Source,
}

/// Values by key.
pub type Settings = BTreeMap<&'static str, Given>;

/// An error in the configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("configuration file {}: {cause}", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        cause: std::io::Error,
    },
    /// The file is not TOML.
    #[error("{}:{line}:{column}: {what}", .path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// Its line, from 1.
        line: usize,
        /// The column in it, from 1.
        column: usize,
        /// The parser's error.
        what: String,
    },
    /// A key is unknown.
    #[error("{place}: unknown key `{key}`; allowed are {}", all_keys())]
    UnknownKey {
        /// The position of the key.
        place: Source,
        /// The key.
        key: String,
    },
    /// A value is invalid for its key.
    #[error("{place}: key `{key}`: {found:?} is not allowed; it takes {allowed}")]
    Value {
        /// The source of the value.
        place: Source,
        /// The key.
        key: &'static str,
        /// The invalid value.
        found: String,
        /// A description of the valid values.
        allowed: &'static str,
    },
    /// A key without a default was not given.
    #[error(
        "key `{key}` is missing: give --{}, {} or `{key}` in the configuration file; it takes {}",
        flag(key),
        variable(key),
        allowed(key)
    )]
    Missing {
        /// The key.
        key: &'static str,
    },
}

/// Returns the flag of a key, without the leading dashes.
pub fn flag(key: &str) -> String {
    key.replace('_', "-")
}

/// Returns the environment variable of a key.
pub fn variable(key: &str) -> String {
    format!("CHRONON_{}", key.to_uppercase())
}

/// Reads the settings of a configuration file.
///
/// # Errors
/// [`ConfigError`] naming file, line and column.
pub fn read_file(path: &Path) -> Result<Settings, ConfigError> {
    let text = small_file::read(path).map_err(|cause| ConfigError::File { path: path.to_owned(), cause })?;
    let table: BTreeMap<Spanned<String>, Spanned<toml::Value>> = toml::from_str(&text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        let (offset, what) =
            toml_lookalike(&text, offset).unwrap_or_else(|| (offset, error.message().to_owned()));
        let (line, column) = position(&text, offset);
        ConfigError::Syntax { path: path.to_owned(), line, column, what }
    })?;
    let mut settings = Settings::new();
    for (key, value) in table {
        let place = |offset| {
            let (line, column) = position(&text, offset);
            Source::File { path: path.to_owned(), line, column }
        };
        let Some((known, _)) = keys().find(|(known, _)| known == key.get_ref()) else {
            return Err(ConfigError::UnknownKey { place: place(key.span().start), key: key.into_inner() });
        };
        let source = place(value.span().start);
        settings.insert(known, Given { text: as_text(value.get_ref()), source });
    }
    Ok(settings)
}

impl ServeConfig {
    /// Validates the settings. Values in `first` override those in `second`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] naming the key, the value and its source.
    pub fn resolve(first: Settings, second: Settings) -> Result<Self, ConfigError> {
        let mut settings = second;
        settings.extend(first);
        let default = |text: &str| Given { text: text.to_owned(), source: Source::Default };
        for (key, text) in DEFAULTS {
            settings.entry(key).or_insert_with(|| default(text));
        }
        Ok(Self {
            data_dir: get(&settings, "data_dir", parse_path)?,
            disk: get(&settings, "disk", |text| {
                text.parse().ok().filter(|disk| HAS_IO_URING || *disk == Backend::Sync)
            })?,
            engine: EngineConfig {
                flushes_in_flight_max: get(&settings, "flushes_in_flight", |text| {
                    text.parse().ok().filter(|flushes| (1..=16).contains(flushes))
                })?,
                ..EngineConfig::default()
            },
            cluster: get(&settings, "cluster", parse_cluster)?,
            node: get(&settings, "node", parse_node)?,
            requests: get(&settings, "requests", |text| text.parse().ok())?,
            peers_listen: get(&settings, "peers_listen", |text| text.parse().ok())?,
            http: get(&settings, "http", |text| text.parse().ok())?,
            grpc: get(&settings, "grpc", |text| text.parse().ok())?,
            grpc_tls: tls_files(&settings)?,
            peers: get(&settings, "peers", parse_peers)?,
            peers_requests: get(&settings, "peers_requests", parse_peers)?,
            webhooks: webhooks::allowed(&settings)?,
            webhook_ca: path(&settings, "webhook_ca")?,
            clock_tolerance: get(&settings, "clock_tolerance_ms", parse_tolerance)?,
        })
    }
}

/// Returns every key with a description of its values.
pub fn keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    KEYS.into_iter().chain(OTHER_KEYS)
}

/// Reads a key that is on or off; a missing one is off.
pub fn switch(settings: &Settings, key: &'static str) -> Result<bool, ConfigError> {
    if settings.contains_key(key) { get(settings, key, parse_switch) } else { Ok(false) }
}

/// Parses a whole number with an optional unit. As in Kubernetes, `M` and `MB` are decimal, and `Mi`
/// and `MiB` binary.
pub fn parse_size(text: &str) -> Option<usize> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit = unit.trim_start();
    let factor = match unit.strip_suffix('b').unwrap_or(unit) {
        "" => 1,
        "k" => 1_000,
        "ki" => 1 << 10,
        "m" => 1_000_000,
        "mi" => 1 << 20,
        "g" => 1_000_000_000,
        "gi" => 1 << 30,
        _ => return None,
    };
    number.parse::<usize>().ok()?.checked_mul(factor)
}

/// Reads a boolean as flags and variables commonly spell it.
pub fn parse_switch(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "on" => Some(true),
        "false" | "f" | "0" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// Parses a cluster id in hex, or a cluster name.
///
/// Text that consists only of hex digits is always an id. A name is an ASCII letter, followed by up
/// to 62 letters, digits, `-`, `_` or `.`. Its id is the first 16 bytes of its BLAKE3 hash, read as a
/// big-endian number: `printf prod | b3sum --length 16`. Data directories store the id, so this
/// mapping must never change.
pub fn parse_cluster(text: &str) -> Option<ClusterId> {
    if text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return u128::from_str_radix(text, 16).ok().map(ClusterId::new);
    }
    let is_name = text.len() <= 63
        && text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let id = u128::from_be_bytes(*Hash::of(text.as_bytes()).as_bytes().first_chunk()?);
    is_name.then(|| ClusterId::new(id))
}

/// Parses a node id: an integer of at least 1.
pub fn parse_node(text: &str) -> Option<NodeId> {
    u64::from_str(text).ok().filter(|number| *number > 0).map(NodeId::new)
}

/// Parses `1=ADDRESS,2=ADDRESS`. An empty string is an empty list.
fn parse_peers<T: FromStr>(text: &str) -> Option<BTreeMap<NodeId, T>> {
    let mut peers = BTreeMap::new();
    for peer in text.split(',').map(str::trim).filter(|peer| !peer.is_empty()) {
        let (node, address) = peer.split_once('=')?;
        let twice = peers.insert(parse_node(node.trim())?, address.trim().parse().ok()?);
        if twice.is_some() {
            return None;
        }
    }
    Some(peers)
}

fn tls_files(settings: &Settings) -> Result<Option<TlsFiles>, ConfigError> {
    server_files(settings, ["grpc_certificate", "grpc_key", "grpc_client_ca"])
}

/// Reads the keys of a server's certificate, its private key and its clients' CA. If any is set,
/// the first two are required.
fn server_files(settings: &Settings, keys: [&'static str; 3]) -> Result<Option<TlsFiles>, ConfigError> {
    let [certificate, key, client_ca] = keys.map(|key| path(settings, key));
    match (certificate?, key?, client_ca?) {
        (None, None, None) => Ok(None),
        (Some(certificate), Some(key), client_ca) => Ok(Some(TlsFiles { certificate, key, client_ca })),
        (None, ..) => Err(ConfigError::Missing { key: keys[0] }),
        (_, None, _) => Err(ConfigError::Missing { key: keys[1] }),
    }
}

/// Reads an optional path. An empty one is an error, so that an unfilled template cannot turn TLS
/// off.
fn path(settings: &Settings, key: &'static str) -> Result<Option<PathBuf>, ConfigError> {
    settings.contains_key(key).then(|| get(settings, key, parse_path)).transpose()
}

fn parse_path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| PathBuf::from(text))
}

fn parse_tolerance(text: &str) -> Option<Nanos> {
    let span = chronon_text::parse_span_or_number(text, std::time::Duration::from_millis(1)).ok()?;
    u64::try_from(span.as_millis()).ok().filter(|ms| (1..=60_000).contains(ms)).map(Nanos::from_millis)
}

fn get<T>(
    settings: &Settings,
    key: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, ConfigError> {
    let Some(given) = settings.get(key) else { return Err(ConfigError::Missing { key }) };
    parse(&given.text).ok_or_else(|| ConfigError::Value {
        place: given.source.clone(),
        key,
        found: given.text.clone(),
        allowed: allowed(key),
    })
}

/// Converts a TOML value to the text that a flag would have.
fn as_text(value: &toml::Value) -> String {
    match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Array(items) => items.iter().map(as_text).collect::<Vec<_>>().join(","),
        toml::Value::Table(table) => {
            let items: Vec<String> =
                table.iter().map(|(key, value)| format!("{key}={}", as_text(value))).collect();
            items.join(",")
        }
        other => other.to_string(),
    }
}

fn allowed(key: &str) -> &'static str {
    keys().find(|(known, _)| *known == key).map_or("", |(_, allowed)| allowed)
}

fn all_keys() -> String {
    Vec::from_iter(keys().map(|(key, _)| key)).join(", ")
}

/// Returns the line and column of a byte offset, both from 1.
fn position(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    (line, column)
}

/// The description of the values of `disk`.
const DISKS: &str = if HAS_IO_URING {
    "io_uring or sync"
} else {
    "sync, because this build has no io_uring (that needs Linux and the cargo feature `io_uring`)"
};

const DEFAULTS: [(&str, &str); 10] = [
    ("disk", if HAS_IO_URING { "io_uring" } else { "sync" }),
    ("requests", "127.0.0.1:9100"),
    ("peers_listen", "127.0.0.1:9200"),
    ("http", "127.0.0.1:8080"),
    ("grpc", "127.0.0.1:9000"),
    ("peers_requests", ""),
    ("peers", ""),
    ("webhooks", ""),
    ("clock_tolerance_ms", "500"),
    ("flushes_in_flight", "1"),
];

#[cfg(test)]
mod tests;
