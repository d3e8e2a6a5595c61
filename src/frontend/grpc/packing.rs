//! Turns the bytes of a `PublishBatchRequest` into the broker's batch, without an object for each event.

use chronon_broker::api::{EventBatch, JobOptions, Refused};
use chronon_broker::validate::{Draft, Origin};
use chronon_db::events::{EventRef, OptionalFields};
use chronon_wire::batches::{Encoded, IncomingBatch, IncomingEvent};
use tonic::Status;

use crate::shared::convert::{PARTITION_KEY, checked_times};
use crate::shared::job_options::{self, Role};
use crate::shared::timestamps::{check_timing, now_ms};
use crate::shared::trace_headers::TraceHeaders;

/// The events of a request.
pub(super) struct Packed {
    pub valid: EventBatch,
    /// The index in the request of each other event, with its fault.
    pub invalid: Vec<(usize, String)>,
}

/// The parts of a request that apply to all its events.
struct Terms<'a> {
    allow_duplicate: bool,
    trace: &'a TraceHeaders,
    now_ms: i64,
}

/// Validates and copies the events. It fails only if the request is no protobuf message.
pub(super) fn pack(request: Encoded, trace: &TraceHeaders) -> Result<Packed, Status> {
    let request_bytes = request.0.len();
    if let Some(batch) = IncomingBatch::read(&request.0) {
        return Ok(pack_all(batch, request_bytes, trace));
    }
    Ok(pack_all(IncomingBatch::of(&request.decode()?), request_bytes, trace))
}

/// Refuses an empty payload, as ChronosDB does. Chronon's own calls accept one.
pub(super) fn require_payload(payload: &[u8]) -> Result<(), Refused> {
    if payload.is_empty() { Err(Refused::invalid("payload is required".to_owned())) } else { Ok(()) }
}

fn pack_all(batch: IncomingBatch<'_>, request_bytes: usize, trace: &TraceHeaders) -> Packed {
    let IncomingBatch { events, allow_duplicate } = batch;
    let terms = Terms { allow_duplicate, trace, now_ms: now_ms() };
    let mut valid = EventBatch::with_capacity(events.len(), request_bytes + events.len() * GROWTH_BYTES);
    let mut invalid = Vec::new();
    for (index, event) in events.into_iter().enumerate() {
        if let Err(fault) = pack_one(event, &terms, &mut valid) {
            invalid.push((index, fault.to_string()));
        }
    }
    Packed { valid, invalid }
}

#[inline]
fn pack_one<'a>(event: IncomingEvent<'a>, terms: &Terms<'a>, batch: &mut EventBatch) -> Result<(), Refused> {
    let IncomingEvent { topic, message_id, ordering_key, payload, mut meta, timing, job } = event;
    check_timing(timing, terms.now_ms)?;
    let draft = Draft { message_id, ordering_key, payload, meta: &meta };
    let (due, expires) = checked_times(&draft, timing, Origin::User)?;
    let mut fields: Option<Box<OptionalFields>> = None;
    if let Some(job) = job {
        let job = job_options::read(*job, Role::Publish)?;
        if job != JobOptions::default() {
            fields.get_or_insert_default().job = Some(job);
        }
    }
    require_payload(payload)?;
    if terms.trace.applies_to(&draft) {
        meta.extend(terms.trace.entries().iter().map(|(key, value)| (key.as_str(), value.as_str())));
        meta.sort_unstable();
    }
    let event = EventRef {
        partition_key: meta.iter().find(|(key, _)| *key == PARTITION_KEY).map_or("", |(_, value)| value),
        message_id,
        ordering_key,
        due,
        expires,
        payload,
        meta,
        allow_duplicate: terms.allow_duplicate,
        fields: fields.as_deref(),
    };
    batch.push(topic, &event);
    Ok(())
}

/// The most that an event without meta is longer in the log than in a request.
const GROWTH_BYTES: usize = 66;
