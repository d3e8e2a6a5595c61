//! Consumes a topic with `BatchService`: batched deliveries and ranged acknowledgements.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use hdrhistogram::Histogram;
use tonic::transport::Channel;

use super::super::closed_loop::Figure;
use super::member;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::batch_service_client::BatchServiceClient;

/// The events to consume.
#[derive(Clone, Copy)]
pub(in crate::bench) struct Work {
    pub topic: &'static str,
    pub events: u64,
    pub payload_bytes: usize,
    /// The measurement ends after this time, even if events remain, but not before the first acknowledgement.
    pub span: Duration,
}

/// Consumes with one member for each channel. The latencies are those of acknowledgements.
pub(in crate::bench) async fn consume(channels: &[Channel], work: Work) -> anyhow::Result<Figure> {
    let began = Instant::now();
    let acknowledged = AtomicU64::new(0);
    let members = channels.iter().map(|channel| run_member(channel.clone(), work, &acknowledged));
    let mut latencies = Histogram::<u64>::new(3)?;
    for part in try_join_all(members).await? {
        latencies.add(&part).context("cannot merge the latency histograms")?;
    }
    Figure::of(&latencies, began.elapsed()).context("no event was delivered during the measurement")
}

async fn run_member(
    channel: Channel,
    work: Work,
    acknowledged: &AtomicU64,
) -> anyhow::Result<Histogram<u64>> {
    let began = Instant::now();
    let mut client = BatchServiceClient::new(channel);
    let request = ext::SubscribeTopicsRequest {
        topics: Vec::new(),
        subscription: Some(member::subscription(work.topic)),
    };
    let mut batches = client.subscribe(request).await?.into_inner();
    let mut acks = FuturesUnordered::new();
    let mut latencies = Histogram::<u64>::new(3)?;
    let mut progress = (0, began);
    while progress.0 < work.events && (progress.0 == 0 || began.elapsed() < work.span) {
        tokio::select! {
            batch = batches.message() => {
                let batch = batch?.context("the subscription ended before all events were delivered")?;
                acks.push(acknowledge(client.clone(), batch, work.payload_bytes));
            }
            Some(ack) = acks.next() => {
                let (count, latency) = ack?;
                latencies.record_n(u64::try_from(latency.as_nanos())?, count)?;
                acknowledged.fetch_add(count, Ordering::Relaxed);
            }
            // Another member may have received the last event.
            () = tokio::time::sleep(PAUSE) => {}
        }
        let total = acknowledged.load(Ordering::Relaxed);
        if total > progress.0 {
            progress = (total, Instant::now());
        }
        anyhow::ensure!(
            progress.1.elapsed() < STALL,
            "delivery has stopped after {total} of {} events",
            work.events
        );
    }
    Ok(latencies)
}

/// Returns the number of events, and the latency.
async fn acknowledge(
    mut client: BatchServiceClient<Channel>,
    batch: ext::DeliveryBatch,
    payload_bytes: usize,
) -> anyhow::Result<(u64, Duration)> {
    let began = Instant::now();
    let mut ranges = Vec::new();
    for run in batch.runs {
        anyhow::ensure!(
            run.events.iter().all(|event| event.payload.len() == payload_bytes),
            "a delivery lacks its payload"
        );
        let first_delivery_id = format!("{}{}{}", run.id_prefix, run.first_ready_seq, run.id_suffix);
        ranges.push(ext::AckRange { first_delivery_id, count: u32::try_from(run.events.len())? });
    }
    let count = ranges.iter().map(|range| u64::from(range.count)).sum();
    let failures = client.ack_ranges(ext::AckRangesRequest { ranges }).await?.into_inner().failures;
    match failures.first() {
        Some(failure) => anyhow::bail!("an acknowledgement was refused: {}", failure.error),
        None => Ok((count, began.elapsed())),
    }
}

const PAUSE: Duration = Duration::from_millis(50);
const STALL: Duration = Duration::from_secs(60);
