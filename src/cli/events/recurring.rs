//! Commands for recurring schedules: `publish --cron`, `publish --every`, and part of `schedule`.

use std::time::Duration;

use anyhow::Context as _;
use chronon_broker::rules::zone_of_cron;
use chronon_text::{Time, format_span_ms};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::jobs::{options as job_options, outcome};
use super::{connect, lists, time};
use crate::output::Answer;
use crate::output::counted;
use crate::times::{ZoneArgs, fixed_span, span_ms};
use chronon_client::events::{Events, NewEvent};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::recurring_service_client::RecurringServiceClient;
use chronon_wire::proto::ext::schedule_service_client::ScheduleServiceClient;

/// The `schedule` subcommands that act on recurring schedules.
#[derive(Debug, Subcommand)]
pub(super) enum RecurringVerb {
    /// List the recurring schedules of a topic.
    #[command(after_help = "chronon schedule recurring reports")]
    Recurring {
        /// The topic.
        topic: String,
    },
    /// List the last occurrences of a recurring schedule with their statuses, newest first.
    #[command(after_help = "chronon schedule runs reports nightly")]
    Runs {
        /// The topic.
        topic: String,
        /// The schedule's name: the --id that it was published with.
        name: String,
    },
    /// Pause a recurring schedule, and cancel its planned occurrences.
    #[command(after_help = "chronon schedule pause reports nightly")]
    Pause {
        /// The topic.
        topic: String,
        /// The schedule's name: the --id that it was published with.
        name: String,
    },
    /// Resume a paused schedule from now on; missed occurrences are not published.
    #[command(after_help = "chronon schedule resume reports nightly")]
    Resume {
        /// The topic.
        topic: String,
        /// The schedule's name: the --id that it was published with.
        name: String,
    },
    /// Publish one extra occurrence of a recurring schedule now.
    ///
    /// The planned occurrences do not change. To deliver an event that is already scheduled early,
    /// use `schedule run-now`.
    #[command(name = "trigger")]
    #[command(after_help = "chronon schedule trigger reports nightly")]
    Run {
        /// The topic.
        topic: String,
        /// The schedule's name: the --id that it was published with.
        name: String,
    },
    /// Publish the missed occurrences of a past period now; existing ones are skipped.
    #[command(after_help = "chronon schedule backfill reports nightly --from 2026-12-01 --to 2026-12-08")]
    Backfill {
        /// The topic.
        topic: String,
        /// The schedule's name: the --id that it was published with.
        name: String,
        #[command(flatten)]
        window: crate::times::WindowArgs,
        /// Also publish occurrences older than the topic's deduplication window, which may have run before.
        #[arg(long)]
        allow_repeats: bool,
    },
    /// Delete a recurring schedule, and cancel its planned occurrences.
    ///
    /// To cancel a single scheduled event, use `schedule cancel`.
    #[command(after_help = "chronon schedule delete reports nightly")]
    Delete {
        /// The topic.
        topic: String,
        /// The schedule's name: the --id that it was published with.
        name: String,
    },
}

/// The flags that limit a recurring schedule.
#[derive(Args, Debug)]
#[command(next_help_heading = "Options of --cron and --every")]
pub(super) struct OptionsArgs {
    /// Do not fire before this time. --every counts from it.
    #[arg(long, value_name = "TIME")]
    start: Option<Time>,
    /// Do not fire after this time.
    #[arg(long, value_name = "TIME")]
    end: Option<Time>,
    /// End after this many of the rule's times, up to 10,000.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    count: Option<u32>,
    /// Delay each occurrence by up to this span; the delay depends only on its topic and id.
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    jitter: Option<Duration>,
    /// The occurrences that fire after the cluster has missed some [default: all].
    #[arg(long, value_name = "POLICY", value_parser = ["all", "latest", "skip"])]
    catch_up: Option<String>,
    /// With --catch-up latest or skip: an occurrence is missed after this time [default: 1m].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span, requires = "catch_up")]
    grace: Option<Duration>,
}

impl OptionsArgs {
    /// Returns the options, or `None` if no flag is given.
    pub(super) fn resolve(
        &self,
        is_recurring: bool,
        cron: Option<&str>,
        zone: &ZoneArgs,
    ) -> anyhow::Result<Option<ext::ScheduleOptions>> {
        let rule_zone = cron.and_then(|cron| zone_of_cron(cron, ""));
        let [start_ts, end_ts] = if self.needs_zone() { zone } else { &ZoneArgs { zone: None } }
            .millis_in_schedule([self.start.as_ref(), self.end.as_ref()], rule_zone.as_deref())?;
        let millis = |flag, span: Option<Duration>| {
            span.map(|span| span_ms(flag, span).map(i64::unsigned_abs)).transpose()
        };
        let jitter_ms = millis("--jitter", self.jitter)?;
        let grace_ms = millis("--grace", self.grace)?;
        let count = self.count;
        let catch_up = self.catch_up.clone().unwrap_or_default();
        let options = ext::ScheduleOptions {
            start_ts,
            end_ts,
            count,
            jitter_ms: jitter_ms.unwrap_or_default(),
            catch_up,
            grace_ms,
        };
        let is_given = jitter_ms.is_some() || options != ext::ScheduleOptions::default();
        anyhow::ensure!(
            is_recurring || !is_given,
            "--start, --end, --count, --jitter and --catch-up need --cron or --every"
        );
        Ok(is_given.then_some(options))
    }

    /// Returns true if `--zone` applies to one of the times.
    pub(super) fn needs_zone(&self) -> bool {
        self.start.iter().chain(&self.end).any(Time::is_civil)
    }
}

/// The requested definition of a recurring schedule.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub name: String,
    /// The cron expression and its time zone; `None` for a fixed interval.
    pub cron: Option<(String, String)>,
    pub every_ms: u64,
    pub options: Option<ext::ScheduleOptions>,
}

/// Creates or updates a recurring schedule.
pub(super) async fn set(events: &Events, event: NewEvent, wanted: Wanted) -> anyhow::Result<Answer> {
    let (cron, zone) = wanted.cron.unwrap_or_default();
    let event = Some(event.named(&wanted.name).into_message()?);
    let request =
        ext::SetRecurringRequest { event, name: wanted.name, cron, zone, every_ms: wanted.every_ms };
    if wanted.options.is_some() {
        let request = ext::ScheduleDefinition { schedule: Some(request), options: wanted.options };
        return Ok(answer(&events.call(request, rpc!(RecurringServiceClient::set)).await?));
    }
    Ok(answer(&without_options(events.call(request, rpc!(ScheduleServiceClient::set_recurring)).await?)))
}

pub(super) async fn run(server: &super::ServerArgs, verb: &RecurringVerb) -> anyhow::Result<Answer> {
    let events = connect(server).await?;
    let request =
        |topic: &String, name: &String| ext::RecurringRequest { topic: topic.clone(), name: name.clone() };
    match verb {
        RecurringVerb::Recurring { topic } => {
            let schedules = lists::schedule_details(&events, topic).await?;
            let text = schedules.iter().map(line).collect::<Vec<String>>().join("\n");
            Ok(Answer { text, json: schedules.iter().map(row).collect() })
        }
        RecurringVerb::Runs { topic, name } => outcome::runs(&events, topic, name).await,
        RecurringVerb::Pause { topic, name } => {
            let pause = rpc!(ScheduleServiceClient::pause_recurring);
            Ok(answer(&without_options(events.call(request(topic, name), pause).await?)))
        }
        RecurringVerb::Resume { topic, name } => {
            let resume = rpc!(ScheduleServiceClient::resume_recurring);
            Ok(answer(&without_options(events.call(request(topic, name), resume).await?)))
        }
        RecurringVerb::Run { topic, name } => {
            let trigger = rpc!(ScheduleServiceClient::trigger_recurring);
            let published = events.call(request(topic, name), trigger).await?;
            anyhow::ensure!(published.success, "{}", published.error);
            let partition = published.partition_id;
            let offset = published.offset;
            let name = chronon_text::escape_line(name);
            let text = format!("an occurrence of {name} is accepted: partition {partition}, offset {offset}");
            Ok(Answer { text, json: json!({ "partition": partition, "offset": offset }) })
        }
        RecurringVerb::Backfill { topic, name, window, allow_repeats } => {
            let rule_zone = if window.lacks_zone() { zone_of(&events, topic, name).await? } else { None };
            let (from_ts, to_ts) = window.millis(rule_zone.as_deref())?;
            let topic = topic.clone();
            let name = name.clone();
            let request = ext::BackfillRequest { topic, name, from_ts, to_ts, allow_repeats: *allow_repeats };
            let filled = events.call(request, rpc!(ScheduleServiceClient::backfill_recurring)).await?;
            let published = filled.published_count;
            let duplicates = filled.duplicate_count;
            let text =
                format!("{} published, {duplicates} already existed", counted(published, "occurrence"));
            Ok(Answer { text, json: json!({ "published": published, "duplicates": duplicates }) })
        }
        RecurringVerb::Delete { topic, name } => {
            events.call(request(topic, name), rpc!(ScheduleServiceClient::delete_recurring)).await?;
            let text = format!("{} is deleted", chronon_text::escape_line(name));
            Ok(Answer { text, json: json!({ "topic": topic, "name": name }) })
        }
    }
}

/// Returns the zone of a schedule's cron expression. An interval has none.
async fn zone_of(events: &Events, topic: &str, name: &str) -> anyhow::Result<Option<String>> {
    let request =
        ext::ListRecurringRequest { topic: topic.to_owned(), name: name.to_owned(), ..Default::default() };
    let listed = events.call(request, rpc!(ScheduleServiceClient::list_recurring)).await?;
    let schedule = listed.schedules.into_iter().find(|schedule| schedule.name == name);
    let schedule = schedule.with_context(|| format!("topic {topic} has no recurring schedule {name}"))?;
    Ok((!schedule.cron.is_empty()).then_some(schedule.zone))
}

/// Wraps the answer of a method that does not tell the options.
fn without_options(schedule: ext::Recurring) -> ext::ScheduleDetail {
    ext::ScheduleDetail { schedule: Some(schedule), options: None, job: None }
}

pub(super) fn answer(schedule: &ext::ScheduleDetail) -> Answer {
    Answer { text: line(schedule), json: row(schedule) }
}

fn line(detail: &ext::ScheduleDetail) -> String {
    let ext::Recurring { name, cron, zone, every_ms, paused, next_ts, .. } =
        &detail.schedule.clone().unwrap_or_default();
    let ext::ScheduleOptions { start_ts, end_ts, count, jitter_ms, catch_up, grace_ms } =
        detail.options.clone().unwrap_or_default();
    let options = [
        start_ts.map(|at| format!(", from {}", time(at))),
        end_ts.map(|at| format!(", until {}", time(at))),
        count.map(|count| format!(", {}", counted(count, "time"))),
        (jitter_ms > 0).then(|| format!(", jitter {}", format_span_ms(jitter_ms))),
        (!["", "all"].contains(&catch_up.as_str())).then(|| format!(", catch-up {catch_up}")),
        grace_ms.map(|ms| format!(" after {}", format_span_ms(ms))),
    ];
    let options: String = options.into_iter().flatten().collect();
    let rule = if cron.is_empty() {
        format!("every {}", format_span_ms(*every_ms))
    } else {
        format!("{} {zone}", cron.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let state = match next_ts.as_slice() {
        [] if *paused => "paused".to_owned(),
        [] => "no further occurrences".to_owned(),
        next => format!("next at {}", next.iter().map(|at| time(*at)).collect::<Vec<_>>().join(", ")),
    };
    let job = detail.job.as_ref().map(|job| format!("; {}", job_options::line(job))).unwrap_or_default();
    chronon_text::escape_line(&format!("{name}: {rule}{options}, {state}")).into_owned() + &job
}

fn row(detail: &ext::ScheduleDetail) -> Value {
    let schedule = detail.schedule.clone().unwrap_or_default();
    let mut row = json!({
        "topic": schedule.topic, "name": schedule.name, "cron": schedule.cron, "zone": schedule.zone,
        "every_ms": schedule.every_ms, "paused": schedule.paused, "next": schedule.next_ts,
    });
    if let Some(options) = &detail.options {
        row["options"] = json!({
            "start": options.start_ts, "end": options.end_ts, "count": options.count,
            "jitter_ms": options.jitter_ms, "catch_up": options.catch_up, "grace_ms": options.grace_ms,
        });
    }
    job_options::put(detail.job.as_deref(), &mut row);
    row
}
