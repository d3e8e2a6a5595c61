//! `chronon dev`: shows and advances the clock of a development node. Other commands ask this module
//! for the time from which their delays count.

use std::time::{Duration, SystemTime};

use chronon_text::{Span, TimeZone, format_span_ms};
use clap::{Args, Subcommand};
use serde_json::json;

use super::{ServerArgs, block_on, connect, time};
use crate::output::Answer;
use crate::times::{ZoneArgs, fixed_span};
use chronon_client::events::{Due, Events};
use chronon_wire::proto::ext;

/// Show or fast-forward the clock of a `serve --dev` node, for tests.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon dev advance 30d\n\
    chronon dev clock")]
pub(crate) struct DevArgs {
    #[command(subcommand)]
    verb: DevVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum DevVerb {
    /// Move the time forward; all that falls due happens in order.
    ///
    /// The clock stops at each due time, retry and expiry, and waits there for endpoints and
    /// connected consumers. It cannot be moved back.
    #[command(after_help = "chronon dev advance 30d")]
    Advance {
        /// The span, as in 90s, 30d or 1mo. Months and years count in UTC.
        span: Span,
        /// The real time that a consumer gets to settle or take its next delivery, up to 10m [default: 2s].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        patience: Option<Duration>,
    },
    /// Show the cluster's time, and how far it has been advanced.
    #[command(after_help = "chronon dev clock")]
    Clock,
}

pub(crate) fn dev(args: &DevArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(&args.server).await?;
        let before = events.clock().await?.unwrap_or_default();
        let DevVerb::Advance { span, patience } = args.verb else { return Ok(answer(&before)) };
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(before.now_ts.unsigned_abs());
        let by = span.length_from(now, &TimeZone::UTC)?;
        let after = match patience {
            Some(patience) => events.advance_clock_patiently(by, patience).await?,
            None => events.advance_clock(by).await?,
        };
        Ok(answer(&after))
    })
}

/// Corrects the result of [`ZoneArgs::due`] for a node whose clock has been advanced. Only "now" and
/// spans of calendar units depend on the date.
pub(super) async fn due_by_cluster(
    events: &Events,
    due: Due,
    (after, has_time): (Option<Span>, bool),
    zone: &ZoneArgs,
) -> anyhow::Result<Due> {
    if has_time || after.is_some_and(|span| !span.has_calendar_units()) {
        return Ok(due);
    }
    let Some(clock) = events.clock().await?.filter(|clock| clock.ahead_ms > 0) else { return Ok(due) };
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(clock.now_ts.unsigned_abs());
    let Some(span) = after else { return Ok(Due::At(now)) };
    let zone = zone.zone.as_deref().map(chronon_text::zone).transpose()?;
    Ok(Due::In(span.length_from(now, &zone.unwrap_or(TimeZone::UTC))?))
}

fn answer(clock: &ext::ClusterTime) -> Answer {
    let ahead = match clock.ahead_ms {
        0 => String::new(),
        ms => format!(", {} ahead", format_span_ms(ms)),
    };
    let json = json!({ "now": clock.now_ts, "ahead_ms": clock.ahead_ms, "can_advance": clock.can_advance });
    Answer::line(format!("it is {}{ahead}", time(clock.now_ts)), json)
}
