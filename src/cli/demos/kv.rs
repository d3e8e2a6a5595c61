//! `chronon kv`: a client of the demo key-value store, whose keys are linearizable registers.

use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::types::{Blob, GroupId};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_text::escape_line;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::args::{FreshnessArgs, NodesArgs, parse_group};
use crate::output::{Answer, show};

/// Read and write a linearizable key-value store.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon kv set greeting hello\n\
    chronon kv get greeting")]
pub(crate) struct KvArgs {
    #[command(subcommand)]
    verb: KvVerb,
    #[command(flatten)]
    nodes: NodesArgs,
    /// The number of the consensus group that runs the store.
    #[arg(long = "consensus-group", value_name = "NUMBER", global = true, default_value = "1", value_parser = parse_group)]
    group: GroupId,
}

#[derive(Debug, Subcommand)]
enum KvVerb {
    /// Show the value of a key.
    #[command(after_help = "chronon kv get greeting")]
    Get {
        /// The key.
        key: String,
        #[command(flatten)]
        freshness: FreshnessArgs,
    },
    /// Set the value of a key.
    #[command(after_help = "chronon kv set greeting hello")]
    Set {
        /// The key.
        key: String,
        /// The new value.
        value: String,
    },
    /// Set a key only if it has the expected value (compare and set).
    #[command(after_help = "chronon kv cas greeting goodbye --expected hello")]
    Cas {
        /// The key.
        key: String,
        /// The new value.
        value: String,
        /// The value that the key must have [default: the key must not be set].
        #[arg(long, value_name = "VALUE")]
        expected: Option<String>,
    },
}

pub(crate) fn run(args: &KvArgs) -> anyhow::Result<Answer> {
    let blob = |text: &String| Blob::from(text.clone().into_bytes());
    let (key, command) = match &args.verb {
        KvVerb::Get { key, freshness } => {
            let config = args.nodes.client();
            let freshness = freshness.freshness();
            let question = BuiltinQuery::Value { key: blob(key) };
            let (op, view) = args.nodes.connector().query(&config, args.group, &question, freshness)?;
            let BuiltinView::Value(value) = view else {
                anyhow::bail!(
                    "group {} holds no registers; choose another with --consensus-group, one that runs \
                     the key-value demo",
                    args.group
                );
            };
            let value = value.as_ref().map(show);
            let text = value.clone().unwrap_or_else(|| format!("{} is not set", escape_line(key)));
            return Ok(Answer { text, json: json!({ "key": key, "value": value, "op": op.get() }) });
        }
        KvVerb::Set { key, value } => (key, RegisterCommand::Write { key: blob(key), value: blob(value) }),
        KvVerb::Cas { key, value, expected } => {
            let expected = expected.as_ref().map(blob);
            (key, RegisterCommand::CompareAndSet { key: blob(key), expected, value: blob(value) })
        }
    };
    let answer = super::ask(&args.nodes, args.group, &command)?;
    Ok(match answer {
        RegisterAnswer::Value(_) => anyhow::bail!(
            "unexpected reply: the node answered a write with a value; check that --consensus-group runs \
             the key-value demo"
        ),
        RegisterAnswer::Written | RegisterAnswer::Swapped => {
            Answer::line(format!("{key} is set"), json!({ "key": key, "written": true }))
        }
        RegisterAnswer::Mismatch { found: None } => {
            anyhow::bail!("{} was not changed: it is not set", escape_line(key))
        }
        RegisterAnswer::Mismatch { found: Some(found) } => {
            anyhow::bail!("{} was not changed: its value is {:?}", escape_line(key), show(&found))
        }
    })
}
