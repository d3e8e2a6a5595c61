//! Metrics of tasks, and of the time for which events have waited.
//!
//! The counts are replicated state, so a scrape shows the last survey as it is.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronon_broker::report::GroupSurvey;
use chronon_core::types::Timestamp;
use chronon_db::events::{RUN_TIME_BOUNDS, TaskRuns};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;

use super::Labels;
use super::labels::label;

/// The series of tasks. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct TaskMetrics(Arc<Mutex<Series>>);

#[derive(Debug, Default)]
struct Series {
    waiting_since: BTreeMap<Labels, Timestamp>,
    runs: BTreeMap<Labels, TaskRuns>,
}

impl TaskMetrics {
    /// Replaces all series. With `is_spread`, each consensus group has its own.
    pub(crate) fn update(&self, surveys: &[GroupSurvey], is_spread: bool) {
        let mut series = Series::default();
        for survey in surveys {
            for workload in survey.workloads.iter() {
                let mut labels = vec![
                    ("topic", label(&workload.partition.topic)),
                    ("consumer_group", label(&workload.group)),
                ];
                labels.extend(is_spread.then(|| ("group", survey.group.get().to_string())));
                if let Some(since) = workload.waiting_since {
                    let oldest = series.waiting_since.entry(labels.clone()).or_insert(since);
                    *oldest = since.min(*oldest);
                }
                for (task, runs) in &workload.tasks {
                    let mut labels = labels.clone();
                    labels.insert(2, ("task", label(task)));
                    series.runs.entry(labels).or_default().add(runs);
                }
            }
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = series;
    }
}

impl Collector for TaskMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let series = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let seconds = Some(&Unit::Seconds);
        let mut ages = encoder.encode_descriptor(
            "consumer_group_oldest_waiting",
            AGE_HELP,
            seconds,
            MetricType::Gauge,
        )?;
        for (labels, since) in series.waiting_since.iter().take(SERIES_MAX) {
            let age = SystemTime::now().duration_since(UNIX_EPOCH + Duration::from_nanos(since.as_nanos()));
            ages.encode_family(labels)?.encode_gauge(&age.unwrap_or_default().as_secs_f64())?;
        }
        let mut failures =
            encoder.encode_descriptor("task_failures", FAILURES_HELP, None, MetricType::Counter)?;
        for (labels, runs) in series.runs.iter().take(TASK_SERIES_MAX) {
            failures.encode_family(labels)?.encode_counter::<NoLabelSet, _, u64>(&runs.failed, None)?;
        }
        let mut times = encoder.encode_descriptor("task_run", RUN_HELP, seconds, MetricType::Histogram)?;
        for (labels, runs) in series.runs.iter().take(TASK_SERIES_MAX) {
            let total = Duration::from_micros(runs.total_us).as_secs_f64();
            let count = runs.succeeded + runs.failed;
            times.encode_family(labels)?.encode_histogram::<NoLabelSet>(
                total,
                count,
                &buckets(runs),
                None,
            )?;
        }
        Ok(())
    }
}

/// Returns the upper bound of each bucket, and the runs in it alone.
fn buckets(runs: &TaskRuns) -> Vec<(f64, u64)> {
    let bounds = RUN_TIME_BOUNDS.map(|bound| Duration::from_nanos(bound.as_nanos()).as_secs_f64());
    let cumulative =
        bounds.into_iter().zip(runs.within_bounds).chain([(f64::MAX, runs.succeeded + runs.failed)]);
    let mut below = 0;
    cumulative.map(|(bound, within)| (bound, within - std::mem::replace(&mut below, within))).collect()
}

const AGE_HELP: &str = "Time since the oldest event fell due that waits for a consumer or a limit, according to this node's replicas.";
const FAILURES_HELP: &str =
    "Attempts at a task that have failed or were lost, according to this node's replicas.";
const RUN_HELP: &str =
    "Time from the delivery to the end of each attempt at a task, according to this node's replicas.";
const SERIES_MAX: usize = 1000;
/// Each task has twelve lines.
const TASK_SERIES_MAX: usize = 500;
