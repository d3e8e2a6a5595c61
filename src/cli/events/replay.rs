//! `chronon replay`: streams a topic's past events without using a consumer group.

use std::collections::BTreeMap;

use chronon_text::{Time, escape_line};
use clap::Args;
use serde_json::json;
use tonic::Code;

use super::{ANSWER_BYTES_MAX, ServerArgs, block_on, connect, put_payload, text, time};
use crate::output::counted;
use crate::output::hanging;
use crate::output::{Answer, Format, print};
use crate::times::ZoneArgs;
use chronon_client::events::{Coverage, request_with};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;

/// Print a topic's past events without affecting any consumer group.
///
/// Events appear as they were published, in the order in which they became ready.
/// If some partitions are down, it prints the events of the others, then names those and exits with 1.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon replay orders --count 10\n\
    chronon replay orders --from \"2026-12-24 18:00Z\" --to \"2026-12-24 19:00Z\" --json")]
pub(crate) struct ReplayArgs {
    /// The topic.
    topic: String,
    /// Start with the events that became ready at this time, or at this offset in the sequence of
    /// ready events.
    #[arg(long, value_name = "TIME|OFFSET", default_value = "0", value_parser = from)]
    from: From,
    /// Stop after the events that became ready at this time.
    #[arg(long, value_name = "TIME")]
    to: Option<Time>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Print at most this many events.
    #[arg(long, value_name = "N")]
    count: Option<u32>,
    /// Replay at this multiple of the original pace, as in 1 or 60 [default: as fast as possible].
    #[arg(long, value_name = "FACTOR")]
    speed: Option<f64>,
    /// Replay only the partition with this id [default: all].
    #[arg(long, value_name = "ID")]
    partition: Option<i32>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Clone, Debug)]
enum From {
    Time(Time),
    Offset(u32),
}

/// The position of a replay, from which it resumes when its token has expired.
#[derive(Default)]
struct Position {
    /// The sequence number after the last printed event of each partition.
    next_seqs: BTreeMap<i32, i64>,
    latest_due_ms: i64,
}

pub(crate) fn replay(args: &ReplayArgs, output: Format) -> anyhow::Result<Answer> {
    let (from, start_offset) = match &args.from {
        From::Time(at) => (Some(at), 0),
        From::Offset(offset) => (None, i64::from(*offset)),
    };
    let [start_ts, end_ts] = args.zone.millis([from, args.to.as_ref()])?;
    let request = pb::ReplayRequest {
        topic: args.topic.clone(),
        partition_id: args.partition.unwrap_or(-1),
        start_ts: start_ts.unwrap_or_default(),
        // An end of 0 would mean no end.
        end_ts: end_ts.map_or(0, |ms| ms.max(1)),
        start_offset,
        count: args.count.map(i64::from).unwrap_or_default(),
        speed: args.speed.unwrap_or_default(),
        ..pb::ReplayRequest::default()
    };
    block_on(async {
        let events = connect(&args.server).await?;
        let open = async |request: pb::ReplayRequest, wish| {
            let ask = |channel, request| async move {
                let mut client = EventServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
                client.replay(request_with(Some(wish), request)).await
            };
            events.call(request, ask).await
        };
        let mut coverage = if args.partition.is_none() { Coverage::Partial } else { Coverage::Whole };
        let mut stream = open(request.clone(), coverage).await?;
        let mut position = Position::default();
        let mut count = 0;
        let mut count_at_resume = None;
        // A `--chronosdb` node ignores a count of 1 in a time range, as ChronosDB does.
        // Only the end of a partial stream names what it has left out, and the node applies the count to it.
        while coverage == Coverage::Partial || args.count.is_none_or(|most| most == 0 || count < most) {
            match stream.message().await {
                Ok(Some(replayed)) => {
                    if position.advance(&replayed, start_offset) {
                        print(output, &shown(&replayed));
                        count += 1;
                    }
                }
                Ok(None) => break,
                // A replay that printed nothing in a token's whole life would start over for ever.
                Err(status) if status.code() == Code::Unauthenticated && count_at_resume != Some(count) => {
                    count_at_resume = Some(count);
                    // The rest has no count, so this command may stop before its end.
                    if args.count.is_some() {
                        coverage = Coverage::Whole;
                    }
                    stream = open(position.rest_of(&request), coverage).await?;
                }
                Err(status) => anyhow::bail!("{}", status.message()),
            }
        }
        Ok(Answer { text: counted(count, "event"), json: json!({ "events": count }) })
    })
}

impl Position {
    /// Moves past an event. Returns false if it lies before the position.
    fn advance(&mut self, replayed: &pb::ReplayEvent, first_seq: i64) -> bool {
        let Some(event) = &replayed.event else { return true };
        let next_seq = self.next_seqs.entry(event.partition_id).or_insert(first_seq);
        if replayed.replay_offset < *next_seq {
            return false;
        }
        *next_seq = replayed.replay_offset + 1;
        self.latest_due_ms = self.latest_due_ms.max(event.schedule_ts);
        true
    }

    /// Returns a request that covers the events after the position. They come in the order of becoming
    /// ready, and none is ready before its due time, which may have been rounded up.
    fn rest_of(&self, request: &pb::ReplayRequest) -> pb::ReplayRequest {
        let whole = pb::ReplayRequest { count: 0, ..request.clone() };
        if self.latest_due_ms <= request.start_ts.max(PLAUSIBLE_MS_MIN) {
            return whole;
        }
        pb::ReplayRequest { start_ts: self.latest_due_ms - 1, start_offset: 0, ..whole }
    }
}

fn shown(replayed: &pb::ReplayEvent) -> Answer {
    let event = replayed.event.clone().unwrap_or_default();
    let mut json = json!({
        "id": event.message_id, "due": event.schedule_ts, "partition": event.partition_id,
        "offset": event.offset, "ready": replayed.replay_offset, "meta": event.meta,
    });
    put_payload(&event.payload, &mut json);
    let payload = hanging(&text(&event.payload));
    let due = time(event.schedule_ts);
    let ready = replayed.replay_offset;
    Answer {
        text: format!("{due} {}:{ready} {} {payload}", event.partition_id, escape_line(&event.message_id)),
        json,
    }
}

fn from(text: &str) -> Result<From, String> {
    if let Ok(offset) = text.trim().parse() {
        return crate::times::refuse_unix_time(text).map(|()| From::Offset(offset));
    }
    let time = text.parse::<Time>();
    time.map(From::Time).map_err(|error| format!("expected an offset or a time: {error}"))
}

/// A time in 2001. A node may refuse an earlier one as being in seconds.
const PLAUSIBLE_MS_MIN: i64 = 1_000_000_000_000;
