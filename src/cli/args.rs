//! Options and value parsers that several commands share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use chronon_client::events::Token;
use chronon_client::{Client, ClientConfig, Connector, LastAnswered};
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, NodeId};
use chronon_server::config::{flag, parse_node, variable};
use chronon_server::net::peer_resolver::{NoPlace, Place};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use crate::contexts::{Contexts, Profile};
use crate::secret::{Secret, given_token};
use crate::times::up_to_an_hour;

/// The consensus groups of a program, each with its kind.
pub(crate) type Groups = &'static [(u32, &'static str)];

/// The options of a command that connects to the requests port.
#[derive(Clone, Debug)]
pub(crate) struct NodesArgs {
    pub nodes: Vec<SocketAddr>,
    pub timeout: Timeout,
    pub tls: Tls,
    /// The node that answered last. All requests of one command share it, and try it first.
    pub last_answered: LastAnswered,
}

/// Those options as they were given, without a context.
#[derive(Args, Clone, Debug)]
pub(crate) struct NodesFlags {
    /// The requests addresses of nodes (not their gRPC ports), as HOST:PORT, separated by commas.
    #[arg(
        long,
        global = true,
        env = "CHRONON_NODES",
        value_name = "ADDRESS",
        value_delimiter = ',',
        default_value = "127.0.0.1:9100",
        value_parser = requests_address,
        help_heading = CONNECTION
    )]
    pub nodes: Vec<SocketAddr>,
    #[command(flatten)]
    pub timeout: Timeout,
    #[command(flatten)]
    pub tls: Tls,
}

impl From<NodesFlags> for NodesArgs {
    fn from(NodesFlags { nodes, timeout, tls }: NodesFlags) -> Self {
        Self { nodes, timeout, tls, last_answered: LastAnswered::default() }
    }
}

impl Args for NodesArgs {
    fn augment_args(command: Command) -> Command {
        let context = Arg::new("context").long("context").env("CHRONON_CONTEXT").value_name("NAME");
        let help = "Take the options that are not given from this saved context; see `chronon context`";
        NodesFlags::augment_args(command).arg(context.global(true).help_heading(CONNECTION).help(help))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for NodesArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Self::load(matches, Timeout::from_arg_matches(matches)?).map_err(|error| invalid_value(&error))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl NodesArgs {
    /// Returns the options with which a node reaches others.
    pub(crate) fn of(nodes: Vec<SocketAddr>, connector: Connector) -> Self {
        let timeout = Timeout(TIMEOUT_DEFAULT);
        NodesFlags { nodes, timeout, tls: Tls { connector, authorities: None } }.into()
    }

    fn load(matches: &ArgMatches, timeout: Timeout) -> anyhow::Result<Self> {
        let mut nodes: Vec<SocketAddr> = matches.get_many("nodes").into_iter().flatten().copied().collect();
        let Some((name, profile)) = Self::context(matches)? else {
            return Ok(NodesFlags { nodes, timeout, tls: Tls::load(matches)? }.into());
        };
        anyhow::ensure!(
            matches.value_source("nodes") != Some(ValueSource::EnvVariable),
            "CHRONON_NODES contradicts the context {name}; unset the variable"
        );
        if !is_flag_given(matches, "nodes") {
            // The name of a node that is down may not resolve.
            nodes = profile.nodes.iter().filter_map(|place| place.find().ok()).collect();
            anyhow::ensure!(
                !nodes.is_empty(),
                "the context {name} has no requests address that resolves; give --nodes, here or to `chronon context set`"
            );
        }
        Ok(NodesFlags { nodes, timeout, tls: Tls::load_with(matches, &profile)? }.into())
    }

    /// Returns the context that applies. Without --context, that takes one with requests addresses, and no given
    /// address, so that a command never acts on another cluster by accident.
    fn context(matches: &ArgMatches) -> anyhow::Result<Option<(String, Profile)>> {
        let has_address = matches.value_source("nodes") != Some(ValueSource::DefaultValue)
            || std::env::var_os("CHRONON_SERVER").is_some();
        let is_demanded = is_flag_given(matches, "context");
        if has_address && !is_demanded {
            return Ok(None);
        }
        let contexts = Contexts::load()?;
        let Some(name) = matches.get_one::<String>("context").or(contexts.current.as_ref()) else {
            return Ok(None);
        };
        let profile = contexts.get(name)?;
        Ok((is_demanded || !profile.nodes.is_empty()).then(|| (name.clone(), profile.clone())))
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.0
    }

    pub(crate) fn client(&self) -> ClientConfig {
        ClientConfig {
            request_timeout: self.timeout(),
            last_answered: self.last_answered.clone(),
            ..ClientConfig::new(self.nodes.clone())
        }
    }

    pub(crate) fn connector(&self) -> &Connector {
        &self.tls.connector
    }

    /// Returns a client for commands.
    pub(crate) fn session(&self) -> Client {
        Client::new(self.client()).over(self.connector().clone())
    }
}

/// The TLS of the requests port, with the same flags and variables as that of gRPC.
///
/// `Args` is implemented by hand, because `effect` has these options already.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    connector: Connector,
    pub authorities: Option<PathBuf>,
}

impl Tls {
    const OPTIONS: [(&str, &str); 3] = [
        ("tls_ca", "Connect over TLS, and trust this CA certificate (PEM)"),
        ("tls_certificate", "An administrator's certificate (PEM), for nodes that require TLS"),
        ("tls_key", "The private key of that certificate (PEM)"),
    ];

    pub(crate) fn load(matches: &ArgMatches) -> anyhow::Result<Self> {
        Self::load_with(matches, &Profile::default())
    }

    fn load_with(matches: &ArgMatches, saved: &Profile) -> anyhow::Result<Self> {
        let ca = matches.get_one("tls_ca").or(saved.tls_ca.as_ref());
        let certificate = matches.get_one("tls_certificate").or(saved.tls_certificate.as_ref());
        let key = matches.get_one("tls_key").or(saved.tls_key.as_ref());
        let token_file = matches.get_one::<PathBuf>("token_file");
        let token = given_token(matches.get_one("token"), token_file)?;
        let token_file = token_file.or(saved.token_file.as_ref().filter(|_| token.is_none()));
        let token = token.or_else(|| saved.token.clone());
        let connector = match (ca, certificate, key) {
            (None, None, None) => Connector::default(),
            (Some(ca), None, None) => Connector::tls(ca, None)?,
            (Some(ca), Some(certificate), Some(key)) => Connector::tls(ca, Some((certificate, key)))?,
            _ => anyhow::bail!("--tls-certificate and --tls-key must be given together, and need --tls-ca"),
        };
        let token = token_file.map(|file| Token::read(file)).transpose()?.or(token);
        let token = token.as_ref().map_or("", |token| token.expose());
        Ok(Self { connector: connector.with_plain_token(token), authorities: ca.cloned() })
    }
}

impl Args for Tls {
    fn augment_args(command: Command) -> Command {
        if command.get_arguments().any(|arg| arg.get_id() == "tls_ca") {
            return command;
        }
        let arg = |id| Arg::new(id).long(flag(id)).env(variable(id)).global(true).help_heading(CONNECTION);
        let token = arg("token").value_name("TOKEN").value_parser(clap::value_parser!(Secret));
        let files = Self::OPTIONS.map(|(id, help)| {
            arg(id).value_name("FILE").value_parser(clap::value_parser!(PathBuf)).help(help)
        });
        let help = "An administrator's API token, for a cluster with TLS and access control";
        let token_file = arg("token_file").value_name("FILE").value_parser(clap::value_parser!(PathBuf));
        command
            .args(files)
            .arg(token.hide_env_values(true).help(help))
            .arg(token_file.help("A file with that token, instead of --token"))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Tls {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Self::load(matches).map_err(|error| invalid_value(&error))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The consistency of a read.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct FreshnessArgs {
    /// Read the node's local state, which may be out of date [default: a linearizable read].
    #[arg(long)]
    stale: bool,
}

impl FreshnessArgs {
    pub(crate) fn freshness(self) -> Freshness {
        if self.stale { Freshness::Stale } else { Freshness::Linearizable }
    }
}

/// The time to wait for a node.
///
/// `Args` is implemented by hand, because `effect` includes this type once for each port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout(pub Duration);

impl Args for Timeout {
    fn augment_args(command: Command) -> Command {
        if command.get_arguments().any(|arg| arg.get_id() == "timeout") {
            return command;
        }
        let timeout = Arg::new("timeout")
            .long("timeout")
            .env("CHRONON_TIMEOUT")
            .global(true)
            .value_name("SPAN")
            .help_heading(CONNECTION)
            .help("Time to wait for a node and for each answer, as in 30s; a bare number is seconds")
            .default_value(chronon_text::format_span(TIMEOUT_DEFAULT))
            .value_parser(up_to_an_hour(Duration::from_millis(1)));
        command.arg(timeout)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Timeout {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.get_one("timeout").copied().unwrap_or(TIMEOUT_DEFAULT)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn invalid_value(error: &anyhow::Error) -> clap::Error {
    clap::Error::raw(ErrorKind::InvalidValue, format!("{error:#}\n"))
}

/// Returns true if the argument was given on the command line, not by a variable or a default.
pub(crate) fn is_flag_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// Returns the matches of the innermost subcommand. They include every global argument.
pub(crate) fn innermost(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, inner)| innermost(inner))
}

pub(crate) fn parse_group(text: &str) -> Result<GroupId, String> {
    let expected = "expected the number of a consensus group, as `chronon status` lists them, not the name \
                    of a consumer group";
    text.parse().map(GroupId::new).map_err(|_| expected.to_owned())
}

pub(crate) fn parse_node_id(text: &str) -> Result<NodeId, String> {
    parse_node(text.trim())
        .ok_or_else(|| "a node id is a whole number from 1, as `chronon status` lists them".to_owned())
}

/// Parses and resolves one address of `--nodes`.
fn requests_address(text: &str) -> Result<SocketAddr, String> {
    if text.contains("://") {
        return Err("--nodes takes HOST:PORT of a node's requests port (9100 by default), not a URL; the \
                    gRPC port is for commands that take --server"
            .to_owned());
    }
    let place: Place = text.parse().map_err(|error: NoPlace| error.to_string())?;
    place.find().map_err(|error| format!("cannot resolve {place}: {error}"))
}

/// The help heading of the options that select a node.
pub(crate) const CONNECTION: &str = "Connection options";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::Timeout;

    fn seconds(flags: &str) -> u64 {
        let command = Timeout::augment_args(Timeout::augment_args(Command::new("x").no_binary_name(true)));
        let command = command.mut_args(|arg| arg.env(None::<&str>));
        Timeout::from_arg_matches(&command.get_matches_from(flags.split_whitespace())).unwrap().0.as_secs()
    }

    #[test]
    fn a_timeout_is_a_span_or_a_number_of_seconds() {
        assert_eq!(seconds(""), 10);
        assert_eq!(seconds("--timeout 30s"), 30);
        assert_eq!(seconds("--timeout 30"), 30);
    }
}
