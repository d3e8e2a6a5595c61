//! Measures the disk's own rate and latency of durable writes, as a baseline for benchmarks: 4 KiB
//! writes to a preallocated file, each followed by fdatasync.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::panic::resume_unwind;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde::Serialize;

/// The disk's flush rate and latency.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct FlushRate {
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
}

/// A preallocated file whose blocks are overwritten one at a time.
pub(super) struct Flushes {
    file: File,
    bytes: u64,
    offset: u64,
}

impl FlushRate {
    /// Measures the disk under `folder` for a second.
    pub(super) fn measure(folder: &Path) -> anyhow::Result<Self> {
        Flushes::create(folder)?.measure(SPAN)
    }

    /// Returns the number of flushes per second.
    pub(super) fn per_second(self) -> f64 {
        self.per_second
    }

    /// Returns the 99th percentile of the flush latency.
    pub(super) fn p99_ms(self) -> f64 {
        self.p99_ms
    }

    /// Returns true if the disk is so slow or busy that other measurements are unreliable.
    pub(super) fn is_spoiled(self) -> bool {
        self.p50_ms > SPOILED_MS
    }
}

/// Returns the p99 wait for durability, in milliseconds, while `writers` threads flush
/// concurrently.
///
/// Each thread has its own file, like the nodes of a local cluster. A request that arrives at a
/// random moment waits for the flush in progress and for the next one. A stall therefore counts
/// once for every arrival during it, as it does for a fixed-rate publisher, although it is only one
/// flush.
pub(super) fn shared_wait_p99_ms(folder: &Path, writers: usize) -> anyhow::Result<f64> {
    let mut files =
        (0..writers).map(|_| Flushes::of_mib(folder, SHARED_FILE_MIB)).collect::<Result<Vec<_>, _>>()?;
    // Take the median of several rounds, because one long stall determines the p99 of its round.
    let mut turns = (0..SHARED_TURNS).map(|_| wait_p99_ns(&mut files)).collect::<Result<Vec<_>, _>>()?;
    turns.sort_unstable();
    Ok(turns[turns.len() / 2] as f64 / 1e6)
}

fn wait_p99_ns(files: &mut [Flushes]) -> anyhow::Result<u64> {
    let mut waits = Histogram::<u64>::new(3)?;
    thread::scope(|scope| {
        let writers: Vec<_> = files.iter_mut().map(|file| scope.spawn(|| file.run(SPAN / 2))).collect();
        for writer in writers {
            let flushes = writer.join().unwrap_or_else(|panic| resume_unwind(panic))?;
            waits_behind(&flushes).try_for_each(|ns| waits.record(ns))?;
        }
        anyhow::Ok(())
    })?;
    Ok(waits.value_at_quantile(0.99))
}

/// Returns the waits of evenly spaced arrivals, given the durations of consecutive flushes. All
/// times are in nanoseconds.
fn waits_behind(flushes: &[u64]) -> impl Iterator<Item = u64> {
    let pairs = flushes.iter().zip(flushes.iter().skip(1));
    pairs.flat_map(|(under_way, next)| (0..*under_way).step_by(ARRIVAL_EACH_NS).map(move |left| left + next))
}

impl fmt::Display for FlushRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0}/s, p50 {:.2} ms, p99 {:.2} ms", self.per_second, self.p50_ms, self.p99_ms)
    }
}

impl Flushes {
    /// Creates an unlinked file in `folder`, which disappears on drop.
    pub(super) fn create(folder: &Path) -> anyhow::Result<Self> {
        Self::of_mib(folder, FILE_MIB)
    }

    fn of_mib(folder: &Path, mib: u64) -> anyhow::Result<Self> {
        let path = folder.join("flush-rate");
        let create = || {
            let file = File::create(&path)?;
            std::fs::remove_file(&path)?;
            let zeros = vec![0_u8; 1 << 20];
            (0..mib).try_for_each(|piece| file.write_all_at(&zeros, piece << 20))?;
            file.sync_all()?;
            Ok::<_, std::io::Error>(file)
        };
        let file = create().with_context(|| format!("cannot measure the disk at {}", path.display()))?;
        Ok(Self { file, bytes: mib << 20, offset: 0 })
    }

    /// Writes and flushes one block at a time for `span`.
    pub(super) fn measure(&mut self, span: Duration) -> anyhow::Result<FlushRate> {
        let start = Instant::now();
        let flushes = self.run(span)?;
        let per_second = flushes.len() as f64 / start.elapsed().as_secs_f64();
        let mut histogram = Histogram::<u64>::new(3)?;
        flushes.into_iter().try_for_each(|ns| histogram.record(ns))?;
        let ms_at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e6;
        Ok(FlushRate { per_second, p50_ms: ms_at(0.5), p99_ms: ms_at(0.99) })
    }

    /// Like [`Self::measure`], but returns the nanoseconds that each flush took.
    fn run(&mut self, span: Duration) -> anyhow::Result<Vec<u64>> {
        let block = [7_u8; 4096];
        let mut flushes = Vec::new();
        let start = Instant::now();
        while start.elapsed() < span {
            let began = Instant::now();
            self.file.write_all_at(&block, self.offset)?;
            self.file.sync_data()?;
            flushes.push(u64::try_from(began.elapsed().as_nanos())?);
            self.offset = (self.offset + 4096) % self.bytes;
        }
        Ok(flushes)
    }
}

/// A median flush latency above this suggests that something else is loading the machine.
const SPOILED_MS: f64 = 0.3;
const SPAN: Duration = Duration::from_secs(1);
const FILE_MIB: u64 = 64;
const SHARED_FILE_MIB: u64 = 4;
const SHARED_TURNS: usize = 5;
const ARRIVAL_EACH_NS: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::waits_behind;

    #[test]
    fn a_stall_counts_for_every_request_that_arrives_during_it() {
        let waits: Vec<u64> = waits_behind(&[10_000, 30_000, 10_000]).collect();
        assert_eq!(waits, [30_000, 10_000, 20_000, 30_000]);
    }
}
