//! What the disk alone gives: 4 KiB writes to a prewritten file, each followed by fdatasync.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::panic::resume_unwind;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde::Serialize;

/// How fast the disk flushes.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct FlushRate {
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
}

/// A prewritten file whose blocks are written one by one.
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

    /// Flushes a second.
    pub(super) fn per_second(self) -> f64 {
        self.per_second
    }

    /// Of a hundred flushes, 99 take no longer.
    pub(super) fn p99_ms(self) -> f64 {
        self.p99_ms
    }

    /// Whether figures measured beside this one mean nothing.
    pub(super) fn is_spoiled(self) -> bool {
        self.p50_ms > SPOILED_MS
    }
}

/// So many writers flush at once, each a file of its own, as the nodes of a cluster on one machine do. Whoever has something for one
/// of them at any moment waits for the flush under way and for the next: the 99th percentile of that, in milliseconds. A stall counts
/// here for all who come meanwhile, as it does for a publisher at a steady pace; of the flushes it is only one.
pub(super) fn shared_wait_p99_ms(folder: &Path, writers: usize) -> anyhow::Result<f64> {
    let mut files =
        (0..writers).map(|_| Flushes::of_mib(folder, SHARED_FILE_MIB)).collect::<Result<Vec<_>, _>>()?;
    // The median of some turns: one long stall is the 99th percentile of its turn.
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

/// Nanoseconds that arrivals at a steady pace wait, where flushes of so many nanoseconds follow each other.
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
    /// Makes the file in `folder`, without a name: it goes when this does.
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

    /// Writes and flushes one block after the other for so long.
    pub(super) fn measure(&mut self, span: Duration) -> anyhow::Result<FlushRate> {
        let start = Instant::now();
        let flushes = self.run(span)?;
        let per_second = flushes.len() as f64 / start.elapsed().as_secs_f64();
        let mut histogram = Histogram::<u64>::new(3)?;
        flushes.into_iter().try_for_each(|ns| histogram.record(ns))?;
        let ms_at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e6;
        Ok(FlushRate { per_second, p50_ms: ms_at(0.5), p99_ms: ms_at(0.99) })
    }

    /// The same; nanoseconds that each took.
    fn run(&mut self, span: Duration) -> anyhow::Result<Vec<u64>> {
        let (block, mut flushes) = ([7_u8; 4096], Vec::new());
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

/// Above this, something else keeps the machine busy.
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
    fn a_stall_counts_for_all_who_come_meanwhile() {
        let waits: Vec<u64> = waits_behind(&[10_000, 30_000, 10_000]).collect();
        assert_eq!(waits, [30_000, 10_000, 20_000, 30_000]);
    }
}
