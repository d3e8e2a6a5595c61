//! `chronon webhook`: schedules a post to a URL, without a topic or an endpoint.

mod headers;

use std::time::SystemTime;

use anyhow::Context as _;
use chronon_text::{Span, Time, shell_word};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use super::fate::key_flags;
use super::jobs::options::{JobArgs, Subject};
use super::publish::{every_ms, read_payload};
use super::recurring::{self, OptionsArgs};
use super::{ServerArgs, block_on, connect, dev, time};
use crate::output::Answer;
use crate::times::{ZoneArgs, fixed_length, since_1970, span_ms, span_ms_or_unset};
use chronon_broker::api::{WEBHOOK_METHODS, WEBHOOK_OVERFLOW_TOPIC};
use chronon_client::events::{Due, draw_name};
use chronon_wire::proto::cronos_db::PublishStatus;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::schedule_webhook_request::Timing;
use chronon_wire::proto::ext::scheduled_webhook::Outcome;
use chronon_wire::proto::ext::webhook_service_client::WebhookServiceClient;
pub(super) use headers::{HeaderArg, read_headers};

/// Post to a URL now, after a delay, at a time, or on a cron schedule.
///
/// The answer names the topic and id that `event show` and `schedule` take. A failed post is
/// retried, and dead-lettered after three days.
#[derive(Args, Debug)]
#[command(
    group = clap::ArgGroup::new("when").args(["after", "at", "cron", "every"]),
    mut_arg("zone", |zone| zone.requires("when").help(
        "The time zone of --at, --cron, and days or longer units in --in, as in Europe/Berlin [default: UTC]"
    ))
)]
#[command(after_help = "\
    chronon webhook http://127.0.0.1:8000/remind '{\"user\": 7}' --in 2h \\\n\
    --header 'Content-Type: application/json'\n\
    chronon webhook http://127.0.0.1:8000/report --id nightly --cron \"30 2 * * *\"")]
pub(crate) struct WebhookArgs {
    /// The URL, which the nodes' --webhooks setting must allow, unless the tenant may post to any public host.
    url: String,
    /// The body; `-` reads it from standard input [default: empty].
    body: Option<String>,
    /// Send this header, as in 'Authorization: Bearer TOKEN'; may be repeated. @FILE reads one from
    /// each line, which keeps secrets off the command line.
    #[arg(long = "header", value_name = "HEADER")]
    headers: Vec<HeaderArg>,
    /// The request's method [default: POST].
    #[arg(long, ignore_case = true, value_parser = WEBHOOK_METHODS)]
    method: Option<String>,
    /// Send it through this tenant's topic, which has its own ids, rights and secrets for all hosts.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    tenant: Option<String>,
    /// Sign it with this secret, in place of its endpoint's. `chronon endpoint secret` generates one.
    #[arg(long, env = "CHRONON_WEBHOOK_SECRET", hide_env_values = true, value_parser = NonEmptyStringValueParser::new())]
    secret: Option<String>,
    /// The message id, or the name of the recurring schedule. A known id is a duplicate and is not
    /// posted again; a known name changes its schedule [default: random].
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Replace the scheduled webhook with this --id. It needs --in or --at.
    #[arg(long, requires_all = ["id", "when"], conflicts_with_all = ["cron", "every"])]
    replace: bool,
    /// With --replace: post even if the last webhook of this --id has already become due. Repeated
    /// calls then debounce.
    #[arg(long, requires = "replace", conflicts_with_all = ["cron", "every"])]
    rearm: bool,
    /// Post after this delay, as in 10s, "2h 30m" or 1mo.
    #[arg(long = "in", value_name = "SPAN")]
    after: Option<Span>,
    /// Post at this time, as in 2026-12-24T18:00:00Z, or "2026-12-24 18:00" with --zone.
    #[arg(long, value_name = "TIME")]
    at: Option<Time>,
    /// Post on a cron schedule (minute, hour, day, month, weekday).
    #[arg(long, value_name = "EXPR", requires = "id")]
    cron: Option<String>,
    /// Post at this interval, as in 15m.
    #[arg(long, value_name = "SPAN", requires = "id")]
    every: Option<Span>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Give up if the post has not succeeded within this time after it is due, as in 5m.
    #[arg(long, value_name = "SPAN")]
    ttl: Option<Span>,
    #[command(flatten)]
    options: OptionsArgs,
    #[command(flatten)]
    job: JobArgs,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) fn webhook(args: &WebhookArgs) -> anyhow::Result<Answer> {
    let body = match args.body.as_deref() {
        Some("-") => read_payload()?,
        body => body.unwrap_or_default().into(),
    };
    let ttl_ms: i64 = span_ms_or_unset("--ttl", args.ttl.map(fixed_length))?;
    let is_recurring = args.cron.is_some() || args.every.is_some();
    let options = args.options.resolve(is_recurring, args.cron.as_deref(), &args.zone)?;
    let job = args.job.resolve(match (is_recurring, args.replace) {
        (true, _) => Subject::Schedule,
        (false, true) => Subject::Replacement,
        (false, false) => Subject::Event,
    })?;
    let mut request = ext::ScheduleWebhookRequest {
        url: args.url.clone(),
        body: body.into(),
        headers: read_headers(&args.headers)?,
        // The id makes the call safe to repeat.
        id: args.id.clone().map_or_else(draw_name, Ok)?,
        timing: None,
        ttl_ms: ttl_ms.unsigned_abs(),
        replace: args.replace,
        rearm: args.rearm,
        tenant: args.tenant.clone().unwrap_or_default(),
        method: args.method.clone().unwrap_or_default(),
        secret: args.secret.clone().unwrap_or_default(),
        job,
    };
    if is_recurring {
        let every_ms = args
            .every
            .map(|every| every_ms(every, &args.zone, &args.options))
            .transpose()?
            .unwrap_or_default();
        let (cron, zone) = args
            .cron
            .clone()
            .map(|cron| (cron, args.zone.zone.clone().unwrap_or_default()))
            .unwrap_or_default();
        request.timing = Some(Timing::Recurrence(ext::WebhookRecurrence { cron, zone, every_ms, options }));
    }
    let is_later = args.after.is_some() || args.at.is_some();
    let due = is_later.then(|| args.zone.due(args.after, args.at.as_ref(), SystemTime::now())).transpose()?;
    block_on(async {
        let events = connect(&args.server).await?.for_one_event();
        if let Some(due) = due {
            let due = dev::due_by_cluster(&events, due, (args.after, args.at.is_some()), &args.zone).await?;
            request.timing = Some(match due {
                Due::At(at) => Timing::ScheduleTs(i64::try_from(since_1970(at)?.as_millis())?),
                Due::In(delay) => Timing::DelayMs(span_ms::<i64>("--in", delay)?.unsigned_abs()),
            });
        }
        let ask = rpc!(WebhookServiceClient::schedule);
        answer(if args.rearm {
            events.call_once(request, ask).await?
        } else {
            events.call(request, ask).await?
        })
    })
}

fn answer(
    ext::ScheduledWebhook { topic, id, outcome, replaced, partition_key }: ext::ScheduledWebhook,
) -> anyhow::Result<Answer> {
    let published = match outcome.context("the node's answer has no outcome")? {
        Outcome::Published(published) => published,
        Outcome::Schedule(schedule) => {
            let Answer { text, mut json } = recurring::answer(&schedule);
            json["id"] = id.into();
            return Ok(Answer {
                text: format!("{text}; its topic is {}", chronon_text::escape_line(&topic)),
                json,
            });
        }
    };
    let is_new = published.status() == PublishStatus::Accepted;
    let state = if is_new {
        format!("is accepted: due {}", time(published.schedule_ts))
    } else {
        "was accepted before".to_owned()
    };
    let json = json!({
        "topic": topic, "id": id, "status": if is_new { "accepted" } else { "duplicate" }, "due": published.schedule_ts,
        "replaced": replaced, "partition_key": partition_key,
    });
    // In an origin's own topic, the id alone finds the caller's webhook.
    let key_flag = if topic == WEBHOOK_OVERFLOW_TOPIC {
        format!(" {}", key_flags(&[partition_key]))
    } else {
        String::new()
    };
    // A word that starts with a dash would be read as a flag.
    let names = format!("{} {}", shell_word(&topic), shell_word(&id));
    let arguments =
        if id.starts_with('-') { format!("{key_flag} -- {names}") } else { format!(" {names}{key_flag}") };
    Ok(Answer::line(format!("{id} {state}; follow it with `chronon event show{arguments}`"), json))
}
