//! Ctrl-C handling: the first signal requests a clean stop, and the second kills the process.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

/// The exit status of a command that was interrupted before any failure.
pub const INTERRUPTED: u8 = 130;

/// Returns a flag that the first SIGINT or SIGTERM sets. The next signal has its default effect.
///
/// # Errors
/// If a signal handler cannot be installed.
pub fn flag() -> Result<Arc<AtomicBool>, String> {
    let stop = Arc::new(AtomicBool::new(false));
    let refuse = |error| format!("cannot install the Ctrl-C handler: {error}");
    for signal in [SIGINT, SIGTERM] {
        // Handlers run in this order, so the first signal sees the flag unset and then sets it.
        flag::register_conditional_default(signal, Arc::clone(&stop)).map_err(refuse)?;
        flag::register(signal, Arc::clone(&stop)).map_err(refuse)?;
    }
    Ok(stop)
}
