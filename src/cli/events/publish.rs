//! `chronon publish`: publishes one event, or creates a recurring schedule.

use std::io::Read as _;
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use chronon_text::{Span, Time, TimeZone};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use super::import::{ImportArgs, Target, import};
use super::jobs::options::{JobArgs, Subject};
use super::pairs::{check_meta, pair};
use super::recurring::{self, OptionsArgs};
use super::{ServerArgs, block_on, connect, dev, time};
use crate::output::{Answer, Format};
use crate::times::{ZoneArgs, fixed_length, span_ms, span_ms_or_unset};
use chronon_client::events::{Due, EventId, Events, NewEvent, draw_name};

/// Publish an event now, after a delay, at a time, or on a cron schedule; or import a file.
#[derive(Args, Debug)]
#[command(
    group = clap::ArgGroup::new("when").args(["after", "at", "cron", "every", "file"]).multiple(true),
    mut_arg("zone", |zone| zone.requires("when").help(
        "The time zone of --at, --cron, and days or longer units in --in, as in Europe/Berlin [default: UTC, but a time without an offset needs it]"
    ))
)]
#[command(after_help = "\
    chronon publish orders '{\"order\": 1}' --id order-1\n\
    chronon publish reminders \"call Ada\" --in 2h\n\
    chronon publish reminders dinner --at \"2026-12-24 18:00\" --zone Europe/Berlin\n\
    chronon publish reports run --id nightly --cron \"30 2 * * *\"\n\
    chronon publish exports csv --flow acme --priority 1 --max-attempts 3\n\
    chronon publish reminders --file reminders.csv --dry-run\n\
    chronon publish uploads - < payload.bin")]
pub(crate) struct PublishArgs {
    /// The topic.
    topic: String,
    /// The payload, which may be empty; `-` reads it from standard input.
    #[arg(required_unless_present = "file")]
    payload: Option<String>,
    /// Deliver the event after this delay, as in 10s, "2h 30m" or 1mo.
    #[arg(long = "in", value_name = "SPAN", conflicts_with = "at")]
    after: Option<Span>,
    /// Deliver the event at this time, as in 2026-12-24T18:00:00Z, or "2026-12-24 18:00" with --zone.
    #[arg(long, value_name = "TIME")]
    at: Option<Time>,
    /// Repeat the event on a cron schedule (minute, hour, day, month, weekday); needs --id.
    #[arg(long, value_name = "EXPR", conflicts_with_all = ["after", "at", "every"], requires = "id")]
    cron: Option<String>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Repeat the event at this interval, as in 15m; needs --id.
    #[arg(long, value_name = "SPAN", conflicts_with_all = ["after", "at"], requires = "id")]
    every: Option<Span>,
    /// Expire the event if it is not delivered within this time after it is due, as in 5m.
    #[arg(long, value_name = "SPAN")]
    ttl: Option<Span>,
    /// The message id, or the name of the recurring schedule. An event with a known id is a
    /// duplicate and is not stored again [default: random].
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Replace the scheduled event with this --id, or use the id of a cancelled event again.
    #[arg(long, requires = "id", conflicts_with_all = ["cron", "every"])]
    replace: bool,
    /// With --replace: publish even if the last event of this --id has already become due. Repeated
    /// calls then debounce.
    #[arg(long, requires = "replace", conflicts_with_all = ["cron", "every"])]
    rearm: bool,
    /// With --replace: do not look for the id in partitions that are down. Use it if the id always has
    /// the same key.
    #[arg(long, requires = "replace", conflicts_with_all = ["cron", "every"])]
    partial: bool,
    /// The ordering key. Ordered consumer groups get events with the same key one at a time.
    #[arg(long, default_value = "", hide_default_value = true)]
    key: String,
    /// Metadata for consumers and filters, as in colour=red; may be repeated.
    #[arg(long = "meta", value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    #[command(flatten)]
    options: OptionsArgs,
    #[command(flatten)]
    job: JobArgs,
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    import: ImportArgs,
}

pub(crate) fn publish(args: &PublishArgs, output: Format) -> anyhow::Result<Answer> {
    let is_recurring = args.cron.is_some() || args.every.is_some();
    let job = args.job.resolve(match (is_recurring, args.replace) {
        (true, _) => Subject::Schedule,
        (false, true) => Subject::Replacement,
        (false, false) => Subject::Event,
    })?;
    let Some(payload) = &args.payload else {
        let target =
            Target { topic: &args.topic, zone: &args.zone, meta: &args.meta, job, server: &args.server };
        return import(&args.import, &target, output);
    };
    let payload = if payload == "-" { read_payload()? } else { payload.clone().into_bytes() };
    let message_id = args.id.clone().map_or_else(draw_name, Ok)?;
    let options = args.options.resolve(is_recurring, args.cron.as_deref(), &args.zone)?;
    let is_empty = payload.is_empty();
    let event = NewEvent::new(&args.topic, payload).named(&message_id).key(&args.key);
    let event = event.job_options(job);
    check_meta(&args.meta)?;
    let event = args.meta.iter().fold(event, |event, (key, value)| event.meta(key, value));
    let now = SystemTime::now();
    if is_recurring {
        let every_ms = args
            .every
            .map(|every| every_ms(every, &args.zone, &args.options))
            .transpose()?
            .unwrap_or_default();
        // The node checks this zone against its own table. Without one, CRON_TZ= or UTC applies.
        let cron = args.cron.clone().map(|cron| (cron, args.zone.zone.clone().unwrap_or_default()));
        let event = with_ttl(event.due(Due::At(now)), args.ttl.map(fixed_length))?;
        let wanted = recurring::Wanted { name: message_id, cron, every_ms, options };
        return block_on(async { recurring::set(&connect(&args.server).await?, event, wanted).await });
    }
    let due = args.zone.due(args.after, args.at.as_ref(), now)?;
    let event = with_ttl(event.due(due), args.ttl.map(|ttl| ttl_from(due, ttl, now)).transpose()?)?;
    block_on(async {
        let events = connect(&args.server).await?;
        let due = dev::due_by_cluster(&events, due, (args.after, args.at.is_some()), &args.zone).await?;
        publish_one(&events, (event.due(due), is_empty), &message_id, args).await
    })
}

async fn publish_one(
    events: &Events,
    (event, is_empty): (NewEvent, bool),
    id: &str,
    args: &PublishArgs,
) -> anyhow::Result<Answer> {
    let (published, replaced) = if args.replace {
        let done = match (args.rearm, args.partial) {
            (false, false) => events.replace(event).await?,
            (false, true) => events.replace_partial(event).await?,
            (true, false) => events.debounce(event).await?,
            (true, true) => events.debounce_partial(event).await?,
        };
        (done.published, done.cancelled)
    } else if is_empty {
        // ChronosDB's call refuses an empty payload.
        let publisher = events.publisher();
        (publisher.publish(event).await?.published().await?, 0)
    } else {
        (events.publish(event).await?, 0)
    };
    let partition = published.partition;
    let offset = published.offset;
    let due_ms = published.due_ms.unwrap_or_default();
    let mut json = json!({
        "id": id, "status": if published.is_duplicate { "duplicate" } else { "accepted" },
        "partition": partition, "offset": offset, "due": due_ms, "replaced": replaced,
    });
    if !published.is_duplicate {
        let note = match replaced {
            0 => String::new(),
            1 => "; it replaces the scheduled event".to_owned(),
            _ => format!("; it replaces {replaced} scheduled events"),
        };
        let text =
            format!("{id} is accepted: partition {partition}, offset {offset}, due {}{note}", time(due_ms));
        return Ok(Answer::line(text, json));
    }
    let key = args.meta.iter().rfind(|(key, _)| key == "partition_key").map_or("", |(_, value)| value);
    let described = events.describe(&args.topic, EventId::from(id).with_partition_key(key)).await?;
    let status =
        described.and_then(|described| described.events.into_iter().next()).map(|event| event.status);
    let note = match status.as_deref() {
        Some("cancelled") => {
            "; it was cancelled, so nothing will be delivered: add --replace to schedule it again"
        }
        Some("scheduled") if !args.replace => "; it stays as it was scheduled: add --replace to change it",
        _ if args.replace => "; it is already due, so it was not replaced: add --rearm to publish it again",
        _ => "",
    };
    json["existing"] = json!(status);
    Ok(Answer::line(format!("{id} was accepted before: partition {partition}, offset {offset}{note}"), json))
}

pub(super) fn read_payload() -> anyhow::Result<Vec<u8>> {
    let mut payload = Vec::new();
    let mut input = std::io::stdin().lock().take(PAYLOAD_BYTES_MAX as u64 + 1);
    input.read_to_end(&mut payload).context("cannot read standard input")?;
    anyhow::ensure!(
        payload.len() <= PAYLOAD_BYTES_MAX,
        "standard input has more than {PAYLOAD_BYTES_MAX} bytes, the limit of a payload; store the data elsewhere and publish a reference"
    );
    Ok(payload)
}

/// Returns the period of `--every` in milliseconds. It has a fixed length, so it cannot follow a
/// calendar.
pub(super) fn every_ms(every: Span, zone: &ZoneArgs, options: &OptionsArgs) -> anyhow::Result<u64> {
    let period = every.fixed().with_context(|| {
        format!("--every {every} has no fixed length; use --cron, as in --cron '0 0 1 * *' for every month")
    })?;
    if zone
        .find(every.has_calendar_units() || options.needs_zone())?
        .is_some_and(|zone| zone != TimeZone::UTC)
    {
        anyhow::ensure!(
            !every.has_calendar_units(),
            "--every {every} is a fixed length and cannot follow the clock changes of --zone; use --cron, as in --cron '0 9 * * *'"
        );
    }
    anyhow::ensure!(!period.is_zero(), "--every 0s is not a valid interval; use a longer span, as in 15m");
    span_ms("--every", period).map(i64::unsigned_abs)
}

/// Returns the time to live of one event. Months and years count from its due time, in UTC.
fn ttl_from(due: Due, ttl: Span, now: SystemTime) -> anyhow::Result<Duration> {
    if let Some(fixed) = ttl.fixed() {
        return Ok(fixed);
    }
    let start = match due {
        Due::At(at) => at,
        Due::In(delay) => now + delay,
    };
    Ok(ttl.length_from(start, &TimeZone::UTC)?)
}

fn with_ttl(event: NewEvent, ttl: Option<Duration>) -> anyhow::Result<NewEvent> {
    let ms: i64 = span_ms_or_unset("--ttl", ttl)?;
    Ok(if ttl.is_some() { event.ttl(Duration::from_millis(ms.unsigned_abs())) } else { event })
}

/// No node accepts a longer payload.
const PAYLOAD_BYTES_MAX: usize = 4 << 20;
