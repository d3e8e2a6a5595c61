//! `chronon dlq`: lists, redrives and discards the dead letters of a consumer group.

use chronon_text::escape_line;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::hint::with_endpoint_hint;
use super::letters::{check_found, letter_name};
use super::redrive::{RedriveArgs, redrive};
use super::{ServerArgs, block_on, connect, contents, pages, put_payload, time};
use crate::output::Answer;
use crate::output::counted;
use crate::output::rows;
use chronon_client::events::Events;
use chronon_wire::proto::ext::dead_letter_service_client::DeadLetterServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};

/// Inspect, redrive and discard dead letters (deliveries that failed for good).
///
/// Dead letters belong to a consumer group. The group of a webhook endpoint is `endpoint:NAME`.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon dlq list orders billing\n\
    chronon dlq redrive orders endpoint:shop")]
pub(crate) struct DlqArgs {
    #[command(subcommand)]
    verb: DlqVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum DlqVerb {
    /// List the dead letters of a consumer group; --json includes their payloads.
    #[command(after_help = "chronon dlq list orders billing --limit 20")]
    List {
        /// The topic.
        topic: String,
        /// The consumer group; an endpoint's is `endpoint:NAME`.
        group: String,
        /// List at most this many [default: all].
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
        /// List by the time of death, the latest first, and not by partition.
        #[arg(long)]
        newest_first: bool,
    },
    /// Show one dead letter with its metadata and payload.
    #[command(after_help = "chronon dlq show orders billing 1000:7")]
    Show {
        /// The topic.
        topic: String,
        /// The consumer group; an endpoint's is `endpoint:NAME`.
        group: String,
        /// The dead letter, as the PARTITION:SEQUENCE that `dlq list` prints.
        letter: String,
    },
    /// Deliver dead letters again: all of them, the named ones, or those that match.
    #[command(after_help = "\
        chronon dlq redrive orders billing 1000:7\n\
        chronon dlq redrive orders endpoint:shop --reason 503 --rate 50")]
    Redrive(RedriveArgs),
    /// Delete dead letters for good, without delivering them.
    #[command(after_help = "chronon dlq discard orders billing 1000:7 1000:8")]
    Discard {
        /// The topic.
        topic: String,
        /// The consumer group; an endpoint's is `endpoint:NAME`.
        group: String,
        /// The dead letters, as the PARTITION:SEQUENCE that `dlq list` prints.
        #[arg(required = true)]
        letters: Vec<String>,
    },
}

pub(crate) fn dlq(args: &DlqArgs) -> anyhow::Result<Answer> {
    let (DlqVerb::List { topic, group, .. }
    | DlqVerb::Show { topic, group, .. }
    | DlqVerb::Redrive(RedriveArgs { topic, group, .. })
    | DlqVerb::Discard { topic, group, .. }) = &args.verb;
    with_endpoint_hint(&args.server, Some((topic, group)), run(args))
}

fn run(args: &DlqArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(&args.server).await?;
        match &args.verb {
            DlqVerb::List { topic, group, limit, newest_first } => {
                let letters =
                    list(&events, (topic, group), limit.unwrap_or(usize::MAX), *newest_first).await?;
                let text = rows(letters.iter().map(line));
                Ok(Answer { text, json: letters.iter().map(row).collect() })
            }
            DlqVerb::Show { topic, group, letter } => show(&events, (topic, group), letter).await,
            DlqVerb::Redrive(wanted) => redrive(&events, wanted).await,
            DlqVerb::Discard { topic, group, letters } => {
                let revived = {
                    let request = ext::ReviveRequest {
                        topic: topic.clone(),
                        consumer_group: group.clone(),
                        letters: letters
                            .iter()
                            .map(|letter| letter_name(letter))
                            .collect::<anyhow::Result<_>>()?,
                        all: false,
                    };
                    events.call(request, rpc!(DeadLetterServiceClient::discard)).await?
                };
                check_found(letters, revived.count)?;
                let text = format!("{} discarded", counted(revived.count, "dead letter"));
                Ok(Answer { text, json: json!({ "discarded": revived.count }) })
            }
        }
    })
}

async fn list(
    events: &Events,
    (topic, group): (&str, &str),
    limit: usize,
    newest_first: bool,
) -> anyhow::Result<Vec<ext::DeadLetter>> {
    let list = rpc!(DeadLetterServiceClient::list);
    pages(limit, async |limit, page| {
        let topic = topic.to_owned();
        let consumer_group = group.to_owned();
        let answer = events
            .call(ext::ListDeadRequest { topic, consumer_group, limit, page, newest_first }, list)
            .await?;
        Ok((answer.letters, answer.next_page))
    })
    .await
}

async fn show(events: &Events, (topic, group): (&str, &str), letter: &str) -> anyhow::Result<Answer> {
    let topic = topic.to_owned();
    let consumer_group = group.to_owned();
    let request = ext::GetDeadRequest { topic, consumer_group, letter: Some(letter_name(letter)?) };
    let letter = events.call(request, rpc!(DeadLetterServiceClient::get)).await?;
    let (_, event) = name(&letter);
    Ok(Answer { text: format!("{}\n{}", escape_line(&line(&letter)), contents(&event)), json: row(&letter) })
}

/// Returns the dead letter's `PARTITION:SEQUENCE` name, and its event.
fn name(letter: &ext::DeadLetter) -> (String, pb::Event) {
    let event = letter.event.clone().unwrap_or_default();
    (format!("{}:{}", event.partition_id, letter.ready_seq), event)
}

fn line(letter: &ext::DeadLetter) -> String {
    let ext::DeadLetter { attempts, died_ts, why, .. } = letter;
    let (place, event) = name(letter);
    format!(
        "{place} {} died {} after {}: {why}",
        event.message_id,
        time(*died_ts),
        counted(attempts, "attempt")
    )
}

fn row(letter: &ext::DeadLetter) -> Value {
    let (place, event) = name(letter);
    let mut row = json!({
        "letter": place, "id": event.message_id, "attempts": letter.attempts, "died": letter.died_ts, "why": letter.why,
        "reason": letter.why, "meta": event.meta,
    });
    put_payload(&event.payload, &mut row);
    row
}
