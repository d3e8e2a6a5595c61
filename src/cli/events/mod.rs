//! The commands of the event database, and the gRPC connection that they share.

/// Turns a method of a generated client into the function that [`Events::call`] takes.
macro_rules! rpc {
    ($client:ident::$method:ident) => {
        |channel, request| async move {
            let mut client =
                $client::new(channel).max_decoding_message_size($crate::events::ANSWER_BYTES_MAX);
            client.$method(request).await
        }
    };
}

mod access;
mod backup;
mod consumers;
mod dev;
mod dlq;
pub(super) mod effect;
mod endpoint;
mod event;
mod fate;
mod hint;
mod import;
mod jobs;
mod layout;
mod letters;
mod lists;
mod name;
mod pairs;

mod publish;
mod recurring;
mod redrive;
mod replay;
mod schedule;
mod subscribe;
mod topic;
mod webhook;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chronon_text::{escape_line, format_span, format_time_ms as time};
use clap::Args;
use serde_json::Value;

use crate::args::{CONNECTION, Timeout};
use crate::contexts::{Contexts, Profile};
use crate::output::text_or_hex as text;
use crate::output::{note, rows};
use crate::ports::GrpcFailure;
use crate::secret::{Secret, given_token};
use chronon_client::events::{
    ConnectOptions, Coverage, Events, EventsError, TokenSource, public_authorities,
};
use chronon_server::net::peer_resolver::Place;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::tls;

pub(super) use access::{AuthVerb, ContextVerb, IdentityArgs, TokenArgs, auth, context, identity, token};
pub(super) use backup::{BackupArgs, RestoreArgs, backup, restore};
pub(super) use consumers::{ConsumersArgs, consumers};
pub(super) use dev::{DevArgs, dev};
pub(super) use dlq::{DlqArgs, dlq};
pub(super) use endpoint::{EndpointArgs, endpoint};
pub(super) use event::{EventArgs, event};
pub(super) use import::{SourceVerb, source};
pub(super) use publish::{PublishArgs, publish};
pub(super) use replay::{ReplayArgs, replay};
pub(super) use schedule::{ScheduleArgs, schedule};
pub(super) use subscribe::{SubscribeArgs, subscribe};
pub(super) use topic::{TopicArgs, topic};
pub(super) use webhook::{WebhookArgs, webhook};

/// The options that select and secure the gRPC connection.
#[derive(Args, Clone, Debug)]
pub(super) struct ServerArgs {
    /// The gRPC addresses of nodes, as HOST:PORT or URLs, separated by commas. If one does not
    /// answer, the next is tried [default: those of the current context, or 127.0.0.1:9000].
    #[arg(
        long,
        global = true,
        env = "CHRONON_SERVER",
        value_delimiter = ',',
        value_name = "ADDRESS",
        help_heading = CONNECTION
    )]
    server: Vec<String>,
    /// Connect over TLS, and trust only this CA certificate (PEM) [default for https://: the public and the
    /// system's authorities].
    #[arg(long, global = true, env = "CHRONON_TLS_CA", value_name = "FILE", help_heading = CONNECTION)]
    tls_ca: Option<PathBuf>,
    /// The client certificate (PEM), for nodes that require one.
    #[arg(long, global = true, env = "CHRONON_TLS_CERTIFICATE", value_name = "FILE", help_heading = CONNECTION)]
    tls_certificate: Option<PathBuf>,
    /// The private key of the client certificate (PEM).
    #[arg(long, global = true, env = "CHRONON_TLS_KEY", value_name = "FILE", help_heading = CONNECTION)]
    tls_key: Option<PathBuf>,
    /// The API token or JWT, for a cluster with access control. Other users of this machine can see
    /// a flag, but not the variable.
    #[arg(long, global = true, env = "CHRONON_TOKEN", hide_env_values = true, value_name = "TOKEN", help_heading = CONNECTION)]
    token: Option<Secret>,
    /// A file with the token, instead of --token. It is read again when the token expires.
    #[arg(long, global = true, env = "CHRONON_TOKEN_FILE", value_name = "FILE", help_heading = CONNECTION)]
    token_file: Option<PathBuf>,
    /// Take the options that are not given from this saved context; see `chronon context`.
    #[arg(long, global = true, env = "CHRONON_CONTEXT", value_name = "NAME", help_heading = CONNECTION)]
    context: Option<String>,
    /// Leave out the partitions that are down, and name them in a warning [default: fail].
    #[arg(long, global = true, help_heading = CONNECTION)]
    allow_partial: bool,
    #[command(flatten)]
    timeout: Timeout,
}

impl ServerArgs {
    /// Completes the options from a context. The current context does not apply to an explicit server,
    /// so that its token never goes to another cluster by accident.
    fn profile(&self) -> anyhow::Result<Profile> {
        let is_wanted = self.context.is_some() || self.server.is_empty();
        let contexts = if is_wanted { Contexts::load()? } else { Contexts::default() };
        let saved = match self.context.as_ref().or(contexts.current.as_ref()) {
            Some(name) => contexts.get(name)?.clone(),
            None => Profile { server: vec![SERVER_DEFAULT.to_owned()], ..Profile::default() },
        };
        let token = given_token(self.token.as_ref(), self.token_file.as_ref())?;
        if let Some(name) = &self.context {
            // A forgotten variable must not send the command, or a token, to another cluster.
            let variable = |name| std::env::var(name).unwrap_or_default();
            let has_credential = saved.token.is_some() || saved.token_file.is_some();
            let other_token = token.as_ref().filter(|_| has_credential && token != saved.token);
            let other_file = self
                .token_file
                .as_ref()
                .filter(|file| has_credential && std::path::absolute(file).ok() != saved.token_file);
            for (variable, differs) in [
                ("CHRONON_SERVER", !variable("CHRONON_SERVER").is_empty() && self.server != saved.server),
                (
                    "CHRONON_TOKEN",
                    other_token.is_some_and(|token| token.expose() == variable("CHRONON_TOKEN").trim()),
                ),
                (
                    "CHRONON_TOKEN_FILE",
                    other_file
                        .is_some_and(|file| file.as_os_str() == variable("CHRONON_TOKEN_FILE").as_str()),
                ),
            ] {
                anyhow::ensure!(!differs, "{variable} contradicts the context {name}; unset the variable");
            }
        }
        Ok(Profile {
            server: if self.server.is_empty() { saved.server } else { self.server.clone() },
            nodes: saved.nodes,
            tls_ca: self.tls_ca.clone().or(saved.tls_ca),
            tls_certificate: self.tls_certificate.clone().or(saved.tls_certificate),
            tls_key: self.tls_key.clone().or(saved.tls_key),
            token_file: self.token_file.clone().or(saved.token_file.filter(|_| token.is_none())),
            token: token.or(saved.token.filter(|_| self.token_file.is_none())),
        })
    }
}

/// Returns the addresses as URLs. One without a scheme uses TLS if a TLS file is given.
fn urls(profile: &Profile) -> impl Iterator<Item = String> {
    let scheme = if profile.has_tls_files() { "https" } else { "http" };
    profile.server.iter().map(move |address| match address.parse::<Place>() {
        Ok(_) => format!("{scheme}://{address}"),
        Err(_) => address.clone(),
    })
}

/// Runs a command that talks to a server. Escapes its error to one line, because a server's errors
/// quote users' text.
fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let result = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work);
    result.map_err(|error| {
        let line = escape_line(&format!("{error:#}")).into_owned();
        match error.downcast_ref() {
            None | Some(EventsError::Unreachable { .. } | EventsError::TimedOut { .. }) => {
                GrpcFailure(line).into()
            }
            Some(_) => anyhow::anyhow!(line),
        }
    })
}

/// Connects to a node. Retries until the timeout, because the node may still be starting.
async fn connect(args: &ServerArgs) -> anyhow::Result<Events> {
    let start = Instant::now();
    let timeout = args.timeout.0;
    let profile = args.profile()?;
    let mut is_announced = !std::io::stderr().is_terminal();
    loop {
        let error = match connect_once(&profile, timeout).await {
            Err(error) if matches!(error.downcast_ref(), Some(EventsError::Unreachable { .. })) => error,
            Ok(events) if args.allow_partial => return Ok(events.with_coverage(Coverage::Partial)),
            other => return other,
        };
        let wait = format_span(timeout);
        anyhow::ensure!(start.elapsed() < timeout, "{error}; gave up after {wait}");
        if !std::mem::replace(&mut is_announced, true) {
            note(format_args!("waiting up to {wait} for a node at {} ...", profile.server.join(", ")));
        }
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
}

async fn connect_once(profile: &Profile, timeout: Duration) -> anyhow::Result<Events> {
    let shown = match (&profile.tls_certificate, &profile.tls_key) {
        (None, None) => None,
        (Some(certificate), Some(key)) => Some((certificate.as_path(), key.as_path())),
        _ => anyhow::bail!("--tls-certificate and --tls-key must be given together"),
    };
    let mut options = ConnectOptions::default();
    if profile.has_tls_files() {
        let trusted = profile.tls_ca.as_deref().map(tls::authorities).transpose()?;
        options.tls = Some(tls::client(trusted.unwrap_or_else(public_authorities), shown)?);
    }
    options.token_source = profile.token_file.as_ref().map(TokenSource::file);
    options.token.clone_from(&profile.token);
    Ok(Events::connect_with(urls(profile), options, timeout).await?)
}

/// Collects up to `limit` rows of a paginated call. `ask` receives the number of rows still wanted
/// and the page token of the previous response.
async fn pages<T>(
    limit: usize,
    ask: impl AsyncFn(u32, String) -> Result<(Vec<T>, String), EventsError>,
) -> anyhow::Result<Vec<T>> {
    let mut rows = Vec::new();
    let mut page = String::new();
    while rows.len() < limit {
        let wanted = u32::try_from(limit - rows.len()).unwrap_or(u32::MAX);
        let (more, next) = ask(wanted, page).await?;
        rows.extend(more);
        page = next;
        if page.is_empty() {
            break;
        }
    }
    Ok(rows)
}

/// Formats an event for display: one line per metadata pair, then the payload.
fn contents(event: &pb::Event) -> String {
    let mut lines: Vec<String> = event.meta.iter().map(|(key, value)| format!("{key}={value}")).collect();
    lines.sort();
    if lines.is_empty() { text(&event.payload) } else { format!("{}\n{}", rows(lines), text(&event.payload)) }
}

/// Adds a payload to a JSON row: UTF-8 under `payload`, anything else under `payload_base64`.
fn put_payload(payload: &[u8], row: &mut Value) {
    put_bytes("payload", payload, row);
}

/// Like [`put_payload`], under another name.
fn put_bytes(name: &str, bytes: &[u8], row: &mut Value) {
    match std::str::from_utf8(bytes) {
        Ok(text) => row[name] = text.into(),
        Err(_) => row[format!("{name}_base64")] = BASE64_STANDARD.encode(bytes).into(),
    }
}

const SERVER_DEFAULT: &str = "127.0.0.1:9000";
/// The pause between connection attempts.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The size limit of a response that lists events.
const ANSWER_BYTES_MAX: usize = 64 << 20;
