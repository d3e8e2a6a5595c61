//! Sums the broker's survey of its partitions by topic and consumer group, and updates their metrics.
//!
//! A node surveys only its own replicas. If the nodes hold different consensus groups, no node has a topic's
//! total, so each group gets its own series. Otherwise the series have no label for the group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use chronon_broker::report::{GroupSurvey, KafkaLag};
use chronon_core::types::{GroupId, Timestamp};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::PartitionView;
use chronon_db::placement::Map;

use crate::metrics::{ConsumerTotals, GatewayMetrics, TopicTotals};

/// The sums of one survey.
#[derive(Debug, Default)]
pub(super) struct Samples {
    groups: BTreeSet<GroupId>,
    total: Sample,
    /// By the label `group` of their series.
    parts: BTreeMap<Option<GroupId>, Sample>,
}

/// The lag of Kafka groups, by the label `group` of its series, the topic and the Kafka group.
#[derive(Debug, Default)]
pub(super) struct KafkaLags(BTreeMap<(Option<GroupId>, String, String), u64>);

/// The totals over the partitions of some consensus groups.
#[derive(Debug, Default)]
struct Sample {
    topics: BTreeMap<String, TopicTotals>,
    /// By topic.
    forgotten_ids: BTreeMap<String, u64>,
    consumers: BTreeMap<(String, String), ConsumerSample>,
}

/// A consumer group, summed over the partitions of its topic.
#[derive(Clone, Copy, Debug, Default)]
struct ConsumerSample {
    totals: ConsumerTotals,
    /// True if it is paused in any partition.
    is_paused: bool,
    dead_dropped: u64,
    /// The topic's limit of dead letters per partition.
    dead_max: u32,
}

impl Samples {
    /// Returns the samples that follow these, after exporting them.
    pub(super) fn next(&self, surveys: &[GroupSurvey], map: &Map, metrics: &GatewayMetrics) -> Self {
        let is_spread = is_spread(map);
        let mut next = Self::default();
        for survey in surveys {
            metrics.overdue(survey.group.get(), survey.next_alarm.map_or(Duration::ZERO, ago));
            next.groups.insert(survey.group);
            next.total.add_group(survey);
            next.parts.entry(is_spread.then_some(survey.group)).or_default().add_group(survey);
        }
        next.export(self, metrics);
        metrics.tasks.update(surveys, is_spread);
        next.total.warn_of_losses(&self.total);
        next
    }

    fn export(&self, before: &Self, metrics: &GatewayMetrics) {
        for group in before.groups.difference(&self.groups) {
            metrics.forget_overdue(*group);
        }
        let empty = Sample::default();
        for (group, part) in before.parts.iter().filter(|(group, _)| !self.parts.contains_key(group)) {
            empty.export(part, &metrics.of_consensus_group(*group));
        }
        for (group, part) in &self.parts {
            part.export(before.parts.get(group).unwrap_or(&empty), &metrics.of_consensus_group(*group));
        }
        self.total.export_endpoints(&before.total, metrics);
    }
}

impl KafkaLags {
    /// Returns the sums that follow these, after exporting them.
    pub(super) fn next(&self, lags: Vec<KafkaLag>, map: &Map, metrics: &GatewayMetrics) -> Self {
        let is_spread = is_spread(map);
        let mut sums = BTreeMap::new();
        for KafkaLag { group, topic, kafka_group, lag } in lags {
            *sums.entry((is_spread.then_some(group), topic, kafka_group)).or_default() += lag;
        }
        let next: BTreeMap<_, u64> = sums.into_iter().take(SERIES_MAX).collect();
        for name @ (group, topic, kafka_group) in self.0.keys().chain(next.keys()) {
            metrics.of_consensus_group(*group).kafka_lag(topic, kafka_group, next.get(name).copied());
        }
        Self(next)
    }
}

impl Sample {
    fn add_group(&mut self, survey: &GroupSurvey) {
        for (name, count) in survey.forgotten_ids.iter() {
            *self.forgotten_ids.entry(name.topic.clone()).or_default() += count;
        }
        for (name, partition) in survey.partitions.iter() {
            self.add(&name.topic, partition);
        }
    }

    fn add(&mut self, topic: &str, partition: &PartitionView) {
        let dedup_window = Duration::from_nanos(partition.config.dedup_window.as_nanos());
        let totals = self
            .topics
            .entry(topic.to_owned())
            .or_insert(TopicTotals { dedup_window, ..TopicTotals::default() });
        totals.dedup_window = totals.dedup_window.min(partition.ids_since.map_or(dedup_window, ago));
        totals.scheduled += partition.scheduled;
        totals.ready += partition.ready;
        totals.message_ids += partition.ids;
        for group in &partition.groups {
            let consumer = self.consumers.entry((topic.to_owned(), group.name.clone())).or_default();
            consumer.dead_dropped += group.dead_dropped;
            consumer.is_paused |= group.is_paused;
            consumer.dead_max = partition.config.dead_max;
            let totals = &mut consumer.totals;
            totals.lag += group.lag;
            totals.open += group.open;
            totals.dead += group.dead;
            totals.expired += group.expired;
        }
    }

    /// Updates the series of the first [`SERIES_MAX`] names, and removes those that only `before`
    /// had.
    fn export(&self, before: &Self, metrics: &GatewayMetrics) {
        for topic in with_series(&before.topics).difference(&with_series(&self.topics)) {
            metrics.forget_topic(topic);
        }
        for (topic, group) in with_series(&before.consumers).difference(&with_series(&self.consumers)) {
            metrics.forget_consumer_group(topic, group);
        }
        for (topic, totals) in self.topics.iter().take(SERIES_MAX) {
            metrics.topic(topic, *totals);
            metrics.ids_forgotten(topic, self.forgotten_ids.get(topic).copied().unwrap_or_default());
        }
        for ((topic, group), consumer) in self.consumers.iter().take(SERIES_MAX) {
            metrics.consumer_group(topic, group, consumer.totals);
            metrics.dead_letters_dropped(topic, group, consumer.dead_dropped);
        }
    }

    fn export_endpoints(&self, before: &Self, metrics: &GatewayMetrics) {
        let endpoints = self.endpoints();
        for (topic, endpoint) in before.endpoints().keys().filter(|name| !endpoints.contains_key(name)) {
            metrics.forget_endpoint(topic, endpoint);
        }
        for ((topic, endpoint), is_paused) in endpoints {
            metrics.endpoint_paused(topic, endpoint, is_paused);
        }
    }

    /// Returns the pauses of the endpoints that get a series, by topic and name. Paused ones are preferred.
    fn endpoints(&self) -> BTreeMap<(&str, &str), bool> {
        let endpoints = self.consumers.iter().filter_map(|((topic, group), consumer)| {
            Some(((topic.as_str(), group.strip_prefix(ENDPOINT_GROUP_PREFIX)?), consumer.is_paused))
        });
        let (paused, running): (Vec<_>, Vec<_>) = endpoints.partition(|(_, is_paused)| *is_paused);
        paused.into_iter().chain(running).take(SERIES_MAX).collect()
    }

    /// Logs the losses of each topic and group since `before`, whether it has series or not.
    fn warn_of_losses(&self, before: &Self) {
        for (topic, total) in &self.forgotten_ids {
            // A crowded topic forgets an id with each publish, so the warning repeats only when the total has doubled.
            if before.forgotten_ids.get(topic).and_then(|earlier| earlier.checked_ilog2())
                != total.checked_ilog2()
            {
                tracing::warn!(
                    topic,
                    total,
                    "message ids were forgotten within the deduplication window, so a late retry can be accepted twice; \
                     raise the limit with `chronon topic alter TOPIC --dedup-ids N`"
                );
            }
        }
        for (name @ (topic, group), now) in &self.consumers {
            let before = before.consumers.get(name).copied().unwrap_or_default();
            if let Some(count) = growth(before.dead_dropped, now.dead_dropped) {
                tracing::warn!(
                    topic,
                    group,
                    count,
                    total = now.dead_dropped,
                    limit = now.dead_max,
                    "dead letters were dropped and cannot be redriven: a partition keeps `limit` of them, within the \
                     topic's retention; raise the limit with `chronon topic alter TOPIC --dead N`"
                );
            }
            if let Some(count) = growth(before.totals.expired, now.totals.expired) {
                let total = now.totals.expired;
                tracing::warn!(
                    topic,
                    group,
                    count,
                    total,
                    "events expired before the group acknowledged them, and will not be delivered to it \
                     again"
                );
            }
        }
    }
}

/// Returns true if the nodes hold different consensus groups.
fn is_spread(map: &Map) -> bool {
    map.settings.is_some_and(|settings| map.nodes.len() > settings.replicas as usize)
        || map.groups.values().any(|group| group.holders.len() < map.nodes.len())
}

fn with_series<K: Ord, V>(all: &BTreeMap<K, V>) -> BTreeSet<&K> {
    all.keys().take(SERIES_MAX).collect()
}

/// Returns by how much a total has grown. A lower total belongs to a new group of the same name.
fn growth(before: u64, now: u64) -> Option<u64> {
    Some(now.checked_sub(before).unwrap_or(now)).filter(|count| *count > 0)
}

/// Returns the time elapsed since `time`, by this machine's clock.
fn ago(time: Timestamp) -> Duration {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(Duration::from_nanos(time.as_nanos()))
}

/// Maximum number of topics with series in one sample, and likewise of consumer groups.
const SERIES_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::{ConsumerSample, GroupId, SERIES_MAX, Sample, Samples, TopicTotals, growth};
    use crate::metrics::Metrics;
    use chronon_wire::status::StatusReport;

    fn sample(topics: impl IntoIterator<Item = String>, dead_dropped: u64) -> Sample {
        let mut sample = Sample::default();
        for topic in topics {
            let consumer = ConsumerSample { dead_dropped, ..ConsumerSample::default() };
            sample.consumers.insert((topic.clone(), "g".to_owned()), consumer);
            sample.topics.insert(topic, TopicTotals::default());
        }
        sample
    }

    fn series(metrics: &Metrics, part: &str) -> Vec<String> {
        let text = metrics.text(&StatusReport::default());
        text.lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
    }

    #[test]
    fn transient_names_leave_no_series_and_stay_within_the_bound() {
        let metrics = Metrics::default();
        let many = |prefix: &str| sample((0..=SERIES_MAX).map(|number| format!("{prefix}{number}")), 0);
        let old = many("old");
        let new = many("new");
        old.export(&Sample::default(), &metrics.gateway);
        let full = series(&metrics, "topic=\"old").len();
        assert_eq!(full, 10 * SERIES_MAX);
        new.export(&old, &metrics.gateway);
        assert_eq!((series(&metrics, "topic=\"old").len(), series(&metrics, "topic=\"new").len()), (0, full));
    }

    #[test]
    fn a_replica_that_moves_away_leaves_no_series() {
        let metrics = Metrics::default();
        let mut before = Samples::default();
        for (group, label) in [(None, ""), (Some(4), ",group=\"4\""), (Some(5), ",group=\"5\""), (None, "")] {
            let parts = [(group.map(GroupId::new), sample(["t".to_owned()], 0))].into();
            let now = Samples { parts, ..Samples::default() };
            now.export(&before, &metrics.gateway);
            before = now;
            let line = format!("chronon_topic_ready_events{{topic=\"t\"{label}}} 0");
            assert_eq!(series(&metrics, "ready_events{"), [line]);
            assert_eq!(series(&metrics, "topic=\"t\"").len(), 10);
        }
    }

    #[test]
    fn the_count_of_dropped_dead_letters_follows_the_group_also_when_it_is_recreated() {
        let metrics = Metrics::default();
        let mut before = Sample::default();
        for total in [0, 10, 10, 12, 3] {
            let now = sample(["t".to_owned()], total);
            now.export(&before, &metrics.gateway);
            before = now;
            let line =
                format!("chronon_dead_letters_dropped_total{{topic=\"t\",consumer_group=\"g\"}} {total}");
            assert_eq!(series(&metrics, "letters_dropped_total{"), [line]);
        }
        assert_eq!(
            [growth(10, 10), growth(10, 12), growth(12, 3), growth(3, 0)],
            [None, Some(2), Some(3), None]
        );
    }
}
