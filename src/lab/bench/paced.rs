//! An open-loop publisher: it sends events at a fixed rate, and records the latency of each.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::closed_loop::Figure;
use chronon_wire::proto::cronos_db::Event;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::event_stream_client::EventStreamClient;

/// A task that publishes immediately due events over one stream at a fixed rate. Latency counts
/// from the planned send time, which avoids coordinated omission.
pub(super) struct Publisher {
    seen: Arc<Mutex<Seen>>,
    task: JoinHandle<anyhow::Result<()>>,
}

struct Seen {
    latencies: Histogram<u64>,
    since: Instant,
}

impl Publisher {
    /// Starts publishing `a_second` events per second. `event` builds the event with a given
    /// number.
    pub(super) fn start(
        channel: Channel,
        a_second: u32,
        event: impl Fn(u64) -> Event + Send + 'static,
    ) -> anyhow::Result<Self> {
        let seen = Seen { latencies: Histogram::new(3)?, since: Instant::now() };
        let seen = Arc::new(Mutex::new(seen));
        let task = tokio::spawn(publish(channel, a_second, event, Arc::clone(&seen)));
        Ok(Self { seen, task })
    }

    /// Returns the latencies since the previous call, or `None` if no publish completed in that
    /// time.
    ///
    /// # Errors
    /// The publisher has stopped.
    pub(super) fn taken(&self) -> anyhow::Result<Option<Figure>> {
        anyhow::ensure!(
            !self.task.is_finished(),
            "the benchmark's fixed-rate publisher stopped before the measurement ended"
        );
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let figure = Figure::of(&seen.latencies, seen.since.elapsed());
        seen.latencies.reset();
        seen.since = Instant::now();
        Ok(figure)
    }

    /// Stops the publisher.
    ///
    /// # Errors
    /// The error with which it had already failed.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        self.task.abort();
        match self.task.await {
            Err(error) if error.is_cancelled() => Ok(()),
            ended => ended?,
        }
    }
}

async fn publish(
    channel: Channel,
    a_second: u32,
    event: impl Fn(u64) -> Event + Send + 'static,
    seen: Arc<Mutex<Seen>>,
) -> anyhow::Result<()> {
    let (events, requests) = mpsc::channel(IN_FLIGHT_MAX);
    let began = Instant::now();
    let sent_at = move |id: u64| began + Duration::from_nanos(id * 1_000_000_000 / u64::from(a_second));
    // The sender stops when the latencies are dropped. The request stream can outlive the task that
    // reads the responses.
    let looked_at = Arc::downgrade(&seen);
    // Use a thread: Tokio's timers have a resolution of 1 ms, which exceeds the measured latency.
    let sending = tokio::task::spawn_blocking(move || {
        for id in 0.. {
            if looked_at.strong_count() == 0 {
                return;
            }
            std::thread::sleep(sent_at(id).saturating_duration_since(Instant::now()));
            let event = ext::StreamedEvent { id, event: Some(event(id)), allow_duplicate: false };
            if events.blocking_send(event).is_err() {
                return;
            }
        }
    });
    let answered = async move {
        let mut client = EventStreamClient::new(channel);
        let mut answers = client.publish_stream(ReceiverStream::new(requests)).await?.into_inner();
        while let Some(answer) = answers.next().await {
            let answer = answer?;
            let now = Instant::now();
            let result = answer.result.context("the node sent a response without a result")?;
            anyhow::ensure!(result.success, "an event was not accepted: {}", result.error);
            let latency = now.saturating_duration_since(sent_at(answer.id));
            let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
            seen.latencies.record(u64::try_from(latency.as_nanos())?)?;
        }
        anyhow::bail!("the node ended the stream of publish responses before the benchmark finished")
    };
    tokio::select! {
        _ = sending => anyhow::bail!("the stream of publish requests closed before the benchmark finished"),
        ended = answered => ended,
    }
}

/// The limit of queued events. Beyond it the sender blocks, which shows in the latencies.
const IN_FLIGHT_MAX: usize = 4096;
