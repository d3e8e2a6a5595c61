//! Calls about endpoints: the webhooks and topics to which a topic's events are pushed.

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;
use chronon_db::catalog::Endpoint;
use chronon_db::model::EndpointSecrets;
use chronon_status::EndpointReport;

use super::consumers::{DEFAULT_ATTEMPTS, DEFAULT_BACKOFF_MAX};
use super::headers::Header;
use super::webhooks::Hosts;

/// Creates or changes an endpoint. A setting that is not given keeps its value or gets the default.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetEndpoint {
    pub topic: String,
    pub name: String,
    /// A URL, which the front end has checked, or `topic:NAME`. Empty means not given.
    pub target: String,
    pub concurrency: Option<u32>,
    pub timeout: Option<Nanos>,
    pub is_ordered: Option<bool>,
    pub attempts_max: Option<u32>,
    pub backoff: Option<Nanos>,
    pub backoff_max: Option<Nanos>,
    /// Empty means not given.
    pub secrets: Vec<String>,
    pub rate_per_s: Option<u32>,
    pub breaker_failures: Option<u32>,
    /// Replaces all custom headers. An empty list removes them.
    pub headers: Option<Vec<Header>>,
}

/// Like [`SetEndpoint`], for an endpoint that gets only some events. Its consumer group holds the filter and the start,
/// so they are fixed when the endpoint is created.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetFilteredEndpoint {
    pub endpoint: SetEndpoint,
    /// The pairs that an event's meta must have. Empty means not given.
    pub filter: Vec<(String, String)>,
    /// True to skip the events that wait for the topic's first consumer group.
    pub starts_at_latest: bool,
}

/// Removes an endpoint. Its consumer group stays.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RemoveEndpoint {
    pub topic: String,
    pub name: String,
}

/// Lists the endpoints of one topic, or of all.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListEndpoints {
    pub topic: Option<String>,
}

/// An endpoint and its circuit breaker. A front end must not show `endpoint.secrets`, which also
/// holds the values of headers.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EndpointState {
    pub topic: String,
    pub endpoint: Endpoint,
    /// The worst report among the nodes that post to it, with that node's id.
    pub breaker: Option<(u64, EndpointReport)>,
}

impl SetEndpoint {
    /// Returns the call that reproduces an endpoint.
    pub fn to(topic: String, endpoint: &Endpoint) -> Self {
        let EndpointSecrets { signing, headers } = endpoint.secrets.clone();
        Self {
            topic,
            name: endpoint.name.clone(),
            target: endpoint.target.clone(),
            concurrency: Some(endpoint.concurrency),
            timeout: Some(endpoint.timeout),
            is_ordered: Some(endpoint.is_ordered),
            attempts_max: Some(endpoint.attempts_max),
            backoff: Some(endpoint.rest),
            backoff_max: Some(endpoint.rest_max),
            secrets: signing,
            headers: Some(headers.iter().map(|(name, value)| Header::new(name, value)).collect()),
            rate_per_s: Some(endpoint.rate),
            breaker_failures: Some(endpoint.failures_max),
        }
    }

    /// Fills in the settings that are not given.
    pub(crate) fn resolve(&self, before: Option<&Endpoint>) -> Endpoint {
        let mut defaults = DEFAULT_ENDPOINT.clone();
        if Hosts::of_target(&self.target).is_some_and(Hosts::are_many) {
            // One dead host must not open the circuit for all others.
            defaults.failures_max = 0;
            defaults.concurrency = MANY_HOSTS_CONCURRENCY;
        }
        let before = before.unwrap_or(&defaults);
        let kept = Self::to(String::new(), before);
        let signing = if self.secrets.is_empty() { &kept.secrets } else { &self.secrets };
        let headers = self.headers.as_ref().or(kept.headers.as_ref()).into_iter().flatten();
        let secrets = EndpointSecrets {
            signing: signing.iter().map(|secret| padded(secret)).collect(),
            headers: headers.map(|header| (header.name.clone(), header.value.clone())).collect(),
        };
        Endpoint {
            name: self.name.clone(),
            target: self.target.clone(),
            concurrency: self.concurrency.unwrap_or(before.concurrency),
            timeout: self.timeout.unwrap_or(before.timeout),
            is_ordered: self.is_ordered.unwrap_or(before.is_ordered),
            attempts_max: self.attempts_max.unwrap_or(before.attempts_max),
            rest: self.backoff.unwrap_or(before.rest),
            rest_max: self.backoff_max.unwrap_or(before.rest_max),
            secrets,
            rate: self.rate_per_s.unwrap_or(before.rate),
            failures_max: self.breaker_failures.unwrap_or(before.failures_max),
        }
    }
}

/// Decodes a signing secret: base64, with an optional `whsec_` prefix and optional padding.
pub fn signing_key(secret: &str) -> Option<Vec<u8>> {
    SECRET_BASE64.decode(secret.strip_prefix("whsec_").unwrap_or(secret)).ok()
}

/// Adds the padding of a secret. Without it, a node of an earlier version would post unsigned requests.
fn padded(secret: &str) -> String {
    let length = secret.strip_prefix("whsec_").unwrap_or(secret).len();
    secret.to_owned() + &"=".repeat(length.next_multiple_of(4) - length)
}

const SECRET_BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

static DEFAULT_ENDPOINT: Endpoint = Endpoint {
    name: String::new(),
    target: String::new(),
    concurrency: 8,
    timeout: Nanos::from_secs(10),
    is_ordered: false,
    attempts_max: DEFAULT_ATTEMPTS,
    rest: Nanos::from_secs(1),
    rest_max: DEFAULT_BACKOFF_MAX,
    secrets: EndpointSecrets { signing: Vec::new(), headers: Vec::new() },
    rate: 0,
    failures_max: 5,
};
const MANY_HOSTS_CONCURRENCY: u32 = 128;

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::{SetEndpoint, signing_key};
    use crate::api::GroupRequest;

    #[test]
    fn the_retries_of_a_new_group_or_endpoint_end_after_three_days() {
        let group = GroupRequest::default().resolve(None);
        for options in [group, SetEndpoint::default().resolve(None).group_options()] {
            let doubled = |backoff: &u64| Some((2 * backoff).min(options.rest_max.as_nanos()));
            let backoffs = std::iter::successors(Some(options.rest.as_nanos()), doubled);
            let total: u64 = (1..options.attempts_max).zip(backoffs).map(|(_, backoff)| backoff).sum();
            assert_eq!(std::time::Duration::from_nanos(total).as_secs() / 3600, 73);
        }
    }

    #[test]
    fn a_secret_without_padding_is_stored_with_it() {
        for length in 24..=64 {
            let key = vec![7; length];
            let secret = format!("whsec_{}", STANDARD.encode(&key));
            let unpadded = secret.trim_end_matches('=').to_owned();
            assert_eq!(signing_key(&unpadded), Some(key));
            let call = SetEndpoint { secrets: vec![unpadded, secret.clone()], ..SetEndpoint::default() };
            assert_eq!(call.resolve(None).secrets.signing, [secret.clone(), secret]);
        }
    }
}
