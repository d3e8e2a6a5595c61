//! `chronon schedule`: inspects, cancels and moves events that are not due yet.

use std::time::SystemTime;

use chronon_text::{Span, Time, escape_line};
use clap::{Args, Subcommand};
use serde_json::json;

use super::jobs::options;
use super::name::NameArgs;
use super::recurring::{self, RecurringVerb};
use super::{ServerArgs, block_on, connect, contents, pages, put_payload, time};
use crate::output::Answer;
use crate::output::rows;
use crate::times::ZoneArgs;
use chronon_client::events::{Changed, Events};
use chronon_wire::proto::ext::schedule_service_client::ScheduleServiceClient;
use chronon_wire::proto::{cronos_db as pb, ext};

/// List, move and cancel scheduled events; manage cron and interval schedules.
///
/// Create both with `chronon publish`: a scheduled event with --in or --at, a recurring schedule
/// with --cron or --every.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon schedule list reminders\n\
    chronon schedule cancel reminders call-ada\n\
    chronon schedule recurring reports")]
pub(crate) struct ScheduleArgs {
    #[command(subcommand)]
    verb: ScheduleVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum ScheduleVerb {
    /// List the scheduled events of a topic, soonest first.
    #[command(after_help = "chronon schedule list reminders --limit 20")]
    List {
        /// The topic.
        topic: String,
        /// List at most this many [default: all].
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
    },
    /// Show a scheduled event with its metadata and payload.
    #[command(after_help = "chronon schedule show reminders call-ada")]
    Show(NameArgs),
    /// Cancel a scheduled event, and any other scheduled event with its id.
    ///
    /// To stop a recurring schedule, use `schedule pause` or `schedule delete`. `event cancel` also cancels
    /// an event that is already due.
    #[command(after_help = "chronon schedule cancel reminders call-ada")]
    Cancel(NameArgs),
    /// Change the time at which a scheduled event is due.
    #[command(after_help = "\
        chronon schedule reschedule reminders call-ada --in 1h\n\
        chronon schedule reschedule reminders call-ada --at 2026-12-24T18:00:00Z")]
    Reschedule {
        #[command(flatten)]
        name: NameArgs,
        /// Make the event due after this delay from now, as in 10s.
        #[arg(long = "in", value_name = "SPAN", conflicts_with = "at", required_unless_present = "at")]
        after: Option<Span>,
        /// Make the event due at this time, as in 2026-12-24T18:00:00Z.
        #[arg(long, value_name = "TIME")]
        at: Option<Time>,
        #[command(flatten)]
        zone: ZoneArgs,
    },
    /// Make a scheduled event due now, instead of at its time.
    ///
    /// To publish an extra occurrence of a recurring schedule, use `schedule trigger`.
    #[command(after_help = "chronon schedule run-now reminders call-ada")]
    RunNow(NameArgs),
    #[command(flatten)]
    Recurring(RecurringVerb),
}

pub(crate) fn schedule(args: &ScheduleArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(&args.server).await?;
        match &args.verb {
            ScheduleVerb::List { topic, limit } => {
                let events = list(&events, topic, limit.unwrap_or(usize::MAX)).await?;
                let line = |event: &pb::Event| format!("{} {}", time(event.schedule_ts), event.message_id);
                let text = rows(events.iter().map(line));
                let row = |event: &pb::Event| json!({ "id": event.message_id, "due": event.schedule_ts });
                Ok(Answer { text, json: events.iter().map(row).collect() })
            }
            ScheduleVerb::Show(name) => show(&events, name).await,
            ScheduleVerb::Cancel(name) => {
                let before = name.unambiguous(&events).await?;
                let changed = events.cancel(&name.topic, name.event()).await?;
                Ok(answer(format!("{} is cancelled", name.id), changed, &before))
            }
            ScheduleVerb::Reschedule { name, after, at, zone } => {
                let due = zone.due(*after, at.as_ref(), SystemTime::now())?;
                let due = super::dev::due_by_cluster(&events, due, (*after, at.is_some()), zone).await?;
                let before = name.unambiguous(&events).await?;
                let changed = events.reschedule(&name.topic, name.event(), due).await?;
                Ok(answer(format!("{} is due {}", name.id, time(changed.due_ms)), changed, &before))
            }
            ScheduleVerb::RunNow(name) => {
                let before = name.unambiguous(&events).await?;
                let changed = events.run_now(&name.topic, name.event()).await?;
                Ok(answer(format!("{} is due now", name.id), changed, &before))
            }
            ScheduleVerb::Recurring(verb) => recurring::run(&args.server, verb).await,
        }
    })
}

async fn list(events: &Events, topic: &str, limit: usize) -> anyhow::Result<Vec<pb::Event>> {
    pages(limit, async |limit, page| {
        let request = ext::ListScheduledRequest { topic: topic.to_owned(), limit, page };
        let answer = events.call(request, rpc!(ScheduleServiceClient::list_scheduled)).await?;
        Ok((answer.events, answer.next_page))
    })
    .await
}

async fn show(events: &Events, name: &NameArgs) -> anyhow::Result<Answer> {
    let event = events.for_one_event().call(name.request(), rpc!(ScheduleServiceClient::get)).await?;
    let mut json = json!({
        "id": event.message_id, "due": event.schedule_ts, "partition": event.partition_id, "offset": event.offset,
        "meta": event.meta,
    });
    put_payload(&event.payload, &mut json);
    options::put(event.job.as_deref(), &mut json);
    let job = event.job.as_deref().map(|job| format!("; {}", options::line(job))).unwrap_or_default();
    let head = format!("{} is due {}{job}", escape_line(&name.id), time(event.schedule_ts));
    Ok(Answer { text: format!("{head}\n{}", contents(&event)), json })
}

/// Builds the answer. Adds the number of affected events if the id names more than one.
fn answer(mut text: String, changed: Changed, before: &ext::IdDescription) -> Answer {
    let count = |status: &str| before.events.iter().filter(|event| event.status == status).count();
    let scheduled = count("scheduled");
    let ready = count("ready");
    if scheduled > 1 {
        text.push_str(&format!(
            ": {}{scheduled} events with this id",
            if before.more { "at least " } else { "" }
        ));
    }
    if ready > 0 {
        text.push_str(&format!("; {ready} more with this id fell due earlier and will still be delivered"));
    }
    Answer::line(text, json!({ "offset": changed.offset, "due": changed.due_ms }))
}
