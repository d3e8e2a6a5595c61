//! `chronon log entry`: fetches one committed log entry from a running node.

use std::fmt::Write as _;

use anyhow::anyhow;
use chronon_client::ClientError;
use chronon_core::codec;
use chronon_core::engine::{At, LookupResult};
use chronon_core::kernel::commands;
use chronon_core::types::{Entry, EntryKind, GroupId, Op, Timestamp};
use chronon_db::catalog::{CatalogCommand, Endpoint, TopicChange};
use chronon_text::{Time, escape_line};
use clap::Args;
use serde_json::{Value, json};

use super::times::{ZoneArgs, since_1970};
use crate::args::{NodesArgs, parse_group};
use crate::output::{Answer, text_or_hex};
use chronon_wire::protocol::LookUp;

/// Show a committed log entry, fetched from a running node.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon log entry --consensus-group 4 --op 17\n\
    chronon log entry --consensus-group 4 --time \"2027-01-05 09:00Z\"")]
pub(super) struct EntryArgs {
    /// The number of the consensus group.
    #[arg(long = "consensus-group", value_name = "NUMBER", value_parser = parse_group)]
    group: GroupId,
    #[command(flatten)]
    at: AtArgs,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    nodes: NodesArgs,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct AtArgs {
    /// Select the entry by its op number (its position in the log).
    #[arg(long, value_name = "N")]
    op: Option<u64>,
    /// Select the first entry at or after this consensus time, as in "2027-01-05 09:00Z"; a bare
    /// number is nanoseconds since 1970.
    #[arg(long, value_name = "TIME|NANOSECONDS", value_parser = moment)]
    time: Option<Moment>,
}

#[derive(Clone, Debug)]
enum Moment {
    Nanos(u64),
    Time(Time),
}

fn moment(text: &str) -> Result<Moment, chronon_text::Error> {
    text.trim().parse().map(Moment::Nanos).or_else(|_| text.parse().map(Moment::Time))
}

/// Returns the entry from the first node that has it, or else the last node's error.
pub(super) fn run(args: &EntryArgs) -> anyhow::Result<Answer> {
    let (nanos, time) = match &args.at.time {
        Some(Moment::Nanos(nanos)) => (*nanos, None),
        Some(Moment::Time(time)) => (0, Some(time)),
        None => (0, None),
    };
    let nanos = match args.zone.instants([time])? {
        [Some(at)] => u64::try_from(since_1970(at)?.as_nanos())
            .map_err(|_| anyhow!("--time is too late: consensus time ends in the year 2554"))?,
        [None] => nanos,
    };
    let at = args.at.op.map_or(At::Time(Timestamp::from_nanos(nanos)), |op| At::Op(Op::new(op)));
    let mut why = anyhow::Error::from(ClientError::NoAddress);
    // With placement, none of the given nodes may hold the group.
    let find =
        |address: &_| args.nodes.connector().find_holder(*address, args.nodes.timeout(), args.group).ok()?;
    let mut addresses = std::collections::VecDeque::from(args.nodes.nodes.clone());
    while let Some(address) = &addresses.pop_front() {
        let look_up = LookUp { group: args.group, sought: at.into() };
        why = match args.nodes.connector().look_up(*address, args.nodes.timeout(), look_up) {
            Ok(LookupResult::Entries(entries)) => match entries.first() {
                Some(entry) => return Ok(show(entry)),
                None => anyhow!("{address} returned no log entry; try another node with --nodes"),
            },
            Ok(LookupResult::Later) => anyhow!(
                "{address} has not applied such an entry yet; `chronon status` shows how far each log has \
                 got"
            ),
            Ok(LookupResult::Gone) => {
                anyhow!("{address} no longer retains the entry; another node (--nodes) may still have it")
            }
            Ok(LookupResult::Unreadable) => {
                anyhow!("{address} is repairing the entry from its peers; try again")
            }
            Ok(LookupResult::Refused) => {
                if args.nodes.nodes.contains(address) {
                    addresses.extend(find(address).filter(|found| !args.nodes.nodes.contains(found)));
                }
                anyhow!(
                    "{address} has no such group, is not ready, or is overloaded; check --consensus-group \
                     against `chronon status`, then try again"
                )
            }
            Err(error) => error.into(),
        };
    }
    Err(why)
}

fn show(entry: &Entry) -> Answer {
    let header = entry.header();
    let group = header.group();
    let op = header.op();
    let view = header.view();
    let time = header.timestamp();
    let hash = header.hash();
    let kind = if header.is_noop() { "no-op".to_owned() } else { header.kind().to_string() };
    let mut text = format!("op {op} of group {group}: {kind}, view {view}, time {time}, hash {hash}");
    let mut shown: Vec<Value> = Vec::new();
    if header.kind() == EntryKind::Commands
        && let Ok(commands) = commands(entry.payload()).collect::<Result<Vec<_>, _>>()
    {
        for command in commands {
            let client = command.client;
            let number = command.number;
            let body = without_secrets(command.body.as_slice());
            let _ = write!(text, "\n  client {client} request {number}: {}", escape_line(&body));
            shown.push(json!({ "client": client.to_string(), "number": number.get(), "body": body }));
        }
    }
    let json = json!({
        "group": group.get(),
        "op": op.get(),
        "kind": header.kind().to_string(),
        "noop": header.is_noop(),
        "view": view.get(),
        "time": time.as_nanos(),
        "hash": hash.to_string(),
        "commands": shown,
    });
    Answer { text, json }
}

/// Shows the body of a command. Signing secrets and the values of headers are replaced.
fn without_secrets(body: &[u8]) -> String {
    if let Some(change) = TopicChange::from_body(body) {
        // A field that this version cannot read may be a secret too.
        let Ok(mut change) = change else { return HIDDEN.to_owned() };
        if let Some(endpoint) = change.endpoint_mut() {
            hide_secrets(endpoint);
        }
        return text_or_hex(&change.body());
    }
    if let Ok(CatalogCommand::SetEndpoint { topic, mut endpoint }) = codec::decode(body) {
        hide_secrets(&mut endpoint);
        return text_or_hex(&codec::encode(&CatalogCommand::SetEndpoint { topic, endpoint }));
    }
    let mut body = body.to_vec();
    chronon_server::broker::hide_headers_in(&mut body);
    text_or_hex(&body)
}

fn hide_secrets(endpoint: &mut Endpoint) {
    endpoint.secrets.signing.fill(HIDDEN.to_owned());
    endpoint.secrets.headers.fill((HIDDEN.to_owned(), HIDDEN.to_owned()));
}

const HIDDEN: &str = "(hidden)";
