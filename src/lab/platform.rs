//! Linux-only system facilities that benchmarks and the crash test use. On other systems, the
//! commands that need them fail with a clear error.

use rustix::fs::OFlags;

/// Returns the flag that opens a file for direct I/O.
#[cfg(target_os = "linux")]
pub(crate) fn direct_io() -> anyhow::Result<OFlags> {
    Ok(OFlags::DIRECT)
}

/// Fails, because a measurement through the page cache would not describe the disk.
#[cfg(not(target_os = "linux"))]
pub(crate) fn direct_io() -> anyhow::Result<OFlags> {
    anyhow::bail!("measuring the raw disk needs O_DIRECT; run this benchmark on Linux")
}

/// True if the system can have loop devices.
pub(crate) const HAS_LOOP_DEVICES: bool = cfg!(target_os = "linux");
