//! Metrics of the gateway: publishes, deliveries, topics, consumer groups, webhooks and TLS.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use chronon_core::types::GroupId;
use chronon_db::placement::Map;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use super::labels::label;
use super::tasks::TaskMetrics;
use super::{Labels, Seconds, signed};

/// The metrics of a gateway. Clones share their state.
#[derive(Clone, Debug)]
pub struct GatewayMetrics {
    /// The label `group` that this clone gives the series of topics and consumer groups.
    consensus_group: Option<GroupId>,
    placement: Arc<Mutex<Arc<Map>>>,
    published: Family<Labels, Counter>,
    /// The counter of `published` that nearly every event uses. Looking it up would allocate.
    accepted: Counter,
    publish: Histogram,
    deliveries: Counter,
    redeliveries: Counter,
    lateness: Histogram,
    settled: Family<Labels, Counter>,
    occurrences_skipped: Family<Labels, Counter>,
    /// The number of consumer-group members at this gateway.
    pub members: Gauge,
    pub(crate) object_storage_failing: Gauge,
    pub(crate) tasks: TaskMetrics,
    scheduled: Family<Labels, Gauge>,
    ready: Family<Labels, Gauge>,
    message_ids: Family<Labels, Gauge>,
    dedup_window: Family<Labels, Gauge>,
    lag: Family<Labels, Gauge>,
    kafka_lag: Family<Labels, Gauge>,
    open: Family<Labels, Gauge>,
    dead: Family<Labels, Gauge>,
    dead_dropped: Family<Labels, Counter>,
    ids_forgotten: Family<Labels, Counter>,
    expired: Family<Labels, Gauge>,
    overdue: Family<Labels, Seconds>,
    breakers: Family<Labels, Gauge>,
    paused_endpoints: Family<Labels, Gauge>,
    posts: Family<Labels, Counter>,
    access_refused: Family<Labels, Counter>,
    handshakes_failed: Family<Labels, Counter>,
    certificate_expires: Family<Labels, Seconds>,
    certificate_files_expire: Family<Labels, Seconds>,
}

/// The reason why a TLS handshake failed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HandshakeFailure {
    /// The client sent no certificate, but one is required.
    NoCertificate,
    /// The client's certificate is from another CA, expired or otherwise invalid.
    BadCertificate,
    /// Any other reason: the client rejected the node's certificate, does not use TLS, or
    /// disconnected.
    Other,
}

impl HandshakeFailure {
    fn labels(self) -> Labels {
        let reason = match self {
            Self::NoCertificate => "no_certificate",
            Self::BadCertificate => "bad_certificate",
            Self::Other => "other",
        };
        vec![("reason", reason.to_owned())]
    }
}

/// The totals of a topic, read from this node's replicas.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicTotals {
    /// Events that are not due yet.
    pub scheduled: u64,
    /// Events that are ready and not settled by every consumer group.
    pub ready: u64,
    /// Message ids retained for deduplication.
    pub message_ids: u64,
    /// The shortest deduplication window among the partitions.
    pub dedup_window: Duration,
}

/// The totals of a consumer group, read from this node's replicas.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConsumerTotals {
    /// Events that are ready and not settled.
    pub lag: u64,
    /// Deliveries that are open.
    pub open: u64,
    /// Dead letters.
    pub dead: u64,
    /// Events that had expired before the group had settled them.
    pub expired: u64,
}

impl Default for GatewayMetrics {
    fn default() -> Self {
        // From 0.25 ms to 8 s, and from 1 ms to 4.5 min.
        let publish = exponential_buckets(0.000_25, 2.0, 16);
        let lateness = exponential_buckets(0.001, 4.0, 10);
        let handshakes_failed = Family::<Labels, Counter>::default();
        // Create every series up front, so that it is exported as 0.
        for failure in
            [HandshakeFailure::NoCertificate, HandshakeFailure::BadCertificate, HandshakeFailure::Other]
        {
            drop(handshakes_failed.get_or_create(&failure.labels()));
        }
        let occurrences_skipped = Family::<Labels, Counter>::default();
        for reason in ["missed", "stopped", "refused"] {
            drop(occurrences_skipped.get_or_create(&vec![("reason", reason.to_owned())]));
        }
        let published = Family::<Labels, Counter>::default();
        let accepted = published.get_or_create(&vec![("status", ACCEPTED.to_owned())]).clone();
        Self {
            consensus_group: None,
            placement: Arc::default(),
            published,
            accepted,
            publish: Histogram::new(publish),
            deliveries: Counter::default(),
            redeliveries: Counter::default(),
            lateness: Histogram::new(lateness),
            settled: Family::default(),
            occurrences_skipped,
            members: Gauge::default(),
            object_storage_failing: Gauge::default(),
            tasks: TaskMetrics::default(),
            scheduled: Family::default(),
            ready: Family::default(),
            message_ids: Family::default(),
            dedup_window: Family::default(),
            lag: Family::default(),
            kafka_lag: Family::default(),
            open: Family::default(),
            dead: Family::default(),
            dead_dropped: Family::default(),
            ids_forgotten: Family::default(),
            expired: Family::default(),
            overdue: Family::default(),
            breakers: Family::default(),
            paused_endpoints: Family::default(),
            posts: Family::default(),
            access_refused: Family::default(),
            handshakes_failed,
            certificate_expires: Family::default(),
            certificate_files_expire: Family::default(),
        }
    }
}

/// Sets a counter to a total from the replicated state. A lower one belongs to a new owner of the same name.
fn set_total(family: &Family<Labels, Counter>, labels: &Labels, total: u64) {
    let counted = family.get_or_create(labels).get();
    if total < counted {
        family.remove(labels);
    }
    family.get_or_create(labels).inc_by(total.checked_sub(counted).unwrap_or(total));
}

impl GatewayMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        to.register("published", "Events that clients published, by status", self.published.clone());
        to.register_with_unit("publish", "Latency of publish requests", Unit::Seconds, self.publish.clone());
        to.register(
            "deliveries",
            "Deliveries of events that this node sent to consumers",
            self.deliveries.clone(),
        );
        to.register(
            "redeliveries",
            "Deliveries that repeat an event after its first delivery attempt",
            self.redeliveries.clone(),
        );
        to.register(
            "occurrences_skipped",
            "Occurrences of recurring schedules that did not fire, by reason",
            self.occurrences_skipped.clone(),
        );
        let lateness = "Time from an event's due time to its first delivery, including time spent waiting for a consumer";
        to.register_with_unit("delivery_lateness", lateness, Unit::Seconds, self.lateness.clone());
        to.register(
            "settlements",
            "Deliveries that consumers settled (for example, acknowledged or rejected), by result",
            self.settled.clone(),
        );
        to.register(
            "members",
            "Consumers connected to this node as members of consumer groups, counted once per partition",
            self.members.clone(),
        );
        to.register(
            "object_storage_failing",
            "1 while this node cannot use the object storage that holds settled events, and otherwise 0",
            self.object_storage_failing.clone(),
        );
        to.register_collector(Box::new(self.tasks.clone()));
        let mut of_topics = |name, help: &str, gauge: &Family<Labels, Gauge>| {
            to.register(name, format!("{help}, according to this node's replicas"), gauge.clone());
        };
        of_topics("topic_scheduled_events", "Events that are not due yet", &self.scheduled);
        of_topics(
            "topic_ready_events",
            "Events that are due and that not every consumer group has settled (acknowledged or \
             dead-lettered)",
            &self.ready,
        );
        of_topics("topic_message_ids", "Message ids retained for deduplication", &self.message_ids);
        of_topics(
            "topic_dedup_window_seconds",
            "Effective deduplication window (shorter than configured if there are too many message ids)",
            &self.dedup_window,
        );
        of_topics(
            "consumer_group_lag",
            "Events that are due and that the consumer group has not yet settled (acknowledged or \
             dead-lettered)",
            &self.lag,
        );
        of_topics(
            "consumer_group_open_deliveries",
            "Deliveries that consumers have received and not yet acknowledged or rejected",
            &self.open,
        );
        of_topics(
            "kafka_group_lag",
            "Offsets from a Kafka group's commits to the ends of the partitions in which it has committed",
            &self.kafka_lag,
        );
        of_topics("consumer_group_dead_letters", "Dead-lettered deliveries", &self.dead);
        of_topics(
            "consumer_group_expired_events",
            "Events that expired before the consumer group had acknowledged or dead-lettered them",
            &self.expired,
        );
        to.register(
            "dead_letters_dropped",
            "Dead letters that were deleted because of the topic's dead letter limit or retention",
            self.dead_dropped.clone(),
        );
        to.register("topic_message_ids_forgotten", "Message ids that were forgotten within the deduplication window, because of the topic's limit of ids", self.ids_forgotten.clone());
        to.register_with_unit(
            "group_timer_overdue",
            "Time by which the next timer of a consensus group is overdue",
            Unit::Seconds,
            self.overdue.clone(),
        );
        to.register(
            "endpoint_breaker",
            "Circuit breaker of an endpoint that this node posts to: 0 closed, 1 half-open, 2 open",
            self.breakers.clone(),
        );
        to.register(
            "endpoint_paused",
            "1 if an operator or a 410 has paused an endpoint, and else 0",
            self.paused_endpoints.clone(),
        );
        to.register("endpoint_posts", "Webhook requests to endpoints, by result", self.posts.clone());
        to.register(
            "access_refused",
            "Calls that access control refused or ended, by reason",
            self.access_refused.clone(),
        );
        to.register(
            "tls_handshakes_failed",
            "Failed TLS handshakes of clients, by reason",
            self.handshakes_failed.clone(),
        );
        to.register_with_unit(
            "tls_certificate_expiry_timestamp",
            "Expiry of the gRPC server certificate, in Unix time",
            Unit::Seconds,
            self.certificate_expires.clone(),
        );
        to.register_with_unit(
            "tls_expiry_timestamp",
            "Expiry of each certificate in use, by its configuration key, in Unix time",
            Unit::Seconds,
            self.certificate_files_expire.clone(),
        );
    }

    pub(crate) fn of_consensus_group(&self, consensus_group: Option<GroupId>) -> Self {
        Self { consensus_group, ..self.clone() }
    }

    pub(crate) fn set_placement(&self, map: Arc<Map>) {
        *self.placement.lock().unwrap_or_else(PoisonError::into_inner) = map;
    }

    pub(super) fn placement(&self) -> Arc<Map> {
        Arc::clone(&self.placement.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Counts a failed TLS handshake.
    pub fn handshake_failed(&self, failure: HandshakeFailure) {
        self.handshakes_failed.get_or_create(&failure.labels()).inc();
    }

    /// Sets the expiry time of the certificate that a configuration key names.
    pub fn certificate_file_expires(&self, key: &str, at: SystemTime) {
        let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.certificate_files_expire.get_or_create(&vec![("key", key.to_owned())]).set(since.as_secs_f64());
    }

    /// Sets the expiry time of the server certificate.
    pub fn certificate_expires(&self, at: SystemTime) {
        let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.certificate_expires.get_or_create(&Vec::new()).set(since.as_secs_f64());
    }

    /// Sets the gauges of a topic.
    pub fn topic(&self, topic: &str, totals: TopicTotals) {
        let labels = self.topic_labels(topic);
        self.scheduled.get_or_create(&labels).set(signed(totals.scheduled));
        self.ready.get_or_create(&labels).set(signed(totals.ready));
        self.message_ids.get_or_create(&labels).set(signed(totals.message_ids));
        self.dedup_window.get_or_create(&labels).set(signed(totals.dedup_window.as_secs()));
    }

    /// Sets the gauges of a consumer group.
    pub fn consumer_group(&self, topic: &str, group: &str, totals: ConsumerTotals) {
        let labels = self.group_labels(topic, group);
        self.lag.get_or_create(&labels).set(signed(totals.lag));
        self.open.get_or_create(&labels).set(signed(totals.open));
        self.dead.get_or_create(&labels).set(signed(totals.dead));
        self.expired.get_or_create(&labels).set(signed(totals.expired));
    }

    /// Sets the lag of a Kafka group, or with `None`, removes its series.
    pub(crate) fn kafka_lag(&self, topic: &str, group: &str, lag: Option<u64>) {
        let mut labels = self.topic_labels(topic);
        labels.insert(1, ("kafka_group", label(group)));
        match lag {
            Some(lag) => _ = self.kafka_lag.get_or_create(&labels).set(signed(lag)),
            None => _ = self.kafka_lag.remove(&labels),
        }
    }

    /// Sets the number of dead letters that a consumer group has dropped since it was created.
    pub fn dead_letters_dropped(&self, topic: &str, group: &str, total: u64) {
        set_total(&self.dead_dropped, &self.group_labels(topic, group), total);
    }

    /// Sets the number of message ids that a topic has forgotten within their window.
    pub(crate) fn ids_forgotten(&self, topic: &str, total: u64) {
        set_total(&self.ids_forgotten, &self.topic_labels(topic), total);
    }

    /// Removes the series of a topic.
    pub fn forget_topic(&self, topic: &str) {
        let labels = self.topic_labels(topic);
        self.ids_forgotten.remove(&labels);
        for family in [&self.scheduled, &self.ready, &self.message_ids, &self.dedup_window] {
            family.remove(&labels);
        }
    }

    /// Removes the series of a consumer group.
    pub fn forget_consumer_group(&self, topic: &str, group: &str) {
        let labels = self.group_labels(topic, group);
        for family in [&self.lag, &self.open, &self.dead, &self.expired] {
            family.remove(&labels);
        }
        self.dead_dropped.remove(&labels);
    }

    /// Sets the time by which a group's next timer is overdue.
    pub fn overdue(&self, group: u32, by: Duration) {
        self.overdue.get_or_create(&vec![("group", group.to_string())]).set(by.as_secs_f64());
    }

    pub(crate) fn forget_overdue(&self, group: GroupId) {
        self.overdue.remove(&vec![("group", group.get().to_string())]);
    }

    /// Replaces the circuit-breaker gauges with `seen`, given as (topic, endpoint, state). Only the
    /// first 1000 endpoints get a series.
    pub fn breakers<'a>(&self, seen: impl Iterator<Item = (&'a str, &'a str, i64)>) {
        self.breakers.clear();
        for (topic, endpoint, open) in seen.take(SERIES_MAX) {
            let labels = vec![("topic", label(topic)), ("endpoint", label(endpoint))];
            self.breakers.get_or_create(&labels).set(open);
        }
    }

    pub(crate) fn endpoint_paused(&self, topic: &str, endpoint: &str, is_paused: bool) {
        let labels = vec![("topic", label(topic)), ("endpoint", label(endpoint))];
        self.paused_endpoints.get_or_create(&labels).set(i64::from(is_paused));
    }

    pub(crate) fn forget_endpoint(&self, topic: &str, endpoint: &str) {
        self.paused_endpoints.remove(&vec![("topic", label(topic)), ("endpoint", label(endpoint))]);
    }

    /// Counts a webhook request by its result.
    pub fn posted(&self, result: &str) {
        self.posts.get_or_create(&vec![("result", result.to_owned())]).inc();
    }

    /// Counts a call that access control has refused or ended.
    pub fn access_refused(&self, reason: &str) {
        self.access_refused.get_or_create(&vec![("reason", reason.to_owned())]).inc();
    }

    pub(crate) fn occurrences_skipped(&self, reason: &str, count: u64) {
        self.occurrences_skipped.get_or_create(&vec![("reason", reason.to_owned())]).inc_by(count);
    }

    /// Counts published events and records the latency of their request.
    pub fn published(&self, status: &str, events: u64, after: Duration) {
        if status == ACCEPTED {
            self.accepted.inc_by(events);
        } else {
            self.published.get_or_create(&vec![("status", status.to_owned())]).inc_by(events);
        }
        self.publish.observe(after.as_secs_f64());
    }

    /// Counts a delivery to a consumer.
    pub fn delivered(&self, attempt: u32, late: Duration) {
        self.deliveries.inc();
        if attempt > 1 {
            self.redeliveries.inc();
        } else {
            self.lateness.observe(late.as_secs_f64());
        }
    }

    /// Counts deliveries that a consumer has settled.
    pub fn settled(&self, how: &str, count: u64) {
        self.settled.get_or_create(&vec![("result", how.to_owned())]).inc_by(count);
    }

    fn topic_labels(&self, topic: &str) -> Labels {
        let mut labels = vec![("topic", label(topic))];
        labels.extend(self.consensus_group.map(|group| ("group", group.get().to_string())));
        labels
    }

    fn group_labels(&self, topic: &str, group: &str) -> Labels {
        let mut labels = self.topic_labels(topic);
        labels.insert(1, ("consumer_group", label(group)));
        labels
    }
}

/// Maximum number of endpoints with a series.
const SERIES_MAX: usize = 1000;
const ACCEPTED: &str = "accepted";
