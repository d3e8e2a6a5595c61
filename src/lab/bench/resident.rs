//! Reads the resident memory of a process from `/proc`.

use anyhow::Context as _;

/// The resident set size, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resident(u64);

impl Resident {
    /// Returns the current size of this process.
    pub(super) fn now() -> anyhow::Result<Self> {
        Self::read("/proc/self/status", "VmRSS:")
    }

    /// Returns the current size of another process.
    pub(super) fn of(process: u32) -> anyhow::Result<Self> {
        Self::read(&format!("/proc/{process}/status"), "VmRSS:")
    }

    /// Returns the largest size that another process has had.
    pub(super) fn peak_of(process: u32) -> anyhow::Result<Self> {
        Self::read(&format!("/proc/{process}/status"), "VmHWM:")
    }

    pub(super) fn bytes(self) -> u64 {
        self.0
    }

    /// Returns the growth since `before`, in bytes.
    pub(super) fn since(self, before: Self) -> u64 {
        self.0.saturating_sub(before.0)
    }

    fn read(path: &str, label: &str) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
        let line = text.lines().find_map(|line| line.strip_prefix(label));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        let kib = kib.with_context(|| format!("cannot measure memory use: {path} has no `{label}` in kB"))?;
        Ok(Self(kib << 10))
    }
}
