//! Converts the protobuf message of an event's options as a job.

use chronon_broker::api::{Field, JobOptions, Refused};
use chronon_core::types::Nanos;
use chronon_db::events::{BadOption, EventData, Step};
use chronon_wire::proto::cronos_db as pb;

/// The role of an event in its request. Some options apply to only one role.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Role<'a> {
    Publish,
    Replacement,
    /// The template of the recurring schedule with this name.
    Template(&'a str),
}

/// Validates options, and gives them to an event.
#[inline]
pub(crate) fn apply(
    event: &mut EventData,
    options: Option<Box<pb::JobOptions>>,
    role: Role<'_>,
) -> Result<(), Refused> {
    if let Some(options) = options {
        let options = read(*options, role)?;
        event.edit_job(|job| *job = options);
    }
    Ok(())
}

/// Validates options. The broker does so too, but it would refuse a whole batch for one event.
pub(crate) fn read(options: pb::JobOptions, role: Role<'_>) -> Result<JobOptions, Refused> {
    let pb::JobOptions {
        priority,
        flow,
        max_attempts,
        backoff_ms,
        max_backoff_ms,
        backoff_jitter,
        timeout_ms,
        max_wait_ms,
        overlap,
        step,
    } = options;
    if max_wait_ms.is_some() && role != Role::Replacement {
        return Err(invalid("max_wait_ms", "applies only to a replacement or a debounce"));
    }
    let mut job = JobOptions::default();
    match (overlap.as_str(), role) {
        ("", _) | ("allow", Role::Template(_)) => {}
        (SKIP, Role::Template(name)) => name.clone_into(&mut job.singleton),
        (_, Role::Template(_)) => return Err(invalid("overlap", "must be allow or skip")),
        (_, Role::Publish | Role::Replacement) => {
            return Err(invalid("overlap", "applies only to a recurring schedule"));
        }
    }
    job.priority = priority.map(narrow);
    job.flow = flow;
    job.attempts_max = max_attempts;
    job.backoff = backoff_ms.map(span);
    job.backoff_max = max_backoff_ms.map(span);
    job.jitter_percent = backoff_jitter.map(narrow);
    job.timeout = timeout_ms.map(span);
    job.wait_max = max_wait_ms.map(span);
    job.step = match step.as_str() {
        "" => None,
        "part" => Some(Step::Part),
        "final" => Some(Step::Final),
        _ => return Err(invalid("step", "must be part or final")),
    };
    job.check().map_err(refusal)?;
    Ok(job)
}

/// Encodes the options of an event, if it has any.
#[inline]
pub(crate) fn write(event: &EventData) -> Option<Box<pb::JobOptions>> {
    event.job().map(message)
}

/// Words an error with the name of the protobuf field, which has the unit of a span.
pub(crate) fn refusal(BadOption { name, allowed }: BadOption) -> Refused {
    let field = SPAN_FIELDS.into_iter().find(|field| field.strip_suffix("_ms") == Some(name));
    invalid(field.unwrap_or(name), &format!("must be {allowed}"))
}

/// Converts a small number. One that is too large stays so, and fails its check.
pub(crate) fn narrow(number: u32) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}

/// Converts milliseconds. A span that is too long stays so, and fails its check.
pub(crate) fn span(ms: u64) -> Nanos {
    Nanos::from_nanos(ms.saturating_mul(NANOS_PER_MS))
}

pub(crate) fn whole_ms(span: Nanos) -> u64 {
    span.as_nanos() / NANOS_PER_MS
}

pub(crate) fn message(job: &JobOptions) -> Box<pb::JobOptions> {
    Box::new(pb::JobOptions {
        priority: job.priority.map(u32::from),
        flow: job.flow.clone(),
        max_attempts: job.attempts_max,
        backoff_ms: job.backoff.map(whole_ms),
        max_backoff_ms: job.backoff_max.map(whole_ms),
        backoff_jitter: job.jitter_percent.map(u32::from),
        timeout_ms: job.timeout.map(whole_ms),
        max_wait_ms: job.wait_max.map(whole_ms),
        overlap: if job.singleton.is_empty() { "" } else { SKIP }.to_owned(),
        step: job.step.map(Step::word).unwrap_or_default().to_owned(),
    })
}

fn invalid(field: &'static str, cause: &str) -> Refused {
    Refused::invalid_field(Field::Named(field), format!("{field} {cause}"))
}

const SKIP: &str = "skip";
const SPAN_FIELDS: [&str; 4] = ["backoff_ms", "max_backoff_ms", "timeout_ms", "max_wait_ms"];
const NANOS_PER_MS: u64 = 1_000_000;
