//! Derives the settings of a self-managed node, and keeps the flags of its first start.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context as _;
use chronon_core::engine::Identity;
use chronon_server::config::{
    self, Given, HttpApiSettings, KafkaSettings, RecordSettings, ServeConfig, Settings, Source, TlsSettings,
    read_file,
};
use chronon_server::disk::backend::Backend;
use chronon_server::net::peer_resolver::Place;
use chronon_server::small_file;
use toml::Table;

use super::folder::{AUTHORITY, CERTIFICATE, CONFIG_PATH, Folder, SETTINGS};
use super::hosts::Hosts;
use crate::serve::bind;

/// The settings that a set-up needs.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub hosts: Hosts,
    pub zone: Option<String>,
    pub peers: SocketAddr,
    pub requests: SocketAddr,
    pub grpc: SocketAddr,
    pub http: SocketAddr,
    pub disk: Backend,
}

impl Machine {
    /// Also validates the other settings, so that a mistyped one fails before the cluster changes.
    pub(super) fn resolve(hosts: Hosts, settings: &Settings) -> anyhow::Result<Self> {
        let mut defaults = listen_defaults(&hosts);
        // The addresses do not depend on the node's identity, which may be unknown yet.
        defaults.extend([("cluster", derived("1")), ("node", derived("1"))]);
        let mut checked = settings.clone();
        // These are valid only with the certificates that `complete` adds.
        checked.retain(|key, _| !key.ends_with("_client_ca"));
        config::buffers(&checked)?;
        config::udp_address(&checked)?;
        config::Insecure::resolve(&checked)?;
        HttpApiSettings::resolve(&checked)?;
        KafkaSettings::resolve(&checked)?;
        RecordSettings::resolve(&checked)?;
        TlsSettings::resolve(&checked)?;
        let ServeConfig { peers_listen: peers, requests, grpc, http, disk, .. } =
            ServeConfig::resolve(checked, defaults)?;
        let machine = Self { hosts, zone: None, peers, requests, grpc, http, disk };
        for (key, address) in machine.listeners() {
            anyhow::ensure!(
                address.port() != 0,
                "key `{key}`: a self-managed node needs a fixed port, and not 0"
            );
        }
        Ok(machine)
    }

    pub(super) fn peer_address(&self) -> anyhow::Result<String> {
        Ok(self.advertised(self.peers)?.to_string())
    }

    pub(super) fn advertised(&self, listener: SocketAddr) -> anyhow::Result<Place> {
        self.hosts.place(listener.port())
    }

    /// Fails unless all ports are free.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let bound = self.listeners().map(|(key, address)| bind(key, address));
        bound.into_iter().try_for_each(|listener| listener.map(drop))
    }

    fn listeners(&self) -> [(&'static str, SocketAddr); 4] {
        [("peers_listen", self.peers), ("requests", self.requests), ("grpc", self.grpc), ("http", self.http)]
    }
}

/// Refuses the keys that a self-managed node decides by itself.
pub(super) fn check_unset(settings: &Settings) -> anyhow::Result<()> {
    for key in ["cluster", "node", "node_certificate", "node_key", "node_ca", "node_tls", "chronosdb"] {
        if let Some(Given { source, .. }) = settings.get(key) {
            anyhow::bail!("{source}: key `{key}` does not apply to a self-managed node; remove it");
        }
    }
    Ok(())
}

/// Saves the flags of the first start. Variables are left to whoever supplies them.
pub(super) fn save(
    folder: &Folder,
    machine: &Machine,
    settings: &Settings,
    config: Option<&Path>,
) -> anyhow::Result<()> {
    if let Some(config) = config {
        folder.write(CONFIG_PATH, &format!("{}\n", std::path::absolute(config)?.display()))?;
    }
    let mut saved = settings.clone();
    saved.retain(|key, given| *key != "data_dir" && matches!(given.source, Source::Flag(_)));
    for (key, given) in &mut saved {
        if is_path(key) {
            given.text = std::path::absolute(&given.text)?.display().to_string();
        }
    }
    saved.insert("advertise", derived(machine.hosts.all().join(",")));
    write(folder, &saved)
}

/// Adds the saved settings and the derived ones. Those that were given take precedence.
pub(super) fn complete(
    folder: &Folder,
    identity: &Identity,
    settings: &mut Settings,
    config: Option<&Path>,
) -> anyhow::Result<Machine> {
    let mut saved = read_file(&folder.path.join(SETTINGS))?;
    fill(settings, saved.clone());
    let pointer = folder.path.join(CONFIG_PATH);
    if config.is_none() && pointer.exists() {
        let read = || anyhow::Ok(read_file(Path::new(small_file::read(&pointer)?.trim_end()))?);
        fill(
            settings,
            read().with_context(|| format!("cannot read the file that {} names", pointer.display()))?,
        );
    }
    check_unset(settings)?;
    let hosts = Hosts::given(settings)?.context("the node's saved address is missing; give --advertise")?;
    let machine = Machine::resolve(hosts, settings)?;
    // The cluster is about to learn the new address, which the next start must not undo.
    if Hosts::given(&saved)?.is_none_or(|before| before.all() != machine.hosts.all()) {
        saved.insert("advertise", derived(machine.hosts.all().join(",")));
        write(folder, &saved)?;
    }

    let file = |name| derived(folder.path.join(name).display());
    let mut defaults = listen_defaults(&machine.hosts);
    defaults.extend([
        ("cluster", derived(format!("{:x}", identity.cluster.get()))),
        ("node", derived(identity.node)),
        ("node_ca", file(AUTHORITY)),
        ("metrics_auth", derived("true")),
    ]);
    let mut certified =
        vec!["node_certificate", "node_key", "grpc_certificate", "grpc_key", "http_certificate", "http_key"];
    if let Some(kafka) = settings.get("kafka").and_then(|given| given.text.trim().parse().ok()) {
        certified.extend(["kafka_certificate", "kafka_key"]);
        defaults.insert("kafka_advertise", derived(machine.advertised(kafka)?));
    }
    defaults.extend(certified.into_iter().map(|key| (key, file(CERTIFICATE))));
    fill(settings, defaults);
    Ok(machine)
}

fn is_path(key: &str) -> bool {
    let has_suffix = ["_client_ca", "_certificate", "_key"].iter().any(|suffix| key.ends_with(suffix));
    has_suffix || ["record", "webhook_ca", "raft_ca"].contains(&key)
}

fn write(folder: &Folder, settings: &Settings) -> anyhow::Result<()> {
    let table: Table =
        settings.iter().map(|(key, given)| ((*key).to_owned(), given.text.clone().into())).collect();
    folder.write(
        SETTINGS,
        &format!("# The node's settings. Flags, variables and --config override them.\n{table}"),
    )
}

fn fill(settings: &mut Settings, defaults: Settings) {
    for (key, given) in defaults {
        settings.entry(key).or_insert(given);
    }
}

fn listen_defaults(hosts: &Hosts) -> Settings {
    let ip = hosts.listen_ip();
    let ports = [("peers_listen", 9200), ("requests", 9100), ("grpc", 9000), ("http", 8080)];
    ports.map(|(key, port)| (key, derived(SocketAddr::new(ip, port)))).into()
}

fn derived(value: impl ToString) -> Given {
    Given { text: value.to_string(), source: Source::Default }
}
