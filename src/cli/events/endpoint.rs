//! `chronon endpoint`: manages webhook endpoints, to which the cluster posts a topic's events.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chronon_text::{format_span, shell_word};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::pairs::{self, pair};
use super::webhook::{HeaderArg, read_headers};
use super::{ServerArgs, block_on, connect, lists};
use crate::output::Answer;
use crate::output::{counted, table, warn};
use crate::times::{fixed_span, span_ms_or_unset};
use chronon_client::events::{Coverage, Events, EventsError};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::EndpointDefinition;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;
use chronon_wire::proto::ext::endpoint_breaker::State;
use chronon_wire::proto::ext::group_service_client::GroupServiceClient;
use chronon_wire::proto::ext::webhook_service_client::WebhookServiceClient;

/// Post a topic's events to a webhook URL, or forward them to another topic.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon endpoint set orders shop https://shop.example.com/hooks/orders\n\
    chronon endpoint list")]
pub(crate) struct EndpointArgs {
    #[command(subcommand)]
    verb: EndpointVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum EndpointVerb {
    /// Create or change an endpoint; omitted settings keep their values.
    #[command(after_help = "\
        chronon endpoint set orders shop https://shop.example.com/hooks/orders\n\
        # Change it: at most 50 posts a second, and 5 attempts for each event\n\
        chronon endpoint set orders shop --rate 50 --max-attempts 5\n\
        # Forward events to another topic\n\
        chronon endpoint set orders copy topic:audit")]
    Set {
        /// The topic.
        topic: String,
        /// The endpoint's name, unique within the topic.
        name: String,
        /// A URL, which the nodes' --webhooks setting must allow, or `topic:NAME`. Only a new endpoint
        /// needs it. For the endpoint `origin` of a tenant's webhooks, `origin:public` allows any public host, and
        /// `origin:listed` ends that.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        target: Option<String>,
        /// Post at most this many events at once, over all partitions [default: 8].
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        concurrency: u32,
        /// Treat a post as failed if the target does not answer within this time [default: 10s].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        post_timeout: Option<Duration>,
        /// Post events with the same ordering key one at a time, in order.
        #[arg(long)]
        ordered: bool,
        /// Dead-letter an event after this many attempts; 0 is unlimited [default: 85, which take three days].
        #[arg(long = "max-attempts", value_name = "N")]
        attempts: Option<u32>,
        /// The delay before the first retry; it doubles after each further failure [default: 1s].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        backoff: Option<Duration>,
        /// Post at most this many events per second, over all partitions; 0 is unlimited [default:
        /// unlimited].
        #[arg(long, value_name = "PER_SECOND")]
        rate: Option<u32>,
        /// Open the circuit breaker, which suspends posts for a while, after this many consecutive
        /// failures; 0 disables it [default: 5].
        #[arg(long, value_name = "FAILURES")]
        breaker: Option<u32>,
        /// Sign posts with this secret: `whsec_` followed by 24 to 64 bytes in base64. May be
        /// repeated, newest first. `chronon endpoint secret` generates one.
        #[arg(
            long = "secret",
            value_name = "SECRET",
            env = "CHRONON_SECRETS",
            hide_env_values = true,
            value_delimiter = ','
        )]
        secrets: Vec<String>,
        /// Send this header, as in 'Authorization: Bearer TOKEN'; may be repeated, and replaces all
        /// earlier headers. @FILE reads one from each line. No command shows the values again.
        #[arg(long = "header", value_name = "HEADER")]
        headers: Vec<HeaderArg>,
        /// Remove all custom headers.
        #[arg(long, conflicts_with = "headers")]
        no_headers: bool,
        /// Post only the events whose metadata has this pair; may be repeated. It is fixed once the endpoint exists.
        #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
        filter: Vec<(String, String)>,
        /// For a topic's first endpoint: skip the events that wait, and start with those that become ready from now on.
        #[arg(long)]
        latest: bool,
    },
    /// Remove an endpoint; unposted events stay in its consumer group, `endpoint:NAME`.
    #[command(after_help = "chronon endpoint remove orders shop")]
    Remove {
        /// The topic.
        topic: String,
        /// The endpoint's name, unique within the topic.
        name: String,
    },
    /// Stop an endpoint's posts; its events wait until it is resumed.
    #[command(after_help = "chronon endpoint pause orders shop")]
    Pause(EndpointName),
    /// Resume an endpoint that was paused by `endpoint pause` or by its target's HTTP 410.
    #[command(after_help = "chronon endpoint resume orders shop")]
    Resume(EndpointName),
    /// List all endpoints, or those of one topic.
    #[command(after_help = "chronon endpoint list orders")]
    List {
        /// List only those of this topic.
        topic: Option<String>,
    },
    /// Generate a signing secret for `endpoint set --secret`; needs no node.
    #[command(after_help = "chronon endpoint secret")]
    Secret,
}

/// The topic and name that identify an endpoint.
#[derive(Args, Debug)]
struct EndpointName {
    /// The topic.
    topic: String,
    /// The endpoint's name.
    name: String,
}

pub(crate) fn endpoint(args: &EndpointArgs) -> anyhow::Result<Answer> {
    block_on(async {
        let events = connect(&args.server);
        match &args.verb {
            EndpointVerb::Secret => secret(),
            EndpointVerb::Set {
                topic,
                name,
                target,
                concurrency,
                post_timeout,
                ordered,
                attempts,
                backoff,
                rate,
                breaker,
                secrets,
                headers,
                no_headers,
                filter,
                latest,
            } => {
                let headers =
                    (*no_headers || !headers.is_empty()).then(|| read_headers(headers)).transpose()?;
                let endpoint = ext::Endpoint {
                    topic: topic.clone(),
                    name: name.clone(),
                    target: target.clone().unwrap_or_default(),
                    concurrency: *concurrency,
                    timeout_ms: span_ms_or_unset("--post-timeout", *post_timeout)?,
                    ordered: ordered.then_some(true),
                    attempts_max: attempts.unwrap_or_default(),
                    backoff_ms: span_ms_or_unset("--backoff", *backoff)?,
                    backoff_max_ms: 0,
                    rate_per_s: *rate,
                    breaker_failures: *breaker,
                    breaker: None,
                    forbidden: false,
                };
                let request = ext::SetEndpointRequest { endpoint: Some(endpoint), secrets: secrets.clone() };
                let definition = EndpointDefinition {
                    endpoint: Some(request),
                    headers: headers.map(|headers| ext::HttpHeaders { headers }),
                    filter: pairs::filter(filter)?,
                    latest: *latest,
                    no_attempt_limit: *attempts == Some(0),
                };
                let events = events.await?;
                let set = set(&events, definition).await.map_err(with_secret_hint)?;
                warn_if_forbidden(&set);
                if paused_groups(&events, topic).await.is_some_and(|paused| is_paused(&set, &paused)) {
                    warn_of_pause(&set);
                }
                let text = format!("events of {topic} are posted to {} as endpoint {name}", set.target);
                Ok(Answer::line(text, row(&set)))
            }
            EndpointVerb::Remove { topic, name } => {
                let request = ext::RemoveEndpointRequest { topic: topic.clone(), name: name.clone() };
                events.await?.call(request, rpc!(EffectServiceClient::remove_endpoint)).await?;
                let text = format!("events of {topic} are no longer posted to endpoint {name}");
                Ok(Answer::line(text, json!({ "topic": topic, "name": name })))
            }
            EndpointVerb::Pause(of) => set_paused(&events.await?, of, true).await,
            EndpointVerb::Resume(of) => set_paused(&events.await?, of, false).await,
            EndpointVerb::List { topic } => list(&events.await?, topic.as_deref().unwrap_or_default()).await,
        }
    })
}

async fn set(events: &Events, request: EndpointDefinition) -> Result<ext::Endpoint, EventsError> {
    Ok(events.call(request, rpc!(WebhookServiceClient::set_endpoint)).await?.endpoint.unwrap_or_default())
}

async fn set_paused(events: &Events, of: &EndpointName, pauses: bool) -> anyhow::Result<Answer> {
    let EndpointName { topic, name } = of;
    // A removed endpoint leaves its consumer group behind, so the group alone proves nothing.
    anyhow::ensure!(
        endpoints(events, topic).await?.iter().any(|(known, _)| (&known.topic, &known.name) == (topic, name)),
        EventsError::NotFound {
            why: format!("topic {topic} has no endpoint {name}; `chronon endpoint list` shows the endpoints")
        }
    );
    let request = ext::GroupRequest { topic: topic.clone(), consumer_group: group_of(name) };
    let ask = |channel, request| async move {
        let mut groups = GroupServiceClient::new(channel);
        if pauses { groups.pause_group(request).await } else { groups.resume_group(request).await }
    };
    let paused = events.call(request, ask).await?.paused;
    let state = if paused { "is paused, and its events wait" } else { "is resumed" };
    let json = json!({ "topic": topic, "name": name, "paused": paused });
    Ok(Answer::line(format!("endpoint {name} of {topic} {state}"), json))
}

/// Lists the endpoints of a topic, or of all topics if `topic` is empty.
async fn list(events: &Events, topic: &str) -> anyhow::Result<Answer> {
    let endpoints = endpoints(events, topic).await?;
    let paused = if endpoints.is_empty() { None } else { paused_groups(events, topic).await };
    let header =
        ["topic", "endpoint", "target", "concurrency", "rate/s", "attempts", "breaker", "headers", "paused"];
    let mut lines = Vec::new();
    let mut rows = Vec::new();
    for (endpoint, header_names) in &endpoints {
        warn_if_forbidden(endpoint);
        let is_paused = paused.as_ref().map(|paused| is_paused(endpoint, paused));
        if is_paused == Some(true) {
            warn_of_pause(endpoint);
        }
        let rate = match endpoint.rate_per_s() {
            0 => "-".to_owned(),
            rate => rate.to_string(),
        };
        lines.push([
            endpoint.topic.clone(),
            endpoint.name.clone(),
            endpoint.target.clone(),
            endpoint.concurrency.to_string(),
            rate,
            endpoint.attempts_max.to_string(),
            breaker(endpoint),
            if header_names.is_empty() { "-".to_owned() } else { header_names.join(",") },
            is_paused.map_or("unknown", |is_paused| if is_paused { "yes" } else { "no" }).to_owned(),
        ]);
        let mut row = row(endpoint);
        row["paused"] = json!(is_paused);
        row["headers"] = json!(header_names);
        row["remedy"] = json!((is_paused == Some(true)).then(|| resume_command(endpoint)));
        rows.push(row);
    }
    Ok(Answer { text: table(header, lines), json: rows.into() })
}

/// Returns each endpoint with the names of its headers.
async fn endpoints(events: &Events, topic: &str) -> anyhow::Result<Vec<(ext::Endpoint, Vec<String>)>> {
    let details = lists::endpoint_details(events, topic).await?;
    Ok(details.into_iter().map(|detail| (detail.endpoint.unwrap_or_default(), detail.header_names)).collect())
}

/// Returns the topics and names of the paused consumer groups. Only the partitions know them, and
/// endpoints can be listed while one is down, so a failure is a warning.
async fn paused_groups(events: &Events, topic: &str) -> Option<BTreeSet<(String, String)>> {
    let listed = lists::groups(&events.with_coverage(Coverage::Whole), topic).await;
    let listed =
        listed.inspect_err(|error| warn(format_args!("cannot tell which endpoints are paused: {error}")));
    let paused = listed.ok()?.into_iter().filter(|group| group.paused);
    Some(paused.map(|group| (group.topic, group.consumer_group)).collect())
}

fn is_paused(endpoint: &ext::Endpoint, paused: &BTreeSet<(String, String)>) -> bool {
    paused.contains(&(endpoint.topic.clone(), group_of(&endpoint.name)))
}

fn group_of(endpoint: &str) -> String {
    format!("endpoint:{endpoint}")
}

fn warn_of_pause(endpoint: &ext::Endpoint) {
    warn(format_args!(
        "endpoint {} is paused, by an operator or because its target answered 410 Gone, and its events \
         wait: run `{}` once the target is ready",
        endpoint.name,
        resume_command(endpoint)
    ));
}

fn resume_command(ext::Endpoint { topic, name, .. }: &ext::Endpoint) -> String {
    format!("chronon endpoint resume {} {}", shell_word(topic), shell_word(name))
}

fn secret() -> anyhow::Result<Answer> {
    let mut key = [0; SECRET_BYTES];
    getrandom::fill(&mut key).map_err(EventsError::Entropy)?;
    let secret = format!("whsec_{}", BASE64_STANDARD.encode(key));
    Ok(Answer::line(&secret, json!({ "secret": secret })))
}

fn with_secret_hint(error: EventsError) -> anyhow::Error {
    match &error {
        EventsError::Refused { why } if why.contains("`whsec_`") => {
            anyhow::anyhow!("{why}; `chronon endpoint secret` makes one")
        }
        _ => error.into(),
    }
}

fn warn_if_forbidden(ext::Endpoint { forbidden, name, target, .. }: &ext::Endpoint) {
    if *forbidden {
        warn(format_args!(
            "the nodes are not allowed to post to {target}, so the posts of endpoint {name} will fail: add it to their `webhooks` setting (`serve --webhooks`)"
        ));
    }
}

fn row(endpoint: &ext::Endpoint) -> Value {
    json!({
        "topic": endpoint.topic, "name": endpoint.name, "target": endpoint.target, "forbidden": endpoint.forbidden,
        "concurrency": endpoint.concurrency, "timeout_ms": endpoint.timeout_ms, "ordered": endpoint.ordered,
        "attempts_max": endpoint.attempts_max, "max_attempts": endpoint.attempts_max,
        "backoff_ms": endpoint.backoff_ms,
        "rate_per_s": endpoint.rate_per_s, "breaker_failures": endpoint.breaker_failures,
        "breaker": endpoint.breaker.as_ref().map(|breaker| json!({
            "state": breaker.state().as_str_name().to_lowercase(), "node": breaker.node,
            "failures": breaker.failures, "open_ms": breaker.open_ms,
        })),
    })
}

/// Describes the circuit breaker, as reported by the node where it is in the worst state.
fn breaker(endpoint: &ext::Endpoint) -> String {
    let Some(breaker) = &endpoint.breaker else { return "-".to_owned() };
    match breaker.state() {
        State::Unknown => "unknown".to_owned(),
        State::Closed => "closed".to_owned(),
        State::HalfOpen => format!("half-open after {}", counted(breaker.failures, "failure")),
        State::Open => {
            let rest = Duration::from_secs(breaker.open_ms.div_ceil(1000));
            format!("open for {} after {}", format_span(rest), counted(breaker.failures, "failure"))
        }
    }
}

/// The length of a generated secret. Standard Webhooks allows 24 to 64 bytes.
const SECRET_BYTES: usize = 32;
