//! The time by which a development node's clocks are ahead of the machine's.
//!
//! Both of the node's clocks move, so an advance looks like a suspend and not like a wrong setting.
//! The log's time never goes back, so the data directory keeps the sum for the next start.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, io};

/// The sum of all advances. It is zero except on a development node.
#[derive(Debug, Default)]
pub struct DevClock {
    ahead_ns: AtomicU64,
    file: OnceLock<PathBuf>,
}

impl DevClock {
    /// Continues with the advances that a data directory has recorded, and returns their sum.
    ///
    /// # Errors
    /// The file cannot be read, or does not hold a number.
    pub fn resume(&self, data_dir: &Path) -> io::Result<Duration> {
        let file = self.file.get_or_init(|| data_dir.join(FILE));
        let failed =
            |why: &dyn std::fmt::Display| io::Error::other(format!("cannot read {}: {why}", file.display()));
        let nanos = match crate::small_file::read(file) {
            Ok(text) => text.trim().parse().map_err(|error| failed(&error))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(failed(&error)),
        };
        self.ahead_ns.store(nanos, Ordering::Release);
        Ok(self.ahead())
    }

    /// Returns the sum of all advances.
    pub fn ahead(&self) -> Duration {
        Duration::from_nanos(self.ahead_ns.load(Ordering::Acquire))
    }

    /// Records the sum, and then moves the clocks. They move even if it cannot be recorded.
    pub(crate) fn set(&self, ahead: Duration) -> io::Result<()> {
        let nanos = u64::try_from(ahead.as_nanos()).unwrap_or(u64::MAX);
        let recorded = self.file.get().map_or(Ok(()), |file| {
            let next = file.with_extension("next");
            fs::write(&next, format!("{nanos}\n")).and_then(|()| fs::rename(&next, file))
        });
        self.ahead_ns.store(nanos, Ordering::Release);
        recorded
    }
}

/// The file in the data directory that holds the sum, in nanoseconds.
const FILE: &str = "dev-clock";
