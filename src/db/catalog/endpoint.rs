//! Endpoints: webhooks and other topics to which a topic's events are pushed.
//!
//! Every endpoint receives every event of its topic. It is implemented as a consumer group whose
//! members are nodes.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::catalog::CatalogError;
use crate::events::{GroupOptions, Mode, Start};
use crate::model::{EndpointSecrets, Feature};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::kernel::Schema;
use chronon_core::types::{Nanos, u64_of};

/// An endpoint of a topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Endpoint {
    /// Its name, unique within the topic.
    pub name: String,
    /// A URL, or `topic:NAME`.
    pub target: String,
    /// The maximum number of concurrent requests for each partition.
    pub concurrency: u32,
    /// A request fails unless it is answered within this time.
    pub timeout: Nanos,
    /// True to post events with the same ordering key one at a time, in order.
    pub is_ordered: bool,
    /// The number of attempts before an event is dead-lettered. 0 means no limit.
    pub attempts_max: u32,
    /// The backoff after the first failure. It doubles after each further failure.
    pub rest: Nanos,
    /// The maximum backoff.
    pub rest_max: Nanos,
    /// Its signing secrets and custom headers.
    pub secrets: EndpointSecrets,
    /// The maximum number of events per second over all partitions; 0 means no limit. Each node
    /// enforces it for its own requests.
    pub rate: u32,
    /// The circuit breaker opens after this many consecutive failures. 0 disables it.
    pub failures_max: u32,
}

impl Endpoint {
    /// Returns the target topic, if the target is a topic.
    pub fn topic(&self) -> Option<&str> {
        self.target.strip_prefix(TOPIC_SCHEME)
    }

    /// Returns the origin, such as `https://example.com:443`, if each event names its own URL there.
    pub fn origin(&self) -> Option<&str> {
        self.target.strip_prefix(ORIGIN_SCHEME)
    }

    /// Returns the name of the endpoint's consumer group.
    pub fn group(&self) -> String {
        format!("{ENDPOINT_GROUP_PREFIX}{}", self.name)
    }

    /// Returns the options of the endpoint's consumer group. With a topic as target, the group has
    /// no attempt limit: only the forwarder dead-letters, because only it knows whether the event
    /// may have arrived.
    pub fn group_options(&self) -> GroupOptions {
        GroupOptions {
            mode: if self.is_ordered { Mode::Ordered } else { Mode::Shared },
            // Calls that create such an endpoint race with those that publish for it.
            start: if self.origin().is_some() { Start::Earliest } else { Start::Latest },
            ack_timeout: Nanos::from_nanos(self.timeout.as_nanos().saturating_add(SETTLE_MARGIN.as_nanos())),
            attempts_max: if self.topic().is_some() { 0 } else { self.attempts_max },
            rest: self.rest,
            rest_max: self.rest_max,
            filter: Vec::new(),
        }
    }

    /// Checks that the catalog would add the endpoint to a topic that has these others.
    ///
    /// # Errors
    /// [`CatalogError::BadEndpoint`] or [`CatalogError::TooManyEndpoints`].
    pub fn check_addition(&self, others: &[Self]) -> Result<(), CatalogError> {
        super::set_endpoint(&mut others.to_vec(), self.clone(), Feature::NEWEST.first_schema())
    }

    /// Validates the endpoint.
    ///
    /// # Errors
    /// [`CatalogError::BadEndpoint`].
    pub(super) fn check(&self, schema: Schema) -> Result<(), CatalogError> {
        let refuse = |why: String| Err(CatalogError::BadEndpoint(why));
        let EndpointSecrets { signing, headers } = self.secrets_under(schema);
        let header_bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        if headers.len() > HEADERS_MAX || header_bytes > HEADERS_BYTES_MAX {
            return refuse(format!(
                "it has at most {HEADERS_MAX} headers of {HEADERS_BYTES_MAX} bytes in all"
            ));
        }
        if self.name.is_empty() || u64_of(self.name.len()) > NAME_BYTES_MAX {
            return refuse(format!("its name must have 1 to {NAME_BYTES_MAX} bytes"));
        }
        if self.target.is_empty() || u64_of(self.target.len()) > TARGET_BYTES_MAX {
            return refuse(format!("its target must have 1 to {TARGET_BYTES_MAX} bytes"));
        }
        if !(1..=CONCURRENCY_MAX).contains(&self.concurrency) {
            return refuse(format!("its concurrency must be 1 to {CONCURRENCY_MAX}"));
        }
        if !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&self.timeout) {
            return refuse("its timeout must be 100 ms to 10 minutes".to_string());
        }
        if self.rate > RATE_MAX {
            return refuse(format!("its rate must be 1 to {RATE_MAX} events a second, or 0 for no bound"));
        }
        if self.failures_max > FAILURES_MAX {
            return refuse(format!(
                "it is left alone after 1 to {FAILURES_MAX} failures in a row, or never for 0"
            ));
        }
        if u64_of(signing.len()) > SECRETS_MAX {
            return refuse(format!("it has {SECRETS_MAX} secrets at most"));
        }
        if signing.iter().any(|secret| secret.is_empty() || u64_of(secret.len()) > SECRET_BYTES_MAX) {
            return refuse(format!("a secret must have 1 to {SECRET_BYTES_MAX} bytes"));
        }
        Ok(())
    }

    /// Checks that a change to `other` keeps the ordering mode and the kind of target, URL or
    /// topic.
    ///
    /// # Errors
    /// [`CatalogError::EndpointStays`].
    pub(super) fn check_change(&self, other: &Self) -> Result<(), CatalogError> {
        if self.is_ordered == other.is_ordered && self.topic().is_some() == other.topic().is_some() {
            return Ok(());
        }
        Err(CatalogError::EndpointStays(self.name.clone()))
    }
}

/// The prefix of a target that is a topic.
pub const TOPIC_SCHEME: &str = "topic:";
/// The prefix of a target that is an origin, within which each event names its own URL.
pub const ORIGIN_SCHEME: &str = "origin:";
/// The maximum number of custom headers of a request.
pub const HEADERS_MAX: usize = 16;
/// The maximum size of their names and values together, in bytes.
pub const HEADERS_BYTES_MAX: usize = 8 << 10;
/// The name prefix of an endpoint's consumer group.
pub const ENDPOINT_GROUP_PREFIX: &str = crate::model::ENDPOINT_GROUP_PREFIX;
/// The maximum number of endpoints of a topic.
pub(super) const ENDPOINTS_MAX: u64 = 16;
const NAME_BYTES_MAX: u64 = 64;
const TARGET_BYTES_MAX: u64 = 2048;
const CONCURRENCY_MAX: u32 = 1000;
const TIMEOUT_MIN: Nanos = Nanos::from_millis(100);
const TIMEOUT_MAX: Nanos = Nanos::from_secs(600);
const RATE_MAX: u32 = 1_000_000;
const FAILURES_MAX: u32 = 1000;
const SECRETS_MAX: u64 = 4;
const SECRET_BYTES_MAX: u64 = 128;
/// The time that the ack timeout allows, beyond the request timeout, for settling a delivery.
const SETTLE_MARGIN: Nanos = Nanos::from_secs(15);
