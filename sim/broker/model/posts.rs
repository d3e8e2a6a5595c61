//! Compares every field of a post with its endpoint, its event, and the call that scheduled it.

use chronon_broker::api::SendWebhook;
use chronon_broker::io::{Post, PostOutcome};
use chronon_db::catalog::{ENDPOINT_GROUP_PREFIX, Endpoint, TopicEntry};
use chronon_db::events::{EventsCommand, NewEvent};

use super::super::fields::header;
use super::super::history::Findings;
use super::super::names::{MIX_HEADER, is_generated};
use super::ledger::Ledger;
use super::logs::Logs;
use crate::time::WorldTime;

/// Checks a post. Returns its topic and the name of its endpoint.
///
/// Posts go on while the catalog is down, so any version of the endpoint may apply.
pub(super) fn check(
    post: &Post,
    webhooks: &[SendWebhook],
    (logs, ledger): (&Logs, &Ledger),
    findings: &mut Findings,
) -> (String, String) {
    let topic = header(post, "Chronon-Topic").unwrap_or_default();
    let (_, name) = post.key.rsplit_once(':').unwrap_or_default();
    let versions = logs.all_versions(topic);
    let mut endpoints = versions.iter().flat_map(|entry| &entry.topic.endpoints);
    let webhook = webhooks.iter().find(|call| call.webhook.body.as_slice() == &post.body[..]);
    let options = ledger.options.get(&post.body[..]).map_or(&[None][..], Vec::as_slice);
    let has_timeout = |endpoint: &Endpoint| {
        let mut timeouts =
            options.iter().map(|job| job.as_ref().and_then(|job| job.timeout).unwrap_or(endpoint.timeout));
        timeouts.any(|timeout| post.timeout.as_nanos() == u128::from(timeout.as_nanos()))
    };
    let is_endpoints = endpoints.any(|endpoint| {
        endpoint.name == name && has_timeout(endpoint) && is_sent_by(post, endpoint, webhook)
    });
    findings.check("WebhookAsAsked", is_endpoints, || {
        format!("expected the settings of a version of its endpoint, but a broker sent {post:?}")
    });

    let is_events = ledger.has_accepted(topic, &post.body, |event| describes(post, event));
    findings.check("PayloadIntact", is_events, || {
        format!("expected the content of an event of its topic, but a broker sent {post:?}")
    });

    let is_shown =
        |(key, value): &(String, String)| header(post, &format!("Chronon-Meta-{key}")) == Some(value);
    let filters = ledger.filters.get(&(topic.to_owned(), format!("{ENDPOINT_GROUP_PREFIX}{name}")));
    let is_wanted = filters.is_some_and(|filters| filters.iter().any(|filter| filter.iter().all(is_shown)));
    findings.check("PostTrue", is_wanted, || {
        format!("expected an event that passes its endpoint's filter, one of {filters:?}, but a broker sent {post:?}")
    });
    (topic.to_owned(), name.to_owned())
}

/// Checks that a key belongs to one event, and that an endpoint has no more keys for an event than the topic has copies of it.
pub(super) fn check_key(post: &Post, topic: &str, ledger: &mut Ledger, findings: &mut Findings) {
    let message_id = header(post, "Chronon-Message-Id").unwrap_or_default();
    let event = (topic.to_owned(), message_id.to_owned(), post.body.to_vec());
    if let Some(first) = ledger.keys.get(&post.key) {
        // An instant of a schedule is one occurrence, even if it runs again after a restore and an edit of the payload.
        let is_same_occurrence = message_id.contains('@') && first.0 == topic && first.1 == message_id;
        return findings.check("OneWebhookKey", *first == event || is_same_occurrence, || {
            format!("expected key {} to belong to {first:?} alone, but a broker sent {post:?}", post.key)
        });
    }
    let endpoint = post.key.rsplit(':').next();
    let earlier =
        ledger.keys.iter().filter(|(key, known)| **known == event && key.rsplit(':').next() == endpoint);
    let copies = ledger.events.get(&event.2).into_iter().flatten().filter(|(holder, copy)| {
        holder == topic && copy.as_ref().is_none_or(|copy| copy.name.message_id == message_id)
    });
    findings.check("OneWebhookKey", earlier.count() < copies.count(), || {
        format!("expected all posts of an event to have one key, but a broker sent {post:?} under a new one")
    });
    ledger.keys.insert(post.key.clone(), event);
}

/// Checks that a broker which has confirmed an endpoint's `url` posts to no earlier one.
pub(super) fn check_not_before(post: &Post, url: &str, versions: &[&TopicEntry], findings: &mut Findings) {
    let has =
        |entry: &TopicEntry, url: &str| entry.topic.endpoints.iter().any(|endpoint| endpoint.target == url);
    let Some(first) = versions.iter().position(|entry| has(entry, url)) else { return };
    findings.check("RecallHolds", versions[first..].iter().any(|entry| has(entry, &post.target)), || {
        format!(
            "expected a broker that has confirmed the URL {url} to use no earlier one, but it sent {post:?}"
        )
    });
}

/// Records the receiver's answer, which the event's history must show.
pub(super) fn note_attempt(post: &Post, outcome: &PostOutcome, ledger: &mut Ledger) {
    let Some(status) = outcome.status() else { return };
    let field = |name| header(post, name).unwrap_or_default().to_owned();
    let attempt = field("Chronon-Attempt").parse().expect("a post has its attempt");
    ledger.answers.insert((field("Chronon-Topic"), field("Chronon-Message-Id"), attempt, status));
}

/// Checks that a broker which reports a pause after a 410 has paused the endpoint in all partitions.
pub(super) fn check_paused(
    topic: &str,
    endpoint: &str,
    (logs, ledger): (&Logs, &Ledger),
    findings: &mut Findings,
) {
    let versions = logs.all_versions(topic);
    let first = versions.first().expect("the topic of an endpoint has existed");
    // The report does not tell which topic of this name it means.
    if versions.iter().any(|entry| entry.topic.number != first.topic.number || entry.topic.is_going) {
        return;
    }
    let name = format!("{ENDPOINT_GROUP_PREFIX}{endpoint}");
    for place in logs.open_places(first) {
        let is_paused = ledger.acts_since(WorldTime::ZERO, place.id).any(|act| {
            matches!(&act.command, EventsCommand::PauseGroup { group, pauses: true, .. } if *group == name)
        });
        findings.check("GonePauses", is_paused, || {
            format!(
                "expected a 410 to pause {name} of {topic} everywhere, but partition {} goes on",
                place.id
            )
        });
    }
}

/// Returns the endpoint whose fixed URL a post has, unless that URL has had other settings, a gap or a restored topic.
pub(super) fn unchanged_endpoint<'a>(post: &Post, logs: &'a Logs) -> Option<&'a Endpoint> {
    let topic = header(post, "Chronon-Topic").filter(|topic| is_generated(topic))?;
    let with_url = |entry: &'a TopicEntry| {
        let endpoint = entry.topic.endpoints.iter().find(|endpoint| endpoint.target == post.target)?;
        Some((entry.topic.number, entry.token_base, endpoint))
    };
    let mut periods: Vec<_> = logs.all_versions(topic).into_iter().map(with_url).collect();
    periods.dedup();
    periods.retain(Option::is_some);
    match periods[..] {
        [Some((_, 0, endpoint))] => Some(endpoint),
        _ => None,
    }
}

fn is_sent_by(post: &Post, endpoint: &Endpoint, webhook: Option<&SendWebhook>) -> bool {
    let mut method = "POST";
    let mut signing = endpoint.secrets.signing.as_slice();
    let mut target = &endpoint.target;
    let mut custom =
        endpoint.secrets.headers.iter().find(|(name, _)| name == MIX_HEADER).map(|(_, value)| value.as_str());
    if endpoint.origin().is_some() {
        let Some(SendWebhook { webhook: call, terms, .. }) = webhook else { return false };
        if !terms.method.is_empty() {
            method = &terms.method;
        }
        if !terms.secret.is_empty() {
            signing = std::slice::from_ref(&terms.secret);
        }
        target = &call.url;
        let given =
            |name| call.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str());
        custom = given(MIX_HEADER).or(custom);
        if header(post, "traceparent") != given("traceparent") {
            return false;
        }
    }
    post.target == *target
        && post.method == method
        && post.may_be_unlisted == (endpoint.target == "origin:public")
        && post.secrets == signing
        && header(post, MIX_HEADER) == custom
}

fn describes(post: &Post, event: &NewEvent) -> bool {
    let meta = |key: &str| event.meta.iter().find(|pair| pair.0 == key).map(|(_, value)| value.as_str());
    header(post, "Chronon-Message-Id") == Some(&event.name.message_id)
        && header(post, "Chronon-Ordering-Key").unwrap_or_default() == event.ordering_key
        && header(post, "Chronon-Meta-color") == meta("color")
        && post.content_type == meta("content-type").unwrap_or("application/octet-stream")
}
