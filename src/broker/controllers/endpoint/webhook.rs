//! Builds the HTTP request for a delivery, and decides what its outcome means.

use std::time::Duration;

use chronon_core::catalog::Endpoint;
use chronon_core::events::{Delivery, Disposition, NewEvent};
use chronon_core::types::Timestamp;

use super::headers::{self, EventHeaders};
use crate::api::Partition;
use crate::io::{Post, PostOutcome};
use crate::units::{duration, nanos};

/// The meaning of an attempt's outcome.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    /// The delivery is settled like this.
    Settle(Disposition),
    /// The receiver is overloaded. The attempt has failed, and the endpoint rests for this time.
    Rest(Duration, Disposition),
    /// The receiver no longer exists. The endpoint is paused, and the event stays.
    Gone { why: String },
}

/// Returns a text that identifies an event in all its attempts. It includes the time of acceptance,
/// because a cluster restored from a backup reuses offsets, and may post to the same receiver.
pub(super) fn position(partition: &Partition, delivery: &Delivery, accepted: Timestamp) -> String {
    format!("{}:{}:{:x}", partition.id, delivery.offset, accepted.as_nanos())
}

/// Returns the request and a prefix for the reason of its failure, or the reason why no request can
/// carry the event. `present` is the cluster's time since the Unix epoch.
pub(super) fn request(
    endpoint: &Endpoint,
    (partition, delivery): (&Partition, &Delivery),
    (accepted, event): (Timestamp, &NewEvent),
    present: Duration,
) -> Result<(Post, String), String> {
    let described = EventHeaders::of(&partition.topic.name, event)?;
    let (due, attempt) = (delivery.due_ms.to_string(), delivery.attempt.to_string());
    let own = [("Chronon-Due", due.as_str()), ("Chronon-Attempt", attempt.as_str())];
    let all = own.into_iter().chain(described.iter());
    let post = Post {
        target: endpoint.target.clone(),
        key: headers::webhook_id(&position(partition, delivery, accepted), &endpoint.name),
        token: format!("{}:{}", partition.group, delivery.grant.op),
        secrets: endpoint.secrets.clone(),
        signed_at: present.as_secs(),
        headers: all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        content_type: headers::content_type(event).to_owned(),
        body: event.payload.0.clone(),
        timeout: duration(endpoint.timeout),
    };
    Ok((post, described.size_hint()))
}

/// Judges an outcome. `hint` precedes the reason, because the log keeps only its beginning.
pub(super) fn verdict(outcome: PostOutcome, hint: &str) -> Verdict {
    let retry = |rest, why| Disposition::Nack { rest, why: format!("{hint}{why}") };
    match outcome {
        PostOutcome::Accepted => Verdict::Settle(Disposition::Ack),
        PostOutcome::Failed { why, retry_after } if !retry_after.is_zero() => {
            Verdict::Rest(retry_after, retry(Some(nanos(retry_after)), why))
        }
        PostOutcome::Rejected { status: GONE, why } => Verdict::Gone { why },
        // Errors such as a wrong password or a misconfigured proxy are not caused by the event.
        PostOutcome::Failed { why, .. } | PostOutcome::Rejected { why, .. } => {
            Verdict::Settle(retry(None, why))
        }
    }
}

const GONE: u16 = 410;
