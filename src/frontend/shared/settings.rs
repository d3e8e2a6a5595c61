//! Converts the protobuf messages that both gRPC requests and backups hold: a topic's limits, consumer
//! groups, endpoints and schedules.

use chronon_core::types::Nanos;
use chronon_db::events::Mode;

use super::convert::{self, Wanted, given_span, span, span_ms};
use super::job_options::{self, Role};
use chronon_broker::api::{
    AlterTopic, CreateGroup, Field, Refused, ScheduleOptions, SetEndpoint, SetSchedule,
};
use chronon_broker::validate::Origin;
use chronon_server::allowed::Allowed;
use chronon_wire::proto::cronos_db::{CreateConsumerGroupRequest, Event, GroupMode};
use chronon_wire::proto::ext::{self, AlterTopicRequest, SetEndpointRequest, SetRecurringRequest};

pub(crate) fn read_limits(wanted: AlterTopicRequest) -> Result<AlterTopic, Refused> {
    let dedup_window = |ms: i64| match u64::try_from(ms) {
        Ok(ms @ 1..=DEDUP_WINDOW_MS_MAX) => Ok(span(ms)),
        _ => Err(Refused::invalid_field(
            Field::Named("dedup_window_ms"),
            format!("dedup_window_ms is {ms}: it must be 1 to {DEDUP_WINDOW_MS_MAX}"),
        )),
    };
    Ok(AlterTopic {
        topic: wanted.topic,
        payload_bytes_max: wanted.payload_bytes_max,
        dedup_window: wanted.dedup_window_ms.map(dedup_window).transpose()?,
        dedup_ids_max: wanted.dedup_ids_max,
        strict: wanted.strict,
        pending_max: wanted.pending_max,
        kept_max: wanted.kept_max,
        dead_max: wanted.dead_max,
        retain_age: wanted.retain_age_ms.map(retain_age).transpose()?,
        retain_bytes: wanted.retain_bytes.map(|bytes| Some(bytes).filter(|bytes| *bytes > 0)),
        expires_unsettled: wanted.expires_unsettled,
    })
}

pub(crate) fn retain_age(ms: i64) -> Result<Option<Nanos>, Refused> {
    match u64::try_from(ms) {
        Ok(0) => Ok(None),
        Ok(ms) => Ok(Some(span(ms))),
        Err(_) => Err(Refused::invalid_field(
            Field::Named("retain_age_ms"),
            format!("retain_age_ms is {ms}: it must not be negative"),
        )),
    }
}

pub(crate) fn read_group(wanted: CreateConsumerGroupRequest) -> CreateGroup {
    let options = Wanted {
        mode: wanted.mode(),
        start_offset: wanted.start_offset,
        attempts_max: wanted.max_deliver,
        has_no_attempt_limit: wanted.no_attempt_limit,
        ack_timeout_ms: wanted.ack_timeout_ms,
        rest_ms: wanted.backoff_ms,
        rest_max_ms: wanted.backoff_max_ms,
        filter: wanted.filter,
    };
    CreateGroup { topic: wanted.topic, group: wanted.group_id, options: options.into() }
}

pub(crate) fn group_mode(mode: Mode) -> GroupMode {
    match mode {
        Mode::Shared | Mode::Kafka => GroupMode::Shared,
        Mode::Ordered => GroupMode::Ordered,
    }
}

/// Decodes an endpoint. An empty target or a number that is 0 is not given.
pub(crate) fn read_endpoint(
    SetEndpointRequest { endpoint, secrets }: SetEndpointRequest,
) -> Result<SetEndpoint, Refused> {
    let wanted = endpoint.ok_or_else(|| Refused::invalid("endpoint is required".to_owned()))?;
    let target = read_target(&wanted.target)?;
    Ok(SetEndpoint {
        topic: wanted.topic,
        name: wanted.name,
        target,
        concurrency: Some(wanted.concurrency).filter(|count| *count > 0),
        timeout: given_span(wanted.timeout_ms),
        is_ordered: wanted.ordered,
        attempts_max: Some(wanted.attempts_max).filter(|count| *count > 0),
        backoff: given_span(wanted.backoff_ms),
        backoff_max: given_span(wanted.backoff_max_ms),
        secrets,
        rate_per_s: wanted.rate_per_s,
        breaker_failures: wanted.breaker_failures,
        headers: None,
    })
}

/// Checks the target of an endpoint, and returns the form to store.
pub(crate) fn read_target(target: &str) -> Result<String, Refused> {
    // An existing endpoint keeps its target.
    if target.is_empty() {
        return Ok(String::new());
    }
    Allowed::endpoint_target(target)
        .map_err(|reason| Refused::invalid_field(Field::Target, format!("invalid target: {reason}")))
}

/// Encodes an endpoint without its secrets.
pub(crate) fn write_endpoint(endpoint: SetEndpoint) -> ext::Endpoint {
    ext::Endpoint {
        topic: endpoint.topic,
        name: endpoint.name,
        target: endpoint.target,
        concurrency: endpoint.concurrency.unwrap_or_default(),
        timeout_ms: endpoint.timeout.map_or(0, span_ms),
        ordered: endpoint.is_ordered,
        attempts_max: endpoint.attempts_max.unwrap_or_default(),
        backoff_ms: endpoint.backoff.map_or(0, span_ms),
        backoff_max_ms: endpoint.backoff_max.map_or(0, span_ms),
        rate_per_s: endpoint.rate_per_s,
        breaker_failures: endpoint.breaker_failures,
        breaker: None,
        forbidden: false,
    }
}

pub(crate) fn read_schedule(wanted: SetRecurringRequest, origin: Origin) -> Result<SetSchedule, Refused> {
    let SetRecurringRequest { event, name, cron, zone, every_ms } = wanted;
    let mut event = event.ok_or_else(|| Refused::invalid("event is required".to_owned()))?;
    if name.is_empty() {
        return Err(Refused::invalid_field(Field::Name, "name is required".to_owned()));
    }
    let topic = std::mem::take(&mut event.topic);
    let job = event.job.take();
    // Placeholders: each occurrence gets its own message id and time.
    let mut event = convert::read_event(
        Event { message_id: name.clone(), schedule_ts: 1, delay_ms: None, ..event },
        false,
        origin,
    )?;
    job_options::apply(&mut event, job, Role::Template(&name))?;
    Ok(SetSchedule { topic, name, cron, zone, every_ms, event, options: ScheduleOptions::default() })
}

/// The longest span, 584 years. A topic can be created with it, so a restore must be able to set
/// it.
const DEDUP_WINDOW_MS_MAX: u64 = u64::MAX / 1_000_000;
