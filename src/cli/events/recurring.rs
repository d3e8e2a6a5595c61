//! Commands for recurring schedules: `publish --cron`, `publish --every`, and part of `schedule`.

use clap::Subcommand;
use serde_json::{Value, json};

use super::{connect, time};
use crate::output::Answer;
use crate::output::counted;
use chronon_client::events::{Events, NewEvent};
use chronon_wire::proto::ext;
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
    #[command(name = "trigger", alias = "run")]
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

/// The requested definition of a recurring schedule.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub name: String,
    /// The cron expression and its time zone; `None` for a fixed interval.
    pub cron: Option<(String, String)>,
    pub every_ms: u64,
}

/// Creates or updates a recurring schedule.
pub(super) async fn set(events: &Events, event: NewEvent, wanted: Wanted) -> anyhow::Result<Answer> {
    let (cron, zone) = wanted.cron.unwrap_or_default();
    let event = Some(event.named(&wanted.name).into_message()?);
    let request =
        ext::SetRecurringRequest { event, name: wanted.name, cron, zone, every_ms: wanted.every_ms };
    let set =
        |channel, request| async move { ScheduleServiceClient::new(channel).set_recurring(request).await };
    Ok(answer(&events.call(request, set).await?))
}

pub(super) async fn run(server: &super::ServerArgs, verb: &RecurringVerb) -> anyhow::Result<Answer> {
    let events = connect(server).await?;
    let request =
        |topic: &String, name: &String| ext::RecurringRequest { topic: topic.clone(), name: name.clone() };
    match verb {
        RecurringVerb::Recurring { topic } => {
            let request = ext::ListRecurringRequest { topic: topic.clone() };
            let list = |channel, request| async move {
                ScheduleServiceClient::new(channel)
                    .max_decoding_message_size(super::ANSWER_BYTES_MAX)
                    .list_recurring(request)
                    .await
            };
            let schedules = events.call(request, list).await?.schedules;
            let text = schedules.iter().map(line).collect::<Vec<String>>().join("\n");
            Ok(Answer { text, json: schedules.iter().map(row).collect() })
        }
        RecurringVerb::Pause { topic, name } => {
            let pause = |channel, request| async move {
                ScheduleServiceClient::new(channel).pause_recurring(request).await
            };
            Ok(answer(&events.call(request(topic, name), pause).await?))
        }
        RecurringVerb::Resume { topic, name } => {
            let resume = |channel, request| async move {
                ScheduleServiceClient::new(channel).resume_recurring(request).await
            };
            Ok(answer(&events.call(request(topic, name), resume).await?))
        }
        RecurringVerb::Run { topic, name } => {
            let trigger = |channel, request| async move {
                ScheduleServiceClient::new(channel).trigger_recurring(request).await
            };
            let published = events.call(request(topic, name), trigger).await?;
            anyhow::ensure!(published.success, "{}", published.error);
            let (partition, offset) = (published.partition_id, published.offset);
            let name = chronon_text::escape_line(name);
            let text = format!("an occurrence of {name} is accepted: partition {partition}, offset {offset}");
            Ok(Answer { text, json: json!({ "partition": partition, "offset": offset }) })
        }
        RecurringVerb::Backfill { topic, name, window } => {
            let (from_ts, to_ts) = window.millis()?;
            let (topic, name) = (topic.clone(), name.clone());
            let request = ext::BackfillRequest { topic, name, from_ts, to_ts };
            let backfill = |channel, request| async move {
                ScheduleServiceClient::new(channel).backfill_recurring(request).await
            };
            let filled = events.call(request, backfill).await?;
            let (published, duplicates) = (filled.published_count, filled.duplicate_count);
            let text =
                format!("{} published, {duplicates} already existed", counted(published, "occurrence"));
            Ok(Answer { text, json: json!({ "published": published, "duplicates": duplicates }) })
        }
        RecurringVerb::Delete { topic, name } => {
            let delete = |channel, request| async move {
                ScheduleServiceClient::new(channel).delete_recurring(request).await
            };
            events.call(request(topic, name), delete).await?;
            let text = format!("{} is deleted", chronon_text::escape_line(name));
            Ok(Answer { text, json: json!({ "topic": topic, "name": name }) })
        }
    }
}

fn answer(schedule: &ext::Recurring) -> Answer {
    Answer { text: line(schedule), json: row(schedule) }
}

fn line(schedule: &ext::Recurring) -> String {
    let ext::Recurring { name, cron, zone, every_ms, paused, next_ts, .. } = schedule;
    let rule = if cron.is_empty() {
        format!("every {}", chronon_text::format_span_ms(*every_ms))
    } else {
        format!("{} {zone}", cron.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let state = match next_ts.as_slice() {
        [] if *paused => "paused".to_owned(),
        [] => "no further occurrences".to_owned(),
        next => format!("next at {}", next.iter().map(|at| time(*at)).collect::<Vec<_>>().join(", ")),
    };
    chronon_text::escape_line(&format!("{name}: {rule}, {state}")).into_owned()
}

fn row(schedule: &ext::Recurring) -> Value {
    json!({
        "topic": schedule.topic, "name": schedule.name, "cron": schedule.cron, "zone": schedule.zone,
        "every_ms": schedule.every_ms, "paused": schedule.paused, "next": schedule.next_ts,
    })
}
