//! Exports spans of publishes and deliveries to an OpenTelemetry collector, as OTLP over HTTP.
//!
//! ```text
//! broker's reports -> SpanQueue (bounded) -> thread "traces" -> batch -> POST /v1/traces
//! ```
//!
//! The broker's driver never waits for the exporter. Each span is counted once, as exported or as
//! dropped. `docs/operations/monitoring.md` is the manual.

mod collector;
mod otlp;
mod settings;
mod span;

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use chronon_broker::report::Report;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::metrics::{SpanDrop, TraceMetrics};
use collector::Collector;
pub use settings::{Identity, TraceSettings};
use span::Span;

/// The exporter's thread. Dropping it sends the queued spans, for a limited time.
#[derive(Debug)]
pub struct Exporter(Option<(watch::Sender<()>, JoinHandle<()>)>);

/// The broker's end of the queue.
#[derive(Clone, Debug)]
pub struct SpanQueue {
    spans: mpsc::Sender<Span>,
    metrics: TraceMetrics,
}

impl Exporter {
    /// Starts the exporter, and returns it with the queue that feeds it.
    ///
    /// # Errors
    /// The thread cannot be started, or the operating system provides no random bytes.
    pub fn start(settings: TraceSettings, metrics: TraceMetrics) -> io::Result<(Self, SpanQueue)> {
        let (spans, queue) = mpsc::channel(settings.queue_max);
        let spans = SpanQueue { spans, metrics: metrics.clone() };
        let delay = settings.delay;
        let batch_max = settings.batch_max;
        let collector = Collector::new(settings, metrics)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (stop, mut stopping) = watch::channel(());
        let thread = thread::Builder::new().name("traces".to_owned()).spawn(move || {
            let exporting = export(queue, collector, (delay, batch_max), stopping.clone());
            let too_late = async {
                stopped(&mut stopping).await;
                sleep(FLUSH_TIMEOUT).await;
            };
            runtime.block_on(async {
                tokio::select! {
                    () = exporting => {}
                    () = too_late => tracing::warn!("the last spans were not exported before the node stopped"),
                }
            });
            // A name lookup may still block a thread of the runtime.
            runtime.shutdown_background();
        })?;
        Ok((Self(Some((stop, thread))), spans))
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // The panic hook has already printed any panic.
            let _ = thread.join();
        }
    }
}

impl SpanQueue {
    /// Queues the span of a report, if it has one.
    pub(crate) fn offer(&self, report: &Report) {
        if Span::of(report).is_some_and(|span| self.spans.try_send(span).is_err()) {
            self.metrics.dropped(SpanDrop::QueueFull, 1);
        }
    }
}

/// Sends a batch once it is full, or `delay` after its first span. Returns when the node has stopped
/// and the queue is empty.
async fn export(
    mut queue: mpsc::Receiver<Span>,
    mut collector: Collector,
    (delay, batch_max): (Duration, usize),
    mut stopping: watch::Receiver<()>,
) {
    loop {
        let mut batch = Vec::new();
        let mut due = None;
        while batch.len() < batch_max {
            tokio::select! {
                biased;
                Some(span) = queue.recv() => batch.push(span),
                () = stopped(&mut stopping) => break,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => break,
            }
            due.get_or_insert_with(|| Instant::now() + delay);
        }
        if batch.is_empty() {
            return;
        }
        collector.export(batch).await;
    }
}

async fn stopped(stopping: &mut watch::Receiver<()>) {
    while stopping.changed().await.is_ok() {}
}

/// The time that a stopping node spends on its last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
