//! Streams events without consuming them: a topic's new ones, its retained ones, or the history of one.

use std::collections::BTreeMap;
use std::fmt;
use std::time::UNIX_EPOCH;

use chronon_core::types::Timestamp;
use chronon_db::events::{KeptFrom, Start};
use serde::Deserialize;

use super::events::IdQuery;
use crate::http::api::context::Context;
use crate::http::api::model::content::Encoding;
use crate::http::api::model::event::ListedEvent;
use crate::http::api::model::fate::EventFate;
use crate::http::api::model::group_options::position;
use crate::http::api::model::numbers::Uint64;
use crate::http::api::model::times::{Calendar, Time, timestamp};
use crate::http::api::problem::Problem;
use crate::http::api::route::{Nothing, Route};
use crate::http::api::sse::Events;
use chronon_broker::api::{Item, Replay, Tail, WatchEvent};
use chronon_broker::drain::CallClass;

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::new(
            "GET /v1/topics/{topic}/tail",
            "tail",
            "Follow the events of a topic as they fall due",
            tail,
        ),
        Route::new(
            "GET /v1/topics/{topic}/replay",
            "replay",
            "Stream the retained events of a topic",
            replay,
        ),
        Route::new(
            "GET /v1/topics/{topic}/events/{id}/watch",
            "watchEvent",
            "Follow an event until it ends",
            watch,
        ),
    ];
    routes.map(|route| route.of_class(CallClass::Stream)).into()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct TailQuery {
    /// `latest` (the default), `earliest`, or a time.
    from: Option<String>,
    zone: Option<String>,
    /// The `id` of the last server-sent event, to resume after it. It supersedes `from`, and the
    /// header `Last-Event-ID` supersedes it.
    after: Option<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ReplayQuery {
    /// The earliest time of falling due.
    from: Option<Time>,
    /// The first position in each partition, instead of `from`.
    from_seq: Option<Uint64>,
    /// The latest time of falling due.
    until: Option<Time>,
    zone: Option<String>,
    /// The only partition to read.
    partition: Option<u32>,
    /// The most events.
    count: Option<u32>,
    /// A factor on the original pace. The default is as fast as possible.
    speed: Option<f64>,
    encoding: Option<Encoding>,
}

/// The place of a tail, which is the id of its last event: `NANOS,PARTITION:SEQ,...`.
#[derive(Debug, Default, Eq, PartialEq)]
struct Cursor {
    /// The start in the partitions that have no position.
    since: Timestamp,
    next_seqs: BTreeMap<i32, u64>,
}

async fn tail(cx: Context, query: TailQuery, _: Nothing) -> Result<Events<ListedEvent>, Problem> {
    let from = query.from.as_deref().unwrap_or("latest");
    let from = position("from", from, query.zone.as_deref(), &mut Calendar::new(cx.now()))?;
    let header = cx.last_event_id().map(|id| ("Last-Event-ID", id.to_str().unwrap_or_default()));
    let mut cursor = match (header.or(query.after.as_deref().map(|after| ("after", after))), from) {
        (Some((field, id)), _) => Cursor::read(id)
            .ok_or_else(|| Problem::invalid(field, "it is not the id of an event of a tail"))?,
        (None, Start::Since(since)) => Cursor { since, ..Cursor::default() },
        (None, Start::Latest) => Cursor::latest(&cx).await?,
        (None, _) => Cursor::default(),
    };
    let next_seqs = cursor.next_seqs.clone().into_iter().collect();
    let items =
        cx.open(Tail { topic: cx.topic(), since: cursor.since, next_seqs, coverage: cx.coverage() }).await?;
    let first_id = cursor.to_string();
    let encoding = query.encoding.unwrap_or_default();
    let mut without_id = 0;
    let events = Events::new(items, move |item, chunk| {
        if let Item::Unavailable(partition_ids) = &item {
            chunk.push_outage(partition_ids);
            return Some(());
        }
        let Item::Replayed(events) = item else { return None };
        for (seq, event) in events {
            cursor.next_seqs.insert(event.partition.id, seq + 1);
            // An id grows with the partitions, so with many of them only some events get one.
            without_id += 1;
            let has_id = without_id * PARTITIONS_PER_ID >= cursor.next_seqs.len();
            without_id = if has_id { 0 } else { without_id };
            chunk.push(
                has_id.then(|| cursor.to_string()).as_deref(),
                &ListedEvent::of(event, Some(seq), encoding),
            );
        }
        Some(())
    });
    Ok(events.starting_at(first_id))
}

async fn replay(cx: Context, query: ReplayQuery, _: Nothing) -> Result<Events<ListedEvent>, Problem> {
    let mut calendar = Calendar::new(cx.now());
    let zone = query.zone.as_deref();
    let until_ms = calendar.ms("until", query.until.as_ref(), zone)?;
    let from = match (calendar.ms("from", query.from.as_ref(), zone)?, query.from_seq) {
        (Some(_), Some(_)) => return Err(Problem::invalid("from_seq", "give either `from` or `from_seq`")),
        (Some(ms), None) if until_ms.is_some_and(|until| until < ms) => {
            return Err(Problem::invalid("until", "it is before `from`"));
        }
        (Some(ms), None) => KeptFrom::Time(timestamp(ms)),
        (None, seq) => KeptFrom::Seq(seq.map_or(0, |seq| seq.0)),
    };
    let nanos_per_second = match query.speed {
        None => 0,
        // The cast saturates.
        Some(speed) if speed > 0.0 && speed <= SPEED_MAX => (1e9 / speed) as u64,
        Some(_) => {
            return Err(Problem::invalid(
                "speed",
                format_args!("it must be above 0, and at most {SPEED_MAX}"),
            ));
        }
    };
    let partition =
        query.partition.map(i32::try_from).transpose().map_err(|why| Problem::invalid("partition", why))?;
    let call = Replay {
        topic: cx.topic(),
        partition_id: partition.unwrap_or(-1),
        from,
        // Include all of the last millisecond.
        until: until_ms.map(|ms| timestamp(ms + 1)),
        count: query.count.map_or(u64::MAX, u64::from),
        nanos_per_second,
        coverage: cx.coverage(),
    };
    let encoding = query.encoding.unwrap_or_default();
    Ok(Events::new(cx.open(call).await?, move |item, chunk| {
        let Item::Replayed(events) = item else { return None };
        for (seq, event) in events {
            chunk.push(None, &ListedEvent::of(event, Some(seq), encoding));
        }
        Some(())
    }))
}

async fn watch(cx: Context, query: IdQuery, _: Nothing) -> Result<Events<EventFate>, Problem> {
    let id = cx.path("id");
    Ok(Events::new(
        cx.open(WatchEvent { topic: cx.topic(), event: query.name(&cx) }).await?,
        move |item, chunk| {
            let Item::Fate(fate) = item else { return None };
            // A forgotten event has no fate, and its stream ends.
            fate.into_iter().for_each(|fate| chunk.push(None, &EventFate::of(&id, &fate)));
            Some(())
        },
    ))
}

impl Cursor {
    /// Returns the end of the request's topic. A partition that is down cannot tell its end, so it starts at this time.
    async fn latest(cx: &Context) -> Result<Self, Problem> {
        let since_epoch = cx.now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (topics, left_out) = cx.reachable_states().await?;
        let mut cursor = Self::default();
        for state in topics.iter().flat_map(|topic| &topic.partitions) {
            if left_out.contains(&state.partition.shown_id) {
                cursor.since =
                    Timestamp::from_nanos(u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX));
            } else if let Some(view) = &state.view {
                cursor.next_seqs.insert(state.partition.id, view.next_seq);
            } else if !left_out.is_empty() {
                // The start of an unused partition must not depend on this node's clock.
                cursor.next_seqs.insert(state.partition.id, 0);
            }
        }
        Ok(cursor)
    }

    fn read(text: &str) -> Option<Self> {
        let mut parts = text.split(',');
        let since = Timestamp::from_nanos(parts.next()?.parse().ok()?);
        let position = |part: &str| {
            let (partition, seq) = part.split_once(':')?;
            Some((partition.parse().ok()?, seq.parse().ok()?))
        };
        Some(Self { since, next_seqs: parts.map(position).collect::<Option<_>>()? })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.since.as_nanos())?;
        self.next_seqs.iter().try_for_each(|(partition, seq)| write!(f, ",{partition}:{seq}"))
    }
}

/// The positions in a tail's ids, on average for each event.
const PARTITIONS_PER_ID: usize = 64;
/// Anything faster would be the same as no limit.
const SPEED_MAX: f64 = 1e9;

#[cfg(test)]
mod tests {
    use super::{Cursor, Timestamp};

    #[test]
    fn a_cursor_round_trips_and_other_text_is_refused() {
        let far = Cursor {
            since: Timestamp::from_nanos(u64::MAX),
            next_seqs: [(1000, 0), (1001, u64::MAX)].into(),
        };
        for cursor in [Cursor::default(), far] {
            assert_eq!(Cursor::read(&cursor.to_string()), Some(cursor));
        }
        for text in ["", "x", "0,", "0,1000", "0,1000:-1", "0,1000:1:2", "-1"] {
            assert_eq!(Cursor::read(text), None, "{text}");
        }
    }
}
