//! `chronon group`: admin requests that unblock a halted consensus group or activate a schema.

use chronon_core::kernel::{EventPlace, Schema};
use chronon_core::node::{AdminOp, AdminRequest};
use chronon_core::types::{GroupId, Op};
use clap::{Args, Subcommand};
use serde_json::json;

use crate::args::{NodesArgs, parse_group};
use crate::output::Answer;

/// Unblock a halted consensus group, or upgrade its application schema.
///
/// For consumer groups, see `chronon consumers`.
#[derive(Debug, Subcommand)]
#[command(after_help = "chronon group skip --consensus-group 0 --op 1042 --event 0")]
pub(super) enum GroupVerb {
    /// Skip the event that halted a consensus group because its application panicked.
    #[command(after_help = "chronon group skip --consensus-group 0 --op 1042 --event 0")]
    Skip(SkipArgs),
    /// Activate a newer application schema; the build on every member must support it.
    #[command(after_help = "chronon group activate --consensus-group 4 --schema 2")]
    Activate(ActivateArgs),
}

#[derive(Args, Debug)]
pub(super) struct SkipArgs {
    /// The number of the consensus group.
    #[arg(long = "consensus-group", value_name = "NUMBER", value_parser = parse_group)]
    group: GroupId,
    /// The op of the log entry at which the consensus group halted, as `chronon status` shows it.
    #[arg(long, value_name = "N")]
    op: u64,
    /// The index of the event within that entry, from 0, as `chronon status` shows it.
    #[arg(long, value_name = "I")]
    event: u32,
    #[command(flatten)]
    nodes: NodesArgs,
}

#[derive(Args, Debug)]
pub(super) struct ActivateArgs {
    /// The number of the consensus group.
    #[arg(long = "consensus-group", value_name = "NUMBER", value_parser = parse_group)]
    group: GroupId,
    /// The schema version, which must be newer than the active one.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    schema: u32,
    #[command(flatten)]
    nodes: NodesArgs,
}

pub(super) fn run(verb: &GroupVerb) -> anyhow::Result<Answer> {
    match verb {
        GroupVerb::Skip(args) => skip(args),
        GroupVerb::Activate(args) => activate(args),
    }
}

fn skip(args: &SkipArgs) -> anyhow::Result<Answer> {
    let place = EventPlace { op: Op::new(args.op), index: args.event };
    let at = args
        .nodes
        .connector()
        .order(&args.nodes.client(), AdminRequest { group: args.group, deed: AdminOp::Skip(place) })?;
    let group = args.group;
    let op = args.op;
    let event = args.event;
    Ok(Answer {
        text: format!("event {event} of op {op} of group {group} is skipped, by op {at}"),
        json: json!({ "group": group.get(), "op": op, "event": event, "skipped_by": at.get() }),
    })
}

fn activate(args: &ActivateArgs) -> anyhow::Result<Answer> {
    let group = args.group;
    let schema = args.schema;
    let at = args
        .nodes
        .connector()
        .order(&args.nodes.client(), AdminRequest { group, deed: AdminOp::Activate(Schema(schema)) })?;
    Ok(Answer {
        text: format!("group {group} uses schema {schema} from op {at} on"),
        json: json!({ "group": group.get(), "schema": schema, "activated_by": at.get() }),
    })
}
