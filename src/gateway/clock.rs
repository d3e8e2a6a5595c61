//! The wall clock of this machine.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns this machine's time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
