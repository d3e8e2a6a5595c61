//! `chronon post`: a client of the demo post office, which sends HTTP POSTs as side effects.

use chronon_core::demos::post::{Letter, PostAnswer, PostCommand};
use chronon_core::kernel::{ATTEMPTS_MAX, Retry, SideEffectId};
use chronon_core::types::{Blob, GroupId};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use clap::{Args, Subcommand};
use serde_json::json;

use crate::args::{FreshnessArgs, NodesArgs, parse_group};
use crate::output::counted;
use crate::output::{Answer, show};

/// Send "letters": HTTP POSTs that are retried under one idempotency key.
#[derive(Args, Debug)]
#[command(after_help = "chronon post send http://127.0.0.1:8000/hook hello")]
pub(crate) struct PostArgs {
    #[command(subcommand)]
    verb: PostVerb,
    #[command(flatten)]
    nodes: NodesArgs,
    /// The number of the consensus group that runs the post office.
    #[arg(long = "consensus-group", value_name = "NUMBER", global = true, default_value = "2", value_parser = parse_group)]
    group: GroupId,
}

#[derive(Debug, Subcommand)]
enum PostVerb {
    /// Send a letter and print its id, which is the Idempotency-Key of every attempt.
    #[command(after_help = "chronon post send http://127.0.0.1:8000/hook hello --max-attempts 5")]
    Send {
        /// The receiver's URL, which the nodes' --webhooks setting must allow, or `worker:QUEUE`.
        url: String,
        /// The request body.
        body: String,
        /// Dead-letter the letter after this many failed attempts.
        #[arg(long = "max-attempts", value_name = "N", default_value_t = Retry::default().attempts_max, value_parser = clap::value_parser!(u32).range(1..=i64::from(ATTEMPTS_MAX)))]
        attempts: u32,
    },
    /// Show the delivery state of a letter.
    #[command(after_help = "\
        chronon post show 9f2c41d07be3a856c1e0f47a3d92b6e85a17c3f9042de6b8917a5c3e0d4f6b21")]
    Show {
        /// The id that `post send` printed.
        #[arg(value_parser = parse_letter)]
        letter: SideEffectId,
        #[command(flatten)]
        freshness: FreshnessArgs,
    },
}

pub(crate) fn run(args: &PostArgs) -> anyhow::Result<Answer> {
    match &args.verb {
        PostVerb::Send { url, body, attempts } => send(args, url, body, *attempts),
        PostVerb::Show { letter, freshness } => show_letter(args, *letter, *freshness),
    }
}

fn send(args: &PostArgs, url: &str, body: &str, attempts_max: u32) -> anyhow::Result<Answer> {
    let target = url.to_owned();
    let body = Blob::from(body.as_bytes().to_vec());
    let command = PostCommand::Send { target, body, retry: Retry { attempts_max, ..Retry::default() } };
    let PostAnswer::Sent { letter } = super::ask(&args.nodes, args.group, &command)?;
    Ok(Answer { text: letter.to_string(), json: json!({ "letter": letter.to_string() }) })
}

fn show_letter(args: &PostArgs, letter: SideEffectId, freshness: FreshnessArgs) -> anyhow::Result<Answer> {
    let question = BuiltinQuery::Letter { letter };
    let (op, view) =
        args.nodes.connector().query(&args.nodes.client(), args.group, &question, freshness.freshness())?;
    let BuiltinView::Letter(found) = view else {
        anyhow::bail!(
            "group {} does not run the post demo; choose another with --consensus-group",
            args.group
        )
    };
    let (text, mut json) = match found {
        None => anyhow::bail!(
            "there is no letter {letter}; finished letters are retained only for a limited time"
        ),
        Some(Letter::UnderWay) => ("under way".to_owned(), json!({ "state": "under_way" })),
        Some(Letter::Delivered { answer }) => {
            let answer = show(&answer);
            (
                format!("delivered; the receiver answered {answer:?}"),
                json!({ "state": "delivered", "answer": answer }),
            )
        }
        Some(Letter::GivenUp { attempts, why }) => {
            let why = show(&why);
            let text = format!("given up after {}; last error: {why:?}", counted(attempts, "attempt"));
            (text, json!({ "state": "given_up", "attempts": attempts, "why": why, "reason": why }))
        }
    };
    json["op"] = op.get().into();
    Ok(Answer { text, json })
}

fn parse_letter(text: &str) -> Result<SideEffectId, String> {
    text.parse().map_err(|_| "a letter id is 64 hex digits".to_owned())
}
