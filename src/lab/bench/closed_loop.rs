//! A closed-loop load generator: threads keep a fixed window of operations in flight, and start the
//! next one as soon as one completes.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde::Serialize;

/// The throughput and latency of one measurement.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Figure {
    pub(super) per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) max_ms: f64,
}

/// One thread's share of the window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// The thread's index, from 0.
    pub(super) index: u32,
    /// The number of operations that the thread keeps in flight.
    pub(super) in_flight: u32,
    from: Instant,
    until: Instant,
}

/// The latencies that one thread has recorded, in nanoseconds.
#[derive(Debug)]
pub(super) struct Latencies {
    share: Share,
    histogram: Histogram<u64>,
}

/// Runs `drive` on `threads` threads that share `window`, and measures for `span` after a warm-up.
pub(super) fn measure(
    window: u32,
    threads: u32,
    span: Duration,
    drive: impl Fn(Share, &mut Latencies) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<Figure> {
    let from = Instant::now() + WARM_UP;
    let mut total = Histogram::<u64>::new(3)?;
    let drive = &drive;
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads)
            .map(|index| {
                let in_flight = (window + threads - 1 - index) / threads;
                let share = Share { index, in_flight, from, until: from + span };
                scope.spawn(move || {
                    let mut latencies = Latencies { share, histogram: Histogram::new(3)? };
                    drive(share, &mut latencies)?;
                    anyhow::Ok(latencies.histogram)
                })
            })
            .collect();
        for thread in threads {
            let histogram = thread.join().map_err(|_| {
                anyhow::anyhow!("a benchmark client's thread panicked, so there is no result")
            })??;
            total.add(&histogram).context("cannot merge the latency histograms")?;
        }
        anyhow::Ok(())
    })?;
    Figure::of(&total, span).context("no operation completed during the measurement; raise --seconds")
}

impl Share {
    /// Returns true if the measurement has ended at `now`.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        now >= self.until
    }
}

impl Latencies {
    /// Records an operation that started at `since` and completed at `now`, unless in the warm-up.
    pub(super) fn record(&mut self, since: Instant, now: Instant) -> anyhow::Result<()> {
        if now >= self.share.from {
            self.histogram.record(u64::try_from((now - since).as_nanos())?)?;
        }
        Ok(())
    }
}

impl Figure {
    /// Summarizes latencies in nanoseconds that were recorded over `span`; `None` if there are
    /// none.
    pub(super) fn of(latencies: &Histogram<u64>, span: Duration) -> Option<Self> {
        let ms = |quantile| latencies.value_at_quantile(quantile) as f64 / 1e6;
        let per_second = latencies.len() as f64 / span.as_secs_f64();
        let figure = Self { per_second, p50_ms: ms(0.5), p99_ms: ms(0.99), max_ms: ms(1.0) };
        (!latencies.is_empty()).then_some(figure)
    }
}

/// Unmeasured time in which sessions register and caches fill.
const WARM_UP: Duration = Duration::from_secs(1);
