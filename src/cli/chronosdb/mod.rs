//! Accepts ChronosDB's command line, as in `chronon -node-id=node-1 -data-dir=./data`.
//!
//! This module translates it into the settings of `serve --chronosdb`. Every flag and variable is
//! honoured, causes a warning, or is refused; docs/clients/from-chronosdb.md lists which.

mod flags;
mod plan;
mod syntax;

use std::ffi::OsString;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use anyhow::Context as _;
use clap::error::ErrorKind;
use clap::{Args as _, FromArgMatches as _};
use rustix::net::{AddressFamily, SocketType, socket, sockopt};
use serde_json::json;
use tracing::level_filters::LevelFilter;

use super::serve::{self, Launch, ServeArgs};
use crate::output::print;
use crate::output::{Answer, Format};
use chronon_server::config::{Given, Settings, Source};
use plan::Plan;
use syntax::Parsed;

/// Runs a node if the command line is ChronosDB's; otherwise returns the arguments.
pub(super) fn serve_if_meant(
    version: &str,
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
        Ok(Parsed::Values(values)) => serve(version, plan::plan(values).map_err(anyhow::Error::msg)?)?,
        Ok(Parsed::Help) => Answer { text: flags::help(), json: json!({}) },
        Err(why) => clap::Error::raw(ErrorKind::InvalidValue, format!("{why}\n")).exit(),
    };
    print(Format::Text, &answer);
    Ok(None)
}

fn serve(version: &str, plan: Plan) -> anyhow::Result<Answer> {
    crate::logging::start_logs(LevelFilter::INFO)?;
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
    for (_, given) in settings.iter_mut().filter(|(key, _)| ["grpc", "http"].contains(key)) {
        let address = listen_address(&given.text).with_context(|| {
            format!("{}: {:?} is not an address; give HOST:PORT or :PORT", given.source, given.text)
        })?;
        given.text = address.to_string();
    }
    let launch = Launch {
        settings,
        dev: false,
        consensus: None,
        partitions: plan.partitions,
        topics: plan.topics,
        upkeep: None,
    };
    serve::launch(serve::builtin(version), launch, Format::Text)
}

/// Parses an address as Go does: the host may be a name, and no host means every interface.
fn listen_address(text: &str) -> anyhow::Result<SocketAddr> {
    if let Some(port) = text.strip_prefix(':') {
        let v6_only = socket(AddressFamily::INET6, SocketType::STREAM, None).and_then(sockopt::ipv6_v6only);
        let any = if v6_only == Ok(false) { Ipv6Addr::UNSPECIFIED.into() } else { [0, 0, 0, 0].into() };
        return Ok(SocketAddr::new(any, port.parse()?));
    }
    text.to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6).context("the host name resolves to no IP address")
}

/// ChronosDB's defaults.
const DEFAULTS: [(&str, &str); 3] = [("data_dir", "./data"), ("grpc", ":9000"), ("http", ":8080")];

#[cfg(test)]
mod tests;
