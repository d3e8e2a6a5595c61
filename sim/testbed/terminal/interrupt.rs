//! Ctrl-C handling: the first signal requests a clean stop, and the second kills the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;

/// The exit status of a command that was interrupted before any failure.
pub const INTERRUPTED: u8 = 130;

/// Returns a flag that the first SIGINT or SIGTERM sets. A second later, the next has its default effect.
/// An earlier one is the same request, which a wrapper such as `npx` has forwarded.
///
/// # Errors
/// If a signal handler cannot be installed.
pub fn flag() -> Result<Arc<AtomicBool>, String> {
    let stop = Arc::new(AtomicBool::new(false));
    let refuse = |error| format!("cannot install the Ctrl-C handler: {error}");
    let is_armed = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        flag::register_conditional_default(signal, Arc::clone(&is_armed)).map_err(refuse)?;
        flag::register(signal, Arc::clone(&stop)).map_err(refuse)?;
    }
    let mut signals = Signals::new([SIGINT, SIGTERM]).map_err(refuse)?;
    let arm = move || {
        signals.forever().next();
        thread::sleep(Duration::from_secs(1));
        is_armed.store(true, Ordering::SeqCst);
    };
    thread::Builder::new().name("first signal".to_owned()).spawn(arm).map_err(refuse)?;
    Ok(stop)
}
