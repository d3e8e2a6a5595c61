//! `chronon endpoint`: manages webhook endpoints, to which the cluster posts a topic's events.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chronon_text::format_span;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Subcommand};
use comfy_table::Table;
use serde_json::{Value, json};

use super::{ServerArgs, block_on, connect};
use crate::Answer;
use crate::output::{cells, warn};
use crate::times::{fixed_span, span_ms_or_unset};
use chronon_client::events::EventsError;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;
use chronon_wire::proto::ext::endpoint_breaker::State;

/// Post a topic's events to a webhook URL, or forward them to another topic.
#[derive(Args, Debug)]
pub(crate) struct EndpointArgs {
    #[command(subcommand)]
    verb: EndpointVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum EndpointVerb {
    /// Create or change an endpoint; omitted settings keep their values.
    Set {
        topic: String,
        name: String,
        /// A URL, which the nodes' --webhooks setting must allow, or `topic:NAME`.
        target: String,
        /// Post at most this many events of a partition at once [default: 8].
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        concurrency: u32,
        /// Treat a post as failed if the target does not answer within this time [default: 10s].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        timeout: Option<Duration>,
        /// Post events with the same ordering key one at a time, in order.
        #[arg(long)]
        ordered: bool,
        /// Dead-letter an event after this many attempts [default: 20].
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        attempts: u32,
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
    },
    /// Remove an endpoint; unposted events stay in its consumer group, `endpoint:NAME`.
    Remove { topic: String, name: String },
    /// List all endpoints, or those of one topic.
    List { topic: Option<String> },
    /// Generate a signing secret for `endpoint set --secret`; needs no node.
    Secret,
}

impl EndpointArgs {
    /// Resolves the two meanings of `--timeout` on `endpoint set`.
    ///
    /// The flag has always set the post timeout there. clap shares a global argument's value
    /// between all levels, so the flag must be removed from the connection timeout, and the default
    /// and variable of the connection timeout from the post timeout.
    pub(crate) fn forget_inherited_timeout(&mut self, matches: &ArgMatches) {
        let set = std::iter::successors(Some(matches), |matches| Some(matches.subcommand()?.1)).last();
        if let EndpointVerb::Set { timeout, .. } = &mut self.verb
            && set.and_then(|set| set.value_source("timeout")) != Some(ValueSource::CommandLine)
        {
            *timeout = None;
        }
    }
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
                timeout,
                ordered,
                attempts,
                backoff,
                rate,
                breaker,
                secrets,
            } => {
                let endpoint = ext::Endpoint {
                    topic: topic.clone(),
                    name: name.clone(),
                    target: target.clone(),
                    concurrency: *concurrency,
                    timeout_ms: span_ms_or_unset("--timeout", *timeout)?,
                    ordered: ordered.then_some(true),
                    attempts_max: *attempts,
                    backoff_ms: span_ms_or_unset("--backoff", *backoff)?,
                    backoff_max_ms: 0,
                    rate_per_s: *rate,
                    breaker_failures: *breaker,
                    breaker: None,
                    forbidden: false,
                };
                let request = ext::SetEndpointRequest { endpoint: Some(endpoint), secrets: secrets.clone() };
                let set = events
                    .await?
                    .call(request, |channel, request| async move {
                        EffectServiceClient::new(channel).set_endpoint(request).await
                    })
                    .await
                    .map_err(with_secret_hint)?;
                warn_if_forbidden(&set);
                let text = format!("events of {topic} are posted to {} as endpoint {name}", set.target);
                Ok(Answer::line(text, row(&set)))
            }
            EndpointVerb::Remove { topic, name } => {
                let request = ext::RemoveEndpointRequest { topic: topic.clone(), name: name.clone() };
                events
                    .await?
                    .call(request, |channel, request| async move {
                        EffectServiceClient::new(channel).remove_endpoint(request).await
                    })
                    .await?;
                let text = format!("events of {topic} are posted to endpoint {name} no more");
                Ok(Answer::line(text, json!({ "topic": topic, "name": name })))
            }
            EndpointVerb::List { topic } => {
                let request = ext::ListEndpointsRequest { topic: topic.clone().unwrap_or_default() };
                let endpoints = events
                    .await?
                    .call(request, |channel, request| async move {
                        EffectServiceClient::new(channel)
                            .max_decoding_message_size(super::ANSWER_BYTES_MAX)
                            .list_endpoints(request)
                            .await
                    })
                    .await?
                    .endpoints;
                let mut table = Table::new();
                table.set_header([
                    "topic", "endpoint", "target", "at once", "a second", "attempts", "breaker",
                ]);
                for endpoint in &endpoints {
                    warn_if_forbidden(endpoint);
                    let (concurrency, attempts) =
                        (endpoint.concurrency.to_string(), endpoint.attempts_max.to_string());
                    let rate = match endpoint.rate_per_s() {
                        0 => "-".to_owned(),
                        rate => rate.to_string(),
                    };
                    let ext::Endpoint { topic, name, target, .. } = endpoint;
                    let breaker = breaker(endpoint);
                    table.add_row(cells([topic, name, target, &concurrency, &rate, &attempts, &breaker]));
                }
                let json = endpoints.iter().map(row).collect();
                Ok(Answer { text: table.to_string(), json })
            }
        }
    })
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
            "posts of endpoint {name} fail until the nodes may post to {target}: add it to their key `webhooks` (`serve --webhooks`)"
        ));
    }
}

fn row(endpoint: &ext::Endpoint) -> Value {
    json!({
        "topic": endpoint.topic, "name": endpoint.name, "target": endpoint.target, "forbidden": endpoint.forbidden,
        "concurrency": endpoint.concurrency, "timeout_ms": endpoint.timeout_ms, "ordered": endpoint.ordered,
        "attempts_max": endpoint.attempts_max, "backoff_ms": endpoint.backoff_ms,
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
        State::HalfOpen => format!("half-open after {} failures", breaker.failures),
        State::Open => {
            let rest = Duration::from_secs(breaker.open_ms.div_ceil(1000));
            format!("open for {} after {} failures", format_span(rest), breaker.failures)
        }
    }
}

/// The length of a generated secret. Standard Webhooks allows 24 to 64 bytes.
const SECRET_BYTES: usize = 32;
