//! `chronon context`: saves the addresses, certificates and token of a cluster under a name.

use std::path::{self, PathBuf};

use chronon_server::net::peer_resolver::Place;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::contexts::{Contexts, Profile};
use crate::output::{Answer, table};
use crate::secret::{Secret, given_token};
use crate::tls::hosts::{parse_host, with_port};

/// Save a cluster's addresses, certificates and token under a name.
///
/// Commands that take --server use the current context, unless --server or CHRONON_SERVER is given.
/// So do those that take --nodes, if the context has requests addresses.
/// --context selects another one. Contexts are kept in ~/.config/chronon/contexts.toml, or in the
/// file that CHRONON_CONTEXTS names.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon context set prod --server db1:9000,db2:9000 --tls-ca ca.pem\n\
    chronon context use prod")]
pub(crate) enum ContextVerb {
    /// Create or replace a context.
    #[command(after_help = "\
        # The token is taken from CHRONON_TOKEN\n\
        chronon context set prod --server db1:9000,db2:9000 --tls-ca ca.pem")]
    Set(SetArgs),
    /// Make a context the current one.
    #[command(after_help = "\
        chronon context use prod\n\
        chronon context use --none")]
    Use {
        /// The context's name.
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no context.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the contexts, without their tokens.
    #[command(after_help = "chronon context list")]
    List,
    /// Delete a context; its token stays valid.
    #[command(after_help = "chronon context delete prod")]
    Delete {
        /// The context's name.
        name: String,
    },
}

#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    /// The context's name.
    name: String,
    /// The gRPC addresses of nodes, as HOST:PORT or URLs, separated by commas.
    #[arg(
        long,
        env = "CHRONON_SERVER",
        value_delimiter = ',',
        value_name = "ADDRESS",
        required_unless_present = "host"
    )]
    server: Vec<String>,
    /// The requests addresses of nodes, for the commands that take --nodes.
    #[arg(long, value_delimiter = ',', value_name = "ADDRESS")]
    nodes: Vec<Place>,
    /// The hosts of nodes with the default ports, instead of --server and --nodes.
    #[arg(long, value_delimiter = ',', value_name = "HOST", conflicts_with_all = ["server", "nodes"], value_parser = parse_host)]
    host: Vec<String>,
    /// Connect over TLS, and trust this CA certificate (PEM).
    #[arg(long, env = "CHRONON_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// The client certificate (PEM), for nodes that require one.
    #[arg(long, env = "CHRONON_TLS_CERTIFICATE", value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// The private key of the client certificate (PEM).
    #[arg(long, env = "CHRONON_TLS_KEY", value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// The API token or JWT.
    #[arg(long, env = "CHRONON_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    token: Option<Secret>,
    /// A file with the token, instead of --token.
    #[arg(long, env = "CHRONON_TOKEN_FILE", value_name = "FILE")]
    token_file: Option<PathBuf>,
}

pub(crate) fn context(verb: &ContextVerb) -> anyhow::Result<Answer> {
    let mut contexts = Contexts::load()?;
    let (text, name) = match verb {
        ContextVerb::Set(args) => {
            let absolute = |file: &Option<PathBuf>| file.as_ref().map(path::absolute).transpose();
            let mut server = args.server.clone();
            let mut nodes = args.nodes.clone();
            for host in &args.host {
                server.push(with_port(host, 9000)?.to_string());
                nodes.push(with_port(host, 9100)?);
            }
            let profile = Profile {
                server,
                nodes,
                tls_ca: absolute(&args.tls_ca)?,
                tls_certificate: absolute(&args.tls_certificate)?,
                tls_key: absolute(&args.tls_key)?,
                token: given_token(args.token.as_ref(), args.token_file.as_ref())?,
                token_file: absolute(&args.token_file)?,
            };
            let with =
                if profile.token.is_some() || profile.token_file.is_some() { "with" } else { "without" };
            contexts.profiles.insert(args.name.clone(), profile);
            (format!("saved context {}, {with} a token", args.name), Some(&args.name))
        }
        ContextVerb::Use { name, .. } => {
            name.iter().try_for_each(|name| contexts.get(name).map(drop))?;
            contexts.current.clone_from(name);
            (
                name.as_ref()
                    .map_or("no context is current".to_owned(), |name| format!("context {name} is current")),
                name.as_ref(),
            )
        }
        ContextVerb::List => return Ok(list(&contexts)),
        ContextVerb::Delete { name } => {
            contexts.get(name)?;
            contexts.profiles.remove(name);
            contexts.current.take_if(|current| current == name);
            (format!("deleted context {name}"), Some(name))
        }
    };
    contexts.save()?;
    Ok(Answer::line(text, json!({ "name": name, "current": contexts.current })))
}

fn list(Contexts { current, profiles }: &Contexts) -> Answer {
    let word = |is_so: bool| if is_so { "yes" } else { "no" }.to_owned();
    let mut rows = Vec::new();
    let mut json = Vec::new();
    for (name, profile @ Profile { server, token, token_file, .. }) in profiles {
        let is_current = current.as_ref() == Some(name);
        let has_tls = profile.has_tls_files() || server.iter().any(|address| address.starts_with("https://"));
        let has_token = token.is_some() || token_file.is_some();
        rows.push([name.clone(), word(is_current), server.join(","), word(has_tls), word(has_token)]);
        json.push(json!({ "name": name, "current": is_current, "server": server, "nodes": Vec::from_iter(profile.nodes.iter().map(Place::to_string)), "tls": has_tls, "has_token": has_token }));
    }
    Answer { text: table(["context", "current", "server", "tls", "token"], rows), json: json.into() }
}
