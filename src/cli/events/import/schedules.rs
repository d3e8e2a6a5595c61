//! The rows of a file that declare recurring schedules, and the calls that store them.

use std::time::{SystemTime, UNIX_EPOCH};

use chronon_broker::rules;
use chronon_text::{Span, TimeZone};
use prost::Message as _;
use tokio::task::JoinSet;

use chronon_client::events::{Events, EventsError};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext::SetRecurringRequest;
use chronon_wire::proto::ext::schedule_service_client::ScheduleServiceClient;

/// A valid rule of a recurring schedule.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Rule {
    pub cron: String,
    pub zone: String,
    pub every_ms: u64,
}

/// Schedules that wait to be declared, each with its line.
#[derive(Default)]
pub(super) struct Declarations {
    waiting: Vec<(u64, SetRecurringRequest)>,
    bytes: usize,
}

impl Rule {
    /// Reads the columns `cron` and `every`, of which one is not empty. `zone` may be empty.
    pub(super) fn read(cron: &str, every: &str, zone: &str, now: SystemTime) -> Result<Self, String> {
        if !every.is_empty() {
            if !cron.is_empty() {
                return Err("give either `cron` or `every`, and not both".to_owned());
            }
            return Ok(Self { every_ms: period_ms(every, zone)?, ..Self::default() });
        }
        let rule = rules::rule(cron, zone, 0).map_err(|why| format!("`cron`: {why}"))?;
        let table = chronon_text::zone(rules::zone_name(&rule)).map_err(|why| format!("`zone`: {why}"))?;
        let now_ms = i64::try_from(now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis());
        rules::check(&rule, &Ok(table), now_ms.unwrap_or(i64::MAX))
            .map_err(|why| format!("`cron`: {why}"))?;
        Ok(Self { cron: cron.to_owned(), zone: zone.to_owned(), every_ms: 0 })
    }
}

impl Declarations {
    pub(super) fn push(&mut self, line: u64, template: pb::Event, Rule { cron, zone, every_ms }: Rule) {
        self.bytes += template.encoded_len();
        let name = template.message_id.clone();
        self.waiting.push((line, SetRecurringRequest { event: Some(template), name, cron, zone, every_ms }));
    }

    /// Returns true if the calls must go now. That is so before a name repeats, because they run concurrently.
    pub(super) fn must_precede(&self, name: &str) -> bool {
        self.waiting.len() >= CALLS_MAX
            || self.bytes >= BYTES_MAX
            || self.waiting.iter().any(|(_, request)| request.name == name)
    }

    /// Declares all that wait, and returns their results by line. The outer error is about no single row.
    pub(super) async fn send(&mut self, to: &Events) -> anyhow::Result<Vec<(u64, Result<(), String>)>> {
        let mut calls = JoinSet::new();
        for (line, request) in std::mem::take(self).waiting {
            let client = to.clone();
            let set = rpc!(ScheduleServiceClient::set_recurring);
            calls.spawn(async move { (line, client.call(request, set).await) });
        }
        let mut answers = calls.join_all().await;
        answers.sort_by_key(|(line, _)| *line);
        let results = answers.into_iter().map(|(line, answer)| match answer {
            Ok(_) => Ok((line, Ok(()))),
            Err(EventsError::Refused { why }) => Ok((line, Err(why))),
            Err(error) => Err(error.into()),
        });
        results.collect()
    }
}

fn period_ms(every: &str, zone: &str) -> Result<u64, String> {
    let span: Span = every.parse().map_err(|why| format!("`every`: {why}"))?;
    let period = span.fixed().filter(|period| period.as_millis() > 0);
    let period =
        period.ok_or("`every` must be a fixed length above zero, as in 15m; use `cron` for months")?;
    let follows_zone = span.has_calendar_units()
        && !zone.is_empty()
        && chronon_text::given_zone(zone).map_err(|why| format!("`zone`: {why}"))? != TimeZone::UTC;
    if follows_zone {
        return Err(
            "`every` is a fixed length and cannot follow the clock changes of a zone; use `cron`".to_owned()
        );
    }
    u64::try_from(period.as_millis()).map_err(|_| "`every` is too long".to_owned())
}

const CALLS_MAX: usize = 64;
const BYTES_MAX: usize = 1 << 20;
