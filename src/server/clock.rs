//! Reads the machine's clocks for a node.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronon_core::types::{CLOCK_JUMP_MAX, Monotonic, Now, Wall};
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

    /// Returns the time since 1970 at which the system booted, according to a reading.
    pub(crate) fn booted_at(&self, now: Now) -> Duration {
        let since_boot = self.origin + Duration::from_nanos(now.monotonic.as_nanos());
        Duration::from_nanos(now.wall.as_nanos()).saturating_sub(since_boot)
    }

    /// Returns a node's first reading. If the wall clock has jumped far ahead since the node last ran, that has the
    /// earlier time, and the node sees the jump at its second step.
    pub(crate) fn first_reading(&self, booted_at: Option<Duration>) -> Now {
        let now = self.now();
        let jump = booted_at.map_or(0, |earlier| nanos(self.booted_at(now).saturating_sub(earlier)));
        let hidden = if jump > CLOCK_JUMP_MAX.as_nanos() { jump } else { 0 };
        Now { wall: Wall::from_nanos(now.wall.as_nanos() - hidden), ..now }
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
pub(crate) fn since_boot() -> Duration {
    let time = clock_gettime(BOOT_CLOCK);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

/// Converts to nanoseconds, saturating at 584 years.
fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
