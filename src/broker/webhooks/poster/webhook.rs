//! Builds the HTTP request for a delivery, and decides what its outcome means.

use std::time::Duration;

use chronon_core::types::Timestamp;
use chronon_db::catalog::Endpoint;
use chronon_db::events::{Delivery, Disposition, EventData};

use super::breaker::Health;
use crate::api::{Header, Hosts, POST_TIMEOUT_MAX, Partition, WEBHOOK_METHODS, WEBHOOK_URL_KEY, WebhookUrl};
use crate::io::{Post, PostOutcome};
use crate::units::{duration, nanos};
use crate::webhooks::poster::headers::{self, EventHeaders};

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

/// The facts about a request that are needed to judge its outcome.
#[derive(Clone, Debug, Default)]
pub(super) struct Sent {
    /// A prefix for the reason of a failure.
    hint: String,
    /// The custom headers and the URL's path, whose values a receiver may quote in its answer.
    headers: Vec<Header>,
    /// True if the event chose the URL, so that an answer says nothing about other events.
    has_own_url: bool,
}

/// Returns a text that identifies an event in all its attempts, also after a restore.
pub(super) fn position(
    partition: &Partition,
    delivery: &Delivery,
    accepted: Timestamp,
    event: &EventData,
) -> String {
    partition.origin_of(delivery.offset, accepted, event).to_string()
}

/// Returns the request, or the reason why no request can carry the event. `own_headers` are those
/// that were stored with the event, and `present` is the cluster's time since the Unix epoch.
pub(super) fn request(
    endpoint: &Endpoint,
    (partition, delivery): (&Partition, &Delivery),
    (accepted, mut event, own_headers): (Timestamp, EventData, Vec<Header>),
    present: Duration,
) -> Result<(Post, Sent), String> {
    let secrets = &endpoint.secrets;
    let mut custom: Vec<Header> =
        secrets.headers.iter().map(|(name, value)| Header::new(name, value)).collect();
    let hosts = Hosts::of_target(&endpoint.target);
    let terms =
        event.take_field(|fields| &mut fields.webhook_terms).filter(|_| hosts.is_some()).unwrap_or_default();
    let method = WEBHOOK_METHODS.into_iter().find(|known| *known == terms.method || terms.method.is_empty());
    let method = method.ok_or("the webhook's method is unknown")?;
    let signing = if terms.secret.is_empty() { secrets.signing.clone() } else { vec![terms.secret.clone()] };
    let target = match hosts {
        Some(hosts) => {
            Header::check_all(&own_headers).map_err(|error| error.to_string())?;
            custom
                .retain(|header| own_headers.iter().all(|own| !own.name.eq_ignore_ascii_case(&header.name)));
            custom.extend(own_headers);
            take_url(&mut event, hosts)?
        }
        None => endpoint.target.clone(),
    };
    let content_type =
        custom.extract_if(.., |header| header.name.eq_ignore_ascii_case("content-type")).last();
    let event = &event;
    let described = EventHeaders::of(&partition.topic.name, event)?;
    let due = delivery.due_ms.to_string();
    let attempt = delivery.attempt.to_string();
    let own = [("Chronon-Due", due.as_str()), ("Chronon-Attempt", attempt.as_str())];
    let all = own.into_iter().chain(described.iter());
    let all = all.chain(custom.iter().map(|header| (header.name.as_str(), header.value.as_str())));
    // An endpoint's URL may hold a secret, and an error page often quotes its path.
    let path =
        target.match_indices('/').nth(2).filter(|_| endpoint.origin().is_none()).map(|(at, _)| &target[at..]);
    let paths = path.into_iter().flat_map(|path| [path, path.split('?').next().unwrap_or_default()]);
    let paths: Vec<Header> = paths.map(|path| Header::new("", path)).collect();
    let post = Post {
        target,
        method,
        may_be_unlisted: hosts == Some(Hosts::Public),
        key: headers::webhook_id(&position(partition, delivery, accepted, event), &endpoint.name),
        token: format!("{}:{}", partition.group, partition.fencing_token(delivery.grant.op)),
        secrets: signing,
        signed_at: present.as_secs(),
        headers: all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        content_type: content_type
            .map_or_else(|| headers::content_type(event).to_owned(), |header| header.value),
        body: event.payload.0.clone(),
        timeout: duration(
            event
                .job()
                .and_then(|job| job.timeout)
                .map_or(endpoint.timeout, |timeout| timeout.min(POST_TIMEOUT_MAX)),
        ),
    };
    custom.extend(paths);
    Ok((
        post,
        Sent { hint: described.size_hint(), headers: custom, has_own_url: endpoint.origin().is_some() },
    ))
}

/// Judges an outcome. The hint precedes the reason, because the log keeps only its beginning.
pub(super) fn verdict(outcome: PostOutcome, sent: &Sent) -> Verdict {
    let reason = |why| format!("{}{}", sent.hint, without_values(why, &sent.headers));
    let retry = |rest, why| Disposition::Nack { rest, why: reason(why) };
    match outcome {
        PostOutcome::Accepted { .. } => Verdict::Settle(Disposition::Ack),
        PostOutcome::Failed { why, retry_after, .. } if sent.has_own_url => {
            Verdict::Settle(retry((!retry_after.is_zero()).then_some(nanos(retry_after)), why))
        }
        PostOutcome::Rejected { status: GONE, why } if sent.has_own_url => {
            Verdict::Settle(Disposition::Term { why: reason(why) })
        }
        PostOutcome::Failed { why, retry_after, .. } if !retry_after.is_zero() => {
            Verdict::Rest(retry_after, retry(Some(nanos(retry_after)), why))
        }
        PostOutcome::Rejected { status: GONE, why } => {
            Verdict::Gone { why: without_values(why, &sent.headers) }
        }
        // Errors such as a wrong password or a misconfigured proxy are not caused by the event.
        PostOutcome::Failed { why, .. } | PostOutcome::Rejected { why, .. } => {
            Verdict::Settle(retry(None, why))
        }
    }
}

/// Judges the receiver by the status of its answer.
pub(super) fn health(status: Option<u16>, sent: &Sent) -> Health {
    match status {
        // One failing URL must not open the circuit for the others of its origin.
        Some(_) if sent.has_own_url => Health::Working,
        Some(500) => Health::Erring,
        None | Some(408 | 429 | 501..) => Health::Failing,
        Some(300..=399 | 401..=405 | 407) => Health::Refusing,
        Some(_) => Health::Working,
    }
}

/// Removes an event's URL from its meta. It must lie within the endpoint's origin, because a
/// publisher can write any meta.
fn take_url(event: &mut EventData, hosts: Hosts<'_>) -> Result<String, String> {
    let url = event.meta.extract_if(.., |(key, _)| key == WEBHOOK_URL_KEY).last();
    match (url.and_then(|(_, url)| WebhookUrl::read(&url).ok()), hosts) {
        (Some(url), Hosts::Origin(origin)) if url.origin == origin => Ok(url.text),
        (_, Hosts::Origin(origin)) => {
            Err(format!("the event's meta {WEBHOOK_URL_KEY} is not a URL of {origin}"))
        }
        (Some(url), Hosts::Listed | Hosts::Public) => Ok(url.text),
        (None, Hosts::Listed | Hosts::Public) => {
            Err(format!("the event's meta {WEBHOOK_URL_KEY} is not a URL"))
        }
    }
}

/// Hides the values of headers in a receiver's answer, and their last words, such as the token after
/// `Bearer`.
fn without_values(why: String, headers: &[Header]) -> String {
    let secrets = headers
        .iter()
        .flat_map(|header| [header.value.as_str(), header.value.rsplit(' ').next().unwrap_or_default()]);
    secrets
        .filter(|secret| secret.len() >= HIDDEN_BYTES_MIN)
        .fold(why, |why, secret| why.replace(secret, "(hidden)"))
}

/// A shorter value would match ordinary words and statuses.
const HIDDEN_BYTES_MIN: usize = 6;
const GONE: u16 = 410;
