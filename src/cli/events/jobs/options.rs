//! The flags that set an event's options as a job, and the display of those options.

use std::time::Duration;

use chronon_text::{escape_line, format_span_ms};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Map, Value, json};

use crate::times::{fixed_span, span_ms};
use chronon_wire::proto::cronos_db::JobOptions;

/// The options of a job. Those that are not given come from the consumer group.
#[derive(Args, Debug)]
#[command(next_help_heading = "Options of a job")]
pub(in crate::events) struct JobArgs {
    /// The priority, from 1, the most urgent, to 5 [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=5))]
    priority: Option<u32>,
    /// The key by which events take turns and share limits, such as a tenant's id.
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    flow: Option<String>,
    /// Dead-letter the event after this many attempts; 0 is unlimited [default: the consumer group's].
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// The delay before the first retry [default: the consumer group's].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    backoff: Option<Duration>,
    /// The longest delay between retries [default: the consumer group's].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    max_backoff: Option<Duration>,
    /// Shorten each backoff by up to this share, 0 to 100 [default: the consumer group's].
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(0..=100))]
    backoff_jitter: Option<u32>,
    /// Fail an attempt after this time, whatever its renewals: 1s to 365d [default: the consumer group's].
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    attempt_timeout: Option<Duration>,
    /// With --replace: the event is due at most this long after the first that it replaces was accepted.
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    max_wait: Option<Duration>,
    /// With --cron or --every: `skip` leaves out an occurrence while the last is unfinished [default: allow].
    #[arg(long, value_name = "POLICY", value_parser = ["allow", "skip"], hide_possible_values = true)]
    overlap: Option<String>,
}

/// The thing that a command publishes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::events) enum Subject {
    Event,
    Replacement,
    Schedule,
}

impl JobArgs {
    /// Returns the options, or `None` if no flag is given.
    pub(in crate::events) fn resolve(&self, subject: Subject) -> anyhow::Result<Option<JobOptions>> {
        anyhow::ensure!(
            self.max_wait.is_none() || subject == Subject::Replacement,
            "--max-wait needs --replace"
        );
        anyhow::ensure!(
            self.overlap.is_none() || subject == Subject::Schedule,
            "--overlap needs --cron or --every"
        );
        let options = JobOptions {
            priority: self.priority,
            flow: self.flow.clone().unwrap_or_default(),
            max_attempts: self.max_attempts,
            backoff_ms: millis("--backoff", self.backoff)?,
            max_backoff_ms: millis("--max-backoff", self.max_backoff)?,
            backoff_jitter: self.backoff_jitter,
            timeout_ms: millis("--attempt-timeout", self.attempt_timeout)?,
            max_wait_ms: millis("--max-wait", self.max_wait)?,
            overlap: self.overlap.clone().unwrap_or_default(),
            step: String::new(),
        };
        Ok(Some(options).filter(|options| *options != JobOptions::default()))
    }
}

/// Adds the options that are set to the JSON row of an event, under `job`.
pub(in crate::events) fn put(job: Option<&JobOptions>, row: &mut Value) {
    if let Some(job) = job {
        row["job"] = Value::Object(Map::from_iter(fields(job).map(|(name, value)| (name.to_owned(), value))));
    }
}

/// Returns the options that are set as one line, such as `priority 1, flow acme`.
pub(in crate::events) fn line(job: &JobOptions) -> String {
    let terms = fields(job).map(|(name, value)| {
        let (name, value) = match (name.strip_suffix("_ms").zip(value.as_u64()), value) {
            (Some((name, ms)), _) => (name, format_span_ms(ms)),
            (None, Value::String(text)) => (name, text),
            (None, number) => (name, number.to_string()),
        };
        format!("{} {value}", name.replace('_', " "))
    });
    escape_line(&terms.collect::<Vec<_>>().join(", ")).into_owned()
}

pub(super) fn millis(flag: &str, span: Option<Duration>) -> anyhow::Result<Option<u64>> {
    span.map(|span| span_ms(flag, span).map(i64::unsigned_abs)).transpose()
}

fn fields(job: &JobOptions) -> impl Iterator<Item = (&'static str, Value)> {
    let all = [
        ("priority", json!(job.priority)),
        ("flow", json!(job.flow)),
        ("max_attempts", json!(job.max_attempts)),
        ("backoff_ms", json!(job.backoff_ms)),
        ("max_backoff_ms", json!(job.max_backoff_ms)),
        ("backoff_jitter", json!(job.backoff_jitter)),
        ("timeout_ms", json!(job.timeout_ms)),
        ("max_wait_ms", json!(job.max_wait_ms)),
        ("overlap", json!(job.overlap)),
    ];
    all.into_iter().filter(|(_, value)| !value.is_null() && *value != "")
}
