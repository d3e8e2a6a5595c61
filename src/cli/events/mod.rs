//! The verbs of the event database: clients of the gRPC interface.

mod backup;
mod consumers;
mod dlq;
pub(super) mod effect;
mod endpoint;
mod event;
mod fate;
mod hint;
mod letters;
mod pairs;
mod progress;
mod publish;
mod recurring;
mod redrive;
mod replay;
mod schedule;
mod subscribe;
mod topic;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chronon_text::{escape_line, format_span, format_time_ms as time};
use clap::Args;
use serde_json::Value;

use super::output::{note, rows};
use super::times::fixed_span;
use chronon_client::events::{Events, EventsError};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::tls;

pub(super) use backup::{BackupArgs, RestoreArgs, backup, restore};
pub(super) use consumers::{ConsumersArgs, consumers};
pub(super) use dlq::{DlqArgs, dlq};
pub(super) use endpoint::{EndpointArgs, endpoint};
pub(super) use event::{EventArgs, event};
pub(super) use publish::{PublishArgs, publish};
pub(super) use replay::{ReplayArgs, replay};
pub(super) use schedule::{ScheduleArgs, schedule};
pub(super) use subscribe::{SubscribeArgs, subscribe};
pub(super) use topic::{TopicArgs, topic};

/// Whom to ask.
#[derive(Args, Clone, Debug)]
pub(super) struct ServerArgs {
    /// Where nodes serve gRPC, separated by commas: the next one is asked when one does not answer.
    #[arg(
        long,
        global = true,
        env = "CHRONON_SERVER",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:9000"
    )]
    server: Vec<String>,
    /// For https:// addresses: the authority that signed the certificates of the nodes, in PEM.
    #[arg(long, global = true, env = "CHRONON_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// The certificate to show them, in PEM, where they serve only clients that have one.
    #[arg(long, global = true, env = "CHRONON_TLS_CERTIFICATE", value_name = "FILE")]
    tls_certificate: Option<PathBuf>,
    /// The private key of that, in PEM.
    #[arg(long, global = true, env = "CHRONON_TLS_KEY", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// The time to wait for a node to listen, and then for each answer, as in 10s.
    #[arg(long, global = true, env = "CHRONON_WAIT", default_value = "10s", value_parser = fixed_span)]
    wait: Duration,
}

/// Runs a command that talks to a server. Its error becomes one line, because servers repeat names.
fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let result = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work);
    result.map_err(|error| anyhow::anyhow!("{}", escape_line(&format!("{error:#}"))))
}

/// Connects to a node. One that does not listen yet has `--wait` to start.
async fn connect(args: &ServerArgs) -> anyhow::Result<Events> {
    let start = Instant::now();
    let mut is_announced = !std::io::stderr().is_terminal();
    loop {
        let error = match connect_once(args).await {
            Err(error) if matches!(error.downcast_ref(), Some(EventsError::Unreachable { .. })) => error,
            other => return other,
        };
        let wait = format_span(args.wait);
        anyhow::ensure!(start.elapsed() < args.wait, "{error}; gave up after {wait} (--wait)");
        if !std::mem::replace(&mut is_announced, true) {
            note(format_args!("waiting up to {wait} for a node at {} ...", args.server.join(", ")));
        }
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
}

async fn connect_once(args: &ServerArgs) -> anyhow::Result<Events> {
    let addresses = args.server.iter().cloned();
    let (ca, shown) = match (&args.tls_ca, &args.tls_certificate, &args.tls_key) {
        (None, None, None) => return Ok(Events::connect(addresses, args.wait).await?),
        (Some(ca), None, None) => (ca, None),
        (Some(ca), Some(certificate), Some(key)) => (ca, Some((certificate.as_path(), key.as_path()))),
        _ => anyhow::bail!("--tls-certificate and --tls-key belong together, and to --tls-ca"),
    };
    let tls = tls::client(tls::authorities(ca)?, shown)?;
    Ok(Events::connect_over_tls(addresses, tls, args.wait).await?)
}

/// All that a service tells in pages, or so many rows at most: `ask` gets how many are wanted still, and the page that the answer before
/// told.
async fn pages<T>(
    limit: usize,
    ask: impl AsyncFn(u32, String) -> Result<(Vec<T>, String), EventsError>,
) -> anyhow::Result<Vec<T>> {
    let (mut rows, mut page) = (Vec::new(), String::new());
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

/// A payload for a person: text as it is, anything else in hex.
fn text(payload: &[u8]) -> String {
    match std::str::from_utf8(payload) {
        Ok(text) => text.to_owned(),
        Err(_) => payload.iter().map(|byte| format!("{byte:02x}")).collect(),
    }
}

/// What was published, for a person: a line for each pair of its meta, and its payload.
fn contents(event: &pb::Event) -> String {
    let mut lines: Vec<String> = event.meta.iter().map(|(key, value)| format!("{key}={value}")).collect();
    lines.sort();
    if lines.is_empty() { text(&event.payload) } else { format!("{}\n{}", rows(lines), text(&event.payload)) }
}

/// A payload for a program: text at `payload`, anything else at `payload_base64`.
fn put_payload(payload: &[u8], row: &mut Value) {
    match std::str::from_utf8(payload) {
        Ok(text) => row["payload"] = text.into(),
        Err(_) => row["payload_base64"] = BASE64_STANDARD.encode(payload).into(),
    }
}

/// Between two attempts to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// Of an answer that lists events.
const ANSWER_BYTES_MAX: usize = 64 << 20;
