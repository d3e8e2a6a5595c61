//! The columns that every input shares, and the conversion of a row to an event.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chronon_text::{Span, TimeZone, is_empty_date};

use super::dates::{DateOrder, Dates};
use super::schedules::Rule;
use chronon_client::events::{Due, NewEvent};
use chronon_db::events::JobOptions;
use chronon_frontend::shared::validate::{Draft, Field, InvalidEvent};
use chronon_wire::proto::cronos_db as pb;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Column {
    Id,
    At,
    In,
    Zone,
    Payload,
    Base64,
    Key,
    Ttl,
    Priority,
    Flow,
    Cron,
    Every,
    Meta(String),
}

/// The values of a row. An empty one is not given.
#[derive(Debug, Default, Hash)]
pub(super) struct Row {
    pub id: String,
    at: String,
    after: String,
    /// True if the row has `at` or `in`, even an empty one.
    has_time_column: bool,
    /// Likewise for `cron` and `every`.
    has_rule_column: bool,
    /// The part of the delay `in` that has passed before the row was read.
    pub age: Duration,
    zone: String,
    pub payload: Vec<u8>,
    is_json: bool,
    key: String,
    ttl: String,
    priority: String,
    flow: String,
    cron: String,
    every: String,
    pub meta: Vec<(String, String)>,
}

/// A valid event.
#[derive(Debug)]
pub(super) struct Event {
    pub message: pb::Event,
    /// The due time by this machine's clock, or `None` if it has come.
    pub due: Option<SystemTime>,
    pub immediate: Option<Immediate>,
    /// If the row has one, the event is the template of a recurring schedule, and has no due time.
    pub rule: Option<Rule>,
}

/// The reason why a row without a delay is due at once.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Immediate {
    /// Its time passed this long ago.
    Passed(Duration),
    /// The date is one that programs write for "none", such as Go's 0001-01-01.
    Placeholder,
    EmptyTime,
    NoTime,
}

/// The settings that apply to all rows.
#[derive(Clone)]
pub(super) struct Reading<'a> {
    pub topic: &'a str,
    /// The start of delays in months and years, and of the due times in a summary.
    pub now: SystemTime,
    /// The options of a job that a row does not replace.
    pub job: Option<pb::JobOptions>,
    meta: &'a [(String, String)],
    zone: Option<TimeZone>,
    is_zone_used: bool,
    dates: Dates,
}

impl Column {
    /// Reads a name in any letter case. The key after `meta.` keeps its case.
    pub(super) fn named(name: &str) -> Option<Self> {
        let name = name.trim();
        Some(match name.to_ascii_lowercase().replace([' ', '-'], "_").as_str() {
            "id" => Self::Id,
            "at" => Self::At,
            "in" => Self::In,
            "zone" | "timezone" | "time_zone" | "tz" => Self::Zone,
            "payload" => Self::Payload,
            "payload_base64" => Self::Base64,
            "key" => Self::Key,
            "ttl" => Self::Ttl,
            // Files have had columns `priority` and `flow` of their own. A new flow would move an id to another
            // partition, so that a repeated import would store it again.
            "job.priority" => Self::Priority,
            "job.flow" => Self::Flow,
            lower => {
                lower.strip_prefix("meta.").filter(|key| !key.is_empty())?;
                Self::Meta(name["meta.".len()..].to_owned())
            }
        })
    }

    /// Reads the name of a column that makes a row a recurring schedule.
    pub(super) fn of_rule(name: &str) -> Option<Self> {
        [("cron", Self::Cron), ("every", Self::Every)]
            .into_iter()
            .find_map(|(known, column)| name.trim().eq_ignore_ascii_case(known).then_some(column))
    }

    pub(super) fn is_timing(&self) -> bool {
        matches!(self, Self::At | Self::In | Self::Cron | Self::Every)
    }
}

impl Row {
    /// Sets a value. Only a payload keeps the blanks around it.
    pub(super) fn set(&mut self, column: &Column, text: String) -> Result<(), String> {
        self.has_time_column |= matches!(column, Column::At | Column::In);
        self.has_rule_column |= matches!(column, Column::Cron | Column::Every);
        let field = match column {
            _ if text.is_empty() => return Ok(()),
            Column::Payload | Column::Base64 if !self.payload.is_empty() => {
                return Err(TWO_PAYLOADS.to_owned());
            }
            Column::Payload => {
                self.payload = text.into_bytes();
                return Ok(());
            }
            Column::Base64 => {
                let decoded = BASE64_STANDARD.decode(text.trim());
                self.payload = decoded.map_err(|why| format!("`payload_base64` is not base64: {why}"))?;
                return Ok(());
            }
            Column::Meta(key) => {
                self.meta.push((key.clone(), text.trim().to_owned()));
                return Ok(());
            }
            Column::Id => &mut self.id,
            Column::At => &mut self.at,
            Column::In => &mut self.after,
            Column::Zone => &mut self.zone,
            Column::Key => &mut self.key,
            Column::Ttl => &mut self.ttl,
            Column::Priority => &mut self.priority,
            Column::Flow => &mut self.flow,
            Column::Cron => &mut self.cron,
            Column::Every => &mut self.every,
        };
        text.trim().clone_into(field);
        Ok(())
    }

    /// Sets a payload that is a JSON value.
    pub(super) fn set_json(&mut self, json: &str) -> Result<(), String> {
        self.is_json = true;
        self.set(&Column::Payload, json.to_owned())
    }

    pub(super) fn is_bare(&self) -> bool {
        self.at.is_empty() && self.after.is_empty() && self.payload.is_empty() && !self.has_rule()
    }

    fn has_rule(&self) -> bool {
        !self.cron.is_empty() || !self.every.is_empty()
    }
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        topic: &'a str,
        zone: Option<TimeZone>,
        order: Option<DateOrder>,
        meta: &'a [(String, String)],
        now: SystemTime,
    ) -> Self {
        Self { topic, now, job: None, meta, zone, is_zone_used: false, dates: Dates::new(order) }
    }

    /// Converts a row. Checks the limits that hold for every topic, so that a dry run finds them.
    pub(super) fn event(&mut self, row: Row) -> Result<Event, String> {
        check_id(&row.id)?;
        let rule = self.rule(&row)?;
        let due = self.due(&row)?;
        let job = self.job_of(&row)?;
        let due_at = match due {
            Due::At(at) => at.max(self.now),
            Due::In(delay) => self.now + delay,
        };
        let ttl = span("ttl", &row.ttl)?.map(|ttl| ttl.length_from(due_at, &TimeZone::UTC));
        let ttl = ttl.transpose().map_err(|why| format!("`ttl`: {why}"))?;
        let mut meta: BTreeMap<String, String> = self.meta.iter().cloned().chain(row.meta).collect();
        if row.is_json && !meta.keys().any(|key| key.eq_ignore_ascii_case("content-type")) {
            meta.insert("content-type".to_owned(), "application/json".to_owned());
        }
        let meta = Vec::from_iter(meta);
        let draft = Draft { message_id: &row.id, ordering_key: &row.key, payload: &row.payload, meta: &meta };
        draft.check_offline().map_err(|error| error_text(&error))?;
        let event = NewEvent::new(self.topic, row.payload).named(row.id).key(row.key).due(due);
        let event = ttl.into_iter().fold(event, NewEvent::ttl);
        let mut message = event.job_options(job).into_message().map_err(|error| error.to_string())?;
        message.meta.extend(meta);
        let immediate = match due {
            _ if rule.is_some() => None,
            Due::At(at) if at > self.now => None,
            Due::At(at) if is_empty_date(at) => Some(Immediate::Placeholder),
            Due::At(at) => Some(Immediate::Passed(self.now.duration_since(at).unwrap_or_default())),
            Due::In(_) if !row.after.is_empty() => None,
            Due::In(_) if row.has_time_column => Some(Immediate::EmptyTime),
            Due::In(_) => Some(Immediate::NoTime),
        };
        Ok(Event { message, due: Some(due_at).filter(|at| *at > self.now), immediate, rule })
    }

    /// Returns the flags that were given although no row so far has needed them.
    pub(super) fn unused_flags(&self) -> impl Iterator<Item = &'static str> {
        let zone = (self.zone.is_some() && !self.is_zone_used).then_some("--zone");
        zone.into_iter().chain(self.dates.is_order_unused().then_some("--date-order"))
    }

    fn job_of(&self, row: &Row) -> Result<Option<pb::JobOptions>, String> {
        if row.priority.is_empty() && row.flow.is_empty() {
            return Ok(self.job.clone());
        }
        let mut given = JobOptions {
            priority: (!row.priority.is_empty()).then(|| priority(&row.priority)),
            ..JobOptions::default()
        };
        given.flow.clone_from(&row.flow);
        given.check().map_err(|bad| {
            let value = if bad.name == "priority" { &row.priority } else { &row.flow };
            format!("`{}` must be {}, but is {}", bad.name, bad.allowed, quoted(value))
        })?;
        let mut job = self.job.clone().unwrap_or_default();
        job.priority = given.priority.map(u32::from).or(job.priority);
        if !given.flow.is_empty() {
            job.flow = given.flow;
        }
        Ok(Some(job))
    }

    fn rule(&mut self, row: &Row) -> Result<Option<Rule>, String> {
        let has_time = !row.at.is_empty() || !row.after.is_empty();
        match (row.has_rule(), has_time) {
            (false, false) if row.has_rule_column => {
                Err("the rule is empty; give `cron` or `every`".to_owned())
            }
            (false, _) => Ok(None),
            (true, true) => Err("give either a time or a rule, and not both".to_owned()),
            (true, false) => {
                let default = self.zone.as_ref().filter(|_| row.zone.is_empty());
                self.is_zone_used |= default.is_some() && !row.cron.is_empty();
                let zone = match default {
                    Some(zone) => zone
                        .iana_name()
                        .ok_or("a rule needs the name of a zone, as in --zone Europe/Berlin")?,
                    None => &row.zone,
                };
                Rule::read(&row.cron, &row.every, zone, self.now).map(Some)
            }
        }
    }

    fn due(&mut self, row: &Row) -> Result<Due, String> {
        let own = (!row.zone.is_empty()).then(|| chronon_text::given_zone(&row.zone));
        let own = own.transpose().map_err(|why| format!("`zone`: {why}"))?;
        match (span("in", &row.after)?, row.at.is_empty()) {
            (Some(_), false) => Err("give either `in` or `at`, and not both".to_owned()),
            (Some(after), true) => {
                self.is_zone_used |= own.is_none() && after.has_calendar_units();
                let zone = own.or_else(|| self.zone.clone()).unwrap_or(TimeZone::UTC);
                let delay = after
                    .length_from(self.now - row.age, &zone)
                    .map_err(|reason| format!("`in`: {reason}"))?;
                Ok(Due::In(delay.saturating_sub(row.age)))
            }
            (None, false) => {
                let time = self.dates.read(&row.at).map_err(|why| format!("`at`: {why}"))?;
                // `--zone` is only a default, so a row may have any offset of its own.
                let default = self.zone.as_ref().filter(|_| own.is_none() && time.is_civil());
                self.is_zone_used |= default.is_some();
                time.resolve(own.as_ref().or(default)).map(Due::At).map_err(|why| format!("`at`: {why}"))
            }
            (None, true) => Ok(Due::In(Duration::ZERO)),
        }
    }
}

impl fmt::Display for Immediate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed(_) => "`at` has passed",
            Self::Placeholder => "`at` looks like an empty date (1970-01-01 or earlier)",
            Self::EmptyTime => "the time is empty",
            Self::NoTime => "there is no `at` or `in`",
        })
    }
}

fn span(name: &str, text: &str) -> Result<Option<Span>, String> {
    (!text.is_empty()).then(|| text.parse()).transpose().map_err(|why| format!("`{name}`: {why}"))
}

/// Reads a whole number, which a data frame saves as `1.0` in a column with gaps. Any other text gives a value that
/// fails the check of the range.
fn priority(text: &str) -> u8 {
    let whole = match text.split_once(['.', ',']) {
        Some((whole, "0" | "00")) => whole,
        _ => text,
    };
    whole.parse().unwrap_or(u8::MAX)
}

fn check_id(id: &str) -> Result<(), String> {
    if id.is_empty() {
        return Err("`id` is missing; each row needs one, so that an import can run again safely".to_owned());
    }
    // Distinct ids that were rounded alike would be dropped as duplicates.
    let is_rounded = id.split_once("E+").is_some_and(|(mantissa, exponent)| {
        mantissa.replace(',', ".").parse::<f64>().is_ok() && exponent.parse::<u8>().is_ok()
    });
    if is_rounded {
        return Err(format!("the id {} was rounded by a spreadsheet; format the column as text", quoted(id)));
    }
    Ok(())
}

/// Words an error with the names of the columns.
fn error_text(error: &InvalidEvent) -> String {
    let column = match error.field {
        Field::MessageId => "id",
        Field::OrderingKey => "key",
        Field::PartitionKey => "meta.partition_key",
        _ => return format!("the {error}"),
    };
    format!("`{column}` {}", error.cause)
}

/// Quotes the start of a user's text for a message.
pub(super) fn quoted(text: &str) -> String {
    let end = text.floor_char_boundary(QUOTED_BYTES_MAX);
    format!("`{}{}`", &text[..end], if end < text.len() { "..." } else { "" })
}

const TWO_PAYLOADS: &str = "give either `payload` or `payload_base64`, and not both";
const QUOTED_BYTES_MAX: usize = 60;
