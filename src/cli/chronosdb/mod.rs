//! Accepts ChronosDB's command line, as in `chronon -node-id=node-1 -data-dir=./data`.
//!
//! This module translates it into the settings of `serve --chronosdb`. Every flag and variable is
//! honoured, causes a warning, or is refused; docs/chronosdb.md lists which.

mod flags;
mod plan;
mod syntax;

use std::ffi::OsString;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;

use anyhow::Context as _;
use chronon_core::engine::Identity;
use chronon_core::types::GroupInit;
use clap::error::ErrorKind;
use clap::{Args as _, FromArgMatches as _};
use rustix::net::{AddressFamily, SocketType, socket, sockopt};
use serde_json::json;
use tracing::level_filters::LevelFilter;

use super::serve::{self, Launch, ServeArgs};
use super::{Answer, Format, Groups};
use chronon_server::bootstrap::{is_for_chronosdb, lone_chronosdb_node};
use chronon_server::config::{Given, Settings, Source};
use plan::Plan;
use syntax::Parsed;

/// Runs a node if the command line is ChronosDB's; otherwise returns the arguments.
pub(super) fn serve_if_meant(
    arguments: impl IntoIterator<Item = OsString>,
) -> anyhow::Result<Option<Vec<OsString>>> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let is_meant = match arguments.get(1) {
        Some(first) => syntax::flag_of(&first.to_string_lossy()).is_some(),
        None => std::env::var_os("CRONOS_NODE_ID").is_some_and(|id| !id.is_empty()),
    };
    if !is_meant {
        return Ok(Some(arguments));
    }
    let variables = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"CRONOS_"));
    let answer = match syntax::parse(arguments.into_iter().skip(1), variables) {
        Ok(Parsed::Values(values)) => serve(plan::plan(values).map_err(anyhow::Error::msg)?)?,
        Ok(Parsed::Help) => Answer { text: flags::help(), json: json!({}) },
        Err(why) => clap::Error::raw(ErrorKind::InvalidValue, format!("{why}\n")).exit(),
    };
    super::print(Format::Text, &answer);
    Ok(None)
}

/// Opens the data directory of a single node, or formats it with one events group per partition.
pub(super) fn found(data_dir: &Path, groups: Groups, partitions: Option<u32>) -> anyhow::Result<Identity> {
    anyhow::ensure!(
        !data_dir.join("partitions").is_dir() || data_dir.join("manifest").exists(),
        "data directory {}: it holds ChronosDB's files, which Chronon cannot read; give an empty directory and \
         publish the pending events again",
        data_dir.display()
    );
    let (events, mut all): (Vec<_>, Vec<_>) = groups.iter().partition(|(_, kind)| *kind == EVENTS);
    if !events.is_empty() {
        let first = all.iter().map(|(group, _)| group + 1).max().unwrap_or_default();
        all.extend((first..first + partitions.unwrap_or(1)).map(|group| (group, EVENTS)));
    }
    Ok(lone_chronosdb_node(data_dir, &all)?)
}

/// Checks that a formatted directory has the groups that ChronosDB's clients and flags expect.
pub(super) fn check_layout(
    groups: &[GroupInit],
    partitions: Option<u32>,
    is_alone: bool,
) -> anyhow::Result<()> {
    let events: Vec<&GroupInit> = groups.iter().filter(|init| init.kind == EVENTS).collect();
    let first = events.first().context("--chronosdb needs a group of kind `events`, and there is none")?;
    anyhow::ensure!(
        !is_alone || first.voters.len() == 1,
        "it belongs to a cluster of {} nodes; start it with `chronon serve --chronosdb` and its --cluster, --node \
         and --peers",
        first.voters.len()
    );
    let count = events.len();
    if let Some(wanted) = partitions.filter(|wanted| *wanted as usize != count) {
        tracing::warn!("-partition-count={wanted} has no effect: the directory was formatted with {count}");
    }
    if count > 1 && !is_for_chronosdb(first.cluster) {
        tracing::warn!(
            "this cluster was not founded for ChronosDB and hashes keys differently: the Go client's PartitionForKey \
             does not predict an event's partition; subscribe to partition -1 (see docs/chronosdb.md)"
        );
    }
    Ok(())
}

fn serve(plan: Plan) -> anyhow::Result<Answer> {
    super::start_logs(LevelFilter::INFO)?;
    tracing::info!(node_id = plan.node_id, "ChronosDB's command line: starting `serve --chronosdb`");
    for warning in &plan.warnings {
        tracing::warn!("{warning}");
    }
    // Precedence: ChronosDB's flags, then Chronon's variables and configuration file, then
    // ChronosDB's defaults.
    let given = ServeArgs::augment_args(clap::Command::new("chronon")).get_matches_from(["chronon"]);
    let own = serve::settings(&ServeArgs::from_arg_matches(&given)?, &given)?;
    let defaults =
        DEFAULTS.map(|(key, text)| (key, Given { text: text.to_owned(), source: Source::Default }));
    let mut settings: Settings = defaults.into_iter().chain(own).chain(plan.settings).collect();
    let has_client_ca = settings.contains_key("grpc_client_ca");
    for (key, given) in settings.iter_mut().filter(|(key, _)| ["grpc", "http"].contains(key)) {
        let address = listen_address(&given.text).with_context(|| {
            format!("{}: {:?} is no address; give HOST:PORT or :PORT", given.source, given.text)
        })?;
        given.text = address.to_string();
        if *key == "grpc" && !address.ip().is_loopback() && !has_client_ca {
            tracing::warn!(
                "anybody who reaches {address} can read and change all events; give -grpc-addr=127.0.0.1:{} or \
                 -tls-client-auth to restrict that",
                address.port()
            );
        }
    }
    let launch = Launch { settings, dev: false, partitions: plan.partitions, topics: plan.topics };
    serve::launch(serve::BUILTIN, launch, Format::Text)
}

/// Parses an address as Go does: the host may be a name, and no host means every interface.
fn listen_address(text: &str) -> anyhow::Result<SocketAddr> {
    if let Some(port) = text.strip_prefix(':') {
        let v6_only = socket(AddressFamily::INET6, SocketType::STREAM, None).and_then(sockopt::ipv6_v6only);
        let any = if v6_only == Ok(false) { Ipv6Addr::UNSPECIFIED.into() } else { [0, 0, 0, 0].into() };
        return Ok(SocketAddr::new(any, port.parse()?));
    }
    text.to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6).context("the host has no address")
}

/// ChronosDB's defaults.
const DEFAULTS: [(&str, &str); 3] = [("data_dir", "./data"), ("grpc", ":9000"), ("http", ":8080")];
const EVENTS: &str = "events";

#[cfg(test)]
mod tests;
