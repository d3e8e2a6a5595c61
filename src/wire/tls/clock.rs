//! Unstable: the time by which this process signs and verifies certificates.
//!
//! It is the machine's time, unless the process is a node. A node that does not follow a jump of that clock must not
//! find its own certificate and those of its peers expired.

use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

#[derive(Debug)]
struct Provider;

/// Replaces the machine's clock for the rest of the process. Only the first call has an effect.
pub fn follow(source: fn() -> SystemTime) {
    SOURCE.get_or_init(|| source);
}

pub fn now() -> SystemTime {
    SOURCE.get().map_or_else(SystemTime::now, |source| source())
}

pub fn unix_now() -> UnixTime {
    UnixTime::since_unix_epoch(now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

pub fn provider() -> Arc<dyn TimeProvider> {
    Arc::new(Provider)
}

impl TimeProvider for Provider {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix_now())
    }
}

static SOURCE: OnceLock<fn() -> SystemTime> = OnceLock::new();
