//! Unstable: makes a process that runs one node judge certificates by the time that the node follows.
//!
//! The node needs its certificate before it takes its first step, so the time comes from the data directory at first.

use std::path::Path;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronon_core::types::CLOCK_JUMP_MAX;
use chronon_wire::tls;

use crate::clock::since_boot;
use crate::clock_anchor::ClockAnchor;

/// Follows the node that has run, or will run, in `data_dir`.
pub fn follow_node(data_dir: &Path) {
    BOOTED_AT.get_or_init(|| Mutex::new(ClockAnchor::load(data_dir).booted_at));
    tls::clock::follow(now);
}

/// Takes the start of the system's boot by the node's time. It has no effect in a program that embeds nodes.
pub(crate) fn update(booted_at: Duration) {
    if let Some(known) = BOOTED_AT.get() {
        *known.lock().unwrap_or_else(PoisonError::into_inner) = Some(booted_at);
    }
}

/// Compares the clocks at each reading, so that a jump does not count before the node has noticed it.
fn now() -> SystemTime {
    let machine_time = SystemTime::now();
    let booted_at = BOOTED_AT.get().and_then(|known| *known.lock().unwrap_or_else(PoisonError::into_inner));
    let Some(booted_at) = booted_at else { return machine_time };
    let node_time = UNIX_EPOCH + booted_at + since_boot();
    let is_held = machine_time > node_time + Duration::from_nanos(CLOCK_JUMP_MAX.as_nanos());
    if is_held { node_time } else { machine_time }
}

/// The time since 1970 at which the system booted. `None` until a node has run during this boot.
static BOOTED_AT: OnceLock<Mutex<Option<Duration>>> = OnceLock::new();
