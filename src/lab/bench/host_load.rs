//! Records disk latency and CPU steal time around a benchmark, to show if its results are reliable.

use std::fmt;
use std::path::Path;

use serde::Serialize;

use super::flush_rate::FlushRate;

/// The state of the host before a measurement.
pub(super) struct Watch {
    flush: FlushRate,
    times: Option<ProcessorTimes>,
}

/// The load on the host around a measurement.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct HostLoad {
    flush_before: FlushRate,
    flush_after: FlushRate,
    /// The fraction of CPU time that the hypervisor stole; `None` if the system does not report it.
    host_took: Option<f64>,
    /// True if the disk was too slow or busy for reliable results.
    spoiled: bool,
}

/// The time of all CPUs since boot, in clock ticks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct ProcessorTimes {
    all: u64,
    stolen: u64,
}

impl Watch {
    /// Measures the disk under `folder` for a second.
    pub(super) fn begin(folder: &Path) -> anyhow::Result<Self> {
        Ok(Self { flush: FlushRate::measure(folder)?, times: ProcessorTimes::now() })
    }

    /// Returns the flush rate from before the measurement.
    pub(super) fn flush(&self) -> FlushRate {
        self.flush
    }

    /// Measures the disk again.
    pub(super) fn end(self, folder: &Path) -> anyhow::Result<HostLoad> {
        let host_took =
            self.times.zip(ProcessorTimes::now()).map(|(before, after)| after.stolen_since(before));
        let flush_before = self.flush;
        let flush_after = FlushRate::measure(folder)?;
        let spoiled = flush_before.is_spoiled() || flush_after.is_spoiled();
        Ok(HostLoad { flush_before, flush_after, host_took, spoiled })
    }
}

impl ProcessorTimes {
    fn now() -> Option<Self> {
        Self::read(&std::fs::read_to_string("/proc/stat").ok()?)
    }

    /// Parses the first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq and
    /// steal. The remaining guest fields are already included in these.
    fn read(stat: &str) -> Option<Self> {
        let times = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
        let times: Vec<u64> = times.map(str::parse).collect::<Result<_, _>>().ok()?;
        Some(Self { all: times.iter().sum(), stolen: *times.get(7)? })
    }

    fn stolen_since(self, before: Self) -> f64 {
        self.stolen.saturating_sub(before.stolen) as f64 / self.all.saturating_sub(before.all).max(1) as f64
    }
}

impl fmt::Display for HostLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { flush_before, flush_after, host_took, spoiled } = self;
        write!(
            f,
            "Raw 4 KiB write and fdatasync, without Chronon: before the benchmark {flush_before}; after it {flush_after}"
        )?;
        if let Some(took) = host_took.filter(|took| *took >= STEAL_REPORTED_MIN) {
            write!(
                f,
                "\nThe hypervisor stole {:.0} % of the CPU time, which inflates every p99.",
                took * 100.0
            )?;
        }
        if *spoiled {
            f.write_str(
                "\nThe disk is busy or slow (fdatasync p50 above 0.3 ms): these results are unreliable.",
            )?;
        }
        Ok(())
    }
}

/// Steal time is reported from 1%, where it starts to affect the 99th percentile.
const STEAL_REPORTED_MIN: f64 = 0.01;

#[cfg(test)]
mod tests {
    use super::ProcessorTimes;

    #[test]
    fn steal_time_is_read_from_proc_stat() {
        let read = |steal: u64, idle: u64| {
            ProcessorTimes::read(&format!("cpu  100 0 50 {idle} 30 0 5 {steal} 7 0\ncpu0 1 2 3\n")).unwrap()
        };
        let before = read(15, 800);
        let after = read(40, 875);
        assert_eq!(
            before,
            ProcessorTimes { all: 1000, stolen: 15 },
            "guest time is already part of user time"
        );
        assert!((after.stolen_since(before) - 0.25).abs() < 1e-9);
        assert_eq!(ProcessorTimes::read("cpu  1 2 3 4\n"), None, "a system that does not count it");
        assert_eq!(ProcessorTimes::read("intr 5\n"), None);
    }
}
