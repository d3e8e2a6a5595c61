//! Lists, redrives and discards the dead letters of a consumer group or an endpoint.

use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::{Encoding, Meta};
use crate::http::api::model::event::Event;
use crate::http::api::model::numbers::Count;
use crate::http::api::model::paging::{limit, next_page};
use crate::http::api::model::times::{Calendar, DateTime, Time};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::shared::dead_letters::{check_all, has_selection};
use chronon_broker::api::{
    GetDead, Item, Letter, LetterId, LetterOrder, ListDead, RedriveMatching, Resolution, ResolveDead,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/topics/{topic}/groups/{group}/dead-letters",
            "listDeadLetters",
            "List dead letters",
            list,
        ),
        Route::new(
            "GET /v1/topics/{topic}/groups/{group}/dead-letters/{letter}",
            "getDeadLetter",
            "Show a dead letter",
            get,
        ),
        Route::new(
            "POST /v1/topics/{topic}/groups/{group}/redrive",
            "redriveDeadLetters",
            "Deliver dead letters again",
            redrive,
        )
        .job(),
        Route::new(
            "POST /v1/topics/{topic}/groups/{group}/discard",
            "discardDeadLetters",
            "Delete dead letters",
            discard,
        ),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct LettersQuery {
    /// The most rows. The default is 100.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1000))]
    limit: Option<u32>,
    /// The `next_page` of the previous response. It keeps the order of that response.
    page: Option<String>,
    /// True to list by the time of death, and not by partition. Each page then scans all letters of the group.
    newest_first: Option<bool>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct GetQuery {
    encoding: Option<Encoding>,
}

/// An event that a consumer group has given up on.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DeadLetter {
    /// Its name within the group, as `PARTITION:SEQ`.
    letter: String,
    /// The number of attempts that were made.
    attempts: u32,
    died: DateTime,
    /// The last failure.
    reason: String,
    #[serde(flatten)]
    event: Event,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DeadLetterPage {
    dead_letters: Vec<DeadLetter>,
    next_page: Option<String>,
}

/// The dead letters that match every given criterion. Without one, `all` must be true.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct RedriveInput {
    all: Option<bool>,
    letters: Option<Vec<String>>,
    /// A text that the reason contains.
    reason: Option<String>,
    died_from: Option<Time>,
    died_before: Option<Time>,
    zone: Option<String>,
    /// Pairs that the meta of the event has.
    #[cfg_attr(test, schema(value_type = Option<BTreeMap<String, String>>))]
    filter: Option<Meta>,
    /// The most letters a second. The answer comes after the last one.
    rate: Option<u32>,
    /// True to count the letters without redriving them.
    dry_run: Option<bool>,
}

#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Redriven {
    matched: Count,
    redriven: Count,
    /// The first 1,000 that matched.
    letters: Vec<String>,
}

/// Either `letters`, or `all` as true.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct DiscardInput {
    all: Option<bool>,
    letters: Option<Vec<String>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Discarded {
    discarded: u32,
}

async fn list(cx: Context, query: LettersQuery, _: Nothing) -> Result<Json<DeadLetterPage>, Problem> {
    let limit = limit(query.limit)?;
    let page = query.page.unwrap_or_default();
    let order = if query.newest_first == Some(true) { LetterOrder::Newest } else { LetterOrder::Position };
    let page = cx.call(ListDead { topic: cx.topic(), group: cx.group(), limit, page, order }).await?;
    let dead_letters = page.rows.into_iter().map(|letter| DeadLetter::of(letter, query.encoding)).collect();
    Ok(Json(DeadLetterPage { dead_letters, next_page: next_page(page.next) }))
}

async fn get(cx: Context, query: GetQuery, _: Nothing) -> Result<Json<DeadLetter>, Problem> {
    let letter = read_name("letter", &cx.path("letter"))?;
    Ok(Json(DeadLetter::of(
        cx.call(GetDead { topic: cx.topic(), group: cx.group(), letter }).await?,
        query.encoding,
    )))
}

async fn redrive(cx: Context, _: Nothing, input: RedriveInput) -> Result<Json<Redriven>, Problem> {
    let mut calendar = Calendar::new(cx.now());
    let zone = input.zone.as_deref();
    let call = RedriveMatching {
        topic: cx.topic(),
        group: cx.group(),
        letters: read_names(input.letters)?,
        why_contains: input.reason.unwrap_or_default(),
        died_from_ms: calendar.ms("died_from", input.died_from.as_ref(), zone)?,
        died_before_ms: calendar.ms("died_before", input.died_before.as_ref(), zone)?,
        filter: input.filter.into_iter().flatten().collect(),
        rate_per_s: input.rate.unwrap_or_default(),
        dry_run: input.dry_run == Some(true),
    };
    check_all(input.all == Some(true), has_selection(&call))?;
    let mut items = cx.stream(call);
    let mut done = Redriven::default();
    while let Some(item) = items.next().await {
        let Item::Redriven(progress) = item? else { return Err(Problem::unexpected()) };
        cx.release_items();
        done.matched = Count(progress.matched);
        done.redriven = Count(progress.redriven);
        cx.progress().set(serde_json::json!({ "matched": done.matched, "redriven": done.redriven }));
        let room = LETTERS_SHOWN_MAX - done.letters.len();
        done.letters.extend(progress.letters.into_iter().take(room).map(name));
    }
    Ok(Json(done))
}

async fn discard(cx: Context, _: Nothing, input: DiscardInput) -> Result<Json<Discarded>, Problem> {
    let letters = read_names(input.letters)?;
    check_all(input.all == Some(true), !letters.is_empty())?;
    let call = ResolveDead { topic: cx.topic(), group: cx.group(), letters, resolution: Resolution::Discard };
    Ok(Json(Discarded { discarded: cx.call(call).await? }))
}

impl DeadLetter {
    fn of(Letter { event, seq, letter }: Letter, encoding: Option<Encoding>) -> Self {
        Self {
            letter: name(LetterId { partition_id: event.partition.shown_id, seq }),
            attempts: letter.attempts,
            died: DateTime::of(letter.at),
            reason: letter.why,
            event: Event::of(event, encoding.unwrap_or_default()),
        }
    }
}

fn name(LetterId { partition_id, seq }: LetterId) -> String {
    format!("{partition_id}:{seq}")
}

fn read_name(field: &str, name: &str) -> Result<LetterId, Problem> {
    let read = |(partition, seq): (&str, &str)| {
        Some(LetterId { partition_id: partition.parse().ok()?, seq: seq.parse().ok()? })
    };
    let invalid = || {
        Problem::invalid(field, format_args!("{name:?} is not the `letter` of a dead letter, as in 1000:7"))
    };
    name.split_once(':').and_then(read).ok_or_else(invalid)
}

fn read_names(names: Option<Vec<String>>) -> Result<Vec<LetterId>, Problem> {
    if names.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::invalid("letters", "it is empty; list dead letters, or leave it out"));
    }
    names.iter().flatten().map(|name| read_name("letters", name)).collect()
}

const LETTERS_SHOWN_MAX: usize = 1000;
