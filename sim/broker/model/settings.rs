//! Requires a cause for each change of the catalog: a call that has asked for exactly the new value.
//!
//! A change that puts back an old value has no such call, so this also finds lost updates.

use chronon_broker::api::{AlterTopic, BackupRecord, KeySource, Request, SetEndpoint, WEBHOOK_ENDPOINT};
use chronon_core::types::Nanos;
use chronon_db::catalog::access::{AccessState, SavedAccess};
use chronon_db::catalog::{Endpoint, PARTITIONS_MAX, TopicEntry};
use chronon_db::events::{Mode, TopicConfig};
use chronon_db::model::Retention;

use super::super::history::Findings;
use super::super::names::{MIX_PREFIX, hook_topic, is_modelled};
use super::chores::modelled_topics;
use super::intents::{Intents, restores};
use super::logs::Catalog;
use super::window::Window;
use crate::time::SECOND;

/// The check of one entry of the catalog.
pub(super) struct Change<'a> {
    pub intents: &'a Intents,
    pub findings: &'a mut Findings,
    pub before: &'a Catalog,
    pub after: &'a Catalog,
    /// The partitions of a topic whose call names no number.
    pub default_count: u32,
}

/// A field of a topic's configuration: its name, its value, and the value that a call gives it.
type Limit = (&'static str, fn(&TopicConfig) -> Option<u64>, fn(&AlterTopic) -> Option<Option<u64>>);
/// A field of an endpoint: the default that the manual states, its value, and that of a call.
type Setting = (u64, fn(&Endpoint) -> u64, fn(&SetEndpoint) -> Option<u64>);

impl Change<'_> {
    pub(super) fn check(&mut self) {
        for (name, after) in self.after.topics.iter().filter(|(name, _)| is_modelled(name)) {
            match self.before.topics.get(name).filter(|before| before.topic.number == after.topic.number) {
                Some(before) if before == after => {}
                Some(before) => self.check_topic(before, after),
                None => self.check_creation(after),
            }
        }
        for (name, before) in self.before.topics.iter().filter(|(name, _)| is_modelled(name)) {
            if !self.after.topics.contains_key(name) {
                self.require(before.topic.is_going, || format!("topic {name} has vanished"));
            }
        }
        if self.before.access.revision() != self.after.access.revision() {
            self.check_access(&self.before.access, &self.after.access);
        }
    }

    fn check_creation(&mut self, entry: &TopicEntry) {
        let config = TopicConfig { revision: 0, ..entry.topic.config.clone() };
        // A later command of the same entry may have changed the new topic.
        let is_batch = self.after.is_batch;
        let has_count = |count: u32| {
            entry.topic.partitions == if count == 0 { self.default_count } else { count } || is_batch
        };
        let is_caused = self.intents.any(|request| match request {
            Request::CreateTopic(call) if call.topic == entry.name => {
                has_count(call.partitions)
                    && call.dedicated.is_some() == entry.layout.dedicated.is_some()
                    && (call.config == config || is_batch)
            }
            Request::CreateLog(call) if call.topic == entry.name && !call.validates_only => {
                let is_stored = |(key, value): &(String, Option<String>)| {
                    entry.layout.settings.get(key) == value.as_ref() || is_batch
                };
                // Otherwise native consumers would remove records that Kafka's have yet to read.
                let is_log = config.retention == Retention::Log || is_batch;
                has_count(call.partitions.unwrap_or(0)) && call.settings.iter().all(is_stored) && is_log
            }
            Request::Restore(call) => call.records.iter().any(|record| {
                // A cluster that cannot found groups restores a dedicated topic into shared ones.
                matches!(record, BackupRecord::Topic { topic, dedicated, .. }
                    if *topic == entry.name && entry.layout.dedicated.is_none_or(|used| Some(used) == *dedicated))
            }),
            Request::ScheduleWebhook(call) => entry.name == hook_topic(&call.url),
            _ => false,
        });
        self.require(is_caused, || format!("the catalog has created {entry:?}"));
        if entry.restore.is_some() {
            self.findings.check("RestoreContinues", entry.token_base > OPS_MAX, || {
                format!(
                    "expected the fencing tokens of a restored topic to exceed every op, but it is {entry:?}"
                )
            });
        }
    }

    fn check_topic(&mut self, before: &TopicEntry, after: &TopicEntry) {
        let name = &after.name;
        if after.topic.is_going {
            let is_caused = before.topic.is_going
                || self
                    .intents
                    .any(|request| matches!(request, Request::DeleteTopic(call) if call.topic == *name));
            return self.require(is_caused, || format!("topic {name} is being deleted"));
        }
        self.check_config(&before.topic.config, after);
        self.check_splits(before, after);
        self.check_log_settings(before, after);
        for endpoint in &after.topic.endpoints {
            let former = before.topic.endpoints.iter().find(|former| former.name == endpoint.name);
            if former != Some(endpoint) {
                self.check_endpoint(name, former, endpoint);
            }
        }
        for former in &before.topic.endpoints {
            let is_removal = |request: &Request| matches!(request, Request::RemoveEndpoint(call) if call.topic == *name && call.name == former.name);
            if after.topic.endpoints.iter().all(|endpoint| endpoint.name != former.name) {
                // A call takes its new endpoint back if another has made the consumer group with the other ordering.
                let is_creation = |request: &Request| matches!(request, Request::SetEndpoint(call) if call.topic == *name && call.name == former.name && !call.target.is_empty() && call.is_ordered.unwrap_or_default() == former.is_ordered);
                let is_caused = self.intents.any(is_removal) || self.intents.any(is_creation);
                self.require(is_caused, || format!("topic {name} has lost its endpoint {}", former.name));
            }
        }
    }

    fn check_config(&mut self, before: &TopicConfig, entry: &TopicEntry) {
        let topic = entry.name.as_str();
        let after = &entry.topic.config;
        for (field, stored, given) in LIMITS {
            if stored(before) == stored(after) {
                continue;
            }
            let is_caused = self.intents.any(|request| match request {
                Request::AlterTopic(call) => call.topic == topic && given(call) == Some(stored(after)),
                // A restore lifts these for a step that would exceed them, and puts back what it has read.
                Request::Restore(call) => restores(call, topic) && ADMISSION_FIELDS.contains(&field),
                Request::ConfigureLog(call) => {
                    // A later command of the same entry may have changed the settings again.
                    let is_derived =
                        follows_log_settings(entry, field).is_some_and(|fits| fits || self.after.is_batch);
                    call.topic == topic && !call.validates_only && is_derived
                }
                _ => false,
            });
            self.require(is_caused, || {
                format!(
                    "{field} of topic {topic} has changed from {:?} to {:?}",
                    stored(before),
                    stored(after)
                )
            });
        }
        if before.is_paused != after.is_paused {
            let is_caused = self.intents.any(|request| {
                matches!(request, Request::PauseTopic(call) if call.topic == topic && call.pauses == after.is_paused)
            });
            self.require(is_caused, || format!("the pause of topic {topic} has become {}", after.is_paused));
        }
    }

    fn check_splits(&mut self, before: &TopicEntry, after: &TopicEntry) {
        let known_count = before.layout.splits.len() + before.layout.pending.len();
        for split in after.layout.splits.iter().chain(&after.layout.pending).skip(known_count) {
            let is_parent = |id: &i32| id.unsigned_abs() % PARTITIONS_MAX == split.parent;
            let is_caused = self.intents.any(|request| match request {
                Request::SplitTopic(call) if call.topic == after.name => {
                    call.moves_keys == split.half.moves_keys
                        && (call.partition_ids.is_empty() || call.partition_ids.iter().any(is_parent))
                }
                Request::GrowLog(call) if call.topic == after.name && !call.validates_only => {
                    !split.half.moves_keys && split.child < call.partitions
                }
                _ => false,
            });
            self.require(is_caused, || format!("topic {} has begun {split:?}", after.name));
        }
    }

    fn check_log_settings(&mut self, before: &TopicEntry, after: &TopicEntry) {
        // A call stores the retention that `AlterTopic` has set, too.
        let keys = before.layout.settings.keys().chain(after.layout.settings.keys());
        for key in keys.filter(|key| !key.starts_with("retention.")) {
            let value = after.layout.settings.get(key);
            if before.layout.settings.get(key) == value {
                continue;
            }
            let is_caused = self.intents.any(|request| {
                let Request::ConfigureLog(call) = request else { return false };
                let given = call.settings.iter().rfind(|(given_key, _)| given_key == key);
                let is_asked =
                    given.map_or(call.replaces && value.is_none(), |(_, given)| given.as_ref() == value);
                call.topic == after.name && !call.validates_only && is_asked
            });
            self.require(is_caused, || format!("{key} of topic {} has become {value:?}", after.name));
        }
    }

    fn check_endpoint(&mut self, topic: &str, before: Option<&Endpoint>, after: &Endpoint) {
        // The endpoint may have been removed and created again within one entry.
        let bases = if self.after.is_batch { vec![before, None] } else { vec![before] };
        let is_caused = self.intents.any(|request| match request {
            Request::SetEndpoint(call) if call.topic == topic && call.name == after.name => {
                has_endpoint_settings(after, call)
                    && bases.iter().any(|base| keeps_the_rest(*base, after, call))
            }
            Request::ScheduleWebhook(call) => {
                topic == hook_topic(&call.url) && after.name == WEBHOOK_ENDPOINT
            }
            _ => false,
        });
        self.require(is_caused, || {
            format!("an endpoint of {topic} has changed from {before:?} to {after:?}")
        });
    }

    fn check_access(&mut self, before: &AccessState, after: &AccessState) {
        // Anyone could have made the administrators that exist when access control is turned on.
        // One entry may also turn it off and on.
        let is_batch = self.after.is_batch;
        let is_turned_on = (!before.is_enabled() && after.is_enabled())
            || (is_batch && self.intents.any(|request| matches!(request, Request::EnableAccess(_))));
        let is_dismissed = |name: &String| {
            is_turned_on && (is_batch || before.identities().get(name).is_some_and(|known| known.is_admin))
        };
        let names = before.identities().iter().chain(after.identities().iter()).map(|(name, _)| name);
        for name in names.filter(|name| name.starts_with(MIX_PREFIX)) {
            let identity = after.identities().get(name);
            if before.identities().get(name) == identity || (identity.is_none() && is_dismissed(name)) {
                continue;
            }
            let is_caused = self.intents.any(|request| match request {
                Request::SetIdentity(call) => call.name == *name && Some(&call.identity) == identity,
                Request::CreateToken(call) => {
                    call.name == *name && identity.is_some() && call.identity.as_ref() == identity
                }
                Request::DeleteIdentity(call) => call.name == *name && identity.is_none(),
                _ => false,
            });
            // A restore only adds.
            let is_restored = (!before.identities().contains_key(name) || self.after.is_batch)
                && self.intents.restores_access(|part| {
                    matches!(part, SavedAccess::Identity { name: saved_name, identity: saved, .. }
                        if saved_name == name && Some(saved) == identity)
                });
            self.require(is_caused || is_restored, || format!("identity {name} has become {identity:?}"));
        }
        for (id, token) in before.tokens().iter().filter(|(id, _)| !after.tokens().contains_key(id)) {
            let is_caused = !token.identity.starts_with(MIX_PREFIX)
                || is_dismissed(&token.identity)
                || self.intents.any(|request| match request {
                    Request::RevokeToken(call) => call.id == *id,
                    Request::DeleteIdentity(call) => call.name == token.identity,
                    _ => false,
                });
            self.require(is_caused, || format!("a token of {} has vanished", token.identity));
        }
        if before.is_enabled() && !after.is_enabled() {
            let is_caused = self.intents.any(|request| matches!(request, Request::DisableAccess(_)));
            self.require(is_caused, || "access control has been turned off".to_owned());
        }
        if before.jwt_issuer() != after.jwt_issuer() {
            let may_apply = |source: &KeySource| match source {
                KeySource::Given | KeySource::Url(_) => true,
                KeySource::Rotation { url, replaces } => {
                    before.jwt_issuer() == Some(replaces) && before.jwt_keys_url() == Some(url)
                }
            };
            let is_caused = self.intents.any(|request| {
                matches!(request, Request::SetJwtIssuer(call)
                    if call.issuer.as_ref() == after.jwt_issuer() && may_apply(&call.source))
            });
            let is_restored = (before.jwt_issuer().is_none() || self.after.is_batch)
                && self.intents.restores_access(|part| {
                    matches!(part, SavedAccess::Issuer(issuer, url)
                        if Some(issuer) == after.jwt_issuer() && url.as_deref() == after.jwt_keys_url())
                });
            self.require(is_caused || is_restored, || {
                format!("the issuer of JWTs has become {:?}", after.jwt_issuer())
            });
        }
    }

    #[track_caller]
    fn require(&mut self, is_caused: bool, effect: impl FnOnce() -> String) {
        self.findings.check("EffectCaused", is_caused, || {
            format!("expected a call for each change, but {}, and no call asked for that", effect())
        });
    }
}

/// Checks that a new endpoint already has a consumer group of its mode, so that no crash can leave it another.
pub(super) fn check_new_groups(window: Window<'_>, before: &Catalog, findings: &mut Findings) {
    for entry in modelled_topics(window.logs).filter(|entry| !entry.topic.is_going) {
        let former = before.topic(&entry.name).map_or(&[][..], |former| &former.topic.endpoints);
        let is_new = |endpoint: &&Endpoint| former.iter().all(|known| known.name != endpoint.name);
        for endpoint in entry.topic.endpoints.iter().filter(is_new) {
            let groups = window.groups_in_topic(&entry.name, &endpoint.group());
            let mode = if endpoint.is_ordered { Mode::Ordered } else { Mode::Shared };
            let has_group = groups.iter().flatten().any(|group| group.options.mode == mode);
            // The call may have made the group in an earlier topic of this name.
            let is_recreated = window.steady(&entry.name).is_none();
            findings.check("SettingsHold", has_group || is_recreated, || {
                format!(
                    "expected a consumer group of its mode before {endpoint:?}, but {} has none",
                    entry.name
                )
            });
        }
    }
}

/// Tells whether a field has the value that the topic's Kafka settings give it. Returns `None` if they give it none.
fn follows_log_settings(entry: &TopicEntry, field: &str) -> Option<bool> {
    let config = &entry.topic.config;
    let settings = &entry.layout.settings;
    let deletes = settings.get("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
    let limit = |key| if deletes { settings.get(key)?.parse::<u64>().ok() } else { None };
    match field {
        "kept_max" => Some(config.retention == Retention::Log),
        "retain_bytes" => Some(config.retain_bytes == limit("retention.bytes")),
        "retain_age" if deletes && !settings.contains_key("retention.ms") => {
            Some(config.retain_age.is_none_or(|age| age == LOG_AGE))
        }
        "retain_age" => {
            Some(config.retain_age == limit("retention.ms").map(|ms| Nanos::from_millis(1).times(ms)))
        }
        _ => None,
    }
}

/// Returns true if a configuration has every value that the call gives.
pub(super) fn has_limits(config: &TopicConfig, call: &AlterTopic) -> bool {
    LIMITS.iter().all(|(_, stored, given)| given(call).is_none_or(|value| value == stored(config)))
}

/// Returns true if an endpoint has every value that the call gives.
pub(super) fn has_endpoint_settings(endpoint: &Endpoint, call: &SetEndpoint) -> bool {
    let secrets = &endpoint.secrets;
    let has_headers = call.headers.as_ref().is_none_or(|headers| {
        headers
            .iter()
            .map(|header| (&header.name, &header.value))
            .eq(secrets.headers.iter().map(|(name, value)| (name, value)))
    });
    SETTINGS.iter().all(|(_, stored, given)| given(call).is_none_or(|value| value == stored(endpoint)))
        && (call.target.is_empty() || call.target == endpoint.target)
        && (call.secrets.is_empty()
            || call
                .secrets
                .iter()
                .map(|secret| unpadded(secret))
                .eq(secrets.signing.iter().map(|secret| unpadded(secret))))
        && has_headers
}

fn unpadded(secret: &str) -> &str {
    secret.trim_end_matches('=')
}

/// Returns true if each value that the call leaves out is the earlier one, or else the default.
fn keeps_the_rest(before: Option<&Endpoint>, after: &Endpoint, call: &SetEndpoint) -> bool {
    let is_kept = |(default, stored, given): &Setting| {
        given(call).is_some() || stored(after) == before.map_or(*default, stored)
    };
    let earlier = before.map(|before| before.secrets.clone()).unwrap_or_default();
    SETTINGS.iter().all(is_kept)
        && (!call.target.is_empty() || before.is_none_or(|before| before.target == after.target))
        && (!call.secrets.is_empty() || after.secrets.signing == earlier.signing)
        && (call.headers.is_some() || after.secrets.headers == earlier.headers)
}

const LIMITS: [Limit; 10] = [
    (
        "payload_bytes_max",
        |config| Some(config.payload_bytes_max.into()),
        |call| call.payload_bytes_max.map(|bytes| Some(bytes.into())),
    ),
    (
        "dedup_window",
        |config| Some(config.dedup_window.as_nanos()),
        |call| call.dedup_window.map(|window| Some(window.as_nanos())),
    ),
    ("dedup_ids_max", |config| Some(config.dedup_ids_max), |call| call.dedup_ids_max.map(Some)),
    ("strict", |config| Some(config.strict.into()), |call| call.strict.map(|strict| Some(strict.into()))),
    ("pending_max", |config| Some(config.pending_max), |call| call.pending_max.map(Some)),
    ("kept_max", |config| Some(config.retention.number()), |call| call.kept_max.map(Some)),
    ("dead_max", |config| Some(config.dead_max.into()), |call| call.dead_max.map(|count| Some(count.into()))),
    (
        "retain_age",
        |config| config.retain_age.map(Nanos::as_nanos),
        |call| call.retain_age.map(|age| age.map(Nanos::as_nanos)),
    ),
    ("retain_bytes", |config| config.retain_bytes, |call| call.retain_bytes),
    (
        "expires_unsettled",
        |config| Some(config.expires_unsettled.into()),
        |call| call.expires_unsettled.map(|expires| Some(expires.into())),
    ),
];
const ADMISSION_FIELDS: [&str; 3] = ["payload_bytes_max", "pending_max", "dedup_ids_max"];
/// More entries than any log of a run has.
const OPS_MAX: u64 = 1 << 32;
/// The default of `retention.ms` for a log.
const LOG_AGE: Nanos = Nanos::from_secs(7 * 24 * 3600);

const SETTINGS: [Setting; 8] = [
    (8, |endpoint| endpoint.concurrency.into(), |call| call.concurrency.map(u64::from)),
    (10 * SECOND, |endpoint| endpoint.timeout.as_nanos(), |call| call.timeout.map(Nanos::as_nanos)),
    (0, |endpoint| endpoint.is_ordered.into(), |call| call.is_ordered.map(u64::from)),
    (85, |endpoint| endpoint.attempts_max.into(), |call| call.attempts_max.map(u64::from)),
    (SECOND, |endpoint| endpoint.rest.as_nanos(), |call| call.backoff.map(Nanos::as_nanos)),
    (3600 * SECOND, |endpoint| endpoint.rest_max.as_nanos(), |call| call.backoff_max.map(Nanos::as_nanos)),
    (0, |endpoint| endpoint.rate.into(), |call| call.rate_per_s.map(u64::from)),
    (5, |endpoint| endpoint.failures_max.into(), |call| call.breaker_failures.map(u64::from)),
];
