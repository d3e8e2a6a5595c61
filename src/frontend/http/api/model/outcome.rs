//! The outcome of an event: its results, and the details of its attempts.
//!
//! A result has no meta, so its bytes alone decide its form: they are JSON if they parse as JSON. A string whose text
//! would parse, such as `"12"`, is therefore stored with its quotes.

use chronon_core::types::Blob;
use chronon_db::events::{EventStatus, RESULT_BYTES_MAX};
use serde::Serialize;
use serde_json::value::RawValue;

use super::content::{Encoding, JSON, Raw, Shown, payload_bytes};
use super::event::State;
use super::fate::Attempt;
use crate::http::api::decode::json;
use crate::http::api::problem::Problem;
use chronon_broker::api;

/// The state of an event, with what its consumers have reported.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Outcome {
    topic: String,
    id: String,
    status: State,
    /// True if the awaited consumer groups have finished with the event, in any way. False if the wait has ended first.
    finished: bool,
    /// The results of acknowledgements, oldest first.
    results: Vec<JobResult>,
    /// True if newer results may have displaced one of this event.
    may_lack_results: bool,
    deliveries: Vec<DeliveryOutcome>,
}

/// The result with which a consumer group has acknowledged an event.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct JobResult {
    group: String,
    encoding: Encoding,
    /// `application/json` if the stored bytes are JSON, whatever the `encoding`.
    content_type: Option<&'static str>,
    /// The result, unless `encoding` is `base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    result: Option<Raw>,
    #[serde(skip_serializing_if = "Option::is_none")]
    result_base64: Option<String>,
}

/// The delivery of an event to one consumer group or endpoint.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DeliveryOutcome {
    group: String,
    status: State,
    /// Its last attempts that have ended, oldest first.
    attempts: Vec<Attempt>,
}

impl Outcome {
    pub(crate) fn of(id: String, outcome: api::Outcome, encoding: Encoding) -> Self {
        let api::Outcome { fate, is_finished, mut details, cancellation } = outcome;
        let report = &fate.report;
        let mut deliveries = Vec::new();
        let groups = report.view.deliveries.iter().map(|(group, _)| group);
        let present = groups.zip(&report.statuses.deliveries).zip(&report.attempts);
        let cancelled = cancellation.iter().flat_map(|cancellation| &cancellation.attempts);
        let cancelled = cancelled.map(|(group, ended)| ((group, &EventStatus::Cancelled), ended));
        for ((group, status), ended) in present.chain(cancelled) {
            let mut attempts = Vec::new();
            for attempt in ended {
                let is_its = |detail: &api::AttemptDetail| detail.group == *group && detail.at == attempt.at;
                let detail =
                    details.attempts.iter().position(is_its).map(|index| details.attempts.remove(index));
                attempts.push(Attempt::of(group, attempt).with_detail(detail.unwrap_or_default()));
            }
            deliveries.push(DeliveryOutcome { group: group.clone(), status: State(*status), attempts });
        }
        let results = details.results.into_iter();
        Self {
            topic: fate.partition.topic.name.clone(),
            id,
            status: State(report.statuses.event),
            finished: is_finished,
            results: results.map(|(group, result)| JobResult::of(group, &result, encoding)).collect(),
            may_lack_results: details.may_lack_results,
            deliveries,
        }
    }
}

impl JobResult {
    fn of(group: String, result: &Blob, first: Encoding) -> Self {
        let value = json_value(result.as_slice());
        let shown = match value.filter(|_| first == Encoding::Json) {
            Some(value) => {
                Shown { encoding: Encoding::Json, payload: Some(value.to_owned()), payload_base64: None }
            }
            None => Shown::of_bytes(result.as_slice(), false, first),
        };
        Self {
            group,
            encoding: shown.encoding,
            content_type: value.map(|_| JSON),
            result: shown.payload,
            result_base64: shown.payload_base64,
        }
    }
}

/// Decodes `result` or `result_base64`. It checks the size, so that one result cannot fail the others of a batch.
pub(crate) fn read_result(value: Option<Raw>, base64: Option<String>) -> Result<Option<Blob>, Problem> {
    if value.is_none() && base64.is_none() {
        return Ok(None);
    }
    let is_binary = base64.is_some();
    let (mut bytes, is_value) = payload_bytes("result", value, base64)?;
    if !is_binary && !is_value && json_value(&bytes).is_some() {
        bytes = serde_json::to_vec(&String::from_utf8_lossy(&bytes)).expect("any string is JSON");
    }
    if bytes.len() > RESULT_BYTES_MAX {
        let why = format!(
            "it has {} bytes, and the limit is {RESULT_BYTES_MAX}; store the data elsewhere and return a reference",
            bytes.len()
        );
        return Err(Problem::invalid(if is_binary { "result_base64" } else { "result" }, why));
    }
    Ok(Some(Blob::from(bytes)))
}

fn json_value(bytes: &[u8]) -> Option<&RawValue> {
    json::is_shallow(bytes).then(|| serde_json::from_slice(bytes).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::{Encoding, JobResult, Raw, read_result};

    #[test]
    fn a_result_reads_back_as_it_was_given() {
        for given in ["null", "12", r#"{"b": 1}"#, r#""""#, r#""hi""#, r#""12""#, r#""{}""#, r#""\"a\"""#] {
            let stored =
                read_result(Some(serde_json::from_str::<Raw>(given).unwrap()), None).unwrap().unwrap();
            assert_eq!(JobResult::of(String::new(), &stored, Encoding::Json).result.unwrap().get(), given);
        }
    }
}
