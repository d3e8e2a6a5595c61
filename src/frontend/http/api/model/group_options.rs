//! The options of a consumer group, and positions in a topic.

use chronon_db::events::{Mode, Start};
use serde::Deserialize;

use super::content::Meta;
use super::times::{Calendar, Span, Time, short, timestamp};
use crate::http::api::problem::Problem;
use chronon_broker::api::GroupRequest;

/// The options of a consumer group. Those that are given must match an existing group.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct GroupOptions {
    /// True to deliver the events of one `key` one at a time, in order.
    ordered: Option<bool>,
    /// The start of a new group: `earliest` (the default), `latest`, or a time.
    #[cfg_attr(test, schema(example = "earliest"))]
    from: Option<String>,
    /// The attempts before an event becomes a dead letter. The default is 85, which take three days, and 0 means no limit.
    max_attempts: Option<u32>,
    /// The time for settling a delivery. The default is 30s.
    lease: Option<Span>,
    /// The wait after the first failure, which doubles after each further one. The default is 1s.
    backoff: Option<Span>,
    /// The longest such wait. The default is 1m.
    max_backoff: Option<Span>,
    /// Pairs that the meta of an event must have.
    #[cfg_attr(test, schema(value_type = Option<BTreeMap<String, String>>))]
    filter: Option<Meta>,
}

impl GroupOptions {
    pub(crate) fn into_request(self, calendar: &mut Calendar) -> Result<GroupRequest, Problem> {
        Ok(GroupRequest {
            mode: self.ordered.map(|is_ordered| if is_ordered { Mode::Ordered } else { Mode::Shared }),
            start: self.from.map(|from| position("from", &from, None, calendar)).transpose()?,
            attempts_max: self.max_attempts,
            ack_timeout: short("lease", self.lease)?,
            backoff: short("backoff", self.backoff)?,
            backoff_max: short("max_backoff", self.max_backoff)?,
            filter: self.filter.into_iter().flatten().collect(),
        })
    }
}

/// Reads `earliest`, `latest` or a time.
pub(crate) fn position(
    field: &str,
    text: &str,
    zone: Option<&str>,
    calendar: &mut Calendar,
) -> Result<Start, Problem> {
    calendar.zone(zone)?;
    Ok(match text {
        "earliest" => Start::Earliest,
        "latest" => Start::Latest,
        _ => {
            let invalid =
                |why| Problem::invalid(field, format_args!("it must be earliest, latest or a time: {why}"));
            let time = Time(text.parse().map_err(invalid)?);
            Start::Since(timestamp(calendar.ms(field, Some(&time), zone)?.unwrap_or_default()))
        }
    })
}
