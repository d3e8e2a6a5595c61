//! `chronon dlq redrive`: delivers selected dead letters again, optionally at a limited rate.

use chronon_text::Time;
use clap::Args;
use serde_json::json;

use super::letters::{check_found, letter_name};
use super::pairs::{self, pair};
use crate::output::Answer;
use crate::output::{counted, progress};
use crate::times::ZoneArgs;
use chronon_client::events::Events;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::dead_letter_service_client::DeadLetterServiceClient;

/// The selection of dead letters, and the rate limit.
#[derive(Args, Debug)]
pub(super) struct RedriveArgs {
    /// The topic.
    pub(super) topic: String,
    /// The consumer group; an endpoint's is `endpoint:NAME`.
    pub(super) group: String,
    /// Dead letters, as the PARTITION:SEQUENCE that `dlq list` prints [default: all].
    #[arg(conflicts_with_all = ["filters", "why", "from", "before"])]
    letters: Vec<String>,
    /// Select only events with this metadata; may be repeated, and all must match.
    #[arg(long = "filter", value_name = "KEY=VALUE", value_parser = pair)]
    filters: Vec<(String, String)>,
    /// Select only dead letters whose last error contains this text.
    #[arg(long = "reason", value_name = "TEXT")]
    why: Option<String>,
    /// Select only events dead-lettered at or after this time, as in 2026-12-24T18:00:00Z.
    #[arg(long, value_name = "TIME")]
    from: Option<Time>,
    /// Select only events dead-lettered before this time.
    #[arg(long, value_name = "TIME")]
    before: Option<Time>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Redrive at most this many per second; after Ctrl-C the rest stay dead [default: unlimited].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// List the selected dead letters without redriving them.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn redrive(events: &Events, args: &RedriveArgs) -> anyhow::Result<Answer> {
    events.with_fresh_tokens(run(events, args)).await
}

async fn run(events: &Events, args: &RedriveArgs) -> anyhow::Result<Answer> {
    let mut steps = events.call(args.request()?, rpc!(DeadLetterServiceClient::redrive_matching)).await?;
    let mut matched = 0;
    let mut redriven = 0;
    let mut names = Vec::new();
    let progress = progress(if args.dry_run { "dead letters selected" } else { "dead letters redriven" });
    loop {
        let step = match steps.message().await {
            Ok(Some(step)) => step,
            Ok(None) => break,
            Err(status) if redriven == 0 => anyhow::bail!("{}", status.message()),
            // Do not retry on another gateway: it would also redrive events that have failed again
            // since the start.
            Err(status) => anyhow::bail!(
                "{}; at least {redriven} of {matched} were redriven, and `chronon dlq list` shows the rest",
                status.message()
            ),
        };
        matched = step.matched;
        redriven = step.redriven;
        progress.set_position(if args.dry_run { matched } else { redriven });
        if args.dry_run {
            names.extend(step.letters.iter().map(|name| format!("{}:{}", name.partition_id, name.ready_seq)));
        }
    }
    if args.dry_run {
        let json = json!({ "matched": matched, "redriven": redriven, "letters": names });
        names.push(format!("{} selected; nothing was changed", counted(matched, "dead letter")));
        return Ok(Answer { text: names.join("\n"), json });
    }
    check_found(&args.letters, u32::try_from(redriven).unwrap_or(u32::MAX))?;
    let text = match matched.saturating_sub(redriven) {
        0 => format!("{} redriven", counted(redriven, "dead letter")),
        left => format!(
            "{} redriven; {left} skipped (expired or no longer dead)",
            counted(redriven, "dead letter")
        ),
    };
    Ok(Answer { text, json: json!({ "matched": matched, "redriven": redriven }) })
}

impl RedriveArgs {
    fn request(&self) -> anyhow::Result<ext::RedriveRequest> {
        let [died_from_ts, died_before_ts] = self.zone.millis([self.from.as_ref(), self.before.as_ref()])?;
        // The node reads an empty text as no condition, so an unset variable would widen the selection.
        anyhow::ensure!(self.why.as_deref() != Some(""), "--reason is empty; give a text, or leave it out");
        let has_condition =
            !self.filters.is_empty() || self.why.is_some() || self.from.is_some() || self.before.is_some();
        Ok(ext::RedriveRequest {
            all: self.letters.is_empty() && !has_condition,
            topic: self.topic.clone(),
            consumer_group: self.group.clone(),
            letters: self.letters.iter().map(|letter| letter_name(letter)).collect::<anyhow::Result<_>>()?,
            filter: pairs::filter(&self.filters)?,
            why_contains: self.why.clone().unwrap_or_default(),
            died_from_ts,
            died_before_ts,
            rate_per_s: self.rate.unwrap_or_default(),
            dry_run: self.dry_run,
        })
    }
}
