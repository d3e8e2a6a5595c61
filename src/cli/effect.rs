//! `chronon effect`: commands for pull workers, and for the side effects of applications.
//!
//! The commands for a topic's events use gRPC and are implemented in `events::effect`. The commands
//! for side effects use the requests port.

use chronon_core::kernel::{Dead, DeadPage, DeadQuery, DeadRow, DeadView, SideEffectId};
use chronon_core::node::{AdminOp, AdminRequest};
use chronon_core::types::GroupId;
use chronon_text::escape_line;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::events::{ServerArgs, effect};
use super::work::{self, WorkArgs};
use crate::args::is_flag_given;
use crate::args::{FreshnessArgs, NodesArgs, NodesFlags, Tls, parse_group};
use crate::output::{Answer, show};
use crate::output::{counted, table, warn};

/// Process events as a pull worker; manage the side effects of applications.
///
/// Commands for a topic's events connect to --server. Commands for the side effects of an
/// application, such as the `post` demo, connect to --nodes.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon effect claim orders workers --within 30s\n\
    chronon effect complete DELIVERY_ID\n\
    chronon effect work mail --exec ./send-mail.sh")]
pub(super) struct EffectArgs {
    #[command(subcommand)]
    verb: EffectVerb,
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    nodes: NodesFlags,
    /// The number of the consensus group that runs the application (side effects only).
    #[arg(long = "consensus-group", value_name = "NUMBER", global = true, default_value = "2", value_parser = parse_group)]
    group: GroupId,
}

#[derive(Debug, Subcommand)]
enum EffectVerb {
    /// Lease events of a topic; complete, fail or renew each before its lease expires.
    #[command(after_help = "chronon effect claim orders workers --count 10 --within 30s --lease 5m")]
    Claim(effect::ClaimArgs),
    /// Restart the lease of a claimed event.
    #[command(after_help = "chronon effect renew DELIVERY_ID")]
    Renew(effect::DeliveryArgs),
    /// Acknowledge a claimed event as processed.
    #[command(after_help = "chronon effect complete DELIVERY_ID")]
    Complete(effect::CompleteArgs),
    /// Report that a claimed event failed, so that it is retried or dead-lettered.
    #[command(after_help = "\
        chronon effect fail DELIVERY_ID \"upstream is busy\" --retry-in 1m\n\
        chronon effect fail DELIVERY_ID \"invalid order\" --give-up")]
    Fail(effect::FailArgs),
    /// List a consumer group's unfinished deliveries, or an application's dead side effects.
    ///
    /// With a topic and a consumer group, lists the deliveries that are open, in backoff or dead.
    /// Without them, lists the side effects that were dead-lettered, oldest first.
    #[command(after_help = "\
        chronon effect list orders endpoint:shop\n\
        chronon effect list")]
    List {
        /// The topic.
        #[arg(requires = "consumer_group")]
        topic: Option<String>,
        /// The consumer group; an endpoint's is `endpoint:NAME`.
        consumer_group: Option<String>,
        #[command(flatten)]
        freshness: FreshnessArgs,
    },
    /// Show a dead side effect in full.
    #[command(after_help = "\
        chronon effect show 9f2c41d07be3a856c1e0f47a3d92b6e85a17c3f9042de6b8917a5c3e0d4f6b21")]
    Show {
        /// The id of the side effect, as `effect list` prints it.
        #[arg(value_parser = parse_id)]
        id: SideEffectId,
        #[command(flatten)]
        freshness: FreshnessArgs,
    },
    /// Retry a dead side effect (for a topic's dead letters, use `dlq redrive`).
    ///
    /// The side effect gets a full set of attempts and keeps its Idempotency-Key. Its application
    /// is notified of the new outcome, as it was of the failure.
    #[command(after_help = "\
        chronon effect redrive 9f2c41d07be3a856c1e0f47a3d92b6e85a17c3f9042de6b8917a5c3e0d4f6b21")]
    Redrive {
        /// The id of the side effect, as `effect list` prints it.
        #[arg(value_parser = parse_id)]
        id: SideEffectId,
    },
    Work(WorkArgs),
    /// Delete a dead side effect for good (for a topic's dead letters, use `dlq discard`).
    #[command(after_help = "\
        chronon effect discard 9f2c41d07be3a856c1e0f47a3d92b6e85a17c3f9042de6b8917a5c3e0d4f6b21")]
    Discard {
        /// The id of the side effect, as `effect list` prints it.
        #[arg(value_parser = parse_id)]
        id: SideEffectId,
    },
}

pub(super) fn run(args: &EffectArgs, given: &clap::ArgMatches) -> anyhow::Result<Answer> {
    warn_of_unused_flags(&args.verb, given);
    // `args.server` has taken the TLS options that both ports share.
    let nodes = || anyhow::Ok(NodesArgs { tls: Tls::load(given)?, ..args.nodes.clone().into() });
    match &args.verb {
        EffectVerb::Claim(claim) => effect::claim(claim, &args.server),
        EffectVerb::Renew(delivery) => effect::renew(delivery, &args.server),
        EffectVerb::Complete(delivery) => effect::complete(delivery, &args.server),
        EffectVerb::Fail(fail) => effect::fail(fail, &args.server),
        EffectVerb::List { topic: Some(topic), consumer_group: Some(group), .. } => {
            effect::list_unfinished((topic, group), &args.server)
        }
        EffectVerb::List { freshness, .. } => list(&nodes()?, args.group, *freshness),
        EffectVerb::Show { id, freshness } => show_one(&nodes()?, args.group, *id, *freshness),
        EffectVerb::Work(work) => work::run(work, &nodes()?, args.group),
        EffectVerb::Redrive { id } => order(&nodes()?, args.group, *id, AdminOp::Redrive(*id), "redriven"),
        EffectVerb::Discard { id } => order(&nodes()?, args.group, *id, AdminOp::Discard(*id), "discarded"),
    }
}

/// Warns of flags for the port that the subcommand does not use. `effect` accepts those of both.
fn warn_of_unused_flags(verb: &EffectVerb, given: &clap::ArgMatches) {
    let uses_requests_port = matches!(
        verb,
        EffectVerb::List { topic: None, .. }
            | EffectVerb::Show { .. }
            | EffectVerb::Work(_)
            | EffectVerb::Redrive { .. }
            | EffectVerb::Discard { .. }
    );
    let is_given = |id| is_flag_given(given, id);
    if uses_requests_port {
        if is_given("server") && !is_given("nodes") {
            warn(format_args!("--server has no effect here: this command needs --nodes, the requests port"));
        }
        for id in ["token", "token_file", "context"].into_iter().filter(|id| is_given(id)) {
            let flag = chronon_server::config::flag(id);
            warn(format_args!("--{flag} has no effect here: it applies only to the gRPC port"));
        }
        return;
    }
    if is_given("nodes") && !is_given("server") {
        warn(format_args!("--nodes has no effect here: this command needs --server, the gRPC port"));
    }
    if is_given("group") {
        warn(format_args!("--consensus-group has no effect here: it applies only to side effects"));
    }
}

fn list(nodes: &NodesArgs, group: GroupId, freshness: FreshnessArgs) -> anyhow::Result<Answer> {
    let mut rows: Vec<DeadRow> = Vec::new();
    let mut after = None;
    let (op, last) = loop {
        let question = DeadQuery::List { after };
        let (op, view) =
            nodes.connector().query_dead(&nodes.client(), group, &question, freshness.freshness())?;
        let DeadView::List(DeadPage { rows: page, next, count, bytes, dropped }) = view else {
            anyhow::bail!(
                "unexpected reply: the node answered a list query with a single side effect; check that \
                 it runs the same Chronon version as this command"
            );
        };
        rows.extend(page);
        if next.is_none() {
            break (op, (count, bytes, dropped));
        }
        after = next;
    };
    let (count, bytes, dropped) = last;
    let cells = |row: &DeadRow| {
        let reason: String = show(&row.why).chars().take(WHY_SHOWN).collect();
        [
            row.id.to_string(),
            format!("op {}", row.since),
            row.attempts.to_string(),
            row.target.clone(),
            reason,
        ]
    };
    let header = ["id", "dead since", "attempts", "target", "last error"];
    let mut text = if rows.is_empty() { "none".to_owned() } else { table(header, rows.iter().map(cells)) };
    if dropped > 0 {
        text.push_str(&format!("\n{dropped} more dropped, because the list was full"));
    }
    let dead: Vec<Value> = rows.iter().map(json_of).collect();
    let json = json!({ "op": op.get(), "count": count, "bytes": bytes, "dropped": dropped, "dead": dead });
    Ok(Answer { text, json })
}

fn json_of(row: &DeadRow) -> Value {
    json!({
        "id": row.id.to_string(),
        "emitted_by": { "op": row.place.op.get(), "index": row.place.index },
        "given_up_by": row.since.get(),
        "attempts": row.attempts,
        "target": row.target,
        "why": show(&row.why),
        "reason": show(&row.why),
    })
}

fn show_one(
    nodes: &NodesArgs,
    group: GroupId,
    id: SideEffectId,
    freshness: FreshnessArgs,
) -> anyhow::Result<Answer> {
    let question = DeadQuery::Show { id };
    let (op, view) =
        nodes.connector().query_dead(&nodes.client(), group, &question, freshness.freshness())?;
    let DeadView::Show(found) = view else {
        anyhow::bail!(
            "unexpected reply: the node answered a query for one side effect with a list; check that it \
             runs the same Chronon version as this command"
        );
    };
    let Some(Dead { place, since, side_effect, attempts, why, .. }) = found else {
        anyhow::bail!(
            "group {} has no dead side effect {id}; `chronon effect list` shows the dead ones",
            group
        );
    };
    let target = side_effect.target();
    let body = show(side_effect.body());
    let why = show(&why);
    let retry = side_effect.retry();
    let text = format!(
        "emitted by op {}, to {}: {body:?}\ngiven up by op {since} after {}; last error: {why:?}",
        place.op,
        escape_line(target),
        counted(attempts, "attempt")
    );
    let json = json!({
        "op": op.get(),
        "id": id.to_string(),
        "emitted_by": { "op": place.op.get(), "index": place.index },
        "given_up_by": since.get(),
        "attempts": attempts,
        "attempts_max": retry.attempts_max,
        "target": target,
        "body": body,
        "why": why,
        "reason": why,
    });
    Ok(Answer { text, json })
}

fn order(
    nodes: &NodesArgs,
    group: GroupId,
    id: SideEffectId,
    deed: AdminOp,
    done: &str,
) -> anyhow::Result<Answer> {
    let at = nodes.connector().order(&nodes.client(), AdminRequest { group, deed })?;
    let mut json = json!({ "group": group.get(), "id": id.to_string() });
    json[format!("{done}_by")] = at.get().into();
    Ok(Answer { text: format!("side effect {id} of group {} is {done}, by op {at}", group), json })
}

fn parse_id(text: &str) -> Result<SideEffectId, String> {
    text.parse().map_err(|_| "the id of a side effect is 64 hex digits".to_owned())
}

/// The number of characters of the last error that a list shows.
const WHY_SHOWN: usize = 60;
