//! Reads the machine's clocks for a node.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronon_core::types::{Monotonic, Now, Wall};
use rustix::time::clock_gettime;

use crate::dev_clock::DevClock;
use crate::platform::BOOT_CLOCK;

/// The monotonic and wall clocks that the node is given.
pub(crate) struct Clock {
    /// The origin of the monotonic clock.
    origin: Duration,
    advanced: Arc<DevClock>,
}

impl Clock {
    pub(crate) fn start(advanced: Arc<DevClock>) -> Self {
        Self { origin: since_boot() + advanced.ahead(), advanced }
    }

    pub(crate) fn now(&self) -> Now {
        // A wall clock before 1970 reads as 1970: the cluster outvotes it.
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let ahead = self.advanced.ahead();
        Now { monotonic: self.monotonic(ahead), wall: Wall::from_nanos(nanos(wall + ahead)) }
    }

    pub(crate) fn until(&self, deadline: Monotonic) -> Duration {
        Duration::from_nanos(deadline.since(self.monotonic(self.advanced.ahead())).as_nanos())
    }

    fn monotonic(&self, ahead: Duration) -> Monotonic {
        Monotonic::from_nanos(nanos(since_boot() + ahead - self.origin))
    }
}

/// Reads the monotonic clock. Like the wall clock it advances during suspend, so a resume does not
/// look like a clock jump.
fn since_boot() -> Duration {
    let time = clock_gettime(BOOT_CLOCK);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

/// Converts to nanoseconds, saturating at 584 years.
fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
